//! The fuzz target `stun`.

#![cfg_attr(fuzzing, no_main)]

espalier_fuzz::program!(espalier_fuzz::STUN);
