//! Tests of the log store on a real disk. Acknowledged entries survive a kill and a power cut, disk
//! usage is bounded, and openraft's storage test suite passes.
//!
//! In the kill and power-cut tests, a child process does the writing. The child is this same test
//! binary, selected by environment variables. It writes to the real log store and prints each
//! acknowledgement on its standard output.

#![expect(
    clippy::panic,
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "tests state their expectations by panicking, and print their results and failed cleanups"
)]

mod child;
mod growth;
mod kill;
mod migration;
mod power_cut;
mod reopened;
mod suite;

#[path = "../../../tests/src/skip.rs"]
#[expect(unreachable_pub, reason = "the file is shared with other crates")]
mod skip;

/// A directory on a real disk. The temporary directory may be in memory.
const REAL_DISK: &str = env!("CARGO_TARGET_TMPDIR");
