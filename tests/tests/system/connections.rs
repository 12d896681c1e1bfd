//! Tests the limits of connections: leaked connections, cancelled requests and file descriptor
//! exhaustion.

use anyhow::{Context as _, ensure};
use futures::future::join_all;
use futures::{SinkExt as _, StreamExt as _};
use labkeeper_proto::v1;
use labkeeper_tests::harness::client::{lab_code, setpoint};
use labkeeper_tests::harness::process::{Process, program};
use labkeeper_tests::harness::{alarms, cli, wait};
use labkeeper_tests::{Client, Cluster};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit, setrlimit};
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;

/// The node's hard limit on open files. With this limit, each port accepts 64 connections, of which
/// 48 may be busy.
const OPEN_FILES: u64 = 512;

async fn wait_for_alarm_text(client: &Client, text: &str) -> anyhow::Result<()> {
    wait::until("the alarm", wait::SOON, || async {
        let alarm = format!(
            "{:?}",
            alarms::alarm(client, "system/connections/lab-a").await?
        );
        ensure!(alarm.contains(text), "{alarm}");
        Ok(())
    })
    .await
}

async fn wait_for_value(
    stream: &mut tonic::Streaming<v1::WatchTagsResponse>,
    value: &v1::value::Kind,
) -> anyhow::Result<()> {
    let sees_value = async {
        while !format!(
            "{:?}",
            stream.message().await?.context("the stream has ended")?
        )
        .contains(&format!("{value:?}"))
        {}
        Ok(())
    };
    timeout(wait::SOON, sees_value).await?
}

async fn make_leader(cluster: &Cluster, node: usize) -> anyhow::Result<()> {
    let request = v1::TransferLeaderRequest {
        node: cluster.nodes[node].name.clone(),
    };
    wait::until("the transfer of leadership", wait::SOON, || async {
        cluster.nodes[2]
            .client
            .cluster()
            .transfer_leader(request.clone())
            .await?;
        Ok(())
    })
    .await
}

#[tokio::test]
async fn leaked_connections_do_not_block_log_peers_streams_or_admin_socket() -> anyhow::Result<()> {
    let file_limit = getrlimit(Resource::Nofile);
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: file_limit.maximum,
            ..file_limit
        },
    )?;
    let mut cluster = Cluster::start(3).await?;
    cluster.nodes[0].stop().await?;
    let config = cluster.nodes[0].config().display().to_string();
    let log = cluster.dir().join("limited.log");
    let limited = ["prlimit".to_owned(), format!("--nofile=128:{OPEN_FILES}")];
    let mut process = Process::start_with_prefix(
        "lab-a",
        &limited,
        &program()?,
        &["node", "--config", &config],
        &[],
        &log,
    )?;
    let client = cluster.nodes[0].client.with_new_connections();
    let tag = "cryo/bank-cryo/s01";
    wait::until("the node to have the site", wait::SOON, || {
        client.reading(tag)
    })
    .await?;
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", process.id()))?;
    let soft = limits.lines().find_map(|line| {
        line.strip_prefix("Max open files")?
            .split_whitespace()
            .next()?
            .parse()
            .ok()
    });
    assert_eq!(soft, Some(OPEN_FILES), "the soft limit is raised");

    let watch = || v1::WatchTagsRequest {
        selectors: vec![tag.into()],
        ..Default::default()
    };
    let mut stream = client
        .with_new_connections()
        .tags()
        .watch_tags(watch())
        .await?
        .into_inner();
    let mut socket = client.socket("/api/v1/live", &[]).await?;
    let mut leaked = vec![];
    for _ in 0..OPEN_FILES {
        for port in [&cluster.nodes[0].grpc, &cluster.nodes[0].http] {
            leaked.push(TcpStream::connect(port.address()).await?);
        }
    }
    for oldest in &mut leaked[..2] {
        ensure!(
            timeout(wait::SOON, oldest.read_u8())
                .await
                .context("an idle connection stays open")?
                .is_err()
        );
    }
    wait_for_alarm_text(&cluster.nodes[1].client, "limit of 64 connections").await?;
    client
        .reading(tag)
        .await
        .context("a client whose idle connection was closed connects again")?;
    assert_eq!(client.get("/api/v1/tags").await?.0, 200);

    let mut streams = vec![];
    let refusal = loop {
        match client
            .with_new_connections()
            .tags()
            .watch_tags(watch())
            .await
        {
            Ok(stream) => streams.push(stream),
            Err(status) => break status,
        }
        ensure!(streams.len() < 64, "no stream is refused");
    };
    assert_eq!(
        (streams.len(), lab_code(&refusal)),
        (47, labkeeper_model::ErrorCode::Overloaded.to_string()),
        "{refusal}"
    );

    // A restarted node needs new connections to the port that is at its limit, and the election
    // needs access to the log.
    cluster.nodes[2].stop().await?;
    cluster.nodes[2].start().await?;
    make_leader(&cluster, 0).await?;
    let value = v1::value::Kind::Unsigned(77);
    cluster.nodes[2]
        .client
        .set(setpoint(tag, value.clone()))
        .await?;
    cli::run(
        &cluster.nodes[0].admin_sock().display().to_string(),
        &["get", tag],
    )
    .await?
    .with_code(0)?;
    wait_for_value(&mut stream, &value).await?;
    socket.send(Message::Ping(Default::default())).await?;
    while !timeout(wait::SOON, socket.next())
        .await?
        .context("the live socket was closed")??
        .is_pong()
    {}
    process.ensure_running()?;
    process.ensure_no_panic()?;
    cluster.finish()
}

