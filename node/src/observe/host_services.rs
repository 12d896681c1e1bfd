//! The conditions and texts of the alarms about host services that hang.

use crate::host_names;
use labkeeper_host::hang::{LOG_OUTPUT, Service};
use labkeeper_host::resolver;
use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::{FeatureLevel, Machine};
use labkeeper_model::{Name, NodeId, SystemAlarm};
use std::path::Path;
use std::time::{Duration, Instant};

/// For how long further failing names wait after an announcement. When a name server fails, its
/// names fail one by one, and each would send a notification.
const NAMES_COLLECTED_FOR: Duration = Duration::from_secs(60);
const LOG_BLOCKED: &str = "its log output is blocked, so log lines may be lost: check journald, the log driver or the terminal";

/// Checks the name look-ups and the log output. Returns nothing below feature level 4.
pub(super) fn check(machine: &Machine, me: NodeId, node: &Name) -> Vec<SystemReport> {
    if machine.feature_level() < FeatureLevel::Four {
        return vec![];
    }

    let is_blocked = LOG_OUTPUT.is_hung(Instant::now());
    let log_output = SystemReport::new(
        SystemAlarm::LogOutput.id(node),
        is_blocked,
        LOG_BLOCKED.to_owned(),
    );
    vec![check_names(machine, me, node), log_output]
}

/// Each name that cannot be looked up is a cause.
fn check_names(machine: &Machine, me: NodeId, node: &Name) -> SystemReport {
    let id = SystemAlarm::NameLookup.id(node);
    let mut failing = vec![];
    for name in host_names::configured(machine, me) {
        if let Some(problem) = resolver::problem(&name) {
            failing.push((name, problem));
        }
    }
    let causes: Vec<String> = failing.iter().map(|(name, _)| name.clone()).collect();

    if let Some(recorded) = machine.recorded_report(&id) {
        let is_recent = machine.alarm(&id).is_some_and(|alarm| {
            machine.time().saturating_since(alarm.raised) < NAMES_COLLECTED_FOR
        });
        if is_recent && !failing.is_empty() {
            return recorded;
        }

        // The text names one, which must be a new one.
        failing.sort_by_key(|(name, _)| recorded.causes.contains(name));
    }

    let text = failing.first().map(|(_, problem)| {
        format!("{problem}; known addresses stay in use: check this host's name servers (DNS)")
    });
    SystemReport::of_text(id, text).with_causes(causes)
}

/// Returns the text of an alarm while a disk hangs.
pub(super) fn hung_disk(disk: &Service, dir: &Path) -> Option<String> {
    disk.is_hung(Instant::now()).then(|| {
        format!(
            "the disk under {} does not respond: check the disk or its mount",
            dir.display()
        )
    })
}
