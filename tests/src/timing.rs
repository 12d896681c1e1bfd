//! Upper bounds on wall time. A busy host can exceed any of them, so only the benchmark
//! `make timing` checks them. It runs one test at a time with `LABKEEPER_TIMED=1`. The tests of
//! other crates include this file by its path.

use std::fmt::Display;
use std::time::Duration;

/// Returns whether this run checks the bounds on wall time.
pub fn is_checked() -> bool {
    std::env::var_os("LABKEEPER_TIMED").is_some_and(|value| value == "1")
}

/// Checks that an operation took less than `bound`, if this run checks the bounds on wall time.
///
/// # Panics
/// Panics if the check fails.
#[track_caller]
pub fn assert_below(took: Duration, bound: Duration, operation: impl Display) {
    assert!(
        took < bound || !is_checked(),
        "{operation} took {took:?}, and the bound is {bound:?}"
    );
}
