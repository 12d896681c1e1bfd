//! The replicated state of ramps: which setpoint is approached in steps, from which value, and
//! whether a user has paused or stopped it.
//!
//! ```text
//!              Started                      the command is written
//!   (none) ─────────────► ramping ─────────────────────────────────► done
//!      │                  │ ▲  │
//!      │            Pause │ │  │ Stop                 Stopped
//!      └── Pause ─────►   ▼ │Resume   ┌─────► stopping ─────────► stopped: the current value becomes the setpoint
//!      └── Stop ──┐    paused ────────┤
//!                 └───────────────────┘
//!   a newer setpoint, or an end before the target: the ramp is removed
//! ```
//!
//! The state machine decides on users' ramp operations, and the owner checks the state before each
//! step. So the next owner of the segment keeps a paused ramp paused, and continues a running ramp
//! from the device's reading. The owner's reports only give the ramp's position. Pausing and
//! stopping need no control lock, and no interlock blocks them. Resuming writes to the device, so
//! it is checked like a setpoint. Clients see a pause as `hold`, and a paused ramp as `held`.
//!
//! The owner computes the size and the timing of the steps.

use crate::Machine;
use crate::audit::AuditEvent;
use crate::cluster::feature_level::FeatureLevel;
use crate::commands::CommandTable;
use crate::commands::operate::OperateState;
use crate::ownership::reconcile::is_storable;
use crate::reply::{Effect, Rejection, Reply};
use crate::state::{CommandKind, Setpoint, TagCommand};
use crate::text::{self, ACTOR_LEN_MAX, REASON_LEN_MAX};
use labkeeper_model::{
    AlarmId, CommandId, CommandState, Epoch, ErrorCode, Message, NodeId, Revision, SystemAlarm,
    TagPath, Timestamp, Value, msg,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A user's operation on a ramp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RampOp {
    /// Stays at the current value, and keeps the target.
    Pause,
    /// Continues from the device's reading.
    Resume,
    /// Ends the ramp, and makes the current value the setpoint.
    Stop,
    /// Like `Stop`, but without a ramp it cancels the tag's unwritten commands. It needs feature
    /// level 4.
    Halt,
}

impl RampOp {
    /// Returns the name that the audit log uses.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pause => "hold",
            Self::Resume => "resume",
            Self::Stop => "stop",
            Self::Halt => "halt",
        }
    }
}

/// An owner's report on a ramp.
#[derive(Clone, Debug, PartialEq)]
pub enum RampProgress {
    /// The ramp was started at this value, or a new owner continued it from there.
    Started(Value),
    /// The ramp is paused at this value.
    Paused(Value),
    /// The ramp continues from this value.
    Resumed(Value),
    /// The ramp was stopped at this value; `None` if the device could not be read.
    Stopped(Option<Value>),
}

/// The state of a ramp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RampState {
    /// Moving towards the target.
    Ramping,
    /// Paused by a user.
    Paused,
    /// A user has requested a stop, and the owner has not yet reported the final value.
    Stopping,
    /// Stopped before the target.
    Stopped,
    /// The target was written to the device.
    Done,
}

impl RampState {
    /// Returns the stable name that clients see.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ramping => "ramping",
            Self::Paused => "held",
            Self::Stopping => "stopping",
            Self::Stopped => "stopped",
            Self::Done => "done",
        }
    }
}

/// The latest ramp of a tag.
#[derive(Clone, Debug, PartialEq)]
pub struct Ramp {
    /// The command whose setpoint is the target.
    pub command: CommandId,
    /// The revision that the command made. The id alone is not enough, because an evicted id may be
    /// reused.
    pub revision: Revision,
    pub target: Value,
    /// In the tag's units per second.
    pub rate_per_s: f64,
    /// The reading from which the ramp was started or last resumed, and when; `None` before an
    /// owner has started it.
    pub start: Option<(Value, Timestamp)>,
    /// The value at which the ramp is paused or was stopped.
    pub position: Option<Value>,
    pub state: RampState,
    /// When the ramp entered its state, in site time.
    pub since: Timestamp,
    /// The user who last paused, resumed or stopped the ramp; empty if none has.
    pub by: String,
    /// The reason that this user gave.
    pub reason: String,
}

