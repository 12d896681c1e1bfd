//! The run journals of Python programs: the current or last run of each program, with its steps.
//! The program interprets the steps.
//!
//! A journal has one writer. A process becomes the writer by increasing the stored attempt by one,
//! which is a compare-and-set. A delayed request of an earlier process is therefore rejected. A
//! step only moves forward, so a repeated or delayed append changes nothing.

use crate::cluster::time_correction::TimeStep;
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use crate::run_records::OutputClaim;
use crate::text::{ACTOR_LEN_MAX, DETAIL_LEN_MAX, check_len};
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::{PythonLink, SiteSpec};
use labkeeper_model::{ErrorCode, Name, TagPath, Timestamp, msg};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of steps in a run. It is enough for a sweep of 10,000 points with five steps
/// each.
pub const RUN_STEPS_MAX: usize = 50_000;
/// Maximum size of a run's steps. A typical step takes 300 to 500 bytes, so this limit is a little
/// above that of the steps.
pub const RUN_BYTES_MAX: usize = 24 << 20;
/// Maximum size of the steps of all runs. It keeps the journals near the size of a full command
/// table.
pub const ALL_RUNS_BYTES_MAX: usize = 4 * RUN_BYTES_MAX;
/// The memory that a step takes in addition to its texts.
const STEP_OVERHEAD_BYTES: usize = 200;
/// Maximum length of a result or a traceback. It fits 800 numbers, or 100 stack frames.
const RESULT_LEN_MAX: usize = 16 << 10;
/// Maximum length of the name of a step or of the code. It is twice the length of a text tag, which
/// shows the current step.
const NAME_LEN_MAX: usize = 500;
/// Maximum length of an id, a kind or a state. It fits several UUIDs.
const ID_LEN_MAX: usize = 128;

/// The runs, by the name of the program's device.
pub type Runs = BTreeMap<Name, Run>;

/// One step of a run. `RunStep` in `run.proto` describes the fields. The state machine sets the
/// three times.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunStep {
    pub number: u32,
    pub kind: String,
    pub name: String,
    pub state: String,
    pub result: String,
    pub replay: String,
    pub repeats: u64,
    pub wait_ms: Option<u64>,
    pub started: Timestamp,
    pub ended: Option<Timestamp>,
    pub deadline: Option<Timestamp>,
}

impl RunStep {
    /// Returns the size that counts towards the limits.
    pub fn bytes(&self) -> usize {
        STEP_OVERHEAD_BYTES
            + self.kind.len()
            + self.name.len()
            + self.state.len()
            + self.result.len()
            + self.replay.len()
    }

    fn has_ended(&self) -> bool {
        self.state != "running"
    }
}

/// The end of a run. The state machine sets its time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunEnd {
    pub state: String,
    pub message: String,
    pub traceback: String,
    pub time: Timestamp,
}

/// One run of a program.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Run {
    pub id: String,
    /// Increases with each new writer, also from one run to the next.
    pub attempt: u64,
    pub writer: String,
    /// The code with which the run started.
    pub code: String,
    pub started: Timestamp,
    /// Each step's number is its index.
    pub steps: Vec<Arc<RunStep>>,
    /// The sum of [`RunStep::bytes`].
    pub bytes: usize,
    /// Whether a step did not fit. All later steps are then ignored, so that the journal has no
    /// gaps. It is also set for a finished run whose steps were dropped.
    pub is_full: bool,
    pub end: Option<RunEnd>,
}

impl Run {
    /// Stores a step, unless the stored one is at least as advanced. The steps may then take up to
    /// `bytes_max`.
    fn store(&mut self, mut step: RunStep, now: Timestamp, bytes_max: usize) {
        let index = step.number as usize;
        let stored = self.steps.get(index);
        let is_stale = stored.is_some_and(|stored| {
            (stored.repeats, stored.has_ended()) >= (step.repeats, step.has_ended())
        });
        if self.is_full || is_stale {
            return;
        }

        let bytes = self
            .bytes
            .saturating_sub(stored.map_or(0, |stored| stored.bytes()))
            .saturating_add(step.bytes());
        if index >= RUN_STEPS_MAX || bytes > bytes_max {
            self.is_full = true;
            return;
        }

        step.started = stored.map_or(now, |stored| stored.started);
        step.ended = step.has_ended().then_some(now);
        step.deadline = match stored {
            Some(stored) if stored.repeats == step.repeats => stored.deadline,
            _ => step
                .wait_ms
                .map(|wait_ms| now.saturating_add(Duration::from_millis(wait_ms))),
        };

        self.bytes = bytes;
        match self.steps.get_mut(index) {
            Some(stored) => *stored = Arc::new(step),
            None => self.steps.push(Arc::new(step)),
        }
    }

