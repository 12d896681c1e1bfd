//! Starts the runs of programs, and keeps their records in step with the tag `running` and the
//! run journal.
//!
//! A run starts with an ordinary `running = true` command under its user's name. The log entry that
//! ends one run also submits that command for the next run. No node has a task for this, so a
//! failover can neither lose a queued run nor start it twice.

use super::parameters::Parameters;
use super::{RunRecord, RunRecords, RunState};
use crate::audit::{AuditEvent, AuditIdentity, AuditLog, SYSTEM_ACTOR};
use crate::commands::admission::AdmissionError;
use crate::commands::kept::is_undelivered;
use crate::context::Context;
use crate::reply::{Effect, Rejection};
use crate::runs::{RunEnd, Runs, is_program, running_tag};
use crate::state::Setpoints;
use crate::text::{MESSAGE_LEN_MAX, REASON_LEN_MAX, truncate};
use crate::{FeatureLevel, Machine, ReconcileOutcome, RequestOrigin, Setpoint, SetpointRequest};
use labkeeper_model::site::{DeviceSpec, SiteSpec};
use labkeeper_model::{
    CommandId, ErrorCode, Message, Name, SystemAlarm, TagPath, Timestamp, Value, msg,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The time within which a program must receive its start. It covers the start of a Python process
/// on a computer that has just booted.
const START_DEADLINE: Duration = Duration::from_secs(120);
/// Maximum number of alarms about queues. Each program has one, so only a site that keeps replacing
/// its programs reaches it.
const QUEUE_ALARMS_MAX: usize = 200;
/// Only a runtime that takes its parameters from the record has this tag. An older one would
/// silently use the values of its kept tags.
const RECORD_TAG: &str = "run_record";

impl RunRecords {
    /// See [`Machine::record_of_journal`].
    pub(crate) fn record_of_journal(&self, program: &Name) -> Option<&Arc<RunRecord>> {
        self.current_run(program)
            .filter(|record| record.state == RunState::Running)
    }

    pub(crate) fn current_run(&self, program: &Name) -> Option<&Arc<RunRecord>> {
        self.get(self.queues.get(program)?.current?)
    }

    /// Returns the setpoint `running = true`, unless its run has ended or the program will ignore
    /// it.
    fn open_start<'a>(
        &self,
        site: &SiteSpec,
        runs: &Runs,
        setpoints: &'a Setpoints,
        program: &Name,
    ) -> Option<&'a Setpoint> {
        let start = running_setpoint(site, setpoints, program)
            .filter(|start| start.value == Value::Bool(true) && !is_undelivered(start.state))?;

        let queue = self.queues.get(program);
        let has_record_ended = queue.is_some_and(|queue| {
            queue.current.is_none() && queue.last_start == Some(start.command_id)
        });
        let has_journal_ended = runs
            .get(program)
            .is_some_and(|run| run.end.is_some() && run.id == start.command_id.to_string());

        (!has_record_ended && !has_journal_ended).then_some(start)
    }

    pub(crate) fn is_program_busy(
        &self,
        site: &SiteSpec,
        runs: &Runs,
        setpoints: &Setpoints,
        program: &Name,
    ) -> bool {
        self.current_run(program).is_some()
            || self.open_start(site, runs, setpoints, program).is_some()
            || runs.get(program).is_some_and(|run| run.end.is_none())
    }

    /// If the tag is the `running` of a program whose run has neither ended nor been stopped,
    /// returns the program and the run's start.
    fn start_of_tag<'a>(
        &self,
        site: &SiteSpec,
        level: FeatureLevel,
        runs: &Runs,
        setpoints: &'a Setpoints,
        tag: &TagPath,
    ) -> Option<(Name, &'a Setpoint)> {
        if tag.tag() != "running" || level < FeatureLevel::Four {
            return None;
        }

        let program = Name::new(tag.device())
            .ok()
            .filter(|device| program_spec(site, device).is_ok())?;
        let start = self.open_start(site, runs, setpoints, &program)?;
        Some((program, start))
    }

    /// Refuses `running = true` during a run, unless it repeats the start of that run. The caller
    /// would take that run's outcome for its own.
    pub(crate) fn check_repeated_start(
        &self,
        site: &SiteSpec,
        level: FeatureLevel,
        runs: &Runs,
        setpoints: &Setpoints,
        tag: &TagPath,
        value: &Value,
    ) -> Result<(), AdmissionError> {
        if *value != Value::Bool(true) {
            return Ok(());
        }
        let Some((program, earlier)) = self.start_of_tag(site, level, runs, setpoints, tag) else {
            return Ok(());
        };
        let Some(device) = site.devices.get(&program) else {
            return Ok(());
        };

        let record = self.current_run(&program);
        let own_name = format!("program {}/{program}", device.segment);
        let has_changed = |name: &Name| {
            let used = record
                .and_then(|record| record.parameters.get(name.as_str()))
                .map(|parameter| &parameter.value);
            let setpoint = setpoints.get(&TagPath::new(&device.segment, &program, name));
            setpoint.is_some_and(|setpoint| {
                setpoint.time > earlier.time
                    && setpoint.actor != own_name
                    && Some(&setpoint.value) != used
            })
        };

        let is_requested_run = record.is_some_and(|record| {
            record.request_hash.is_some() && record.request_id == earlier.command_id
        });
        if is_requested_run || Machine::parameter_tags(device).any(|(name, _)| has_changed(name)) {
            return Err((
                ErrorCode::ProgramBusy,
                msg!(program_busy_with_other_parameters, program),
            ));
        }

        Ok(())
    }

    /// Refuses a new journal for a start that has ended or was replaced. The process then reads the
    /// tag `running` again.
    pub(crate) fn check_new_journal(
        &self,
        program: &Name,
        journal_id: &str,
    ) -> Result<(), Rejection> {
        let Some(queue) = self.queues.get(program) else {
            return Ok(());
        };

        let is_last_start = queue
            .last_start
            .is_some_and(|start| start.to_string() == journal_id);
        let is_starting = self
            .current_run(program)
            .is_some_and(|record| record.state == RunState::Starting);
        // A run that is starting needs the journal of its own start. If no run is starting, the
        // last start has already been used.
        if is_starting == is_last_start {
            return Ok(());
        }

        Err(Rejection::new(
            ErrorCode::StaleRunWriter,
            msg!(run_start_outdated, program),
        ))
    }

    pub(super) fn pause_queue(
        &mut self,
        context: &Context,
        program: &Name,
        cause: Message,
        (actor, reason): (&str, &str),
        audit: &mut AuditLog,
    ) {
        let cause = context.stored(cause, MESSAGE_LEN_MAX);
        let event = AuditEvent {
            actor,
            action: "run",
            target: &format!("device/{program}"),
            detail: msg!(queue_paused, cause),
            reason,
        };
        audit.write(context, event);
        self.queue_mut(program).pause = Some(cause);
    }
}

