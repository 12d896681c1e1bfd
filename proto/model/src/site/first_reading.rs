//! Declares for each driver when a new connection has its first good reading of a tag.
//!
//! The declaration is in this crate because the state machine needs it. From feature level 6 on, a
//! change of it changes the placement of segments, and therefore needs a new level.

use super::{DeviceSpec, DriverKind, PythonLink, Source, TagSpec};
use std::time::Duration;

/// The usual time for a Python process to start and to import its driver.
const PROCESS_START: Duration = Duration::from_secs(1);

/// When a new connection to a working device has its first good reading of a tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FirstReading {
    /// The time that the driver may need before it reads or receives anything.
    pub start: Duration,
    pub arrival: Arrival,
}

/// How the first reading arrives, once the driver has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// The driver asks for the value, or its subscription begins with it.
    Requested,
    /// The driver waits until the device sends the value.
    Pushed {
        /// The longest time between two values, if the site declares one.
        interval_max: Option<Duration>,
        /// Whether a message that a broker has retained is a good reading, because it has its time.
        can_use_retained: bool,
    },
}

impl FirstReading {
    /// The shortest time for which a new owner's interlock waits for its inputs. It allows for three
    /// requests with the default timeout.
    pub const WAIT_MIN: Duration = Duration::from_secs(3);

    /// Returns the declaration of a device's driver for one of its readable tags.
    pub fn of(device: &DeviceSpec, tag: &TagSpec) -> Self {
        // In a working plant, the next value arrives before the last one becomes stale.
        let max_age = tag.max_age.or(device.max_age);

        match device.driver {
            DriverKind::ModbusTcp | DriverKind::ModbusRtu => {
                Self::requested(device.modbus.after_connect)
            }
            DriverKind::Scpi
            | DriverKind::Line
            | DriverKind::Computed
            | DriverKind::Epics
            | DriverKind::OpcUa
            | DriverKind::Secop => Self::requested(Duration::ZERO),
            DriverKind::Mqtt if device.mqtt.request.is_some() => Self::requested(Duration::ZERO),
            DriverKind::Mqtt => Self {
                start: Duration::ZERO,
                arrival: Arrival::Pushed {
                    // A partial message keeps a value fresh without repeating it.
                    interval_max: max_age.filter(|_| !device.mqtt.is_partial),
                    can_use_retained: tag.source.mqtt().is_some_and(|mqtt| mqtt.time.is_some()),
                },
            },
            DriverKind::Python if tag.source == (Source::Method { is_pushed: true }) => Self {
                start: python_start(device),
                arrival: Arrival::Pushed {
                    interval_max: max_age,
                    can_use_retained: false,
                },
            },
            DriverKind::Python => Self::requested(python_start(device)),
        }
    }

    const fn requested(start: Duration) -> Self {
        Self {
            start,
            arrival: Arrival::Requested,
        }
    }

    /// Returns the longest wait for the reading, or `None` if it has no bound. `is_retained` says
    /// whether the tag's broker has a retained message for it.
    pub fn within(self, is_retained: bool) -> Option<Duration> {
        match self.arrival {
            Arrival::Requested => Some(self.start),
            Arrival::Pushed { .. } if is_retained && self.can_use_retained() => Some(self.start),
            Arrival::Pushed { interval_max, .. } => Some(self.start.saturating_add(interval_max?)),
        }
    }

    /// Returns whether the driver cannot ask for the value.
    pub const fn waits_for_push(self) -> bool {
        matches!(self.arrival, Arrival::Pushed { .. })
    }

    /// Returns whether the wait depends on a retained message.
    pub const fn can_use_retained(self) -> bool {
        matches!(
            self.arrival,
            Arrival::Pushed {
                can_use_retained: true,
                ..
            }
        )
    }
}

fn python_start(device: &DeviceSpec) -> Duration {
    let Some(python) = &device.python else {
        return PROCESS_START;
    };

    // A program has no instrument to open.
    if python.link == PythonLink::None && python.open_timeout.is_none() {
        return PROCESS_START;
    }
    PROCESS_START.saturating_add(python.open_time_max(device.timeout))
}
