//! Tests the bus against a simulated plant over loopback, and against a scripted driver on a paused
//! clock.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "test helpers assert by panicking and print their seeds"
)]

automod::dir!("tests/it");

#[path = "../../../tests/src/skip.rs"]
#[expect(
    dead_code,
    unreachable_pub,
    reason = "the file is shared with other crates"
)]
mod skip;
