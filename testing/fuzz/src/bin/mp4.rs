//! The fuzz target `mp4`.

#![cfg_attr(fuzzing, no_main)]

espalier_fuzz::program!(espalier_fuzz::MP4);
