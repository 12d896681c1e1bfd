//! Raises `system/command-failed/DEVICE` for a failure that its caller has not seen, from feature
//! level 5 on.
//!
//! ```text
//!   a command fails ─► unseen ─┬─ a node has returned the failure to the caller ─► forgotten
//!                              └─ SEEN_WITHIN has passed ────────────────────────► alarm
//! ```
//!
//! Nodes report what they have returned, so clients of every version take part. A lost report
//! causes an alarm too many, and never one too few.

use crate::commands::CommandTable;
use crate::commands::operate::OperateState;
use crate::outage::Work;
use crate::reply::{Effect, Reply};
use crate::state::Setpoints;
use crate::{ActionSender, CommandKind, FeatureLevel, Machine, TagCommand, text};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{
    AlarmId, CommandId, CommandState, ErrorCode, Message, SystemAlarm, TagPath, Timestamp, msg,
};
use std::time::Duration;

/// How long a caller has to fetch a failure. It covers a client's change to another node, and an
/// election before that node's report.
const SEEN_WITHIN: Duration = Duration::from_secs(5);
/// How long a waiting client shows that its user is present. It is six default deadlines. A browser
/// tab or a terminal also waits for a move of an hour, in an empty room.
const ATTENDED_FOR: Duration = Duration::from_secs(60);
/// Maximum number of failures that wait for their callers. It equals the number of calls that can
/// wait at one node. Beyond it, the oldest failure is announced at once.
const UNSEEN_MAX: usize = 4_096;

/// A failed command whose caller may still fetch the outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnseenFailure {
    pub command: CommandId,
    /// When it raises the alarm.
    pub due: Timestamp,
}

impl OperateState {
    pub(crate) fn report_failure_seen(&mut self, commands: &CommandTable, id: &CommandId) -> Reply {
        if let Some(record) = commands.get(id)
            && is_attended(record)
        {
            self.unseen.retain(|failure| failure.command != *id);
        }
        Reply::Done
    }

    /// Forgets the failure of a tag's setpoint, because another alarm reports the tag's state.
    pub(crate) fn forget_failed_setpoint(&mut self, setpoints: &Setpoints, tag: &TagPath) {
        if let Some(setpoint) = setpoints.get(tag) {
            self.unseen
                .retain(|failure| failure.command != setpoint.command_id);
        }
    }
}

impl CommandTable {
    /// Returns whether a later command has set the tag, which leaves nothing to do.
    fn is_corrected(&self, setpoints: &Setpoints, record: &TagCommand) -> bool {
        let latest = setpoints
            .get(&record.tag)
            .and_then(|setpoint| self.get(&setpoint.command_id));

        latest.is_some_and(|latest| {
            latest.revision > record.revision
                && latest.error.is_none()
                && !self.is_outstanding(latest)
        })
    }
}

impl Machine {
    /// Starts the wait for the caller of a command that is about to fail.
    pub(crate) fn await_caller(&mut self, id: &CommandId, effects: &mut Vec<Effect>) {
        if self.feature_level < FeatureLevel::Five {
            return;
        }
        let Some(record) = self.commands.get(id) else {
            return;
        };

        let has_own_alarm = match self.sender_of(record) {
            Some(Work::Restore(_)) => true,
            // A program that does not wait may go on for hours before its run fails.
            Some(_) => false,
            None => self.is_started_ramp(record) || self.starts_run(record),
        };
        if has_own_alarm {
            return;
        }

        self.operate.unseen.push_back(UnseenFailure {
            command: *id,
            due: self.time.saturating_add(SEEN_WITHIN),
        });
        if self.operate.unseen.len() > UNSEEN_MAX {
            self.announce_oldest_failure(effects);
        }
    }

    /// Returns whether a node must report that it has returned this command to its caller. The
    /// record may come from the leader, and be newer than this replica.
    pub fn may_await_caller(&self, record: &TagCommand) -> bool {
        if self.feature_level < FeatureLevel::Five || !has_failed(record) || !is_attended(record) {
            return false;
        }

        let stored = self.commands.get(&record.id);
        let is_behind = stored.is_none_or(|stored| !stored.state().is_terminal());
        let unseen = &self.operate.unseen;
        is_behind || unseen.iter().any(|failure| failure.command == record.id)
    }

