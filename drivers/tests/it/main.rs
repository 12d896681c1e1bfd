//! Tests the bus against a simulated plant over loopback, and against a scripted driver on a paused
//! clock.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "test helpers assert by panicking and print their seeds"
)]

mod broker;
mod commands;
mod every_driver;
mod faults;
mod fencing;
mod fuzz;
mod ignored_reads;
mod isolation;
mod lines;
mod liveness;
mod mqtt;
mod poll_interval;
mod priority;
mod quirks;
mod ramps;
mod restart;
mod rig;
mod rtu;
mod scripted;
mod shared;
mod support;
mod takeover;
mod values;
mod write_guard;
mod writes;

#[path = "../../../tests/src/skip.rs"]
#[expect(
    dead_code,
    unreachable_pub,
    reason = "the file is shared with other crates"
)]
mod skip;