#[tokio::test]
async fn node_recovers_from_descriptor_exhaustion_during_an_election() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    // After these transfers, both other nodes have connections to the first node.
    make_leader(&cluster, 1).await?;
    make_leader(&cluster, 2).await?;
    let pid = Pid::from_raw(cluster.nodes[0].process()?.id().try_into()?);
    let before = prlimit(
        pid,
        Resource::Nofile,
        Rlimit {
            current: Some(3),
            ..getrlimit(Resource::Nofile)
        },
    )?;
    make_leader(&cluster, 1).await?;
    cluster.nodes[0]
        .wait_for_log("limit of 3 open files")
        .await?;
    prlimit(pid, Resource::Nofile, before)?;

    wait_for_alarm_text(&cluster.nodes[1].client, "open files").await?;
    let set = cluster
        .set(
            0,
            setpoint("cryo/bank-cryo/s01", v1::value::Kind::Unsigned(7)),
        )
        .await?;
    cluster.wait_applied(set.log_index).await?;
    cluster.nodes[0].process()?.ensure_running()?;
    cluster.finish()
}

#[tokio::test]
async fn requests_that_time_out_at_a_stalled_node_do_not_end_the_streams_of_their_connection()
-> anyhow::Result<()> {
    let mut cluster = Cluster::start(1).await?;
    let client = cluster.nodes[0].client.with_new_connections();
    let tag = "cryo/bank-cryo/s01";
    let mut stream = client
        .tags()
        .watch_tags(v1::WatchTagsRequest {
            selectors: vec![tag.into()],
            ..Default::default()
        })
        .await?
        .into_inner();

    cluster.nodes[0].pause()?;
    // The cancellations of a round are sent while the next round waits.
    for _ in 0..5 {
        let responses =
            join_all((0..100).map(|_| timeout(Duration::from_millis(200), client.status()))).await;
        assert!(
            responses.iter().all(Result::is_err),
            "a request to the frozen node did not time out"
        );
    }
    cluster.nodes[0].resume()?;

    let value = v1::value::Kind::Unsigned(77);
    cluster.set(0, setpoint(tag, value.clone())).await?;
    wait_for_value(&mut stream, &value).await?;
    cluster.finish()
}
