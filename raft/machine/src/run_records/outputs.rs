//! Decides which run may set an output (ADR 0100). All of this applies from feature level 6 on.
//!
//! ```text
//!              no other run needs it
//!   claimed ─┬───────────────────────────────────────► held, until the run ends
//!            ├─ it has the claimed value ────────────► shared, until the run ends
//!            ├─ the run holds and has sent nothing ──► awaited, until the next claim
//!            └─ otherwise ───────────────────────────► refused
//! ```
//!
//! A run claims an output before it sets it. The site never checks a command against the claims, so
//! they block no person and no trip. A run that waits holds nothing, so runs cannot deadlock.

use super::{RunRecords, RunState};
use crate::commands::kept::is_undelivered;
use crate::outage::Outages;
use crate::restores::RestoreRow;
use crate::runs::is_program;
use crate::state::Setpoints;
use crate::{CommandKind, FeatureLevel, Machine, Setpoint};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{CommandId, CommandState, Name, TagPath, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Stands for the command of a shared output, which the run has not sent.
const NO_COMMAND: CommandId = CommandId([0; 16]);

/// The outputs of one unfinished run. All of its tags were configured when they were added.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RunOutputs {
    /// The run that has started this one. It has a lower id.
    pub caller: Option<u64>,
    pub held: BTreeSet<TagPath>,
    /// The outputs whose values the run needs, although another run holds them.
    pub shared: BTreeSet<TagPath>,
    pub awaited: BTreeSet<TagPath>,
    /// The value that the run, or a run that it has started, has last given each output.
    pub values: BTreeMap<TagPath, Value>,
}

/// A request to hold all of these outputs, or none.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OutputClaim {
    pub tags: BTreeSet<TagPath>,
    /// The value that the run is about to set, if there is one tag.
    pub value: Option<Value>,
    pub is_cleanup: bool,
}

/// An output, and another run that needs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    pub tag: TagPath,
    pub run: u64,
}

/// The state of a claim that has been applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimState {
    Held,
    Shared,
    Awaited(Conflict),
    Refused(Conflict),
    /// The conflict has ended since, so the run must claim again.
    Outdated,
}

impl RunRecords {
    fn outputs_of(&self, run: u64) -> Option<&RunOutputs> {
        self.outputs.get(&run)
    }

    /// Hands the outputs of an ending run to its caller, whose next inner run may rely on them.
    pub(super) fn release_outputs(&mut self, run: u64) {
        let caller = self.with_callers(run).get(1).copied();
        let ended = self.outputs.remove(&run);

        if let Some((caller, mut ended)) = caller.zip(ended) {
            let outputs = self.outputs.entry(caller).or_default();
            outputs.held.append(&mut ended.held);
            outputs.values.append(&mut ended.values);
        }
    }

    /// Records that a program's run has started the run of this request.
    pub(crate) fn record_inner_run(
        &mut self,
        level: FeatureLevel,
        program: &Name,
        request: &CommandId,
    ) {
        let Some(caller) = self.run_with_outputs(level, program) else {
            return;
        };
        let inner = self.by_request(request).filter(|record| {
            record.program.is_some() && record.id > caller && !record.state.has_ended()
        });

        if let Some(id) = inner.map(|record| record.id) {
            self.outputs.entry(id).or_default().caller = Some(caller);
        }
    }

    fn run_with_outputs(&self, level: FeatureLevel, program: &Name) -> Option<u64> {
        let record = self.record_of_journal(program)?;
        (level >= FeatureLevel::Six).then_some(record.id)
    }

    /// The command for an unknown tag fails by itself.
    fn claimed_outputs(
        &self,
        site: &SiteSpec,
        outages: &Outages,
        program: &Name,
        claim: &OutputClaim,
    ) -> BTreeSet<TagPath> {
        let mut outputs = BTreeSet::new();
        for tag in &claim.tags {
            if is_output(site, program, tag) {
                outputs.insert(tag.clone());
            } else if claim.is_cleanup && !has_commanded(outages, program, tag.device()) {
                // The action of a cleanup has nothing to undo on such a device, and could change
                // any of its outputs.
                let held = self.outputs.values().flat_map(|run| &run.held);
                outputs.extend(held.filter(|held| held.device() == tag.device()).cloned());
            }
        }
        outputs
    }

    /// Returns a run, its caller, that run's caller, and so on, as far as they have not ended.
    fn with_callers(&self, run: u64) -> Vec<u64> {
        let caller_of = |inner: &u64| {
            let caller = self.outputs_of(*inner)?.caller?;
            let is_running = self.get(caller)?.state == RunState::Running;
            (is_running && caller < *inner).then_some(caller)
        };
        std::iter::successors(Some(run), caller_of).collect()
    }

    /// A run that has changed something must not wait, because it may have switched a heater on.
    /// Its callers would wait with it.
    fn may_wait(&self, outages: &Outages, run: u64) -> bool {
        self.with_callers(run).into_iter().all(|id| {
            let holds_nothing = self
                .outputs_of(id)
                .is_none_or(|outputs| outputs.held.is_empty());

            let program = self.get(id).and_then(|run| run.program.as_ref());
            let sent = program.and_then(|program| outages.programs.get(program));
            let has_sent_nothing =
                sent.is_none_or(|sent| sent.commands.values().all(|id| *id == NO_COMMAND));

            holds_nothing && has_sent_nothing
        })
    }