impl Ramp {
    /// Estimates from the owner's last report when the ramp will reach its target; `None` if the
    /// ramp is not moving.
    pub fn arrival(&self) -> Option<Timestamp> {
        if self.state != RampState::Ramping {
            return None;
        }

        let (from, at) = self.start.as_ref()?;
        let distance = (self.target.as_f64()? - from.as_f64()?).abs();
        let duration =
            Duration::try_from_secs_f64(distance / self.rate_per_s).unwrap_or(Duration::MAX);
        Some(at.saturating_add(duration))
    }

    fn belongs_to(&self, record: &TagCommand) -> bool {
        self.command == record.id && self.revision == record.revision
    }
}

impl OperateState {
    /// Updates a command's ramp after the command has changed its state.
    pub(crate) fn sync_ramp_with_command(
        &mut self,
        commands: &CommandTable,
        id: &CommandId,
        now: Timestamp,
    ) {
        let Some(record) = commands
            .get(id)
            .filter(|record| record.kind == CommandKind::Setpoint)
        else {
            return;
        };
        let Some(ramp) = self
            .ramps
            .get_mut(&record.tag)
            .filter(|ramp| ramp.belongs_to(record))
        else {
            return;
        };

        match record.state() {
            CommandState::Committed | CommandState::Dispatched => {}
            // A failed verification also follows the write of the target, so no step is left.
            CommandState::Written | CommandState::Verified | CommandState::VerifyFailed => {
                if ramp.state != RampState::Done {
                    ramp.state = RampState::Done;
                    ramp.since = now;
                    ramp.position = None;
                }
            }
            _ => drop(self.ramps.remove(&record.tag)),
        }
    }
}

impl Machine {
    /// Returns the latest ramp of a tag; `None` if its setpoint is written in one step, or if no
    /// owner has started the ramp.
    pub fn ramp(&self, tag: &TagPath) -> Option<&Ramp> {
        self.operate.ramps.get(tag)
    }

    /// Returns the setpoints that result from a stopped ramp, each with the time of the stop. No
    /// command has set these values.
    pub fn stopped_ramp_setpoints(&self) -> impl Iterator<Item = (&TagPath, &Value, Timestamp)> {
        let stopped = self
            .operate
            .ramps
            .iter()
            .filter(|(_, ramp)| ramp.state == RampState::Stopped);
        stopped.filter_map(|(tag, ramp)| {
            let setpoint = self.setpoints.get(tag).filter(|setpoint| {
                setpoint.revision > ramp.revision && setpoint.state != CommandState::Cancelled
            })?;
            Some((tag, &setpoint.value, ramp.since))
        })
    }

    /// Raises `system/ramp-stalled/DEVICE` while a ramp of the device should be moving, but its tag
    /// has a write hold that blocks it. This applies from feature level 3 on.
    pub(crate) fn update_ramp_alarms(&mut self, effects: &mut Vec<Effect>) {
        // Raising the feature level counts as a change of the nodes.
        let is_relevant = |effect: &Effect| {
            matches!(
                effect,
                Effect::TagChanged { .. }
                    | Effect::CommandChanged { .. }
                    | Effect::SiteChanged
                    | Effect::NodesChanged
            )
        };
        if !self.feature_level.has_alarm(SystemAlarm::RampStalled)
            || !effects.iter().any(is_relevant)
        {
            return;
        }

        // This runs after every command. Usually no tag is held, and then no ramp is visited.
        let stalled = if self.holds.is_empty() {
            BTreeMap::new()
        } else {
            self.stalled_ramps()
        };

        for alarm in self
            .alarms
            .ids_of_kind(SystemAlarm::RampStalled)
            .into_iter()
            .filter(|alarm| !stalled.contains_key(alarm))
        {
            self.set_internal_alarm(
                &alarm,
                false,
                SystemAlarm::RampStalled.priority(),
                "",
                effects,
            );
        }

        for (alarm, ramps) in stalled {
            let tags = ramps.keys().cloned().collect();
            let text = msg!(ramp_held, Message::join(ramps.into_values(), msg!(and)));
            self.set_alarm_causes(
                &alarm,
                tags,
                SystemAlarm::RampStalled.priority(),
                text,
                effects,
            );
        }
    }

