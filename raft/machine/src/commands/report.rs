//! Applies owners' reports on tag commands, and expires commands that were not started in time.
//!
//! A report is accepted only from the segment's current owner under the current epoch. After a
//! takeover, the previous owner's reports about a device cannot be trusted. A refused report
//! changes nothing and is only counted. An owner that learns of a refusal reads the state again.
//!
//! `expired` guarantees that nothing was written, and an owner writes a setpoint before it reports
//! the write. So in an owned segment, only the owner ends a command as expired. In an unowned
//! segment, [`LogCommand::ExpireCommands`] ends it as expired, but only if it is an action or if
//! the segment never had an owner. Otherwise the outcome is unknown.
//!
//! [`LogCommand::ExpireCommands`]: crate::LogCommand::ExpireCommands

use crate::Machine;
use crate::commands::lifecycle::{CommandStep, DispatchIntent, is_valid_transition};
use crate::commands::operate::ACTION_JSON_BYTES_MAX;
use crate::log_command::CommandReport;
use crate::ownership::reconcile::is_storable;
use crate::reply::{Effect, Reply};
use crate::state::{CommandKind, TagCommand};
use crate::text::{MESSAGE_LEN_MAX, truncate};
use labkeeper_model::{CommandId, CommandState, Epoch, ErrorCode, Message, NodeId, msg};
use std::time::Duration;

/// How far an owner's clock may be ahead of the site time. A later step time is clamped to this
/// bound. Clocks usually differ by milliseconds, and badly synchronized ones by seconds. Without a
/// bound, one broken clock would keep its commands in the table for years.
const CLOCK_AHEAD_MAX: Duration = Duration::from_secs(60);

impl Machine {
    pub(crate) fn report_commands(
        &mut self,
        node: NodeId,
        reports: &[CommandReport],
        effects: &mut Vec<Effect>,
    ) -> Reply {
        let mut refused: u32 = 0;
        for report in reports {
            if self.is_valid_command_report(node, report) {
                self.apply_command_report(node, report, effects);
            } else {
                // The count saturates, but a message with 2^32 reports would take 100 GB.
                refused = refused.saturating_add(1);
            }
        }

        Reply::Reported { refused }
    }

    /// Returns whether a report is about an outstanding command, comes from the segment's current
    /// owner and epoch, and is a valid transition.
    fn is_valid_command_report(&self, node: NodeId, report: &CommandReport) -> bool {
        let Some(record) = self.commands.get(&report.id) else {
            return false;
        };

        let ownership = self.ownerships.stored(record.tag.segment());
        let is_from_owner = ownership.owner == Some(node) && ownership.epoch == report.epoch;
        // Only the owner knows whether a running action has stopped or has ended first. So it may
        // report a cancellation, but only one that was requested.
        let confirms_stop =
            report.state == CommandState::Cancelled && record.call.stop_requested_by.is_some();
        let may_report_state = is_reportable(report.state) || confirms_stop;
        let may_follow =
            is_valid_transition(record.state(), report.state) || is_progress(record, report);

        is_from_owner && self.commands.is_outstanding(record) && may_report_state && may_follow
    }

    fn apply_command_report(
        &mut self,
        node: NodeId,
        report: &CommandReport,
        effects: &mut Vec<Effect>,
    ) {
        let Some(record) = self.commands.get(&report.id) else {
            return;
        };

        // Progress is not a step. The action stays `dispatched`, and its steps do not grow with
        // each report.
        if is_progress(record, report) {
            self.commands.update_call(&report.id, |call| {
                call.progress = truncate(report.output.clone(), MESSAGE_LEN_MAX)
            });
            effects.push(Effect::CommandChanged { id: report.id });
            return;
        }

        // An actor's method has already run when its assignments are refused. `failed` would claim
        // that it had no effect, so the outcome is unknown.
        if report.state == CommandState::Written
            && !report.assignments.is_empty()
            && let Err(cause) = self.store_assignments(&report.id, &report.assignments, effects)
        {
            self.end_command(
                &report.id,
                CommandState::Unknown,
                (ErrorCode::OutcomeUnknown, msg!(assignment_refused, cause)),
                effects,
            );
            return;
        }

        // The driver's runtime rejects a longer result. Truncating it would give invalid JSON.
        if report.state == CommandState::Written
            && (1..=ACTION_JSON_BYTES_MAX).contains(&report.output.len())
        {
            self.commands
                .update_call(&report.id, |call| call.result.clone_from(&report.output));
        }

        let time = report.time.min(self.time.saturating_add(CLOCK_AHEAD_MAX));
        let reported = report.error.clone();
        let error = default_error(report.state).map(|default| reported.unwrap_or(default));
        let has_failed = matches!(
            report.state,
            CommandState::Failed | CommandState::VerifyFailed | CommandState::Expired
        );
        // This precedes the step, which may remove the ramp of the command.
        if has_failed && let Some((_, cause)) = &error {
            self.raise_ramp_failed(&report.id, cause, effects);
            self.await_caller(&report.id, effects);
        }

        let probe_before = report.probe_before.clone().filter(is_storable);
        let intent = (report.state == CommandState::Dispatched).then_some(DispatchIntent {
            epoch: report.epoch,
            probe_before,
        });
        self.advance_command(
            &report.id,
            CommandStep {
                state: report.state,
                time,
                error,
                owner: Some(node),
                intent,
            },
            effects,
        );
    }