impl Machine {
    /// Returns the configuration of a program.
    ///
    /// # Errors
    /// Fails if the device is not a program.
    pub fn program_spec(&self, program: &Name) -> Result<&DeviceSpec, Rejection> {
        program_spec(&self.site, program)
    }

    /// Checks that a program can be started with parameters.
    ///
    /// # Errors
    /// Fails if the device is not a program, or if the site's feature level or the program's
    /// runtime is too old.
    pub fn check_takes_requests(&self, program: &Name) -> Result<(), Rejection> {
        self.check_has_run_records()?;

        let record_tag = self.program_spec(program)?.tags.get(RECORD_TAG);
        if record_tag.is_some_and(|tag| !tag.access.is_writable()) {
            return Ok(());
        }

        Err(Rejection::new(
            ErrorCode::UnknownTag,
            msg!(record_tag_missing, program),
        ))
    }

    pub fn needs_selection_to_start(&self, program: &Name) -> bool {
        self.program_spec(program).is_ok_and(|device| {
            device
                .tags
                .get("running")
                .is_some_and(|tag| tag.select.is_some())
        })
    }

    /// Returns the record of the run that has the program's journal, while that run lasts.
    pub fn record_of_journal(&self, program: &Name) -> Option<&Arc<RunRecord>> {
        self.run_records.record_of_journal(program)
    }

