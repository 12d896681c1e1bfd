//! Reads a device for a user who is choosing its tags (ADR 0086). Each driver's descriptor suggests
//! tags, with their present values.
//!
//! A device that the site controls gets no second connection, unless its driver allows that. It is
//! read through the owner's bus instead.

use crate::bus::BusHandle;
use crate::descriptor::{capabilities, descriptor};
use crate::driver::DriverError;
use crate::link::Link;
use crate::mqtt::BrokerAccess;
use crate::variable::{BrowseRequest, Catalog, Login};
use labkeeper_model::Name;
use labkeeper_model::site::{DeviceSpec, Fencing, ServerOptions};
use std::net::IpAddr;
use std::time::Duration;

/// The pause before each request. Any unknown device is assumed to tolerate ten requests a second.
pub(crate) const REQUEST_PAUSE: Duration = Duration::from_millis(100);

/// A node's settings for connections to devices.
#[derive(Clone, Default)]
pub struct DeviceAccess {
    /// The local address of the connections.
    pub source: Option<IpAddr>,
    /// Provides the site's secrets and the trusted certificates.
    pub logins: BrokerAccess,
}

/// A configured device at the address that is explored.
pub struct ControlledDevice {
    pub name: Name,
    pub spec: DeviceSpec,
    /// `None` if this node is not connected to it.
    pub bus: Option<BusHandle>,
}

/// One look at a device.
pub struct Exploration {
    /// The device as the user has described it.
    pub device: DeviceSpec,
    /// What to read, in the driver's own terms. It may be empty.
    pub query: String,
    pub controlled: Option<ControlledDevice>,
    pub access: DeviceAccess,
}

impl Exploration {
    /// Returns the tags that the device could have.
    ///
    /// # Errors
    /// Fails if the query is invalid, if the device does not respond, or if reading it could
    /// disturb its owner.
    pub async fn run(&self) -> Result<Catalog, DriverError> {
        match &self.controlled {
            Some(ControlledDevice { name, spec, .. }) if spec.driver != self.device.driver => {
                Err(DriverError::permanent(format!(
                    "this address belongs to {name}, which has the driver {}",
                    spec.driver.as_str()
                )))
            }
            None if matches!(self.device.fencing, Fencing::Gate { .. }) => {
                Err(DriverError::permanent(
                    "a device behind a gate can be read only by its owner; add the device first, and then its tags",
                ))
            }
            _ => descriptor(&self.device).explore(self).await,
        }
    }

    /// Returns whether the query cannot change the device.
    pub fn is_repeatable(&self) -> bool {
        descriptor(&self.device).is_repeatable(&self.device, &self.query)
    }

    pub(crate) fn link(&self) -> Link {
        Link {
            address: self.device.address.clone(),
            source: self.access.source,
            write_timeout: self.device.timeout,
            gate: None,
        }
    }

    /// Returns the owner's bus, or `None` if the site does not control the device.
    pub(crate) fn owner_bus(&self) -> Result<Option<&BusHandle>, DriverError> {
        let Some(ControlledDevice { name, bus, .. }) = &self.controlled else {
            return Ok(None);
        };
        bus.as_ref().map(Some).ok_or_else(|| {
            DriverError::unreachable(format!("no node is connected to {name} at the moment"))
        })
    }

    /// Lists the variables of a server, over a connection of its own.
    pub(crate) async fn browse(&self) -> Result<Catalog, DriverError> {
        if let Some(ControlledDevice { name, spec, .. }) = &self.controlled
            && (!capabilities(spec).allows_other_connections
                || matches!(spec.fencing, Fencing::Gate { .. }))
        {
            return Err(DriverError::permanent(format!(
                "a second connection could disturb {name}; enter its tags without a probe"
            )));
        }
        let options = &self.device.server;
        let certificate = match &options.certificate {
            Some(name) => self.secret(Some(name)).await?,
            // A device gets the default only with its fingerprint, which this probe is to find. The
            // site need not have that secret.
            None if !options.is_unencrypted => self
                .secret(Name::new(ServerOptions::CERTIFICATE_DEFAULT).ok().as_ref())
                .await
                .unwrap_or(None),
            None => None,
        };
        let password = self
            .secret(options.password.as_ref())
            .await?
            .unwrap_or_default();
        let request = BrowseRequest {
            driver: self.device.driver,
            link: self.link(),
            names: self
                .query
                .split(',')
                .map(str::trim)
                .filter(|name| !name.is_empty())
                .map(str::to_owned)
                .collect(),
            wait: self.device.timeout,
            login: Login {
                options: ServerOptions::clone(options),
                certificate,
                password,
            },
            progress: Box::new(|_| {}),
        };
        crate::browse(&request).await
    }

    async fn secret(&self, name: Option<&Name>) -> Result<Option<String>, DriverError> {
        let Some((name, fetch)) = name.zip(self.access.logins.password.as_ref()) else {
            return Ok(None);
        };
        fetch(Some(name.clone()))
            .await
            .map(Some)
            .map_err(DriverError::permanent)
    }
}
