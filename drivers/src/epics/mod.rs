//! The driver for EPICS IOCs and gateways, over Channel Access. The crate `labkeeper-epics` encodes
//! the messages.
//!
//! ```text
//!   driver.rs, browse.rs ──┬── circuit.rs ── locate.rs   the connection to one server, and the search for it
//!                          └── value.rs                  responses -> readings, setpoints -> writes      (pure)
//! ```
//!
//! Tags are polled, because a record's monitor is silent within its deadband. The `EPICS_*`
//! environment variables are never read.

mod browse;
mod circuit;
pub(crate) mod descriptor;
mod driver;
mod locate;
mod motor;
mod readback;
mod stored_type;
mod value;

pub(crate) use browse::browse;
pub use driver::EpicsDriver;
pub use locate::server_address;
