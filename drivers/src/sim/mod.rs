//! The simulated plant: devices with physical models behind real Modbus servers. It ships with the
//! product.
//!
//! ```text
//!   plant.rs ─── starts, stops, ticks ──► device.rs: image + model + fault + fence, write_log.rs
//!      │                                      ▲             │        │
//!   server.rs ── sockets, frames ──► units.rs ┘          image.rs  model.rs: chiller furnace vacuum plc bank clock
//!   (I/O)                           pdu.rs (pure)        (pure)    (pure: step(dt))
//! ```
//!
//! It is used for the demo, for trying a site file without hardware, and for tests. Faults can be
//! injected into each device. Every write is logged with its time, its sender and the sender's
//! epoch, so a test can check which node wrote which value. A device can be configured to compare
//! epochs, or to serve only one connection.
//!
//! The servers use their own small codec, because the codec of `tokio-modbus` panics on some
//! malformed requests, such as a "write multiple coils" with more coils than bytes. Faults also
//! need bytes that no codec would send.
//!
//! The Modbus devices know only registers, and the site file defines what those mean. Only the line
//! instruments in `instrument/` are built from their tags.

pub mod bank;
pub mod chiller;
pub mod clock;
mod device;
pub mod fault;
mod fence;
mod frame;
pub mod furnace;
pub mod image;
mod instrument;
pub mod model;
mod pdu;
mod physics;
pub mod plant;
pub mod plc;
pub mod quirk;
mod server;
mod units;
pub mod vacuum;
mod warm_up;
pub mod write_log;

pub use fault::Fault;
pub use fence::FenceMode;
pub use plant::{Bind, Plant, PlantError, PlantOptions};
pub use server::SecondConnection;
pub use warm_up::{ScriptedWrite, WarmUp, WarmUpSeries};
pub use write_log::{ConnectionRecord, WriteOutcome, WriteRecord};
