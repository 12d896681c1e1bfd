//! Sends data to other systems: alarm notifications ([`notify`]), tag values to MQTT ([`publish`])
//! and to EPICS clients ([`epics`]), and history to databases (`sinks`).
//!
//! The node runs each of them as a supervised task. Device control does not depend on any of them.

pub mod epics;
pub mod notify;
pub mod publish;
pub mod secret;
#[cfg(any(feature = "postgres", feature = "nats"))]
pub mod sinks;