    /// Announces a stop that was not confirmed, and whose client did not wait for that.
    pub(crate) fn report_failed_stop(
        &mut self,
        tag: &TagPath,
        cause: &str,
        effects: &mut Vec<Effect>,
    ) -> Reply {
        if self.feature_level >= FeatureLevel::Five && self.site.tag(tag).is_some() {
            let text = msg!(stop_failed_unseen, cause);
            self.raise_command_failed(tag, &format!("{tag} stop"), text, effects);
        }
        Reply::Done
    }

    pub(crate) fn fire_failure_timers(&mut self, effects: &mut Vec<Effect>) {
        while let Some(due) = self.operate.next_timer()
            && due <= self.time
        {
            self.announce_oldest_failure(effects);
        }
    }

    fn announce_oldest_failure(&mut self, effects: &mut Vec<Effect>) {
        let Some(failure) = self.operate.unseen.pop_front() else {
            return;
        };
        let Some(record) = self.commands.get(&failure.command).cloned() else {
            return;
        };
        if !has_failed(&record)
            || self.has_other_alarm(&record)
            || self.commands.is_corrected(&self.setpoints, &record)
        {
            return;
        }

        if let Some(text) = describe_failure(&self.site, &record) {
            self.raise_command_failed(&record.tag, record.tag.as_str(), text, effects);
        }
    }

    fn raise_command_failed(
        &mut self,
        tag: &TagPath,
        cause: &str,
        text: Message,
        effects: &mut Vec<Effect>,
    ) {
        let kind = SystemAlarm::CommandFailed;
        if let Some(alarm) = kind.try_id(tag.device()) {
            self.raise_event(&alarm, cause, kind.priority(), text, effects);
        }
    }

    /// Returns whether a trip or `message-lost` has reported the failure.
    fn has_other_alarm(&self, record: &TagCommand) -> bool {
        let is_tripped = self.has_failed_by_trip(record);
        let is_cast = record.call.sender == ActionSender::Cast;

        match record.state() {
            CommandState::Cancelled => is_tripped,
            CommandState::Expired => is_tripped || is_cast || self.is_actor_tag(&record.tag),
            _ => is_tripped || is_cast,
        }
    }

    /// An interlock that has not been evaluated fails a write with the same code, but has no alarm.
    /// One with a low priority does not reach the same routes.
    fn has_failed_by_trip(&self, record: &TagCommand) -> bool {
        if !matches!(record.error, Some((ErrorCode::InterlockTripped, _))) {
            return false;
        }

        let priority = SystemAlarm::CommandFailed.priority();
        let sent = record.steps.first().map(|(_, time)| *time);
        self.interlocks_of(&record.tag).any(|(name, _)| {
            let alarm = self.alarms.records().get(&AlarmId::interlock_tripped(name));
            let urgent = alarm.filter(|alarm| alarm.priority <= priority);
            urgent.is_some_and(|alarm| alarm.condition.is_active() || Some(alarm.since) >= sent)
        })
    }

    fn starts_run(&self, record: &TagCommand) -> bool {
        let queue = self.run_records.queues.get(record.tag.device());
        let run = queue.and_then(|queue| self.run_record(queue.current?));

        run.is_some_and(|run| run.request_id == record.id)
    }
}

/// An unknown outcome has its own alarm, and a command that was never accepted is the response to
/// its request.
fn has_failed(record: &TagCommand) -> bool {
    use CommandState::{Cancelled, Expired, Failed, VerifyFailed};

    record.accepted.is_some()
        && matches!(record.state(), Failed | VerifyFailed | Expired | Cancelled)
}

/// Returns whether a command has ended so soon that its user is still with the waiting client.
fn is_attended(record: &TagCommand) -> bool {
    let Some(((_, sent), (_, ended))) = record.steps.first().zip(record.steps.last()) else {
        return false;
    };
    ended.saturating_since(*sent) <= ATTENDED_FOR
}

/// Returns `None` if the tag has left the site.
fn describe_failure(site: &SiteSpec, record: &TagCommand) -> Option<Message> {
    let (_, spec) = site.tag(&record.tag)?;
    let (_, cause) = record.error.as_ref()?;

    // An edit that cancels a command may have given its number another meaning.
    if record.kind == CommandKind::Action || record.state() == CommandState::Cancelled {
        return Some(msg!(command_failed_unseen, record.tag, record.actor, cause));
    }

    let value = text::tag_value(Some(spec), record.accepted.as_ref()?);
    let target = text::with_unit(&value, &spec.unit);
    Some(msg!(
        setpoint_failed_unseen,
        record.tag,
        target,
        record.actor,
        cause
    ))
}
