//! Assembles a node from the other crates. Contains everything that `labkeeper node` runs.
//!
//! ```text
//!  main ──► cli ──► compose ──► api        gRPC and HTTP for clients and browsers
//!                       │  ──► telemetry  merges the samples of all nodes; fans out to watchers  (labkeeper-field)
//!                       │  ──► ownership  controls the owned segments and reports on them        (labkeeper-field)
//!                       │  ──► outputs    notifications, MQTT publishing and history sinks       (labkeeper-outputs)
//!                       └────► observe    alarms about this node
//! ```
//!
//! This is the only crate that depends on all of these. Decision logic lives in crates
//! (`ownership`, `detect`) and modules (`telemetry/deadband.rs`) that do no I/O. The remaining code
//! performs the I/O for them.

mod address_record;
mod api_threads;
mod audit;
mod backups;
pub mod compose;
pub mod disk_probe;
mod host_names;
mod node_context;
pub mod observe;
pub mod offline_data;
mod program_credentials;
mod python;
mod reserve;
mod start;
