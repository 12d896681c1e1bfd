//! Evaluates the interlocks of one segment under one epoch, periodically and immediately before
//! each write.
//!
//! ```text
//!   inputs ──► requirement ──► Interlock (pure) ──► verdict ──► report, forced tags          every evaluation
//!                   └───────────────────┬────────────────────► may this value be written?   every write
//!   replicated state: latched, defeated ┘
//! ```
//!
//! A [`Monitor`] evaluates the readings in between. A violation wakes the interlock task, and is
//! collected at the next evaluation or write.
//!
//! The evaluation uses the readings available on this node, so it also works while there is no
//! leader. It is not a safety system.
//!
//! This module does not depend on buses.

use super::reconfigure::ChangedInputs;
use crate::telemetry::inputs::TagInputs;
use crate::telemetry::monitor::{Monitor, Violation};
use crate::telemetry::wakeup::Wakeup;
use labkeeper_drivers::bus::Restriction;
use labkeeper_expression::{Expression, Input, Inputs};
use labkeeper_host::clock;
use labkeeper_machine::Machine;
use labkeeper_machine::interlocks::Verdict as ReportedVerdict;
use labkeeper_model::site::{InterlockSpec, SiteSpec};
use labkeeper_model::{Epoch, Moment, Name, TagPath, Value};
use labkeeper_ownership::interlock::{
    Interlock, RecordedInterlock, Requirement, Verdict, block_reason, of_segment,
};
use labkeeper_raft::Cluster;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Evaluates the interlocks of one segment.
pub struct InterlockEvaluator {
    cluster: Cluster,
    epoch: Epoch,
    inputs: TagInputs,
    config: RwLock<Arc<Config>>,
    /// The number of corrections of the site time at the last evaluation.
    time_corrections: Mutex<u64>,
    wakeup: Arc<Wakeup>,
}

/// The evaluators of the segments that this node controls.
#[derive(Default)]
pub struct EvaluatorRegistry(Mutex<BTreeMap<String, Weak<InterlockEvaluator>>>);

impl EvaluatorRegistry {
    pub(super) fn insert(&self, segment: &str, evaluator: &Arc<InterlockEvaluator>) {
        let mut evaluators = self.0.lock();
        evaluators.retain(|_, evaluator| evaluator.strong_count() > 0);
        evaluators.insert(segment.to_owned(), Arc::downgrade(evaluator));
    }

    /// Returns whether a trip forces an output, although this node's replica does not have it yet.
    pub fn has_unrecorded_trip(&self, output: &TagPath) -> bool {
        let evaluator = self.0.lock().get(output.segment()).and_then(Weak::upgrade);
        let Some(evaluator) = evaluator else {
            return false;
        };

        evaluator.config().interlocks.iter().any(|interlock| {
            if !interlock.tags.contains(output) {
                return false;
            }
            let record = evaluator.recorded(&interlock.name);
            interlock.state.lock().forces_unrecorded(record)
        })
    }
}

/// The interlocks of one site configuration.
#[derive(Default)]
struct Config {
    site: Arc<SiteSpec>,
    interlocks: Vec<InterlockEntry>,
}

/// The reason why an interlock blocks a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocked {
    /// A message that names the interlock and the cause.
    pub reason: String,
    /// `false` while the interlock's verdict is still unknown, as it is right after a takeover or
    /// in the middle of a poll, and while its delay runs.
    pub is_known: bool,
}

/// What is about to be sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sending {
    /// A setpoint, a step of a ramp or the start of an action. It waits for a pending interlock.
    Command,
    /// Any write, such as that of a long setter or a running action. A refusal would end that work,
    /// so a pending interlock lets it pass.
    Write,
}

struct InterlockEntry {
    name: Name,
    tags: BTreeSet<TagPath>,
    /// The same tags in the configured order.
    ordered_tags: Vec<TagPath>,
    /// The parsed requirement, or the reason why it cannot be evaluated.
    require: Result<Expression, String>,
    /// The reason given while the requirement is false.
    not_met: String,
    max_age: Duration,
    /// `None` if the requirement cannot be evaluated.
    monitor: Option<Arc<Monitor>>,
    /// It outlives a configuration change that keeps the requirement.
    state: Arc<Mutex<Interlock>>,
    /// The inputs whose devices have restarted and not delivered them yet.
    awaited: Mutex<BTreeMap<TagPath, Grace>>,
}

/// The period in which an input may lack a reading, because its device has restarted.
#[derive(Clone, Copy)]
struct Grace {
    since: Moment,
    until: Moment,
}

