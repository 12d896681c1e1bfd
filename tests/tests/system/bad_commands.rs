//! Tests invalid commands. Each is rejected with an error code, a message and a remedy, and writes
//! to no device.

use anyhow::Context as _;
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{self, CommandState, SetSetpointRequest};
use labkeeper_tests::harness::client::{lab_code, remedy, setpoint};
use labkeeper_tests::{Client, Cluster};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const GAIN: &str = "cryo/bank-cryo/gain";
const S00: &str = "cryo/bank-cryo/s00";

/// The error that a client receives: code, message and remedy.
type ErrorParts = (String, String, String);

/// Sends a request and returns its error, whether that arrives in the command or as a gRPC status.
async fn refusal(client: &Client, request: SetSetpointRequest) -> anyhow::Result<ErrorParts> {
    match client.set(request).await {
        Ok(command) => {
            anyhow::ensure!(
                matches!(
                    command.state(),
                    CommandState::Rejected | CommandState::Expired
                ),
                "accepted: {command:?}"
            );
            let error = command.error.context("the rejected command has no error")?;
            Ok((error.code, error.message, error.remedy))
        }
        Err(status) => Ok((
            lab_code(&status),
            status.message().to_owned(),
            remedy(&status),
        )),
    }
}

#[tokio::test]
async fn value_that_is_invalid_for_the_tag_is_rejected() -> anyhow::Result<()> {
    let cases = [
        (
            "cryo/bank-cryo/nothing",
            Kind::Number(1.0),
            "LAB3001",
            "nothing",
        ),
        ("cryo/gain", Kind::Number(1.0), "LAB3001", "cryo/gain"),
        (
            "cryo/bank-cryo/level",
            Kind::Unsigned(1),
            "LAB3002",
            "level",
        ),
        (GAIN, Kind::Text("warm".into()), "LAB3003", "f32"),
        ("cryo/bank-cryo/ready", Kind::Number(1.0), "LAB3003", "bool"),
        (S00, Kind::Number(2.5), "LAB3003", "whole"),
        (GAIN, Kind::Number(f64::NAN), "LAB3004", "NaN"),
        (GAIN, Kind::Number(f64::INFINITY), "LAB3004", "infin"),
        (GAIN, Kind::Number(100.5), "LAB3005", "0 to 100"),
        (GAIN, Kind::Integer(-1), "LAB3005", "0 to 100"),
        (S00, Kind::Unsigned(1 << 32), "LAB3006", "4294967295"),
        (S00, Kind::Integer(-1), "LAB3006", "0 to"),
    ];
    let cluster = Cluster::without_faults(3).await?;
    let follower = &cluster.nodes[cluster.follower().await?].client;
    for (tag, value, code, expected_text) in cases {
        let (actual_code, message, remedy) =
            refusal(follower, setpoint(tag, value.clone())).await?;
        assert_eq!(actual_code, code, "{tag} {value:?}: {message}");
        assert!(
            message.contains(expected_text),
            "the message of {code} is {message:?}, which lacks {expected_text:?}"
        );
        assert!(!remedy.is_empty(), "{code} has no remedy");
    }
    expect_no_writes(&cluster).await?;
    cluster.finish()
}

