//! The MQTT configuration: topics for readings and commands, and brokers to which tags are published.

use super::{DeviceSpec, EpicsPublish, TagSpec};
use crate::Name;

/// The topics and message formats of one tag. Topics have no wildcards. JSON pointers follow RFC 6901.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MqttSource {
    /// The topic for readings, or `None` for a write-only tag.
    pub topic: Option<String>,
    /// A JSON pointer to the value. `None` means that the whole message is the value.
    pub json: Option<String>,
    /// A JSON pointer to the time of the measurement.
    pub time: Option<String>,
    /// The topic for commands, or `None` for a read-only tag.
    pub publish: Option<String>,
    /// The payload of a command, in which `{value}`, `{label}`, `{unit}` and `{id}` are substituted. `None` means only the value.
    pub payload: Option<String>,
    pub reply: Option<MqttReply>,
}

/// The message with which a device confirms a command. It contains the command's id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MqttReply {
    pub topic: String,
    /// A JSON pointer to the id. `None` means that the whole message is the id.
    pub json: Option<String>,
}

/// How a device reports its availability, with a birth message and a last will.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MqttOnline {
    /// The topic of both messages.
    pub topic: String,
    /// The payload that means "online". Any other payload means "offline".
    pub is: String,
}

/// A message that makes a device publish its state. It must not change the device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MqttRequest {
    pub topic: String,
    pub payload: String,
}

/// The credentials and TLS setting for a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerLogin {
    /// The user name, or `None` to connect anonymously.
    pub user: Option<String>,
    /// The secret that holds the password. `None` means that each node reads it from a file.
    pub password: Option<Name>,
    pub tls: bool,
}

/// The options of a device that is reached through a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MqttOptions {
    /// Must be the same for all devices with the same broker and segment, because they share a connection.
    pub login: BrokerLogin,
    /// The availability topics. The device is offline while any of them says so.
    pub online: Vec<MqttOnline>,
    /// Published after connecting, and when the device comes back online.
    pub request: Option<MqttRequest>,
    /// Whether a message may omit the values that have not changed.
    pub is_partial: bool,
}

/// Returns whether a reading that was taken under the `old` configuration of a tag is also a valid reading under the `new` one.
#[must_use]
pub fn has_same_reading((old_device, old): (&DeviceSpec, &TagSpec), (new_device, new): (&DeviceSpec, &TagSpec)) -> bool {
    (&old_device.address, old_device.unit_id) == (&new_device.address, new_device.unit_id)
        && (&old_device.mqtt.online, old_device.mqtt.is_partial) == (&new_device.mqtt.online, new_device.mqtt.is_partial)
        && old.max_age.or(old_device.max_age).is_some() == new.max_age.or(new_device.max_age).is_some()
        && (&old.source, old.value_type, &old.labels, &old.invalid) == (&new.source, new.value_type, &new.labels, &new.invalid)
        && (old.scale, old.offset) == (new.scale, new.offset)
}

/// Publishes tags, either to a broker as `PREFIX/segment/device/tag`, or to EPICS clients as `PREFIXsegment:device:tag`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PublishSpec {
    /// The broker's `host:port`. It is empty if `epics` is set.
    pub mqtt: String,
    pub epics: Option<EpicsPublish>,
    /// The prefix of all PV names, or of all topics without a trailing slash.
    pub prefix: String,
    /// Globs over `segment/device/tag` that select the published tags. Empty means all tags.
    pub tags: Vec<String>,
    pub login: BrokerLogin,
}

impl PublishSpec {
    pub const PREFIX_DEFAULT: &str = "labkeeper";
}
