//! Measures the outage after a node is killed or frozen. For the leader, this is the time until
//! writes succeed again, compared with etcd. For an owner, it is the time until its devices are
//! controlled again.
//!
//! ```text
//! SIGKILL or SIGSTOP ──► the same write to each survivor in turn, every 5 ms ──► the first that succeeds
//!                    ──► a setpoint through the survivors ──► committed ──► the successor has written it and read it back
//! ```

mod report;

use crate::etcd::{Etcd, KvClient, PutRequest};
use crate::{FailoverArgs, fast_timing};
use labkeeper_proto::v1::value::Kind;
use labkeeper_tests::chaos::outage::{first_success, until_controlled};
use labkeeper_tests::distribution::Distribution;
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::{Cluster, Lab, Node, Setup, doc_section};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::sleep;
use tonic::transport::Channel;

/// The interval between two attempts after the loss of a leader, for both systems. It resolves an
/// outage of 50 ms to a tenth. An attempt ends after 1.5 s, so at most 300 are pending. A shorter
/// interval would take CPU time from the election.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);
/// The shortest pause before a fault. A repaired node reconnects to its peers within this time.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The rounds lengthen the pause in equal steps over this range. It is one default renewal
/// interval, and a multiple of the default heartbeat intervals. With a constant pause, every fault
/// would come at the same time after a renewal.
const PAUSE_RANGE: Duration = Duration::from_millis(300);
/// etcd draws its election timeout between the configured value and twice that, so this gives
/// Labkeeper's default of 200 to 400 ms. etcd refuses Labkeeper's heartbeat of 60 ms, because it
/// needs five heartbeats per timeout. 20 ms keeps etcd's default ratio of ten.
const ETCD_TUNED: [&str; 4] = ["--election-timeout", "200", "--heartbeat-interval", "20"];

/// The way in which a node fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    /// SIGKILL. The kernel closes the node's connections, which its peers notice at once.
    Kill,
    /// SIGSTOP. The connections stay open, so the peers notice only by a timeout, as after a power
    /// cut.
    Freeze,
}

impl Fault {
    const ALL: [Self; 2] = [Self::Kill, Self::Freeze];

    fn inject(self, node: &mut Node) -> anyhow::Result<()> {
        match self {
            Self::Kill => node.kill9(),
            Self::Freeze => node.pause(),
        }
    }
}

/// A system with its timing settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum System {
    Etcd,
    EtcdTuned,
    Labkeeper,
    LabkeeperFast,
}

/// The role of the node that fails, which determines the end of the outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    /// The outage ends with a committed write.
    Leader,
    /// A follower that owns a segment. The outage ends with a verified setpoint.
    Owner,
    /// The leader, as the owner of a segment. The outage ends with a verified setpoint.
    OwnerAndLeader,
}

/// The outage durations of all rounds.
type Results = BTreeMap<(Role, Fault, System), Distribution>;

/// Runs the benchmark, prints the report, and writes it to a file if requested.
#[expect(clippy::print_stdout, reason = "a program that prints a report")]
pub(crate) async fn run(arguments: &FailoverArgs) -> anyhow::Result<()> {
    let dir = tempfile::Builder::new()
        .prefix("labkeeper-bench-")
        .tempdir_in(arguments.disk.canonicalize()?)?;
    let mut results = Results::new();
    let mut etcds = vec![
        (
            System::Etcd,
            Etcd::start(&dir.path().join("default"), &[]).await?,
        ),
        (
            System::EtcdTuned,
            Etcd::start(&dir.path().join("tuned"), &ETCD_TUNED).await?,
        ),
    ];
    let etcd_version = etcds[0].1.version.clone();
    for (system, timing) in [
        (System::Labkeeper, ""),
        (System::LabkeeperFast, fast_timing::NODE_TOML),
    ] {
        let mut cluster = start_labkeeper(dir.path(), timing).await?;
        let faults = (0..arguments.rounds).flat_map(|round| Fault::ALL.map(|fault| (round, fault)));
        for (number, (round, fault)) in faults.enumerate() {
            let pause = PAUSE_MIN + PAUSE_RANGE.mul_f64(round as f64 / arguments.rounds as f64);
            for (etcd_system, etcd) in &mut etcds {
                sleep(pause).await;
                let outage = measure_etcd_leader_loss(etcd, fault, number).await?;
                record(&mut results, (Role::Leader, fault, *etcd_system), outage);
            }
            for role in [Role::Leader, Role::Owner, Role::OwnerAndLeader] {
                sleep(pause).await;
                // A lease may have expired after the previous repair.
                cluster.wait_segments_at_home().await?;
                let outage = match role {
                    Role::Leader => measure_leader_loss(&mut cluster, fault, number).await?,
                    Role::Owner | Role::OwnerAndLeader => {
                        measure_owner_loss(
                            &mut cluster,
                            fault,
                            number,
                            role == Role::OwnerAndLeader,
                        )
                        .await?
                    }
                };
                record(&mut results, (role, fault, system), outage);
            }
        }
        cluster.finish()?;
        // The fast preset runs alone, because the restarts of other clusters on the same cores
        // could exceed its timeouts.
        etcds.clear();
    }
    let section = report::section(&results, dir.path(), &etcd_version);
    println!("{section}");
    arguments.write.as_ref().map_or(Ok(()), |path| {
        doc_section::write_section(path, "failover", &section)
    })
}

