//! The configuration of devices that are servers of named variables: EPICS IOCs, OPC UA servers and
//! SECoP nodes.

use super::DriverKind;
use super::keys::kinds::*;
use crate::Name;

keys! {
    /// The variable that one tag reads and writes. Validation ensures that only the keys of the
    /// device's driver are set.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct VariableSource in pub(super) VARIABLE_TAG {
        /// The name of the PV, with or without a field. Default: required
        pub pv: Option<String> => "pv": text().valid_for(|driver| driver == DriverKind::Epics),
        /// The node id, such as `"nsu=urn:plc;s=Tank.Level"` or `"ns=2;i=7"`. With `method`, it is
        /// the method's object. Default: required
        pub node: Option<String> => "node": text().valid_for(|driver| driver == DriverKind::OpcUa),
        /// The node id of the method that an action calls.
        pub method: Option<String> => "method": text().valid_for(|driver| driver == DriverKind::OpcUa)
            .for_writing(),
        /// `"module:parameter"`. Default: required, unless there is a `command`
        pub parameter: Option<String> => "parameter": text().valid_for(|driver| driver == DriverKind::Secop),
        /// The `"module:command"` that an action runs.
        pub command: Option<String> => "command": text().valid_for(|driver| driver == DriverKind::Secop)
            .for_writing(),
        /// A JSON pointer into a tuple, struct or array, such as `"/0"`. The tag is read-only.
        pub json: Option<String> => "json": text().valid_for(|driver| driver == DriverKind::Secop),
        /// The element of an array, counted from 0. The tag is read-only.
        pub index: Option<u32>
            => "index": integer(0..=u32::MAX).valid_for(|driver| matches!(driver, DriverKind::Epics | DriverKind::OpcUa)),
        /// One bit of a whole number, where 0 is the least significant. It applies after `index` or
        /// `json`. The tag is a read-only `bool`.
        pub bit: Option<u32> => "bit": integer(0..=63_u32).suits(&[TagKind::Switch]),
        /// Adds the changes between two polls.
        pub monitor: bool => "monitor": flag().valid_for(|driver| matches!(driver, DriverKind::Epics | DriverKind::OpcUa))
            .suits(TagKind::SCALARS),
    }
}

impl VariableSource {
    /// Returns the keys that have a text as their value.
    pub const fn texts(&self) -> [(&'static str, &Option<String>); 6] {
        let Self {
            pv,
            node,
            method,
            parameter,
            command,
            json,
            index: _,
            bit: _,
            monitor: _,
        } = self;
        [
            ("pv", pv),
            ("node", node),
            ("method", method),
            ("parameter", parameter),
            ("command", command),
            ("json", json),
        ]
    }

    /// Returns the name by which the server knows the variable, or the method or command.
    pub fn name(&self) -> &str {
        [
            &self.pv,
            &self.method,
            &self.node,
            &self.parameter,
            &self.command,
        ]
        .into_iter()
        .find_map(Option::as_deref)
        .unwrap_or_default()
    }
}

keys! {
    /// The options for connecting to a server. Devices at one address share a connection, and must
    /// have the same options.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ServerOptions in pub(super) SERVER_DEVICE {
        /// The only server certificate that is trusted: `sha256:` and 64 hexadecimal digits.
        /// Default: required, unless `security` is `"none"`
        pub fingerprint: Option<String> => "fingerprint": text().drivers(|driver| driver == DriverKind::OpcUa),
        // It is set if `fingerprint` is.
        /// The client certificate and its key, in PEM. It applies only with `fingerprint`. Default:
        /// `{ secret = "opcua-client" }`
        pub certificate: Option<Name> => "certificate": secret().drivers(|driver| driver == DriverKind::OpcUa),
        /// With `"none"`, messages are neither signed nor encrypted.
        pub is_unencrypted: bool
            => "security": keyword(&[(false, "encrypted"), (true, "none")]).drivers(|driver| driver == DriverKind::OpcUa),
        /// The user at the server. Default: anonymous
        pub user: Option<String> => "user": text().drivers(|driver| driver == DriverKind::OpcUa),
        /// The user's password.
        pub password: Option<Name> => "password": secret().drivers(|driver| driver == DriverKind::OpcUa),
        /// The id that the node must report. Default: required
        pub equipment_id: Option<String> => "equipment_id": text().drivers(|driver| driver == DriverKind::Secop),
    }
}

impl ServerOptions {
    /// The default of `certificate`.
    pub const CERTIFICATE_DEFAULT: &str = "opcua-client";
}

impl DriverKind {
    /// Returns whether the driver's tags are the named variables of a server.
    pub const fn has_variables(self) -> bool {
        matches!(self, Self::Epics | Self::OpcUa | Self::Secop)
    }

    /// Returns whether one address may serve several segments. The owner of each segment then has
    /// its own connection.
    pub const fn serves_many_segments(self) -> bool {
        self.has_variables() || matches!(self, Self::Mqtt)
    }
}
