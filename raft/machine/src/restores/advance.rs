//! Advances running restores. The log entry that ends one row's command also submits the next row.
//!
//! No node has a task for this. A failover can therefore neither stop a restore nor submit a row
//! twice.

use super::{Restore, RestoreState, RowResult};
use crate::access::AuthenticatedCaller;
use crate::audit::{AuditIdentity, SYSTEM_ACTOR};
use crate::outage::Work;
use crate::reply::{Effect, Rejection};
use crate::text::{MESSAGE_LEN_MAX, REASON_LEN_MAX, truncate};
use crate::{Machine, Operation, RequestOrigin, SetpointRequest};
use labkeeper_model::message::Argument;
use labkeeper_model::{CommandId, CommandState, ErrorCode, Message, SystemAlarm, joined, msg};
use std::sync::Arc;
use std::time::Duration;

/// The time within which an owner must start a row. It covers an election and a takeover, which
/// take at most 10 s, three times.
const ROW_DEADLINE: Duration = Duration::from_secs(30);
/// Maximum number of alarms about failed restores. It equals the maximum number of presets, because
/// each preset has one alarm.
const FAILURE_ALARMS_MAX: usize = 200;

impl Machine {
    /// Advances the restores if the entry has changed a command. A new configuration can also end a
    /// command that is `written`. A restore can be abandoned without a change of any command.
    pub(crate) fn update_restores(&mut self, effects: &mut Vec<Effect>) {
        let has_changed = !self.restores.is_empty()
            && effects.iter().any(|effect| {
                matches!(effect, Effect::CommandChanged { .. } | Effect::SiteChanged)
            });
        if has_changed || self.restores.iter().any(|restore| restore.is_abandoned()) {
            self.advance_restores(effects);
        }
    }

    pub(crate) fn advance_restores(&mut self, effects: &mut Vec<Effect>) {
        for index in 0..self.restores.len() {
            self.copy_results(index);
            self.advance_restore(index, effects);
        }

        // A new row may have superseded a command of a restore that has ended. Running restores
        // have no tags in common.
        for index in 0..self.restores.len() {
            self.copy_results(index);
        }
    }

    /// Fails all running restores after a disaster recovery. The previous cluster may have written
    /// further rows.
    pub(crate) fn fail_restores_after_recovery(&mut self, effects: &mut Vec<Effect>) {
        for index in 0..self.restores.len() {
            let error = (ErrorCode::Cancelled, msg!(restore_ended_by_recovery));
            self.fail_restore(index, error, effects);
        }
    }

    /// Copies the state of the commands that were in progress into a restore.
    fn copy_results(&mut self, index: usize) {
        let Some(restore) = self.restores.get(index) else {
            return;
        };

        let in_progress = restore
            .results
            .iter()
            .enumerate()
            .filter(|(_, result)| !result.is_ended);
        let changed: Vec<(usize, RowResult)> = in_progress
            .map(|(row, _)| (row, self.command_result(&restore.request.command_id(row))))
            .filter(|(row, result)| restore.results[*row] != *result)
            .collect();

        for (row, result) in changed {
            Arc::make_mut(&mut self.restores[index]).results[row] = result;
        }
    }

    fn command_result(&self, id: &CommandId) -> RowResult {
        // A command in progress is never evicted, so only a corrupt state lacks the record.
        let Some(record) = self.commands.get(id) else {
            return RowResult {
                state: CommandState::Unknown,
                is_ended: true,
                error: None,
            };
        };

        RowResult {
            state: record.state(),
            is_ended: !self.commands.is_outstanding(record),
            error: record.error.clone(),
        }
    }

    /// Submits rows until one must be waited for, and ends the restore if a row has failed or all
    /// rows have succeeded.
    fn advance_restore(&mut self, index: usize, effects: &mut Vec<Effect>) {
        while let Some(restore) = self
            .restores
            .get(index)
            .filter(|restore| restore.state == RestoreState::Running)
            .cloned()
        {
            let rows = &restore.request.rows;
            let results = &restore.results;

            let fatal = rows
                .iter()
                .zip(results)
                .find(|(row, result)| self.is_fatal(&restore, row, result));
            if let Some((row, result)) = fatal {
                let (code, cause) = result
                    .error
                    .clone()
                    .unwrap_or_else(|| (ErrorCode::OutcomeUnknown, result.state.to_message()));
                let message = if cause.as_stored().contains(row.tag.as_str()) {
                    cause
                } else {
                    joined!(row.tag, ": ", cause)
                };

                // A trip abandons the restore instead of ending it, so that its rows to safe values
                // are still submitted.
                if !restore.is_abandoned() && self.has_trip_failed(row, result) {
                    let message = self.stored(message, MESSAGE_LEN_MAX);
                    Arc::make_mut(&mut self.restores[index]).error = Some((code, message));
                    continue;
                }

                self.fail_restore(index, (code, message), effects);
                return;
            }

            // An abandoned restore fails once its rows to safe values have ended.
            if let Some(error) = &restore.error
                && !self.has_safe_rows_left(&restore)
            {
                self.fail_restore(index, error.clone(), effects);
                return;
            }

            let work = Work::Restore(restore.request.id);
            if !restore.is_abandoned() && self.suspension(&work).is_some() {
                return;
            }

            let are_all_submitted = results.len() >= rows.len();
            if are_all_submitted {
                if results.iter().all(|result| result.is_ended) {
                    self.end_restore(index, RestoreState::Done, None, (SYSTEM_ACTOR, ""));
                }
                return;
            }

            let must_wait = rows
                .iter()
                .zip(results)
                .any(|(row, result)| row.wait && !result.is_ended);
            if must_wait {
                return;
            }

            let result = self
                .submit_next_row(&restore, effects)
                .unwrap_or_else(|rejection| RowResult {
                    state: CommandState::Rejected,
                    is_ended: true,
                    error: Some((
                        rejection.code,
                        self.stored(rejection.message, MESSAGE_LEN_MAX),
                    )),
                });

            // `Arc::make_mut` would copy the whole restore while this second reference exists.
            drop(restore);
            Arc::make_mut(&mut self.restores[index])
                .results
                .push(result);
        }
    }

