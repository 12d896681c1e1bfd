//! The conditions and texts of the alarms about host services that hang.

use crate::host_names;
use labkeeper_host::hang::{LOG_OUTPUT, Service};
use labkeeper_host::resolver;
use labkeeper_machine::{FeatureLevel, Machine};
use labkeeper_model::{AlarmId, Name, NodeId, SystemAlarm};
use std::path::Path;
use std::time::Instant;

const LOG_BLOCKED: &str = "its log output is blocked, so log lines may be lost: check journald, the log driver or the terminal";

/// Checks the name look-ups and the log output. Returns nothing below feature level 4.
pub(super) fn check(machine: &Machine, me: NodeId, node: &Name) -> Vec<(AlarmId, bool, String)> {
    if machine.feature_level() < FeatureLevel::Four {
        return vec![];
    }
    let look_up = host_names::configured(machine, me)
        .iter()
        .find_map(|name| resolver::problem(name));
    let problems = [
        (
            SystemAlarm::NameLookup,
            look_up.map(|problem| {
                format!(
                    "{problem}; known addresses stay in use: check this host's name servers (DNS)"
                )
            }),
        ),
        (
            SystemAlarm::LogOutput,
            LOG_OUTPUT
                .is_hung(Instant::now())
                .then(|| LOG_BLOCKED.to_owned()),
        ),
    ];
    let report = |(kind, text): (SystemAlarm, Option<String>)| {
        (kind.id(node), text.is_some(), text.unwrap_or_default())
    };
    problems.into_iter().map(report).collect()
}

/// Returns an active alarm condition while a disk hangs.
pub(super) fn hung_disk(disk: &Service, dir: &Path) -> Option<(bool, String)> {
    disk.is_hung(Instant::now()).then(|| {
        (
            true,
            format!(
                "the disk under {} does not respond: check the disk or its mount",
                dir.display()
            ),
        )
    })
}
