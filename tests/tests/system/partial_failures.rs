//! Tests partial failures. The node runs and responds to clients, but a firewall, its disk or its
//! state machine keeps it from working.
//!
//! In every case the liveness invariant holds ([`liveness`]), no device is controlled by two nodes,
//! and the node recovers when the fault ends. A node that cannot work also reports it: it is not
//! ready, `doctor` reports a fault, and an alarm names the cause. The node can be drained. It stops
//! feeding the systemd watchdog while its disk hangs or it cannot apply entries.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::AlarmStatus;
use labkeeper_tests::chaos::liveness::{self, Monitor};
use labkeeper_tests::chaos::scenario::{self, LONG, VERY_SLOW};
use labkeeper_tests::harness::lab::node_name;
use labkeeper_tests::harness::{alarms, cli, wait};
use labkeeper_tests::{Client, Cluster, Evidence, Lab, Nemesis, Setup, Step, Victim};
use std::time::Duration;
use tokio::net::UnixDatagram;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

/// The watchdog's timeout. A healthy node feeds it twice in this time.
const WATCHDOG_TIMEOUT: Duration = Duration::from_secs(3);

/// How the faulty node must show its fault.
#[derive(Clone, Copy)]
enum Symptoms {
    /// The node may go on working, so only the invariants are checked.
    NotRequired,
    /// Another node must be the leader.
    NotLeader,
    /// The node must not be ready, and an alarm must contain this word.
    NotReady(&'static str),
    /// Like `NotReady`, and the node does not feed the watchdog.
    Stalled(&'static str),
}

#[tokio::test]
async fn follower_owner_behind_an_inbound_firewall() -> anyhow::Result<()> {
    run(
        one_segment_per_node()?,
        Step::BlockInbound(Victim::Follower),
        Symptoms::NotReady("connection"),
    )
    .await
}

#[tokio::test]
async fn leader_owner_behind_an_inbound_firewall() -> anyhow::Result<()> {
    run(
        one_segment_per_node()?,
        Step::BlockInbound(Victim::Leader),
        Symptoms::NotReady("connection"),
    )
    .await
}

#[tokio::test]
async fn follower_owner_behind_an_outbound_firewall() -> anyhow::Result<()> {
    run(
        one_segment_per_node()?,
        Step::BlockOutbound(Victim::Follower),
        Symptoms::NotReady("connection"),
    )
    .await
}

#[tokio::test]
async fn follower_owner_with_a_hung_disk() -> anyhow::Result<()> {
    run(
        one_segment_per_node()?,
        Step::HangDisk(Victim::Follower),
        Symptoms::Stalled("disk"),
    )
    .await
}

#[tokio::test]
async fn leader_owner_with_a_hung_disk() -> anyhow::Result<()> {
    run(
        one_segment_per_node()?,
        Step::HangDisk(Victim::Leader),
        Symptoms::Stalled("disk"),
    )
    .await
}

#[tokio::test]
async fn follower_owner_that_cannot_apply_entries() -> anyhow::Result<()> {
    run(
        one_segment_per_node()?,
        Step::PauseApply(Victim::Follower),
        Symptoms::Stalled("apply"),
    )
    .await
}

#[tokio::test]
async fn leader_without_segments_that_cannot_apply_entries() -> anyhow::Result<()> {
    run(
        only_the_last_node_owns()?,
        Step::PauseApply(Victim::Leader),
        Symptoms::Stalled("apply"),
    )
    .await
}

#[tokio::test]
async fn leader_owner_with_a_very_slow_disk() -> anyhow::Result<()> {
    run(
        one_segment_per_node()?,
        Step::SlowDisk(Victim::Leader, VERY_SLOW),
        Symptoms::NotRequired,
    )
    .await
}

#[tokio::test]
async fn leader_and_an_owner_that_cannot_reach_each_other() -> anyhow::Result<()> {
    run(
        one_segment_per_node()?,
        Step::BlockPair(Victim::Leader, 1),
        Symptoms::NotRequired,
    )
    .await
}

#[tokio::test]
async fn follower_owner_with_a_flapping_link() -> anyhow::Result<()> {
    // The link is down for longer than a lease, and up for long enough that the node gets its
    // segment back.
    let flap = Step::Flap {
        victim: Victim::Follower,
        down: Duration::from_millis(2_200),
        up: Duration::from_millis(1_500),
        duration: LONG,
    };
    run(one_segment_per_node()?, flap, Symptoms::NotRequired).await
}

#[tokio::test]
async fn leader_whose_link_flaps_faster_than_an_election_hands_over() -> anyhow::Result<()> {
    let flap = Step::Flap {
        victim: Victim::Leader,
        down: Duration::from_millis(383),
        up: Duration::from_millis(506),
        duration: LONG,
    };
    run(one_segment_per_node()?, flap, Symptoms::NotLeader).await
}

#[tokio::test]
async fn follower_owner_without_file_descriptors() -> anyhow::Result<()> {
    run(
        one_segment_per_node()?,
        Step::ExhaustFiles(Victim::Follower),
        Symptoms::NotRequired,
    )
    .await
}

#[tokio::test]
async fn segments_that_no_node_reaches_have_an_alarm() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, liveness::add_devices(one_segment_per_node()?)?)
        .with_network()
        .start()
        .await?;
    let mut steps: Vec<Step> = (0..3)
        .map(|index| Step::DisconnectDevices(Victim::Node(index)))
        .collect();
    steps.push(Step::Wait(Duration::from_secs(10)));
    steps.extend(scenario::repair());
    let mut nemesis = Nemesis::default();
    let (injected, observed) = Monitor::new(&cluster)
        .during(nemesis.run(&mut cluster, &steps))
        .await;
    observed?.check(&cluster, &nemesis).await?;
    injected?;
    cluster.finish()
}