impl InterlockEntry {
    /// Keeps an indeterminate requirement from tripping the interlock while the device of an input
    /// restarts.
    fn apply_grace(
        &self,
        requirement: &Requirement,
        state: &mut Interlock,
        record: RecordedInterlock,
    ) {
        if !matches!(requirement, Requirement::Indeterminate(_)) {
            return;
        }

        let latest_end = self.awaited.lock().values().map(|grace| grace.until).max();
        if let Some(until) = latest_end {
            state.await_inputs(until, record);
        }
    }

    /// Trips the interlock if a reading since the last call violated the requirement.
    fn handle_violation(&self, record: RecordedInterlock) {
        let mut state = self.state.lock();
        let Some(monitor) = &self.monitor else {
            return;
        };

        let requirement = match monitor.take_violation(clock::boot()) {
            Some(Violation::False) => Requirement::Violated(self.not_met.clone()),
            Some(Violation::Undecidable(reason)) => Requirement::Indeterminate(reason),
            None => return,
        };

        self.apply_grace(&requirement, &mut state, record);
        state.handle(requirement, record, clock::boot());
    }
}

/// The result of evaluating all interlocks.
#[derive(Debug, Default)]
pub struct InterlockEvaluation {
    /// The verdicts that must be reported, because the replicated state does not have them.
    pub changes: Vec<(Name, ReportedVerdict)>,
    /// The tags of each interlock that forces, in the configured order. A tag can repeat.
    pub tripped: Vec<(TagPath, Name)>,
    /// The tags of the interlocks that have no verdict yet.
    pub undecided: BTreeSet<TagPath>,
}

impl InterlockEvaluator {
    /// Creates the evaluator for a segment at the start of an epoch.
    pub fn new(
        cluster: Cluster,
        site: &Arc<SiteSpec>,
        segment: &str,
        epoch: Epoch,
        inputs: TagInputs,
    ) -> Self {
        let time_corrections = Mutex::new(cluster.read(Machine::time_corrections));
        let evaluator = Self {
            cluster,
            epoch,
            inputs,
            config: RwLock::default(),
            time_corrections,
            wakeup: Arc::default(),
        };

        evaluator.reconfigure(site, segment);
        evaluator
    }

    /// Changes to the interlocks of a new configuration. An interlock with the same requirement
    /// keeps its verdict. A new one is evaluated at once, so that it interrupts no command if it
    /// holds.
    pub fn reconfigure(&self, site: &Arc<SiteSpec>, segment: &str) {
        let old = self.config();
        let mut changed = ChangedInputs::new(&old.site, site);

        let mut interlocks = vec![];
        for (name, spec) in of_segment(site, segment) {
            let mut entry = InterlockEntry {
                name: name.clone(),
                tags: spec.tags.iter().cloned().collect(),
                ordered_tags: spec.tags.clone(),
                require: Expression::condition(&spec.require, site.as_ref())
                    .map_err(|error| error.to_string()),
                not_met: format!(
                    "its requirement is not met: {}",
                    Vec::from_iter(spec.require.split_whitespace()).join(" ")
                ),
                max_age: spec.max_age,
                monitor: None,
                state: Arc::new(Mutex::new(self.resumed_state(name, spec))),
                awaited: Mutex::default(),
            };

            let grace = Grace {
                since: clock::boot(),
                until: Interlock::grace_end(spec.max_age, clock::boot()),
            };
            let restarted = entry
                .require
                .iter()
                .flat_map(Expression::tags)
                .filter(|tag| changed.contains(tag));
            entry.awaited = Mutex::new(restarted.map(|tag| (tag, grace)).collect());

            let previous = old.interlocks.iter().find(|old| old.name == *name);
            self.start(&mut entry, spec, site, previous);
            interlocks.push(entry);
        }

        *self.config.write() = Arc::new(Config {
            site: Arc::clone(site),
            interlocks,
        });
    }

    /// Creates the state of an interlock, with the delay that the replicated state has counted.
    fn resumed_state(&self, name: &Name, spec: &InterlockSpec) -> Interlock {
        self.cluster
            .read(|machine| match machine.interlock(name.as_str()) {
                Some(view) => Interlock::resume(spec, view.state, clock::now(), clock::boot()),
                None => Interlock::new(spec, clock::boot()),
            })
    }

