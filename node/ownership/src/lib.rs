//! Makes a node's decisions about the segments that it owns: whether it may control devices, which
//! sessions have expired, how a segment is taken over, and which values remain to be written. The
//! state machines in this crate do no I/O. They take the time as input and return actions. The
//! node's I/O tasks execute the actions, and so does the simulation.
//!
//! ```text
//!               own boot clock              replicated state                 buses
//!                    |                            |                            |
//!   lease      may I write? --- Open, Renew ---> log          Fence ---------> disconnect
//!   expiry     which session has expired? -----> log          (only the leader proposes)
//!   health     is a node stalled? -------------> log          readiness, leadership transfer
//!   assignment which segments, which epoch? <-----+---------- take, release -> start, stop
//!   read_only  what to poll without a lease <-----+---------- read ----------> start, stop
//!   takeover   read first, then reconcile <-------+---------- milestones <---- |
//!   reach      should another node try? -------> log                           |
//!   output     which value, and how to get there <+---------- read, write ---> |
//!   action     one action, at most once <---------+---------- intent, write -> |
//!   interlock  may its tags be written? <---------+---------- inputs <-------- |
//! ```
//!
//! The controller in `output` is built from `job`, `ramp_job`, `arrival`, `safe_write`, `safe_check`
//! and `forced_stop`.
//!
//! Most state machines with timers have the same methods. `handle_*(.., now)` processes an event.
//! `poll_timeout` returns the next deadline and its reason. `handle_timeout(now)` processes a
//! deadline that has passed. Requested actions are returned as data.
//!
//! This crate knows nothing of sockets, tasks, consensus or encodings, and never reads a clock
//! (`clippy.toml` forbids it).

pub mod action;
pub mod arrival;
pub mod assignment;
pub mod earlier_trips;
pub mod effect;
pub mod expiry;
pub mod forced_stop;
pub mod health;
pub mod interlock;
mod interlock_delay;
pub mod job;
pub mod lease;
pub mod output;
pub mod ramp;
pub mod ramp_job;
pub mod reach;
pub mod read_only;
pub mod reconcile;
pub mod report;
pub mod safe_check;
pub mod safe_write;
pub mod switch_off;
pub mod takeover;

pub use labkeeper_model::Moment;
