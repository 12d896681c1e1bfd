//! Evaluates the computed tags of one segment, and maintains their windows and totals. The readings
//! and the time are passed in.
//!
//! A computed input of the same segment is evaluated first, so a chain of computed tags adds no
//! delay.

use super::integral::Total;
use super::window::{Point, SlidingWindow};
use labkeeper_expression::{Evaluation, Formula, Input, Inputs, Statistic, Window};
use labkeeper_model::site::{Limits, SiteSpec, TagSpec};
use labkeeper_model::{BadReason, Moment, Quality, TagPath, Timestamp, UncertainReason, Value};
use parking_lot::Mutex;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The delay before the history is read again for a window that is not full, in seconds. The
/// records of the previous owner may still be on their way from another node. The delay triples
/// each time, so a window that fills for a day causes ten queries.
const REFILL_DELAY_S: f64 = 2.0;

/// Supplies the tags that the segment does not compute itself.
pub(super) trait Sources {
    /// Returns the latest reading of a tag, and its timestamp.
    fn reading(&self, tag: &TagPath) -> Option<(Input, Timestamp)>;
    /// Returns whether the last good reading of a tag may still be correct, as after a lost
    /// response.
    fn has_last_good(&self, tag: &TagPath) -> bool;
}

/// The window over one input. Computed tags with the same poll interval share it.
pub(super) struct InputWindow {
    pub(super) tag: TagPath,
    pub(super) unit: String,
    pub(super) readings: SlidingWindow,
    /// Whether a query of the history is in progress.
    is_refilling: bool,
    /// The number of finished queries.
    refills: i32,
    next_refill: f64,
    /// When the last reading was first seen.
    last_seen: Option<Moment>,
}

pub(super) type SharedWindow = Arc<Mutex<InputWindow>>;
/// The windows by input, unit, length and poll interval.
pub(super) type Windows = BTreeMap<(TagPath, String, Duration, Duration), SharedWindow>;

pub(super) type SharedTotal = Arc<Mutex<Total>>;
/// The totals of integrals by tag and unit.
pub(super) type Totals = BTreeMap<(TagPath, String), SharedTotal>;

impl InputWindow {
    /// Ends a query of the history. The refilled window is used if it is more complete than the
    /// current one.
    pub(super) fn finish_refill(&mut self, mut refilled: SlidingWindow) {
        if let Some(last) = self.readings.last() {
            refilled.push(last);
            if refilled.coverage(last.time) > self.readings.coverage(last.time) {
                self.readings = refilled;
            }
            self.next_refill = last.time + REFILL_DELAY_S * 3.0_f64.powi(self.refills);
        }

        self.is_refilling = false;
        self.refills = self.refills.saturating_add(1);
    }

    /// Adds a good reading. Returns `true` if the caller must refill the window from the history.
    fn push(&mut self, point: Point, now: Option<Moment>) -> bool {
        if self.readings.last() != Some(point) {
            if let Some(now) = now
                && let Some(seen) = self.last_seen
            {
                let elapsed_s = now.saturating_since(seen).as_secs_f64();
                self.next_refill += self.readings.follow_time_step(point.time, elapsed_s);
            }
            self.last_seen = now;
        }

        self.readings.push(point);
        let must_refill = !self.is_refilling
            && point.time >= self.next_refill
            && self.readings.statistics(point.time).is_err();
        if must_refill {
            self.is_refilling = true;
        }
        must_refill
    }
}

/// The result of one computed tag.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    pub(super) evaluation: Evaluation,
    /// The age of the oldest input that the value depends on.
    pub(super) input_age: Duration,
    /// Whether the tag's last good value may still be correct. That holds while it holds for all
    /// inputs.
    pub(super) keeps_last_good: bool,
}

impl Outcome {
    fn invalid(reason: String) -> Self {
        let evaluation = Evaluation {
            value: None,
            quality: Quality::Bad(BadReason::Configuration),
            reason: Some(reason),
        };
        Self {
            evaluation,
            input_age: Duration::ZERO,
            keeps_last_good: false,
        }
    }
}

/// Evaluations at one time. Each tag is evaluated at most once.
pub(super) struct Round<'a> {
    sources: &'a dyn Sources,
    now: Timestamp,
    /// The boot clock, with which the windows tell a correction of the time from a gap.
    pub(super) boot: Option<Moment>,
    /// Whether the windows take the readings. Between two polls they keep their last result.
    is_poll: bool,
    outcomes: BTreeMap<usize, Option<Outcome>>,
    /// The windows that the caller must refill, and then pass to [`InputWindow::finish_refill`].
    pub(super) refills: Vec<SharedWindow>,
    /// The totals for which the caller must call [`Total::resume`].
    pub(super) new_totals: Vec<(TagPath, SharedTotal)>,
}