    /// Handles a setpoint of `running` during a run, just before it is committed. True repeats the
    /// start, and false stops the run.
    pub(crate) fn note_start_or_stop(
        &mut self,
        request: &SetpointRequest,
        value: &Value,
        origin: &RequestOrigin,
    ) {
        let Some((program, earlier)) = self.run_records.start_of_tag(
            &self.site,
            self.feature_level,
            &self.runs,
            &self.setpoints,
            &request.tag,
        ) else {
            return;
        };
        let earlier = earlier.command_id;
        let Some(queue) = self.run_records.queues.get_mut(&program) else {
            return;
        };

        if *value == Value::Bool(true) {
            if queue.last_start == Some(earlier) {
                queue.last_start = Some(request.id);
            }
        } else if queue.pause.is_none() && !queue.waiting.is_empty() {
            // A user who stops a run does not expect the next one to begin, even if this one
            // finishes before it sees the stop.
            self.run_records.pause_queue(
                &self.context(),
                &program,
                msg!(queue_paused_by_stop, origin.actor),
                (&origin.actor, &origin.reason),
                &mut self.audit,
            );
        }
    }

    /// Checks everything that the command `running = true` and writes of the parameters would
    /// check. Returns the converted parameters.
    pub(super) fn admit_run(
        &self,
        program: &Name,
        record: &RunRecord,
    ) -> Result<Parameters, Rejection> {
        self.check_takes_requests(program)?;
        if self.commands.get(&record.request_id).is_some() {
            return Err(Rejection::new(
                ErrorCode::CommandIdReused,
                msg!(request_id_reused, record.request_id),
            ));
        }

        let missing = || Rejection::new(ErrorCode::UnknownTag, msg!(running_tag_missing, program));
        let tag = running_tag(&self.site, program).ok_or_else(missing)?;
        let (_, spec) = self.site.tag(&tag).ok_or_else(missing)?;
        self.admit_write((&tag, spec), &Value::Bool(true), &record.user)
            .and_then(|value| {
                self.operate.check_selection(
                    &self.context(),
                    &self.access,
                    (&tag, spec),
                    &record.request_id,
                    &value,
                    &record.user,
                )
            })
            .map_err(|(code, message)| Rejection::new(code, message))?;

        self.admit_parameters(program, &record.parameters, &record.user)
    }

    /// Authorizes the start of a queued run for its user, as of now.
    pub(super) fn authorize_queued_run(
        &self,
        program: &Name,
        record: &RunRecord,
    ) -> Result<Option<AuditIdentity>, Rejection> {
        let request = start_request(&self.site, self.time, program, record.request_id);
        let request = request
            .ok_or_else(|| Rejection::new(ErrorCode::UnknownScope, msg!(not_a_program, program)))?;
        match &record.caller {
            None if self.requires_auth() => Err(Rejection::new(
                ErrorCode::ProofNeeded,
                msg!(run_queued_without_authentication),
            )),
            caller => self.authorize_later_setpoint(caller.as_ref(), &request),
        }
    }

    /// Submits `running = true` for a run that [`Self::admit_run`] has accepted.
    pub(super) fn begin_run(&mut self, program: &Name, id: u64, effects: &mut Vec<Effect>) {
        let Some(record) = self.run_record(id).cloned() else {
            return;
        };
        let Some(request) = start_request(&self.site, self.time, program, record.request_id) else {
            return;
        };

        let separator = if record.reason.is_empty() { "" } else { ": " };
        let reason = truncate(
            format!("run {id}{separator}{}", record.reason),
            REASON_LEN_MAX,
        );
        let _ = self.submit_setpoint(
            request,
            RequestOrigin::new(record.user.clone(), reason),
            effects,
        );

        let segment = self
            .site
            .devices
            .get(program)
            .map(|device| device.segment.clone());
        self.run_records.update(id, |record| {
            record.state = RunState::Starting;
            record.segment = segment;
        });

        let queue = self.run_records.queue_mut(program);
        queue.waiting.retain(|waiting| *waiting != id);
        queue.current = Some(id);
        queue.last_start = Some(record.request_id);
        // This ends the run if the command has not set the tag.
        self.follow_start(program, effects);
    }

    /// Follows the programs whose tag `running` or whose configuration the entry may have changed.
    /// Other entries visit no queue.
    pub(crate) fn update_run_queues(&mut self, effects: &mut Vec<Effect>) {
        if self.run_records.queues.is_empty() {
            return;
        }

        let programs: BTreeSet<Name> = if effects.contains(&Effect::SiteChanged) {
            self.drop_removed_programs(effects);
            self.run_records.queues.keys().cloned().collect()
        } else {
            effects
                .iter()
                .filter_map(|effect| self.program_of_effect(effect))
                .collect()
        };

        for program in programs {
            self.follow_start(&program, effects);
            self.advance_queue(&program, effects);
        }
    }

