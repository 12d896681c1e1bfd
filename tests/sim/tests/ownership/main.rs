//! Runs the ownership simulation with many seeds, scenarios and mutations.

mod controller;
#[path = "../../../src/effort.rs"]
#[expect(unreachable_pub, reason = "the file is shared with other crates")]
mod effort;
mod failover;
mod mutations;
mod repeatable;
mod seeds;