    /// Describes the ramps that should be moving but are held, by alarm and by tag.
    fn stalled_ramps(&self) -> BTreeMap<AlarmId, BTreeMap<String, Message>> {
        let mut stalled: BTreeMap<AlarmId, BTreeMap<String, Message>> = BTreeMap::new();
        for (tag, ramp) in &self.operate.ramps {
            if ramp.state != RampState::Ramping || !self.is_ramp_held(tag) {
                continue;
            }
            let Some(alarm) = SystemAlarm::RampStalled.try_id(tag.device()) else {
                continue;
            };

            let unit = self
                .site
                .tag(tag)
                .map_or("", |(_, spec)| spec.unit.as_str());
            let target = text::with_unit(&text::value(&ramp.target), unit);
            let description = msg!(ramp_to, tag, target);
            stalled
                .entry(alarm)
                .or_default()
                .insert(tag.to_string(), description);
        }

        stalled
    }

    /// Raises `system/ramp-failed/DEVICE` if a command that is about to fail is a ramp that has
    /// started. Its user may have left long ago. Restores, programs and interlocks have their own
    /// alarms.
    pub(crate) fn raise_ramp_failed(
        &mut self,
        id: &CommandId,
        cause: &Message,
        effects: &mut Vec<Effect>,
    ) {
        let Some(record) = self
            .commands
            .get(id)
            .filter(|record| record.kind == CommandKind::Setpoint)
            .cloned()
        else {
            return;
        };

        let target = record.accepted.as_ref();
        if target.is_some_and(|target| {
            self.interlocks
                .check_write(&self.context(), &self.ownerships, &record.tag, target)
                .is_ok()
        }) {
            self.announce_ramp_failure(&record, cause, effects);
        }
    }

    /// Like [`Self::raise_ramp_failed`], for a cause that is known not to be an interlock.
    pub(crate) fn announce_ramp_failure(
        &mut self,
        record: &TagCommand,
        cause: &Message,
        effects: &mut Vec<Effect>,
    ) {
        let Some(((_, spec), target)) = self.site.tag(&record.tag).zip(record.accepted.as_ref())
        else {
            return;
        };
        let has_started = self.is_started_ramp(record);
        if self.feature_level() < FeatureLevel::Four || !has_started || self.has_sender(record) {
            return;
        }

        let text = msg!(
            ramp_failed,
            record.tag,
            text::with_unit(&text::value(target), spec.unit.as_str()),
            cause
        );
        let Some(alarm) = SystemAlarm::RampFailed.try_id(record.tag.device()) else {
            return;
        };
        let tag = record.tag.clone();
        self.raise_event(
            &alarm,
            tag.as_str(),
            SystemAlarm::RampFailed.priority(),
            text,
            effects,
        );
    }

    pub(super) fn is_started_ramp(&self, record: &TagCommand) -> bool {
        self.ramp_of(record).is_some()
            || (record.state() == CommandState::Dispatched
                && self.active_ramp(&record.tag).is_some())
    }

    /// Returns the ramp of a command.
    pub fn ramp_of(&self, record: &TagCommand) -> Option<&Ramp> {
        self.ramp(&record.tag)
            .filter(|ramp| ramp.belongs_to(record))
    }

    /// Pauses, resumes or stops a tag's ramp. Repeating an operation changes nothing.
    pub(crate) fn ramp_op(
        &mut self,
        tag: &TagPath,
        op: RampOp,
        actor_and_reason: (&str, &str),
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        if op == RampOp::Halt {
            return self.halt(tag, actor_and_reason, effects);
        }

        let (actor, reason) = actor_and_reason;
        text::check_len("the actor", actor, ACTOR_LEN_MAX)?;
        text::check_len("the reason", reason, REASON_LEN_MAX)?;
        let Some((record, mut ramp)) = self.active_ramp(tag) else {
            return self.ramp_op_without_ramp(tag, op);
        };

        ramp.state = match (op, ramp.state) {
            (RampOp::Pause, RampState::Ramping) => RampState::Paused,
            (RampOp::Resume, RampState::Paused) => {
                self.check_resume(&record, &ramp, actor)?;
                ramp.start = ramp.position.take().map(|at| (at, self.time));
                RampState::Ramping
            }
            (RampOp::Stop, RampState::Ramping | RampState::Paused) => RampState::Stopping,
            (RampOp::Resume, RampState::Stopping) => {
                return Err(Rejection::new(
                    ErrorCode::NoRamp,
                    msg!(ramp_is_stopping, tag, ramp.by),
                ));
            }
            // The request is already in effect, or a stop has overtaken it. Succeeding makes a
            // retry harmless.
            _ => return Ok(Reply::Command(record)),
        };

        ramp.since = self.time;
        ramp.by = actor.to_owned();
        ramp.reason = reason.to_owned();

        let detail = msg!(ramp_operation, op.as_str(), text::value(&ramp.target));
        self.write_audit(AuditEvent {
            actor,
            action: "ramp",
            target: tag.as_str(),
            detail,
            reason,
        });

        let is_stopped = ramp.state == RampState::Stopping
            && self.ownerships.stored(tag.segment()).owner.is_none();
        self.operate.ramps.insert(tag.clone(), ramp);
        effects.push(Effect::TagChanged { tag: tag.clone() });
        if is_stopped {
            // The segment has no owner that could report the final value.
            self.finish_ramp_stop(tag, None, effects);
        }

        Ok(Reply::Command(
            self.commands.get(&record.id).map_or(record, Arc::clone),
        ))
    }