    /// Returns the device, if an effect is about a tag `running` or one of its commands.
    fn program_of_effect(&self, effect: &Effect) -> Option<Name> {
        let device_of = |tag: &TagPath| match tag.tag() {
            "running" => Name::new(tag.device()).ok(),
            _ => None,
        };

        match effect {
            Effect::TagChanged { tag } => device_of(tag),
            Effect::CommandChanged { id } => device_of(&self.commands.get(id)?.tag),
            _ => None,
        }
    }

    /// Ends a starting run whose `running = true` command has failed, or was replaced by another
    /// command or by the safe value.
    fn follow_start(&mut self, program: &Name, effects: &mut Vec<Effect>) {
        let Some(record) = self
            .run_records
            .current_run(program)
            .filter(|record| record.state == RunState::Starting)
        else {
            return;
        };

        let drift = running_tag(&self.site, program).and_then(|tag| self.drifts.get(&tag));
        let was_made_safe =
            drift.is_some_and(|drift| matches!(drift.outcome, ReconcileOutcome::DrivenSafe { .. }));
        let own_start = running_setpoint(&self.site, &self.setpoints, program)
            .filter(|setpoint| setpoint.command_id == record.request_id);
        let (state, message) = match own_start {
            Some(_) if was_made_safe => (RunState::Failed, msg!(run_stopped_by_safe_value)),
            Some(start) if !is_undelivered(start.state) => return,
            Some(start) => {
                let error = self
                    .commands
                    .get(&start.command_id)
                    .and_then(|command| command.error.clone());
                let cause: Message = match error {
                    Some((_, message)) => message,
                    None => start.state.to_string().into(),
                };
                (RunState::Failed, msg!(run_start_failed, cause))
            }
            None => (RunState::Cancelled, msg!(run_stopped_before_start)),
        };

        if state == RunState::Failed {
            self.raise_queue_alarm(
                program,
                msg!(run_could_not_start, record.id, message),
                effects,
            );
        }
        self.end_current_run(program, state, message, effects);
    }

    /// Starts the next queued run if the program is idle. If that run is refused, it stays in the
    /// queue, which pauses.
    pub(super) fn advance_queue(&mut self, program: &Name, effects: &mut Vec<Effect>) {
        let queue = self
            .run_records
            .queues
            .get(program)
            .filter(|queue| queue.pause.is_none());
        let Some(next) = queue
            .and_then(|queue| self.run_record(*queue.waiting.first()?))
            .cloned()
        else {
            return;
        };
        if self
            .run_records
            .is_program_busy(&self.site, &self.runs, &self.setpoints, program)
        {
            return;
        }

        let admitted = self
            .authorize_queued_run(program, &next)
            .and_then(|identity| {
                let parameters = self.admit_run(program, &next)?;
                check_units(&next, &parameters)?;
                Ok((identity, parameters))
            });
        match admitted {
            Ok((identity, parameters)) => {
                self.run_records
                    .update(next.id, |record| record.parameters = parameters);
                self.with_identity(identity, |machine| {
                    machine.begin_run(program, next.id, effects)
                });
            }
            Err(rejection) => self.pause_with_alarm(
                program,
                msg!(run_could_not_start, next.id, rejection.message),
                effects,
            ),
        }
    }

    /// Marks the starting run as running, or creates the record of a run that was started through
    /// the tag `running`.
    pub(crate) fn record_new_journal(
        &mut self,
        program: &Name,
        writer: &str,
        effects: &mut Vec<Effect>,
    ) {
        if self.feature_level < FeatureLevel::Four {
            return;
        }
        let Some(journal) = self.runs.get(program) else {
            return;
        };

        let request_id = CommandId::parse(&journal.id).unwrap_or(CommandId([0; 16]));
        let code = journal.code.clone();
        let now = self.time;

        if let Some(id) = self
            .run_records
            .current_run(program)
            .filter(|record| record.state == RunState::Starting)
            .map(|record| record.id)
        {
            self.run_records.update(id, |record| {
                record.state = RunState::Running;
                record.started = Some(now);
                record.code = code;
            });
            return;
        }

        self.end_current_run(program, RunState::Failed, msg!(run_replaced), effects);

        let start = running_setpoint(&self.site, &self.setpoints, program)
            .filter(|setpoint| setpoint.value == Value::Bool(true));
        let last_start = start.map_or(request_id, |start| start.command_id);
        let command = self.commands.get(&request_id);
        let known = command
            .as_ref()
            .map(|command| (&command.actor, &command.reason))
            .or(start.map(|start| (&start.actor, &start.reason)));
        let (user, reason) = match known {
            Some((user, reason)) => (user.clone(), reason.clone()),
            None => (writer.to_owned(), String::new()),
        };

        let record = RunRecord {
            program: Some(program.clone()),
            segment: self
                .site
                .devices
                .get(program)
                .map(|device| device.segment.clone()),
            user,
            reason,
            code,
            state: RunState::Running,
            started: Some(now),
            ..RunRecord::new(
                self.run_records.next_id(),
                request_id,
                start.and_then(|start| start.time).unwrap_or(now),
            )
        };

        let queue = self.run_records.queue_mut(program);
        queue.current = Some(record.id);
        queue.last_start = Some(last_start);
        if queue.waiting.is_empty() {
            self.end_pause(program, effects);
        }
        self.add_run_record(record, effects);
    }

