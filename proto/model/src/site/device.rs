//! The configuration of one instrument or PLC.

use super::keys::kinds::*;
use super::{
    Fencing, LineOptions, ModbusOptions, MqttOptions, Priority, PythonOptions, Requirement,
    ServerOptions, Sparse, TagMap, TagSpec, check, fencing, line, modbus, mqtt, python,
    requirement, variable,
};
use crate::{LeaseTerms, Name, Value};
use std::time::Duration;

/// The driver that communicates with a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DriverKind {
    /// Modbus over TCP.
    ModbusTcp,
    /// Modbus RTU, through a serial server or a gate with a serial port.
    ModbusRtu,
    /// A line-based text protocol with defaults for SCPI.
    Scpi,
    /// A generic line-based text protocol.
    Line,
    /// Messages through an MQTT broker.
    Mqtt,
    /// A Python class that runs in its own process.
    Python,
    /// Expressions over other tags, which the segment's owner evaluates. There is no instrument and
    /// no connection.
    Computed,
    /// The process variables of an EPICS IOC, over Channel Access.
    Epics,
    /// The variables and methods of an OPC UA server.
    OpcUa,
    /// The parameters and commands of a SECoP node.
    Secop,
}

impl DriverKind {
    /// All drivers that this version supports.
    pub const ALL: [Self; 10] = [
        Self::ModbusTcp,
        Self::ModbusRtu,
        Self::Scpi,
        Self::Line,
        Self::Mqtt,
        Self::Python,
        Self::Computed,
        Self::Epics,
        Self::OpcUa,
        Self::Secop,
    ];

    /// Returns the keyword in a site file.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ModbusTcp => "modbus-tcp",
            Self::ModbusRtu => "modbus-rtu",
            Self::Scpi => "scpi",
            Self::Line => "line",
            Self::Mqtt => "mqtt",
            Self::Python => "python",
            Self::Computed => "computed",
            Self::Epics => "epics",
            Self::OpcUa => "opcua",
            Self::Secop => "secop",
        }
    }

    /// Returns the driver with this keyword, if this version supports it.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|driver| driver.as_str() == text)
    }

    /// Returns whether the driver's tags are Modbus registers.
    pub const fn is_modbus(self) -> bool {
        matches!(self, Self::ModbusTcp | Self::ModbusRtu)
    }

    /// Returns whether the driver uses a line-based text protocol.
    pub const fn is_line(self) -> bool {
        matches!(self, Self::Scpi | Self::Line)
    }

    /// Returns the driver's default line options.
    pub fn line_default(self) -> LineOptions {
        if self == Self::Scpi {
            LineOptions::scpi()
        } else {
            LineOptions::default()
        }
    }

    /// Returns the driver's default fencing. MQTT counts as single-connection because a broker
    /// closes the older of two connections with the same client id.
    pub fn fencing_default(self, line: &LineOptions) -> Fencing {
        match self {
            Self::Mqtt => Fencing::SingleConnection,
            _ if line.lock.is_some() => Fencing::DeviceLock,
            _ => Fencing::LeaseOnly,
        }
    }
}

keys! {
    /// A heartbeat for a device's watchdog. The owner increments it under its lease, without going
    /// through the log.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Heartbeat in HEARTBEAT {
        /// A writable tag of the device: a `bool`, or an integer without scale and limits. It must
        /// have no interlock, `dangerous`, `action` or `select`.
        pub tag: Name = placeholder() => "tag": name().required("\"life\""),
        /// The interval. It must be shorter than `watchdog`.
        pub every: Duration => "every": duration().between(POLL_MIN, INTERVAL_MAX).required("\"1s\""),
    }
}

keys! {
    /// The tag that shows whether a device's other tags are live measurements. Without a condition,
    /// it is a flag that must be true.
    #[derive(Clone, Debug, PartialEq)]
    pub struct Alive in ALIVE {
        /// A polled or pushed tag of the device, other than its heartbeat.
        pub tag: Name = placeholder() => "tag": name().required("\"cycle\""),
        /// The value that the tag must have. Default: `true`
        pub equals: Option<Value> => "equals": value(),
        /// Instead of `equals`: the longest time without a change. It must cover two polls.
        pub changes_within: Option<Duration> => "changes_within": duration().between(POLL_MIN, check::driver::AGE_MAX),
        /// Further tags that must have a value, such as the instrument's units.
        pub also: Vec<AliveState> => "also": one_or_more(|| table(&ALIVE_ALSO)),
    }
}

keys! {
    /// A state without which a device's other tags are not live measurements.
    #[derive(Clone, Debug, PartialEq)]
    pub struct AliveState in ALIVE_ALSO {
        /// A polled or pushed tag of the device, other than its heartbeat.
        pub tag: Name = placeholder() => "tag": name().required("\"mode\""),
        /// The value that the tag must have. Default: `true`
        pub equals: Option<Value> => "equals": value(),
    }
}

