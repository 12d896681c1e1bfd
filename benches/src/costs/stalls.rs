//! Measures how long a call keeps waiting when its node has applied the outcome before the leader's response arrives. That order is rare
//! on loopback, so a proxy in front of the leader causes it for every call.

use super::{row, wait_for_control};
use crate::{labkeeper, load};
use labkeeper_tests::Setup;
use labkeeper_tests::distribution::Distribution;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// The delay of the leader's responses. It is ten times the duration of a verified setpoint, and well below the interval of renewals.
const DELAY: Duration = Duration::from_millis(50);
/// The calls take 12 s if each one waits for the next renewal.
const CALLS: u64 = 40;
/// The number of reads that the proxy can hold back. It is far more than a connection delivers within [`DELAY`].
const DELAYED_READS_MAX: usize = 1_024;

pub(super) async fn measure(dir: &Path) -> anyhow::Result<String> {
    // Of two nodes, only the first votes, so it stays the leader.
    let mut cluster = Setup::new(2, labkeeper::lab()?).reaching_only("driven").in_dir(dir.to_path_buf()).uninitialised().await?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let leader = &mut cluster.nodes[0];
    leader.stop().await?;
    leader.peers = listener.local_addr()?;
    std::fs::write(leader.config(), leader.config_text(&leader.data_dir(), ""))?;
    // Dropping the set ends the proxy.
    let mut proxy = JoinSet::new();
    proxy.spawn(serve(listener, leader.grpc.address()));
    leader.start().await?;
    cluster.initialize().await?;
    cluster.apply().await?;
    wait_for_control(&cluster.nodes[1].client).await?;

    let mut client = load::Client::LabkeeperVerified(cluster.nodes[1].client.commands());
    let mut waits = Distribution::default();
    for n in 1..=CALLS {
        let sent = Instant::now();
        client.send(n).await?;
        waits.add(sent.elapsed().saturating_sub(DELAY));
    }
    cluster.finish()?;
    Ok(row("duration of a forwarded, verified setpoint, without the added delay", &waits.to_string(), "no wait for another log entry"))
}

async fn serve(listener: TcpListener, node: SocketAddr) {
    while let Ok((caller, _)) = listener.accept().await {
        tokio::spawn(forward(caller, node));
    }
}

/// Forwards one connection until either side closes it, and delays the node's data.
async fn forward(mut caller: TcpStream, node: SocketAddr) -> anyhow::Result<()> {
    let mut node = TcpStream::connect(node).await?;
    caller.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let (mut from_caller, mut to_caller) = caller.split();
    let (mut from_node, mut to_node) = node.split();
    let (queue, mut delayed) = tokio::sync::mpsc::channel::<(Instant, Vec<u8>)>(DELAYED_READS_MAX);
    let receive = async {
        // It holds one HTTP/2 frame of the default size.
        let mut buffer = Vec::<u8>::with_capacity(16 << 10);
        while from_node.read_buf(&mut buffer).await? > 0 {
            queue.send((Instant::now() + DELAY, buffer.clone())).await?;
            buffer.clear();
        }
        anyhow::Ok(())
    };
    let deliver = async {
        while let Some((due, bytes)) = delayed.recv().await {
            sleep_until(due).await;
            to_caller.write_all(&bytes).await?;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        result = tokio::io::copy(&mut from_caller, &mut to_node) => result.map(drop).map_err(anyhow::Error::from),
        result = receive => result,
        result = deliver => result,
    }
}
