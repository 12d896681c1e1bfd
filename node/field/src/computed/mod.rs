//! Computed tags at the owner of their segment. A computed device is an ordinary bus, whose driver
//! calls the calculator of this module.
//!
//! ```text
//!   own buses, relay ─► TagInputs ─► evaluator ─► bus ─► alarms, interlocks, history, latest samples
//!                                        │
//!   history ─► refill ───────────────► windows, totals
//! ```

mod changes;
mod evaluator;
mod integral;
mod previous_total;
mod refill;
mod window;

use crate::segment::context::OwnerContext;
use crate::segment::owner_alarms::OwnerAlarms;
use crate::telemetry::inputs::TagInputs;
use crate::telemetry::raw_readings::{RawReadings, SharedReadings};
use crate::telemetry::readers::evaluated_inputs;
use changes::InputChanges;
use evaluator::{Evaluator, InputWindow, Outcome, Round, SharedWindow, Sources, Totals, Windows};
use labkeeper_drivers::computed::Calculator;
use labkeeper_drivers::driver::Reading;
use labkeeper_expression::{Evaluation, Formula, Input};
use labkeeper_history::query::QueryContext;
use labkeeper_history::series::Series;
use labkeeper_host::clock;
use labkeeper_host::task::{spawn, spawn_blocking};
use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::state::TakeoverCause;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Name, Quality, SystemAlarm, TagPath, Timestamp};
use labkeeper_raft::Cluster;
use labkeeper_recorder::{QueryOptions, Recorder};
use parking_lot::{Mutex, MutexGuard};
use previous_total::PreviousTotals;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use tokio::sync::Semaphore;

/// The maximum number of samples that are read for one window. It allows for a day at 20 Hz, and
/// takes 35 MB during the query.
const REFILL_ROWS_MAX: usize = 2_000_000;
/// One thread of the process refills windows at a time, so that a takeover leaves the other cores
/// to control.
static REFILL_THREAD: Semaphore = Semaphore::const_new(1);
/// The latest windows and totals of each segment. Setting the time back starts a new epoch, and the
/// history cannot refill them then.
static LATEST_WINDOWS: Mutex<BTreeMap<String, (Windows, Totals)>> = Mutex::new(BTreeMap::new());

/// Returns the tags that a computed tag reads directly. Any other tag has none.
pub fn inputs_of(site: &SiteSpec, path: &TagPath) -> Vec<TagPath> {
    let computed = site
        .tag(path)
        .filter(|(_, tag)| tag.source.expression().is_some());
    computed
        .and_then(|(_, tag)| Formula::new(tag, site).ok())
        .map(|formula| formula.tags().to_vec())
        .unwrap_or_default()
}

/// Returns the segments whose history an owner of `segment` reads, to refill windows and to
/// continue totals.
pub(crate) fn history_needed_by(site: &SiteSpec, segment: &str) -> BTreeSet<String> {
    let evaluator = Evaluator::new(site, segment);
    let tags = evaluator
        .windows
        .keys()
        .map(|(tag, ..)| tag)
        .chain(evaluator.totals.keys().map(|(tag, _)| tag));
    tags.map(|tag| tag.segment().to_owned()).collect()
}

/// The calculator of one segment. It outlives restarts of the segment's buses.
pub(crate) struct SegmentCalculator {
    cluster: Cluster,
    recorder: Arc<Recorder>,
    inputs: TagInputs,
    previous_totals: PreviousTotals,
    state: Mutex<State>,
}

struct State {
    evaluator: Evaluator,
    /// The site configuration in which the expressions were resolved.
    compiled_in: Arc<SiteSpec>,
    /// For the tags of each device: the index in the evaluator, and the raw readings.
    devices: BTreeMap<String, Vec<(usize, Option<SharedReadings>)>>,
    /// For each device, the tags that are evaluated at each change, with their indexes in the
    /// device.
    followed: BTreeMap<String, BTreeMap<TagPath, (usize, InputChanges)>>,
}

