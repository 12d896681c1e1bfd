//! Slow links and a long-held state lock: large transfers may take long, but they never delay
//! heartbeats.

use crate::harness::{
    Node, TEST_TIMEOUT, apply_site_command, large_site, propose, state_bytes, test_deadline,
    wait_for_leader, wait_for_snapshots, wait_until_applied,
};
use crate::timing;
use labkeeper_machine::Reply;
use labkeeper_raft::{Options, Timing};
use rand::SeedableRng as _;
use rand::distr::{Alphanumeric, SampleString as _};
use rand::rngs::StdRng;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

/// The bandwidth of a slow link, which equals 2 Mbit/s.
const BYTES_PER_S: u32 = 250_000;

/// Sets longer timeouts than usual, so that a busy test host does not cause an election. A stalled
/// stream is then abandoned after four seconds, which is half the transfer time of the large site
/// configuration.
fn long_timeouts(options: &mut Options) {
    let heartbeat = Duration::from_millis(200);
    let election_min = Duration::from_secs(1);
    let election_max = Duration::from_secs(2);
    options.timing = Timing {
        heartbeat,
        election_min,
        election_max,
    };
}

/// One direction of a link, shared by all connections. Data that exceeds the bandwidth is queued,
/// as in a cheap router.
struct Throttle(parking_lot::Mutex<Instant>);

impl Throttle {
    fn delivery_time(&self, bytes: usize) -> Instant {
        let mut free_at = self.0.lock();
        *free_at = (*free_at).max(Instant::now()) + Duration::from_secs(bytes as u64) / BYTES_PER_S;
        *free_at
    }
}

/// Starts a node behind a throttling proxy. The other nodes only learn the proxy's address.
async fn behind_slow_link(name: &'static str, configure: impl FnOnce(&mut Options)) -> Node {
    let mut node = Node::start_with(
        name,
        tempfile::tempdir().expect("a directory"),
        None,
        configure,
    )
    .await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let target = std::mem::replace(
        &mut node.address,
        listener.local_addr().expect("an address").to_string(),
    );
    let throttle = || Arc::new(Throttle(parking_lot::Mutex::new(Instant::now())));
    let inbound = throttle();
    let outbound = throttle();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let Ok(server) = TcpStream::connect(&target).await else {
                continue;
            };
            let (client_in, client_out) = client.into_split();
            let (server_in, server_out) = server.into_split();
            tokio::spawn(forward(client_in, server_out, inbound.clone()));
            tokio::spawn(forward(server_in, client_out, outbound.clone()));
        }
    });
    node
}

async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, throttle: Arc<Throttle>) {
    // Queues up to one megabyte.
    let (queue, mut queued) = mpsc::channel::<(Instant, Vec<u8>)>(64);
    let sending = async {
        while let Some((at, bytes)) = queued.recv().await {
            sleep_until(at).await;
            to.write_all(&bytes).await?;
        }
        to.shutdown().await
    };
    let reading = async move {
        let mut buffer = vec![0; 16 * 1024];
        while let Ok(len @ 1..) = from.read(&mut buffer).await {
            if queue
                .send((throttle.delivery_time(len), buffer[..len].to_vec()))
                .await
                .is_err()
            {
                return;
            }
        }
    };
    let _ = tokio::join!(sending, reading);
}

async fn apply_large_site(node: &Node) -> u64 {
    // Random text keeps the two megabytes of descriptions from compressing well.
    let mut rng = StdRng::seed_from_u64(1);
    let random_description = || Alphanumeric.sample_string(&mut rng, 1_800);
    let applied = node
        .cluster
        .propose(
            apply_site_command(large_site(random_description)),
            test_deadline(),
        )
        .await
        .expect("an outcome");
    assert_eq!(
        applied.reply.map_err(|rejection| rejection.message),
        Ok(Reply::SiteVersion(1))
    );
    applied.log_index
}