impl<'a> Round<'a> {
    pub(super) const fn new(sources: &'a dyn Sources, now: Timestamp) -> Self {
        Self {
            sources,
            now,
            boot: None,
            is_poll: true,
            outcomes: BTreeMap::new(),
            refills: Vec::new(),
            new_totals: Vec::new(),
        }
    }

    pub(super) fn between_polls(sources: &'a dyn Sources, now: Timestamp) -> Self {
        Self {
            is_poll: false,
            ..Self::new(sources, now)
        }
    }
}

struct ComputedTag {
    path: TagPath,
    spec: TagSpec,
    poll: Duration,
    compiled: Result<Compiled, String>,
}

struct Compiled {
    formula: Formula,
    /// For each input of the formula, its index if this segment computes it.
    computed_inputs: Vec<Option<usize>>,
    /// One entry for each window of the formula.
    windows: Vec<SharedWindow>,
    /// The total, if the formula is an integral.
    total: Option<SharedTotal>,
}

/// The computed tags of one segment, indexed in the order of [`SiteSpec::computed_tags`].
pub(super) struct Evaluator {
    tags: Vec<ComputedTag>,
    pub(super) windows: Windows,
    pub(super) totals: Totals,
}

impl Evaluator {
    pub(super) fn new(site: &SiteSpec, segment: &str) -> Self {
        let mut evaluator = Self {
            tags: vec![],
            windows: BTreeMap::new(),
            totals: BTreeMap::new(),
        };
        evaluator.set_tags(site, segment);
        evaluator
    }

