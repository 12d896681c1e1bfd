//! The driver for SECoP nodes: <https://github.com/SampleEnvironment/SECoP>.
//!
//! ```text
//!   driver.rs, browse.rs ──┬── connection.rs ── message.rs   the handshake and the ping; one line <-> a message   (message.rs is pure)
//!                          └── parameters.rs ── datainfo.rs  updates and module states -> readings               (pure)
//! ```
//!
//! After `activate`, the node sends every value and then each change, so tags are pushed and not
//! polled. `polling.rs` detects that the node's own polling has stopped.

mod browse;
mod connection;
mod datainfo;
pub(crate) mod descriptor;
mod driver;
mod message;
mod parameters;
mod polling;

pub(crate) use browse::browse;
pub(crate) use driver::SecopDriver;
