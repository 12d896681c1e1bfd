//! PVAccess, protocol version 2:
//! <https://docs.epics-controls.org/en/latest/pv-access/protocol.html>.
//!
//! The server sends little-endian messages, and accepts both byte orders. It serves get, put and
//! monitor of the normative types NTScalar, NTScalarArray and NTEnum.

mod normative;
mod request;
pub mod search;
mod session;
mod wire;

pub use session::PvaSession;

/// The random id by which clients tell servers apart, and notice a restart.
pub type Guid = [u8; 12];