impl State {
    /// Completes the change to a configuration that the evaluator has compiled.
    fn follow_inputs(&mut self, site: &Arc<SiteSpec>, inputs: &TagInputs) {
        let old = std::mem::replace(&mut self.compiled_in, Arc::clone(site));
        let mut previous: BTreeMap<_, _> = std::mem::take(&mut self.followed)
            .into_values()
            .flatten()
            .collect();

        let paths: Vec<&TagPath> = self.evaluator.paths().collect();
        let Some(first) = paths.first() else { return };

        let mut latest = LATEST_WINDOWS.lock();
        latest.retain(|segment, _| site.segments.contains_key(segment.as_str()));
        latest.insert(
            first.segment().to_owned(),
            (
                self.evaluator.windows.clone(),
                self.evaluator.totals.clone(),
            ),
        );
        drop(latest);

        let evaluated: BTreeSet<TagPath> = evaluated_inputs(site)
            .into_iter()
            .map(|(_, tag)| tag)
            .collect();
        for (tag, (index, _)) in self
            .devices
            .values()
            .flat_map(|tags| tags.iter().enumerate())
        {
            let path = paths[*index];
            if evaluated.contains(path) && site.tag(path).is_some_and(|(_, spec)| !spec.on_request)
            {
                let previous = previous.remove(path).map(|(_, changes)| changes);
                let changes = InputChanges::follow(
                    self.evaluator.sources_of(*index),
                    inputs,
                    site,
                    previous,
                    &old,
                );
                self.followed
                    .entry(path.device().to_owned())
                    .or_default()
                    .insert(path.clone(), (tag, changes));
            }
        }
    }

    fn index_tags(&mut self, raw_readings: &RawReadings) {
        self.devices.clear();
        for (index, path) in self.evaluator.paths().enumerate() {
            self.devices
                .entry(path.device().to_owned())
                .or_default()
                .push((index, raw_readings.tag(path)));
        }
    }
}

impl SegmentCalculator {
    /// Creates the calculator of a segment whose buses store their readings in `raw_readings`.
    pub(crate) fn new(
        context: &OwnerContext,
        site: &Arc<SiteSpec>,
        segment: &str,
        raw_readings: &Arc<RawReadings>,
    ) -> Arc<Self> {
        let mut state = State {
            evaluator: Evaluator::new(site, segment),
            compiled_in: Arc::clone(site),
            devices: BTreeMap::new(),
            followed: BTreeMap::new(),
        };

        if context
            .cluster
            .read(|machine| machine.has_kept_owner(segment))
        {
            (state.evaluator.windows, state.evaluator.totals) =
                LATEST_WINDOWS.lock().remove(segment).unwrap_or_default();
            state.evaluator.compile(site);
        }

        let had_owner = context.cluster.read(|machine| {
            let grant = machine
                .takeovers()
                .rfind(|takeover| takeover.segment == segment);
            let is_restored = machine.first_site_id() != machine.site_id();
            is_restored || grant.is_some_and(|grant| grant.cause != TakeoverCause::FirstOwner)
        });
        for total in state.evaluator.totals.values() {
            total.lock().expects_previous = had_owner;
        }

        state.index_tags(raw_readings);
        let inputs = TagInputs::new(
            context.me,
            context.cluster.clone(),
            context.latest.clone(),
            context.peers.clone(),
            Arc::clone(raw_readings),
        );
        state.follow_inputs(site, &inputs);

        let cluster = context.cluster.clone();
        let recorder = Arc::clone(&context.recorder);
        let previous_totals = PreviousTotals {
            me: context.me,
            cluster: cluster.clone(),
            recorder: Arc::clone(&recorder),
            latest: context.latest.clone(),
            peers: context.peers.clone(),
        };
        Arc::new(Self {
            cluster,
            recorder,
            inputs,
            previous_totals,
            state: Mutex::new(state),
        })
    }

