//! The site configuration: segments, devices and tags. It is replicated, versioned and validated as
//! a whole.
//!
//! These types are plain data and do not connect to or poll anything. [`check`] validates a
//! configuration. A configuration with an error is rejected as a whole and changes nothing.

mod accept;
mod ageing;
mod alarm;
mod array;
mod attachment;
mod check;
mod codes;
mod device;
mod display;
mod duration_text;
mod epics;
mod fencing;
mod first_reading;
mod hours;
mod interlock;
pub mod keys;
mod line;
mod modbus;
mod motion;
mod mqtt;
mod notify;
mod position;
mod python;
mod ramp;
mod range_bound;
mod register;
mod renames;
mod requirement;
mod rounded_readback;
mod schedule;
mod secret;
mod select;
mod signature;
mod sink;
mod source;
mod sparse;
mod tag;
mod tag_map;
mod takeover_time;
mod template;
mod trigger;
mod variable;

pub use accept::TagValueError;
pub use ageing::Ageing;
pub use alarm::{AlarmClass, AlarmKind, AlarmSpec, Guidance, Levels, Priority};
pub use array::{ArraySpec, ElementType};
pub use attachment::{DevicesByAddress, reused_addresses};
pub use check::{
    ELECTION_DEFAULT, Problem, SafeLimits, Severity, TAGS_MAX, UnitSharing, check, check_with,
};
pub use codes::{Labels, NoValueCodes};
pub use device::{Alive, AliveState, DeviceSpec, DriverKind, Heartbeat, OnLeaseLoss};
pub use display::TagDisplay;
pub use duration_text::is_duration_text;
pub use epics::{EpicsClient, EpicsPublish, EpicsWrites, Network};
pub use fencing::{Fencing, FencingLevel};
pub use first_reading::{Arrival, FirstReading};
pub use hours::Hours;
pub use interlock::{ConditionSpec, InterlockSpec, InterlockStage};
pub use line::{
    LineAlternative, LineChecksum, LineExchange, LineOptions, LineSource, LineState, LineStatus,
};
pub use modbus::{Bits, ModbusOptions, RegisterSource, WriteFunctions};
pub use motion::Done;
pub use mqtt::{
    BrokerLogin, MqttField, MqttOnline, MqttOptions, MqttReply, MqttRequest, MqttSource,
    PublishSpec, has_same_reading,
};
pub use notify::{
    HeaderSource, HoursZone, IncidentState, MailSpec, RouteSpec, WatchdogSpec, Webhook,
};
pub use position::{POSITION_LAG_MAX, PositionSource};
pub use python::{PythonLink, PythonOptions};
pub use ramp::SafeRamp;
pub use range_bound::{RangeBound, RangeSide};
pub use register::{Register, Table, ValueType, WordOrder};
pub use renames::{Rename, Renames};
pub use requirement::Requirement;
pub use rounded_readback::is_rounded_readback;
pub use schedule::{Schedule, ZoneOffset, ZoneOffsets};
pub use signature::{ActionParameter, ParameterType};
pub use sink::SinkSpec;
pub use source::Source;
pub use sparse::{SharedDefault, Sparse};
pub use tag::{Access, ActionSpec, FormerName, Limits, Recording, TagSpec, Takeover, Verify};
pub use tag_map::TagMap;
pub use takeover_time::TakeoverTime;
pub use template::Template;
pub use variable::{ServerOptions, VariableSource};

use crate::{Name, TagPath, Value};
use keys::kinds::*;
use std::collections::BTreeMap;
use std::time::Duration;

keys! {
    /// The site configuration.
    #[derive(Clone, Debug, PartialEq)]
    pub struct SiteSpec in pub SITE {
        /// The name of the lab.
        pub name: String => "name": text().required("\"the lab's name\""),
        /// How long a segment's `home` node must be alive before it gets the segment back. The
        /// return also waits until it disturbs nothing. With `"off"`, the segment
        /// stays with its current owner.
        pub failback: Option<Duration> = Some(Self::FAILBACK_DEFAULT) => "failback": failback().between(check::FAILBACK_MIN, INTERVAL_MAX),
        /// The IANA time zone in which the web UI and `/lite` [show
        /// times](../../guides/web-ui.md#time-zones), such as `"Europe/Berlin"`. `site check` looks
        /// it up in the time zone database of the computer on which it runs. Stored data, JSON, CSV
        /// files and the command line stay in UTC. A route's hours follow it with `hours_zone`.
        /// [`--zone site`](../../guides/history.md#choose-a-time-zone) applies it to the arguments
        /// of a command. Default: `"UTC"`
        pub timezone: String => "timezone": text().format(Format::TimeZone),
        /// Whether the web UI offers setpoints and actions [on a
        /// phone](../../guides/web-ui.md#use-a-phone). It guards against accidental taps, and is
        /// not a permission.
        pub phone_writes: bool => "phone_writes": flag(),
        /// The longest [outage](../../guides/power-return.md) after which ramps, restores and
        /// programs continue by themselves, if their setpoints hold.
        pub resume_within: Duration = Self::RESUME_WITHIN_DEFAULT => "resume_within": duration(),
        /// Whether ramps, restores and programs continue after any outage, without a check of their
        /// setpoints.
        pub resume_unattended: bool => "resume_unattended": flag(),
        /// Whether users with the `configure` permission can [change the configuration in the web
        /// UI](../../guides/edit-in-browser.md).
        pub browser_editing: bool = true => "browser_editing": flag(),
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
        /// The mail server, required if any route has an email address. Boxed because the
        /// configuration is part of a log command enum whose other variants are much smaller.
        pub mail: Option<Box<MailSpec>>,
        /// The outside service that notices the loss of the whole site. Boxed like `mail`.
        pub watchdog: Option<Box<WatchdogSpec>>,
        /// External systems that receive a copy of the history.
        pub sinks: BTreeMap<Name, SinkSpec>,
        /// The MQTT brokers and EPICS servers through which tags are published.
        pub publish: BTreeMap<Name, PublishSpec>,
    }
}

