//! The site's feature level: nothing above it is proposed, it is raised only when all nodes are
//! ready, and a node that does not support it cannot join. Also tests the detection of diverged
//! replicas.

use crate::harness::{Node, TEST_TIMEOUT, propose, test_deadline, wait_until_applied};
use futures::FutureExt as _;
use labkeeper_machine::{EntryStamp, FeatureLevel, Machine, Operation, RequestOrigin};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Name, NodeId, Timestamp};
use labkeeper_raft::{Cluster, ClusterError, Options, ProposeError};
use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

fn at_level_1(options: &mut Options) {
    options.level = FeatureLevel::One;
}

/// Returns the format version of a data directory. It is the first field after the checksum in the
/// identity file.
fn directory_format(dir: &Path) -> u32 {
    std::fs::read(dir.join("identity")).expect("a file")[5].into()
}

/// Applies a site configuration to one replica only, so that it diverges from the others.
fn diverge(node: &Node, site: SiteSpec) {
    node.cluster.corrupt(|machine| {
        let stamp = EntryStamp {
            index: machine.applied(),
            time: machine.time(),
            term: 1,
        };
        machine.apply(stamp, crate::harness::apply_site_command(site));
    });
}

/// One replica accepts a command that the others reject, as after memory corruption. It reports the
/// fault and stops, and refuses to start from that state again.
#[tokio::test(flavor = "multi_thread")]
async fn diverged_node_stops_and_the_majority_continues() {
    let mut nodes = crate::harness::three_node_site().await;
    let diverged = (crate::harness::wait_for_leader(&nodes).await + 1) % 3;
    // Wait until all nodes have applied the site configuration. If it arrived after the injected
    // fault, it would undo the fault.
    let index = propose(&nodes[0].cluster, 1).await.log_index;
    wait_until_applied(&nodes, index).await;
    diverge(&nodes[diverged], SiteSpec::default());
    let healthy = nodes[(diverged + 1) % 3].cluster.clone();
    propose(&healthy, 2).await;
    let fault = tokio::time::timeout(TEST_TIMEOUT, nodes[diverged].cluster.fatal())
        .await
        .expect("the node detects the divergence");
    assert_eq!(fault.code, ErrorCode::ReplicaDiffers, "{fault}");
    let (dir, _) = nodes.remove(diverged).kill();
    propose(&healthy, 3).await;
    let deadline = test_deadline();
    loop {
        match Cluster::open(Options::new(
            dir.path(),
            Name::new(["a", "b", "c"][diverged]).expect("a name"),
        ))
        .await
        {
            Ok(_) => panic!("the node started from a diverged state"),
            Err(error) if error.code() == ErrorCode::ReplicaDiffers => break,
            // The killed node releases its files shortly.
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(
        nodes
            .iter()
            .all(|node| node.cluster.fatal().now_or_never().is_none()),
        "the majority must keep running"
    );
}

/// The offset of [`offset_clock`] from the system clock.
static CLOCK_OFFSET_NS: AtomicI64 = AtomicI64::new(0);

fn offset_clock() -> Timestamp {
    Timestamp(
        i64::try_from(crate::harness::unix_time().as_nanos()).expect("a clock before 2262")
            + CLOCK_OFFSET_NS.load(Ordering::Relaxed),
    )
}

/// Two replicas can return the same replies although their states differ. The hourly comparison of
/// the states detects this.
#[tokio::test(flavor = "multi_thread")]
async fn silent_divergence_is_detected_by_the_hourly_check() {
    let nodes = crate::harness::three_node_site_with(|options| options.clock = offset_clock).await;
    let diverged = (crate::harness::wait_for_leader(&nodes).await + 1) % 3;
    let index = propose(&nodes[0].cluster, 1).await.log_index;
    wait_until_applied(&nodes, index).await;
    diverge(
        &nodes[diverged],
        SiteSpec {
            name: "another".into(),
            ..crate::harness::site()
        },
    );
    let healthy = nodes[(diverged + 1) % 3].cluster.clone();
    propose(&healthy, 2).await;
    // Wait for two comparisons. They find nothing, because the replies are the same.
    let early_fault = tokio::time::timeout(
        Duration::from_millis(2_500),
        nodes[diverged].cluster.fatal(),
    )
    .await;
    assert!(
        early_fault.is_err(),
        "the divergence was detected too early for this test to prove anything: {early_fault:?}"
    );
    CLOCK_OFFSET_NS.store(3_600 * 1_000_000_000, Ordering::Relaxed);
    // The site's time follows a jump of the clocks only through a correction.
    let correction = Operation::CorrectTime {
        to: offset_clock(),
        corrections: 0,
    }
    .into_command(RequestOrigin::new("ann", ""));
    healthy
        .propose(correction, test_deadline())
        .await
        .expect("a leader")
        .reply
        .expect("a correction");
    let deadline = test_deadline();
    let fault = loop {
        assert!(Instant::now() < deadline, "the divergence was not detected");
        propose(&healthy, 3).await;
        if let Ok(fault) =
            tokio::time::timeout(Duration::from_millis(100), nodes[diverged].cluster.fatal()).await
        {
            break fault;
        }
    };
    assert_eq!(fault.code, ErrorCode::ReplicaDiffers, "{fault}");
    assert!(
        healthy.fatal().now_or_never().is_none(),
        "the majority must keep running"
    );
}

/// Starts a site of two nodes at feature level 1, as version 0.1 initializes it.
async fn two_node_site() -> [Node; 2] {
    let first = Node::start_with(
        "a",
        tempfile::tempdir().expect("a directory"),
        None,
        at_level_1,
    )
    .await;
    first
        .cluster
        .initialize(first.info())
        .await
        .expect("a site");
    let second = Node::start("b").await;
    second.join(&first).await;
    crate::harness::apply_site(&first.cluster).await;
    [first, second]
}

#[tokio::test(flavor = "multi_thread")]
async fn level_is_raised_only_when_every_node_is_ready() {
    let nodes = two_node_site().await;
    let leader = &nodes[0].cluster;
    let premature_raise = Operation::RaiseFeatureLevel {
        level: FeatureLevel::Two,
        members: [NodeId(1)].into(),
    }
    .into_command(RequestOrigin::new("ann", ""));
    for node in &nodes {
        let refused = node
            .cluster
            .propose(premature_raise.clone(), test_deadline())
            .await;
        assert!(
            matches!(refused, Err(ProposeError::LevelNeeded(_))),
            "{refused:?}"
        );
    }

    nodes[1]
        .faults
        .emulate_version_0_1
        .store(true, Ordering::Relaxed);
    let refused = leader
        .raise_level("ann")
        .await
        .expect_err("b does not support the level");
    assert_eq!(refused.code(), ErrorCode::NodeTooOld);
    assert!(
        refused
            .to_string()
            .contains("b runs a version that supports only feature level 1"),
        "{refused}"
    );
    assert_eq!(
        (
            leader.read(Machine::feature_level),
            directory_format(nodes[0].dir.path())
        ),
        (FeatureLevel::One, 1),
        "nothing must have changed"
    );

    nodes[1]
        .faults
        .emulate_version_0_1
        .store(false, Ordering::Relaxed);
    assert_eq!(
        leader
            .raise_level("ann")
            .await
            .expect("both nodes support the level"),
        FeatureLevel::NEWEST
    );
    let last = propose(leader, 1).await.log_index;
    wait_until_applied(&nodes, last).await;
    for node in &nodes {
        assert_eq!(
            (
                node.cluster.read(Machine::feature_level),
                directory_format(node.dir.path())
            ),
            (FeatureLevel::NEWEST, FeatureLevel::NEWEST.number()),
            "{}",
            node.name
        );
    }
    assert_eq!(
        leader.raise_level("ann").await.expect("nothing to do"),
        FeatureLevel::NEWEST
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_node_is_named_and_blocks_raising_the_level() {
    let [first, second] = two_node_site().await;
    let third = Node::start("c").await;
    third.join(&first).await;
    drop(second.kill());
    let refused = first
        .cluster
        .raise_level("ann")
        .await
        .expect_err("b is down");
    assert_eq!(refused.code(), ErrorCode::NodeUnreachable);
    assert!(
        refused.to_string().contains("`labkeeper cluster leave b`"),
        "{refused}"
    );
    assert_eq!(
        first.cluster.read(Machine::feature_level),
        FeatureLevel::One
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_does_not_support_the_level_cannot_join() {
    let first = crate::harness::single_node_site("a").await;
    let newcomer = Node::start("b").await;
    for older in FeatureLevel::ALL
        .into_iter()
        .filter(|level| *level < FeatureLevel::NEWEST)
    {
        let refused = first
            .cluster
            .admit(newcomer.info(), older, None)
            .await
            .expect_err("an older version");
        assert!(
            matches!(&refused, ClusterError::Rejected(rejection) if rejection.code == ErrorCode::NodeTooOld),
            "{refused}"
        );
    }
    newcomer.join(&first).await;
    assert_eq!(
        directory_format(newcomer.dir.path()),
        FeatureLevel::NEWEST.number(),
        "older versions must refuse this directory after the join"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_successful_raise_leaves_a_backup() {
    let backups = tempfile::tempdir().expect("a directory");
    let configure = |options: &mut Options| {
        options.level = FeatureLevel::One;
        options.backup_dir = Some(backups.path().into());
    };
    let first = Node::start_with(
        "a",
        tempfile::tempdir().expect("a directory"),
        None,
        configure,
    )
    .await;
    first
        .cluster
        .initialize(first.info())
        .await
        .expect("a site");
    let second = Node::start("b").await;
    second.join(&first).await;
    let backup = backups
        .path()
        .join(format!("before-level-{}.lkb", FeatureLevel::NEWEST));
    let obstacle = second.dir.path().join("identity.tmp");
    std::fs::create_dir(&obstacle).expect("free disk space");
    first
        .cluster
        .raise_level("ann")
        .await
        .expect_err("b cannot mark its data directory");
    assert!(!backup.exists());
    std::fs::remove_dir(obstacle).expect("it is empty");
    first
        .cluster
        .raise_level("ann")
        .await
        .expect("both nodes are ready");
    assert!(backup.exists());
}
