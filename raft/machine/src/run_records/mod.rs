//! The records of runs, and the queue of each program (ADR 0083). All of this applies from feature
//! level 4 on.
//!
//! ```text
//!   queued ── the program is idle ──► starting ── it opens its run journal ──► running ── that journal ends ──► done, stopped or failed
//!      │                                 ├── its `running` command fails ──► failed
//!      └──────────── a stop ─────────────┴──► cancelled
//! ```
//!
//! A start through the tag `running`, and a run that a client executes itself, begin at `running`.
//! This file has the records and their table. `operation` executes the requests of users, and
//! `queue` follows the programs. `outputs` keeps two runs from using one output.
//! Rows are not part of the state.

mod changes;
mod operation;
mod outputs;
mod parameters;
mod queue;

pub use changes::RunChange;
pub use operation::{CLIENT_SILENCE_MAX, DELETED_RUNS_MAX, RunEdit, RunOp, RunReport, RunStart};
pub use outputs::{ClaimState, Conflict, OutputClaim, RunOutputs};
pub use parameters::{Parameter, Parameters};

use crate::Machine;
use crate::access::{AuthenticatedCaller, Authentication};
use crate::audit::{AuditEvent, AuditLog, SYSTEM_ACTOR};
use crate::cluster::time_correction::TimeStep;
use crate::context::Context;
use crate::reply::Effect;
use crate::text::DETAIL_LEN_MAX;
use labkeeper_model::access::AccessTarget;
use labkeeper_model::{CommandId, Message, Name, Scope, SystemAlarm, Timestamp, joined, msg};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of records. It is enough for ten years of 25 runs a day.
pub const RUN_RECORDS_MAX: usize = 100_000;
/// Maximum size of all records. A record with five parameters takes 650 bytes, so usual records
/// reach both limits together.
pub const RUN_RECORDS_BYTES_MAX: usize = 64 << 20;
/// The memory that a record takes in addition to its texts and parameters.
const RECORD_OVERHEAD_BYTES: usize = 250;
/// The share of either limit at which an alarm asks users to delete runs. It leaves a year at the
/// rate above.
const ALMOST_FULL_PERCENT: usize = 90;
/// How many programs that have started each other are followed to find the user.
const CALLERS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RunState {
    #[default]
    Queued,
    Starting,
    Running,
    Done,
    Failed,
    Stopped,
    /// The run has ended before it began.
    Cancelled,
}

impl RunState {
    pub const ALL: [Self; 7] = [
        Self::Queued,
        Self::Starting,
        Self::Running,
        Self::Done,
        Self::Failed,
        Self::Stopped,
        Self::Cancelled,
    ];

    /// Returns the stable name that clients see and snapshots store.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Queued => "queued",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Stopped => "stopped",
            Self::Cancelled => "cancelled",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.as_str() == text)
    }

    pub const fn has_ended(self) -> bool {
        !matches!(self, Self::Queued | Self::Starting | Self::Running)
    }
}

/// The record of one run. `RunRecord` in `run_record.proto` describes the fields.
#[derive(Clone, Debug, PartialEq)]
pub struct RunRecord {
    pub id: u64,
    /// For a program, it is also the id of the command that sets `running`, and the id of the
    /// run journal.
    pub request_id: CommandId,
    /// A hash of the original request, which identifies a retry after an edit. `None` for a start
    /// through the tag `running`.
    pub request_hash: Option<u64>,
    pub program: Option<Name>,
    pub segment: Option<Name>,
    pub label: String,
    pub parameters: Parameters,
    pub user: String,
    /// The credential under which a queued run will be authorized; `None` for an unauthenticated
    /// client.
    pub caller: Option<AuthenticatedCaller>,
    pub reason: String,
    pub code: String,
    pub state: RunState,
    pub message: Message,
    pub warning: String,
    pub requested: Timestamp,
    pub started: Option<Timestamp>,
    pub ended: Option<Timestamp>,
    pub rows: u64,
    pub changes: Vec<RunChange>,
    pub revision: u64,
    pub edited_by: String,
}

impl RunRecord {
    /// Creates a queued record without any description.
    pub fn new(id: u64, request_id: CommandId, requested: Timestamp) -> Self {
        Self {
            id,
            request_id,
            request_hash: None,
            program: None,
            segment: None,
            label: String::new(),
            parameters: Parameters::new(),
            user: String::new(),
            caller: None,
            reason: String::new(),
            code: String::new(),
            state: RunState::Queued,
            message: Message::default(),
            warning: String::new(),
            requested,
            started: None,
            ended: None,
            rows: 0,
            revision: 0,
            edited_by: String::new(),
            changes: Vec::new(),
        }
    }

