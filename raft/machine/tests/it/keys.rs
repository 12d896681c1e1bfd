//! Tests that nodes can communicate at every stage of a key change, and that a join code admits
//! exactly one node.

use labkeeper_machine::cluster::keys::{
    INVITE_LIFETIME_MAX, INVITES_MAX, JoinTicket, KeyCommand, KeyStage, KeyState,
};
use labkeeper_machine::{
    EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation, Reply, RequestOrigin,
};
use labkeeper_model::{ErrorCode, Name, NodeId, Timestamp};
use proptest::prelude::*;
use std::collections::BTreeMap;

fn node(n: u8) -> NodeInfo {
    let name = Name::new(&format!("lab-{n}")).expect("a name");
    NodeInfo {
        name,
        instance: [n; 16],
        grpc: "host:7600".into(),
        http: "http://host:7680".into(),
        reach: vec![],
        driver_digests: [].into(),
    }
}

struct Site(Machine, Timestamp);

impl Site {
    /// Creates a site with the nodes 1 to `nodes`.
    fn with_nodes(nodes: u8) -> Self {
        let mut site = Self(Machine::new(), Timestamp(0));
        site.apply(LogCommand::InitializeSite {
            site_id: [7; 16],
            node: node(1),
            level: FeatureLevel::NEWEST,
        })
        .expect("initialized");
        for n in 2..=nodes {
            site.apply(LogCommand::AdmitNode {
                node: node(n),
                level: FeatureLevel::NEWEST,
            })
            .expect("admitted");
        }
        site
    }

    fn apply(&mut self, command: LogCommand) -> Result<Reply, ErrorCode> {
        self.0
            .apply(
                EntryStamp {
                    index: self.0.applied() + 1,
                    time: self.1,
                    term: 1,
                },
                command,
            )
            .reply
            .map_err(|rejection| rejection.code)
    }

    fn apply_key_command(&mut self, command: KeyCommand) -> Result<Reply, ErrorCode> {
        self.apply(LogCommand::Keys(command))
    }

    fn remove(&mut self, id: NodeId) -> Result<Reply, ErrorCode> {
        self.apply(Operation::RemoveNode { id }.into_command(RequestOrigin::new("ann", "")))
    }

    fn invite(&mut self, code: u8) -> Result<Reply, ErrorCode> {
        self.apply_key_command(KeyCommand::Invite {
            code: [code; 32],
            lifetime: INVITE_LIFETIME_MAX,
            actor: "ann".into(),
        })
    }

    fn admit(&mut self, n: u8, code: u8, key: u8) -> Result<Reply, ErrorCode> {
        self.apply_key_command(KeyCommand::Admit {
            node: node(n),
            level: FeatureLevel::NEWEST,
            ticket: JoinTicket {
                code: [code; 32],
                key: [key; 32],
            },
        })
    }
}