    /// Changes to the computed tags of a new configuration, which `raw_readings` must already have.
    pub(crate) fn reconfigure(
        &self,
        site: &Arc<SiteSpec>,
        segment: &str,
        raw_readings: &RawReadings,
    ) {
        let mut state = self.state.lock();
        state.evaluator.set_tags(site, segment);
        state.index_tags(raw_readings);
        state.follow_inputs(site, &self.inputs);
    }

    /// Sets `system/total-incomplete/DEVICE`. An acknowledgement accepts the omissions in the
    /// alarm's text. Newer ones raise it again.
    pub(crate) fn update_total_alarm(&self, segment: &str, device: &Name, alarms: &OwnerAlarms) {
        let state = self.state.lock();
        let kind = SystemAlarm::TotalIncomplete;

        let totals = || {
            state
                .evaluator
                .totals
                .iter()
                .filter(|((tag, _), _)| tag.device() == device.as_str())
        };

        let omissions: Vec<String> = totals()
            .filter_map(|((tag, _), total)| {
                total
                    .lock()
                    .omission
                    .clone()
                    .map(|omission| format!("{tag}: {omission}"))
            })
            .collect();
        let text = (!omissions.is_empty()).then(|| omissions.join("; "));
        let incomplete = totals()
            .filter(|(_, total)| total.lock().omission.is_some())
            .map(|((tag, _), _)| tag.to_string());
        let report = SystemReport::of_text(kind.id(device), text).with_causes(incomplete);

        let (is_acknowledged, is_shown) = self.cluster.read(|machine| {
            (
                machine.is_owner_alarm_acknowledged(kind, device),
                machine.owner_alarm_change(segment, &report).is_none(),
            )
        });
        if is_acknowledged && is_shown {
            for (_, total) in totals() {
                total.lock().omission = None;
            }
        }

        // A new owner restores the totals one by one, and must not announce them again.
        let is_restored = totals().all(|(_, total)| total.lock().value().is_some());
        let is_recorded = || {
            self.cluster
                .read(|machine| machine.recorded_report(&report.alarm))
                .is_some_and(|recorded| recorded.causes.is_superset(&report.causes))
        };

        if is_acknowledged {
            alarms.set(kind, device, None);
        } else if is_restored || (report.active && !is_recorded()) {
            alarms.set_report(&report);
        }
    }

    /// Locks the state, with its expressions resolved in the current configuration.
    fn current_state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        let site = self.cluster.read(|machine| Arc::clone(machine.site()));
        if !Arc::ptr_eq(&site, &state.compiled_in) {
            state.evaluator.compile(&site);
            state.follow_inputs(&site, &self.inputs);
        }
        state
    }

    /// Refills windows in the background. It skips those that have been dropped in the meantime.
    fn start_refill(&self, windows: &[SharedWindow]) {
        let windows: Vec<_> = windows.iter().map(Arc::downgrade).collect();
        let cluster = self.cluster.clone();
        let recorder = Arc::clone(&self.recorder);

        spawn(async move {
            let _thread = REFILL_THREAD.acquire().await;
            let refill_all = move || {
                for window in windows.iter().filter_map(Weak::upgrade) {
                    refill_window(&window, &cluster, &recorder);
                }
            };
            if let Err(error) = spawn_blocking(refill_all).await {
                tracing::warn!(%error, "windows of computed tags were not refilled from the history");
            }
        });
    }
}

/// Reads the history of a window's tag. It blocks, but not while it holds the window's lock.
fn refill_window(shared: &Mutex<InputWindow>, cluster: &Cluster, recorder: &Recorder) {
    let state = shared.lock();
    let tag = state.tag.clone();
    let unit = state.unit.clone();
    let current = state.readings.last();
    let mut window = state.readings.emptied();
    drop(state);

    if let Some(current) = current {
        let (epoch, owner) = cluster.read(|machine| {
            let ownership = machine.ownership(tag.segment());
            (
                ownership.epoch,
                ownership
                    .owner
                    .map(|owner| machine.node_name(owner))
                    .unwrap_or_default(),
            )
        });

        let context = QueryContext {
            now_ms: clock::now().as_millis(),
            epoch,
            owner,
            ..QueryContext::default()
        };
        let [from_ms, to_ms] =
            [current.time - window.length(), current.time].map(|seconds| (seconds * 1e3) as i64);
        let options = QueryOptions {
            rows_max: REFILL_ROWS_MAX,
            interval_ms: 0,
        };

        match recorder.query(
            &Series::readings(tag.clone()),
            from_ms,
            to_ms,
            &context,
            options,
        ) {
            Ok(history) => refill::fill(&mut window, &history, &unit, current),
            Err(_) => {
                tracing::warn!(%tag, "a window has too many recorded samples to be refilled, so it fills from new readings")
            }
        }
    }

    shared.lock().finish_refill(window);
}

