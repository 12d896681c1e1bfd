//! Tests which run may set an output. The runs follow the protocol of the Python package.

use super::*;
use labkeeper_machine::run_records::{ClaimState, Conflict, OutputClaim};
use std::collections::{BTreeMap, BTreeSet};

const PROGRAMS: [(&str, &str); 3] = [
    ("first", "program hall/first"),
    ("second", "program hall/second"),
    ("third", "program hall/third"),
];
const OUTPUTS: [&str; 3] = ["volts", "output", "gate"];
const VOLTS: usize = 0;
const OUTPUT: usize = 1;

fn output(number: usize) -> TagPath {
    TagPath::parse(&format!("hall/smu/{}", OUTPUTS[number])).expect("a path")
}

fn conflict(number: usize, run: u64) -> Conflict {
    let tag = output(number);
    Conflict { tag, run }
}

/// A site with three programs, which are given by their numbers.
struct Bench(Lab);

impl Bench {
    fn new() -> Self {
        let mut site = site(|_| ());
        let template = site.devices[&name("anneal")].clone();
        let named = |device: &str| DeviceSpec {
            address: PythonOptions::placeholder_address(&name(device)),
            ..template.clone()
        };

        for (program, _) in PROGRAMS {
            site.devices.insert(name(program), named(program));
        }
        let tags = OUTPUTS.map(|tag| (name(tag), template.tags["top"].clone()));
        let smu = DeviceSpec {
            tags: tags.into(),
            ..named("smu")
        };
        site.devices.insert(name("smu"), smu);

        let mut lab = Lab::at_level(FeatureLevel::Six);
        lab.configure(site);
        Self(lab)
    }

    fn new_id(&self) -> CommandId {
        CommandId((u128::from(self.0.machine.applied()) + 1).to_be_bytes())
    }

    fn run_of(&self, program: usize) -> Option<u64> {
        let record = self.0.machine.record_of_journal(&name(PROGRAMS[program].0));
        record.map(|record| record.id)
    }

    fn start(&mut self, program: usize, actor: &'static str) -> u64 {
        let start = RunStart {
            request_id: self.new_id(),
            program: Some(name(PROGRAMS[program].0)),
            parameters: Parameters::new(),
            ..request(1, false)
        };
        let journal = start.request_id.to_string();

        self.0.actor = actor;
        self.0.run(RunOp::Start(start)).expect("a run");
        self.append(program, Some(journal), |_| ());
        self.run_of(program).expect("a record")
    }

    fn append(&mut self, program: usize, new: Option<String>, fill: impl FnOnce(&mut RunAppend)) {
        let device = name(PROGRAMS[program].0);
        let stored = self.0.machine.program_run(&device).cloned();
        let stored = stored.unwrap_or_default();
        let mut append = RunAppend {
            device,
            run: new.unwrap_or(stored.id),
            attempt: stored.attempt + 1,
            writer: "w".into(),
            code: "v1".into(),
            step: None,
            end: None,
            pause_if_forced: false,
            claim: None,
        };

        fill(&mut append);
        self.0.actor = PROGRAMS[program].1;
        self.0
            .request(Operation::AppendRun(append))
            .expect("stored");
    }

    fn end(&mut self, program: usize) {
        let end = RunEnd {
            state: "done".into(),
            ..RunEnd::default()
        };
        self.append(program, None, |append| append.end = Some(end));
    }

    fn claim(&mut self, program: usize, claim: &OutputClaim) -> ClaimState {
        self.append(program, None, |append| append.claim = Some(claim.clone()));
        let device = name(PROGRAMS[program].0);
        self.0.machine.claim_state(&device, claim)
    }

    fn write(&mut self, actor: &'static str, tag: usize, value: f64) {
        let request = SetpointRequest {
            id: self.new_id(),
            tag: output(tag),
            value: Value::F64(value),
            expected_revision: None,
            deadline: self.0.now.saturating_add(MINUTE),
            ramp_per_s: None,
        };
        self.0.actor = actor;
        self.0.request(Operation::Setpoint(request)).expect("set");
    }

    fn claim_and_write(
        &mut self,
        program: usize,
        tag: usize,
        value: f64,
        is_cleanup: bool,
    ) -> ClaimState {
        let claim = OutputClaim {
            tags: [output(tag)].into(),
            value: Some(Value::F64(value)),
            is_cleanup,
        };

        let state = self.claim(program, &claim);
        if state == ClaimState::Held {
            self.write(PROGRAMS[program].1, tag, value);
        }
        state
    }

    fn set(&mut self, program: usize, tag: usize, value: f64) -> ClaimState {
        self.claim_and_write(program, tag, value, false)
    }

    fn clean_up(&mut self, program: usize, tag: usize) -> ClaimState {
        self.claim_and_write(program, tag, 0.0, true)
    }

    fn value(&self, tag: usize) -> f64 {
        let setpoint = self.0.machine.setpoint(&output(tag));
        setpoint
            .and_then(|setpoint| setpoint.value.as_f64())
            .unwrap_or(0.0)
    }
}

#[test]
fn queued_sweeps_take_turns_in_the_order_of_their_requests() {
    let mut bench = Bench::new();
    let [first, second, third] = [0, 1, 2].map(|program| bench.start(program, "ann"));
    assert_eq!(bench.set(0, OUTPUT, 1.0), ClaimState::Held);
    assert_eq!(bench.set(0, VOLTS, 5.0), ClaimState::Held);

    for program in [2, 1] {
        assert_eq!(bench.set(program, OUTPUT, 1.0), ClaimState::Shared);
        let awaited = ClaimState::Awaited(conflict(VOLTS, first));
        assert_eq!(bench.set(program, VOLTS, 1.0), awaited);
    }

    assert_eq!(bench.clean_up(0, VOLTS), ClaimState::Held);
    let skipped = ClaimState::Refused(conflict(OUTPUT, second));
    assert_eq!(bench.clean_up(0, OUTPUT), skipped);
    bench.end(0);

    let awaited = [second, third].map(|run| bench.0.machine.awaited_output(run));
    assert_eq!(awaited, [None, Some(conflict(VOLTS, second))]);
    assert_eq!(bench.set(1, VOLTS, 1.0), ClaimState::Held);
}

