//! The samples of all nodes, merged on every node, and their delivery to subscribers.
//!
//! ```text
//!  bus ──► sink ──► deadband ──► latest ──► cursor ────────► gRPC watch, live socket, /metrics
//!            │                     ▲   └──► WatchOwned ────► the other nodes
//!            │                     └─────── relay ◄───────── the other nodes' WatchOwned
//!            ├──► raw_readings ──► inputs: the values on which conditions are evaluated
//!            │      └─────► monitor ◄── latest: every reading of an interlock's inputs
//!            ├──► alarm_feed ──► the alarm detectors; latest adds the inputs from other segments
//!            └──► recorder ◄──── history_sync, file_sync ◄── the other nodes' history
//! ```
//!
//! Nothing here waits for a consumer (A8). Each subscription keeps only the latest entry per tag,
//! and counts the samples that it skipped. Telemetry never goes through consensus. It must not
//! depend on the `lease`, `segment` or `execute` modules, which `tests/tests/rules/architecture.rs`
//! enforces.

pub mod alarm_feed;
pub mod arrays;
mod change_log;
pub mod deadband;
pub mod device_message;
pub mod file_sync;
pub mod filter;
pub mod history_sync;
pub mod inputs;
pub mod latest;
pub mod monitor;
mod piece_size;
pub mod raw_readings;
pub(crate) mod readers;
pub mod readings;
pub mod relay;
mod relay_encoding;
mod relay_rounds;
mod requirement_check;
pub mod run_files;
pub mod run_upkeep;
pub mod setpoint_loss;
pub mod sink;
pub mod subscription;
pub mod wakeup;
