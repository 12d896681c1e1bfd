use super::*;
use labkeeper_model::site::{Problem, Severity};
use labkeeper_model::{CommandId, CommandState, NodeId, SessionId, TagPath, Value};

fn record() -> TagCommand {
    TagCommand {
        id: CommandId([3; 16]),
        tag: TagPath::parse("cryo/chiller-1/setpoint").expect("a path"),
        requested: Value::I64(5),
        accepted: Some(Value::F64(5.0)),
        revision: Revision(7),
        expected_revision: Some(Revision(6)),
        deadline: Timestamp(99),
        actor: "ann".into(),
        reason: "warm up".into(),
        log_index: 1_234,
        steps: CommandState::ALL
            .iter()
            .map(|state| (*state, Timestamp(5)))
            .collect(),
        error: Some((ErrorCode::VerifyFailed, "wanted 5, got 4".into())),
        owner: Some(NodeId(3)),
        kind: labkeeper_machine::CommandKind::Setpoint,
        ramp_per_s: None,
        probe_before: None,
        dispatched_epoch: None,
        call: labkeeper_machine::ActionCall::default(),
    }
}

fn assert_round_trip(reply: Result<Reply, Rejection>) {
    assert_eq!(decode(&encode(&reply)), Ok(reply));
}

#[test]
fn every_reply_round_trips() {
    assert_round_trip(Ok(Reply::Done));
    assert_round_trip(Ok(Reply::Node(NodeId(17))));
    assert_round_trip(Ok(Reply::SiteVersion(3)));
    assert_round_trip(Ok(Reply::Reported { refused: 2 }));
    assert_round_trip(Ok(Reply::Session(SessionId::MAX)));
    assert_round_trip(Ok(Reply::Expired { ended: true }));
    assert_round_trip(Ok(Reply::Expired { ended: false }));
    assert_round_trip(Ok(Reply::Command(Arc::new(record()))));
    let arguments = r#"{"a":1}"#.to_owned();
    let result = "[2]".to_owned();
    let progress = "half".to_owned();
    let device = labkeeper_model::Name::new("counter").expect("a name");
    let sender = labkeeper_machine::ActionSender::Blocked {
        device,
        wait: std::time::Duration::from_secs(3),
    };
    let call = labkeeper_machine::ActionCall {
        arguments,
        result,
        progress,
        stop_requested_by: Some("bob".to_owned()),
        sender,
    };
    assert_round_trip(Ok(Reply::Command(Arc::new(TagCommand {
        call,
        ..record()
    }))));
    let bare = TagCommand {
        accepted: None,
        expected_revision: None,
        error: None,
        owner: None,
        steps: vec![],
        ..record()
    };
    assert_round_trip(Ok(Reply::Command(Arc::new(bare))));
}

#[test]
fn every_rejection_round_trips_with_its_problems() {
    for (code, ..) in ErrorCode::TABLE {
        assert_round_trip(Err(Rejection::new(*code, "why")));
    }
    let problem = |severity| Problem {
        severity,
        path: vec!["devices".into()],
        message: "w".into(),
        remedy: "r".into(),
    };
    let problems = vec![problem(Severity::Error), problem(Severity::Warning)];
    assert_round_trip(Err(Rejection {
        code: ErrorCode::SiteInvalid,
        message: "no".into(),
        problems,
    }));
}

#[test]
fn unknown_error_code_is_rejected() {
    let rejected = v1::Rejected {
        code: 70_000,
        ..Default::default()
    };
    let bytes = v1::ReplyRecord {
        kind: Some(Kind::Rejected(rejected)),
        ..Default::default()
    }
    .encode_to_vec();
    assert!(decode(&bytes).is_err());
    assert!(decode(&[]).is_err());
}

#[test]
fn forwarded_error_keeps_its_id() {
    let message = labkeeper_model::msg!(unknown_tag, "a/b/c");
    let bytes = encode(&Err(Rejection::new(ErrorCode::UnknownTag, message)));

    assert!(decode(&bytes).unwrap().unwrap_err().message.has_id());
}