impl Alive {
    const fn of(tag: Name) -> Self {
        Self {
            tag,
            equals: None,
            changes_within: None,
            also: Vec::new(),
        }
    }

    /// Returns the conditions of `also` in the form of the first.
    pub fn further(&self) -> impl Iterator<Item = Self> {
        self.also.iter().cloned().map(|also| Self {
            equals: also.equals,
            ..Self::of(also.tag)
        })
    }
}

/// The action that an owner takes on a device when its lease is about to run out and writes are
/// still permitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum OnLeaseLoss {
    /// Write nothing. Outputs keep their values until the next owner or the device's watchdog
    /// changes them.
    #[default]
    Hold,
    /// Write every tag's safe value before the lease expires.
    Safe,
    /// Write nothing and rely on the device's watchdog, which starts when the connection is closed.
    StopPolling,
}

impl OnLeaseLoss {
    /// All variants with their keywords in a site file.
    pub const KEYWORDS: &[(Self, &str)] = &[
        (Self::Hold, "hold"),
        (Self::Safe, "safe"),
        (Self::StopPolling, "stop_polling"),
    ];
}

keys! {
    /// The configuration of one device.
    #[derive(Clone, Debug, PartialEq)]
    pub struct DeviceSpec in pub DEVICE {
        /// The segment whose owner controls the device.
        pub segment: Name = Name::new("segment").expect("a name") => "segment": name().required("\"cryo\""),
        /// The driver, which determines the [other keys](../site-toml.md#pages) of the device and
        /// of its tags.
        pub driver: DriverKind = DriverKind::ModbusTcp => "driver": driver_kind().required("\"modbus-tcp\""),
        // The options of a driver must be the default for other drivers.
        pub python: Option<PythonOptions>
            => "..": group(&python::PYTHON_DEVICE).on_whole_struct().when(|case| case.driver == Some(DriverKind::Python)),
        pub address: String => "..": group(&ADDRESS),
        /// The [nodes whose hosts the instrument is wired to](../../guides/lab-areas.md). No other
        /// node opens its address. Default for a serial port, a GPIB card or a USB device: the
        /// segment's `home`, or else its recorded owner. Otherwise: every node that reaches the
        /// segment
        pub attached_to: Vec<Name> => "attached_to": list(name()).drivers(|driver| driver != DriverKind::Computed),
        /// Free text.
        pub description: String => "description": text(),
        // Most devices respond to unit id 1. Devices that are not behind a gateway ignore the id.
        /// Selects one of the devices at that address. It is the Modbus unit id, or the `{unit}` in
        /// lines and payloads. `modbus-rtu` refuses 0.
        pub unit_id: u8 = 1 => "unit_id": integer(0..=u8::MAX).always_written(),
        /// The polling interval.
        pub poll: Duration = Self::POLL_DEFAULT => "poll": duration().between(POLL_MIN, INTERVAL_MAX).always_written(),
        /// The time to wait for one response.
        pub timeout: Duration = Self::TIMEOUT_DEFAULT => "timeout": duration().between(MILLISECOND, INTERVAL_MAX).always_written(),
        /// How long a write can still take effect after it was sent. More than 0.9 s needs a gate.
        /// See [Slow writes](../../guides/devices.md#slow-writes). Default: the node's
        /// `write_timeout`
        pub effect: Option<Duration> => "effect": duration().between(MILLISECOND, LeaseTerms::TIME_MAX),
        /// The timeout of the [device's own watchdog](../../concepts/fencing.md#device-watchdogs).
        /// Labkeeper uses it for checks, and does not set it on the device.
        pub watchdog: Option<Duration> => "watchdog": duration().between(MILLISECOND, INTERVAL_MAX),
        /// A [heartbeat](devices.md#heartbeat) for the device's watchdog.
        pub heartbeat: Option<Heartbeat> => "heartbeat": table(&HEARTBEAT),
        /// The [tag that shows whether the device runs](devices.md#alive-tag).
        pub alive: Option<Alive> => "alive": alive(),
        /// The [units, modes and effects](devices.md#requirements) on which other tags depend.
        pub requirements: Vec<Requirement>
            => "requirements": list(table(&requirement::REQUIREMENT)).drivers(Requirement::is_supported),
        /// The owner's [behaviour when it cannot renew its
        /// lease](../../concepts/fencing.md#behaviour-on-lease-loss). `hold` writes nothing. `safe`
        /// sends each tag's stop action and `safe` value, and each safe action. `stop_polling`
        /// writes nothing and relies on the watchdog.
        pub on_lease_loss: OnLeaseLoss => "on_lease_loss": keyword(OnLeaseLoss::KEYWORDS),
        /// If true, only the holder of a [control lock](../../concepts/commands.md#control-locks)
        /// can write to the device.
        pub exclusive: bool => "exclusive": flag(),
        /// If false, no [lost setpoint](../behaviour/commands.md#lost-setpoints) of the device
        /// raises an alarm.
        pub setpoint_alarm: bool = true => "setpoint_alarm": flag(),
        /// The [priority](alarms.md) of the alarm `segment/device/comm-fault`.
        pub comm_priority: Priority => "comm_priority": keyword(&Priority::ALL),
        /// The model that `labkeeper sim` runs for a Modbus device: `bank`, `chiller`, `clock`,
        /// `furnace`, `plc` or `vacuum`. Default: `"bank"`
        pub simulate: Option<String> => "simulate": text().format(Format::Name),
        /// [Non-standard Modbus behaviour](../behaviour/modbus.md#non-standard-devices) that
        /// `labkeeper sim` imitates.
        pub quirks: Vec<String> => "quirk": list(text()).format(Format::Quirks),
        pub modbus: ModbusOptions => "..": group(&modbus::MODBUS_DEVICE).drivers(DriverKind::is_modbus),
        /// The [options of a line instrument](instruments.md#instrument-options).
        pub line: Sparse<LineOptions> => "line": line::options().drivers(DriverKind::is_line).with_header(),
        /// The age at which a value becomes stale. For a Python driver, it applies to pushed
        /// values. For EPICS, OPC UA and SECoP, it is the age of the server's own timestamp, and
        /// many servers keep the timestamp of an unchanged value.
        pub max_age: Option<Duration> => "max_age": duration().between(POLL_MIN, check::driver::AGE_MAX)
            .drivers(|driver| matches!(driver, DriverKind::Mqtt | DriverKind::Python) || driver.has_variables()),
        pub mqtt: Sparse<MqttOptions> => "..": group(&mqtt::MQTT_DEVICE).drivers(|driver| driver == DriverKind::Mqtt),
        pub server: Sparse<ServerOptions> => "..": group(&variable::SERVER_DEVICE),
        /// The mechanism that blocks a previous owner's late writes. Default: [depends on the
        /// driver](devices.md#fencing)
        pub fencing: Fencing => "fence": fencing::fence(),
        pub tags: TagMap => "..": group(&DEVICE_TAGS),
    }
}

