//! A node's settings for individual protocols. A bus passes them to its driver without reading them.

use crate::computed::Calculator;
use crate::mqtt::{BrokerAccess, KeptConnections};
use crate::python::PythonAccess;
use std::sync::Arc;

/// The settings that only the driver of one protocol reads.
#[derive(Clone, Default)]
pub struct ProtocolSettings {
    /// The settings for connecting to MQTT brokers.
    pub mqtt: BrokerAccess,
    /// The broker connections that outlive a configuration change.
    pub kept_connections: KeptConnections,
    /// The settings for running Python drivers.
    pub python: PythonAccess,
    /// Evaluates the computed tags of the segment.
    pub calculator: Option<Arc<dyn Calculator>>,
}
