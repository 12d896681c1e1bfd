//! Tests that alarm and control operations are idempotent. An operation is undone by another user,
//! and then retried with the same request id through another node and under a new leader. The retry
//! succeeds and has no effect.

use anyhow::ensure;
use labkeeper_proto::v1::{self, control_service_client::ControlServiceClient};
use labkeeper_tests::harness::alarms::{alarm, journal, service};
use labkeeper_tests::harness::client::lab_code;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Client, Cluster};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tonic::Code;

const ALARM: &str = "cryo/bank-cryo/comm-fault";
const SCOPE: &str = "device/bank-cryo";

fn new_id() -> String {
    uuid::Uuid::now_v7().to_string()
}

/// Retries a request until a leader accepts or rejects it. The previous leader may have just died.
async fn retry_until_decided<T>(
    description: &str,
    send: impl AsyncFn() -> Result<T, tonic::Status>,
) -> anyhow::Result<Result<T, tonic::Status>> {
    wait::until(description, wait::SOON, || async {
        match send().await {
            Err(status)
                if lab_code(&status).is_empty()
                    || matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded) =>
            {
                Err(status.into())
            }
            result => Ok(result),
        }
    })
    .await
}

async fn wait_for_shelved(node: &Client, shelved: bool) -> anyhow::Result<()> {
    wait::until("the expected shelving state", wait::SOON, || async {
        let status = alarm(node, ALARM).await?;
        ensure!(status.shelf.is_some() == shelved, "{status:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn late_retry_does_not_shelve_an_unshelved_alarm_again() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let leader = cluster.leader().await?;
    let others = cluster.clients_except(leader);
    let until = SystemTime::now().duration_since(UNIX_EPOCH)? + Duration::from_secs(3_600);
    let request = v1::ShelveAlarmRequest {
        alarm: ALARM.into(),
        until_unix_ns: Some(i64::try_from(until.as_nanos())?),
        actor: "ann".into(),
        reason: "works".into(),
        id: new_id(),
    };
    let shelve = async |node: &Client, request: &v1::ShelveAlarmRequest| {
        service(node).shelve_alarm(request.clone()).await
    };
    retry_until_decided("the shelve request", || shelve(&others[0], &request)).await??;
    wait_for_shelved(&others[1], true).await?;

    cluster.nodes[leader].kill9()?;
    let unshelve = v1::AlarmDeedRequest {
        alarm: ALARM.into(),
        actor: "bob".into(),
        reason: "seen to".into(),
        id: new_id(),
    };
    retry_until_decided("the unshelve request", || async {
        service(&others[1]).unshelve_alarm(unshelve.clone()).await
    })
    .await??;
    retry_until_decided("the late retry", || shelve(&others[1], &request)).await??;
    wait_for_shelved(&others[0], false).await?;
    let shelved = journal(&others[0])
        .await?
        .into_iter()
        .filter(|row| row.transition == "SHELVED")
        .count();
    assert_eq!(shelved, 1, "the alarm must be shelved only once");

    let other = v1::ShelveAlarmRequest {
        reason: "holiday".into(),
        ..request.clone()
    };
    let refused = retry_until_decided("another request with the same id", || {
        shelve(&others[0], &other)
    })
    .await?
    .expect_err("an id must not be reused");
    assert_eq!(
        (refused.code(), lab_code(&refused).as_str()),
        (Code::InvalidArgument, "LAB3009"),
        "{refused:?}"
    );
    let invalid_id = v1::ShelveAlarmRequest {
        id: "seven".into(),
        ..request
    };
    let refused = retry_until_decided("a request with an invalid id", || {
        shelve(&others[0], &invalid_id)
    })
    .await?
    .expect_err("the id is invalid");
    assert_eq!(refused.code(), Code::InvalidArgument, "{refused:?}");
    cluster.nodes[leader].start().await?;
    wait_for_shelved(&cluster.nodes[leader].client, false).await?;
    cluster.finish()
}

#[tokio::test]
async fn late_retry_does_not_retake_broken_control() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let leader = cluster.leader().await?;
    let others = cluster.clients_except(leader);
    let service = |node: &Client| ControlServiceClient::new(node.channel());
    let take_request = v1::TakeControlRequest {
        scope: SCOPE.into(),
        actor: "ann".into(),
        client: "desk".into(),
        reason: "tuning".into(),
        hold_ms: 600_000,
        id: new_id(),
    };
    let take = async |node: &Client| service(node).take_control(take_request.clone()).await;
    let held = retry_until_decided("the take request", || take(&others[0]))
        .await??
        .into_inner()
        .held;
    assert_eq!(held.len(), 1, "{held:?}");

    cluster.nodes[leader].kill9()?;
    let break_request = v1::ControlDeedRequest {
        scope: SCOPE.into(),
        actor: "bob".into(),
        reason: "she has left".into(),
        id: new_id(),
    };
    retry_until_decided("the break request", || async {
        service(&others[1])
            .break_control(break_request.clone())
            .await
    })
    .await??;
    let held = retry_until_decided("the late retry", || take(&others[1]))
        .await??
        .into_inner()
        .held;
    assert_eq!(held, vec![], "the retry must not give control back to ann");
    cluster.nodes[leader].start().await?;
    cluster.finish()
}
