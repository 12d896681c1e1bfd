//! Compares a node's findings with its committed alarms. Does no I/O.
//!
//! Below feature level 4, several causes share the disk alarm. The text of an active alarm cannot
//! change, so a new cause raises it again.

use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::text::MESSAGE_LEN_MAX;
use labkeeper_machine::{FeatureLevel, Machine};
use labkeeper_model::legacy_text::names_disk_cause;
use labkeeper_model::{AlarmId, SystemAlarm};
use std::collections::BTreeMap;

const SEPARATOR: &str = "; ";

/// An alarm, whether it is active, and its text.
type Report = (AlarmId, bool, String);

/// Returns the reports to commit. An alarm can have several findings, one for each cause.
pub(super) fn due_reports(machine: &Machine, findings: Vec<SystemReport>) -> Vec<SystemReport> {
    if machine.feature_level() >= FeatureLevel::Five {
        let mut reports = merge(findings);
        reports.retain(|report| machine.changes_alarm_state(report));
        return reports;
    }

    let findings = findings
        .into_iter()
        .map(|finding| (finding.alarm, finding.active, finding.text))
        .collect();
    changes(findings, |id| Some(machine.recorded_report(id)?.text))
        .into_iter()
        .map(|(alarm, active, text)| SystemReport::new(alarm, active, text))
        .collect()
}

/// Returns the report about the most serious failure. `failures` lists each cause with its text if
/// it is present, the most serious first. A failure includes the lesser causes, so only a more
/// serious one is announced again.
pub(super) fn most_serious<const N: usize>(
    alarm: AlarmId,
    failures: [(&str, Option<String>); N],
) -> SystemReport {
    let (causes, texts): (Vec<_>, Vec<_>) = failures
        .into_iter()
        .skip_while(|(_, text)| text.is_none())
        .unzip();

    let text = texts.into_iter().flatten().next();
    SystemReport::of_text(alarm, text).with_causes(causes.into_iter().map(str::to_owned))
}

/// Combines the findings of each alarm into one report.
fn merge(findings: Vec<SystemReport>) -> Vec<SystemReport> {
    let mut active: BTreeMap<AlarmId, Vec<SystemReport>> = BTreeMap::new();
    for finding in findings {
        let of_alarm = active.entry(finding.alarm.clone()).or_default();
        if finding.active {
            of_alarm.push(finding);
        }
    }

    let mut reports = vec![];
    for (alarm, findings) in active {
        let texts: Vec<String> = findings
            .iter()
            .map(|finding| finding.text.clone())
            .collect();
        let text = (!texts.is_empty()).then(|| join(&texts));
        let causes = findings.into_iter().flat_map(|finding| finding.causes);
        reports.push(SystemReport::of_text(alarm, text).with_causes(causes));
    }

    reports
}

/// Returns the reports to commit below feature level 5, which stores no causes. `committed` returns
/// the text of an alarm if it is active.
fn changes(findings: Vec<Report>, committed: impl Fn(&AlarmId) -> Option<String>) -> Vec<Report> {
    let mut causes: BTreeMap<AlarmId, Vec<String>> = BTreeMap::new();
    for (alarm, is_active, text) in findings {
        causes
            .entry(alarm)
            .or_default()
            .extend(is_active.then_some(text));
    }

    let mut reports = vec![];
    for (alarm, texts) in causes {
        if let Some(shown) = committed(&alarm) {
            let has_new_cause = alarm.system_kind() == Some(SystemAlarm::Disk)
                && !texts.iter().all(|text| names_disk_cause(&shown, text));
            if !texts.is_empty() && !has_new_cause {
                continue;
            }
            reports.push((alarm.clone(), false, String::new()));
        }
        if !texts.is_empty() {
            reports.push((alarm, true, join(&texts)));
        }
    }

    reports
}

/// Gives each text an equal share of the limit. A longer text would make the state machine reject
/// all reports.
fn join(texts: &[String]) -> String {
    let share = (MESSAGE_LEN_MAX / texts.len()).saturating_sub(SEPARATOR.len());
    texts
        .iter()
        .map(|text| &text[..text.floor_char_boundary(share)])
        .collect::<Vec<_>>()
        .join(SEPARATOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: &str = "the audit archive uses 80 % of its budget";

    fn reported(kind: &str, texts: &[&str], shown: Option<&str>) -> Vec<(bool, String)> {
        let alarm = AlarmId::parse(&format!("system/{kind}/a")).unwrap();
        let findings = texts
            .iter()
            .map(|text| (alarm.clone(), !text.is_empty(), (*text).to_owned()))
            .collect();
        changes(findings, |_| shown.map(str::to_owned))
            .into_iter()
            .map(|(_, is_active, text)| (is_active, text))
            .collect()
    }

    #[test]
    fn report_has_the_causes_of_its_active_findings() {
        let finding = |peer: &str, active| {
            let alarm = AlarmId::parse("system/link/a").unwrap();
            SystemReport::new(alarm, active, peer.to_owned()).with_causes([peer.to_owned()])
        };

        let reports = merge(vec![
            finding("b", true),
            finding("c", false),
            finding("d", true),
        ]);
        assert_eq!(reports[0].text, "b; d");
        assert_eq!(Vec::from_iter(&reports[0].causes), ["b", "d"]);
        assert!(!merge(vec![finding("b", false)])[0].active);
    }

    #[test]
    fn only_a_change_of_state_is_reported() {
        assert_eq!(
            reported("clock", &["ahead"], None),
            [(true, "ahead".to_owned())]
        );
        assert_eq!(
            reported("clock", &[""], Some("ahead")),
            [(false, String::new())]
        );
        assert!(
            reported("clock", &["behind"], Some("ahead")).is_empty()
                && reported("clock", &[""], None).is_empty()
        );
    }

    #[test]
    fn one_cause_of_the_disk_alarm_does_not_hide_another() {
        let full = |percent: u8| {
            format!(
                "{percent} % of the disk under {} is in use",
                "/long".repeat(200)
            )
        };
        assert!(reported("disk", &["", BUDGET], Some(BUDGET)).is_empty());
        let reports = reported("disk", &[full(95).as_str(), BUDGET], Some(BUDGET));
        assert_eq!((reports[0].0, reports[1].0), (false, true));
        let shown = reports[1].1.as_str();
        assert!(
            shown.starts_with("95 %") && shown.ends_with(BUDGET) && shown.len() <= MESSAGE_LEN_MAX,
            "{shown}"
        );
        assert!(reported("disk", &[full(100).as_str(), BUDGET], Some(shown)).is_empty());
    }

    #[test]
    fn hang_of_a_failing_disk_is_a_new_cause() {
        let alarm = AlarmId::parse("system/not-recorded/a").unwrap();
        let text = |text: &str| Some(text.to_owned());
        let report =
            |hang, failure| most_serious(alarm.clone(), [("hung", hang), ("failing", failure)]);

        let failing = report(None, text("full"));
        let hung = report(text("no response"), None);
        assert!(!report(None, None).active);
        assert_eq!(report(text("no response"), text("full")), hung);
        assert_eq!(Vec::from_iter(&failing.causes), ["failing"]);
        assert_eq!(Vec::from_iter(&hung.causes), ["failing", "hung"]);
    }
}
