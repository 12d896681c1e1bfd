//! Decides on the alarms about the audit archive, and when its budget may delete entries. Does no
//! I/O, and takes the time as an argument.

use labkeeper_audit::Numbers;
use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::{FeatureLevel, Machine};
use labkeeper_model::legacy_text::{self, AUDIT_BUDGET};
use labkeeper_model::{AlarmId, Name, SystemAlarm};
use std::time::Duration;

/// The budget alarm is raised at this use, as the history's is. A fifth of the default budget holds
/// four million entries.
const RAISE_PERCENT: u64 = 80;
/// It ends below this use, so that a file that expires does not toggle it.
const CLEAR_PERCENT: u64 = 75;
/// How long a gap may last without an alarm. The other nodes are asked five times meanwhile.
const GAP_DELAY: Duration = Duration::from_secs(30);
/// How long a node that starts above its budget deletes nothing. It is the time for an
/// administrator to correct a mistyped budget.
const BUDGET_DELAY: Duration = Duration::from_secs(3_600);

/// Whether an alarm is active, and its text. `None` leaves the alarm as it is.
pub(super) type Finding = Option<(bool, String)>;

/// The state of the audit archive, for the node's alarms.
#[derive(Clone, Debug, Default)]
pub struct AuditFindings {
    pub(super) fault: Finding,
    /// Whether the fault is one of the disk, and not a gap.
    pub(super) is_failing: bool,
    pub(super) budget: Finding,
}

impl AuditFindings {
    /// Adds the findings to a node's other reports.
    pub(crate) fn add_to(self, reports: &mut Vec<SystemReport>, level: FeatureLevel, node: &Name) {
        let cause = if self.is_failing { "failing" } else { "gap" };

        for (kind, finding) in [
            (SystemAlarm::AuditBudget, self.budget),
            (SystemAlarm::AuditArchive, self.fault),
        ] {
            let Some((is_active, text)) = finding else {
                continue;
            };
            if is_active || level.has_alarm(kind) {
                let report = SystemReport::new(alarm_id(kind, level, node), is_active, text);
                let causes = (kind == SystemAlarm::AuditArchive).then(|| cause.to_owned());
                reports.push(report.with_causes(causes));
            }
        }
    }
}

/// Older versions do not know the archive's alarms, so the disk alarm carries their texts below
/// feature level 4.
fn alarm_id(kind: SystemAlarm, level: FeatureLevel, node: &Name) -> AlarmId {
    if level.has_alarm(kind) {
        kind.id(node)
    } else {
        SystemAlarm::Disk.id(node)
    }
}

/// Checks whether the site has committed the node's budget alarm.
pub(super) fn is_budget_announced(machine: &Machine, node: &Name) -> bool {
    let id = alarm_id(SystemAlarm::AuditBudget, machine.feature_level(), node);
    let Some(alarm) = machine.alarm(&id) else {
        return false;
    };

    let has_own_id = id.system_kind() == Some(SystemAlarm::AuditBudget);
    let is_about_budget = has_own_id || legacy_text::warns_of_audit_budget(&alarm.text);
    alarm.reported().active.is_some() && is_about_budget
}

pub(super) fn check_budget(bytes: u64, bytes_max: u64, previous: &Finding) -> Finding {
    let percent = bytes.saturating_mul(100) / bytes_max.max(1);
    let threshold = if matches!(previous, Some((true, _))) {
        CLEAR_PERCENT
    } else {
        RAISE_PERCENT
    };

    let text = format!(
        "{AUDIT_BUDGET} {percent} % of its budget; above 100 %, its oldest entries are deleted: raise `disk` under [audit] in node.toml"
    );
    Some((percent >= threshold, text))
}

/// Allows deletions for the budget only after its alarm.
#[derive(Default)]
pub(super) struct BudgetGuard {
    has_fitted: bool,
    announced_at: Option<Duration>,
}

impl BudgetGuard {
    pub(super) fn may_delete(&mut self, fits: bool, is_announced: bool, now: Duration) -> bool {
        self.has_fitted |= fits;
        self.announced_at = is_announced.then_some(self.announced_at.unwrap_or(now));
        self.announced_at
            .is_some_and(|since| self.has_fitted || now >= since + BUDGET_DELAY)
    }
}

/// Reports gaps that the other nodes have not filled.
#[derive(Default)]
pub(super) struct GapWatch {
    since: Option<Duration>,
}

impl GapWatch {
    pub(super) fn handle(&mut self, gaps: &[Numbers], now: Duration) -> Finding {
        let Some(gap) = gaps.last() else {
            self.since = None;
            return Some((false, String::new()));
        };

        let first = gap.start();
        let last = gap.end();
        let text = format!(
            "the audit archive lacks entries {first} to {last}: start a node that has them, or import a backup's archive"
        );
        (now >= *self.since.get_or_insert(now) + GAP_DELAY).then_some((true, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_deletes_nothing_before_its_alarm() {
        let raised = check_budget(80, 100, &None);
        let findings = [
            check_budget(79, 100, &None),
            raised.clone(),
            check_budget(79, 100, &raised),
            check_budget(74, 100, &raised),
        ];
        assert_eq!(
            findings.map(|finding| finding.unwrap().0),
            [false, true, true, false]
        );
        let mut guard = BudgetGuard::default();
        assert!(!guard.may_delete(true, false, Duration::ZERO));
        assert!(!guard.may_delete(false, false, BUDGET_DELAY));
        assert!(guard.may_delete(false, true, BUDGET_DELAY));
    }

    #[test]
    fn lowered_budget_leaves_time_to_correct_it() {
        let mut guard = BudgetGuard::default();
        assert!(!guard.may_delete(false, true, BUDGET_DELAY));
        assert!(guard.may_delete(false, true, BUDGET_DELAY * 2));
    }

    #[test]
    fn only_a_lasting_gap_raises_the_alarm() {
        let mut watch = GapWatch::default();
        let gaps = [1..=5, 11..=20];
        assert_eq!(watch.handle(&gaps, Duration::ZERO), None);
        assert!(
            watch
                .handle(&gaps, GAP_DELAY)
                .is_some_and(|(is_active, text)| is_active && text.contains("11 to 20"))
        );
        assert_eq!(watch.handle(&[], GAP_DELAY), Some((false, String::new())));
        assert_eq!(watch.handle(&gaps, GAP_DELAY * 2), None);
    }

    #[test]
    fn disk_alarm_carries_the_findings_below_level_4() {
        let node = Name::new("a").unwrap();
        let active_at = |level| {
            let mut reports = vec![SystemReport::new(
                AlarmId::system(&Name::new("disk").unwrap(), &node),
                false,
                String::new(),
            )];
            AuditFindings {
                fault: Some((false, String::new())),
                is_failing: false,
                budget: check_budget(90, 100, &None),
            }
            .add_to(&mut reports, level, &node);
            reports
                .into_iter()
                .filter(|report| report.active)
                .map(|report| report.alarm.to_string())
                .collect::<Vec<_>>()
        };
        assert_eq!(active_at(FeatureLevel::Three), ["system/disk/a"]);
        assert_eq!(active_at(FeatureLevel::Four), ["system/audit-budget/a"]);
    }
}
