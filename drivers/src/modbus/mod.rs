//! The Modbus TCP and Modbus RTU driver.
//!
//! ```text
//!   driver.rs ──┬── plan.rs: tags -> few requests      codec.rs, register.rs, raw_data.rs: raw data <-> values    fence.rs    (pure)
//!               └── write.rs: function codes ── client.rs: one request ── transport.rs: between socket and `tokio-modbus`
//!                                               link_options.rs           mbap.rs, echo.rs, exception.rs                      (pure)
//! ```
//!
//! A *cell* is one addressable item of a Modbus table: a bit or a 16-bit register.
//!
//! Sources: MODBUS Application Protocol Specification V1.1b3 (the protocol data unit), MODBUS
//! Messaging on TCP/IP Implementation Guide V1.0b (the header before it) and MODBUS over Serial
//! Line V1.02 (RTU).

mod client;
mod codec;
pub(crate) mod descriptor;
mod driver;
mod echo;
pub mod exception;
mod explore;
pub mod fence;
mod link_options;
pub mod mbap;
pub mod plan;
mod raw_data;
pub mod register;
mod transport;
mod widen;
mod write;

pub use client::{ModbusClient, UnitTarget};
pub use driver::ModbusDriver;
pub use exception::Exception;
pub use link_options::{Framing, LinkOptions};
pub use plan::Span;
pub use raw_data::RawData;