    /// Copies the end of a journal into the record, and starts the next run.
    pub(crate) fn record_journal_end(
        &mut self,
        program: &Name,
        end: &RunEnd,
        effects: &mut Vec<Effect>,
    ) {
        let state = RunState::parse(&end.state)
            .filter(|state| matches!(state, RunState::Done | RunState::Stopped));
        let state = state.unwrap_or(RunState::Failed);

        if let Some(id) = self.record_of_journal(program).map(|record| record.id) {
            let queue = self.run_records.queue_mut(program);
            let last_start = queue.last_start;
            let has_next = !queue.waiting.is_empty();

            // A safe value is written without a command, so the start is still the tag's setpoint.
            // The trip may have ended by now.
            let is_start_current = running_setpoint(&self.site, &self.setpoints, program)
                .is_some_and(|start| Some(start.command_id) == last_start);
            if state == RunState::Stopped && is_start_current {
                self.end_current_run(program, state, msg!(run_stopped_by_safe_value), effects);
                if has_next {
                    self.pause_with_alarm(
                        program,
                        msg!(run_event, id, msg!(run_stopped_by_safe_value)),
                        effects,
                    );
                }
            } else {
                self.end_current_run(program, state, end.message.as_str().into(), effects);
            }
        } else if state == RunState::Failed
            && let Some(queue) = self.run_records.queues.get(program)
            && !queue.waiting.is_empty()
        {
            // This run began below feature level 4, and has no record.
            self.pause_with_alarm(program, msg!(earlier_run_failed), effects);
        }

        self.advance_queue(program, effects);
    }

    /// Ends the current run. A failure pauses the queue.
    fn end_current_run(
        &mut self,
        program: &Name,
        state: RunState,
        message: Message,
        effects: &mut Vec<Effect>,
    ) {
        let Some(id) = self
            .run_records
            .current_run(program)
            .map(|record| record.id)
        else {
            return;
        };

        let context = self.context();
        self.run_records.end(
            &context,
            id,
            state,
            message,
            (SYSTEM_ACTOR, ""),
            &mut self.audit,
        );
        if state != RunState::Failed {
            return;
        }

        if self.run_records.queue_mut(program).waiting.is_empty() {
            self.run_records.pause_queue(
                &context,
                program,
                msg!(queue_paused_by_failure, id),
                (SYSTEM_ACTOR, ""),
                &mut self.audit,
            );
        } else {
            self.pause_with_alarm(program, msg!(queue_paused_by_failure, id), effects);
        }
    }

    fn pause_with_alarm(&mut self, program: &Name, cause: Message, effects: &mut Vec<Effect>) {
        self.raise_queue_alarm(program, msg!(queue_needs_decision, program, cause), effects);
        self.run_records.pause_queue(
            &self.context(),
            program,
            cause,
            (SYSTEM_ACTOR, ""),
            &mut self.audit,
        );
    }

    pub(super) fn end_pause(&mut self, program: &Name, effects: &mut Vec<Effect>) {
        self.run_records.queue_mut(program).pause = None;
        let alarm = SystemAlarm::RunQueue.id(program);
        self.set_internal_alarm(&alarm, false, SystemAlarm::RunQueue.priority(), "", effects);
    }

