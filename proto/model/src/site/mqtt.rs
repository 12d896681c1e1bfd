//! The MQTT configuration: topics for readings and commands, and brokers to which tags are
//! published.

use super::keys::kinds::*;
use super::{DeviceSpec, EpicsPublish, TagSpec, epics};
use crate::Name;

keys! {
    /// The topics and message formats of one tag. Topics have no wildcards. JSON pointers follow
    /// RFC 6901.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct MqttSource in pub(super) MQTT_TAG {
        /// The topic on which values arrive, without wildcards. Default: required if readable
        pub topic: Option<String> => "topic": text(),
        /// A JSON pointer (RFC 6901) to the value. Default: the whole message
        pub json: Option<String> => "json": text(),
        /// A JSON pointer to the time of measurement: RFC 3339 with a zone, or s, ms, µs or ns
        /// since 1970. It determines the value's age. Samples still carry the node's time. A
        /// `takeover` other than `adopt` requires it.
        pub time: Option<String> => "time": text(),
        /// A [field that the message must have](mqtt.md#required-fields) beside the value, such as
        /// the sensor's id.
        pub require: Vec<MqttField> => "require": one_or_more(|| table(&REQUIRE)),
        /// The topic to which commands are sent. Default: required if writable
        pub publish: Option<String> => "publish": text().for_writing(),
        /// The command. `{value}`, `{label}`, `{unit}` (the device's `unit_id`) and `{id}` are
        /// replaced. In JSON, a string is escaped. Default: `"{value}"`
        pub payload: Option<String> => "payload": text().for_writing(),
        /// The message in which the device repeats `{id}` to confirm a command.
        pub reply: Option<MqttReply> => "reply": table(&REPLY).for_writing(),
    }
}

keys! {
    /// A field that a message must have for its value to count.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct MqttField in REQUIRE {
        /// A JSON pointer to the field.
        pub json: String => "json": text().required("\"/DS18B20-1/Id\""),
        /// The field's text. A number or a boolean is written in quotes too.
        pub is: String => "is": text().required("\"01143B0A\""),
    }
}

keys! {
    /// The message with which a device confirms a command. It contains the command's id.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct MqttReply in REPLY {
        /// A JSON pointer to the id. Default: the whole message
        pub json: Option<String> => "json": text(),
        /// The topic on which the reply arrives.
        pub topic: String => "topic": text().required("\"weather/ack\""),
    }
}

keys! {
    /// How a device reports its availability, with a birth message and a last will.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct MqttOnline in ONLINE {
        /// The status topic.
        pub topic: String => "topic": text().required("\"weather/status\""),
        /// The birth message. Any other message on that topic means that the device is offline.
        pub is: String => "is": text().required("\"online\""),
    }
}

keys! {
    /// A message that makes a device publish its state. It must not change the device.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct MqttRequest in REQUEST {
        /// The topic to which the request is sent.
        pub topic: String => "topic": text().required("\"weather/get\""),
        /// The request, without placeholders.
        pub payload: String => "payload": text().always_written(),
    }
}

keys! {
    /// The credentials and TLS setting for a broker.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct BrokerLogin in BROKER_LOGIN {
        /// The user name at the broker.
        pub user: Option<String> => "user": text(),
        /// The password. It requires `user`. Default: the node's `mqtt_password_file`
        pub password: Option<Name> => "password": secret(),
        /// Connects with TLS.
        pub tls: bool => "tls": flag(),
    }
}

keys! {
    /// The options of a device that is reached through a broker.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct MqttOptions in pub(super) MQTT_DEVICE {
        /// The device's birth and last-will topic, which the device should retain. With several
        /// topics, the device is offline while any of them says so.
        pub online: Vec<MqttOnline> => "online": one_or_more(|| table(&ONLINE)),
        /// A message that makes the device publish its state. It is sent after connecting and after
        /// an outage, and must not change the device.
        pub request: Option<MqttRequest> => "request": table(&REQUEST),
        // Must be the same for all devices with the same broker and segment, because they share a
        // connection.
        pub login: BrokerLogin => "..": group(&BROKER_LOGIN),
        /// Whether a message may omit the values that have not changed.
        pub is_partial: bool => "partial": flag(),
    }
}

/// Returns whether a reading that was taken under the `old` configuration of a tag is also a valid
/// reading under the `new` one.
pub fn has_same_reading(
    (old_device, old): (&DeviceSpec, &TagSpec),
    (new_device, new): (&DeviceSpec, &TagSpec),
) -> bool {
    (&old_device.address, old_device.unit_id) == (&new_device.address, new_device.unit_id)
        && (&old_device.mqtt.online, old_device.mqtt.is_partial)
            == (&new_device.mqtt.online, new_device.mqtt.is_partial)
        && old.max_age.or(old_device.max_age).is_some()
            == new.max_age.or(new_device.max_age).is_some()
        && (&old.source, old.value_type, &old.labels, &old.invalid)
            == (&new.source, new.value_type, &new.labels, &new.invalid)
        && old.invalid_words == new.invalid_words
        && old.range_bounds().eq(new.range_bounds())
        && (old.scale, old.offset) == (new.scale, new.offset)
}

/// Publishes tags, either to a broker as `PREFIX/segment/device/tag`, or to EPICS clients as
/// `PREFIXsegment:device:tag`.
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

keys! {
    pub PUBLISH: PublishSpec = PublishSpec::default();
    ".." => self.epics: group(&epics::EPICS_PUBLISH).when(|case| case.is_epics),
    /// The `host:port` of the broker.
    "mqtt" => self.mqtt: text().required("\"broker.lab:1883\"").when(|case| !case.is_epics),
    "mqtt" => self.mqtt: text().when(|case| case.is_epics).refused(),
    /// The start of all topics or PV names. For MQTT, it must not start with `$` or end with `/`.
    /// For EPICS, each table needs its own. Default: `"labkeeper"` for MQTT, `"LK:"` for EPICS
    "prefix" => self.prefix: text().always_written(),
    /// [Globs](../site-toml.md#types) that select the tags to publish. Default: all
    "tags" => self.tags: list(text()),
    ".." => self.login: group(&BROKER_LOGIN),
}