    /// Ends the overdue commands of unowned segments. If a segment has an owner, only that owner
    /// knows whether it has started a command, even while it is unreachable. Its own report then
    /// ends the command.
    pub(crate) fn expire_commands(&mut self, effects: &mut Vec<Effect>) -> Reply {
        for id in self.commands.overdue(self.time) {
            self.expire_command(&id, effects);
        }
        Reply::Done
    }

    fn expire_command(&mut self, id: &CommandId, effects: &mut Vec<Effect>) {
        let Some(record) = self.commands.get(id) else {
            return;
        };

        let segment = record.tag.segment();
        let ownership = self.ownerships.stored(segment);
        if ownership.owner.is_some() || self.time < self.expiry_time(record) {
            return;
        }

        let (state, code, circumstance) = if ownership.epoch == Epoch(0) {
            // The segment has never had an owner, so nothing can have been written.
            (
                CommandState::Expired,
                ErrorCode::Expired,
                msg!(before_first_owner, segment),
            )
        } else if record.kind == CommandKind::Action && !self.is_stop(record) {
            // An action is sent only after its owner's `dispatched` report is committed.
            (
                CommandState::Expired,
                ErrorCode::Expired,
                msg!(before_owner_started, segment),
            )
        } else {
            // A previous owner may have written a setpoint or a stop without reporting it.
            let circumstance = msg!(while_without_owner, segment);
            (
                CommandState::Unknown,
                ErrorCode::OutcomeUnknown,
                circumstance,
            )
        };

        let message = msg!(deadline_passed, record.tag, circumstance);
        self.await_caller(id, effects);
        self.end_command(id, state, (code, message), effects);
    }
}

/// Returns whether a report gives the progress of a running action, and comes from the owner that
/// started it.
fn is_progress(record: &TagCommand, report: &CommandReport) -> bool {
    let is_running =
        record.kind == CommandKind::Action && record.state() == CommandState::Dispatched;
    is_running
        && record.dispatched_epoch == Some(report.epoch)
        && report.state == CommandState::Dispatched
        && !report.output.is_empty()
}

/// Returns whether an owner may report this state. The state machine decides on the other states.
fn is_reportable(state: CommandState) -> bool {
    matches!(
        state,
        CommandState::Dispatched | CommandState::Written | CommandState::Verified
    ) || (state != CommandState::Cancelled && default_error(state).is_some())
}

/// Returns the default error code for a failure that an owner reports without a code. Returns
/// `None` if the state is not a failure that an owner may report.
fn default_error(state: CommandState) -> Option<(ErrorCode, Message)> {
    match state {
        CommandState::Expired => Some((ErrorCode::Expired, msg!(reported_expired))),
        CommandState::Failed => Some((ErrorCode::WriteFailed, msg!(reported_failed))),
        CommandState::VerifyFailed => Some((ErrorCode::VerifyFailed, msg!(reported_unverified))),
        CommandState::Unknown => Some((ErrorCode::OutcomeUnknown, msg!(reported_unknown))),
        CommandState::Cancelled => Some((ErrorCode::Cancelled, msg!(reported_cancelled))),
        _ => None,
    }
}
