//! Abandons a restore that relies on a forced output, from feature level 5 on. It still submits its
//! rows to safe values, in their order. It skips the others, and then fails.

use super::{Restore, RestoreRow, RestoreState, RowResult};
use crate::commands::safe_value::{has_safe_setpoint, is_safe_value};
use crate::text::MESSAGE_LEN_MAX;
use crate::{FeatureLevel, Machine};
use labkeeper_model::{CommandState, ErrorCode, Message, TagPath, msg};
use std::sync::Arc;

impl Restore {
    /// Returns whether the restore runs only for its rows to safe values.
    pub fn is_abandoned(&self) -> bool {
        self.state == RestoreState::Running && self.error.is_some()
    }
}

impl Machine {
    /// Abandons the running restores that need another value of a forced tag. A row that still
    /// waits would undo the forcing.
    pub(crate) fn abandon_restores(&mut self, tag: &TagPath, code: ErrorCode, cause: &Message) {
        for index in 0..self.restores.len() {
            let restore = &self.restores[index];
            if restore.state != RestoreState::Running || restore.is_abandoned() {
                continue;
            }

            let rows = restore.request.rows.iter();
            let mut relied_on = rows.chain(&restore.request.equal_rows);
            if relied_on.any(|row| row.tag == *tag && !self.is_safe_row(row)) {
                let message = self.stored(msg!(output_forced, tag, cause), MESSAGE_LEN_MAX);
                Arc::make_mut(&mut self.restores[index]).error = Some((code, message));
            }
        }
    }

    /// Returns whether a trip has failed a row. The owner may report that before the trip itself.
    pub(super) fn has_trip_failed(&self, row: &RestoreRow, result: &RowResult) -> bool {
        self.feature_level >= FeatureLevel::Five
            && result.state != CommandState::Rejected
            && matches!(result.error, Some((ErrorCode::InterlockTripped, _)))
            && self
                .interlocks_of(&row.tag)
                .any(|(_, view)| view.spec.stage.forces_safe())
    }

    /// Returns whether a row's result ends a restore. An abandoned restore expects rows to be
    /// skipped, stopped or forced.
    pub(super) fn is_fatal(&self, restore: &Restore, row: &RestoreRow, result: &RowResult) -> bool {
        if !result.is_failure() {
            return false;
        }
        if !restore.is_abandoned() || self.is_safe_row(row) {
            return true;
        }
        result.state != CommandState::Cancelled && !has_safe_setpoint(&self.site, &row.tag)
    }

    /// Returns whether a row to a safe value is in progress or still to come.
    pub(super) fn has_safe_rows_left(&self, restore: &Restore) -> bool {
        restore
            .request
            .rows
            .iter()
            .enumerate()
            .any(|(number, row)| {
                let is_left = restore
                    .results
                    .get(number)
                    .is_none_or(|result| !result.is_ended);
                is_left && self.is_safe_row(row)
            })
    }

    pub(super) fn is_safe_row(&self, row: &RestoreRow) -> bool {
        is_safe_value(&self.site, &row.tag, &row.value)
    }
}
