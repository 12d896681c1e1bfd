//! The host's services for a Labkeeper process: clocks, shutdown signals, logging, name look-ups,
//! tasks and certificate checks.

mod blocking;
pub mod clock;
mod disk;
pub mod hang;
mod logging;
pub mod resolver;
mod signal;
mod start_error;
pub mod tail;
pub mod task;
pub mod tls;
pub mod trust;

pub use blocking::ThreadLimit;
pub use disk::slowest_sync;
pub use logging::{flush_log, init_logging};
pub use signal::{ignore_hangup, shutdown_signal};
pub use start_error::StartError;

/// The software version, as it is displayed and compared between nodes.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The environment variable through which the demo passes the URL of its control endpoint to the
/// nodes that it starts.
pub const DEMO_URL_ENV: &str = "LABKEEPER_DEMONSTRATION";
