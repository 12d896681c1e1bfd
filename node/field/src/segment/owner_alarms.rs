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
use std::collections::BTreeMap;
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
    reports: BTreeMap<AlarmId, SystemReport>,
    compare_at: Moment,
}

impl OwnerAlarms {
    /// Raises an alarm with a text, or clears it with `None`. Do not call it while the condition is
    /// unknown.
    pub fn set(&self, kind: SystemAlarm, subject: &Name, text: Option<String>) {
        self.set_report(SystemReport::of_text(kind.id(subject), text));
    }

    /// Like [`Self::set`], for an alarm with several causes or its own priority.
    pub fn set_report(&self, report: SystemReport) {
        let mut wanted = self.0.lock();
        let is_known = wanted.reports.get(&report.alarm).is_some_and(|known| {
            known.active == report.active
                && known.causes == report.causes
                && known.priority == report.priority
        });

        if !is_known {
            wanted.compare_at = Moment::default();
            // Below feature level 4, this line is the only record.
            if report.active
                && let Some((kind, subject)) = SystemAlarm::parse(report.alarm.as_str())
            {
                tracing::warn!(kind = kind.name(), %subject, text = %report.text, "an alarm condition is active");
            }
        }
        wanted.reports.insert(report.alarm.clone(), report);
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

        wanted.reports.retain(|alarm, _| {
            let device = SystemAlarm::parse(alarm.as_str())
                .and_then(|(_, device)| machine.site().devices.get(device));
            device.is_some_and(|spec| spec.segment.as_str() == segment)
        });

        let (mut changes, new_texts): (Vec<_>, Vec<_>) = wanted
            .reports
            .values()
            .filter_map(|report| machine.owner_alarm_change(segment, report))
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
