//! Tests slow network links. A large transfer takes long, but it does not disturb heartbeats or
//! other traffic.

use anyhow::{Context as _, ensure};
use futures::{SinkExt as _, StreamExt as _};
use labkeeper_proto::v1::live_response::Kind;
use labkeeper_proto::v1::{self, value};
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::{Cluster, Lab, Nemesis, Setup, Step, Victim, timing};
use prost::Message as _;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_tungstenite::client_async;
use tokio_tungstenite::tungstenite::Message;

/// The number of tags in a large lab. Its site configuration is 2 MB, and so is the web UI's
/// snapshot of it.
const TAGS: usize = 12_000;
/// The bandwidth of the links between nodes (1 Mbit/s).
const LINK_BYTES_PER_S: u32 = 125_000;
/// Slower timing than the default, so that a busy test host causes no election. A stream without
/// progress is aborted after four seconds. That is a third of the time needed to transfer the
/// uncompressed configuration.
pub(crate) const TIMING: &str = "\n[timing]\nheartbeat = \"200ms\"\nelection_timeout = [\"1s\", \"2s\"]\nrenew = \"500ms\"\nlease = \"6s\"\n";
/// The bandwidth of the client's link (4 Mbit/s).
const CLIENT_BYTES_PER_S: u32 = 500_000;
/// The web UI considers the connection lost after this long without a message.
const SILENCE_MAX: Duration = Duration::from_millis(700);

/// Applies the cluster's site configuration with thousands of additional tags. Their devices' port
/// stays reserved as long as the returned lab exists.
async fn apply_large_config(cluster: &Cluster) -> anyhow::Result<Lab> {
    let large = Lab::empty().with_probes(TAGS)?;
    let small = std::fs::read_to_string(cluster.site_file())?;
    let probes = large.site_toml().replace(Lab::empty().site_toml(), "");
    let file = cluster.dir().join("large.toml");
    std::fs::write(&file, small + &probes)?;
    let output = cli::run(
        &cluster.endpoints(),
        &["site", "apply", &file.display().to_string(), "--yes"],
    )
    .await?
    .with_code(0)?;
    ensure!(
        output.out.contains("applied as version 2"),
        "{}",
        output.out
    );
    Ok(large)
}

#[tokio::test]
async fn large_configuration_commits_over_slow_links_without_an_election() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::standard()?)
        .with_network()
        .with_node_toml(TIMING)
        .start()
        .await?;
    let mut nemesis = Nemesis::default();
    nemesis
        .run(
            &mut cluster,
            &[0, 1, 2].map(|node| Step::LimitBandwidth(Victim::Node(node), LINK_BYTES_PER_S)),
        )
        .await?;
    let before = cluster.nodes[cluster.leader().await?]
        .client
        .status()
        .await?;
    let _probes = apply_large_config(&cluster).await?;
    let set = cluster
        .set(0, setpoint("cryo/bank-cryo/s01", value::Kind::Number(7.0)))
        .await?;
    cluster.wait_applied(set.log_index).await?;
    let after = cluster.nodes[cluster.leader().await?]
        .client
        .status()
        .await?;
    assert_eq!(
        (after.term, &after.leader),
        (before.term, &before.leader),
        "there was an election"
    );
    cluster.finish()
}

#[tokio::test]
async fn live_socket_on_a_slow_link_never_looks_disconnected() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let _probes = apply_large_config(&cluster).await?;
    let url = cluster.nodes[0]
        .client
        .url("/api/v1/live")
        .replace("http://", "ws://");
    let node: SocketAddr = url
        .trim_start_matches("ws://")
        .trim_end_matches("/api/v1/live")
        .parse()?;
    let (mut live, _) = client_async(&url, slow_reader(node).await?).await?;
    let subscribe = v1::LiveSubscribe {
        selectors: vec![],
        rate_hz_max: 10,
        parts: true,
        ..Default::default()
    };
    let request = v1::LiveRequest {
        kind: Some(v1::live_request::Kind::Subscribe(subscribe)),
    };
    live.send(Message::binary(request.encode_to_vec())).await?;
    let mut tags = 0;
    let mut last_message_at = Instant::now();
    let mut silence = Duration::ZERO;
    let started_at = Instant::now();
    let mut parts = 0;
    while tags < TAGS {
        let message = tokio::time::timeout(wait::SOON, live.next())
            .await
            .context("no message arrived")?
            .context("the socket closed")??;
        // Measure from the first part on. Before that, the test host may be busy.
        silence = if tags > 0 {
            silence.max(last_message_at.elapsed())
        } else {
            Duration::ZERO
        };
        last_message_at = Instant::now();
        let kind = v1::LiveResponse::decode(message.into_data())?
            .kind
            .context("a kind")?;
        parts += usize::from(matches!(kind, Kind::Snapshot(_)));
        match kind {
            Kind::Snapshot(part) if part.first == 0 => tags = part.tags.len(),
            Kind::Snapshot(part) => tags += part.tags.len(),
            _ => {}
        }
    }
    println!(
        "{tags} tags after {:?}, {silence:?} of silence at most",
        started_at.elapsed()
    );
    assert!(
        started_at.elapsed() > SILENCE_MAX * 2,
        "the link was not slow"
    );
    assert!(parts > 10, "{tags} tags came in {parts} messages");
    timing::assert_below(silence, SILENCE_MAX, "the wait for the next message");
    cluster.finish()
}

/// Returns a connection to `to` whose incoming data is throttled to [`CLIENT_BYTES_PER_S`].
async fn slow_reader(to: SocketAddr) -> anyhow::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(16 * 1024)?;
    let server = socket.connect(to).await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let throttled = TcpStream::connect(listener.local_addr()?).await?;
    let (mut client, _) = listener.accept().await?;
    tokio::spawn(async move {
        let (mut server_in, mut server_out) = server.into_split();
        let (mut client_in, mut client_out) = client.split();
        let downstream = async {
            let mut buffer = vec![0; 4 * 1024];
            while let Ok(len @ 1..) = server_in.read(&mut buffer).await {
                tokio::time::sleep(Duration::from_secs(len as u64) / CLIENT_BYTES_PER_S).await;
                if client_out.write_all(&buffer[..len]).await.is_err() {
                    return;
                }
            }
        };
        let upstream = tokio::io::copy(&mut client_in, &mut server_out);
        let _ = tokio::join!(downstream, upstream);
    });
    Ok(throttled)
}
