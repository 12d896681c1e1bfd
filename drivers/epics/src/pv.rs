//! The latest state of a served PV. The node updates it, and all sessions with a channel to it read
//! it.
//!
//! A monitor stores only the versions that it has sent. A slow client therefore has no queue, and
//! gets the latest state when it reads again.

use crate::meta::Meta;
use labkeeper_model::site::{ElementType, Priority};
use labkeeper_model::{BadReason, Quality, Timestamp, UncertainReason, Value};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// The alarm severities of EPICS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Severity {
    #[default]
    None = 0,
    Minor = 1,
    Major = 2,
    Invalid = 3,
}

impl Severity {
    /// The states of the field `SEVR`.
    pub const NAMES: [&'static str; 4] = ["NO_ALARM", "MINOR", "MAJOR", "INVALID"];

    pub(crate) const fn of(priority: Priority) -> Self {
        if matches!(priority, Priority::Critical | Priority::High) {
            Self::Major
        } else {
            Self::Minor
        }
    }
}

/// The alarm statuses of Channel Access that Labkeeper sends or interprets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Status {
    #[default]
    None = 0,
    Read = 1,
    Write = 2,
    State = 7,
    Comm = 9,
    Timeout = 10,
    Undefined = 17,
    Disabled = 18,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Alarm {
    pub severity: Severity,
    pub status: Status,
    /// The cause. Only PVAccess carries it.
    pub message: String,
}

impl Alarm {
    pub const fn invalid(status: Status, message: String) -> Self {
        Self {
            severity: Severity::Invalid,
            status,
            message,
        }
    }

    /// Returns the alarm for a quality other than good. `explanation` may be empty.
    pub fn of_quality(quality: Quality, explanation: &str) -> Self {
        let status = match quality {
            Quality::Bad(BadReason::NotYetRead) => Status::Undefined,
            Quality::Bad(BadReason::Timeout) | Quality::Uncertain(UncertainReason::Stale) => {
                Status::Timeout
            }
            Quality::Bad(
                BadReason::CommFailure
                | BadReason::NotOwned
                | BadReason::OwnerUnreachable
                | BadReason::Quarantined,
            ) => Status::Comm,
            _ => Status::Read,
        };

        Self::invalid(
            status,
            if explanation.is_empty() {
                quality.to_string()
            } else {
                format!("{quality}: {explanation}")
            },
        )
    }

    /// Returns the alarm for an active alarm of the tag.
    pub fn of_priority(priority: Priority, name: &str) -> Self {
        Self {
            severity: Severity::of(priority),
            status: Status::State,
            message: name.to_owned(),
        }
    }
}

/// The elements of an array.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Elements {
    pub element: ElementType,
    /// Little-endian.
    pub bytes: Vec<u8>,
}