#[tokio::test]
async fn drain_works_when_it_is_sent_to_the_node_whose_disk_hangs() -> anyhow::Result<()> {
    let hang = Step::HangDisk(Victim::Follower);
    if let Err(error) = hang.allowed() {
        labkeeper_tests::skip::unsupported(format_args!("{error:#}"));
        return Ok(());
    }
    let mut cluster = Setup::new(3, one_segment_per_node()?)
        .with_partial_faults()
        .start()
        .await?;
    let victim = Nemesis::default()
        .step(&mut cluster, &hang)
        .await?
        .context("a victim")?;
    // Wait longer than a lease, so that the node has stopped following the log.
    sleep(Duration::from_secs(3)).await;
    drain(&cluster, victim, victim).await?;
    cluster.finish()
}

/// Returns a lab in which each node owns one segment.
fn one_segment_per_node() -> anyhow::Result<Lab> {
    Lab::for_chaos()
}

/// Returns a lab in which the last node owns every segment. The first node initializes the site and
/// is therefore the leader.
fn only_the_last_node_owns() -> anyhow::Result<Lab> {
    let add = |lab: Lab, segment: &str| {
        lab.segment(segment, &node_name(2))
            .bank(segment, &format!("bank-{segment}"))
    };
    ["cryo", "furnace", "vacuum"]
        .into_iter()
        .try_fold(Lab::empty().with_failback("1s"), add)
}

