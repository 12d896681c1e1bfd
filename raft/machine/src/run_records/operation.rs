//! Authorizes and executes the requests that start, change and delete runs. `run_record.proto`
//! describes their fields.

use super::changes::record_run_changes;
use super::parameters::{self, Parameters};
use super::{RunRecord, RunRecords, RunState, audit_run};
use crate::access::Identity;
use crate::audit::{AuditEvent, AuditLog};
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use crate::runs::running_tag;
use crate::text::{self, ACTOR_LEN_MAX, DETAIL_LEN_MAX, REASON_LEN_MAX, check_len};
use crate::{FeatureLevel, Machine, RequestOrigin};
use labkeeper_model::access::{AccessTarget, Permission};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{CommandId, ErrorCode, Message, Name, Scope, Value, joined, msg};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use std::time::Duration;

/// Maximum length of a label. It fits a sample's name with a remark, and one line of a table.
const LABEL_LEN_MAX: usize = 200;
/// Maximum length of a code version. It equals the limit of a run journal.
const CODE_LEN_MAX: usize = 500;
/// Maximum number of queued runs in a site. It fits a plate of 1,536 samples. Even the largest
/// records then take half of their space.
const QUEUED_RUNS_MAX: usize = 2_000;
/// Maximum number of unfinished runs of clients. It is ten times the number of notebooks of a large
/// lab.
const CLIENT_RUNS_MAX: usize = 500;
/// Maximum number of runs that one request deletes. Each gets an audit entry, and the state holds
/// ten times as many entries.
pub const DELETED_RUNS_MAX: usize = 1_000;
/// How long a client's run lasts without a report. It covers ten of the Python client's reports,
/// and the restart of a single node.
pub const CLIENT_SILENCE_MAX: Duration = Duration::from_secs(300);

#[derive(Clone, Debug, PartialEq)]
pub struct RunStart {
    pub request_id: CommandId,
    /// `None` if the client executes the run itself.
    pub program: Option<Name>,
    pub label: String,
    pub parameters: Parameters,
    pub queue: bool,
    pub segment: Option<Name>,
    pub code: String,
}

