//! Golden-file tests for an owner's alarm reports.

use crate::file;
use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::{AlarmCommand, LogCommand};
use labkeeper_model::{AlarmId, CommandId, Epoch, NodeId, TagPath, Timestamp};
use labkeeper_raft::codec::command;

#[test]
fn reports_match_golden_bytes() {
    let (node, tags) = (NodeId(1), |path| {
        vec![TagPath::parse(path).expect("a path")]
    });
    let reports = vec![SystemReport::new(
        AlarmId::parse("system/not-safe/oven").expect("an alarm"),
        true,
        "on".to_owned(),
    )];
    let of_owner = AlarmCommand::ReportOwner {
        node,
        segment: "a".into(),
        epoch: Epoch(2),
        reports,
    };
    let lease_loss = AlarmCommand::ReportLeaseLoss {
        node,
        at: Timestamp(3),
        written: tags("a/oven/x"),
        unconfirmed: tags("a/oven/y"),
    };
    let seen = AlarmCommand::ReportFailureSeen {
        command: CommandId([7; 16]),
    };
    let failed_stop = AlarmCommand::ReportFailedStop {
        tag: TagPath::parse("a/oven/x").expect("a path"),
        cause: "moving".into(),
    };
    for (name, report) in [
        ("command-owner-alarms.v7", of_owner),
        ("command-lease-loss.v7", lease_loss),
        ("command-failure-seen.v8", seen),
        ("command-failed-stop.v8", failed_stop),
    ] {
        let decode = |bytes: Vec<u8>| command::decode(&bytes).expect("a command");
        file::check(
            name,
            &LogCommand::Alarm(report),
            |report| command::encode(report).to_vec(),
            decode,
        );
    }
}
