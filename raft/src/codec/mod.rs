//! Converts between the disk and wire formats and the types of the state machine and openraft. No
//! other module does this.
//!
//! ```text
//!   LogCommand --encode--> v1::CommandRecord bytes --+
//!   LogCommand --encode--> v1::CommandRecord bytes --+--> v1::Batch bytes (time, commands) --> v1::LogEntry --> disk, wire
//!                                                   (encoded once, by the proposer; afterwards only copied)
//! ```
//!
//! The formats are stable: the golden files in `tests/golden` hold bytes that earlier versions
//! wrote. Decoding never panics: any input yields a value or a [`CodecError`].

mod access;
mod alarms;
mod client_request;
pub mod command;
mod control_lock;
mod documents;
mod field;
mod interlocks;
mod keys;
mod large_buffer;
pub mod levels;
pub mod log;
pub mod logbook;
mod notifications;
mod operate;
mod outage;
mod ownership;
mod paths;
pub(crate) mod pieces;
pub mod reply;
mod restores;
pub mod rpc;
mod run_outputs;
pub mod run_records;
pub mod runs;
pub mod site;
mod site_versions;
pub mod snapshot;
pub(crate) mod uploads;

pub use operate::{ramp_state_to_wire, steer_from_wire};

use labkeeper_proto::convert::ConvertError;

/// Why bytes could not be decoded.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum CodecError {
    /// The bytes are not a valid protobuf message.
    #[error("invalid protobuf message: {0}")]
    Protobuf(#[from] prost::DecodeError),
    /// The data was written by a newer version.
    #[error("written by a newer version: {0}")]
    Newer(String),
    /// The message is valid protobuf, but its contents are invalid.
    #[error(transparent)]
    Invalid(#[from] ConvertError),
}
