//! The EPICS protocols, without I/O: bytes in, bytes out (ADR 0052).
//!
//! ```text
//!   name.rs  PV name ─► tag          meta.rs  tag ─► type, unit, limits, labels          pv.rs  the latest state of a served PV
//!   ca/      Channel Access: messages and values for the driver and the server, and the server's sessions
//!   pva/     PVAccess: the server's sessions
//!   session.rs  the interface between a session and the node
//! ```
//!
//! The driver's sockets are in `drivers/src/epics`, and those of the servers are in
//! `node/outputs/src/epics`.

pub mod ca;
mod meta;
pub mod name;
mod pv;
pub mod pva;
mod session;

pub use meta::{AlarmLimit, Kind, Meta, RECORD_TYPE};
pub use pv::{Alarm, Data, Elements, Pv, Severity, Snapshot, Status};
pub use session::{Backend, Malformed, OUTPUT_BYTES_HIGH, Put, Rights, Session, Ticket};