impl RunStart {
    /// Hashes the fields in which a retry must not differ.
    fn hash(&self) -> u64 {
        let program = self.program.as_ref().map_or("", Name::as_str);
        let text = format!(
            "{program} {} {}",
            text::quoted(&self.label),
            parameters::describe(&self.parameters)
        );
        let hash = Sha256::digest(text);
        u64::from_be_bytes(std::array::from_fn(|index| hash[index]))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct RunEdit {
    pub id: u64,
    pub label: Option<String>,
    pub parameters: Parameters,
    /// The new place in the queue, from 1; 0 keeps the place.
    pub position: u32,
    /// The revision that the user has seen; `None` for an unconditional edit.
    pub expected_revision: Option<u64>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct RunReport {
    pub id: u64,
    pub rows: u64,
    pub parameters: Parameters,
    pub warning: String,
    pub end: Option<RunState>,
    pub message: String,
}

/// A request about runs.
#[derive(Clone, Debug, PartialEq)]
pub enum RunOp {
    Start(RunStart),
    Stop { id: u64 },
    Edit(RunEdit),
    SetPaused { program: Name, paused: bool },
    Report(RunReport),
    Delete { ids: Vec<u64> },
}

impl RunOp {
    /// Checks the sizes of the request.
    ///
    /// # Errors
    /// Fails if a text or a list is too long, or if a parameter is not finite.
    pub fn check(&self) -> Result<(), Rejection> {
        match self {
            Self::Start(start) => {
                check_len("the label", &start.label, LABEL_LEN_MAX)?;
                check_len("the code", &start.code, CODE_LEN_MAX)?;
                parameters::check(&start.parameters)
            }
            Self::Edit(edit) => {
                check_len(
                    "the label",
                    edit.label.as_deref().unwrap_or_default(),
                    LABEL_LEN_MAX,
                )?;
                parameters::check(&edit.parameters)
            }
            Self::Report(report) => {
                check_len("the warning", &report.warning, DETAIL_LEN_MAX)?;
                check_len("the run's message", &report.message, DETAIL_LEN_MAX)?;
                parameters::check(&report.parameters)
            }
            Self::Delete { ids } if ids.len() > DELETED_RUNS_MAX => Err(Rejection::new(
                ErrorCode::TooLarge,
                msg!(too_many_runs_to_delete, DELETED_RUNS_MAX),
            )),
            Self::Delete { .. } | Self::Stop { .. } | Self::SetPaused { .. } => Ok(()),
        }
    }

    /// Returns the action, target and verb for the audit entry of a refusal.
    pub(crate) fn audit_fields(&self) -> (&'static str, String, &'static str) {
        let (target, verb) = match self {
            Self::Start(start) => (
                start
                    .program
                    .as_ref()
                    .map_or_else(|| "site".to_owned(), |name| format!("device/{name}")),
                "start",
            ),
            Self::Stop { id } => (format!("run {id}"), "stop"),
            Self::Edit(edit) => (format!("run {}", edit.id), "edit"),
            Self::SetPaused { program, paused } => (
                format!("device/{program}"),
                if *paused { "pause" } else { "resume" },
            ),
            Self::Report(report) => (format!("run {}", report.id), "report"),
            Self::Delete { .. } => ("site".to_owned(), "delete"),
        };
        ("run", target, verb)
    }
}

fn wrong_state(record: &RunRecord, needed: Message) -> Rejection {
    Rejection::new(
        ErrorCode::RunStateConflict,
        msg!(run_in_wrong_state, record.id, record.state.as_str(), needed),
    )
}

impl RunRecords {
    pub(crate) fn authorize(
        &self,
        site: &SiteSpec,
        caller: &Identity<'_>,
        op: &RunOp,
    ) -> Result<(), Rejection> {
        let operate =
            |scope: Scope| caller.require(Permission::Operate, &AccessTarget::Scope(scope));
        let require_on = |id: u64, permission: Permission| {
            self.get(id).map_or(Ok(()), |record| {
                caller.require(permission, &record.access_target(&caller.name))
            })
        };

        caller.require(Permission::Operate, &AccessTarget::Anywhere)?;
        match op {
            RunOp::Start(RunStart {
                program: Some(program),
                ..
            })
            | RunOp::SetPaused { program, .. } => operate(Scope::Device(program.clone())),
            RunOp::Start(start) => start
                .segment
                .clone()
                .map_or(Ok(()), |segment| operate(Scope::Segment(segment))),
            RunOp::Stop { id } if self.is_stop_safe(site, *id) => Ok(()),
            RunOp::Stop { id }
            | RunOp::Edit(RunEdit { id, .. })
            | RunOp::Report(RunReport { id, .. }) => require_on(*id, Permission::Operate),
            RunOp::Delete { ids } => ids.iter().try_for_each(|id| {
                let is_own = self
                    .get(*id)
                    .is_some_and(|record| record.user == caller.name);
                let permission = if is_own {
                    Permission::Operate
                } else {
                    Permission::Configure
                };
                require_on(*id, permission)
            }),
        }
    }

    /// Returns whether stopping a run sets a safe value, which any operator may do.
    fn is_stop_safe(&self, site: &SiteSpec, id: u64) -> bool {
        let started = self
            .get(id)
            .filter(|record| record.state != RunState::Queued);
        let tag = started.and_then(|record| running_tag(site, record.program.as_ref()?));
        tag.is_some_and(|tag| {
            site.tag(&tag)
                .is_some_and(|(_, spec)| spec.is_safe(&Value::Bool(false)))
        })
    }

    fn require(&self, id: u64) -> Result<Arc<RunRecord>, Rejection> {
        self.get(id)
            .cloned()
            .ok_or_else(|| Rejection::new(ErrorCode::UnknownRun, msg!(unknown_run, id)))
    }

    fn report(
        &mut self,
        context: &Context,
        report: RunReport,
        actor: &str,
        audit: &mut AuditLog,
    ) -> Result<(), Rejection> {
        let record = self.require(report.id)?;
        if record.state.has_ended() {
            // A client learns only from this report that someone else has stopped its run.
            self.update(report.id, |record| {
                record.rows = record.rows.max(report.rows)
            });
            return Ok(());
        }

        if record.state != RunState::Running {
            return Err(wrong_state(&record, msg!(run_has_not_begun)));
        }
        let can_end_as = |state| {
            record.program.is_none()
                && matches!(state, RunState::Done | RunState::Stopped | RunState::Failed)
        };
        if !report.end.is_none_or(can_end_as) {
            return Err(Rejection::new(ErrorCode::BadRequest, msg!(invalid_run_end)));
        }

        let mut parameters = report.parameters;
        if let Some(device) = record
            .program
            .as_ref()
            .and_then(|program| context.site.devices.get(program))
        {
            for (name, parameter) in &mut parameters {
                parameter.unit = device
                    .tags
                    .get(name.as_str())
                    .map(|tag| tag.unit.clone())
                    .unwrap_or_default();
            }
        }
        // A stored parameter takes precedence over a reported one of the same name.
        parameters.extend(record.parameters.clone());
        parameters::check(&parameters)?;

        self.update(report.id, |record| {
            record.parameters = parameters;
            record.rows = record.rows.max(report.rows);
            if !report.warning.is_empty() {
                record.warning = report.warning;
            }
        });

        if let Some(deadline) = self.deadlines.get_mut(&report.id) {
            *deadline = context.time.saturating_add(CLIENT_SILENCE_MAX);
        }
        if let Some(state) = report.end {
            self.end(
                context,
                report.id,
                state,
                report.message.into(),
                (actor, ""),
                audit,
            );
        }

        Ok(())
    }
}

impl Machine {
    /// Checks that the site keeps records of runs.
    ///
    /// # Errors
    /// Fails below feature level 4.
    pub fn check_has_run_records(&self) -> Result<(), Rejection> {
        if self.feature_level < FeatureLevel::Four {
            return Err(Rejection::new(
                ErrorCode::LevelNeeded,
                msg!(run_records_need_level_4),
            ));
        }
        Ok(())
    }

    pub(crate) fn run_op(
        &mut self,
        op: RunOp,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.check_has_run_records()?;
        check_len("the actor", &origin.actor, ACTOR_LEN_MAX)?;
        check_len("the reason", &origin.reason, REASON_LEN_MAX)?;
        op.check()?;

        match op {
            RunOp::Start(start) => self.start_run(start, origin, effects)?,
            RunOp::Stop { id } => self.stop_run(id, origin, effects)?,
            RunOp::Edit(edit) => self.edit_run(edit, origin)?,
            RunOp::SetPaused { program, paused } => {
                self.set_queue_paused(&program, paused, origin, effects)?
            }
            RunOp::Report(report) => {
                self.run_records
                    .report(&self.context(), report, &origin.actor, &mut self.audit)?
            }
            RunOp::Delete { ids } => self.delete_runs(&ids, origin, effects)?,
        }

        Ok(Reply::Done)
    }

    fn start_run(
        &mut self,
        start: RunStart,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        if start.request_id == CommandId([0; 16]) {
            return Err(Rejection::new(
                ErrorCode::BadCommandId,
                msg!(command_id_is_zero),
            ));
        }

        let request_hash = Some(start.hash());
        match self.run_records.by_request(&start.request_id) {
            Some(stored) if stored.request_hash == request_hash => return Ok(()),
            Some(stored) => {
                return Err(Rejection::new(
                    ErrorCode::CommandIdReused,
                    msg!(run_key_reused, stored.id),
                ));
            }
            None => {}
        }

        let record = RunRecord {
            request_hash,
            program: start.program.clone(),
            label: start.label,
            parameters: start.parameters,
            user: origin.actor.clone(),
            reason: origin.reason.clone(),
            ..RunRecord::new(self.run_records.next_id(), start.request_id, self.time)
        };

        match start.program {
            Some(program) => self.request_program_run(&program, record, start.queue, effects),
            None => self.open_client_run(
                RunRecord {
                    segment: start.segment,
                    code: start.code,
                    ..record
                },
                effects,
            ),
        }
    }

    fn request_program_run(
        &mut self,
        program: &Name,
        record: RunRecord,
        may_wait: bool,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        let segment = Some(self.program_spec(program)?.segment.clone());
        let queue = self.run_records.queues.get(program);
        let is_busy =
            self.run_records
                .is_program_busy(&self.site, &self.runs, &self.setpoints, program);
        let must_wait = is_busy || (may_wait && queue.is_some_and(|queue| queue.pause.is_some()));
        let parameters = self.admit_run(program, &record)?;

        if must_wait {
            if !may_wait {
                return Err(Rejection::new(
                    ErrorCode::ProgramBusy,
                    msg!(program_busy, program),
                ));
            }
            if self.needs_selection_to_start(program) {
                return Err(Rejection::new(
                    ErrorCode::ProgramBusy,
                    msg!(selected_start_cannot_wait, program),
                ));
            }

            let queues = self.run_records.queues.values();
            let queued: usize = queues.map(|queue| queue.waiting.len()).sum();
            if queued >= QUEUED_RUNS_MAX {
                return Err(Rejection::new(
                    ErrorCode::TooLarge,
                    msg!(too_many_queued_runs, QUEUED_RUNS_MAX),
                ));
            }
        }

        let caller = self.caller.authenticated();
        let record = RunRecord {
            segment,
            parameters,
            caller,
            ..record
        };
        let id = record.id;

        audit_new_run(&self.context(), &record, &mut self.audit);
        self.add_run_record(record, effects);

        if must_wait {
            self.run_records.queue_mut(program).waiting.push(id);
            return Ok(());
        }

        // A user who starts the program again has dealt with the cause of the pause. Queued runs
        // still need a decision of their own.
        if self.run_records.queue_mut(program).waiting.is_empty() {
            self.end_pause(program, effects);
        }
        self.begin_run(program, id, effects);
        Ok(())
    }

    fn open_client_run(
        &mut self,
        record: RunRecord,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        if let Some(segment) = &record.segment
            && !self.site.segments.contains_key(segment)
        {
            return Err(Rejection::new(
                ErrorCode::UnknownScope,
                msg!(run_segment_unknown, segment),
            ));
        }
        if self.run_records.deadlines.len() >= CLIENT_RUNS_MAX {
            return Err(Rejection::new(
                ErrorCode::TooLarge,
                msg!(too_many_client_runs, CLIENT_RUNS_MAX),
            ));
        }

        self.run_records
            .deadlines
            .insert(record.id, self.time.saturating_add(CLIENT_SILENCE_MAX));
        audit_new_run(&self.context(), &record, &mut self.audit);
        self.add_run_record(
            RunRecord {
                state: RunState::Running,
                started: Some(self.time),
                ..record
            },
            effects,
        );

        Ok(())
    }

    fn stop_run(
        &mut self,
        id: u64,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        let record = self.run_records.require(id)?;
        let context = self.context();
        let by = (origin.actor.as_str(), origin.reason.as_str());
        match (&record.program, record.state) {
            (Some(program), RunState::Queued) => {
                self.check_control_of_queue(program, &origin.actor)?;
                self.run_records.end(
                    &context,
                    id,
                    RunState::Cancelled,
                    msg!(cancelled_by, origin.actor),
                    by,
                    &mut self.audit,
                );
            }
            (Some(program), RunState::Starting | RunState::Running) => {
                self.stop_program(program, origin, effects)?
            }
            _ => self.run_records.end(
                &context,
                id,
                RunState::Stopped,
                Message::default(),
                by,
                &mut self.audit,
            ),
        }

        Ok(())
    }

    fn edit_run(&mut self, edit: RunEdit, origin: &RequestOrigin) -> Result<(), Rejection> {
        let context = self.context();
        let record = self.run_records.require(edit.id)?;
        if let Some(expected) = edit.expected_revision
            && expected != record.revision
        {
            let message = msg!(run_edit_conflict, record.edited_by, record.id);
            return Err(Rejection::new(ErrorCode::RunStateConflict, message));
        }

        let mut edited = RunRecord {
            label: edit.label.unwrap_or_else(|| record.label.clone()),
            ..RunRecord::clone(&record)
        };
        if self.feature_level >= FeatureLevel::Five {
            edited.revision = record.revision.saturating_add(1);
            edited.edited_by.clone_from(&origin.actor);
        }

        let mut detail = msg!(run_edited);
        match &record.program {
            Some(program) if record.state == RunState::Queued => {
                self.check_control_of_queue(program, &origin.actor)?;
                if !edit.parameters.is_empty() {
                    edited.parameters.extend(edit.parameters);
                    edited.parameters =
                        self.admit_parameters(program, &edited.parameters, &origin.actor)?;
                    take_over_run(&context, &mut edited, &origin.actor);
                }
                if let Some(index) = (edit.position as usize).checked_sub(1) {
                    let waiting = &mut self.run_records.queue_mut(program).waiting;
                    waiting.retain(|id| *id != edit.id);
                    waiting.insert(index.min(waiting.len()), edit.id);
                    detail = msg!(run_moved, edit.position);
                }
            }
            _ if edit.position != 0 || !edit.parameters.is_empty() => {
                return Err(wrong_state(&record, msg!(only_label_can_change)));
            }
            _ => {}
        }

        let has_audited_changes =
            record_run_changes(&context, &record, &mut edited, origin, &mut self.audit);
        if has_audited_changes && edit.position == 0 {
            self.run_records.insert(edited);
            return Ok(());
        }

        let [before, after] = [&*record, &edited].map(|run| {
            format!(
                "{} {}",
                text::quoted(&run.label),
                parameters::describe(&run.parameters)
            )
        });

        let detail = msg!(run_event, edit.id, detail);
        let event = AuditEvent {
            actor: &origin.actor,
            action: "run",
            target: &record.audit_target(),
            detail,
            reason: &origin.reason,
        };
        self.audit
            .write_change(&context, event, before.trim_end(), after.trim_end());
        self.run_records.insert(edited);
        Ok(())
    }

    fn set_queue_paused(
        &mut self,
        program: &Name,
        paused: bool,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        self.program_spec(program)?;
        let context = self.context();
        let RequestOrigin { actor, reason, .. } = origin;
        if paused {
            let separator = if reason.is_empty() { "" } else { ": " };
            self.run_records.pause_queue(
                &context,
                program,
                joined!(msg!(queue_paused_by, actor), separator, reason),
                (actor, reason),
                &mut self.audit,
            );
            return Ok(());
        }

        self.check_control_of_queue(program, actor)?;

        // Otherwise the runs of a user who has lost access could never start.
        for id in self.run_records.queue_mut(program).waiting.clone() {
            if let Some(record) = self.run_record(id)
                && self.authorize_queued_run(program, record).is_err()
            {
                let mut record = RunRecord::clone(record);
                audit_run(
                    &context,
                    &record,
                    msg!(run_taken_over, record.user),
                    (actor, reason),
                    &mut self.audit,
                );
                take_over_run(&context, &mut record, actor);
                self.run_records.insert(record);
            }
        }

        self.write_audit(AuditEvent {
            actor,
            action: "run",
            target: &format!("device/{program}"),
            detail: msg!(queue_resumed),
            reason,
        });

        self.end_pause(program, effects);
        self.advance_queue(program, effects);
        Ok(())
    }

    /// Refuses a change of the queue while another user has control of the program.
    fn check_control_of_queue(&self, program: &Name, actor: &str) -> Result<(), Rejection> {
        let Some(tag) = running_tag(&self.site, program) else {
            return Ok(());
        };
        self.control_locks
            .check_write(&self.context(), &tag, &Value::Bool(true), actor)
            .map_err(|(code, message)| Rejection::new(code, message))
    }

    fn delete_runs(
        &mut self,
        ids: &[u64],
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        let mut records = ids.iter().filter_map(|id| self.run_record(*id));
        let unfinished = records.find(|record| !record.state.has_ended());
        if let Some(unfinished) = unfinished {
            return Err(wrong_state(unfinished, msg!(stop_run_first)));
        }

        for id in ids {
            if let Some(record) = self.run_records.remove(*id) {
                audit_run(
                    &self.context(),
                    &record,
                    msg!(run_deleted, text::quoted(&record.label)),
                    (&origin.actor, &origin.reason),
                    &mut self.audit,
                );
            }
        }

        self.update_runs_full_alarm(effects);
        Ok(())
    }
}

fn audit_new_run(context: &Context, record: &RunRecord, audit: &mut AuditLog) {
    let executor = record
        .program
        .as_ref()
        .map_or_else(|| msg!(run_by_client), |program| program.as_str().into());
    let separator = if record.parameters.is_empty() {
        ""
    } else {
        ": "
    };
    let parameters = format!("{separator}{}", parameters::describe(&record.parameters));

    audit_run(
        context,
        record,
        msg!(
            run_requested,
            text::quoted(&record.label),
            executor,
            parameters
        ),
        (&record.user, &record.reason),
        audit,
    );
}

/// Makes the caller of the current request responsible for a queued run.
fn take_over_run(context: &Context, record: &mut RunRecord, actor: &str) {
    actor.clone_into(&mut record.user);
    record.caller = context.caller.authenticated();
}