    /// Replaces the tags with those of a configuration. Unchanged windows are kept.
    pub(super) fn set_tags(&mut self, site: &SiteSpec, segment: &str) {
        let tags = site
            .computed_tags()
            .filter(|(path, ..)| path.segment() == segment)
            .map(|(path, device, spec)| ComputedTag {
                path,
                spec: spec.clone(),
                poll: device.poll_interval(spec),
                compiled: Err(String::new()),
            });
        self.tags = tags.collect();
        self.compile(site);
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &TagPath> {
        self.tags.iter().map(|tag| &tag.path)
    }

    /// Returns the tags that a tag needs from [`Sources`], directly or through other computed tags.
    /// They are sorted.
    pub(super) fn sources_of(&self, index: usize) -> Vec<TagPath> {
        let mut open = vec![index];
        let mut seen = BTreeSet::new();
        let mut sources = BTreeSet::new();
        while let Some(index) = open.pop() {
            let Ok(compiled) = &self.tags[index].compiled else {
                continue;
            };
            let is_new = seen.insert(index);
            if !is_new {
                continue;
            }

            for (tag, computed) in compiled
                .formula
                .tags()
                .iter()
                .zip(&compiled.computed_inputs)
            {
                match computed {
                    Some(index) => open.push(*index),
                    None => {
                        sources.insert(tag.clone());
                    }
                }
            }
        }

        sources.into_iter().collect()
    }

    /// Resolves the expressions in a site configuration, whose conditions or inputs may have
    /// changed. Unchanged windows are kept.
    pub(super) fn compile(&mut self, site: &SiteSpec) {
        let indexes: BTreeMap<TagPath, usize> = self.paths().cloned().zip(0..).collect();
        let mut previous = std::mem::take(&mut self.windows);
        let mut previous_totals = std::mem::take(&mut self.totals);

        for tag in &mut self.tags {
            let formula = match Formula::new(&tag.spec, site) {
                Ok(formula) => formula,
                Err(error) => {
                    tag.compiled = Err(error.message.into());
                    continue;
                }
            };

            let mut windows = vec![];
            for Window {
                tag: input, length, ..
            } in formula.windows()
            {
                let (unit, input_poll) = site
                    .tag(input)
                    .map(|(device, spec)| (spec.unit.clone(), device.poll_interval(spec)))
                    .unwrap_or_default();
                let poll = tag.poll.max(input_poll);
                let key = (input.clone(), unit.clone(), *length, poll);
                let kept = previous.remove(&key);

                let create = || {
                    let readings = SlidingWindow::new(*length, poll);
                    let window = InputWindow {
                        tag: input.clone(),
                        unit,
                        readings,
                        is_refilling: false,
                        refills: 0,
                        next_refill: 0.0,
                        last_seen: None,
                    };
                    Arc::new(Mutex::new(window))
                };
                let shared = self
                    .windows
                    .entry(key)
                    .or_insert_with(|| kept.unwrap_or_else(create));
                windows.push(Arc::clone(shared));
            }

            let computed_inputs = formula
                .tags()
                .iter()
                .map(|input| indexes.get(input).copied())
                .collect();

            let key = (tag.path.clone(), tag.spec.unit.clone());
            let total = formula
                .is_integral()
                .then(|| previous_totals.remove(&key).unwrap_or_default());
            if let Some(total) = &total {
                total.lock().set_poll(tag.poll);
                self.totals.insert(key, Arc::clone(total));
            }

            tag.compiled = Ok(Compiled {
                formula,
                computed_inputs,
                windows,
                total,
            });
        }
    }

    /// Returns the result of the tag with this index.
    pub(super) fn evaluate(&self, index: usize, round: &mut Round<'_>) -> Outcome {
        match round.outcomes.get(&index) {
            Some(Some(outcome)) => return outcome.clone(),
            // A cycle is possible only between a change of the site configuration and the reopening
            // of the segment.
            Some(None) => return Outcome::invalid("the tag depends on itself".into()),
            None => {}
        }

        // `None` marks an evaluation in progress, which reveals a cycle.
        round.outcomes.insert(index, None);
        let outcome = match &self.tags[index].compiled {
            Ok(compiled) => self.evaluate_compiled(&self.tags[index].path, compiled, round),
            Err(reason) => Outcome::invalid(reason.clone()),
        };
        round.outcomes.insert(index, Some(outcome.clone()));
        outcome
    }

    fn evaluate_compiled(
        &self,
        path: &TagPath,
        compiled: &Compiled,
        round: &mut Round<'_>,
    ) -> Outcome {
        let mut readings = Vec::with_capacity(compiled.computed_inputs.len());
        let mut keeps_last_good = true;
        for (tag, index) in compiled
            .formula
            .tags()
            .iter()
            .zip(&compiled.computed_inputs)
        {
            if let Some(index) = *index {
                let outcome = self.evaluate(index, round);
                let keeps = outcome.keeps_last_good;
                let input = as_input(outcome, &self.tags[index].spec);
                keeps_last_good &= input.quality == Quality::Good || keeps;
                readings.push(Some((input, round.now)));
            } else {
                let reading = round.sources.reading(tag);
                let is_good = reading
                    .as_ref()
                    .is_some_and(|(input, _)| input.quality == Quality::Good);
                keeps_last_good &= is_good || round.sources.has_last_good(tag);
                readings.push(reading);
            }
        }

        let snapshot = Snapshot {
            compiled,
            readings,
            is_poll: round.is_poll,
            input_age: Cell::new(Duration::ZERO),
        };

        // Every window gets its reading, also in a branch of `if` that is not taken.
        for (window, shared) in compiled.formula.windows().iter().zip(&compiled.windows) {
            let Some((input, time)) = snapshot.reading(&window.tag) else {
                continue;
            };
            let Some(value) = input.value.as_ref().and_then(Value::as_f64) else {
                continue;
            };
            let is_good = input.quality == Quality::Good && value.is_finite();
            if !round.is_poll || !is_good {
                continue;
            }

            let point = Point {
                time: seconds(*time),
                value,
            };
            let must_refill = shared.lock().push(point, round.boot);
            if must_refill {
                round.refills.push(Arc::clone(shared));
            }
        }

        let mut evaluation = compiled.formula.eval(&snapshot);
        let reset = compiled.formula.eval_reset(&snapshot);
        if let Some(total) = &compiled.total
            && let Some(reset) = reset
        {
            evaluation = integrate(path, total, evaluation, reset, round);
        }

        // A formula such as `1 / x` reverses the sides, so a bound says nothing about its result.
        if matches!(
            evaluation.quality,
            Quality::Bad(BadReason::OverRange | BadReason::UnderRange)
        ) {
            evaluation.quality = Quality::Bad(BadReason::NoValue);
        }

        keeps_last_good &=
            evaluation.value.is_none() && evaluation.quality != Quality::Bad(BadReason::NoValue);
        Outcome {
            evaluation,
            input_age: snapshot.input_age.get(),
            keeps_last_good,
        }
    }
}

/// Adds the rate of an integral to its total, and returns the total with the rate's quality. A
/// total with an omission is uncertain.
fn integrate(
    path: &TagPath,
    shared: &SharedTotal,
    rate: Evaluation,
    reset: Evaluation,
    round: &mut Round<'_>,
) -> Evaluation {
    let mut total = shared.lock();
    if round.is_poll
        && let Some(per_second) = rate.value.as_ref().and_then(Value::as_f64)
    {
        if rate.quality == Quality::Good && reset.as_bool().is_some() {
            let time = round.boot.map_or(seconds(round.now), |boot| {
                boot.saturating_since(Moment::default()).as_secs_f64()
            });
            total.add(per_second, time, round.now);
        }
        if !total.is_requested {
            total.is_requested = true;
            round.new_totals.push((path.clone(), Arc::clone(shared)));
        }
    }

    match reset.as_bool() {
        Some(true) if round.is_poll => total.reset(),
        Some(_) => {}
        None => return reset,
    }

    match total.value() {
        _ if rate.value.is_none() => rate,
        Some(sum) if total.omission.is_some() => Evaluation {
            value: Some(Value::F64(sum)),
            quality: Quality::Uncertain(UncertainReason::Source),
            reason: total.omission.clone(),
        },
        Some(sum) => Evaluation {
            value: Some(Value::F64(sum)),
            ..rate
        },
        None => {
            let reason = "the previous total is being read from the history".to_owned();
            Evaluation {
                value: None,
                quality: Quality::Bad(BadReason::NotYetRead),
                reason: Some(reason),
            }
        }
    }
}

fn seconds(time: Timestamp) -> f64 {
    time.0 as f64 / 1e9
}

/// Returns the result of a computed tag as the input of another one. The tag's `valid` range
/// applies, as it does in the bus.
fn as_input(outcome: Outcome, spec: &TagSpec) -> Input {
    let Evaluation { value, quality, .. } = outcome.evaluation;
    let number = value.as_ref().and_then(Value::as_f64);
    let is_outside = match (spec.valid, number) {
        (Some(Limits { min, max }), Some(number)) => number < min || number > max,
        _ => false,
    };

    let quality = if is_outside {
        Quality::Uncertain(UncertainReason::OutOfRange)
    } else {
        quality
    };
    let age = if value.is_some() {
        outcome.input_age
    } else {
        Duration::MAX
    };
    Input {
        value,
        unit: spec.unit.clone(),
        quality,
        age,
    }
}

/// The inputs of one evaluation.
struct Snapshot<'a> {
    compiled: &'a Compiled,
    is_poll: bool,
    /// One entry for each input of the formula.
    readings: Vec<Option<(Input, Timestamp)>>,
    /// The greatest age of the usable inputs that the evaluation has read.
    input_age: Cell<Duration>,
}