    /// Authorizes the next row for the user who started the restore, and submits it as a setpoint
    /// command.
    fn submit_next_row(
        &mut self,
        restore: &Restore,
        effects: &mut Vec<Effect>,
    ) -> Result<RowResult, Rejection> {
        let number = restore.results.len();
        let row = restore
            .request
            .rows
            .get(number)
            .ok_or_else(|| Rejection::new(ErrorCode::Internal, msg!(restore_has_no_row)))?;

        if restore.is_abandoned() && !self.is_safe_row(row) {
            let message = self.stored(msg!(row_skipped), MESSAGE_LEN_MAX);
            return Ok(RowResult {
                state: CommandState::Cancelled,
                is_ended: true,
                error: Some((ErrorCode::Cancelled, message)),
            });
        }

        if let Some((code, message)) = self.unit_refusal(row) {
            return Err(Rejection::new(code, message));
        }
        let id = restore.request.command_id(number);
        if self.commands.get(&id).is_some() {
            return Err(Rejection::new(
                ErrorCode::CommandIdReused,
                msg!(row_id_in_use, id),
            ));
        }

        let request = SetpointRequest {
            id,
            tag: row.tag.clone(),
            value: row.value.clone(),
            expected_revision: Some(row.revision),
            deadline: self.time.saturating_add(ROW_DEADLINE),
            ramp_per_s: None,
        };
        let identity = self.authorize_later_setpoint(restore.caller.as_ref(), &request)?;

        let kind = if restore.request.undoes.is_some() {
            "undo of preset"
        } else {
            "preset"
        };
        let separator = if restore.reason.is_empty() { "" } else { ": " };
        let reason = truncate(
            format!(
                "{kind} {}{separator}{}",
                restore.request.preset, restore.reason
            ),
            REASON_LEN_MAX,
        );

        // The audit log must name the user who started the restore, whoever has caused this entry.
        let origin = RequestOrigin::new(restore.actor.clone(), reason);
        let reply = self.with_identity(identity, |machine| {
            machine.submit_setpoint(request, origin, effects)
        });

        reply?;
        Ok(self.command_result(&id))
    }

    /// Authorizes a setpoint that the state machine submits for an earlier request of this caller.
    pub(crate) fn authorize_later_setpoint(
        &self,
        caller: Option<&AuthenticatedCaller>,
        request: &SetpointRequest,
    ) -> Result<Option<AuditIdentity>, Rejection> {
        let Some(caller) = caller else {
            if self.requires_auth() {
                return Err(Rejection::new(
                    ErrorCode::ProofNeeded,
                    msg!(authentication_turned_on),
                ));
            }
            return Ok(None);
        };

        let identity = self.access.identify_starter(
            &self.site,
            self.time,
            &self.run_records,
            &caller.authentication,
        )?;
        self.authorize_operation(&identity, &Operation::Setpoint(request.clone()), self.time)?;
        Ok(Some(AuditIdentity::of(&identity, &caller.from)))
    }

    /// Ends a running restore as failed, and raises `system/restore-failed/PRESET`. The alarm
    /// clears when it is acknowledged.
    pub(crate) fn fail_restore(
        &mut self,
        index: usize,
        (code, message): (ErrorCode, Message),
        effects: &mut Vec<Effect>,
    ) {
        let Some(restore) = self
            .restores
            .get(index)
            .filter(|restore| restore.state == RestoreState::Running)
        else {
            return;
        };

        let text = msg!(
            restore_failed,
            restore.request.preset,
            restore.actor,
            message
        );
        let kind = SystemAlarm::RestoreFailed;
        let alarm = kind.id(&restore.request.preset);

        self.end_restore(
            index,
            RestoreState::Failed,
            Some((code, message)),
            (SYSTEM_ACTOR, ""),
        );

        let stored = self.alarms.ids_of_kind(kind);
        if stored.len() < FAILURE_ALARMS_MAX || stored.contains(&alarm) {
            // Each restore is a cause of its own, and fails in one entry.
            let cause = self.applied.to_string();
            self.raise_event(&alarm, &cause, kind.priority(), text, effects);
        }
    }
}