/// Injects the fault, lets it last, repairs it, and reports every check that failed.
async fn run(lab: Lab, fault: Step, symptoms: Symptoms) -> anyhow::Result<()> {
    if let Err(error) = fault.allowed() {
        labkeeper_tests::skip::unsupported(format_args!("{error:#}"));
        return Ok(());
    }
    let (mut cluster, watchdogs) = start(liveness::add_devices(lab)?).await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    evidence.collect_grants(&cluster).await?;
    let monitor = Monitor::new(&cluster);
    let scenario = async {
        let started_at = Instant::now();
        let victim = nemesis
            .step(&mut cluster, &fault)
            .await?
            .context("a victim")?;
        sleep_until(started_at + LONG).await;
        let mut checks = Vec::new();
        if let Symptoms::NotLeader = symptoms {
            checks.push(
                (cluster.leader().await? != victim)
                    .then_some(())
                    .context("the node still leads"),
            );
        }
        if let Symptoms::Stalled(_) = symptoms {
            checks.push(
                watchdogs[victim]
                    .has_expired()
                    .then_some(())
                    .context("the node still feeds the watchdog"),
            );
        }
        if let Symptoms::NotReady(cause) | Symptoms::Stalled(cause) = symptoms {
            checks.push(check_not_ready(&cluster, victim).await);
            checks.push(check_alarm_names_cause(&cluster, victim, cause).await);
            checks.push(check_doctor_reports_fault(&cluster, victim).await);
            checks.push(drain(&cluster, victim, (victim + 1) % cluster.nodes.len()).await);
            checks.push(
                nemesis
                    .step(&mut cluster, &Step::Undrain(Victim::Same))
                    .await
                    .map(drop),
            );
        }
        let fed_by_others = watchdogs
            .iter()
            .enumerate()
            .all(|(index, watchdog)| index == victim || !watchdog.has_expired());
        checks.push(
            fed_by_others
                .then_some(())
                .context("a healthy node does not feed the watchdog"),
        );
        checks.push(nemesis.run(&mut cluster, &scenario::repair()).await);
        checks.push(wait_for_recovery(&cluster, victim, &watchdogs[victim]).await);
        anyhow::Ok(checks)
    };
    let (checks, observed) = monitor.during(Box::pin(scenario)).await;
    let mut checks = checks?;
    checks.push(
        observed?
            .check(&cluster, &nemesis)
            .await
            .map(|outage| println!("{fault:?}: longest outage {outage:.1?}")),
    );
    checks.push(evidence.check(&cluster).await.map(drop));
    let failures: Vec<String> = checks
        .into_iter()
        .filter_map(Result::err)
        .map(|error| format!("- {error:#}"))
        .collect();
    ensure!(
        failures.is_empty(),
        "{}\nafter\n{}",
        failures.join("\n"),
        nemesis.step_log()
    );
    cluster.finish()
}

/// Starts three nodes, each with its own watchdog.
async fn start(lab: Lab) -> anyhow::Result<(Cluster, Vec<Watchdog>)> {
    let mut cluster = Setup::new(3, lab)
        .with_partial_faults()
        .uninitialised()
        .await?;
    let mut watchdogs = Vec::new();
    for node in &mut cluster.nodes {
        let socket = node.config().with_extension("notify");
        watchdogs.push(Watchdog::listen(UnixDatagram::bind(&socket)?));
        node.stop().await?;
        node.set_environment("NOTIFY_SOCKET", &socket.display().to_string());
        node.set_environment("WATCHDOG_USEC", &WATCHDOG_TIMEOUT.as_micros().to_string());
        node.start().await?;
    }
    cluster.initialize().await?;
    cluster.apply().await?;
    cluster.wait_segments_at_home().await?;
    Ok((cluster, watchdogs))
}

/// Simulates systemd's side of the watchdog. Records when it was last fed.
struct Watchdog(watch::Receiver<Instant>);

impl Watchdog {
    fn listen(socket: UnixDatagram) -> Self {
        let (fed, last_fed) = watch::channel(Instant::now());
        tokio::spawn(async move {
            let mut message = [0; 1_024];
            while let Ok(len) = socket.recv(&mut message).await {
                if String::from_utf8_lossy(&message[..len])
                    .lines()
                    .any(|line| line == "WATCHDOG=1")
                {
                    fed.send_replace(Instant::now());
                }
            }
        });
        Self(last_fed)
    }

    fn has_expired(&self) -> bool {
        self.0.borrow().elapsed() > WATCHDOG_TIMEOUT
    }
}

