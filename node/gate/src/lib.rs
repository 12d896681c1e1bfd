//! The gate: a fencing proxy that runs on the device's side of the network and lets only the newest
//! owner reach the device.
//!
//! A node that is frozen between checking its lease and sending will write late, and a plain device
//! cannot detect that. The gate can. Each node sends its segment's epoch when it connects, and from
//! then on the gate forwards nothing from an older epoch.
//!
//! ```text
//!  node ──► claim line ──► older than the stored epoch ────────────────────────────► STALE epoch=N, closed
//!              │ invalid, or not received within a second ─────────────────────────► BAD reason, closed
//!              ▼
//!           newer: saved to disk ──► all earlier connections reset ──► device connected ──► OK ──► bytes, both ways
//!                                                                          └ failed: closed; for a serial port, DOWN reason
//! ```
//!
//! The response OK guarantees that no older owner can write, for three reasons. The epoch is saved
//! to disk first, so it survives a restart of the gate. The earlier connection is reset first,
//! which discards the data that the kernel still queues for the device. Each chunk from a node is
//! sent under the same lock under which the permission to send is revoked (see [`turn`]).
//!
//! Data that left for the device before a claim is ordered before that claim. The gate does not
//! authenticate nodes, because it is in the same trusted network as the device, which accepts any
//! client. It does not depend on consensus, leases or the device's protocol.

mod claim;
mod epoch_table;
mod pipe;
mod serial;
mod server;
mod settings;
mod state_file;
mod turn;

pub use serial::PortError;
pub use server::{Gate, GateOptions, GateTarget};
pub use settings::LineSettings;
pub use state_file::StateFileError;