    /// Returns a tag's outstanding setpoint command and its ramp, if that setpoint is approached in
    /// steps.
    pub(crate) fn active_ramp(&self, tag: &TagPath) -> Option<(Arc<TagCommand>, Ramp)> {
        let (_, spec) = self.site.tag(tag)?;
        let record = self
            .commands
            .get(&self.outstanding_setpoint_command(tag)?)?;
        let is_in_progress = matches!(
            record.state(),
            CommandState::Committed | CommandState::Dispatched
        );
        if !is_in_progress {
            return None;
        }

        let target = record
            .accepted
            .clone()
            .filter(|target| target.as_f64().is_some_and(f64::is_finite))?;

        let existing = self.ramp_of(record).cloned();
        let rate_per_s = spec.ramp_rate(&target, record.ramp_per_s)?;
        let new_ramp = || Ramp {
            command: record.id,
            revision: record.revision,
            target,
            rate_per_s,
            start: None,
            position: None,
            state: RampState::Ramping,
            since: self.time,
            by: String::new(),
            reason: String::new(),
        };
        Some((Arc::clone(record), existing.unwrap_or_else(new_ramp)))
    }

    /// Handles an operation on a tag without an active ramp. Only the retry of a stop succeeds.
    fn ramp_op_without_ramp(&self, tag: &TagPath, op: RampOp) -> Result<Reply, Rejection> {
        if self.site.tag(tag).is_none() {
            return Err(Rejection::new(
                ErrorCode::UnknownTag,
                msg!(unknown_tag, tag),
            ));
        }

        let stopped = self
            .ramp(tag)
            .filter(|ramp| op == RampOp::Stop && ramp.state == RampState::Stopped);
        let record = stopped.and_then(|ramp| {
            self.commands
                .get(&ramp.command)
                .filter(|record| ramp.belongs_to(record))
        });
        if let Some(record) = record {
            return Ok(Reply::Command(Arc::clone(record)));
        }

        let reason = if self.is_forcing_unfinished(tag) {
            msg!(ramp_is_forced, tag)
        } else {
            msg!(no_ramp, tag)
        };
        Err(Rejection::new(ErrorCode::NoRamp, reason))
    }

    /// Checks that the actor could set the ramp's target, because resuming writes to the device.
    /// Version 0.1 checks neither holds nor limits here. Feature level 1 must skip these checks
    /// too, because replicas that run 0.1 apply the same entries.
    fn check_resume(&self, record: &TagCommand, ramp: &Ramp, actor: &str) -> Result<(), Rejection> {
        let tag = &record.tag;
        let target = &ramp.target;
        let admitted = match self.site.tag(tag) {
            Some((_, spec)) if self.feature_level() >= FeatureLevel::Two => {
                self.admit_write((tag, spec), target, actor).map(drop)
            }
            _ => self.check_control_and_interlocks(tag, target, actor),
        };
        admitted.map_err(|(code, message)| Rejection::new(code, message))
    }

