//! Device drivers, the buses that run them, and a simulated plant.
//!
//! ```text
//!   handle ──writes──►┐                       ┌── scheduler.rs      which request is next      (pure)
//!          ──reads───►│  bus/  one task per   ├── schedule.rs       due, late, skipped polls   (pure)
//!   sink  ◄─samples───┘        connection ────┼── poll_interval.rs  effective poll interval    (pure)
//!                                 │           └── health.rs         online, offline, backoff   (pure)
//!                          driver.rs (trait: values per tag), send_permit.rs (last check before a write)
//!                                 │
//!                          modbus/, line/, mqtt/, epics/, opcua/, secop/, python/, computed/: one driver each; descriptor.rs lists them
//!                                 │
//!                          link.rs, gate.rs, socket.rs ═══════ a device, or sim/ (the simulated plant)
//! ```
//!
//! The files marked as pure do no I/O and make the decisions. They take the time and all random
//! numbers as arguments. `bus/`, the drivers and `link.rs` read the clock and do the network I/O.
//!
//! This crate does not depend on clusters, leases, setpoints or history. The lease check of the bus
//! and the guard of each write decide whether a write may be sent. Samples are passed to the
//! caller's sink.

pub mod array;
mod buffered;
pub mod bus;
pub mod clock;
mod command_span;
pub mod computed;
mod descriptor;
pub mod driver;
pub mod epics;
pub mod explore;
pub mod gate;
pub mod health;
pub mod line;
pub mod link;
pub mod modbus;
pub mod mqtt;
#[cfg_attr(not(feature = "opcua"), path = "opcua/missing.rs")]
mod opcua;
mod open;
pub mod path;
mod poll_interval;
mod protocol_settings;
pub mod python;
pub mod scale;
pub mod schedule;
mod scheduler;
mod secop;
pub mod send_permit;
pub mod sim;
pub mod socket;
mod undelivered;
pub mod variable;

pub use bus::{
    BusFactory, BusHandle, BusOptions, BusSpec, BusStats, BusTask, DeviceStats, Milestones,
    SampleSink, ValueStatus, WriteEntry, WriteReceipt, buses,
};
pub use clock::{Clock, SystemClock};
pub use command_span::in_command_span;
pub use descriptor::{Capabilities, Descriptor, ageing, capabilities, descriptor};
pub use driver::{Delivery, Driver, DriverError, NotSentReason, TransientCause, WriteError};
pub use health::HealthState;
pub use modbus::RawData;
pub use open::{BusParts, browse, generate_opcua_certificate};
pub use protocol_settings::ProtocolSettings;
pub use send_permit::{SendPermit, WriteDenied};