async fn check_not_ready(cluster: &Cluster, victim: usize) -> anyhow::Result<()> {
    let node = &cluster.nodes[victim];
    let (status, body) = node.client.get("/readyz").await?;
    ensure!(status == 503, "/readyz returned {status}: {body}");
    cli::run(&node.grpc.address().to_string(), &["health"])
        .await?
        .with_code(1)?
        .expect_error("not ready")
        .map(drop)
}

async fn check_alarm_names_cause(
    cluster: &Cluster,
    victim: usize,
    cause: &str,
) -> anyhow::Result<()> {
    let ids = ["node-lost", "node-stalled"]
        .map(|kind| format!("system/{kind}/{}", cluster.nodes[victim].name));
    for client in cluster.clients_except(victim) {
        let active = active_alarms(&client).await?;
        ensure!(
            active
                .iter()
                .any(|(id, text)| ids.contains(id) && text.contains(cause)),
            "no alarm names the cause {cause:?}: {active:?}"
        );
    }
    Ok(())
}

async fn active_alarms(client: &Client) -> anyhow::Result<Vec<(String, String)>> {
    Ok(alarms::alarms(client, &[])
        .await?
        .into_iter()
        .filter(|alarm| alarm.active)
        .map(|alarm| (alarm.alarm, alarm.text))
        .collect())
}

/// Checks that `doctor` reports a fault on the faulty node's own host. On another host, it must
/// report a fault that names the faulty node.
async fn check_doctor_reports_fault(cluster: &Cluster, victim: usize) -> anyhow::Result<()> {
    let name = &cluster.nodes[victim].name;
    for index in [(victim + 1) % cluster.nodes.len(), victim] {
        let config = cluster.nodes[index].config().display().to_string();
        let output = cli::run("", &["doctor", "--json", "--config", &config]).await?;
        let findings = output.json()?;
        let mut faults = findings
            .as_array()
            .context("a list of findings")?
            .iter()
            .filter(|finding| finding["verdict"] == "fault");
        let is_reported = faults.any(|fault| {
            index == victim
                || fault["text"]
                    .as_str()
                    .is_some_and(|text| text.contains(name))
        });
        ensure!(
            is_reported && output.code == 1,
            "doctor at {} reports no fault of {name}: {findings}",
            cluster.nodes[index].name
        );
    }
    Ok(())
}

/// Drains the victim with a request to the node `entry_node`.
async fn drain(cluster: &Cluster, victim: usize, entry_node: usize) -> anyhow::Result<()> {
    let name = &cluster.nodes[victim].name;
    let other = &cluster.nodes[cluster.leader().await?];
    cli::run(
        &cluster.nodes[entry_node].grpc.address().to_string(),
        &["cluster", "drain", name, "--timeout", "10s"],
    )
    .await?
    .with_code(0)?;
    let segments = other.client.status().await?.segments;
    ensure!(
        segments
            .iter()
            .all(|segment| !segment.owner.is_empty() && segment.owner != *name),
        "after the drain: {segments:?}"
    );
    Ok(())
}

/// Waits until the node is ready, feeds the watchdog and has its segments back, and the alarms have
/// cleared.
async fn wait_for_recovery(
    cluster: &Cluster,
    victim: usize,
    watchdog: &Watchdog,
) -> anyhow::Result<()> {
    let client = &cluster.nodes[victim].client;
    // The alarm of an unstable node stays for 10 s after its return.
    wait::until("the node to recover", 2 * wait::SOON, || async {
        ensure!(
            client.get("/readyz").await?.0 == 200,
            "the node is not ready"
        );
        ensure!(
            !watchdog.has_expired(),
            "the node does not feed the watchdog"
        );
        // A chattering alarm is shown as active for minutes after its condition has ended.
        let is_active = |alarm: &AlarmStatus| {
            alarm.active && !alarm.chattering && liveness::checker::is_relevant(&alarm.alarm)
        };
        let active = alarms::alarms(client, &[])
            .await?
            .into_iter()
            .find(is_active);
        ensure!(active.is_none(), "an alarm is active: {active:?}");
        Ok(())
    })
    .await?;
    cluster.wait_segments_at_home().await
}