    /// Applies an owner's report on a ramp. A report about a command without an active ramp is only
    /// counted as refused.
    pub(super) fn report_ramp(
        &mut self,
        reporter: (NodeId, &str, Epoch),
        subject: (&TagPath, &CommandId),
        progress: RampProgress,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let (node, segment, epoch) = reporter;
        let (tag, command) = subject;
        self.ownerships
            .require_owner(&self.nodes, node, segment, epoch)?;

        // A late report about an earlier command must not change the ramp of a newer setpoint.
        let active = self
            .active_ramp(tag)
            .filter(|(record, _)| record.id == *command && tag.segment() == segment);
        let Some((_, ramp)) = active.filter(|(_, ramp)| is_valid_progress(ramp, &progress)) else {
            return Ok(Reply::Reported { refused: 1 });
        };

        if let RampProgress::Stopped(position) = progress {
            self.finish_ramp_stop(tag, position, effects);
        } else {
            self.operate
                .ramps
                .insert(tag.clone(), with_progress(ramp, progress, self.time));
            effects.push(Effect::TagChanged { tag: tag.clone() });
        }
        Ok(Reply::Reported { refused: 0 })
    }

    /// Ends a ramp at its current value, as if that value had been requested. The setpoint gets the
    /// value under a new revision, so that no later owner continues the ramp. If the value is
    /// unknown or is not valid as a setpoint, the setpoint stays in the `cancelled` state, and is
    /// not written either.
    pub(super) fn finish_ramp_stop(
        &mut self,
        tag: &TagPath,
        position: Option<Value>,
        effects: &mut Vec<Effect>,
    ) {
        let Some(ramp) = self.operate.ramps.get(tag).cloned() else {
            return;
        };

        let position_text = match &position {
            Some(position) => msg!(at_position, text::value(position)),
            None => msg!(position_unknown),
        };
        self.end_command(
            &ramp.command,
            CommandState::Cancelled,
            (
                ErrorCode::Cancelled,
                msg!(ramp_stopped_by, ramp.by, position_text),
            ),
            effects,
        );

        let accepted = position
            .as_ref()
            .and_then(|position| self.site.tag(tag)?.1.accept(position).ok());
        if let (Some(value), Some(previous)) = (accepted, self.setpoints.get(tag).cloned()) {
            let event = AuditEvent {
                actor: &ramp.by,
                action: "ramp",
                target: tag.as_str(),
                detail: msg!(ramp_stopped, position_text),
                reason: &ramp.reason,
            };
            self.audit.write_change(
                &self.context(),
                event,
                &text::value(&previous.value),
                &text::value(&value),
            );

            // The value was read from the device, so it counts as verified. The revision saturates
            // after 2^64 changes of one tag.
            let revision = previous.revision.next();
            let state = CommandState::Verified;
            let actor = ramp.by.clone();
            let reason = ramp.reason.clone();
            let setpoint = Setpoint {
                value,
                revision,
                command_id: ramp.command,
                actor,
                reason,
                state,
                time: self.new_setpoint_time(),
            };
            self.setpoints.insert(tag.clone(), Arc::new(setpoint));
        }

        // Cancelling the command has removed the ramp, so it is stored again.
        self.operate.ramps.insert(
            tag.clone(),
            Ramp {
                position,
                state: RampState::Stopped,
                since: self.time,
                ..ramp
            },
        );
        effects.push(Effect::TagChanged { tag: tag.clone() });
    }
}

/// Returns whether a report is valid: its value is a finite number that can be stored, and a stop
/// was requested by a user.
fn is_valid_progress(ramp: &Ramp, progress: &RampProgress) -> bool {
    let is_number =
        |value: &Value| is_storable(value) && value.as_f64().is_some_and(f64::is_finite);
    match progress {
        RampProgress::Started(value)
        | RampProgress::Paused(value)
        | RampProgress::Resumed(value) => is_number(value),
        RampProgress::Stopped(at) => {
            ramp.state == RampState::Stopping && at.as_ref().is_none_or(is_number)
        }
    }
}

/// Returns the ramp with the reported position. A report does not change the ramp's state.
fn with_progress(ramp: Ramp, progress: RampProgress, now: Timestamp) -> Ramp {
    match progress {
        RampProgress::Started(value) | RampProgress::Resumed(value) => Ramp {
            start: Some((value, now)),
            ..ramp
        },
        RampProgress::Paused(value) => Ramp {
            position: Some(value),
            ..ramp
        },
        RampProgress::Stopped(position) => Ramp { position, ..ramp },
    }
}
