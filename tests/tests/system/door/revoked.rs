//! What ends a caller's right ends what he has open, at every node.

use super::*;
use futures::future::{BoxFuture, try_join_all};
use labkeeper_proto::v1::recovery_service_client::RecoveryServiceClient;
use labkeeper_proto::v1::tree_service_client::TreeServiceClient;
use labkeeper_tests::{Cluster, Setup, alarms};
use std::time::{Duration, Instant};

/// A node looks five times a second; the rest is for a loaded machine.
const ENDS_WITHIN: Duration = Duration::from_secs(5);

/// Reads on, and gives the reason for the end.
type Reading = BoxFuture<'static, anyhow::Result<Option<ErrorCode>>>;

async fn reading<T: Send + 'static>(answer: tonic::Response<tonic::Streaming<T>>) -> anyhow::Result<Reading> {
    let mut stream = answer.into_inner();
    stream.message().await?.context("a first message")?;
    Ok(Box::pin(async move {
        loop {
            match stream.message().await {
                Ok(Some(_)) => {}
                ended => return Ok(code_of(ended)),
            }
        }
    }))
}

/// At each node a busy stream, a silent one, one that is handed on to the first node, and a socket.
async fn open_everything(cluster: &Cluster, token: Option<&str>) -> anyhow::Result<Vec<Reading>> {
    let mut open = vec![];
    for client in cluster.clients() {
        let client = token.map_or_else(|| client.nobody(), |token| client.with_token(token));
        open.push(reading(client.tags().watch_tags(v1::WatchTagsRequest::default()).await?).await?);
        open.push(reading(alarms::service(&client).watch_alarms(v1::WatchAlarmsRequest::default()).await?).await?);
        let tree = v1::WatchTreeRequest { node: cluster.nodes[0].name.clone(), passed_on: false };
        open.push(reading(TreeServiceClient::new(client.channel()).watch_tree(tree).await?).await?);
        let mut socket = live(&client, token).await?;
        assert_eq!(refusal(&mut socket).await?, None);
        open.push(Box::pin(async move {
            loop {
                if let Some(code) = refusal(&mut socket).await? {
                    ensure!(next(&mut socket).await.is_err(), "something came behind the refusal");
                    return Ok(Some(code));
                }
            }
        }));
    }
    Ok(open)
}

async fn all_end(open: Vec<Reading>, why: ErrorCode) -> anyhow::Result<Duration> {
    let began = Instant::now();
    let ends = tokio::time::timeout(ENDS_WITHIN, try_join_all(open)).await.context("a stream goes on")??;
    ensure!(ends.iter().all(|end| *end == Some(why)), "{ends:?}");
    Ok(began.elapsed())
}

#[tokio::test]
async fn streams_and_sockets_end_at_every_node_with_their_token_and_when_the_site_is_closed() -> anyhow::Result<()> {
    let cluster = Cluster::closed(3).await?;
    let (admin, token) = (&cluster.nodes[1].client, cluster.token("logger", &["viewer"]).await?);
    let open = open_everything(&cluster, Some(&token.secret)).await?;
    taken(post(admin, "tokens/revoke", json!({ "tokenId": token.id })).await?)?;
    println!("the last ended {:?} after the revocation", all_end(open, ErrorCode::TokenEnded).await?);

    taken(post(admin, "access", json!({ "closed": false, "reason": "an old logger" })).await?)?;
    for client in cluster.clients() {
        wait::until("the node is open", wait::SOON, || async { client.nobody().status().await }).await?;
    }
    let open = open_everything(&cluster, None).await?;
    for path in ["people", "tokens", "secrets"] {
        refused(&get(&admin.nobody(), path).await?, 401, ErrorCode::ProofNeeded)?;
    }
    cluster.nodes[2].client.nobody().request("GET", "/api/v1/alarms", &[("user-agent", "old-logger/1")], "").await?;
    let status: v1::GetAccessStatusResponse = serde_json::from_value(taken(get(admin, "access").await?)?)?;
    let logger = status.strangers.iter().find(|stranger| stranger.program == "old-logger/1").with_context(|| format!("{status:?}"))?;
    assert_eq!((&logger.node, logger.call.as_str(), logger.unproven), (&cluster.nodes[2].name, "ListAlarms", true));
    taken(post(admin, "access", json!({ "closed": true })).await?)?;
    all_end(open, ErrorCode::ProofNeeded).await?;

    let restart = json!({ "node": cluster.nodes[0].name, "path": "telemetry/rate", "action": "CHILD_ACTION_RESTART" });
    taken(post(admin, "tree/control", restart).await?)?;
    in_audit(admin, |entry| entry.action == "permit" && entry.actor == "ann" && entry.target.contains("telemetry/rate")).await?;
    cluster.finish()
}

#[tokio::test]
async fn a_node_that_is_cut_off_shows_values_and_does_nothing_for_a_token_that_has_ended_meanwhile() -> anyhow::Result<()> {
    const SET: &str = "cryo/bank-cryo/s00";
    let mut cluster = Setup::new(3, Lab::standard()?).with_network().closed().start().await?;
    let (token, alone) = (cluster.token("laptop", &["engineer"]).await?, cluster.follower().await?);
    let (thief, admin) = (cluster.nodes[alone].client.with_token(&token.secret), cluster.nodes[cluster.leader().await?].client.clone());
    thief.reading(SET).await?;
    let sides = [vec![alone], (0..3).filter(|node| *node != alone).collect()];
    cluster.network.as_mut().context("a network")?.change(|links| links.partition(&sides))?;
    taken(post(&admin, "tokens/revoke", json!({ "tokenId": token.id })).await?)?;

    thief.reading(SET).await?;
    let restart = json!({ "path": "telemetry/rate", "action": "CHILD_ACTION_RESTART", "passedOn": true });
    let (set, restarted) = tokio::try_join!(post(&thief, "commands", setting(SET, 666)), post(&thief, "tree/control", restart))?;
    ensure!(set.status >= 503 && restarted.status >= 503, "{set:?} {restarted:?}");
    let cut_off = &cluster.nodes[alone].client;
    wait::until("an admin is sent to the socket for a backup", wait::SOON, || async {
        let answer = RecoveryServiceClient::new(cut_off.channel()).get_backup(v1::GetBackupRequest {}).await;
        ensure!(answer.is_err_and(|said| said.message().contains("admin.sock gives")));
        Ok(())
    })
    .await?;
    cluster.local(alone, &["backup", &cluster.dir().join("site.lkb").display().to_string()]).await?.with_code(0)?;

    // What it finds on its disk after a start may be older still.
    cluster.nodes[alone].kill9()?;
    cluster.nodes[alone].launch()?;
    wait::until("it runs", wait::SOON, || thief.get("/healthz")).await?;
    for client in [thief.apart(), thief.apart().nobody()] {
        refused(&get(&client, "tags").await?, 503, ErrorCode::NoLeader)?;
    }
    RecoveryServiceClient::new(thief.apart().channel()).get_log_end(v1::GetLogEndRequest {}).await.context("recovery asks this")?;
    cluster.network.as_mut().context("a network")?.change(|links| links.heal())?;
    wait::until("it hears of the end", wait::SOON, || async { refused(&get(&thief, "tags").await?, 401, ErrorCode::TokenEnded) }).await?;
    assert_eq!(admin.reading(SET).await?.setpoint, None);
    cluster.finish()
}
