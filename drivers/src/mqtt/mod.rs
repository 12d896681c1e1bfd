//! MQTT 5: a driver for devices that publish readings to a broker and receive commands from it, and
//! a publisher for outgoing data.
//!
//! ```text
//!   driver.rs ──┬── topics.rs ── value.rs   messages -> tag updates    (pure)
//!       │       ├── kept.rs                 connections that outlive a configuration change
//!       │       └── command.rs              a write -> a message       (pure)
//!   session.rs ◄─── publisher.rs, listen.rs
//!       ├── packet.rs   bytes <-> packets                              (pure)
//!       ├── access.rs   client ids and the password
//!       └── tls.rs      verification of the broker's certificate
//! ```
//!
//! The owner of a segment connects with the segment's client id, so the broker disconnects the
//! previous owner. Messages are never queued, and never resent after a reconnect.

mod access;
mod command;
pub(crate) mod descriptor;
mod driver;
mod explore;
mod listen;
mod packet;
mod publisher;
mod session;
mod tls;
mod topics;
mod value;

pub use access::{BrokerAccess, PasswordSource};
pub use driver::MqttDriver;
pub use labkeeper_model::site::BrokerLogin;
pub use listen::listen;
pub use publisher::RetainedPublisher;
pub(crate) use value::parse_json;
