//! Golden-file tests for the records of runs: the requests about them, and the records and queues
//! in a snapshot.

use crate::file;
use labkeeper_machine::access::{AuthenticatedCaller, Authentication};
use labkeeper_machine::run_records::{
    Parameter, Parameters, RunEdit, RunOp, RunQueue, RunRecord, RunRecords, RunReport, RunStart,
    RunState,
};
use labkeeper_machine::{Dump, FeatureLevel, Operation, RequestOrigin};
use labkeeper_model::{CommandId, Name, Timestamp, Value, msg};
use labkeeper_raft::codec::{command, levels, snapshot};

fn parameters() -> Parameters {
    [(
        "top".to_owned(),
        Parameter {
            value: Value::F64(450.5),
            unit: "degC".into(),
        },
    )]
    .into()
}

fn anneal() -> Name {
    Name::new("anneal").expect("a name")
}

#[test]
fn requests_match_golden_bytes_and_require_level_4() {
    let (request_id, program, segment) = (
        CommandId([1; 16]),
        Some(anneal()),
        Name::new("furnace").ok(),
    );
    let start = RunStart {
        request_id,
        program,
        label: "A7".into(),
        parameters: parameters(),
        queue: true,
        segment,
        code: "c".into(),
    };
    let (warning, message) = ("w".to_owned(), "m".to_owned());
    let ops = [
        RunOp::Start(start),
        RunOp::Stop { id: 1 },
        RunOp::Edit(RunEdit {
            id: 2,
            label: Some(String::new()),
            parameters: parameters(),
            position: 3,
            expected_revision: None,
        }),
        RunOp::SetPaused {
            program: anneal(),
            paused: true,
        },
        RunOp::Report(RunReport {
            id: 4,
            rows: 5,
            parameters: parameters(),
            warning,
            end: Some(RunState::Failed),
            message,
        }),
        RunOp::Delete { ids: vec![6, 7] },
    ];
    for (verb, op) in ["start", "stop", "edit", "pause", "report", "delete"]
        .into_iter()
        .zip(ops)
    {
        let reason = if matches!(op, RunOp::Report(_)) {
            ""
        } else {
            "why"
        };
        let original = Operation::Run(op).into_command(RequestOrigin::new("ann", reason));
        let decode = |bytes: Vec<u8>| command::decode(&bytes).expect("a command");
        file::check(
            &format!("command-run-{verb}.v7"),
            &original,
            |request| command::encode(request).to_vec(),
            decode,
        );
        let bytes = command::encode(&original);
        assert_eq!(
            levels::required_level(&bytes).map(|requirement| requirement.level),
            Ok(FeatureLevel::Four)
        );
    }
}

#[test]
fn snapshot_contains_the_records_and_the_queues() {
    let record = RunRecord {
        id: 7,
        request_id: CommandId([1; 16]),
        request_hash: Some(2),
        program: Some(anneal()),
        segment: Name::new("furnace").ok(),
        label: "A7".into(),
        parameters: parameters(),
        user: "ann".into(),
        caller: Some(AuthenticatedCaller {
            authentication: Authentication::Local("root@a".into()),
            from: "here".into(),
        }),
        reason: "why".into(),
        code: "c".into(),
        state: RunState::Failed,
        message: msg!(run_client_lost),
        warning: "w".into(),
        requested: Timestamp(3),
        started: Some(Timestamp(4)),
        ended: Some(Timestamp(5)),
        rows: 6,
        revision: 0,
        edited_by: String::new(),
        changes: vec![],
    };
    let mut run_records = RunRecords::new(
        9,
        [record, RunRecord::new(8, CommandId([0; 16]), Timestamp(1))],
    );
    let queue = RunQueue {
        current: Some(7),
        waiting: vec![8],
        pause: Some(msg!(queue_restored)),
        last_start: Some(CommandId([2; 16])),
    };
    run_records.queues.insert(anneal(), queue);
    run_records.deadlines.insert(8, Timestamp(10));
    let dump = Dump {
        feature_level: FeatureLevel::Four,
        run_records,
        ..Dump::default()
    };
    let fresh = snapshot::encode(&dump).to_vec();
    for bytes in [
        file::golden("snapshot-run-records.v7", || fresh.clone()),
        fresh,
    ] {
        assert_eq!(
            snapshot::decode(&bytes).expect("a snapshot").run_records,
            dump.run_records
        );
    }
}