    /// Gives each wait the time that it had left at `stopped`. A running process sees the extension
    /// in `wait_ms`, and needs no site time.
    pub(crate) fn extend_waits(&mut self, stopped: Timestamp, now: Timestamp) {
        for step in self
            .steps
            .iter_mut()
            .filter(|step| !step.has_ended())
            .map(Arc::make_mut)
        {
            let (Some(deadline), Some(wait_ms)) = (&mut step.deadline, &mut step.wait_ms) else {
                continue;
            };

            let left = deadline
                .saturating_since(stopped)
                .min(Duration::from_millis(*wait_ms));
            let extension = now.saturating_add(left).saturating_since(*deadline);
            *deadline = deadline.saturating_add(extension);
            *wait_ms =
                wait_ms.saturating_add(u64::try_from(extension.as_millis()).unwrap_or(u64::MAX));
        }
    }

    /// Keeps the time that is left of each wait when the site time is corrected. The steps' other
    /// times stay unchanged.
    pub(crate) fn correct_times(&mut self, correction: TimeStep) {
        for step in self.steps.iter_mut().filter(|step| !step.has_ended()) {
            if let Some(deadline) = &mut Arc::make_mut(step).deadline {
                correction.adjust_timer(deadline);
            }
        }
    }
}

/// A change to a run journal. `AppendRunRequest` in `run.proto` describes the fields.
#[derive(Clone, Debug, PartialEq)]
pub struct RunAppend {
    pub device: Name,
    pub run: String,
    pub attempt: u64,
    pub writer: String,
    pub code: String,
    pub step: Option<RunStep>,
    pub end: Option<RunEnd>,
    pub pause_if_forced: bool,
    pub claim: Option<OutputClaim>,
}

impl RunAppend {
    /// Checks the sizes of the request.
    pub fn check(&self) -> Result<(), Rejection> {
        check_len("the run id", &self.run, ID_LEN_MAX)?;
        check_len("the writer", &self.writer, ID_LEN_MAX)?;
        check_len("the code", &self.code, NAME_LEN_MAX)?;

        if let Some(step) = &self.step {
            check_len("a step's kind", &step.kind, ID_LEN_MAX)?;
            check_len("a step's state", &step.state, ID_LEN_MAX)?;
            check_len("a step's name", &step.name, NAME_LEN_MAX)?;
            check_len("a step's result", &step.result, RESULT_LEN_MAX)?;
            check_len("a step's replay data", &step.replay, 2 * RESULT_LEN_MAX)?;
        }

        let Some(end) = &self.end else { return Ok(()) };
        check_len("the run's state", &end.state, ID_LEN_MAX)?;
        check_len("the run's message", &end.message, DETAIL_LEN_MAX)?;
        check_len("the traceback", &end.traceback, RESULT_LEN_MAX)
    }
}

pub(crate) fn is_program(site: &SiteSpec, device: &Name) -> bool {
    site.devices
        .get(device)
        .and_then(|device| device.python.as_ref())
        .is_some_and(|python| python.link == PythonLink::None)
}

impl Machine {
    /// Returns whether a new configuration gives a program other code.
    pub fn changes_code_of(&self, program: &Name, new: &SiteSpec) -> bool {
        let [old_code, new_code] = [&**self.site(), new].map(|site| {
            let python = site.devices.get(program)?.python.as_ref()?;
            Some((&python.digest, &python.class))
        });
        old_code != new_code
    }

    /// Returns the current or last run of a program.
    pub fn program_run(&self, device: &Name) -> Option<&Run> {
        self.runs.get(device)
    }

    pub(crate) fn append_run(
        &mut self,
        mut append: RunAppend,
        actor: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        append.check()?;
        if self.feature_level < FeatureLevel::Three {
            return Err(Rejection::new(
                ErrorCode::LevelNeeded,
                msg!(runs_need_level_3),
            ));
        }
        if !is_program(&self.site, &append.device) {
            return Err(Rejection::new(
                ErrorCode::UnknownScope,
                msg!(not_a_program, append.device),
            ));
        }

        check_writer_and_order(&self.runs, &append)?;
        let stored = self.runs.get(&append.device);
        let is_new = stored.is_none_or(|run| run.id != append.run);
        if is_new {
            self.run_records
                .check_new_journal(&append.device, &append.run)?;
        }

        let device = append.device.clone();
        let pause_if_forced = append.pause_if_forced;
        let claim = append.claim.take();
        let new_end = store_append(&self.context(), &mut self.runs, append);

        if is_new {
            self.suspend_late_start(&device, effects);
            self.record_new_journal(&device, actor, effects);
        }
        if pause_if_forced && !is_new {
            self.pause_forced_run(&device, effects);
        }
        if let Some(claim) = claim {
            self.claim_outputs(&device, &claim);
        }
        if let Some(end) = new_end {
            self.record_journal_end(&device, &end, effects);
        }

        Ok(Reply::Done)
    }
}

