//! Drivers that are written as Python classes. The node runs one process for each device. Devices
//! can share a link.
//!
//! ```text
//!   bus ─► driver/ ───► call.rs ─► port.rs ═══ the process, which launcher/ requests from process/: in the node, or in `labkeeper-drivers`
//!                          │          ╚═══════ or a driver host on another computer (host.rs), which runs the process there
//!                          ╚═ link.rs ════════ the instrument, if the node owns the connection to it
//! ```
//!
//! The node identifies driver code only by its digest, and starts only code that is installed on
//! this host.

mod array;
mod call;
pub(crate) mod descriptor;
mod driver;
mod failed_getters;
mod fd_passing;
mod host;
mod installed;
mod launcher;
mod permission;
mod port;
mod process;
mod pushes;
mod tokens_in_use;
mod wire;

pub use driver::PythonBus;
pub use host::{
    HostDeployment, HostLogin, HostPackage, HostProgress, PAIRING_CODE_PREFIX, PAIRING_PREFIX,
};
pub use installed::InstalledDrivers;
pub use launcher::{Launcher, serve_node};
pub use process::StartPriority;
pub use tokens_in_use::TokensInUse;

use crate::DriverError;
use futures::future::BoxFuture;
use labkeeper_model::Name;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The endpoint and credentials with which a Python program connects to the site's API.
#[derive(Default)]
pub struct ProgramCredentials {
    /// This node's `host:port`.
    pub endpoint: String,
    /// The program's API token, or empty if it has none.
    pub token: String,
    /// The site's CA certificate as PEM, or empty if there is none.
    pub authority: String,
    /// Returns whether the site refuses this token, and a new process would get one that it accepts.
    pub is_outdated: Option<Box<dyn Fn() -> bool + Send + Sync>>,
}

/// Returns the credentials of a device's process.
pub type CredentialSource =
    Arc<dyn Fn(&Name) -> BoxFuture<'static, Result<ProgramCredentials, DriverError>> + Send + Sync>;

/// Returns what a node presents to the driver host at an address, or why it cannot connect. It must
/// not block.
pub type HostLoginSource = Arc<dyn Fn(&str) -> Result<HostLogin, String> + Send + Sync>;

/// A node's settings for running Python drivers.
#[derive(Clone)]
pub struct PythonAccess {
    /// The driver code that is installed on this host.
    pub installed: InstalledDrivers,
    pub launcher: Launcher,
    /// It applies to the whole bus, because a device that waits for its start blocks the others on
    /// its link.
    pub start_priority: StartPriority,
    /// Called each time a program starts, and when a driver starts to watch tags.
    pub credentials: CredentialSource,
    /// Reads the node's `token_file`. Returns an empty text if the node has none.
    pub read_token_file: Arc<dyn Fn() -> BoxFuture<'static, Result<String, String>> + Send + Sync>,
    /// The tokens that the running processes have received.
    pub tokens_in_use: TokensInUse,
    /// The programs whose last process on this node has crashed or hung.
    pub crashed_programs: Arc<Mutex<BTreeSet<Name>>>,
    /// Called at each connection to a driver host.
    pub host_login: HostLoginSource,
    /// Returns the remaining time of the owner's lease if it is not renewed. It must not block.
    pub lease_remaining: Arc<dyn Fn() -> Duration + Send + Sync>,
}

impl Default for PythonAccess {
    /// Returns the settings of a standalone owner, whose lease never ends.
    fn default() -> Self {
        Self {
            installed: InstalledDrivers::at(None),
            launcher: Launcher::new(InstalledDrivers::at(None), None),
            start_priority: StartPriority::Ordinary,
            credentials: Arc::new(|_| Box::pin(async { Ok(ProgramCredentials::default()) })),
            read_token_file: Arc::new(|| Box::pin(async { Ok(String::new()) })),
            tokens_in_use: TokensInUse::default(),
            crashed_programs: Arc::default(),
            host_login: Arc::new(|_| Ok(HostLogin::default())),
            lease_remaining: Arc::new(|| Duration::MAX),
        }
    }
}
