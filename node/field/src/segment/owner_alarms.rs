//! The system alarms that this node wants active or cleared as the owner of a segment.
//!
//! Any task of the segment sets them. The interlock task reports their differences from the
//! replicated state, so a lost report is repeated. An alarm that has not been set keeps its
//! replicated state, so a takeover neither clears it nor raises it again.

use labkeeper_machine::Machine;
use labkeeper_machine::alarms::{CAUSES_MAX, OWNER_REPORTS_MAX, SystemReport};
use labkeeper_model::{AlarmId, Name, SystemAlarm};
use labkeeper_ownership::Moment;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often all alarms are compared with the replicated state. A new text of an active alarm waits
/// for that, which limits a text that keeps changing to twelve log entries a minute.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);
/// The most causes in one command. They typically add 40 kB to it.
const CAUSES_PER_COMMAND_MAX: usize = 4 * CAUSES_MAX;

/// The wanted state of a segment's [`SystemAlarm`]s.
#[derive(Default)]
pub struct OwnerAlarms(Mutex<Wanted>);

#[derive(Default)]
struct Wanted {
    active: BTreeMap<AlarmId, SystemReport>,
    /// The cleared alarms of each device. Nearly all alarms are here, and their reports would take
    /// two kilobytes for each device.
    cleared: BTreeMap<Name, BTreeSet<SystemAlarm>>,
    compare_at: Moment,
}

impl Wanted {
    /// Returns whether more than the alarm's text has changed.
    fn raise(&mut self, kind: SystemAlarm, device: &str, report: &SystemReport) -> bool {
        if let Some(kinds) = self.cleared.get_mut(device) {
            kinds.remove(&kind);
        }

        let is_known = self.active.get(&report.alarm).is_some_and(|known| {
            known.causes == report.causes && known.priority == report.priority
        });
        if !is_known {
            // Below feature level 4, this line is the only record.
            tracing::warn!(kind = kind.name(), subject = %device, text = %report.text, "an alarm condition is active");
        }

        self.active.insert(report.alarm.clone(), report.clone());
        !is_known
    }

    /// Returns whether the alarm was not cleared yet.
    fn clear(&mut self, kind: SystemAlarm, device: &str, alarm: &AlarmId) -> bool {
        self.active.remove(alarm);

        if let Some(kinds) = self.cleared.get_mut(device) {
            return kinds.insert(kind);
        }
        if let Ok(device) = Name::new(device) {
            self.cleared.insert(device, BTreeSet::from([kind]));
        }
        true
    }

    fn retain_devices(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.cleared.retain(|device, _| is_kept(device.as_str()));
        self.active.retain(|alarm, _| {
            SystemAlarm::parse(alarm.as_str()).is_some_and(|(_, device)| is_kept(device))
        });
    }

    /// Returns a report for each alarm that has been set, with the active ones first.
    fn reports(&self) -> impl Iterator<Item = SystemReport> {
        let cleared = self.cleared.iter().flat_map(|(device, kinds)| {
            let report = |kind: &SystemAlarm| SystemReport::of_text(kind.id(device), None);
            kinds.iter().map(report)
        });

        self.active.values().cloned().chain(cleared)
    }
}

impl OwnerAlarms {
    /// Raises an alarm with a text, or clears it with `None`. Do not call it while the condition is
    /// unknown.
    pub fn set(&self, kind: SystemAlarm, subject: &Name, text: Option<String>) {
        self.set_report(&SystemReport::of_text(kind.id(subject), text));
    }

    /// Like [`Self::set`], for an alarm with several causes or its own priority.
    pub fn set_report(&self, report: &SystemReport) {
        let Some((kind, device)) = SystemAlarm::parse(report.alarm.as_str()) else {
            return;
        };

        let mut wanted = self.0.lock();
        let has_changed = if report.active {
            wanted.raise(kind, device, report)
        } else {
            wanted.clear(kind, device, &report.alarm)
        };
        if has_changed {
            wanted.compare_at = Moment::default();
        }
    }

    /// Returns the reports to propose now.
    pub(super) fn changes(
        &self,
        machine: &Machine,
        segment: &str,
        now: Moment,
    ) -> Vec<SystemReport> {
        let mut wanted = self.0.lock();
        if now < wanted.compare_at {
            return vec![];
        }

        wanted.retain_devices(|device| {
            let spec = machine.site().devices.get(device);
            spec.is_some_and(|spec| spec.segment.as_str() == segment)
        });

        let (mut changes, new_texts): (Vec<_>, Vec<_>) = wanted
            .reports()
            .filter_map(|report| machine.owner_alarm_change(segment, &report))
            .partition(|report| machine.changes_alarm_state(report));
        if changes.is_empty() {
            wanted.compare_at = now.saturating_add(REVIEW_INTERVAL);
        }
        changes.extend(new_texts);

        // The next call returns the rest.
        changes.truncate(OWNER_REPORTS_MAX);
        let mut cause_count = 0;
        changes.retain(|report| {
            cause_count += report.causes.len();
            cause_count <= CAUSES_PER_COMMAND_MAX
        });
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_alarm_has_only_its_latest_report() {
        let alarms = OwnerAlarms::default();
        let pump = Name::new("pump").unwrap();
        let blind = SystemAlarm::NotEvaluated;
        let deaf = SystemAlarm::NotSubscribed;
        let reports = || alarms.0.lock().reports().collect::<Vec<_>>();
        let report = |kind: SystemAlarm, text| SystemReport::of_text(kind.id(&pump), text);
        let fault = || Some("no reading".to_owned());

        alarms.set(blind, &pump, None);
        alarms.set(deaf, &pump, None);
        alarms.set(deaf, &pump, fault());
        assert_eq!(reports(), [report(deaf, fault()), report(blind, None)]);

        alarms.set(deaf, &pump, None);
        alarms.set(blind, &pump, fault());
        assert_eq!(reports(), [report(blind, fault()), report(deaf, None)]);

        alarms.0.lock().retain_devices(|device| device != "pump");
        assert_eq!(reports(), []);
    }

    #[test]
    fn only_a_change_of_state_is_compared_at_once() {
        let alarms = OwnerAlarms::default();
        let pump = Name::new("pump").unwrap();
        let is_compared_after = |text: Option<&str>| {
            alarms.0.lock().compare_at = Moment(1);
            alarms.set(SystemAlarm::NotEvaluated, &pump, text.map(str::to_owned));
            alarms.0.lock().compare_at == Moment::default()
        };

        assert!(is_compared_after(None));
        assert!(!is_compared_after(None));
        assert!(is_compared_after(Some("for 1 s")));
        assert!(!is_compared_after(Some("for 2 s")));
        assert!(is_compared_after(None));
    }
}