/// Rejects an append from an earlier process, and a step that would leave a gap.
fn check_writer_and_order(runs: &Runs, append: &RunAppend) -> Result<(), Rejection> {
    let stored_attempt = runs.get(&append.device).map_or(0, |run| run.attempt);
    let same_run = runs.get(&append.device).filter(|run| run.id == append.run);
    let is_writer =
        same_run.is_some_and(|run| run.attempt == append.attempt && run.writer == append.writer);
    if !is_writer && stored_attempt.checked_add(1) != Some(append.attempt) {
        let message = msg!(stale_run_writer, append.device, stored_attempt);
        return Err(Rejection::new(ErrorCode::StaleRunWriter, message));
    }

    let (next, is_full) = same_run.map_or((0, false), |run| (run.steps.len(), run.is_full));
    if let Some(step) = &append.step
        && !is_full
        && step.number as usize > next
    {
        return Err(Rejection::new(
            ErrorCode::BadRequest,
            msg!(step_out_of_order, step.number, next),
        ));
    }

    Ok(())
}

/// Stores an append in its run's journal, which replaces that of another run. Returns the end
/// of the run, if this append has ended it.
fn store_append(context: &Context, runs: &mut Runs, append: RunAppend) -> Option<RunEnd> {
    let RunAppend {
        device,
        run: id,
        attempt,
        writer,
        code,
        step,
        end,
        ..
    } = append;
    let now = context.time;
    let stored = runs.remove(&device).filter(|run| run.id == id);

    let mut run = Run {
        attempt,
        writer,
        ..stored.unwrap_or_else(|| Run {
            id,
            code,
            started: now,
            ..Run::default()
        })
    };

    let was_open = run.end.is_none();
    if was_open {
        if let Some(step) = &step
            && !run.is_full
            && context.feature_level >= FeatureLevel::Four
        {
            drop_finished_journals(
                runs,
                run.bytes.saturating_add(step.bytes()).min(RUN_BYTES_MAX),
            );
        }

        let other_bytes: usize = runs.values().map(|other| other.bytes).sum();
        let bytes_max = RUN_BYTES_MAX.min(ALL_RUNS_BYTES_MAX.saturating_sub(other_bytes));
        if let Some(step) = step {
            run.store(step, now, bytes_max);
        }
        run.end = end.map(|end| RunEnd { time: now, ..end });
    }
    let new_end = if was_open { run.end.clone() } else { None };
    runs.insert(device, run);
    new_end
}

/// Drops the steps of finished runs, oldest first, until `needed_bytes` are free. Each run
/// keeps its outcome and its attempt.
fn drop_finished_journals(runs: &mut Runs, needed_bytes: usize) {
    loop {
        let used_bytes: usize = runs.values().map(|run| run.bytes).sum();
        if used_bytes.saturating_add(needed_bytes) <= ALL_RUNS_BYTES_MAX {
            return;
        }

        let finished = runs
            .values_mut()
            .filter(|run| run.end.is_some() && run.bytes > 0);
        let Some(oldest) = finished.min_by_key(|run| run.end.as_ref().map(|end| end.time)) else {
            return;
        };

        oldest.steps = Vec::new();
        oldest.bytes = 0;
        oldest.is_full = true;
    }
}

/// Fails the unfinished runs after a restore. The lost cluster may have executed steps that
/// their journals do not have.
pub(crate) fn fail_restored_runs(now: Timestamp, runs: &mut Runs) {
    let message = "the site was restored from an earlier state, so the run cannot be resumed; check its devices";
    let end = RunEnd {
        state: "failed".to_owned(),
        message: message.to_owned(),
        traceback: String::new(),
        time: now,
    };

    for run in runs.values_mut().filter(|run| run.end.is_none()) {
        run.end = Some(end.clone());
    }
}

pub(crate) fn running_tag(site: &SiteSpec, program: &Name) -> Option<TagPath> {
    Some(TagPath::new(
        &site.devices.get(program)?.segment,
        program,
        &Name::new("running").ok()?,
    ))
}
