//! Tests a group's guarantees under arbitrary sequences of events, without spawning tasks.

use super::*;
use crate::backoff::Backoff;
use crate::spec::{ChildSpec, OnGiveUp, Restart};
use proptest::prelude::{
    Just, ProptestConfig, any, prop, prop_assert, prop_assert_eq, prop_oneof, proptest,
};
use proptest::strategy::Strategy as Generator;

const PERIOD: Duration = Duration::from_secs(60);

/// A group whose tasks are simulated as entries of a map. Every effect is checked.
struct Simulation {
    group: Group,
    now: Instant,
    /// The generation of every existing task.
    tasks: BTreeMap<Key, u64>,
    stuck: BTreeSet<Key>,
    spawned: u32,
}

fn spec(strategy: Strategy, intensity: u32) -> SupervisorSpec {
    SupervisorSpec {
        strategy,
        intensity,
        period: PERIOD,
        children: Vec::new(),
    }
}

fn child(restart: Restart, on_give_up: OnGiveUp, backoff: Option<Backoff>) -> ChildSpec {
    let second = Duration::from_secs(1);
    let worker = ChildSpec::worker("child", |_| async { Ok(()) });
    ChildSpec {
        restart,
        on_give_up,
        backoff,
        shutdown: second,
        hang_after: Some(3 * second),
        ..worker
    }
}

fn permanent() -> ChildSpec {
    child(Restart::Permanent, OnGiveUp::Escalate, None)
}

fn failed() -> Reason {
    Reason::Failed("on purpose".into())
}

impl Simulation {
    fn new(spec: SupervisorSpec, children: Vec<ChildSpec>) -> Self {
        let now = Instant::now();
        let spec = Arc::new(SupervisorSpec { children, ..spec });
        let (tasks, stuck) = Default::default();
        let mut sim = Self {
            group: Group::new(&spec, now),
            now,
            tasks,
            stuck,
            spawned: 0,
        };
        sim.apply_effects();
        sim
    }

    /// Executes the group's effects and checks them against the crate's guarantees.
    fn apply_effects(&mut self) -> Vec<Effect> {
        let mut effects = Vec::new();
        while let Some(effect) = self.group.next_effect() {
            match &effect {
                Effect::Spawn(key) => self.spawn(*key),
                Effect::Cancel(key) => self.check_cancel(*key),
                Effect::Abort(key) => assert!(
                    self.tasks.contains_key(key),
                    "{key} was aborted and has no task"
                ),
                Effect::Stuck(key) => drop(self.stuck.insert(*key).then_some(())),
                _ => {}
            }
            effects.push(effect);
        }
        effects
    }

    fn spawn(&mut self, key: Key) {
        let generation = self.group.members[&key].generation;
        assert_eq!(
            self.tasks.insert(key, generation),
            None,
            "a second incarnation of {key}"
        );
        self.spawned += 1;
        assert!(
            !self.group.is_shutting_down(),
            "{key} started while the supervisor is shutting down"
        );
        if self.group.strategy == Strategy::OneForOne {
            return;
        }
        // A child that blocks its thread delays only its dependents.
        let must_stop_first =
            |later: &Key| self.group.strategy == Strategy::OneForAll || !self.stuck.contains(later);
        let later = self
            .tasks
            .range(key + 1..)
            .find(|(later, _)| must_stop_first(later));
        assert_eq!(
            later, None,
            "{key} started before its dependents had stopped"
        );
        for (earlier, member) in self.group.members.range(..key) {
            let is_being_removed = matches!(member.after_stop, Some(AfterStop::Remove));
            let is_acceptable = is_being_removed
                || matches!(
                    member.phase,
                    Phase::Running | Phase::Done | Phase::Stopping { failure: None, .. }
                );
            assert!(
                is_acceptable,
                "{key} started while {earlier}, which it depends on, is {:?}",
                member.phase
            );
        }
    }

    fn check_cancel(&mut self, key: Key) {
        assert!(
            self.tasks.contains_key(&key),
            "{key} was asked to stop and has no task"
        );
        let is_being_removed =
            matches!(self.group.members[&key].after_stop, Some(AfterStop::Remove));
        let stops_alone = is_being_removed
            || self.group.strategy == Strategy::OneForOne && !self.group.is_shutting_down();
        let later = self
            .tasks
            .range(key + 1..)
            .find(|(later, _)| !self.stuck.contains(later));
        assert!(
            stops_alone || later.is_none(),
            "{key} was asked to stop before {later:?}"
        );
    }

    fn ready(&mut self, key: Key) {
        let generation = self.tasks.get(&key).copied().unwrap_or(0);
        self.group.ready(key, generation, self.now);
        self.apply_effects();
    }

    fn end(&mut self, key: Key, reason: Reason, jitter: f64) {
        let Some(generation) = self.tasks.remove(&key) else {
            return;
        };
        self.stuck.remove(&key);
        let may_affect_others = self.group.strategy != Strategy::OneForOne
            || self.group.is_shutting_down()
            || !self.group.is_settled();
        self.group.ended(key, generation, reason, self.now, jitter);
        let effects = self.apply_effects();
        let escalated = self.group.is_shutting_down();
        for effect in effects {
            let (Effect::Spawn(affected) | Effect::Cancel(affected) | Effect::Abort(affected)) =
                effect
            else {
                continue;
            };
            assert!(
                affected == key || may_affect_others || escalated,
                "the exit of {key} affected {affected}"
            );
        }
    }

