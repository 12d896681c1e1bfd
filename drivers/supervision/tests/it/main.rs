//! Tests the crate's guarantees through its public API, with real tasks on a paused clock. Tests
//! that block a thread use the real clock.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "tests assert by panicking, and these children panic on purpose"
)]

mod children;
mod hang;
mod history;
mod limits;
mod order;
mod panics;
mod strategies;
mod stuck;
mod support;
mod tree;