impl Elements {
    pub const fn count(&self) -> usize {
        self.bytes.len() / self.element.size()
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = Value> {
        self.bytes.chunks_exact(self.element.size()).map(|bytes| {
            let bits = bytes
                .iter()
                .rev()
                .fold(0, |bits, byte| bits << 8 | u64::from(*byte));

            let unused_bits = 64 - 8 * bytes.len();
            match self.element {
                ElementType::F32 => Value::F64(f32::from_bits(bits as u32).into()),
                ElementType::F64 => Value::F64(f64::from_bits(bits)),
                ElementType::U8 | ElementType::U16 | ElementType::U32 | ElementType::U64 => {
                    Value::U64(bits)
                }
                _ => Value::I64((bits << unused_bits).cast_signed() >> unused_bits),
            }
        })
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Data {
    Scalar(Value),
    Array(Arc<Elements>),
}

/// The state of a PV at one time.
#[derive(Clone, Debug, PartialEq)]
pub struct Snapshot {
    pub meta: Arc<Meta>,
    pub data: Data,
    pub alarm: Alarm,
    pub time: Timestamp,
}

/// The parts of a PV that have changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    pub value: bool,
    pub alarm: bool,
    pub properties: bool,
}

impl Changes {
    pub(crate) const ALL: Self = Self {
        value: true,
        alarm: true,
        properties: true,
    };
}

#[derive(Debug)]
struct State {
    snapshot: Snapshot,
    /// The versions in which the value, the alarm and the properties last changed.
    changed_in: [u32; 3],
}

/// A served PV.
#[derive(Debug)]
pub struct Pv {
    pub name: String,
    /// Whether a client could ever have the right to write it.
    pub accepts_puts: bool,
    state: Mutex<State>,
    /// Counts the changes, from 1 on. It is outside the lock, because each monitor compares it at
    /// each step.
    version: AtomicU32,
    is_closed: AtomicBool,
}

impl Pv {
    pub const fn new(name: String, accepts_puts: bool, snapshot: Snapshot) -> Self {
        let state = Mutex::new(State {
            snapshot,
            changed_in: [1; 3],
        });
        Self {
            name,
            accepts_puts,
            state,
            version: AtomicU32::new(1),
            is_closed: AtomicBool::new(false),
        }
    }

    /// Stores a new state, and returns whether anything but the time has changed. Each change gets
    /// a later time than the one before, because archivers drop any other. A new type closes the
    /// PV, so that its clients connect again and learn the type.
    pub fn update(&self, mut new: Snapshot) -> bool {
        let State {
            snapshot: old,
            changed_in,
        } = &mut *self.state.lock();

        let has_new_properties = !Arc::ptr_eq(&old.meta, &new.meta) && old.meta != new.meta;
        // An overflow also closes the PV, because monitors compare versions by their order.
        let Some(version) = self
            .version
            .load(Ordering::Acquire)
            .checked_add(1)
            .filter(|_| !has_new_properties || old.meta.has_same_type(&new.meta))
        else {
            self.close();
            return true;
        };

        // NaN differs from itself, so each further NaN would count as a change.
        let stays_nan = [&old.data, &new.data]
            .iter()
            .all(|data| matches!(data, Data::Scalar(Value::F64(number)) if number.is_nan()));
        let changes = [
            old.data != new.data && !stays_nan,
            old.alarm != new.alarm,
            has_new_properties,
        ];

        let has_changed = changes.contains(&true);
        new.time = new
            .time
            .max(Timestamp(old.time.0.saturating_add(has_changed.into())));

        *old = new;
        if has_changed {
            changed_in
                .iter_mut()
                .zip(changes)
                .filter(|(_, has_changed)| *has_changed)
                .for_each(|(changed_in, _)| *changed_in = version);
            self.version.store(version, Ordering::Release);
        }

        has_changed
    }

    /// Disconnects all channels to this PV.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    pub fn snapshot(&self) -> Snapshot {
        self.state.lock().snapshot.clone()
    }

    /// Returns the state and its changes since version `seen`, and advances `seen`. After version
    /// 0, everything has changed.
    pub(crate) fn changes_since(&self, seen: &mut u32) -> Option<(Changes, Snapshot)> {
        if self.version.load(Ordering::Acquire) == *seen {
            return None;
        }

        let state = self.state.lock();
        let [value, alarm, properties] = state.changed_in.map(|version| version > *seen);
        // The version is read again under the lock, so that it belongs to this snapshot.
        *seen = self.version.load(Ordering::Acquire);

        Some((
            Changes {
                value,
                alarm,
                properties,
            },
            state.snapshot.clone(),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::Kind;

    fn snapshot(value: f64, time: i64) -> Snapshot {
        Snapshot {
            meta: Arc::default(),
            data: Data::Scalar(Value::F64(value)),
            alarm: Alarm::default(),
            time: Timestamp(time),
        }
    }

    #[test]
    fn times_of_changes_rise_even_if_a_new_owner_has_an_earlier_clock() {
        let pv = Pv::new("a".into(), false, snapshot(1.0, 100));
        let times = [
            snapshot(2.0, 50),
            snapshot(2.0, 60),
            Snapshot {
                alarm: Alarm::invalid(Status::Comm, String::new()),
                ..snapshot(2.0, 60)
            },
            snapshot(3.0, 200),
        ]
        .map(|new| (pv.update(new), pv.snapshot().time.0));
        assert_eq!(times, [(true, 101), (false, 101), (true, 102), (true, 200)]);
    }

    #[test]
    fn new_unit_is_a_change_and_new_type_closes_the_pv() {
        let pv = Pv::new("a".into(), false, snapshot(1.0, 1));
        let mut seen = 0;
        assert_eq!(
            pv.changes_since(&mut seen).map(|(changes, _)| changes),
            Some(Changes::ALL)
        );
        assert_eq!(pv.changes_since(&mut seen), None);
        pv.update(Snapshot {
            meta: Arc::new(Meta {
                unit: "K".into(),
                ..Meta::default()
            }),
            ..snapshot(1.0, 1)
        });
        assert_eq!(
            pv.changes_since(&mut seen).map(|(changes, _)| changes),
            Some(Changes {
                properties: true,
                ..Changes::default()
            })
        );
        assert!(!pv.is_closed());
        pv.update(Snapshot {
            meta: Arc::new(Meta::plain(Kind::Bool)),
            ..snapshot(1.0, 1)
        });
        assert!(pv.is_closed());
    }

    #[test]
    fn missing_alarm_limit_causes_no_events() {
        assert!(
            !Pv::new("a.HIHI".into(), false, snapshot(f64::NAN, 1)).update(snapshot(f64::NAN, 2))
        );
    }
}
