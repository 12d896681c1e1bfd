//! Golden-file tests for the choice of voters.

use crate::file;
use labkeeper_machine::{Dump, FeatureLevel, Operation, RequestOrigin};
use labkeeper_model::Name;
use labkeeper_raft::codec::{command, snapshot};

#[test]
fn choice_matches_golden_bytes_and_survives_a_snapshot() {
    let names = ["a", "b"].map(|text| Name::new(text).expect("a name"));
    let sent = Operation::SetAllowedVoters {
        nodes: names.clone().into(),
    }
    .into_command(RequestOrigin::new("ann", "ups"));
    let decode = |bytes: Vec<u8>| command::decode(&bytes).expect("a command");
    file::check(
        "command-allowed-voters.v7",
        &sent,
        |sent| command::encode(sent).to_vec(),
        decode,
    );
    let dump = Dump {
        feature_level: FeatureLevel::Four,
        allowed_voters: names.into(),
        ..Dump::default()
    };
    assert_eq!(
        snapshot::decode(&snapshot::encode(&dump))
            .expect("a snapshot")
            .allowed_voters,
        dump.allowed_voters
    );
}
