//! The system alarms that this node wants active or cleared as the owner of a segment.
//!
//! Any task of the segment sets them. The interlock task reports their differences from the
//! replicated state, so a lost report is repeated. An alarm that has not been set keeps its
//! replicated state, so a takeover neither clears it nor raises it again.

use labkeeper_machine::Machine;
use labkeeper_machine::alarms::OWNER_REPORTS_MAX;
use labkeeper_model::{AlarmId, Name, SystemAlarm};
use labkeeper_ownership::Moment;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// How often all alarms are compared with the replicated state. A new text of an active alarm waits
/// for that, which limits a cause that keeps changing to twelve log entries a minute.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);

/// The wanted state of a segment's [`SystemAlarm`]s.
#[derive(Default)]
pub struct OwnerAlarms(Mutex<Wanted>);

#[derive(Default)]
struct Wanted {
    texts: BTreeMap<(SystemAlarm, Name), Option<String>>,
    compare_at: Moment,
}

impl OwnerAlarms {
    /// Raises an alarm with a text, or clears it with `None`. Do not call it while the condition is
    /// unknown.
    pub fn set(&self, kind: SystemAlarm, subject: &Name, text: Option<String>) {
        let key = (kind, subject.clone());
        let mut wanted = self.0.lock();
        if wanted.texts.get(&key).map(Option::is_some) != Some(text.is_some()) {
            wanted.compare_at = Moment::default();
            // Below feature level 4, this line is the only record.
            if let Some(text) = &text {
                tracing::warn!(kind = kind.as_str(), %subject, %text, "an alarm condition is active");
            }
        }
        wanted.texts.insert(key, text);
    }

    /// Returns the reports to propose now.
    pub(super) fn changes(
        &self,
        machine: &Machine,
        segment: &str,
        now: Moment,
    ) -> Vec<(AlarmId, bool, String)> {
        let mut wanted = self.0.lock();
        if now < wanted.compare_at {
            return vec![];
        }
        wanted.texts.retain(|(_, device), _| {
            machine
                .site()
                .devices
                .get(device)
                .is_some_and(|spec| spec.segment.as_str() == segment)
        });
        let mut changes = vec![];
        let mut has_transition = false;
        for ((kind, subject), text) in &wanted.texts {
            if let Some(change) =
                machine.owner_alarm_change(segment, *kind, subject, text.as_deref())
            {
                let is_transition =
                    machine.owner_alarm_text(*kind, subject).is_some() != text.is_some();
                has_transition |= is_transition;
                changes.insert(if is_transition { 0 } else { changes.len() }, change);
            }
        }
        if !has_transition {
            wanted.compare_at = now.saturating_add(REVIEW_INTERVAL);
        }
        changes.truncate(OWNER_REPORTS_MAX);
        changes
    }
}
