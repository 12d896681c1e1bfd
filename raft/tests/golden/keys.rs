//! Golden-file tests for a site's keys: the key commands, the replicated key state, and the fields
//! of a node's keyring.

use crate::file;
use labkeeper_machine::cluster::keys::{
    INVITE_LIFETIME_MAX, Invite, JoinTicket, KeyCommand, KeyStage, KeyState,
};
use labkeeper_machine::{Dump, FeatureLevel, LogCommand, NodeInfo};
use labkeeper_model::{Name, NodeId, Timestamp};
use labkeeper_proto::v1::{AuthorityKeys, KeyringRecord, SiteKeys};
use labkeeper_raft::codec::{command, snapshot};
use prost::Message as _;

#[test]
fn key_commands_match_golden_bytes() {
    let name = Name::new("lab-b").expect("a name");
    let node = NodeInfo {
        name,
        instance: [2; 16],
        grpc: "b:7600".into(),
        http: "http://b:7680".into(),
        reach: vec![],
        driver_digests: [].into(),
    };
    for (name, key_command) in [
        (
            "secure",
            KeyCommand::Secure {
                authority: [1; 32],
                actor: "ann".into(),
            },
        ),
        (
            "undo",
            KeyCommand::Undo {
                actor: "ann".into(),
            },
        ),
        (
            "rekey",
            KeyCommand::Rekey {
                authority: [2; 32],
                actor: "ann".into(),
            },
        ),
        (
            "introduce",
            KeyCommand::RegisterNodeKey {
                node: NodeId(5),
                key: [3; 32],
            },
        ),
        (
            "reached",
            KeyCommand::StepReached {
                node: NodeId(5),
                step: 6,
            },
        ),
        (
            "invite",
            KeyCommand::Invite {
                code: [4; 32],
                lifetime: INVITE_LIFETIME_MAX,
                actor: "ann".into(),
            },
        ),
        (
            "admit",
            KeyCommand::Admit {
                node,
                level: FeatureLevel::Two,
                ticket: JoinTicket {
                    code: [4; 32],
                    key: [3; 32],
                },
            },
        ),
    ] {
        let decode = |bytes: Vec<u8>| command::decode(&bytes).expect("a command");
        file::check(
            &format!("command-keys-{name}.v5"),
            &LogCommand::Keys(key_command),
            |key_command| command::encode(key_command).to_vec(),
            decode,
        );
    }
}

#[test]
fn key_state_is_read_from_snapshots() {
    let keys = KeyState {
        stage: KeyStage::Using,
        step: 5,
        undoing: true,
        secured: true,
        authorities: vec![[2; 32], [1; 32]],
        awaited: [NodeId(5)].into(),
        node_keys: [(NodeId(5), [3; 32])].into(),
        invites: [None, Some(5)]
            .map(|used_by| Invite {
                code: [4; 32],
                expires: Timestamp(9),
                used_by: used_by.map(NodeId),
            })
            .into(),
    };
    let fresh = snapshot::encode(&Dump {
        feature_level: FeatureLevel::Two,
        keys: keys.clone(),
        ..Dump::default()
    })
    .to_vec();
    for bytes in [file::golden("snapshot-keys.v5", || fresh.clone()), fresh] {
        assert_eq!(snapshot::decode(&bytes).expect("a snapshot").keys, keys);
    }
}

#[test]
fn keyring_record_matches_golden_bytes() {
    let authority = |n| {
        vec![AuthorityKeys {
            certificate: vec![n],
            key: vec![n + 1],
            seal: vec![n + 2],
        }]
    };
    let site = Some(SiteKeys {
        authorities: authority(1),
        retired_seals: vec![vec![4]],
        step: 5,
        speaks_tls: true,
        members_only: true,
    });
    let (key, certificate, site_id, names) =
        (vec![9], vec![10], vec![11; 16], vec!["lab-a".into()]);
    let ring = KeyringRecord {
        key,
        site,
        spare: authority(6),
        certificate,
        site_id,
        node_id: 12,
        names,
        entering: true,
    };
    file::check("keyring.v5", &ring, KeyringRecord::encode_to_vec, |bytes| {
        KeyringRecord::decode(&bytes[..]).expect("a keyring")
    });
}
