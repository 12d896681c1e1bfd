//! Tests that a client that loses its access also loses its open streams and sockets, on every
//! node.

use super::*;
use futures::future::{BoxFuture, try_join_all};
use labkeeper_proto::v1::recovery_service_client::RecoveryServiceClient;
use labkeeper_proto::v1::tree_service_client::TreeServiceClient;
use labkeeper_tests::harness::alarms;
use labkeeper_tests::{Cluster, Lab, Setup, timing};
use std::time::{Duration, Instant};

/// The time within which a stream must end after its client loses access. A node checks access five
/// times a second. The rest is margin for a busy host.
const ENDS_WITHIN: Duration = Duration::from_secs(5);

/// Reads a stream to its end, and returns the error code that ended it.
type StreamEnd = BoxFuture<'static, anyhow::Result<Option<ErrorCode>>>;

async fn read_to_end<T: Send + 'static>(
    response: tonic::Response<tonic::Streaming<T>>,
) -> anyhow::Result<StreamEnd> {
    let mut stream = response.into_inner();
    stream.message().await?.context("a first message")?;
    Ok(Box::pin(async move {
        loop {
            match stream.message().await {
                Ok(Some(_)) => {}
                ended => return Ok(grpc_error_code(ended)),
            }
        }
    }))
}

/// Opens on each node a busy stream, an idle stream, a stream that is forwarded to the first node,
/// and a live socket.
async fn open_everything(cluster: &Cluster, token: Option<&str>) -> anyhow::Result<Vec<StreamEnd>> {
    let mut open = vec![];
    for client in cluster.clients() {
        let client = token.map_or_else(|| client.without_token(), |token| client.with_token(token));
        open.push(
            read_to_end(
                client
                    .tags()
                    .watch_tags(v1::WatchTagsRequest::default())
                    .await?,
            )
            .await?,
        );
        open.push(
            read_to_end(
                alarms::service(&client)
                    .watch_alarms(v1::WatchAlarmsRequest::default())
                    .await?,
            )
            .await?,
        );
        let tree = v1::WatchTreeRequest {
            node: cluster.nodes[0].name.clone(),
            passed_on: false,
        };
        open.push(
            read_to_end(
                TreeServiceClient::new(client.channel())
                    .watch_tree(tree)
                    .await?,
            )
            .await?,
        );
        let mut socket = open_live_socket(&client, token).await?;
        assert_eq!(next_refusal(&mut socket).await?, None);
        open.push(Box::pin(async move {
            loop {
                if let Some(code) = next_refusal(&mut socket).await? {
                    ensure!(
                        next_message(&mut socket).await.is_err(),
                        "a message arrived after the refusal"
                    );
                    return Ok(Some(code));
                }
            }
        }));
    }
    Ok(open)
}

async fn expect_all_to_end(
    open: Vec<StreamEnd>,
    expected_code: ErrorCode,
) -> anyhow::Result<Duration> {
    let started_at = Instant::now();
    let ends = tokio::time::timeout(wait::SOON, try_join_all(open))
        .await
        .context("a stream did not end")??;
    ensure!(
        ends.iter().all(|end| *end == Some(expected_code)),
        "{ends:?}"
    );
    timing::assert_below(started_at.elapsed(), ENDS_WITHIN, "ending the streams");
    Ok(started_at.elapsed())
}