#[tokio::test]
async fn invalid_request_fields_are_rejected_with_a_remedy() -> anyhow::Result<()> {
    let hours_ahead_ms = |hours: u64| -> anyhow::Result<i64> {
        let ahead =
            SystemTime::now().duration_since(UNIX_EPOCH)? + Duration::from_secs(3_600 * hours);
        Ok(i64::try_from(ahead.as_millis())?)
    };
    let valid_request = || setpoint(GAIN, Kind::Number(1.0));
    let cases = [
        (
            SetSetpointRequest {
                expected_revision: Some(7),
                ..valid_request()
            },
            "LAB3007",
        ),
        (
            SetSetpointRequest {
                deadline_unix_ms: 1_000,
                ..valid_request()
            },
            "LAB3008",
        ),
        (
            SetSetpointRequest {
                deadline_unix_ms: hours_ahead_ms(25)?,
                ..valid_request()
            },
            "LAB3015",
        ),
        (
            SetSetpointRequest {
                id: "not-a-uuid".into(),
                ..valid_request()
            },
            "LAB3013",
        ),
        (
            SetSetpointRequest {
                id: String::new(),
                ..valid_request()
            },
            "LAB3013",
        ),
        (
            SetSetpointRequest {
                id: uuid::Uuid::nil().to_string(),
                ..valid_request()
            },
            "LAB3013",
        ),
        (
            SetSetpointRequest {
                value: None,
                ..valid_request()
            },
            "LAB5001",
        ),
        (
            SetSetpointRequest {
                value: Some(v1::Value { kind: None }),
                ..valid_request()
            },
            "LAB5001",
        ),
        (
            SetSetpointRequest {
                wait: 99,
                ..valid_request()
            },
            "LAB5001",
        ),
        (
            SetSetpointRequest {
                wait_ms_max: 60_001,
                ..valid_request()
            },
            "LAB5001",
        ),
        (
            SetSetpointRequest {
                actor: "x".repeat(100_000),
                ..valid_request()
            },
            "LAB5001",
        ),
        (
            SetSetpointRequest {
                reason: "x".repeat(100_000),
                ..valid_request()
            },
            "LAB5001",
        ),
    ];
    let cluster = Cluster::without_faults(3).await?;
    for (node, (request, code)) in (0..3).cycle().zip(cases) {
        let (actual_code, message, remedy) = refusal(&cluster.nodes[node].client, request).await?;
        assert_eq!(actual_code, code, "{message}");
        assert!(
            !message.is_empty() && !remedy.is_empty(),
            "{code}: {message:?}, {remedy:?}"
        );
    }
    expect_no_writes(&cluster).await?;
    cluster.finish()
}

#[tokio::test]
async fn command_id_cannot_be_reused_for_another_command() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(3).await?;
    let first = setpoint(GAIN, Kind::Number(1.0));
    let accepted = cluster.set(0, first.clone()).await?;
    let other_value = SetSetpointRequest {
        value: setpoint(GAIN, Kind::Number(2.0)).value,
        ..first.clone()
    };
    let other_tag = SetSetpointRequest {
        tag: S00.into(),
        ..first.clone()
    };
    for (node, request) in [(1, other_value), (2, other_tag)] {
        assert_eq!(
            refusal(&cluster.nodes[node].client, request).await?.0,
            "LAB3009"
        );
    }
    let retried = cluster.set(2, first).await?;
    assert_eq!(
        (retried.revision, retried.log_index),
        (accepted.revision, accepted.log_index)
    );

    // Rejections are remembered too: the same id gets the same result, even after the cause is
    // gone.
    let refused = SetSetpointRequest {
        expected_revision: Some(2),
        ..setpoint(GAIN, Kind::Number(3.0))
    };
    assert_eq!(
        refusal(&cluster.nodes[0].client, refused.clone()).await?.0,
        "LAB3007"
    );
    cluster.set(0, setpoint(GAIN, Kind::Number(4.0))).await?;
    assert_eq!(
        refusal(&cluster.nodes[1].client, refused).await?.0,
        "LAB3007"
    );
    cluster.finish()
}

#[tokio::test]
async fn invalid_selector_unknown_tag_and_unknown_command_are_errors() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = &cluster.nodes[0].client;
    for selector in ["", "cryo//gain", "cryo/[/x", &"x".repeat(300)] {
        let request = v1::GetTagsRequest {
            selectors: vec![selector.into()],
            linearizable: false,
            ..Default::default()
        };
        let status = client.tags().get_tags(request).await.expect_err(selector);
        assert_eq!(lab_code(&status), "LAB5004", "{selector:?}: {status}");
    }
    let request = v1::GetTagsRequest {
        selectors: vec!["cryo/bank-cryo/nothing".into()],
        linearizable: true,
        ..Default::default()
    };
    assert_eq!(
        lab_code(
            &client
                .tags()
                .get_tags(request)
                .await
                .expect_err("no such tag")
        ),
        "LAB3001"
    );
    let unknown_command = v1::GetCommandRequest {
        id: uuid::Uuid::now_v7().to_string(),
        wait: 0,
        wait_ms_max: 0,
    };
    assert_eq!(
        lab_code(
            &client
                .commands()
                .get_command(unknown_command)
                .await
                .expect_err("no such command")
        ),
        "LAB3014"
    );
    cluster.finish()
}

async fn expect_no_writes(cluster: &Cluster) -> anyhow::Result<()> {
    let writes = cluster.plant.writes().await?;
    anyhow::ensure!(
        writes.is_empty(),
        "a refused command reached a device: {writes:#?}"
    );
    for node in &cluster.nodes {
        for reading in node.client.readings("**").await? {
            anyhow::ensure!(
                reading.setpoint.is_none(),
                "a refused command left a setpoint: {reading:#?}"
            );
        }
    }
    Ok(())
}