    /// Raises `system/run-queue/PROGRAM` as a new occurrence with its own text. It clears when it
    /// is acknowledged, or the pause ends.
    fn raise_queue_alarm(&mut self, program: &Name, text: Message, effects: &mut Vec<Effect>) {
        let alarm = SystemAlarm::RunQueue.id(program);
        let stored = self.alarms.ids_of_kind(SystemAlarm::RunQueue);
        if stored.len() < QUEUE_ALARMS_MAX || stored.contains(&alarm) {
            // A failed start and the pause that follows it in the same entry are one cause.
            let cause = self.applied.to_string();
            self.raise_event(
                &alarm,
                &cause,
                SystemAlarm::RunQueue.priority(),
                text,
                effects,
            );
        }
    }

    /// Ends the runs of the programs that were removed from the configuration. Their records stay.
    fn drop_removed_programs(&mut self, effects: &mut Vec<Effect>) {
        let removed: Vec<_> = self
            .run_records
            .queues
            .iter()
            .filter(|(program, _)| !is_program(&self.site, program))
            .map(|(program, queue)| (program.clone(), queue.clone()))
            .collect();

        for (program, queue) in removed {
            let failed = queue.current.map(|id| (id, RunState::Failed));
            let ended: Vec<_> = failed
                .into_iter()
                .chain(queue.waiting.iter().map(|id| (*id, RunState::Cancelled)))
                .collect();
            for (id, state) in &ended {
                self.run_records.end(
                    &self.context(),
                    *id,
                    *state,
                    msg!(run_program_removed),
                    (SYSTEM_ACTOR, ""),
                    &mut self.audit,
                );
            }

            if !ended.is_empty() {
                self.raise_queue_alarm(
                    &program,
                    msg!(program_removed_with_runs, program, ended.len()),
                    effects,
                );
            }
            self.run_records.queues.remove(&program);
        }
    }

    /// Fails the runs in progress after a restore, and pauses the queues. The lost site may have
    /// executed their runs, and used more ids.
    pub(crate) fn end_restored_run_records(&mut self, ids_to_skip: u64, effects: &mut Vec<Effect>) {
        if self.feature_level < FeatureLevel::Four {
            return;
        }

        self.run_records.last_id = self.run_records.last_id.saturating_add(ids_to_skip);

        let of_programs = self
            .run_records
            .queues
            .values()
            .filter_map(|queue| queue.current);
        let of_clients = self.run_records.deadlines.keys().copied();
        let unfinished: Vec<u64> = of_programs.chain(of_clients).collect();
        for id in unfinished {
            self.run_records.end(
                &self.context(),
                id,
                RunState::Failed,
                msg!(run_ended_by_restore),
                (SYSTEM_ACTOR, ""),
                &mut self.audit,
            );
        }

        let with_queued_runs: Vec<Name> = self
            .run_records
            .queues
            .iter()
            .filter(|(_, queue)| !queue.waiting.is_empty())
            .map(|(program, _)| program.clone())
            .collect();
        for program in with_queued_runs {
            self.pause_with_alarm(&program, msg!(queue_restored), effects);
        }
    }
}

/// See [`Machine::program_spec`].
pub(super) fn program_spec<'a>(
    site: &'a SiteSpec,
    program: &Name,
) -> Result<&'a DeviceSpec, Rejection> {
    let device = site
        .devices
        .get(program)
        .filter(|device| is_program(site, program) && device.has_program_tags());
    device.ok_or_else(|| Rejection::new(ErrorCode::UnknownScope, msg!(not_a_program, program)))
}

fn running_setpoint<'a>(
    site: &SiteSpec,
    setpoints: &'a Setpoints,
    program: &Name,
) -> Option<&'a Setpoint> {
    setpoints
        .get(&running_tag(site, program)?)
        .map(|setpoint| &**setpoint)
}

fn start_request(
    site: &SiteSpec,
    now: Timestamp,
    program: &Name,
    id: CommandId,
) -> Option<SetpointRequest> {
    let tag = running_tag(site, program)?;
    let deadline = now.saturating_add(START_DEADLINE);
    Some(SetpointRequest {
        id,
        tag,
        value: Value::Bool(true),
        expected_revision: None,
        deadline,
        ramp_per_s: None,
    })
}

/// Refuses a queued run if a new configuration has given one of its parameters another unit.
fn check_units(record: &RunRecord, admitted: &Parameters) -> Result<(), Rejection> {
    let changed = record
        .parameters
        .iter()
        .zip(admitted.values())
        .find(|((_, queued), current)| queued.unit != current.unit);
    let Some(((name, _), _)) = changed else {
        return Ok(());
    };

    Err(Rejection::new(
        ErrorCode::WrongUnit,
        msg!(parameter_unit_changed, name),
    ))
}