impl Sources for TagInputs {
    fn reading(&self, tag: &TagPath) -> Option<(Input, Timestamp)> {
        self.timed_input(tag)
    }

    fn has_last_good(&self, tag: &TagPath) -> bool {
        self.last_good(tag).is_some()
    }
}

impl Calculator for SegmentCalculator {
    fn take_changes(&self, device: &Name) -> (Vec<(usize, Reading)>, Vec<usize>) {
        let state = self.current_state();
        let now = clock::boot();
        let mut changes = vec![];
        let mut dropped = vec![];

        for (tag, inputs) in state
            .followed
            .get(device.as_str())
            .into_iter()
            .flat_map(BTreeMap::values)
        {
            let (index, Some(raw)) = &state.devices[device.as_str()][*tag] else {
                continue;
            };

            let (outcomes, is_incomplete) =
                inputs.evaluate(&state.evaluator, *index, &self.inputs, now);
            if is_incomplete {
                dropped.push(*tag);
            }
            let Some((_, newest)) = outcomes.last() else {
                continue;
            };

            let mut raw = raw.lock();
            raw.readings.set_input_age(newest.input_age);
            let mut shown = raw
                .readings
                .last
                .as_ref()
                .map(|last| (last.sample.value.clone(), last.sample.quality));
            for (at, outcome) in outcomes {
                let result = Some((outcome.evaluation.value.clone(), outcome.evaluation.quality));
                if result != shown {
                    shown = result;
                    changes.push((at, *tag, to_reading(outcome)));
                }
            }
        }

        changes.sort_by_key(|(at, ..)| *at);
        (
            changes
                .into_iter()
                .map(|(_, tag, reading)| (tag, reading))
                .collect(),
            dropped,
        )
    }

    fn evaluate(&self, device: &Name, tags: &[usize]) -> Vec<Reading> {
        let state = self.current_state();
        let State {
            evaluator, devices, ..
        } = &*state;
        let Some(device_tags) = devices.get(device.as_str()) else {
            return vec![];
        };

        let mut round = Round::new(&self.inputs, clock::now());
        round.boot = Some(clock::boot());
        let mut readings = Vec::with_capacity(tags.len());
        // The bus of a changed device may ask once more for its old tags. It discards the results.
        for (index, raw) in tags.iter().map_while(|tag| device_tags.get(*tag)) {
            let outcome = evaluator.evaluate(*index, &mut round);
            if let Some(raw) = raw {
                raw.lock().readings.set_input_age(outcome.input_age);
            }
            readings.push(to_reading(outcome));
        }

        for (tag, total) in &round.new_totals {
            spawn(
                self.previous_totals
                    .clone()
                    .resume(tag.clone(), Arc::downgrade(total)),
            );
        }
        if !round.refills.is_empty() {
            self.start_refill(&round.refills);
        }
        readings
    }
}

fn to_reading(
    Outcome {
        evaluation,
        keeps_last_good,
        ..
    }: Outcome,
) -> Reading {
    match evaluation {
        Evaluation {
            value: Some(value),
            quality: Quality::Good,
            ..
        } => Reading::Value(value),
        Evaluation {
            value,
            quality,
            reason,
        } => {
            let message = reason.unwrap_or_else(|| "an input is outside its valid range".into());
            Reading::Degraded {
                value,
                quality,
                message,
                keeps_last_good,
            }
        }
    }
}