    /// Gives a new entry its monitor, and either the state of the `previous` entry or its first
    /// verdict.
    fn start(
        &self,
        entry: &mut InterlockEntry,
        spec: &InterlockSpec,
        site: &SiteSpec,
        previous: Option<&InterlockEntry>,
    ) {
        let record = self.recorded(&entry.name);
        // A verdict is valid only for the requirement that it was made for.
        let previous = previous.filter(|previous| previous.require == entry.require);
        entry.monitor = match previous {
            Some(previous)
                if previous.max_age == entry.max_age && entry.awaited.get_mut().is_empty() =>
            {
                previous.monitor.clone()
            }
            _ => self.connect_monitor(entry, spec, site),
        };

        if let Some(previous) = previous {
            // A monitor that is replaced does not get the rest of its poll.
            if let (Some(old), Some(new)) = (&previous.monitor, &entry.monitor)
                && !Arc::ptr_eq(old, new)
            {
                old.flush();
            }
            previous.handle_violation(record);

            for (tag, grace) in previous.awaited.lock().iter() {
                entry.awaited.get_mut().entry(tag.clone()).or_insert(*grace);
            }

            entry.state = Arc::clone(&previous.state);
            entry.state.lock().reconfigure(spec);
        } else {
            let requirement = self.evaluate(entry);
            entry
                .state
                .lock()
                .handle(requirement, record, clock::boot());
        }
    }

    /// Creates the monitor of an entry, and connects it to the readings. Returns `None` if the
    /// requirement cannot be evaluated.
    fn connect_monitor(
        &self,
        entry: &InterlockEntry,
        spec: &InterlockSpec,
        site: &SiteSpec,
    ) -> Option<Arc<Monitor>> {
        let requirement = entry.require.clone().ok()?;

        let monitor = Monitor::new(requirement, spec.max_age, site);
        self.inputs.connect(&monitor);
        monitor.set_wakeup(Some(&self.wakeup), clock::boot());
        Some(monitor)
    }

    fn config(&self) -> Arc<Config> {
        Arc::clone(&self.config.read())
    }

    /// Starts a grace for all inputs if the site time has been corrected. Samples from other
    /// segments look old until new ones arrive.
    fn await_inputs_after_time_correction(&self) {
        let corrections = self.cluster.read(Machine::time_corrections);
        let mut known = self.time_corrections.lock();
        if corrections <= *known {
            return;
        }
        *known = corrections;

        let config = self.config();
        let now = clock::boot();
        for interlock in &config.interlocks {
            let grace = Grace {
                since: now,
                until: Interlock::grace_end(interlock.max_age, now),
            };
            let inputs = interlock.require.iter().flat_map(Expression::tags);
            interlock
                .awaited
                .lock()
                .extend(inputs.map(|tag| (tag, grace)));
        }
    }

    /// Ends the grace of the inputs that have had a good reading since their restart.
    fn update_awaited(&self, interlock: &InterlockEntry) {
        interlock.awaited.lock().retain(|tag, grace| {
            let now = clock::boot();
            if now >= grace.until {
                return false;
            }

            let last_good = self.inputs.last_good(tag);
            last_good.is_none_or(|(_, age)| age >= now.saturating_since(grace.since))
        });
    }

    /// Returns whether the segment has no interlocks.
    pub fn is_empty(&self) -> bool {
        self.config().interlocks.is_empty()
    }

    /// Waits until an interlock may have tripped. Call [`Self::evaluate_all`] then. Cancel safe.
    pub async fn violated(&self) {
        self.wakeup.wait().await;
    }

    /// Evaluates every interlock.
    pub fn evaluate_all(&self) -> InterlockEvaluation {
        let mut evaluation = InterlockEvaluation::default();
        let config = self.config();
        for interlock in &config.interlocks {
            let requirement = self.evaluate_settled(interlock);
            let record = self.recorded(&interlock.name);
            interlock.handle_violation(record);

            // A newer configuration may have renamed an input. The next evaluation uses that
            // configuration.
            let is_outdated = matches!(requirement, Some(Requirement::Indeterminate(_)))
                && !self
                    .cluster
                    .read(|machine| Arc::ptr_eq(machine.site(), &config.site));
            if !is_outdated && let Some(requirement) = requirement {
                self.update_verdict(interlock, requirement, record);
            }

            let state = interlock.state.lock();
            if let Some(monitor) = &interlock.monitor {
                // The periodic evaluation ends a delay, however often a noisy input changes.
                let can_trip = matches!(state.verdict(), Verdict::Unknown | Verdict::Healthy);
                monitor.set_wakeup(can_trip.then_some(&self.wakeup), clock::boot());
            }

            if state.differs_from(record)
                && let Some(verdict) = to_reported_verdict(state.verdict())
            {
                evaluation.changes.push((interlock.name.clone(), verdict));
            }
            if *state.verdict() == Verdict::Unknown && !state.forces(record) {
                evaluation.undecided.extend(interlock.tags.iter().cloned());
            }
            if state.forces(record) {
                for tag in &interlock.ordered_tags {
                    evaluation
                        .tripped
                        .push((tag.clone(), interlock.name.clone()));
                }
            }

            drop(state);
            self.update_awaited(interlock);
        }

        evaluation
    }

