//! Starts two nodes with a proxy in front of the leader, which delays its responses. The proxy does
//! not limit the bandwidth.

use labkeeper_tests::{Cluster, Setup};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// The delay of the leader's responses. It is ten times the duration of a verified setpoint, and
/// well below the interval of renewals.
pub(super) const DELAY: Duration = Duration::from_millis(50);
/// The number of reads that the proxy can hold back. It is far more than a connection delivers
/// within [`DELAY`].
const DELAYED_READS_MAX: usize = 1_024;

/// Starts a setup of two nodes, and applies its lab. Only the first node votes, so it stays the
/// leader. The proxy runs in `tasks`.
pub(super) async fn start(setup: Setup, tasks: &mut JoinSet<()>) -> anyhow::Result<Cluster> {
    let mut cluster = setup.uninitialised().await?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let leader = &mut cluster.nodes[0];
    leader.stop().await?;
    leader.peers = listener.local_addr()?;
    std::fs::write(leader.config(), leader.config_text(&leader.data_dir(), ""))?;
    tasks.spawn(serve(listener, leader.grpc.address()));
    leader.start().await?;
    cluster.initialize().await?;
    cluster.apply().await?;
    Ok(cluster)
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
