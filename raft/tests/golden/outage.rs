//! Golden-file tests for the commands about work that waits after an outage.

use crate::file;
use labkeeper_machine::outage::{OutageCheck, Work};
use labkeeper_machine::{LogCommand, Operation, RequestOrigin};
use labkeeper_raft::codec::command;

#[test]
fn commands_match_golden_bytes() {
    let work = |name| Work::parse(name).expect("a name");
    let check = LogCommand::ReportOutageCheck(OutageCheck {
        work: work("ramp/a/oven/x"),
        index: 3,
        problem: "off".into(),
    });
    let resolve = Operation::ResolveOutage {
        work: work("program/anneal"),
        resume: true,
    }
    .into_command(RequestOrigin::new("ann", "checked"));
    for (name, sent) in [
        ("command-outage-check.v7", check),
        ("command-resolve-outage.v7", resolve),
    ] {
        let decode = |bytes: Vec<u8>| command::decode(&bytes).expect("a command");
        file::check(name, &sent, |sent| command::encode(sent).to_vec(), decode);
    }
}