    fn update_verdict(
        &self,
        interlock: &InterlockEntry,
        requirement: Requirement,
        record: RecordedInterlock,
    ) {
        // The grace is for inputs that have not been read. A broken sensor has been.
        let is_tripped = matches!(interlock.state.lock().verdict(), Verdict::Tripped(_));
        let requirement = match requirement {
            Requirement::Indeterminate(reason) if !is_tripped && self.is_broken(interlock) => {
                Requirement::Violated(reason)
            }
            other => other,
        };

        let mut state = interlock.state.lock();
        interlock.apply_grace(&requirement, &mut state, record);
        state.handle(requirement, record, clock::boot());
    }

    /// Returns whether broken sensors alone make the requirement indeterminate.
    fn is_broken(&self, interlock: &InterlockEntry) -> bool {
        let Ok(expression) = &interlock.require else {
            return false;
        };

        // The evaluation comes last, because a redundant input may just have had its first reading.
        self.inputs
            .lack_only_broken(&expression.tags(), interlock.max_age)
            && matches!(self.evaluate(interlock), Requirement::Indeterminate(_))
    }

    /// Like [`Self::check_write`], but a command also waits for a pending interlock, and for an
    /// edit of its interlocks that is committed and has not reached this evaluator yet.
    pub fn check_command(&self, tag: &TagPath, value: &Value) -> Option<Blocked> {
        let Some(name) = self.edited_interlock(tag, value) else {
            return self.check(tag, value, Sending::Command);
        };

        Some(Blocked {
            reason: format!("interlock {name}: it has not been evaluated since it was edited"),
            is_known: false,
        })
    }

    fn edited_interlock(&self, tag: &TagPath, value: &Value) -> Option<Name> {
        let config = self.config();
        self.cluster.read(|machine| {
            if Arc::ptr_eq(machine.site(), &config.site) {
                return None;
            }

            let (_, spec) = machine.site().tag(tag)?;
            if spec.is_safe(value) || machine.accept_as_stop(tag, Some(value), "").is_some() {
                return None;
            }

            for (name, view) in machine.interlocks_of(tag) {
                if config.site.interlocks.get(name) != Some(view.spec) {
                    return Some(name.clone());
                }
            }
            None
        })
    }

    /// Returns why an interlock blocks writing `value` to `tag` right now, or `None` if no
    /// interlock does. The tag's safe value is never blocked.
    pub fn check_write(&self, tag: &TagPath, value: &Value) -> Option<Blocked> {
        self.check(tag, value, Sending::Write)
    }

    fn check(&self, tag: &TagPath, value: &Value, sending: Sending) -> Option<Blocked> {
        let config = self.config();
        let is_safe_value = config
            .site
            .tag(tag)
            .is_some_and(|(_, spec)| spec.is_safe(value));
        if is_safe_value {
            return None;
        }

        for interlock in &config.interlocks {
            if !interlock.tags.contains(tag) {
                continue;
            }

            let is_stop = self
                .cluster
                .read(|machine| machine.accept_as_stop(tag, Some(value), "").is_some());
            if !is_stop && let Some(blocked) = self.check_interlock(interlock, sending) {
                return Some(blocked);
            }
        }
        None
    }

    /// Returns why one interlock blocks writes to its tags right now, or `None` if it does not.
    fn check_interlock(&self, interlock: &InterlockEntry, sending: Sending) -> Option<Blocked> {
        let record = self.recorded(&interlock.name);
        let settled = self.evaluate_settled(interlock);
        let is_settled = settled.is_some();
        let requirement = settled.unwrap_or_else(|| self.evaluate(interlock));
        interlock.handle_violation(record);

        let mut state = interlock.state.lock();
        interlock.apply_grace(&requirement, &mut state, record);
        let reason = block_reason(state.verdict(), &requirement, record)?;

        let is_pending = state.is_pending(&requirement, record, clock::boot());
        if is_pending && sending == Sending::Write {
            return None;
        }

        let is_known = match state.verdict() {
            Verdict::Unknown => false,
            Verdict::Healthy => is_settled && !is_pending,
            Verdict::Pending(_) => !is_pending,
            Verdict::Tripped(_) => true,
        };
        Some(Blocked {
            reason: format!("interlock {}: {reason}", interlock.name),
            is_known,
        })
    }

