//! The boundary between the drivers and the rest of a node. Each driver's folder has one
//! [`Descriptor`], and other crates ask it instead of testing a device's kind of driver (ADR 0055).

use crate::bus::{BusFactory, BusHandle};
use crate::driver::DriverError;
use crate::explore::Exploration;
use crate::open::BusParts;
use crate::variable::{BrowseRequest, Catalog};
use futures::future::BoxFuture;
use labkeeper_model::site::{Ageing, DeviceSpec, DriverKind, Fencing, FirstReading, TagSpec};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// The properties of a configured device that depend on its driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// Whether the owner controls the device, instead of only computing its values.
    /// A takeover waits only for such devices, and only they have a fencing level.
    pub is_controlled: bool,
    /// Whether the device stands for an instrument, to which a node can lose its path.
    pub has_instrument: bool,
    /// Whether the node itself connects to the instrument, or to its gate or driver host. Only then
    /// can it check its path.
    pub has_address: bool,
    /// Whether a connection starts with a login or a session, which a server can refuse to one node
    /// alone.
    pub has_login: bool,
    /// Whether another node can connect without disturbing the owner's connection.
    pub allows_other_connections: bool,
    /// Whether an action runs in steps, with arguments, progress and a result.
    pub has_action_steps: bool,
    /// Whether an action is a call that can return a result.
    pub has_action_results: bool,
    /// Whether the device confirms a write with the value that it uses, so that a tag's own reading
    /// will not come closer to the setpoint.
    pub confirms_final_value: bool,
    /// Whether a written tag usually shows the setpoint at once, while the hardware behind it is
    /// still moving.
    pub echoes_setpoints: bool,
    /// Whether each update arrives in a message of its own, instead of being part of a poll.
    pub has_separate_messages: bool,
    /// Whether the device is a program that users start and stop.
    pub is_program: bool,
    /// Whether the device is code that operates other devices as a client of the site.
    pub is_client: bool,
    /// Whether a move can be a call within the driver, which ends when the driver stops.
    pub has_long_setters: bool,
    /// The time that the site grants the driver to open its instrument, beyond an ordinary start.
    pub open_time: Duration,
}

impl Capabilities {
    /// Returns the capabilities of a polled instrument that serves each connection separately.
    pub(crate) const fn of_instrument(device: &DeviceSpec) -> Self {
        Self {
            is_controlled: true,
            has_instrument: true,
            has_address: true,
            has_login: false,
            allows_other_connections: device.fencing.allows_other_connections(),
            has_action_steps: false,
            has_action_results: false,
            confirms_final_value: false,
            echoes_setpoints: false,
            has_separate_messages: false,
            is_program: false,
            is_client: false,
            has_long_setters: false,
            open_time: Duration::ZERO,
        }
    }

    /// Returns the capabilities of an instrument whose connections share one line, error queue or
    /// selected unit. Only a gate separates them.
    pub(crate) const fn of_shared_line(device: &DeviceSpec) -> Self {
        Self {
            allows_other_connections: matches!(device.fencing, Fencing::Gate { .. }),
            ..Self::of_instrument(device)
        }
    }
}

/// Describes one driver. The defaults suit a polled instrument at a TCP address.
pub trait Descriptor: Sync {
    /// Creates a bus with this driver.
    fn open(&self, parts: BusParts) -> (BusHandle, BusFactory);

    fn capabilities(&self, device: &DeviceSpec) -> Capabilities {
        Capabilities::of_instrument(device)
    }

    /// Returns how the tag's readings age, and so whether they show that their source has died.
    /// There is no default, because a wrong answer hides an interlock that protects nothing.
    fn ageing(&self, device: &DeviceSpec, tag: &TagSpec) -> Ageing;

    /// Returns whether the device sends the tag's changes by itself, so that a change is lost while
    /// no node listens.
    fn pushes_changes(&self, _tag: &TagSpec) -> bool {
        false
    }

    /// Returns when a new connection has its first good reading of the tag. The state machine needs
    /// the same answer, so a driver declares it in [`FirstReading::of`] and does not override this.
    fn first_reading(&self, device: &DeviceSpec, tag: &TagSpec) -> FirstReading {
        FirstReading::of(device, tag)
    }

    /// Returns whether a bus with the new configuration can continue on the connection that was
    /// made for the old one.
    fn can_keep_connection(&self, _old: &DeviceSpec, _new: &DeviceSpec) -> bool {
        false
    }

    /// Removes the optional keys that only repeat the driver's default, so that writing one out is
    /// no change.
    fn omit_defaults(&self, _device: &mut DeviceSpec) {}

    /// Finds the addresses at which the device accepts connections, without connecting. `source` is
    /// the local address for a search.
    fn locate<'a>(
        &self,
        device: &'a DeviceSpec,
        _source: Option<IpAddr>,
    ) -> BoxFuture<'a, Vec<SocketAddr>> {
        Box::pin(crate::path::resolve(&device.address))
    }

    /// Splits the response of [`crate::Driver::probe`] into the answers that a user sees.
    fn probe_answers(&self, response: String) -> Vec<String> {
        vec![response]
    }

    /// Lists the variables of a server for an import, over a connection of its own. It writes
    /// nothing.
    fn browse<'a>(
        &self,
        request: &'a BrowseRequest,
    ) -> BoxFuture<'a, Result<Catalog, DriverError>> {
        Box::pin(async {
            Err(DriverError::permanent(format!(
                "the driver {} cannot list a device's variables",
                request.driver.as_str()
            )))
        })
    }

    /// Suggests tags for a device, with their present values. It must not disturb the owner of a
    /// controlled device.
    fn explore<'a>(&self, request: &'a Exploration) -> BoxFuture<'a, Result<Catalog, DriverError>> {
        Box::pin(request.browse())
    }

    /// Returns whether the query of an exploration cannot change the device.
    fn is_repeatable(&self, _device: &DeviceSpec, _query: &str) -> bool {
        true
    }
}

/// Returns the descriptor of a driver. This is the only list of all drivers in this crate.
pub(crate) fn of_kind(kind: DriverKind) -> &'static dyn Descriptor {
    match kind {
        DriverKind::ModbusTcp | DriverKind::ModbusRtu => &crate::modbus::descriptor::Modbus,
        DriverKind::Scpi | DriverKind::Line => &crate::line::descriptor::Line,
        DriverKind::Mqtt => &crate::mqtt::descriptor::Mqtt,
        DriverKind::Python => &crate::python::descriptor::Python,
        DriverKind::Computed => &crate::computed::descriptor::Computed,
        DriverKind::Epics => &crate::epics::descriptor::Epics,
        DriverKind::OpcUa => &crate::opcua::descriptor::OpcUa,
        DriverKind::Secop => &crate::secop::descriptor::Secop,
    }
}

/// Returns the descriptor of a device's driver.
pub fn descriptor(device: &DeviceSpec) -> &'static dyn Descriptor {
    of_kind(device.driver)
}

/// Returns how the readings of a tag age.
pub fn ageing(device: &DeviceSpec, tag: &TagSpec) -> Ageing {
    descriptor(device).ageing(device, tag)
}

/// Returns the capabilities of a device.
pub fn capabilities(device: &DeviceSpec) -> Capabilities {
    descriptor(device).capabilities(device)
}