keys! {
    /// The network segment of a lab area. It is the unit of ownership: exactly one node owns it at
    /// a time.
    #[derive(Clone, Debug, PartialEq)]
    pub struct SegmentSpec in pub SEGMENT {
        /// Free text.
        pub description: String => "description": text(),
        /// The [preferred owner](../../concepts/failover.md#choice-of-owner) of the segment.
        pub home: Option<Name> => "home": name(),
    }
}

impl SiteSpec {
    /// The default failback delay. A node in a crash loop fails again within half a minute, and
    /// should not interrupt control of its devices at each restart.
    pub const FAILBACK_DEFAULT: Duration = Duration::from_secs(30);
    /// The default for `resume_within`. It covers the reboot of a computer.
    pub const RESUME_WITHIN_DEFAULT: Duration = Duration::from_secs(300);

    /// Returns the configuration of a tag and of its device.
    pub fn tag(&self, path: &TagPath) -> Option<(&DeviceSpec, &TagSpec)> {
        let (segment, device, tag) = path.parts();
        let device = self
            .devices
            .get(device)
            .filter(|device| device.segment.as_str() == segment)?;
        Some((device, device.tags.get(tag)?))
    }

    /// Returns the tag's label for a value.
    pub fn label(&self, path: &TagPath, value: &Value) -> Option<&str> {
        self.tag(path)?.1.labels.label(value)
    }

    /// Iterates over all tags with their configuration, ordered by device name and tag name.
    pub fn tags(&self) -> impl Iterator<Item = (TagPath, &DeviceSpec, &TagSpec)> {
        self.devices.iter().flat_map(tags_of_device)
    }

    /// Iterates over the tags of all computed devices, in the order of [`Self::tags`].
    pub fn computed_tags(&self) -> impl Iterator<Item = (TagPath, &DeviceSpec, &TagSpec)> {
        self.devices
            .iter()
            .filter(|(_, device)| device.is_computed())
            .flat_map(tags_of_device)
    }

    /// Iterates over the tags of one segment.
    pub fn tags_of(&self, segment: &str) -> impl Iterator<Item = (TagPath, &DeviceSpec, &TagSpec)> {
        self.devices
            .iter()
            .filter(move |(_, device)| device.segment.as_str() == segment)
            .flat_map(tags_of_device)
    }
}

fn tags_of_device<'a>(
    (name, device): (&'a Name, &'a DeviceSpec),
) -> impl Iterator<Item = (TagPath, &'a DeviceSpec, &'a TagSpec)> {
    device
        .tags
        .iter()
        .map(move |(tag, spec)| (TagPath::new(&device.segment, name, tag), device, spec))
}

keys! {
    pub FILE: () = ();
    /// The site's [name, failback time and time zone](site.md#site).
    "site": external(Format::Table(&SITE.keys)).required("{ name = \"the lab's name\" }"),
    /// The [units of ownership and failover](site.md#segments).
    "segments": external(Format::Named(&SEGMENT.keys)),
    /// The [devices](devices.md), with their [tags](tags.md) and [alarms](alarms.md).
    "devices": external(Format::Named(&keys::DEVICE.keys)),
    /// Named [sets of devices](site.md#groups).
    "groups": external(Format::Named(&GROUP.keys)),
    /// Named [expressions](interlocks.md#conditions).
    "conditions": external(Format::Named(&keys::CONDITION.keys)),
    /// [Conditions that block writes or force safe values](interlocks.md#interlocks).
    "interlocks": external(Format::Named(&keys::INTERLOCK.keys)),
    /// [Rules that several alarms share](alarms.md#alarm-classes).
    "classes": external(Format::Named(&keys::CLASS.keys)),
    /// [Notification routes](outputs.md#notifications).
    "notify": external(Format::Named(&keys::ROUTE.keys)),
    /// The [mail server](outputs.md#mail-server).
    "mail": external(Format::Table(&keys::MAIL.keys)),
    /// The [outside watchdog](outputs.md#outside-watchdog).
    "watchdog": external(Format::Table(&keys::WATCHDOG.keys)),
    /// PostgreSQL and NATS [outputs for the history](outputs.md#history-sinks).
    "sinks": external(Format::Named(&keys::SINK.keys)),
    /// [MQTT](outputs.md#mqtt-publishing) and [EPICS](outputs.md#epics-publishing) outputs for live
    /// values.
    "publish": external(Format::Named(&keys::PUBLISH.keys)),
    /// [Keys that several devices share](devices.md#profiles).
    "profiles": external(Format::Named(&keys::DEVICE.keys)),
}

keys! {
    pub GROUP: Vec<Name> = vec![];
    /// Devices from any segments, such as `["chiller-1", "magnet-1"]`. One control lock or grant
    /// can cover the whole group.
    "devices" => self: list(name()).required("[\"chiller-1\"]"),
}

fn failback() -> Kind<Option<Duration>> {
    let get = |failback: &Option<Duration>| {
        failback.map_or_else(|| Setting::word("off"), Setting::Duration)
    };
    kind(Format::Failback, get, |setting| {
        Some(if let Setting::Duration(time) = setting {
            Some(time)
        } else {
            None
        })
    })
}
