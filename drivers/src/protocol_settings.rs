//! A node's settings for individual protocols. A bus passes them to its driver without reading
//! them.

use crate::computed::Calculator;
use crate::mqtt::BrokerAccess;
use crate::python::PythonAccess;
use std::sync::Arc;

/// The settings that only the driver of one protocol reads.
#[derive(Clone, Default)]
pub struct ProtocolSettings {
    /// The settings for connecting to MQTT brokers.
    pub mqtt: BrokerAccess,
    /// The settings for running Python drivers.
    pub python: PythonAccess,
    /// Evaluates the computed tags of the segment.
    pub calculator: Option<Arc<dyn Calculator>>,
}

impl ProtocolSettings {
    /// Returns the number that identifies this site to servers. It is the same on all its nodes.
    pub(crate) const fn site(&self) -> u32 {
        self.mqtt.site
    }

    /// Returns the contents of one of the site's secrets, if a name is given.
    #[cfg(feature = "opcua")]
    pub(crate) async fn secret(
        &self,
        name: Option<&labkeeper_model::Name>,
    ) -> Result<Option<String>, crate::DriverError> {
        let Some((name, fetch)) = name.zip(self.mqtt.password.as_ref()) else {
            return Ok(None);
        };
        fetch(Some(name.clone()))
            .await
            .map(Some)
            .map_err(crate::DriverError::permanent)
    }
}
