//! The site configuration: segments, devices and tags. It is replicated, versioned and validated as a whole.
//!
//! These types are plain data and do not connect to or poll anything. [`check`] validates a configuration. A configuration with an error is
//! rejected as a whole and changes nothing.

mod accept;
mod alarm;
mod array;
mod check;
mod codes;
mod device;
mod display;
mod epics;
mod fencing;
mod interlock;
mod line;
mod modbus;
mod motion;
mod mqtt;
mod notify;
mod python;
mod register;
mod renames;
mod secret;
mod select;
mod sink;
mod source;
mod sparse;
mod tag;
mod tag_map;
mod takeover_time;
mod template;
mod variable;

pub use accept::TagValueError;
pub use alarm::{AlarmClass, AlarmKind, AlarmSpec, Guidance, Levels, Priority};
pub use array::{ArraySpec, ElementType};
pub use check::{ELECTION_DEFAULT, Problem, Severity, TAGS_MAX, UnitSharing, check, check_with};
pub use codes::{Labels, NoValueCodes};
pub use device::{Alive, DeviceSpec, DriverKind, Heartbeat, OnLeaseLoss};
pub use display::TagDisplay;
pub use epics::{EpicsClient, EpicsPublish, EpicsWrites, Network};
pub use fencing::{Fencing, FencingLevel};
pub use interlock::{ConditionSpec, InterlockSpec, InterlockStage};
pub use line::{LineChecksum, LineExchange, LineOptions, LineSource, LineStatus};
pub use modbus::{Bits, ModbusOptions, RegisterSource, WriteFunctions};
pub use motion::Done;
pub use mqtt::{BrokerLogin, MqttOnline, MqttOptions, MqttReply, MqttRequest, MqttSource, PublishSpec, has_same_reading};
pub use notify::{HeaderSource, MailSpec, RouteSpec, Webhook};
pub use python::{PythonLink, PythonOptions};
pub use register::{Register, Table, ValueType, WordOrder};
pub use renames::{Rename, Renames};
pub use sink::SinkSpec;
pub use source::Source;
pub use sparse::{SharedDefault, Sparse};
pub use tag::{Access, ActionSpec, FormerName, Limits, Recording, TagSpec, Takeover, Verify};
pub use tag_map::TagMap;
pub use takeover_time::TakeoverTime;
pub use template::Template;
pub use variable::{ServerOptions, VariableSource};

use crate::{Name, TagPath, Value};
use std::collections::BTreeMap;
use std::time::Duration;

/// The site configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct SiteSpec {
    /// The lab's display name.
    pub name: String,
    /// How long a segment's home node must be alive before the segment returns to it. `None` disables failback.
    pub failback: Option<Duration>,
    /// The IANA time zone in which the web UI shows times. Empty means UTC.
    pub timezone: String,
    /// Whether the web UI offers setpoints and actions on a phone.
    pub phone_writes: bool,
    /// The longest outage after which ramps, restores and programs may continue by themselves.
    pub resume_within: Duration,
    /// Whether they continue after any outage, without a check of their setpoints.
    pub resume_unattended: bool,
    pub segments: BTreeMap<Name, SegmentSpec>,
    /// Device names are unique within the site.
    pub devices: BTreeMap<Name, DeviceSpec>,
    /// Named sets of devices that one control lock can cover.
    pub groups: BTreeMap<Name, Vec<Name>>,
    /// Named expressions.
    pub conditions: BTreeMap<Name, ConditionSpec>,
    pub interlocks: BTreeMap<Name, InterlockSpec>,
    /// Alarm classes.
    pub classes: BTreeMap<Name, AlarmClass>,
    /// Notification routes for alarms.
    pub routes: BTreeMap<Name, RouteSpec>,
    /// The mail server, required if any route has an email address. Boxed because the configuration is part of a log command enum whose
    /// other variants are much smaller.
    pub mail: Option<Box<MailSpec>>,
    /// External systems that receive a copy of the history.
    pub sinks: BTreeMap<Name, SinkSpec>,
    /// The MQTT brokers and EPICS servers through which tags are published.
    pub publish: BTreeMap<Name, PublishSpec>,
}

/// The network segment of a lab area. It is the unit of ownership: exactly one node owns it at a time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SegmentSpec {
    pub description: String,
    /// The preferred owner.
    pub home: Option<Name>,
}

impl Default for SiteSpec {
    /// Returns an empty site with the defaults of a site file.
    fn default() -> Self {
        Self {
            name: String::new(),
            failback: Some(Self::FAILBACK_DEFAULT),
            timezone: String::new(),
            phone_writes: false,
            resume_within: Self::RESUME_WITHIN_DEFAULT,
            resume_unattended: false,
            segments: BTreeMap::new(),
            devices: BTreeMap::new(),
            groups: BTreeMap::new(),
            conditions: BTreeMap::new(),
            interlocks: BTreeMap::new(),
            classes: BTreeMap::new(),
            routes: BTreeMap::new(),
            mail: None,
            sinks: BTreeMap::new(),
            publish: BTreeMap::new(),
        }
    }
}

impl SiteSpec {
    /// The default failback delay. A node in a crash loop fails again within half a minute, and should not interrupt control of its devices
    /// at each restart.
    pub const FAILBACK_DEFAULT: Duration = Duration::from_secs(30);
    /// The default for `resume_within`. It covers the reboot of a computer.
    pub const RESUME_WITHIN_DEFAULT: Duration = Duration::from_secs(300);

    /// Returns the configuration of a tag and of its device.
    #[must_use]
    pub fn tag(&self, path: &TagPath) -> Option<(&DeviceSpec, &TagSpec)> {
        let (segment, device, tag) = path.parts();
        let device = self.devices.get(device).filter(|device| device.segment.as_str() == segment)?;
        Some((device, device.tags.get(tag)?))
    }

    /// Returns the tag's label for a value.
    #[must_use]
    pub fn label(&self, path: &TagPath, value: &Value) -> Option<&str> {
        self.tag(path)?.1.labels.label(value)
    }

    /// Iterates over all tags with their configuration, ordered by device name and tag name.
    pub fn tags(&self) -> impl Iterator<Item = (TagPath, &DeviceSpec, &TagSpec)> {
        self.devices.iter().flat_map(tags_of_device)
    }

    /// Iterates over the tags of all computed devices, in the order of [`Self::tags`].
    pub fn computed_tags(&self) -> impl Iterator<Item = (TagPath, &DeviceSpec, &TagSpec)> {
        self.devices.iter().filter(|(_, device)| device.is_computed()).flat_map(tags_of_device)
    }

    /// Iterates over the tags of one segment.
    pub fn tags_of(&self, segment: &str) -> impl Iterator<Item = (TagPath, &DeviceSpec, &TagSpec)> {
        self.devices.iter().filter(move |(_, device)| device.segment.as_str() == segment).flat_map(tags_of_device)
    }
}

fn tags_of_device<'a>((name, device): (&'a Name, &'a DeviceSpec)) -> impl Iterator<Item = (TagPath, &'a DeviceSpec, &'a TagSpec)> {
    device.tags.iter().map(move |(tag, spec)| (TagPath::new(&device.segment, name, tag), device, spec))
}
