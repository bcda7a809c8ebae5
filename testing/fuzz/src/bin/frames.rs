//! The fuzz target `frames`.

#![cfg_attr(fuzzing, no_main)]

espalier_fuzz::program!(espalier_fuzz::FRAMES);
