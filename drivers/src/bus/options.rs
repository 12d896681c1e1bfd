//! The options of a bus: the identity of its owner, and the checks that the owner applies to
//! writes.

use super::guard::{NoRules, WriteRules};
use crate::ProtocolSettings;
use crate::send_permit::{HasLease, WriteDenied};
use labkeeper_model::{Epoch, SessionId};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// Checks whether this node's lease currently allows it to control the devices of the bus. It is
/// called immediately before every frame that changes a device, before the command's own guard,
/// with no await in between. It must not block.
pub type LeaseCheck = Arc<dyn Fn() -> Result<(), WriteDenied> + Send + Sync>;

/// Returns why this node may not open the address of the bus. It may take as long as a visit of all
/// devices.
pub type AddressRule = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;

/// Called at each step of a bus, so that its supervisor can detect a hang.
pub type ProgressCallback = Arc<dyn Fn() + Send + Sync>;

/// The options that a bus is opened with.
#[derive(Clone)]
pub struct BusOptions {
    /// The owner's name, for the logs of gates.
    pub node: String,
    /// The epoch under which this node owns the segment. It is the fencing token that is presented
    /// to devices and gates.
    pub epoch: Epoch,
    /// The owner's lease session, for the write trace.
    pub session: SessionId,
    /// The local address of connections to devices. If `None`, the operating system chooses it.
    pub source: Option<IpAddr>,
    /// T_io: how long a write that was sent may still take effect.
    pub write_timeout: Duration,
    pub lease_check: LeaseCheck,
    /// Checked before each connection, and every second while one is open. `None` allows all.
    pub address_rule: Option<AddressRule>,
    /// Used only to log late writes.
    pub has_lease: HasLease,
    /// The epoch, holds and interlocks that every write must pass.
    pub rules: Arc<dyn WriteRules>,
    /// Read only by the driver, never by the bus.
    pub protocols: ProtocolSettings,
}

impl BusOptions {
    /// The default T_io. It is twice the 100 ms that a slow serial gateway needs to respond.
    pub const WRITE_TIMEOUT_DEFAULT: Duration = Duration::from_millis(200);
}

impl Default for BusOptions {
    /// Returns the options of a standalone owner: epoch 0, session 0, and a lease check that always
    /// passes.
    fn default() -> Self {
        Self {
            node: String::new(),
            epoch: Epoch(0),
            session: SessionId(0),
            source: None,
            write_timeout: Self::WRITE_TIMEOUT_DEFAULT,
            lease_check: Arc::new(|| Ok(())),
            address_rule: None,
            has_lease: Arc::new(|| true),
            rules: Arc::new(NoRules),
            protocols: ProtocolSettings::default(),
        }
    }
}

impl fmt::Debug for BusOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BusOptions")
            .field("node", &self.node)
            .field("epoch", &self.epoch)
            .field("session", &self.session)
            .field("source", &self.source)
            .field("write_timeout", &self.write_timeout)
            .finish_non_exhaustive()
    }
}