    /// Returns the part of the site on which the named caller needs a permission in order to change
    /// the run.
    pub fn access_target(&self, caller: &str) -> AccessTarget {
        match (&self.program, &self.segment) {
            (Some(program), _) => AccessTarget::Scope(Scope::Device(program.clone())),
            (None, Some(segment)) => AccessTarget::Scope(Scope::Segment(segment.clone())),
            (None, None) if self.user == caller => AccessTarget::Anywhere,
            (None, None) => AccessTarget::Site,
        }
    }

    /// Returns the target of the run's audit entries, which decides the area whose operators may
    /// read them.
    fn audit_target(&self) -> String {
        match self.access_target(SYSTEM_ACTOR) {
            AccessTarget::Scope(scope) => scope.to_string(),
            AccessTarget::Anywhere | AccessTarget::Site => "site".to_owned(),
        }
    }

    fn bytes(&self) -> usize {
        let texts = [
            self.label.as_str(),
            &self.user,
            &self.reason,
            &self.code,
            self.message.as_stored(),
            &self.warning,
            &self.edited_by,
        ];

        RECORD_OVERHEAD_BYTES
            + texts.iter().map(|text| text.len()).sum::<usize>()
            + parameters::bytes(&self.parameters)
            + changes::bytes(&self.changes)
    }
}

/// The unfinished runs of one program.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunQueue {
    /// The run that is starting or running.
    pub current: Option<u64>,
    /// The queued runs, the next one first.
    pub waiting: Vec<u64>,
    /// Why no queued run starts; `None` unless the queue is paused.
    pub pause: Option<Message>,
    /// The latest `running = true` command that belongs to the current or last run. Only another
    /// command asks for a new run.
    pub last_start: Option<CommandId>,
}

/// All records, with the queues and the deadlines of the unfinished runs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RunRecords {
    records: BTreeMap<u64, Arc<RunRecord>>,
    /// The ids of the records that have a `request_hash`.
    by_request: BTreeMap<CommandId, u64>,
    /// The sum of [`RunRecord::bytes`].
    bytes: usize,
    last_id: u64,
    /// By the name of the program's device.
    pub queues: BTreeMap<Name, RunQueue>,
    /// When each unfinished run of a client fails, unless the client reports again.
    pub deadlines: BTreeMap<u64, Timestamp>,
    /// By the id of an unfinished run of a program.
    pub outputs: BTreeMap<u64, RunOutputs>,
}

impl RunRecords {
    /// Creates a table without queues and deadlines.
    pub fn new(last_id: u64, records: impl IntoIterator<Item = RunRecord>) -> Self {
        let mut table = Self {
            last_id,
            ..Self::default()
        };
        for record in records {
            table.insert(record);
        }
        table
    }

