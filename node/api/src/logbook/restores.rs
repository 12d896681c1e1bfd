//! Finds the restore to which a command in the logbook belongs, so that a client can show its
//! commands as one entry.
//!
//! The audit entry that starts a restore has its id, from which the ids of its commands follow.

use crate::audit::FILES_PER_REQUEST_MAX;
use labkeeper_audit::View;
use labkeeper_machine::AuditEntry;
use labkeeper_machine::restores::{RESTORE_ROWS_MAX, row_command_id};
use labkeeper_model::message::catalog;
use labkeeper_model::{CommandId, legacy_text};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

const PRESET: &str = "preset";
/// The start of a restore is searched in this many earlier entries. A restore has at most 500 rows,
/// and others work at the same time.
const DISTANCE_MAX: u64 = 10_000;

/// Returns the id and the number of rows of the restore that an entry starts.
fn started_restore(entry: &AuditEntry) -> Option<(CommandId, usize)> {
    let [id, count, _undo] = legacy_text::arguments(&entry.detail, &catalog::restore_started)?;
    let count: usize = count.parse().ok()?;

    Some((CommandId::parse(&id)?, count.min(RESTORE_ROWS_MAX)))
}

/// Returns the id of the restore that an entry ends.
fn ended_restore(entry: &AuditEntry) -> Option<CommandId> {
    let [id, ..] = legacy_text::arguments(&entry.detail, &catalog::restore_ended)?;

    CommandId::parse(&id)
}

/// Maps the number of each entry that is a row of a restore to the number of the entry that started
/// the restore.
pub(super) fn find_starts(
    view: &View,
    entries: &[Arc<AuditEntry>],
) -> io::Result<BTreeMap<u64, u64>> {
    let mut open: Vec<_> = entries
        .iter()
        .filter(|entry| entry.action == "setpoint")
        .collect();
    let mut starts = BTreeMap::new();
    let mut ends = BTreeMap::new();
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

        for entry in part
            .load()?
            .entries
            .iter()
            .rev()
            .filter(|entry| entry.action == PRESET)
        {
            if let Some(restore) = ended_restore(entry) {
                ends.insert(restore, entry.number);
            }
            let Some((restore, count)) = started_restore(entry) else {
                continue;
            };

            // Each id costs a hash, so a restore is skipped if its user set nothing while it ran.
            let end = ends.remove(&restore).unwrap_or(u64::MAX);
            let is_candidate = |row: &AuditEntry| {
                row.actor == entry.actor && (entry.number..end).contains(&row.number)
            };
            if !open.iter().any(|row| is_candidate(row)) {
                continue;
            }

            let ids: BTreeSet<_> = (0..count).map(|row| row_command_id(restore, row)).collect();
            let rows = open.extract_if(.., |row| {
                is_candidate(row) && row.command_id.is_some_and(|id| ids.contains(&id))
            });
            starts.extend(rows.map(|row| (row.number, entry.number)));
        }
    }

    Ok(starts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_audit::Block;
    use labkeeper_model::{Message, msg};
    use labkeeper_proto::v1;

    fn entry(actor: &str, action: &str) -> AuditEntry {
        let record = v1::AuditRecord {
            actor: actor.into(),
            action: action.into(),
            ..Default::default()
        };
        labkeeper_audit::record::from_wire(record).expect("an entry")
    }

    fn preset(actor: &str, detail: Message) -> AuditEntry {
        AuditEntry {
            detail,
            target: "preset cold".into(),
            ..entry(actor, PRESET)
        }
    }

    fn setpoint(actor: &str, id: CommandId) -> AuditEntry {
        AuditEntry {
            command_id: Some(id),
            reason: "preset cold".into(),
            ..entry(actor, "setpoint")
        }
    }

    #[test]
    fn rows_belong_to_their_restore_whatever_their_reasons_say() {
        let [cold, warm, undo, manual] = [1, 2, 3, 4].map(|byte| CommandId([byte; 16]));
        let log = [
            preset("ann", msg!(restore_started, cold, "2", "")),
            setpoint("ann", row_command_id(cold, 0)),
            // Feature level 3 stores the sentence.
            preset(
                "bob",
                format!("restore {warm} started with 1 row(s)").into(),
            ),
            setpoint("bob", row_command_id(warm, 0)),
            setpoint("ann", row_command_id(cold, 1)),
            preset("labkeeper", msg!(restore_ended, cold, "done", "2", "2", "")),
            setpoint("ann", manual),
            preset(
                "ann",
                msg!(restore_started, undo, "1", msg!(to_undo_restore, cold)),
            ),
            setpoint("ann", row_command_id(undo, 0)),
            setpoint("ann", manual),
        ];
        let mut block = Block::default();
        for (number, entry) in (1..).zip(log) {
            block.entries.push(Arc::new(AuditEntry { number, ..entry }));
        }

        let starts =
            find_starts(&View::of_state(block.clone()), &block.entries).expect("no file is read");
        assert_eq!(starts, BTreeMap::from([(2, 1), (4, 3), (5, 1), (9, 8)]));
    }
}
