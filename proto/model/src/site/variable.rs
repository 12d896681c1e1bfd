//! The configuration of devices that are servers of named variables: EPICS IOCs, OPC UA servers and SECoP nodes.

use super::DriverKind;
use crate::Name;

/// The variable that one tag reads and writes. Validation ensures that only the keys of the device's driver are set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VariableSource {
    /// The name of an EPICS process variable.
    pub pv: Option<String>,
    /// The id of an OPC UA variable, or of the object that has `method`.
    pub node: Option<String>,
    /// The id of the OPC UA method that an action calls.
    pub method: Option<String>,
    /// A SECoP parameter, as `module:parameter`.
    pub parameter: Option<String>,
    /// The SECoP command that an action runs, as `module:command`.
    pub command: Option<String>,
    /// A JSON pointer into a SECoP tuple, struct or array.
    pub json: Option<String>,
    /// The element of an array to read, counted from 0.
    pub index: Option<u32>,
    /// The bit of a whole number to read. Bit 0 is the least significant.
    pub bit: Option<u32>,
    /// Whether the server also reports the changes between polls.
    pub monitor: bool,
}

impl VariableSource {
    /// Returns the keys that have a text as their value.
    #[must_use]
    pub const fn texts(&self) -> [(&'static str, &Option<String>); 6] {
        let Self { pv, node, method, parameter, command, json, index: _, bit: _, monitor: _ } = self;
        [("pv", pv), ("node", node), ("method", method), ("parameter", parameter), ("command", command), ("json", json)]
    }

    /// Returns the name by which the server knows the variable, or the method or command.
    #[must_use]
    pub fn name(&self) -> &str {
        [&self.pv, &self.method, &self.node, &self.parameter, &self.command].into_iter().find_map(Option::as_deref).unwrap_or_default()
    }
}

/// The options for connecting to a server. Devices at one address share a connection, and must have the same options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerOptions {
    /// The digest of the only certificate that an OPC UA server may present: `sha256:` and 64 hexadecimal digits.
    pub fingerprint: Option<String>,
    /// Whether OPC UA messages are neither signed nor encrypted.
    pub is_unencrypted: bool,
    /// The secret that holds the site's OPC UA client certificate and its key. It is set if `fingerprint` is.
    pub certificate: Option<Name>,
    /// The OPC UA user, or `None` to connect anonymously.
    pub user: Option<String>,
    /// The secret that holds the user's password.
    pub password: Option<Name>,
    /// The id that a SECoP node must report.
    pub equipment_id: Option<String>,
}

impl ServerOptions {
    /// The default of `certificate`.
    pub const CERTIFICATE_DEFAULT: &str = "opcua-client";
}

impl DriverKind {
    /// Returns whether the driver's tags are the named variables of a server.
    #[must_use]
    pub const fn has_variables(self) -> bool {
        matches!(self, Self::Epics | Self::OpcUa | Self::Secop)
    }

    /// Returns whether one address may serve several segments. The owner of each segment then has its own connection.
    #[must_use]
    pub const fn serves_many_segments(self) -> bool {
        self.has_variables() || matches!(self, Self::Mqtt)
    }
}