/// Returns whether a node that uses the key state `caller` can connect to a node that uses the key
/// state `callee`.
fn can_connect(caller: &KeyState, callee: &KeyState) -> bool {
    let trusts = |one: &KeyState, other: &KeyState| {
        other
            .authorities
            .first()
            .is_some_and(|signer| one.authorities.contains(signer))
    };
    if caller.stage >= KeyStage::Speaking {
        trusts(caller, callee) && trusts(callee, caller)
    } else {
        callee.stage < KeyStage::Secure
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn nodes_can_connect_during_any_key_change_despite_lag(events in prop::collection::vec((0..60u8, 1..4u64), 0..200)) {
        let mut site = Site::with_nodes(3);
        let mut node_states: BTreeMap<NodeId, KeyState> = (1..4).map(|id| (NodeId(id), KeyState::default())).collect();
        let mut states = vec![KeyState::default()];
        for (n, (event, node)) in events.into_iter().enumerate() {
            let authority = [n as u8; 32];
            let actor = String::new();
            let _ = match (event, node_states.get_mut(&NodeId(node))) {
                (0..4, _) => site.apply_key_command(KeyCommand::Secure { authority, actor }),
                (4..6, _) => site.apply_key_command(KeyCommand::Undo { actor }),
                (6..10, _) => site.apply_key_command(KeyCommand::Rekey { authority, actor }),
                (10, _) if node == 3 => site.remove(NodeId(node)).inspect(|_| drop(node_states.remove(&NodeId(node)))),
                // A lagging replica applies the steps one at a time.
                (_, Some(node_state)) => {
                    *node_state = states.get(node_state.step as usize + usize::from(event > 15)).unwrap_or(node_state).clone();
                    site.apply_key_command(KeyCommand::StepReached { node: NodeId(node), step: node_state.step })
                }
                (_, None) => continue,
            };
            if site.0.keys().step as usize == states.len() {
                states.push(site.0.keys().clone());
            }
            for caller in node_states.values() {
                prop_assert!(
                    node_states.values().all(|callee| can_connect(caller, callee)),
                    "{:?}",
                    node_states.values().map(|node_state| (node_state.step, node_state.stage)).collect::<Vec<_>>()
                );
                prop_assert!(caller.stage >= KeyStage::Secure || !site.0.keys().is_secured());
            }
        }
        for node in (0..4).flat_map(|_| node_states.keys().copied()) {
            site.apply_key_command(KeyCommand::StepReached { node, step: site.0.keys().step }).expect("the report is accepted");
        }
        let keys = site.0.keys();
        prop_assert!(
            keys.awaited.is_empty() && matches!((keys.stage, keys.authorities.len()), (KeyStage::Clear, 0) | (KeyStage::Secure, 1)),
            "{keys:?}"
        );
    }
}

#[test]
fn join_code_admits_one_node_within_an_hour_and_allows_retry() -> Result<(), ErrorCode> {
    let mut site = Site::with_nodes(1);
    assert_eq!(site.invite(1), Err(ErrorCode::NotSecured));
    site.apply_key_command(KeyCommand::Secure {
        authority: [1; 32],
        actor: "ann".into(),
    })?;
    site.invite(1).and(site.invite(2))?;
    assert_eq!(
        site.apply(LogCommand::AdmitNode {
            node: node(2),
            level: FeatureLevel::NEWEST
        }),
        Err(ErrorCode::JoinCodeNeeded)
    );
    assert_eq!(site.admit(2, 9, 2), Err(ErrorCode::JoinCodeUnknown));
    let Reply::Node(id) = site.admit(2, 1, 2)? else {
        return Err(ErrorCode::Internal);
    };
    assert_eq!(
        [site.admit(3, 1, 2), site.admit(2, 1, 3)],
        [const { Err(ErrorCode::JoinCodeUsed) }; 2]
    );
    assert_eq!(
        site.admit(2, 2, 3),
        Err(ErrorCode::KeysUnusable),
        "a new code cannot replace an existing node"
    );
    assert_eq!(
        site.apply_key_command(KeyCommand::RegisterNodeKey {
            node: id,
            key: [3; 32]
        }),
        Err(ErrorCode::KeysUnusable)
    );

    site.1 = site.1.saturating_add(INVITE_LIFETIME_MAX);
    assert_eq!(
        (site.admit(2, 1, 2), site.admit(3, 2, 3)),
        (Ok(Reply::Node(id)), Err(ErrorCode::JoinCodeLate))
    );
    site.remove(id)?;
    assert_eq!(
        site.admit(2, 1, 2),
        Err(ErrorCode::JoinCodeUsed),
        "a removed node cannot rejoin with its old code"
    );

    (0..=255).try_for_each(|code| site.invite(code).map(drop))?;
    assert_eq!(site.0.keys().invites.len(), INVITES_MAX);
    site.apply_key_command(KeyCommand::Rekey {
        authority: [2; 32],
        actor: "ann".into(),
    })?;
    assert_eq!(
        (site.admit(3, 255, 3), site.invite(1)),
        (
            Err(ErrorCode::JoinCodeUnknown),
            Err(ErrorCode::KeysChanging)
        )
    );
    Ok(())
}