impl DeviceSpec {
    /// Returns whether the device has the tags of every subclass of `labkeeper.program.Program`.
    pub fn has_program_tags(&self) -> bool {
        ["running", "progress", "step"]
            .iter()
            .all(|tag| self.tags.contains_key(*tag))
    }

    /// Returns whether the device is an actor: a Python class that has no instrument and is not a
    /// program.
    pub fn is_actor(&self) -> bool {
        self.python
            .as_ref()
            .is_some_and(|python| python.link == super::PythonLink::None)
            && !self.has_program_tags()
    }

    /// The default poll interval, fast enough that values look live to a user.
    pub const POLL_DEFAULT: Duration = Duration::from_millis(500);
    /// The default response timeout. It is ten times the 100 ms that a slow serial gateway
    /// typically takes.
    pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(1);

    /// Returns whether the device's tags are computed.
    pub fn is_computed(&self) -> bool {
        self.driver == DriverKind::Computed
    }

    /// Returns the placeholder address of a computed device, because buses are identified by
    /// address.
    pub fn computed_address(device: &Name) -> String {
        format!("computed:{device}")
    }

    /// Returns the name of the bus at an address in the supervision tree. A `/` would separate the
    /// parts of its path. Only the names of buses have a `:`, so no address can take the name of
    /// another task.
    pub fn bus_name(address: &str) -> String {
        let name = address.replace('/', ":");
        if name.contains(':') {
            name
        } else {
            format!("link:{name}")
        }
    }

    /// Returns the poll interval of one of the device's tags.
    pub fn poll_interval(&self, tag: &TagSpec) -> Duration {
        tag.poll.unwrap_or(self.poll)
    }
}

keys! {
    ADDRESS: String = String::new();
    /// The `host:port` of the device, its gateway or its broker. A Python driver has `link`
    /// instead, and a computed device has neither.
    "address" => self: text().format(Format::Address).required("\"10.1.0.40:502\"")
        .drivers(|driver| !matches!(driver, DriverKind::Python | DriverKind::Computed)),
    "address" => self: text().when(|case| case.driver == Some(DriverKind::Computed)).refused(),
}

keys! {
    DEVICE_TAGS: TagMap = TagMap::default();
    /// The device's [tags](tags.md).
    "tags": external(Format::Named(&super::keys::TAG.keys)),
    /// The [profile](devices.md#profiles) from which the device inherits keys.
    "profile": external(Format::Name),
    /// Tags of the profile that this device omits.
    "without": external(Format::List(Box::new(Format::Name))),
}

fn driver_kind() -> Kind<DriverKind> {
    kind(
        Format::Driver,
        |driver: &DriverKind| Setting::word(driver.as_str()),
        |setting| DriverKind::parse(&setting.into_string()?),
    )
}

fn alive() -> Kind<Alive> {
    let only_tag =
        |alive: &Alive| (*alive == Alive::of(alive.tag.clone())).then(|| alive.tag.clone());
    name()
        .map(only_tag, |tag| Some(Alive::of(tag)))
        .or(table(&ALIVE))
}
