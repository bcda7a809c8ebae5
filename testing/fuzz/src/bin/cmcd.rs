//! The fuzz target `cmcd`.

#![cfg_attr(fuzzing, no_main)]

espalier_fuzz::program!(espalier_fuzz::CMCD);