    fn find_conflict(
        &self,
        outages: &Outages,
        setpoints: &Setpoints,
        run: u64,
        tags: &BTreeSet<TagPath>,
        is_cleanup: bool,
    ) -> Option<Conflict> {
        let own_runs = self.with_callers(run);
        let holds = |id: &u64, tag: &TagPath| {
            self.outputs_of(*id)
                .is_some_and(|outputs| outputs.held.contains(tag))
        };
        let may_wait = !is_cleanup && self.may_wait(outages, run);

        let others = self.outputs.iter();
        for (id, other) in others.filter(|(id, _)| !own_runs.contains(id)) {
            let is_needed_by_other = |tag: &TagPath| {
                let is_held = other.held.contains(tag);

                // A run does not need a value that the holder has replaced.
                let present = setpoints.get(tag).map(|setpoint| &setpoint.value);
                let is_shared = other.shared.contains(tag) && other.values.get(tag) == present;
                if is_cleanup {
                    return is_held || is_shared;
                }

                // Two inner runs of one caller exclude each other too.
                if is_held {
                    return !holds(&run, tag);
                }
                if own_runs.iter().any(|id| holds(id, tag)) {
                    return false;
                }

                // Two waiting runs could otherwise wait for what the other one shares.
                let is_in_use = is_shared && other.awaited.is_empty();
                let is_promised = may_wait && *id < run && other.awaited.contains(tag);
                is_in_use || is_promised
            };

            if let Some(tag) = tags.iter().find(|tag| is_needed_by_other(tag)) {
                let tag = tag.clone();
                return Some(Conflict { tag, run: *id });
            }
        }
        None
    }
}

impl Machine {
    pub fn outputs_of_run(&self, run: u64) -> Option<&RunOutputs> {
        self.run_records.outputs_of(run)
    }

    /// Returns the unfinished runs that a run has started.
    pub fn inner_runs(&self, run: u64) -> impl Iterator<Item = u64> {
        let all = self.run_records.outputs.iter();
        all.filter(move |(_, outputs)| outputs.caller == Some(run))
            .map(|(id, _)| *id)
    }

    /// Returns the output for which a run waits.
    pub fn awaited_output(&self, run: u64) -> Option<Conflict> {
        let outputs = self.outputs_of_run(run)?;
        self.run_records
            .find_conflict(&self.outages, &self.setpoints, run, &outputs.awaited, false)
    }

    /// Returns an output for which a run would wait although it may not, because its inner run is
    /// queued behind a waiting run. The run itself may hold that output.
    pub fn output_before_inner_run(&self, run: u64) -> Option<Conflict> {
        let awaited = self.inner_runs(run).find_map(|inner| {
            let record = self.run_record(inner)?;
            let current = self.run_records.current_run(record.program.as_ref()?)?;
            self.awaited_output(current.id)
                .filter(|_| record.state == RunState::Queued)
        });
        awaited.filter(|_| !self.run_records.may_wait(&self.outages, run))
    }

    /// Returns the outputs to which someone else has given another value than a run or its callers
    /// have, each with the run's value and the present setpoint.
    pub fn changed_outputs(&self, run: u64) -> Vec<(&TagPath, &Value, &Setpoint)> {
        let mut seen = BTreeSet::new();
        let mut changed = Vec::new();

        for id in self.run_records.with_callers(run) {
            let Some((outputs, record)) = self.outputs_of_run(id).zip(self.run_record(id)) else {
                continue;
            };
            let own_name = match (&record.segment, &record.program) {
                (Some(segment), Some(program)) => format!("program {segment}/{program}"),
                _ => String::new(),
            };

            // A run that stops its own ramp has changed the setpoint itself.
            for (tag, value) in &outputs.values {
                if seen.insert(tag)
                    && let Some(setpoint) = self.setpoints.get(tag)
                    && setpoint.value != *value
                    && setpoint.actor != own_name
                    && !is_undelivered(setpoint.state)
                {
                    changed.push((tag, value, &**setpoint));
                }
            }
        }
        changed
    }

    pub fn claim_state(&self, program: &Name, claim: &OutputClaim) -> ClaimState {
        let Some(run) = self
            .run_records
            .run_with_outputs(self.feature_level, program)
        else {
            return ClaimState::Held;
        };
        let none = RunOutputs::default();
        let outputs = self.outputs_of_run(run).unwrap_or(&none);
        let tags = self
            .run_records
            .claimed_outputs(&self.site, &self.outages, program, claim);

        if tags.is_subset(&outputs.held) {
            return ClaimState::Held;
        }
        if tags.is_subset(&outputs.shared) && self.present_value(claim).is_some() {
            return ClaimState::Shared;
        }
        match self.run_records.find_conflict(
            &self.outages,
            &self.setpoints,
            run,
            &tags,
            claim.is_cleanup,
        ) {
            Some(conflict) if outputs.awaited.is_empty() => ClaimState::Refused(conflict),
            Some(conflict) => ClaimState::Awaited(conflict),
            None => ClaimState::Outdated,
        }
    }