    /// Returns the records, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<RunRecord>> {
        self.records.values()
    }

    /// Returns the records with a lower id, newest first.
    pub fn before(&self, id: u64) -> impl Iterator<Item = &Arc<RunRecord>> {
        self.records.range(..id).rev().map(|(_, record)| record)
    }

    pub(crate) fn get(&self, id: u64) -> Option<&Arc<RunRecord>> {
        self.records.get(&id)
    }

    /// Returns the record that a request has created.
    pub fn by_request(&self, id: &CommandId) -> Option<&Arc<RunRecord>> {
        self.records.get(self.by_request.get(id)?)
    }

    pub fn len(&self) -> usize {
        self.records.len()
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the highest id that has been used or skipped.
    pub const fn last_id(&self) -> u64 {
        self.last_id
    }

    /// The id saturates after 2^64 runs, which takes half a million years at one per microsecond.
    const fn next_id(&self) -> u64 {
        self.last_id.saturating_add(1)
    }

    fn insert(&mut self, record: RunRecord) {
        self.remove(record.id);
        self.last_id = self.last_id.max(record.id);
        self.bytes = self.bytes.saturating_add(record.bytes());
        if record.request_hash.is_some() {
            self.by_request.insert(record.request_id, record.id);
        }
        self.records.insert(record.id, Arc::new(record));
    }

    fn remove(&mut self, id: u64) -> Option<Arc<RunRecord>> {
        let record = self.records.remove(&id)?;
        self.bytes = self.bytes.saturating_sub(record.bytes());
        if record.request_hash.is_some() {
            self.by_request.remove(&record.request_id);
        }
        Some(record)
    }

    fn update(&mut self, id: u64, change: impl FnOnce(&mut RunRecord)) {
        if let Some(mut record) = self.remove(id).map(Arc::unwrap_or_clone) {
            change(&mut record);
            self.insert(record);
        }
    }

    fn queue_mut(&mut self, program: &Name) -> &mut RunQueue {
        self.queues.entry(program.clone()).or_default()
    }

    /// Returns whether the records take more than this percentage of one of their limits.
    fn is_above(&self, percent: usize) -> bool {
        self.records.len() > RUN_RECORDS_MAX.saturating_mul(percent) / 100
            || self.bytes > (RUN_RECORDS_BYTES_MAX / 100).saturating_mul(percent)
    }

    pub(crate) fn next_timer(&self) -> Option<Timestamp> {
        self.deadlines.values().copied().min()
    }

    pub(crate) fn correct_times(&mut self, step: TimeStep) {
        for deadline in self.deadlines.values_mut() {
            step.adjust_timer(deadline);
        }
    }

    /// Stores a new record, and drops the oldest finished ones that are beyond the limits.
    fn add_and_evict(&mut self, context: &Context, record: RunRecord, audit: &mut AuditLog) {
        self.insert(record);

        while self.is_above(100) {
            let Some(oldest) = self.iter().find(|record| record.state.has_ended()).cloned() else {
                break;
            };
            self.remove(oldest.id);
            audit_run(
                context,
                &oldest,
                msg!(run_dropped),
                (SYSTEM_ACTOR, ""),
                audit,
            );
        }
    }

    /// Gives a run its final state, and takes it out of its queue. It does nothing if the run has
    /// already ended.
    fn end(
        &mut self,
        context: &Context,
        id: u64,
        state: RunState,
        message: Message,
        by: (&str, &str),
        audit: &mut AuditLog,
    ) {
        let Some(record) = self
            .get(id)
            .filter(|record| !record.state.has_ended())
            .cloned()
        else {
            return;
        };

        if let Some(program) = &record.program {
            let queue = self.queue_mut(program);
            queue.waiting.retain(|waiting| *waiting != id);
            if queue.current == Some(id) {
                queue.current = None;
            }
        }
        self.deadlines.remove(&id);
        self.release_outputs(id);

        let message = context.stored(message, DETAIL_LEN_MAX);
        let now = context.time;
        let separator = if message.as_stored().is_empty() {
            ""
        } else {
            ": "
        };
        audit_run(
            context,
            &record,
            joined!(state.as_str(), separator, message),
            by,
            audit,
        );

        self.update(id, |record| {
            record.state = state;
            record.message = message;
            record.ended = Some(now);
            record.caller = None;
        });
    }

    /// Fails the runs whose clients have stopped reporting.
    pub(crate) fn fire_timers(&mut self, context: &Context, audit: &mut AuditLog) {
        let due: Vec<u64> = self
            .deadlines
            .iter()
            .filter(|(_, deadline)| **deadline <= context.time)
            .map(|(id, _)| *id)
            .collect();

        for id in due {
            self.deadlines.remove(&id);
            self.end(
                context,
                id,
                RunState::Failed,
                msg!(run_client_lost),
                (SYSTEM_ACTOR, ""),
                audit,
            );
        }
    }

    /// Returns a program's current run, and the user who started it or the run that has called it.
    pub(crate) fn run_and_its_user(&self, device: &Name) -> Option<(u64, String)> {
        let run = self.current_run(device)?;

        let mut outermost = run;
        for _ in 0..CALLERS_MAX {
            let caller = outermost.caller.as_ref();
            if let Some(Authentication::Program(outer)) = caller.map(|it| &it.authentication)
                && let Some(outer) = self.current_run(outer)
                && outer.id < outermost.id
            {
                outermost = outer;
            } else {
                break;
            }
        }
        Some((run.id, outermost.user.clone()))
    }
}

impl Machine {
    pub const fn run_records(&self) -> &RunRecords {
        &self.run_records
    }

    pub fn run_record(&self, id: u64) -> Option<&Arc<RunRecord>> {
        self.run_records.get(id)
    }

    fn add_run_record(&mut self, record: RunRecord, effects: &mut Vec<Effect>) {
        self.run_records
            .add_and_evict(&self.context(), record, &mut self.audit);
        self.update_runs_full_alarm(effects);
    }

    fn update_runs_full_alarm(&mut self, effects: &mut Vec<Effect>) {
        let alarm = SystemAlarm::RunsFull.site_id();
        let is_almost_full = self.run_records.is_above(ALMOST_FULL_PERCENT);
        self.set_internal_alarm(
            &alarm,
            is_almost_full,
            SystemAlarm::RunsFull.priority(),
            msg!(runs_almost_full, ALMOST_FULL_PERCENT),
            effects,
        );
    }
}

fn audit_run(
    context: &Context,
    record: &RunRecord,
    event: Message,
    (actor, reason): (&str, &str),
    audit: &mut AuditLog,
) {
    let detail = msg!(run_event, record.id, event);
    let event = AuditEvent {
        actor,
        action: "run",
        target: &record.audit_target(),
        detail,
        reason,
    };
    audit.write(context, event);
}
