//! Golden-file tests for restores of presets: the commands that start and cancel one, and the
//! restores in a snapshot.

use crate::file;
use labkeeper_machine::access::{AuthenticatedCaller, Authentication};
use labkeeper_machine::restores::{Restore, RestoreRequest, RestoreRow, RestoreState, RowResult};
use labkeeper_machine::{Dump, FeatureLevel, Operation, RequestOrigin};
use labkeeper_model::{
    CommandId, CommandState, ErrorCode, Name, Revision, TagPath, Timestamp, Value,
};
use labkeeper_raft::codec::{command, snapshot};
use std::sync::Arc;

fn request() -> RestoreRequest {
    let row = RestoreRow {
        tag: TagPath::parse("cryo/chiller-1/setpoint").expect("a path"),
        value: Value::F64(12.5),
        unit: "K".into(),
        wait: true,
        before: Some(Value::F64(18.0)),
        revision: Revision(3),
    };
    let preset = Name::new("night").expect("a name");
    RestoreRequest {
        id: CommandId([1; 16]),
        preset,
        undoes: Some(CommandId([2; 16])),
        deadline: Timestamp(4),
        rows: vec![row],
        equal_rows: vec![],
    }
}

#[test]
fn commands_match_golden_bytes() {
    let start = (
        "command-start-restore.v6",
        Operation::StartRestore(request()),
    );
    for (name, operation) in [
        start,
        (
            "command-cancel-restore.v6",
            Operation::CancelRestore { id: request().id },
        ),
    ] {
        let entry = operation.into_command(RequestOrigin::new("ann", "evening"));
        file::check(
            name,
            &entry,
            |entry| command::encode(entry).to_vec(),
            |bytes| command::decode(&bytes).expect("a command"),
        );
    }
}

#[test]
fn restores_are_read_from_snapshots() {
    let error = Some((ErrorCode::Cancelled, "cancelled by bob".into()));
    let restore = Restore {
        request: Arc::new(request()),
        actor: "ann".into(),
        reason: "evening".into(),
        caller: Some(AuthenticatedCaller {
            authentication: Authentication::Local("root@lab-a".into()),
            from: "admin.sock".into(),
        }),
        started: Timestamp(1),
        ended: Some(Timestamp(2)),
        state: RestoreState::Cancelled,
        error: error.clone(),
        results: vec![RowResult {
            state: CommandState::Failed,
            is_ended: true,
            error,
        }],
    };
    let dump = Dump {
        feature_level: FeatureLevel::Three,
        restores: vec![Arc::new(restore)],
        ..Dump::default()
    };
    let fresh = snapshot::encode(&dump).to_vec();
    for bytes in [
        file::golden("snapshot-restores.v6", || fresh.clone()),
        fresh,
    ] {
        assert_eq!(
            snapshot::decode(&bytes).expect("a snapshot").restores,
            dump.restores
        );
    }
}
