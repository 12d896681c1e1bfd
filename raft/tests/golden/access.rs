//! Golden-file tests (see `golden.rs`) for a site with authentication: a batch of all access
//! commands, and the state that results from it.

use crate::file::{check, golden};
use labkeeper_machine::access::{
    AccessCommand, AccessOp, AuthenticatedCaller, Authentication, RefusedRequest,
    TOKEN_LIFETIME_DEFAULT,
};
use labkeeper_machine::cluster::keys::KeyCommand;
use labkeeper_machine::{
    EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation, RequestOrigin,
    SelectionRequest,
};
use labkeeper_model::access::{AccessTarget, CredentialId, Grant, Permission};
use labkeeper_model::site::{Access, DeviceSpec, Register, SegmentSpec, SiteSpec, Table, TagSpec};
use labkeeper_model::{CommandId, ErrorCode, Name, NodeId, TagPath, Timestamp, Value};
use labkeeper_raft::codec::{command, levels, snapshot};

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn site() -> SiteSpec {
    let source = Register {
        table: Table::Holding,
        address: 0,
    }
    .into();
    let tag = TagSpec {
        source,
        access: Access::ReadWrite,
        select: Some(TagSpec::SELECT_DEFAULT),
        two_person: true,
        ..TagSpec::default()
    };
    let device = DeviceSpec {
        segment: name("cryo"),
        address: "magnet:502".into(),
        tags: [(name("current"), tag)].into(),
        ..DeviceSpec::default()
    };
    let segments = [(name("cryo"), SegmentSpec::default())].into();
    SiteSpec {
        name: "lab".into(),
        segments,
        devices: [(name("magnet"), device)].into(),
        ..SiteSpec::default()
    }
}

fn access_ops() -> Vec<AccessOp> {
    let grants = || {
        ["viewer", "operate@segment/cryo"]
            .map(|text| Grant::parse(text).expect("a grant"))
            .to_vec()
    };
    let token = |n, user| AccessOp::CreateToken {
        digest: [n; 32],
        label: name("sweep"),
        user,
        grants: grants(),
        lifetime: TOKEN_LIFETIME_DEFAULT,
    };
    vec![
        AccessOp::DisableAuth,
        AccessOp::EnableAuth,
        AccessOp::AddUser {
            name: name("ann"),
            grants: vec![],
            password: None,
        },
        AccessOp::AddUser {
            name: name("bob"),
            grants: grants(),
            password: Some("$argon2id$bob".into()),
        },
        AccessOp::AddUser {
            name: name("cy"),
            grants: grants(),
            password: None,
        },
        AccessOp::SetGrants {
            name: name("ann"),
            grants: grants(),
        },
        AccessOp::SetPassword {
            name: name("ann"),
            password: "$argon2id$ann".into(),
        },
        AccessOp::SetDisabled {
            name: name("ann"),
            disabled: false,
        },
        AccessOp::SetDisabled {
            name: name("bob"),
            disabled: true,
        },
        AccessOp::RemoveUser { name: name("cy") },
        token(1, None),
        token(2, Some(name("ann"))),
        AccessOp::Revoke {
            id: CredentialId::from_digest(&[2; 32]),
        },
        AccessOp::SetSecret {
            name: name("pager"),
            encrypted: vec![1, 2, 3],
        },
        AccessOp::SetSecret {
            name: name("mail"),
            encrypted: vec![4],
        },
        AccessOp::RemoveSecret { name: name("mail") },
    ]
}

