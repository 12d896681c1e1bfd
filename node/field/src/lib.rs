//! The device side of a node: the async tasks that execute the decisions of `labkeeper_ownership`,
//! and the samples and status of all nodes.
//!
//! ```text
//!  lease       session ──► handle ◄── checked just before each write       leader: expires sessions, reviews placement
//!                            │
//!  segment     replicated ─► manager ──► segment ──► buses ──► devices     probes: tests other owners' devices on request
//!              state                        ├──────► alarms: evaluates alarm conditions
//!                                           └──────► control: takeover, one job per command, reachability
//!  execute                                              └──► runners ──► reporter ──► log
//!  output      commands, trips, takeover policies, a lost lease ──► one controller per output ──► bus
//!  telemetry   deadband, latest samples, alarm feed, relay
//!  computed    evaluates computed tags for their buses
//!  measure     reads devices for clients
//!  peers       which other nodes respond
//!  health      stalled nodes and uncontrolled segments, from all of these
//! ```
//!
//! The [`lease`] module explains where writes to devices are fenced.
//!
//! This crate does not depend on clients. `labkeeper-api` decides what they see.

pub mod computed;
pub mod execute;
pub mod health;
pub mod history_copies;
pub mod lease;
pub mod measure;
pub mod output;
pub mod peers;
pub mod segment;
pub mod start_clock;
pub mod telemetry;

pub use execute::settling::may_start_late;
pub use labkeeper_drivers::line::check as check_patterns;
pub use labkeeper_drivers::python::PythonAccess;
pub use labkeeper_drivers::{ageing, capabilities, descriptor};
pub use labkeeper_ownership::earlier_trips::may_have_been_made_safe;

/// Connections to driver hosts, outside a bus.
pub mod driver_hosts {
    pub use labkeeper_drivers::DriverError;
    pub use labkeeper_drivers::python::{
        HostDeployment, HostLogin, HostPackage, HostProgress, PAIRING_CODE_PREFIX, PAIRING_PREFIX,
    };
}

/// The types with which the API reads a device whose tags a user is choosing.
pub mod explore {
    pub use labkeeper_drivers::driver::Reading;
    pub use labkeeper_drivers::explore::{ControlledDevice, DeviceAccess, Exploration};
    pub use labkeeper_drivers::variable::{Catalog, Variable};
}