    fn advance_time(&mut self, time: Duration) {
        self.now += time;
        self.group.tick(self.now, |_| None);
        self.apply_effects();
    }

    fn state(&self, key: Key) -> State {
        self.group.state(key).unwrap_or(State::Stopped)
    }
}

#[derive(Clone, Debug)]
enum Step {
    Ready(Key),
    End(Key, bool),
    Stale(Key),
    AdvanceTime(u64),
    Add(Restart, OnGiveUp),
    Stop(Key),
    Restart(Key),
    Quarantine(Key),
    Shutdown,
}

fn restart_types() -> impl Generator<Value = Restart> {
    prop_oneof![4 => Just(Restart::Permanent), 1 => Just(Restart::Transient), 1 => Just(Restart::Temporary)]
}

fn give_up_policies() -> impl Generator<Value = OnGiveUp> {
    prop_oneof![Just(OnGiveUp::Escalate), Just(OnGiveUp::Quarantine)]
}

fn steps() -> impl Generator<Value = Vec<Step>> {
    let key = || 0..6_u64;
    let step = prop_oneof![
        8 => key().prop_map(Step::Ready),
        6 => (key(), any::<bool>()).prop_map(|(key, abnormal)| Step::End(key, abnormal)),
        1 => key().prop_map(Step::Stale),
        4 => (0..4_000_u64).prop_map(Step::AdvanceTime),
        1 => (restart_types(), give_up_policies()).prop_map(|(restart, on_give_up)| Step::Add(restart, on_give_up)),
        1 => key().prop_map(Step::Stop),
        2 => key().prop_map(Step::Restart),
        2 => key().prop_map(Step::Quarantine),
        1 => Just(Step::Shutdown),
    ];
    prop::collection::vec(step, 0..80)
}

fn strategies() -> impl Generator<Value = Strategy> {
    prop_oneof![
        Just(Strategy::OneForOne),
        Just(Strategy::RestForOne),
        Just(Strategy::OneForAll)
    ]
}

impl Simulation {
    fn apply_step(&mut self, step: &Step) {
        match step {
            Step::Ready(key) => self.ready(*key),
            Step::End(key, abnormal) => self.end(
                *key,
                if *abnormal {
                    failed()
                } else {
                    Reason::Finished
                },
                1.0,
            ),
            Step::Stale(key) => {
                let generation = self
                    .group
                    .member(*key)
                    .map_or(0, |member| member.generation);
                self.group.ready(*key, generation.wrapping_sub(1), self.now);
                self.group
                    .ended(*key, generation.wrapping_sub(1), failed(), self.now, 1.0);
                assert!(
                    self.apply_effects().is_empty(),
                    "a stale report of {key} had an effect"
                );
            }
            Step::AdvanceTime(ms) => self.advance_time(Duration::from_millis(*ms)),
            Step::Add(restart, on_give_up) if !self.group.is_shutting_down() => {
                self.group.add(
                    SharedSpec::Added(Arc::new(child(*restart, *on_give_up, None))),
                    self.now,
                );
            }
            Step::Stop(key) if !self.group.is_shutting_down() => self.group.stop(*key, self.now),
            Step::Restart(key) if !self.group.is_shutting_down() => {
                self.group.restart(*key, self.now)
            }
            Step::Quarantine(key) if !self.group.is_shutting_down() => {
                self.group.quarantine(*key, "a person".into(), self.now)
            }
            Step::Shutdown => self.group.shutdown(self.now),
            Step::Add(..) | Step::Stop(_) | Step::Restart(_) | Step::Quarantine(_) => {}
        }
        self.apply_effects();
    }

    /// Drives the group to a steady state: stopping tasks exit, starts succeed, backoff delays
    /// elapse, and quarantined children are released.
    fn run_to_steady_state(&mut self) {
        for _ in 0..200 {
            for key in 0..self.group.next_key() {
                match self.state(key) {
                    State::Starting => self.ready(key),
                    State::Stopping => self.end(key, Reason::Killed, 1.0),
                    State::Quarantined { .. } if !self.group.is_shutting_down() => {
                        self.group.restart(key, self.now)
                    }
                    State::BackingOff { until } => {
                        self.now = self.now.max(until);
                        self.group.tick(self.now, |_| Some(self.now));
                    }
                    _ => {}
                }
                self.apply_effects();
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, ..ProptestConfig::default() })]

