//! Tests that need a process of their own: one that is killed, has a small disk, or cannot sync.
//!
//! Each test starts this program again, with an argument that names the child's job.

#[path = "../common/mod.rs"]
mod common;
mod full;
mod kill;
mod sync_failure;

use std::path::Path;

use libtest_mimic::Arguments;

fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let runtime = || tokio::runtime::Runtime::new().expect("a runtime");
    match arguments[1..] {
        [kill::CHILD, directory, round] => {
            kill::write_until_killed(Path::new(directory), round.parse().expect("a number"));
        }
        [full::CHILD, directory, reserve] => {
            let reserve = reserve.parse().expect("a number");
            runtime().block_on(full::fill_and_free_disk(Path::new(directory), reserve));
        }
        [sync_failure::CHILD] => runtime().block_on(sync_failure::fail_to_sync()),
        _ => {
            let trials = [kill::trials(), full::trials(), sync_failure::trials()];
            let trials = trials.into_iter().flatten().collect();
            libtest_mimic::run(&Arguments::from_args(), trials).exit();
        }
    }
}
