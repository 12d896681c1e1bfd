//! Finds the restore to which a command in the logbook belongs, so that a client can show its
//! commands as one entry.
//!
//! The audit log has no such link. But the reason of each command names the preset, and the restore
//! starts with an entry about that preset.

use crate::audit::FILES_PER_REQUEST_MAX;
use labkeeper_audit::View;
use labkeeper_machine::AuditEntry;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

const PRESET: &str = "preset";
/// The start of a restore is searched in this many earlier entries. A restore has at most 500 rows,
/// and others work at the same time.
const DISTANCE_MAX: u64 = 10_000;

/// Returns the audit target of the preset that a setpoint's reason names, such as "preset standby".
fn preset_of(entry: &AuditEntry) -> Option<&str> {
    let reason = entry
        .reason
        .strip_prefix("undo of ")
        .unwrap_or(&entry.reason);
    reason
        .split(": ")
        .next()
        .filter(|target| entry.action == "setpoint" && target.starts_with("preset "))
}

/// Maps the number of each entry that is a row of a restore to the number of the entry that started
/// the restore.
pub(super) fn find_starts(
    view: &View,
    entries: &[Arc<AuditEntry>],
) -> io::Result<BTreeMap<u64, u64>> {
    let mut open: Vec<_> = entries
        .iter()
        .filter(|entry| preset_of(entry).is_some())
        .collect();
    let mut starts = BTreeMap::new();
    let mut files = 0;
    for part in view.parts.iter().rev() {
        let is_near = open
            .iter()
            .any(|row| (part.first..=part.last + DISTANCE_MAX).contains(&row.number));
        if !is_near
            || part
                .header()
                .is_some_and(|file| file.actions.iter().all(|action| action != PRESET))
        {
            continue;
        }
        files += 1;
        if files > FILES_PER_REQUEST_MAX {
            break;
        }
        for start in part
            .load()?
            .entries
            .iter()
            .rev()
            .filter(|entry| entry.action == PRESET)
        {
            let rows = open.extract_if(.., |row| {
                start.number < row.number && preset_of(row) == Some(start.target.as_str())
            });
            // A user can type such a reason, too. The latest entry about the preset is then the end
            // of a restore, which is not the user's.
            starts.extend(
                rows.filter(|row| row.actor == start.actor)
                    .map(|row| (row.number, start.number)),
            );
        }
    }
    Ok(starts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_audit::Block;
    use labkeeper_proto::v1;

    #[test]
    fn rows_belong_to_the_latest_restore_of_their_preset() {
        let log = [
            ("ann", PRESET, "preset cold", ""),
            ("ann", "setpoint", "a/b/c", "preset cold"),
            ("bob", PRESET, "preset warm", "bake"),
            ("bob", "setpoint", "d/e/f", "preset warm: bake"),
            ("ann", "setpoint", "a/b/d", "preset cold"),
            ("labkeeper", PRESET, "preset cold", ""),
            ("ann", "setpoint", "a/b/c", "preset cold"),
            ("ann", PRESET, "preset cold", ""),
            ("ann", "setpoint", "a/b/c", "undo of preset cold"),
        ];
        let mut block = Block::default();
        for (number, (actor, action, target, reason)) in (1..).zip(log) {
            let record = v1::AuditRecord {
                number,
                actor: actor.into(),
                action: action.into(),
                target: target.into(),
                ..Default::default()
            };
            let entry = labkeeper_audit::record::from_wire(record).expect("an entry");
            block.entries.push(Arc::new(AuditEntry {
                reason: reason.into(),
                ..entry
            }));
        }
        let starts =
            find_starts(&View::of_state(block.clone()), &block.entries).expect("no file is read");
        assert_eq!(starts, BTreeMap::from([(2, 1), (4, 3), (5, 1), (9, 8)]));
    }
}
