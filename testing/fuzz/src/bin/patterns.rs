//! The fuzz target `patterns`.

#![cfg_attr(fuzzing, no_main)]

espalier_fuzz::program!(espalier_fuzz::PATTERNS);