    #[test]
    fn any_event_sequence_keeps_the_order_and_reaches_a_steady_state(
        strategy in strategies(),
        children in prop::collection::vec((restart_types(), give_up_policies(), any::<bool>()), 1..5),
        steps in steps(),
    ) {
        let backoff = Backoff { min: Duration::from_millis(100), max: Duration::from_secs(1), stable: PERIOD };
        let children =
            children.into_iter().map(|(restart, on_give_up, has_backoff)| child(restart, on_give_up, has_backoff.then_some(backoff)));
        let mut sim = Simulation::new(spec(strategy, 3), children.collect());
        steps.iter().for_each(|step| sim.apply_step(step));
        sim.run_to_steady_state();
        for (key, member) in &sim.group.members {
            let is_steady = sim.group.is_shutting_down() || matches!(member.phase, Phase::Running | Phase::Done);
            prop_assert!(is_steady, "{key} is {:?} in the steady state", member.phase);
        }
        sim.group.shutdown(sim.now);
        sim.apply_effects();
        sim.run_to_steady_state();
        prop_assert!(sim.group.completed_shutdown().is_some(), "the supervisor did not shut down");
        prop_assert!(sim.tasks.keys().all(|key| sim.stuck.contains(key)), "tasks still running: {:?}", sim.tasks);
    }

    #[test]
    fn supervisor_gives_up_exactly_when_spec_validation_predicts_it(
        min_ms in 1_u64..500, factor in 1_u32..200, intensity in 0_u32..14, jitter in prop_oneof![Just(0.0), Just(1.0)],
    ) {
        let min = Duration::from_millis(min_ms);
        let backoff = Backoff { min, max: min * factor, stable: PERIOD };
        let failing = child(Restart::Permanent, OnGiveUp::Escalate, Some(backoff));
        let mut sim = Simulation::new(spec(Strategy::OneForOne, intensity), vec![failing]);
        // While the delays grow, the first period has the most failures. Ten more rounds at the
        // maximum delay cover the steady state.
        for _ in 0..20 {
            sim.end(0, failed(), jitter);
            if let State::BackingOff { until } = sim.state(0) {
                sim.advance_time(until - sim.now);
            }
        }
        let predicted = backoff.failures_within(PERIOD, jitter, intensity + 1) > intensity;
        prop_assert_eq!(sim.group.is_shutting_down(), predicted);
    }
}

#[test]
fn only_children_without_progress_are_aborted_as_hung() {
    let mut sim = Simulation::new(spec(Strategy::OneForOne, 9), vec![permanent(), permanent()]);
    sim.ready(0);
    sim.ready(1);
    let start = sim.now;
    let at = |ms| start + Duration::from_millis(ms);
    sim.now = at(3_000);
    sim.group
        .tick(sim.now, |key| (key == 1).then_some(at(2_500)));
    sim.apply_effects();
    assert_eq!(
        (sim.state(0), sim.state(1)),
        (State::Stopping, State::Running)
    );
    assert_eq!(
        sim.group.next_tick(),
        Some(at(4_000)),
        "the aborted child has one second to exit"
    );
    sim.end(0, Reason::Killed, 1.0);
    assert_eq!(sim.state(0), State::Starting, "a hang counts as a failure");
    assert_eq!(
        sim.group.next_tick(),
        Some(at(5_500)),
        "three seconds after the last progress"
    );
}

#[test]
fn backoff_resets_after_a_stable_run() {
    let backoff = Backoff {
        min: Duration::from_secs(1),
        max: Duration::from_secs(8),
        stable: Duration::from_secs(10),
    };
    let mut sim = Simulation::new(
        spec(Strategy::OneForOne, 9),
        vec![child(Restart::Permanent, OnGiveUp::Escalate, Some(backoff))],
    );
    let mut pause_after = |uptime_s: u64| {
        sim.ready(0);
        sim.now += Duration::from_secs(uptime_s);
        sim.end(0, failed(), 1.0);
        let State::BackingOff { until } = sim.state(0) else {
            panic!("it is {:?}", sim.state(0))
        };
        let pause = until - sim.now;
        sim.advance_time(pause);
        pause.as_secs()
    };
    assert_eq!(
        [
            pause_after(0),
            pause_after(9),
            pause_after(10),
            pause_after(0)
        ],
        [1, 2, 1, 2]
    );
}

#[test]
fn child_that_blocks_its_thread_never_gets_a_second_incarnation() {
    for strategy in [
        Strategy::OneForOne,
        Strategy::RestForOne,
        Strategy::OneForAll,
    ] {
        let mut sim = Simulation::new(spec(strategy, 9), vec![permanent(), permanent()]);
        sim.ready(0);
        sim.ready(1);
        sim.group.restart(0, sim.now);
        sim.apply_effects();
        sim.end(1, Reason::Stopped, 1.0);
        // The child has one second to stop, is aborted, and is still running one second later.
        sim.advance_time(Duration::from_secs(1));
        sim.advance_time(ABORT_GRACE);
        assert!(sim.stuck.contains(&0), "{strategy:?}");
        let spawned = sim.spawned;
        sim.advance_time(PERIOD);
        assert_eq!(
            (sim.state(0), sim.spawned),
            (State::Stopping, spawned),
            "{strategy:?}"
        );
        sim.end(0, Reason::Killed, 1.0);
        assert_eq!(
            sim.state(0),
            State::Starting,
            "{strategy:?}: the child restarts once its thread is unblocked"
        );
    }
}