    /// Returns whether an interlock forces a tag of the device, or has no verdict yet.
    pub(super) fn restriction(&self, device: &Name) -> Option<Restriction> {
        let mut restriction = None;
        for interlock in &self.config().interlocks {
            let Some(tag) = interlock
                .tags
                .iter()
                .find(|tag| tag.device() == device.as_str())
            else {
                continue;
            };

            let record = self.recorded(&interlock.name);
            let holds = self.evaluate(interlock) == Requirement::Holds;
            interlock.handle_violation(record);

            let state = interlock.state.lock();
            if state.forces(record) {
                return Some(Restriction::Protected(format!(
                    "the interlock {} forces {tag}",
                    interlock.name
                )));
            }

            // The verdict follows a violated requirement only at the next evaluation.
            let is_about_to_trip = *state.verdict() == Verdict::Healthy && !holds;
            if (*state.verdict() == Verdict::Unknown || is_about_to_trip) && !record.is_defeated {
                restriction = Some(Restriction::Undecided);
            }
        }

        restriction
    }

    /// Returns `None` if the requirement may have failed on a half-updated poll. The monitor
    /// decides that case.
    fn evaluate_settled(&self, interlock: &InterlockEntry) -> Option<Requirement> {
        let Some(monitor) = &interlock.monitor else {
            return Some(self.evaluate(interlock));
        };

        let version = monitor.settled_version();
        let requirement = self.evaluate(interlock);
        let is_settled = version.is_some() && version == monitor.settled_version();
        (is_settled || requirement == Requirement::Holds).then_some(requirement)
    }

    fn evaluate(&self, interlock: &InterlockEntry) -> Requirement {
        let expression = match &interlock.require {
            Ok(expression) => expression,
            Err(error) => return Requirement::Indeterminate(error.clone()),
        };

        let evaluated = expression.eval(&InputsWithMaxAge {
            inputs: &self.inputs,
            max_age: interlock.max_age,
        });
        self.await_inputs_after_time_correction();

        match evaluated.as_bool() {
            Some(true) => Requirement::Holds,
            Some(false) => Requirement::Violated(interlock.not_met.clone()),
            None => Requirement::Indeterminate(
                evaluated
                    .reason
                    .unwrap_or_else(|| "its requirement cannot be evaluated".into()),
            ),
        }
    }

    fn recorded(&self, interlock: &Name) -> RecordedInterlock {
        self.cluster
            .read(|machine| read_recorded(machine, interlock, self.epoch))
    }
}

/// Inputs whose last good readings stay valid for `max_age`.
struct InputsWithMaxAge<'a> {
    inputs: &'a TagInputs,
    max_age: Duration,
}

impl Inputs for InputsWithMaxAge<'_> {
    fn input(&self, tag: &TagPath) -> Option<Input> {
        self.inputs.input_with_max_age(tag, self.max_age)
    }
}

/// Converts a verdict for the replicated state. An unknown verdict is not reported.
fn to_reported_verdict(verdict: &Verdict) -> Option<ReportedVerdict> {
    match verdict {
        Verdict::Unknown => None,
        Verdict::Healthy => Some(ReportedVerdict::Healthy),
        Verdict::Pending(reason) => Some(ReportedVerdict::Pending {
            reason: reason.clone(),
        }),
        Verdict::Tripped(reason) => Some(ReportedVerdict::Tripped {
            reason: reason.clone(),
        }),
    }
}

/// Reads an interlock from the replicated state. A verdict from another epoch is ignored.
fn read_recorded(machine: &Machine, interlock: &Name, epoch: Epoch) -> RecordedInterlock {
    let Some(status) = machine.interlock(interlock.as_str()) else {
        return RecordedInterlock::default();
    };

    let state = &status.state;
    let is_own_epoch = status.is_current && state.epoch == epoch;
    let tripped = match &state.verdict {
        Some(verdict) if is_own_epoch => Some(matches!(verdict, ReportedVerdict::Tripped { .. })),
        _ => None,
    };

    RecordedInterlock {
        tripped,
        is_pending: is_own_epoch && matches!(state.verdict, Some(ReportedVerdict::Pending { .. })),
        is_latched: state.latched,
        is_defeated: state.defeat.is_some(),
    }
}
