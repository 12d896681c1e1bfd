//! Golden-file tests for the run journals of programs: the command that appends to a journal, and
//! the journals in a snapshot.

use crate::file;
use labkeeper_machine::runs::{Run, RunAppend, RunEnd, RunStep};
use labkeeper_machine::{Dump, FeatureLevel, Operation, RequestOrigin};
use labkeeper_model::{Name, Timestamp};
use labkeeper_raft::codec::{command, snapshot};
use std::sync::Arc;

fn device() -> Name {
    Name::new("anneal").expect("a name")
}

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

fn end() -> RunEnd {
    RunEnd {
        state: "failed".into(),
        message: "KeyError".into(),
        traceback: "line 7".into(),
        time: Timestamp(8),
    }
}

#[test]
fn append_matches_golden_bytes() {
    let (step, end) = (
        Some(RunStep {
            number: 1,
            ..step()
        }),
        Some(end()),
    );
    let append = RunAppend {
        device: device(),
        run: "r".into(),
        attempt: 2,
        writer: "w".into(),
        code: "c".into(),
        step,
        end,
        pause_if_forced: false,
        claim: None,
    };
    let request = Operation::AppendRun(append).into_command(RequestOrigin::new("ann", ""));
    let decode = |bytes: Vec<u8>| command::decode(&bytes).expect("a command");
    file::check(
        "command-append-run.v6",
        &request,
        |request| command::encode(request).to_vec(),
        decode,
    );
}

#[test]
fn runs_are_read_from_snapshots() {
    let run = Run {
        id: "r".into(),
        attempt: 2,
        writer: "w".into(),
        code: "c".into(),
        started: Timestamp(1),
        steps: vec![Arc::new(step())],
        bytes: step().bytes(),
        is_full: true,
        end: Some(end()),
    };
    let dump = Dump {
        feature_level: FeatureLevel::Three,
        runs: [(device(), run)].into(),
        ..Dump::default()
    };
    let fresh = snapshot::encode(&dump).to_vec();
    for bytes in [file::golden("snapshot-runs.v6", || fresh.clone()), fresh] {
        assert_eq!(
            snapshot::decode(&bytes).expect("a snapshot").runs,
            dump.runs
        );
    }
}
