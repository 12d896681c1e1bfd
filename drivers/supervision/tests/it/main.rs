//! Tests the crate's guarantees through its public API, with real tasks on a paused clock. Tests
//! that block a thread use the real clock.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "tests assert by panicking, and these children panic on purpose"
)]

automod::dir!("tests/it");