#[test]
fn run_that_has_sent_a_command_is_refused_instead_of_waiting() {
    let mut bench = Bench::new();
    let first = bench.start(0, "ann");
    bench.start(1, "ann");
    bench.set(0, VOLTS, 5.0);

    assert_eq!(bench.set(1, OUTPUT, 1.0), ClaimState::Held);
    let refused = ClaimState::Refused(conflict(VOLTS, first));
    assert_eq!(bench.set(1, VOLTS, 1.0), refused);
}

#[test]
fn person_is_not_blocked_and_the_run_learns_of_the_change() {
    let mut bench = Bench::new();
    let run = bench.start(0, "ann");
    bench.set(0, VOLTS, 5.0);

    bench.write("bob", VOLTS, 2.0);
    let changed = bench.0.machine.changed_outputs(run);
    assert_eq!(changed.len(), 1);
    assert_eq!(
        (changed[0].0, &*changed[0].2.actor),
        (&output(VOLTS), "bob")
    );

    bench.write("bob", VOLTS, 5.0);
    assert_eq!(bench.0.machine.changed_outputs(run), []);
}

#[test]
fn inner_run_may_use_the_outputs_of_its_caller_but_not_of_another_inner_run() {
    let mut bench = Bench::new();
    let outer = bench.start(0, "ann");
    bench.set(0, VOLTS, 5.0);
    let inner = [1, 2].map(|program| bench.start(program, PROGRAMS[0].1));

    assert_eq!(bench.set(1, VOLTS, 1.0), ClaimState::Held);
    let refused = ClaimState::Refused(conflict(VOLTS, inner[0]));
    assert_eq!(bench.set(2, VOLTS, 2.0), refused);

    assert_eq!(bench.0.machine.changed_outputs(outer), []);
    assert_eq!(Vec::from_iter(bench.0.machine.inner_runs(outer)), inner);
}

#[test]
fn cleanup_switches_off_what_a_sharing_run_has_not_asked_for() {
    let mut bench = Bench::new();
    bench.start(0, "ann");
    bench.start(1, "ann");
    bench.set(0, VOLTS, 0.0);
    assert_eq!(bench.set(1, VOLTS, 0.0), ClaimState::Shared);

    bench.set(0, VOLTS, 9.0);
    assert_eq!(bench.clean_up(0, VOLTS), ClaimState::Held);
}

#[test]
fn caller_keeps_the_outputs_of_an_inner_run_for_the_next_one() {
    let mut bench = Bench::new();
    let outer = bench.start(0, "ann");
    bench.start(1, PROGRAMS[0].1);
    bench.set(1, VOLTS, 4.0);
    bench.end(1);

    let next = bench.start(1, PROGRAMS[0].1);
    bench.start(2, "bob");
    let awaited = ClaimState::Awaited(conflict(VOLTS, outer));
    assert_eq!(bench.set(2, VOLTS, 1.0), awaited);

    bench.write("bob", VOLTS, 2.0);
    assert_eq!(bench.0.machine.changed_outputs(next).len(), 1);
}

proptest! {
    /// The oracle knows only which run has written what.
    #[test]
    fn runs_never_overwrite_each_other_never_deadlock_and_leave_nothing_on(
        steps in prop::collection::vec((0..3_usize, 0..3_usize, 1..3_u8), 1..25),
    ) {
        let mut bench = Bench::new();
        let mut written: BTreeMap<usize, BTreeSet<usize>> = BTreeMap::new();
        let mut waiting = BTreeSet::new();
        let runs = [0, 1, 2].map(|program| bench.start(program, "ann"));

        for (program, tag, value) in steps {
            let state = bench.set(program, tag, value.into());
            waiting.remove(&program);

            match state {
                ClaimState::Held => {
                    let mut others = written.iter().filter(|(other, _)| **other != program);
                    prop_assert!(others.all(|(_, tags)| !tags.contains(&tag)));
                    written.entry(program).or_default().insert(tag);
                }
                ClaimState::Shared => prop_assert_eq!(bench.value(tag), f64::from(value)),
                ClaimState::Awaited(_) => {
                    prop_assert!(!written.contains_key(&program));
                    waiting.insert(program);
                }
                ClaimState::Refused(_) => prop_assert!(written.contains_key(&program)),
                ClaimState::Outdated => prop_assert!(false, "nothing has changed since the claim"),
            }
        }

        // The cleanups overlap, and then all of their runs end.
        while runs.iter().any(|run| bench.0.machine.outputs_of_run(*run).is_some()) {
            let can_go_on = |program: &usize| {
                let run = bench.run_of(*program);
                run.is_some_and(|run| bench.0.machine.awaited_output(run).is_none())
            };
            let ending: Vec<usize> = (0..3).filter(can_go_on).collect();
            prop_assert!(!ending.is_empty(), "{waiting:?} wait for each other");

            for tag in 0..3 {
                for program in &ending {
                    bench.clean_up(*program, tag);
                }
            }
            for program in ending {
                bench.end(program);
            }
        }
        prop_assert_eq!([0, 1, 2].map(|tag| bench.value(tag)), [0.0; 3]);
    }
}
