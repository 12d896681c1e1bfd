//! Copies the quarantine state of buses from the supervision tree to the devices in the replicated
//! state. A bus is quarantined when it fails too often. Also decides when such a bus is retried.
//! This module does no I/O.

use super::Segment;
use labkeeper_machine::{LogCommand, Machine};
use labkeeper_model::site::DeviceSpec;
use labkeeper_model::{Epoch, Name, NodeId};
use labkeeper_supervision::{ChildStatus, State, System};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How long a bus stays in quarantine before it is retried. A retry that fails restarts the bus 13
/// times in about a minute, so a broken driver runs for at most a quarter of the time.
const RETRY_AFTER: Duration = Duration::from_secs(180);
/// How long a retried bus must run without a failure before its quarantine ends. It is longer than
/// the startup of a slow driver. Until then the alarm stays active, so a retry that fails does not
/// raise it again.
const STABLE_AFTER: Duration = Duration::from_secs(15);

/// The state of a bus in the supervision tree.
pub struct BusState<'a> {
    path: &'a str,
    state: &'a State,
    /// The time in that state.
    elapsed: Duration,
    /// Whether the supervisor made the quarantine, and not a user.
    is_quarantine_automatic: bool,
}

/// The quarantined buses that are being retried, by path, each with the reason of its quarantine.
#[derive(Default)]
pub struct Retries(BTreeMap<String, String>);

impl Retries {
    /// Returns the paths of the buses to release now.
    pub fn update<'a>(&mut self, buses: impl Iterator<Item = BusState<'a>>) -> Vec<String> {
        let mut earlier = std::mem::take(&mut self.0);
        let mut due = Vec::new();

        for BusState {
            path,
            state,
            elapsed,
            is_quarantine_automatic,
        } in buses
        {
            let reason = match state {
                State::Quarantined { reason }
                    if is_quarantine_automatic && elapsed >= RETRY_AFTER =>
                {
                    due.push(path.to_owned());
                    Some(first_line(reason))
                }
                State::Quarantined { .. } => None,
                State::Running if elapsed >= STABLE_AFTER => None,
                _ => earlier.remove(path),
            };
            if let Some(reason) = reason {
                self.0.insert(path.to_owned(), reason);
            }
        }
        due
    }
}

/// The reason appears in an alarm and in table rows, so only its first line is used. A traceback
/// remains in the tree.
fn first_line(reason: &str) -> String {
    reason.lines().next().unwrap_or_default().to_owned()
}

/// Returns the input of [`Retries::update`] for the buses of a segment.
pub fn bus_states<'a>(
    system: &System,
    segment: &Segment,
    segments_path: &str,
    tree: &'a [ChildStatus],
    now: Instant,
) -> Vec<BusState<'a>> {
    let buses = segment
        .buses()
        .filter_map(|(address, _)| find_bus(segment, address, segments_path, tree));
    buses
        .map(|bus| BusState {
            path: &bus.path,
            state: &bus.state,
            elapsed: now.saturating_duration_since(bus.since),
            is_quarantine_automatic: matches!(bus.state, State::Quarantined { .. })
                && system.is_quarantine_automatic(&bus.path),
        })
        .collect()
}

fn find_bus<'a>(
    segment: &Segment,
    address: &str,
    segments_path: &str,
    tree: &'a [ChildStatus],
) -> Option<&'a ChildStatus> {
    let path = format!(
        "{segments_path}/{}/{}",
        segment.name,
        DeviceSpec::bus_name(address)
    );
    tree.iter().find(|child| child.path == path)
}

/// One device of a controlled segment, with the reason if it is quarantined.
pub struct DeviceQuarantine {
    device: Name,
    epoch: Epoch,
    reason: Option<String>,
    /// Whether the bus runs again, and has not yet run for long enough to end the quarantine.
    is_retried: bool,
}

impl DeviceQuarantine {
    /// Returns the device if it is quarantined and is not being read.
    pub fn quarantined_device(&self) -> Option<&Name> {
        if self.reason.is_some() && !self.is_retried {
            Some(&self.device)
        } else {
            None
        }
    }
}

/// Returns the quarantine state of each device in a segment, taken from its bus.
pub fn states(
    segment: &Segment,
    segments_path: &str,
    tree: &[ChildStatus],
    retries: &Retries,
) -> Vec<DeviceQuarantine> {
    let mut devices = Vec::new();
    for (address, handle) in segment.buses() {
        let Some(bus) = find_bus(segment, address, segments_path, tree) else {
            continue;
        };

        let (reason, is_retried) = match &bus.state {
            State::Quarantined { reason } => (Some(first_line(reason)), false),
            _ => (retries.0.get(&bus.path).cloned(), true),
        };

        let epoch = segment.epoch;
        devices.extend(handle.spec().devices.keys().map(|device| DeviceQuarantine {
            device: device.clone(),
            epoch,
            reason: reason.clone(),
            is_retried,
        }));
    }
    devices
}

/// Returns the log commands that bring the replicated state up to date with `states`.
pub fn changes(
    machine: &Machine,
    node: NodeId,
    states: impl Iterator<Item = DeviceQuarantine>,
) -> Vec<LogCommand> {
    let quarantined: BTreeSet<&Name> = machine.quarantined().map(|(device, _)| device).collect();
    let is_outdated =
        |state: &DeviceQuarantine| quarantined.contains(&state.device) != state.reason.is_some();
    let to_command = |state: DeviceQuarantine| LogCommand::SetQuarantine {
        node,
        device: state.device,
        epoch: state.epoch,
        reason: state.reason,
    };

    states.filter(is_outdated).map(to_command).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether the bus is released, and whether its quarantine is still reported.
    fn update(retries: &mut Retries, state: &State, elapsed: Duration) -> (bool, bool) {
        let bus = BusState {
            path: "bus",
            state,
            elapsed,
            is_quarantine_automatic: true,
        };
        let due = retries.update([bus].into_iter());
        (due == ["bus"], retries.0.contains_key("bus"))
    }

    #[test]
    fn failed_bus_is_retried_and_stays_quarantined_until_it_is_stable() {
        let mut retries = Retries::default();
        let failed = State::Quarantined {
            reason: "13 failures within 120s; the last: a bug".into(),
        };
        assert_eq!(
            update(&mut retries, &failed, RETRY_AFTER / 2),
            (false, false)
        );
        assert_eq!(update(&mut retries, &failed, RETRY_AFTER), (true, true));
        assert_eq!(
            update(&mut retries, &State::Running, STABLE_AFTER / 2),
            (false, true)
        );
        assert_eq!(
            update(
                &mut retries,
                &State::BackingOff {
                    until: Instant::now()
                },
                STABLE_AFTER
            ),
            (false, true)
        );
        assert_eq!(
            update(&mut retries, &State::Running, STABLE_AFTER),
            (false, false)
        );
    }

    #[test]
    fn bus_that_a_user_quarantined_is_never_retried() {
        let by_user = State::Quarantined {
            reason: "13 failures within 120s".into(),
        };
        let bus = BusState {
            path: "bus",
            state: &by_user,
            elapsed: RETRY_AFTER * 100,
            is_quarantine_automatic: false,
        };
        let mut retries = Retries::default();

        assert!(retries.update([bus].into_iter()).is_empty());
        assert!(retries.0.is_empty());
    }
}