    pub(crate) fn claim_outputs(&mut self, program: &Name, claim: &OutputClaim) {
        let Some(run) = self
            .run_records
            .run_with_outputs(self.feature_level, program)
        else {
            return;
        };
        let mut tags = self
            .run_records
            .claimed_outputs(&self.site, &self.outages, program, claim);
        let has_conflict = self
            .run_records
            .find_conflict(&self.outages, &self.setpoints, run, &tags, claim.is_cleanup)
            .is_some();
        let present_value = self.present_value(claim).filter(|_| has_conflict);
        let may_wait = self.run_records.may_wait(&self.outages, run);

        let outputs = self.run_records.outputs.entry(run).or_default();
        outputs.awaited.clear();

        if !has_conflict {
            outputs.shared.retain(|tag| !tags.contains(tag));
            outputs.held.append(&mut tags);
        } else if claim.is_cleanup {
            // Otherwise two cleanups at the same time would leave the output to each other.
            outputs.held.retain(|tag| !tags.contains(tag));
            outputs.shared.retain(|tag| !tags.contains(tag));
        } else if let Some((tag, value)) = present_value {
            outputs.shared.insert(tag.clone());
            outputs.values.insert(tag.clone(), value.clone());
            self.record_shared_output(program, tag, &value);
        } else if may_wait {
            outputs.awaited = tags;
        }
    }

    /// Records the value of a run's command, or those of its restore.
    pub(crate) fn record_output_values(
        &mut self,
        program: &Name,
        id: CommandId,
        equal_rows: &[RestoreRow],
    ) {
        let Some(run) = self
            .run_records
            .run_with_outputs(self.feature_level, program)
        else {
            return;
        };

        let mut values = Vec::new();
        if let Some(command) = self.commands.get(&id)
            && command.kind == CommandKind::Setpoint
            && let Some(value) = &command.accepted
        {
            values.push((command.tag.clone(), value.clone()));
        }

        let restored = self.find_restore(&id).map(|restore| &restore.request.rows);
        for row in restored.into_iter().flatten().chain(equal_rows) {
            if let Some(value) = accepted_value(&self.site, &row.tag, &row.value) {
                values.push((row.tag.clone(), value));
            }
        }
        values.retain(|(tag, _)| is_output(&self.site, program, tag));

        for id in self.run_records.with_callers(run) {
            let outputs = self.run_records.outputs.entry(id).or_default();
            for (tag, value) in &values {
                if id == run || outputs.values.contains_key(tag) {
                    outputs.values.insert(tag.clone(), value.clone());
                }
            }
        }
    }

    /// Returns the claimed output with its value, if it has that value or is on its way there.
    fn present_value(&self, claim: &OutputClaim) -> Option<(TagPath, Value)> {
        let tag = claim.tags.first().filter(|_| claim.tags.len() == 1)?;
        let value = accepted_value(&self.site, tag, claim.value.as_ref()?)?;
        let setpoint = self.setpoints.get(tag)?;

        let is_in_effect = matches!(
            setpoint.state,
            CommandState::Committed
                | CommandState::Dispatched
                | CommandState::Written
                | CommandState::Verified
        ) && !self.drifts.was_driven_safe(tag)
            && !self.is_position_lost(tag);
        (is_in_effect && setpoint.value == value).then(|| (tag.clone(), value))
    }

    /// Lets a trip or an outage pause the run, as if it had set the output itself.
    fn record_shared_output(&mut self, program: &Name, tag: TagPath, value: &Value) {
        let Some(journal) = self.runs.get(program) else {
            return;
        };
        let is_safe = self
            .site
            .tag(&tag)
            .is_some_and(|(_, spec)| spec.is_safe(value));

        let sent = self.outages.programs.entry(program.clone()).or_default();
        sent.run.clone_from(&journal.id);
        sent.commands.insert(tag.clone(), NO_COMMAND);
        sent.forced.remove(&tag);
        if is_safe {
            sent.needed.remove(&tag);
        } else {
            sent.needed.insert(tag);
        }
    }
}

fn has_commanded(outages: &Outages, program: &Name, device: &str) -> bool {
    outages.programs.get(program).is_some_and(|sent| {
        let mut commands = sent.commands.iter();
        commands.any(|(tag, id)| tag.device() == device && *id != NO_COMMAND)
    })
}

/// Another program resets its tag `running` itself.
fn is_output(site: &SiteSpec, program: &Name, tag: &TagPath) -> bool {
    let is_start = tag.tag() == "running"
        && Name::new(tag.device()).is_ok_and(|device| is_program(site, &device));
    let is_setpoint = site
        .tag(tag)
        .is_some_and(|(_, spec)| spec.access.is_writable() && spec.action.is_none());

    is_setpoint && !is_start && tag.device() != program.as_str()
}

fn accepted_value(site: &SiteSpec, tag: &TagPath, value: &Value) -> Option<Value> {
    let (_, spec) = site.tag(tag)?;
    spec.accept(value).ok()
}