#[tokio::test]
async fn streams_end_on_token_revocation_and_when_authentication_is_enabled() -> anyhow::Result<()>
{
    let cluster = Setup::new(3, Lab::for_nodes(3)?)
        .with_auth()
        .with_long_lease()
        .start()
        .await?;
    let admin = &cluster.nodes[1].client;
    let token = cluster.create_token("logger", &["viewer"]).await?;
    let open = open_everything(&cluster, Some(&token.secret)).await?;
    expect_ok(post(admin, "tokens/revoke", json!({ "tokenId": token.id })).await?)?;
    println!(
        "the last stream ended {:?} after the revocation",
        expect_all_to_end(open, ErrorCode::TokenEnded).await?
    );

    expect_ok(
        post(
            admin,
            "access",
            json!({ "closed": false, "reason": "an old logger" }),
        )
        .await?,
    )?;
    for client in cluster.clients() {
        wait::until(
            "the node to accept unauthenticated clients",
            wait::SOON,
            || async { client.without_token().status().await },
        )
        .await?;
    }
    let open = open_everything(&cluster, None).await?;
    for path in ["people", "tokens", "secrets"] {
        expect_error(
            &get(&admin.without_token(), path).await?,
            401,
            ErrorCode::ProofNeeded,
        )?;
    }
    cluster.nodes[2]
        .client
        .without_token()
        .request(
            "GET",
            "/api/v1/alarms",
            &[("user-agent", "old-logger/1")],
            "",
        )
        .await?;
    let status: v1::GetAccessStatusResponse =
        serde_json::from_value(expect_ok(get(admin, "access").await?)?)?;
    let logger = status
        .strangers
        .iter()
        .find(|listed| listed.program == "old-logger/1")
        .with_context(|| format!("{status:?}"))?;
    assert_eq!(
        (&logger.node, logger.call.as_str(), logger.unproven),
        (&cluster.nodes[2].name, "ListAlarms", true)
    );
    expect_ok(post(admin, "access", json!({ "closed": true })).await?)?;
    expect_all_to_end(open, ErrorCode::ProofNeeded).await?;

    let restart = json!({ "node": cluster.nodes[0].name, "path": "telemetry/rate", "action": "CHILD_ACTION_RESTART" });
    expect_ok(post(admin, "tree/control", restart).await?)?;
    wait_for_audit_entry(admin, |entry| {
        entry.action == "permit" && entry.actor == "ann" && entry.target.contains("telemetry/rate")
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn partitioned_node_serves_reads_but_no_writes_for_a_revoked_token() -> anyhow::Result<()> {
    const SET: &str = "cryo/bank-cryo/s00";
    let mut cluster = Setup::new(3, Lab::standard()?)
        .with_network()
        .with_auth()
        .start()
        .await?;
    let token = cluster.create_token("laptop", &["engineer"]).await?;
    let isolated = cluster.follower().await?;
    let revoked_client = cluster.nodes[isolated].client.with_token(&token.secret);
    let admin = cluster.nodes[cluster.leader().await?].client.clone();
    revoked_client.reading(SET).await?;
    let sides = [
        vec![isolated],
        (0..3).filter(|node| *node != isolated).collect(),
    ];
    cluster
        .network
        .as_mut()
        .context("a network")?
        .change(|links| links.partition(&sides))?;
    expect_ok(post(&admin, "tokens/revoke", json!({ "tokenId": token.id })).await?)?;

    revoked_client.reading(SET).await?;
    let restart =
        json!({ "path": "telemetry/rate", "action": "CHILD_ACTION_RESTART", "passedOn": true });
    let (set, restarted) = tokio::try_join!(
        post(&revoked_client, "commands", setpoint_body(SET, 666)),
        post(&revoked_client, "tree/control", restart)
    )?;
    ensure!(
        set.status >= 503 && restarted.status >= 503,
        "{set:?} {restarted:?}"
    );
    let cut_off = &cluster.nodes[isolated].client;
    wait::until(
        "the backup error to point to admin.sock",
        wait::SOON,
        || async {
            let response = RecoveryServiceClient::new(cut_off.channel())
                .get_backup(v1::GetBackupRequest {})
                .await;
            ensure!(
                response.is_err_and(|status| status
                    .message()
                    .contains("use admin.sock for the backup"))
            );
            Ok(())
        },
    )
    .await?;
    cluster
        .run_on_admin_socket(
            isolated,
            &[
                "backup",
                &cluster.dir().join("site.lkb").display().to_string(),
            ],
        )
        .await?
        .with_code(0)?;

    // After a restart, the state on the node's disk may be even older.
    cluster.nodes[isolated].kill9()?;
    cluster.nodes[isolated].launch()?;
    wait::until("the node to start", wait::SOON, || {
        revoked_client.get("/healthz")
    })
    .await?;
    for client in [
        revoked_client.with_new_connections(),
        revoked_client.with_new_connections().without_token(),
    ] {
        expect_error(&get(&client, "tags").await?, 503, ErrorCode::NoLeader)?;
    }
    RecoveryServiceClient::new(revoked_client.with_new_connections().channel())
        .get_log_end(v1::GetLogEndRequest {})
        .await
        .context("recovery needs this call")?;
    cluster
        .network
        .as_mut()
        .context("a network")?
        .change(|links| links.heal())?;
    wait::until(
        "the node to learn of the revocation",
        wait::SOON,
        || async {
            expect_error(
                &get(&revoked_client, "tags").await?,
                401,
                ErrorCode::TokenEnded,
            )
        },
    )
    .await?;
    assert_eq!(admin.reading(SET).await?.setpoint, None);
    cluster.finish()
}
