//! The configuration of one instrument or PLC.

use super::{Fencing, LineOptions, ModbusOptions, MqttOptions, Priority, PythonOptions, ServerOptions, Sparse, TagMap, TagSpec};
use crate::{Name, Value};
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
    /// Expressions over other tags, which the segment's owner evaluates. There is no instrument and no connection.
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
    #[must_use]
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
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|driver| driver.as_str() == text)
    }

    /// Returns whether the driver's tags are Modbus registers.
    #[must_use]
    pub const fn is_modbus(self) -> bool {
        matches!(self, Self::ModbusTcp | Self::ModbusRtu)
    }

    /// Returns whether the driver uses a line-based text protocol.
    #[must_use]
    pub const fn is_line(self) -> bool {
        matches!(self, Self::Scpi | Self::Line)
    }

    /// Returns the driver's default line options.
    #[must_use]
    pub fn line_default(self) -> LineOptions {
        if self == Self::Scpi { LineOptions::scpi() } else { LineOptions::default() }
    }

    /// Returns the driver's default fencing. MQTT counts as single-connection because a broker closes the older of two connections with the
    /// same client id.
    #[must_use]
    pub fn fencing_default(self, line: &LineOptions) -> Fencing {
        match self {
            Self::Mqtt => Fencing::SingleConnection,
            _ if line.lock.is_some() => Fencing::DeviceLock,
            _ => Fencing::LeaseOnly,
        }
    }
}

/// A heartbeat for a device's watchdog. The owner increments it under its lease, without going through the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// A writable tag of the device: an integer without scale and limits, or a `bool`, which is toggled.
    pub tag: Name,
    /// The interval between heartbeats.
    pub every: Duration,
}

/// The tag that shows whether a device's other tags are live measurements. Without a condition, it is a flag that must be true.
#[derive(Clone, Debug, PartialEq)]
pub struct Alive {
    /// A polled or pushed tag of the device.
    pub tag: Name,
    /// The value that the tag must have.
    pub equals: Option<Value>,
    /// The longest time for which the tag may keep one value.
    pub changes_within: Option<Duration>,
}

/// The action that an owner takes on a device when its lease is about to run out and writes are still permitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum OnLeaseLoss {
    /// Write nothing. Outputs keep their values until the next owner or the device's watchdog changes them.
    #[default]
    Hold,
    /// Write every tag's safe value before the lease expires.
    Safe,
    /// Write nothing and rely on the device's watchdog, which starts when the connection is closed.
    StopPolling,
}

/// The configuration of one device.
#[derive(Clone, Debug, PartialEq)]
pub struct DeviceSpec {
    /// The segment whose owner controls the device.
    pub segment: Name,
    pub description: String,
    pub driver: DriverKind,
    /// The `host:port` of the device, its gateway or its broker.
    pub address: String,
    /// Distinguishes devices at the same address: a Modbus unit identifier, or the `{unit}` placeholder in lines and MQTT messages.
    pub unit_id: u8,
    /// The poll interval for tags that do not set their own.
    pub poll: Duration,
    /// The timeout for one response.
    pub timeout: Duration,
    /// The mechanism that keeps a previous owner's late writes from reaching the device.
    pub fencing: Fencing,
    /// The time without a request after which the device enters its own safe state. `None` if it has no enabled watchdog.
    pub watchdog: Option<Duration>,
    pub on_lease_loss: OnLeaseLoss,
    /// The kind of device that `labkeeper sim` simulates. Nothing else uses this field.
    pub simulate: Option<String>,
    pub tags: TagMap,
    /// Whether writes require the device's control lock.
    pub exclusive: bool,
    /// Whether the loss of a verified setpoint raises the `setpoint-lost` alarm.
    pub setpoint_alarm: bool,
    /// The priority of the device's communication fault alarm.
    pub comm_priority: Priority,
    /// How long a frame may still take effect after it was sent. `None` means the node's `write_timeout`.
    pub effect: Option<Duration>,
    /// The time without a message after which pushed values are stale. `None` means never while the device is connected.
    pub max_age: Option<Duration>,
    pub heartbeat: Option<Heartbeat>,
    pub alive: Option<Alive>,
    /// Options for Modbus drivers. Must be the default for other drivers.
    pub modbus: ModbusOptions,
    /// Options for line-based drivers. Must be the default for other drivers.
    pub line: Sparse<LineOptions>,
    /// Options for the MQTT driver. Must be the default for other drivers.
    pub mqtt: Sparse<MqttOptions>,
    /// Options for a server of named variables. Must be the default for other drivers.
    pub server: Sparse<ServerOptions>,
    /// Options for a Python driver.
    pub python: Option<PythonOptions>,
    /// Misbehaviour that `labkeeper sim` simulates, such as `registers_max:32`. Nothing else uses this field.
    pub quirks: Vec<String>,
}

impl Default for DeviceSpec {
    /// Returns the defaults of a site file. The segment and the address are placeholders.
    fn default() -> Self {
        Self {
            segment: Name::new("segment").expect("a name"),
            description: String::new(),
            driver: DriverKind::ModbusTcp,
            address: String::new(),
            unit_id: 1,
            poll: Self::POLL_DEFAULT,
            timeout: Self::TIMEOUT_DEFAULT,
            fencing: Fencing::default(),
            watchdog: None,
            on_lease_loss: OnLeaseLoss::default(),
            simulate: None,
            tags: TagMap::default(),
            exclusive: false,
            setpoint_alarm: true,
            comm_priority: Priority::default(),
            effect: None,
            max_age: None,
            heartbeat: None,
            alive: None,
            modbus: ModbusOptions::default(),
            line: Sparse::default(),
            mqtt: Sparse::default(),
            server: Sparse::default(),
            python: None,
            quirks: vec![],
        }
    }
}

impl DeviceSpec {
    /// The default poll interval, fast enough that values look live to a user.
    pub const POLL_DEFAULT: Duration = Duration::from_millis(500);
    /// The default response timeout. It is ten times the 100 ms that a slow serial gateway typically takes.
    pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(1);

    /// Returns whether the device's tags are computed.
    #[must_use]
    pub fn is_computed(&self) -> bool {
        self.driver == DriverKind::Computed
    }

    /// Returns the placeholder address of a computed device, because buses are identified by address.
    #[must_use]
    pub fn computed_address(device: &Name) -> String {
        format!("computed:{device}")
    }

    /// Returns the poll interval of one of the device's tags.
    #[must_use]
    pub fn poll_interval(&self, tag: &TagSpec) -> Duration {
        tag.poll.unwrap_or(self.poll)
    }
}
