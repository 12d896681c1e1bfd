//! Generates changes to the run journal of one program. Processes take the journal from each other,
//! and repeat earlier steps.

use super::{actor, text};
use labkeeper_machine::runs::{RunAppend, RunEnd, RunStep};
use labkeeper_machine::{LogCommand, Machine, Operation, RequestOrigin};
use labkeeper_model::Name;
use labkeeper_model::site::{DeviceSpec, DriverKind, PythonOptions, SiteSpec};
use proptest::option;
use proptest::prelude::*;

pub(crate) fn program() -> Name {
    Name::new("anneal").expect("a name")
}

/// Adds the program to a valid site.
pub(crate) fn with_program(mut site: SiteSpec) -> SiteSpec {
    let digest = "0".repeat(PythonOptions::DIGEST_LEN);
    let device = DeviceSpec {
        segment: Name::new("cryo").expect("a name"),
        driver: DriverKind::Python,
        address: PythonOptions::placeholder_address(&program()),
        python: Some(PythonOptions {
            code: "anneal 1.0".into(),
            digest,
            class: "Anneal".into(),
            ..PythonOptions::default()
        }),
        ..DeviceSpec::default()
    };
    site.devices.insert(program(), device);
    site
}

/// Generates an append. Its attempt and its step's number are offsets, which [`resolve`] adds to
/// those of the stored run.
pub(crate) fn command() -> BoxedStrategy<LogCommand> {
    let attempt =
        prop_oneof![12 => Just(0u64), 4 => Just(1u64), 1 => Just(u64::MAX), 1 => any::<u64>()];
    let run = prop_oneof![12 => Just("first".to_owned()), 1 => text()];
    let writer = prop_oneof![12 => Just("a".to_owned()), 1 => text()];
    let end = text().prop_map(|message| RunEnd {
        state: "failed".into(),
        message,
        ..RunEnd::default()
    });
    (
        run,
        attempt,
        writer,
        option::weighted(0.9, step()),
        option::weighted(0.03, end),
        actor(),
    )
        .prop_map(|(run, attempt, writer, step, end, actor)| {
            let append = RunAppend {
                device: program(),
                run,
                attempt,
                writer,
                code: "v1".into(),
                step,
                end,
                pause_if_forced: false,
                claim: None,
            };
            Operation::AppendRun(append).into_command(RequestOrigin::new(actor, ""))
        })
        .boxed()
}

fn step() -> BoxedStrategy<RunStep> {
    // The offsets wrap, so `u32::MAX` is the last stored step.
    let number = prop_oneof![6 => Just(0u32), 6 => Just(u32::MAX), 2 => Just(u32::MAX - 1), 1 => any::<u32>()];
    let state = prop::sample::select(vec!["running", "running", "done", "failed"]);
    let repeats = prop_oneof![6 => Just(0u64), 2 => 1..3u64, 1 => Just(u64::MAX)];
    let wait_ms = option::of(prop_oneof![6 => 0..100_000u64, 1 => Just(u64::MAX)]);
    (number, state, text(), repeats, wait_ms)
        .prop_map(|(number, state, result, repeats, wait_ms)| RunStep {
            number,
            kind: "sleep".into(),
            state: state.into(),
            result,
            repeats,
            wait_ms,
            ..RunStep::default()
        })
        .boxed()
}

pub(super) fn resolve(append: &mut RunAppend, machine: &Machine) {
    let stored = machine.program_run(&append.device);
    append.attempt = append
        .attempt
        .wrapping_add(stored.map_or(0, |run| run.attempt));
    let step_count = stored
        .filter(|run| run.id == append.run)
        .map_or(0, |run| run.steps.len());
    if let Some(step) = &mut append.step {
        step.number = step
            .number
            .wrapping_add(u32::try_from(step_count).expect("a short history"));
    }
}