/// Returns the commands in an order in which each is accepted.
fn commands() -> Vec<LogCommand> {
    let (id, from) = (
        |n| CredentialId::from_digest(&[n; 32]),
        || "10.0.0.7".to_owned(),
    );
    let caller = |credential| AuthenticatedCaller {
        authentication: credential,
        from: from(),
    };
    let permit = Operation::Permit {
        permission: Permission::Admin,
        place: AccessTarget::Site,
        call: "LeaveCluster".into(),
        target: "lab-b".into(),
    };
    let by_root = |(n, op): (u8, Operation)| {
        op.into_command(RequestOrigin::new("claimed", "why"))
            .with_request_id(CommandId([n; 16]))
            .with_caller(caller(Authentication::Local("root@lab-a".into())))
    };
    let refused = |credential: &str| {
        let actor = "eve".into();
        let call = "ApplySite".into();
        let code = ErrorCode::Forbidden;
        AccessCommand::ReportRefused(RefusedRequest {
            actor,
            auth_method: credential.into(),
            from: from(),
            call,
            code,
            count: 3,
        })
    };
    let events = [
        AccessCommand::Login {
            user: name("ann"),
            revision: 1,
            digest: [3; 32],
            from: from(),
        },
        AccessCommand::ReportUsed {
            ids: vec![id(1), id(3)],
        },
        AccessCommand::ReportExposed {
            id: id(1),
            from: from(),
        },
        AccessCommand::ReportListener {
            node: NodeId(1),
            beyond_loopback: true,
        },
        refused("password"),
    ];
    let tag = TagPath::parse("cryo/magnet/current").expect("a path");
    let selection = SelectionRequest {
        id: CommandId([99; 16]),
        tag,
        value: Some(Value::I64(5)),
    };
    let two_person_ops = [
        (1, Operation::Select(selection.clone())),
        (3, Operation::Countersign(selection)),
    ];
    let mut commands: Vec<_> = (1..)
        .zip(
            access_ops()
                .into_iter()
                .map(Operation::Access)
                .chain([permit]),
        )
        .map(by_root)
        .collect();
    commands.extend(
        events
            .into_iter()
            .chain(vec![refused(""); 6])
            .map(LogCommand::Access),
    );
    commands.extend(two_person_ops.map(|(n, op)| {
        op.into_command(RequestOrigin::default())
            .with_caller(caller(Authentication::Credential(id(n))))
    }));
    commands
}

fn machine() -> Machine {
    let node = NodeInfo {
        name: name("lab-a"),
        instance: [7; 16],
        grpc: "a:1".into(),
        http: "http://a:2".into(),
        reach: vec![],
        driver_digests: [].into(),
    };
    let setup = [
        LogCommand::InitializeSite {
            level: FeatureLevel::Two,
            site_id: [1; 16],
            node,
        },
        LogCommand::Keys(KeyCommand::Secure {
            authority: [1; 32],
            actor: String::new(),
        }),
        Operation::ApplySite {
            site: site(),
            expected_version: None,
        }
        .into_command(RequestOrigin::default()),
    ];
    let mut machine = Machine::new();
    for (time, command) in (1_000..).zip(setup.into_iter().chain(commands())) {
        let reply = machine
            .apply(
                EntryStamp {
                    index: 1,
                    time: Timestamp(time),
                    term: 1,
                },
                command.clone(),
            )
            .reply;
        assert!(reply.is_ok(), "{command:?}: {reply:?}");
    }
    machine
}

#[test]
fn access_commands_match_golden_bytes() {
    let encode = |batch: &Vec<LogCommand>| {
        command::encode_batch(Timestamp(1), batch.iter().map(command::encode).collect()).to_vec()
    };
    let decode = |bytes: Vec<u8>| {
        let (_, batch) = command::decode_batch(bytes.into()).expect("a batch");
        batch
            .iter()
            .map(|bytes| command::decode(bytes).expect("a command"))
            .collect()
    };
    check("batch-access.v5", &commands(), encode, decode);
}

#[test]
fn access_commands_need_feature_level_2() {
    for log_command in commands() {
        assert_eq!(
            levels::required_level(&command::encode(&log_command)).map(|need| need.level),
            Ok(FeatureLevel::Two),
            "{log_command:?}"
        );
    }
}

#[test]
fn snapshot_with_access_state_is_restored() {
    let expected = machine().dump();
    assert_eq!(
        snapshot::decode(&snapshot::encode(&expected)).as_ref(),
        Ok(&expected)
    );
    let stored = snapshot::decode(&golden("snapshot-access.v5", || {
        snapshot::encode(&expected).to_vec()
    }))
    .expect("a state");
    assert_eq!(
        (&stored.access, &stored.operate, &stored.dedup_table),
        (&expected.access, &expected.operate, &expected.dedup_table)
    );
    assert!(
        stored
            .audit
            .iter()
            .any(|entry| (&*entry.actor, &*entry.auth_method, &*entry.from)
                == ("ann", "password", "10.0.0.7"))
    );
    let restored = Machine::restore(stored);
    assert!(
        restored.violation_log().is_empty(),
        "{:?}",
        restored.violation_log()
    );
}
