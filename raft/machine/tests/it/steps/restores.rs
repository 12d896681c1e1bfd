//! Checks how a single log entry may change restores.

use labkeeper_machine::outage::Work;
use labkeeper_machine::restores::{Restore, RestoreState};
use labkeeper_machine::{Dump, FeatureLevel, Machine, TagCommand};
use labkeeper_model::CommandState;
use proptest::prelude::*;

/// Returns whether the last entry changed a command because a restore submitted a row: it is that
/// row, or the row has superseded it.
pub(crate) fn is_changed_by_new_row(before: &Dump, record: &TagCommand, machine: &Machine) -> bool {
    machine.restores().iter().any(|restore| {
        let earlier = before
            .restores
            .iter()
            .find(|earlier| earlier.request.id == restore.request.id);
        (earlier.map_or(0, |earlier| earlier.results.len())..restore.results.len()).any(|row| {
            let is_superseded = record.state() == CommandState::Superseded
                && restore.request.rows[row].tag == record.tag;
            restore.request.command_id(row) == record.id || is_superseded
        })
    })
}

pub(crate) fn check_restores(before: &Dump, machine: &Machine) -> Result<(), TestCaseError> {
    for restore in machine.restores() {
        check_state(restore, machine)?;
        let Some(earlier) = before
            .restores
            .iter()
            .find(|earlier| earlier.request.id == restore.request.id)
        else {
            continue;
        };
        prop_assert!(restore.results.len() >= earlier.results.len());
        check_new_rows(earlier, restore, machine)?;
        let is_final = earlier
            .results
            .iter()
            .zip(&restore.results)
            .all(|(old, new)| !old.is_ended || old == new);
        prop_assert!(is_final, "{:?} after {:?}", restore, earlier);
        let is_unchanged =
            restore.state == earlier.state && restore.results.len() == earlier.results.len();
        prop_assert!(
            earlier.state == RestoreState::Running || is_unchanged,
            "an ended restore went on: {:?}",
            restore
        );
    }
    Ok(())
}

/// Checks that only safe values are submitted after a restore was abandoned or a row has failed.
fn check_new_rows(
    earlier: &Restore,
    restore: &Restore,
    machine: &Machine,
) -> Result<(), TestCaseError> {
    for number in earlier.results.len()..restore.results.len() {
        let follows_failure = restore.results[..number]
            .iter()
            .any(|result| result.is_failure());
        let Some(record) = machine.command(&restore.request.command_id(number)) else {
            continue;
        };
        if let Some((_, spec)) = machine.site().tag(&record.tag)
            && let Some(value) = &record.accepted
            && (earlier.is_abandoned() || follows_failure)
        {
            prop_assert!(spec.is_safe(value), "{:?} in {:?}", record, restore);
        }
    }
    Ok(())
}

fn check_state(restore: &Restore, machine: &Machine) -> Result<(), TestCaseError> {
    let rows = &restore.request.rows;
    let results = &restore.results;
    for (number, (row, result)) in rows.iter().zip(results).enumerate() {
        let has_succeeded = result.is_ended && !result.is_failure();
        // Only rows to safe values follow a forced row, which `check_restores` checks.
        let is_passed_over = result.is_ended
            && restore.error.is_some()
            && machine.feature_level() >= FeatureLevel::Five;
        prop_assert!(
            number + 1 == results.len() || !row.wait || has_succeeded || is_passed_over,
            "a row did not wait: {:?}",
            restore
        );
        let id = restore.request.command_id(number);
        let is_outstanding = machine
            .outstanding(row.tag.segment())
            .any(|record| record.id == id);
        prop_assert!(
            result.is_ended || is_outstanding,
            "a result is outdated: {:?}",
            restore
        );
    }
    let is_waiting = results.iter().any(|result| !result.is_ended);
    let has_failed = results.iter().any(|result| result.is_failure());
    let is_suspended = machine
        .suspension(&Work::Restore(restore.request.id))
        .is_some();
    match restore.state {
        RestoreState::Running if restore.is_abandoned() => {
            prop_assert!(is_waiting, "a restore is stuck: {:?}", restore);
        }
        RestoreState::Running => prop_assert!(
            (is_waiting || is_suspended) && !has_failed,
            "a restore is stuck: {:?}",
            restore
        ),
        RestoreState::Done => prop_assert!(
            results.len() == rows.len() && !is_waiting && !has_failed,
            "{:?}",
            restore
        ),
        RestoreState::Failed | RestoreState::Cancelled => {
            prop_assert!(restore.error.is_some(), "{:?}", restore)
        }
    }
    Ok(())
}