impl Snapshot<'_> {
    fn reading(&self, tag: &TagPath) -> Option<&(Input, Timestamp)> {
        self.readings
            .get(self.compiled.formula.tags().binary_search(tag).ok()?)?
            .as_ref()
    }
}

impl Inputs for Snapshot<'_> {
    fn input(&self, tag: &TagPath) -> Option<Input> {
        let (input, _) = self.reading(tag)?;
        if matches!(
            input.quality,
            Quality::Good | Quality::Uncertain(UncertainReason::OutOfRange)
        ) {
            self.input_age.set(self.input_age.get().max(input.age));
        }
        Some(input.clone())
    }

    fn window(&self, window: &Window) -> Result<f64, (BadReason, String)> {
        let found = self
            .compiled
            .formula
            .windows()
            .iter()
            .zip(&self.compiled.windows)
            .find(|(other, _)| *other == window);
        let (Some((_, shared)), Some((_, time))) = (found, self.reading(&window.tag)) else {
            return Err((
                BadReason::Configuration,
                format!("there is no window over {}", window.tag),
            ));
        };

        let state = shared.lock();
        let end = match state.readings.last() {
            Some(last) if !self.is_poll => last.time,
            _ => seconds(*time),
        };

        match (state.readings.statistics(end), window.statistic) {
            (Ok(statistics), Statistic::Mean) => Ok(statistics.mean()),
            (Ok(statistics), Statistic::Rate) => Ok(statistics.slope()),
            (Ok(statistics), Statistic::CounterRate) => Ok(statistics.counter_rate()),
            (Ok(statistics), Statistic::Min) => Ok(statistics.min),
            (Ok(statistics), Statistic::Max) => Ok(statistics.max),
            (Err(_), _) if state.refills == 0 && (state.is_refilling || !self.is_poll) => Err((
                BadReason::NotYetRead,
                format!(
                    "the window over {} is being read from the history",
                    window.tag
                ),
            )),
            (Err(coverage), _) => {
                let percent = (coverage * 100.0).floor();
                Err((
                    BadReason::NoValue,
                    format!(
                        "the window over {} is not full: {percent} % of it has good readings",
                        window.tag
                    ),
                ))
            }
        }
    }
}

#[cfg(test)]
#[path = "evaluator_tests.rs"]
mod tests;