async fn start_labkeeper(dir: &Path, timing: &str) -> anyhow::Result<Cluster> {
    Setup::new(3, Lab::standard()?.with_failback("1s"))
        .with_node_toml(timing)
        .in_dir(dir.to_path_buf())
        .start()
        .await
}

#[expect(clippy::print_stderr, reason = "progress")]
fn record(results: &mut Results, case: (Role, Fault, System), outage: Duration) {
    let outages = results.entry(case).or_default();
    outages.add(outage);
    eprintln!("{case:?}: {outage:.0?}; {outages}");
}

/// Retries a write until it succeeds. The first attempt waits for one interval, because SIGSTOP
/// does not stop all threads at once, and the old leader could still commit it.
async fn retry_write<T, F>(attempt: impl Fn(usize) -> F) -> anyhow::Result<T>
where
    F: Future<Output = Result<T, tonic::Status>>,
{
    sleep(RETRY_INTERVAL).await;
    first_success(RETRY_INTERVAL, attempt).await
}

async fn measure_etcd_leader_loss(
    etcd: &mut Etcd,
    fault: Fault,
    round: usize,
) -> anyhow::Result<Duration> {
    etcd.wait_settled().await?;
    // Labkeeper's clients are also connected before the fault.
    let others = etcd.connect_to_followers(2).await?;
    let failed_at = Instant::now();
    etcd.fail_leader(fault)?;
    retry_write(|n| put(others[n % others.len()].clone(), round)).await?;
    let outage = failed_at.elapsed();
    etcd.repair().await?;
    Ok(outage)
}

async fn put(mut client: KvClient<Channel>, round: usize) -> Result<(), tonic::Status> {
    let request = PutRequest {
        key: b"cryo/bank-cryo/s14".to_vec(),
        value: round.to_string().into_bytes(),
    };
    client.put(request).await.map(|_| ())
}

/// Kills or freezes the leader, and retries a setpoint at the other nodes. Returns the time until
/// it is committed.
pub(crate) async fn measure_leader_loss(
    cluster: &mut Cluster,
    fault: Fault,
    round: usize,
) -> anyhow::Result<Duration> {
    let leader = cluster.leader().await?;
    let others = cluster.clients_except(leader);
    let request = setpoint("cryo/bank-cryo/s14", Kind::Unsigned(round as u64));
    let failed_at = Instant::now();
    fault.inject(&mut cluster.nodes[leader])?;
    let command = retry_write(|n| others[n % others.len()].set(request.clone())).await?;
    let outage = failed_at.elapsed();
    anyhow::ensure!(command.revision > 0, "rejected: {command:?}");
    repair_and_fail_back(cluster, fault, leader).await?;
    Ok(outage)
}

/// Kills or freezes an owner, and returns the time until its segment is controlled again.
/// `is_leader` selects whether that owner is also the leader.
pub(crate) async fn measure_owner_loss(
    cluster: &mut Cluster,
    fault: Fault,
    round: usize,
    is_leader: bool,
) -> anyhow::Result<Duration> {
    let (owner, outage) = fail_owner(cluster, fault, round, is_leader).await?;
    repair_and_fail_back(cluster, fault, owner).await?;
    Ok(outage)
}

/// Like [`measure_owner_loss`], but does not repair the node. Also returns its index.
pub(crate) async fn fail_owner(
    cluster: &mut Cluster,
    fault: Fault,
    round: usize,
    is_leader: bool,
) -> anyhow::Result<(usize, Duration)> {
    let leader = cluster.leader().await?;
    let owner = if is_leader { leader } else { (leader + 1) % 3 };
    let segment = ["cryo", "furnace", "vacuum"][owner];
    let others = cluster.clients_except(owner);
    let tag = format!("{segment}/bank-{segment}/s15");
    let failed_at = Instant::now();
    fault.inject(&mut cluster.nodes[owner])?;
    let outage = until_controlled(
        &others,
        &tag,
        2 * round as u64 + u64::from(is_leader),
        failed_at,
    )
    .await?;
    Ok((owner, outage))
}

async fn repair_and_fail_back(
    cluster: &mut Cluster,
    fault: Fault,
    node: usize,
) -> anyhow::Result<()> {
    match fault {
        Fault::Kill => cluster.nodes[node].start().await?,
        Fault::Freeze => cluster.nodes[node].resume()?,
    }
    cluster.wait_segments_at_home().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tuned_etcd_has_the_default_election_timeout() {
        let min_ms: u64 = ETCD_TUNED[1].parse().unwrap();
        let line = format!("election_timeout = [\"{min_ms}ms\", \"{}ms\"]", 2 * min_ms);
        assert!(
            include_str!("../../deploy/example/node.toml").contains(&line),
            "the default is not {line}: update ETCD_TUNED"
        );
    }
}