#[tokio::test(flavor = "multi_thread")]
async fn large_config_crosses_slow_links_without_an_election() {
    let mut nodes = vec![behind_slow_link("a", long_timeouts).await];
    nodes[0]
        .cluster
        .initialize(nodes[0].info())
        .await
        .expect("a site");
    for name in ["b", "c"] {
        let node = behind_slow_link(name, long_timeouts).await;
        node.join(&nodes[0]).await;
        nodes.push(node);
    }
    let leader_index = wait_for_leader(&nodes).await;
    let term = nodes[leader_index].cluster.status().term;
    let started_at = Instant::now();
    let before = nodes[leader_index].cluster.status().applied;
    let index = apply_large_site(&nodes[leader_index]).await;
    assert!(
        index - before > 50,
        "a renewal would wait for one of only {} entries",
        index - before
    );
    assert!(
        started_at.elapsed() > Duration::from_secs(5),
        "the link was not slow: {:?}",
        started_at.elapsed()
    );
    wait_until_applied(&nodes, index).await;
    assert_eq!(
        nodes[leader_index].cluster.status().term,
        term,
        "an election took place"
    );
    let last = propose(&nodes[leader_index].cluster, 1).await;
    wait_until_applied(&nodes, last.log_index).await;
    assert_eq!(
        state_bytes(&nodes[0].cluster),
        state_bytes(&nodes[1].cluster)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn node_behind_a_slow_link_catches_up_while_commits_continue() {
    let frequent_snapshots = |options: &mut Options| {
        long_timeouts(options);
        options.snapshot_every = 200;
        options.snapshot_keep = 50;
    };
    let first = Node::start_with(
        "a",
        tempfile::tempdir().expect("a directory"),
        None,
        frequent_snapshots,
    )
    .await;
    first
        .cluster
        .initialize(first.info())
        .await
        .expect("a site");
    apply_large_site(&first).await;
    for number in 1..=600 {
        propose(&first.cluster, number).await;
    }
    wait_for_snapshots(&first).await;
    let second = behind_slow_link("b", frequent_snapshots).await;
    let mut number = 600;
    let mut longest = Duration::ZERO;
    let mut commits_before_snapshot = 0;
    {
        let mut joining = std::pin::pin!(tokio::time::timeout(TEST_TIMEOUT, second.join(&first)));
        // A client keeps writing during the join. A snapshot takes eight seconds to cross the link.
        // In that time the client must write fewer entries than the snapshot interval, or the log
        // after each snapshot would be purged before the snapshot arrives.
        while tokio::time::timeout(Duration::from_millis(100), &mut joining)
            .await
            .map(|joined| joined.expect("the join completes in time"))
            .is_err()
        {
            number += 1;
            let started_at = Instant::now();
            propose(&first.cluster, number).await;
            longest = longest.max(started_at.elapsed());
            commits_before_snapshot += u32::from(second.cluster.status().snapshot == 0);
        }
    }
    assert!(
        second.cluster.status().snapshot > 0,
        "the node must catch up by snapshot, not by log: {:?}",
        second.cluster.status()
    );
    assert!(
        commits_before_snapshot >= 5,
        "only {commits_before_snapshot} commands overtook the snapshot"
    );
    timing::assert_below(longest, Duration::from_secs(4), "a command during the join");
    let last = propose(&second.cluster, number + 1).await;
    let nodes = [first, second];
    wait_until_applied(&nodes, last.log_index).await;
    assert_eq!(
        state_bytes(&nodes[0].cluster),
        state_bytes(&nodes[1].cluster)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn long_held_state_lock_does_not_delay_heartbeats() {
    let mut nodes = vec![
        Node::start_with(
            "a",
            tempfile::tempdir().expect("a directory"),
            None,
            long_timeouts,
        )
        .await,
    ];
    nodes[0]
        .cluster
        .initialize(nodes[0].info())
        .await
        .expect("a site");
    for name in ["b", "c"] {
        let node = Node::start_with(
            name,
            tempfile::tempdir().expect("a directory"),
            None,
            long_timeouts,
        )
        .await;
        node.join(&nodes[0]).await;
        nodes.push(node);
    }
    crate::harness::apply_site(&nodes[0].cluster).await;
    let leader = nodes[wait_for_leader(&nodes).await].cluster.clone();
    let term = leader.status().term;
    // Simulate applying a site configuration on a slow host. It takes twice the longest election
    // timeout.
    let busy = leader.clone();
    let busy =
        std::thread::spawn(move || busy.corrupt(|_| std::thread::sleep(Duration::from_secs(4))));
    let waiting = propose(&leader, 1);
    // Meanwhile, clients read the state on the Raft threads.
    let reads: Vec<_> = (0..8).map(|_| (leader.clone(), leader.runtime())).collect();
    let reads = reads.into_iter().map(|(cluster, runtime)| {
        runtime.spawn(async move {
            tokio::time::sleep(Duration::from_millis(200)).await;
            cluster.read(|machine| machine.applied())
        })
    });
    let (_, reads) = tokio::join!(waiting, futures::future::join_all(reads));
    assert!(reads.iter().all(Result::is_ok));
    busy.join().expect("no panic");
    assert_eq!(leader.status().term, term, "an election took place");
    assert!(leader.is_leader());
}
