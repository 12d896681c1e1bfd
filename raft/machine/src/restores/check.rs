//! Finds the reasons for which a restore would be refused. It only reads the state, and uses the
//! same checks as a setpoint command.

use super::{ACTIVE_RESTORES_MAX, RESTORE_ROWS_MAX, RestoreRequest, RestoreRow, RestoreState};
use crate::Machine;
use crate::commands::admission::AdmissionError;
use crate::ownership::reconcile::is_storable;
use crate::reply::Rejection;
use crate::text;
use labkeeper_expression::Unit;
use labkeeper_model::{ErrorCode, Message, Revision, TagPath, msg};
use std::collections::{BTreeMap, BTreeSet};

impl Machine {
    /// Returns all refusals of each row, except those for permissions. A setpoint command would
    /// name only the first.
    pub fn restore_refusals(
        &self,
        rows: &[RestoreRow],
        actor: &str,
    ) -> Vec<Vec<(ErrorCode, Message)>> {
        let running = self
            .restores
            .iter()
            .filter(|restore| restore.state == RestoreState::Running);
        let in_use: BTreeMap<&TagPath, _> = running
            .flat_map(|restore| {
                restore
                    .request
                    .rows
                    .iter()
                    .map(move |row| (&row.tag, restore))
            })
            .collect();

        let refusals_of = |row: &RestoreRow| {
            let mut refusals = self.row_refusals(row, actor);
            if let Some(restore) = in_use.get(&row.tag) {
                let message = msg!(
                    tag_in_running_restore,
                    row.tag,
                    restore.request.preset,
                    restore.actor
                );
                refusals.push((ErrorCode::RestoreRunning, message));
            }
            refusals
        };

        rows.iter().map(refusals_of).collect()
    }

    fn row_refusals(&self, row: &RestoreRow, actor: &str) -> Vec<AdmissionError> {
        let tag = &row.tag;
        let Some((_, spec)) = self.site.tag(tag) else {
            return vec![(ErrorCode::UnknownTag, msg!(unknown_tag, tag))];
        };
        if spec.action.is_some() {
            return vec![(ErrorCode::TagIsAction, msg!(preset_row_is_action, tag))];
        }
        if !row.unit.is_empty()
            && let Some(refusal) = self.unit_refusal(row)
        {
            return vec![refusal];
        }

        let value = spec
            .accept(&row.value)
            .unwrap_or_else(|_| row.value.clone());
        let needs_selection = spec.select.is_some() && !spec.is_safe(&value);
        let revision = self
            .setpoints
            .get(tag)
            .map_or(Revision(0), |setpoint| setpoint.revision);

        let checks = [
            self.admit_write((tag, spec), &row.value, actor).err(),
            self.holds
                .refusal(&self.context(), tag, &value, actor)
                .map(|message| (ErrorCode::Held, message)),
            self.control_locks
                .check_write(&self.context(), tag, &value, actor)
                .err(),
            self.interlocks
                .check_write(&self.context(), &self.ownerships, tag, &value)
                .err(),
            needs_selection.then(|| {
                (
                    ErrorCode::SelectionNeeded,
                    msg!(preset_row_needs_selection, tag),
                )
            }),
            (revision != row.revision).then(|| {
                (
                    ErrorCode::RevisionConflict,
                    msg!(set_during_restore_start, tag),
                )
            }),
        ];

        let mut refusals = Vec::new();
        for refusal in checks.into_iter().flatten() {
            // `admit_write` returns the first of the next three refusals, unless the value itself
            // is invalid.
            if !refusals.contains(&refusal) {
                refusals.push(refusal);
            }
        }
        refusals
    }

    /// Returns a refusal if the tag exists and its unit differs from the row's.
    pub(super) fn unit_refusal(&self, row: &RestoreRow) -> Option<AdmissionError> {
        let (_, spec) = self.site.tag(&row.tag)?;
        if spec.unit == row.unit || Unit::new(&spec.unit) == Unit::new(&row.unit) {
            return None;
        }

        let [current, saved] =
            [&spec.unit, &row.unit].map(|unit| text::quoted(&text::truncate(unit.clone(), 40)));
        Some((
            ErrorCode::WrongUnit,
            msg!(preset_unit_differs, row.tag, current, saved),
        ))
    }

    /// Checks a whole request before its first row is submitted.
    pub(super) fn check_restore(
        &self,
        request: &RestoreRequest,
        actor: &str,
    ) -> Result<(), Rejection> {
        let rows = &request.rows;
        if !(1..=RESTORE_ROWS_MAX).contains(&rows.len()) {
            let message = msg!(wrong_number_of_rows, RESTORE_ROWS_MAX, rows.len());
            return Err(Rejection::new(ErrorCode::BadRequest, message));
        }

        // The commands of a restore are usually retained for longer than the restore itself.
        let is_used = |row: usize| self.commands.get(&request.command_id(row)).is_some();
        if self.find_restore(&request.id).is_some() || (0..rows.len()).any(is_used) {
            return Err(Rejection::new(
                ErrorCode::CommandIdReused,
                msg!(restore_id_reused, request.id),
            ));
        }

        if request.deadline <= self.time {
            return Err(Rejection::new(ErrorCode::Expired, msg!(restore_expired)));
        }

        let active = self.restores.iter().filter(|restore| restore.is_active());
        if active.count() >= ACTIVE_RESTORES_MAX {
            return Err(Rejection::new(
                ErrorCode::RestoreRunning,
                msg!(too_many_restores, ACTIVE_RESTORES_MAX),
            ));
        }

        let mut tags = BTreeSet::new();
        for row in rows {
            if !tags.insert(&row.tag) {
                return Err(Rejection::new(
                    ErrorCode::BadRequest,
                    msg!(duplicate_row, row.tag),
                ));
            }
            if let Some(before) = &row.before
                && !is_storable(before)
            {
                return Err(Rejection::new(
                    ErrorCode::BadRequest,
                    msg!(value_not_storable, row.tag),
                ));
            }
        }

        let refused: Vec<AdmissionError> = self
            .restore_refusals(rows, actor)
            .into_iter()
            .filter_map(|all| all.into_iter().next())
            .collect();
        let Some((code, message)) = refused.first() else {
            return Ok(());
        };

        Err(Rejection::new(
            *code,
            msg!(rows_refused, refused.len(), message),
        ))
    }
}
