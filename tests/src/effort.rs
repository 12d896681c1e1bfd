//! Chooses the number of seeds, rounds or cases of a test. The tests of other crates include this
//! file by its path.

/// Returns `full` under `make test-long`, which sets `LABKEEPER_FULL=1`, and otherwise `quick`.
pub fn quick_or_full<T>(quick: T, full: T) -> T {
    if std::env::var("LABKEEPER_FULL").is_ok_and(|value| value == "1") {
        full
    } else {
        quick
    }
}
