//! Encodes and decodes the run journals of programs. The API, the log and snapshots use the same
//! messages.

use super::pieces::{Sink, take_fields_below, write_repeated};
use super::run_outputs::{claim_from_wire, claim_to_wire};
use labkeeper_machine::runs::{Run, RunAppend, RunEnd, RunStep};
use labkeeper_model::{Name, Timestamp};
use labkeeper_proto::convert::{ConvertError, name};
use labkeeper_proto::v1;
use prost::Message as _;
use std::sync::Arc;

pub(super) fn append_to_wire(append: &RunAppend, actor: String) -> v1::AppendRunRequest {
    v1::AppendRunRequest {
        device: append.device.to_string(),
        run: append.run.clone(),
        attempt: append.attempt,
        writer: append.writer.clone(),
        code: append.code.clone(),
        step: append.step.as_ref().map(step_to_wire),
        end: append.end.as_ref().map(end_to_wire),
        actor,
        pause_if_forced: append.pause_if_forced,
        claim: append.claim.as_ref().map(claim_to_wire),
    }
}

/// Decodes a change to a journal, and its actor.
pub fn append_from_wire(
    request: v1::AppendRunRequest,
) -> Result<(RunAppend, String), ConvertError> {
    let v1::AppendRunRequest {
        device,
        run,
        attempt,
        writer,
        code,
        step,
        end,
        actor,
        pause_if_forced,
        claim,
    } = request;
    let step = step.map(step_from_wire);
    Ok((
        RunAppend {
            device: device_from_wire(&device)?,
            run,
            attempt,
            writer,
            code,
            step,
            end: end.map(end_from_wire),
            pause_if_forced,
            claim: claim.map(claim_from_wire).transpose()?,
        },
        actor,
    ))
}

/// Parses `segment/device` or a device's name. Device names are unique in a site, so the segment is
/// ignored.
pub fn device_from_wire(text: &str) -> Result<Name, ConvertError> {
    name(
        "device",
        text.split_once('/').map_or(text, |(_, device)| device),
    )
}

/// Encodes a run with all the steps that it contains.
pub fn run_to_wire(device: &Name, run: &Run) -> v1::ProgramRun {
    v1::ProgramRun {
        device: device.to_string(),
        id: run.id.clone(),
        attempt: run.attempt,
        writer: run.writer.clone(),
        code: run.code.clone(),
        started_unix_ns: run.started.0,
        steps: run.steps.iter().map(|step| step_to_wire(step)).collect(),
        end: run.end.as_ref().map(end_to_wire),
        full: run.is_full,
    }
}

/// Writes a `v1::ProgramRun`, one step at a time.
pub(super) fn write_run(device: &Name, run: &Run, sink: &mut Sink<'_>) {
    const STEPS_FIELD: u32 = 7;
    let without_steps = run_to_wire(
        device,
        &Run {
            steps: vec![],
            ..run.clone()
        },
    )
    .encode_to_vec();
    let mut rest = without_steps.as_slice();
    sink(take_fields_below(&mut rest, STEPS_FIELD));
    write_repeated(
        sink,
        STEPS_FIELD,
        run.steps.iter().map(|step| step_to_wire(step)),
    );
    sink(rest);
}

pub(super) fn run_from_wire(record: v1::ProgramRun) -> Result<(Name, Run), ConvertError> {
    let v1::ProgramRun {
        device,
        id,
        attempt,
        writer,
        code,
        started_unix_ns,
        steps,
        end,
        full,
    } = record;
    let steps: Vec<Arc<RunStep>> = steps
        .into_iter()
        .map(|step| Arc::new(step_from_wire(step)))
        .collect();
    let bytes: usize = steps.iter().map(|step| step.bytes()).sum();
    let run = Run {
        id,
        attempt,
        writer,
        code,
        started: Timestamp(started_unix_ns),
        steps,
        bytes,
        is_full: full,
        end: end.map(end_from_wire),
    };
    Ok((name("runs.device", &device)?, run))
}

fn step_to_wire(step: &RunStep) -> v1::RunStep {
    v1::RunStep {
        number: step.number,
        kind: step.kind.clone(),
        name: step.name.clone(),
        state: step.state.clone(),
        result: step.result.clone(),
        replay: step.replay.clone(),
        repeats: step.repeats,
        wait_ms: step.wait_ms,
        started_unix_ns: step.started.0,
        ended_unix_ns: step.ended.map(|time| time.0),
        deadline_unix_ns: step.deadline.map(|time| time.0),
    }
}

fn step_from_wire(step: v1::RunStep) -> RunStep {
    RunStep {
        number: step.number,
        kind: step.kind,
        name: step.name,
        state: step.state,
        result: step.result,
        replay: step.replay,
        repeats: step.repeats,
        wait_ms: step.wait_ms,
        started: Timestamp(step.started_unix_ns),
        ended: step.ended_unix_ns.map(Timestamp),
        deadline: step.deadline_unix_ns.map(Timestamp),
    }
}

fn end_to_wire(end: &RunEnd) -> v1::RunEnd {
    v1::RunEnd {
        state: end.state.clone(),
        message: end.message.clone(),
        traceback: end.traceback.clone(),
        time_unix_ns: end.time.0,
    }
}

fn end_from_wire(end: v1::RunEnd) -> RunEnd {
    RunEnd {
        state: end.state,
        message: end.message,
        traceback: end.traceback,
        time: Timestamp(end.time_unix_ns),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{command, levels, snapshot};
    use labkeeper_machine::{Dump, FeatureLevel, Operation, RequestOrigin};

    fn step() -> RunStep {
        RunStep {
            number: 0,
            kind: "until".into(),
            name: "hot".into(),
            state: "done".into(),
            result: "200.5".into(),
            replay: "{}".into(),
            repeats: 2,
            wait_ms: Some(3),
            started: Timestamp(4),
            ended: Some(Timestamp(5)),
            deadline: Some(Timestamp(6)),
        }
    }

    fn end() -> Option<RunEnd> {
        Some(RunEnd {
            state: "failed".into(),
            message: "KeyError".into(),
            traceback: "line 7".into(),
            time: Timestamp(8),
        })
    }

    #[test]
    fn append_round_trips_and_requires_level_3() {
        let device = device_from_wire("furnace/anneal").expect("a name");
        let append = RunAppend {
            device,
            run: "r".into(),
            attempt: 2,
            writer: "w".into(),
            code: "c".into(),
            step: Some(step()),
            end: end(),
            pause_if_forced: false,
            claim: None,
        };
        let original = Operation::AppendRun(append).into_command(RequestOrigin::new("ann", ""));
        let bytes = command::encode(&original);
        assert_eq!(command::decode(&bytes), Ok(original));
        assert_eq!(
            levels::required_level(&bytes).map(|requirement| requirement.level),
            Ok(FeatureLevel::Three)
        );
    }

    #[test]
    fn snapshot_contains_the_runs() {
        let run = Run {
            id: "r".into(),
            attempt: 2,
            writer: "w".into(),
            code: "c".into(),
            started: Timestamp(1),
            steps: vec![Arc::new(step())],
            bytes: step().bytes(),
            is_full: true,
            end: end(),
        };
        let runs = [(Name::new("anneal").expect("a name"), run)].into();
        let dump = Dump {
            feature_level: FeatureLevel::Three,
            runs,
            ..Dump::default()
        };
        assert_eq!(
            snapshot::decode(&snapshot::encode(&dump))
                .expect("a snapshot")
                .runs,
            dump.runs
        );
    }
}
