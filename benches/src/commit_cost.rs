//! Measures the processor time of the requests in the setpoint benchmark, and splits it into the
//! cost of a log entry and the cost of a command. These figures vary less than the rates.

use crate::counters;
use crate::etcd::Etcd;
use crate::setpoints::Contestant;
use labkeeper_tests::Cluster;
use labkeeper_tests::harness::usage;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The counters of one system at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counters {
    cpu_us: f64,
    entries: f64,
}

impl Counters {
    pub(crate) async fn of_labkeeper(cluster: &Cluster, processes: &[u32]) -> anyhow::Result<Self> {
        let leader = &cluster.nodes[cluster.leader().await?].client;
        let (_, metrics) = leader.get("/metrics").await?;

        Ok(Self {
            cpu_us: cpu_us(processes)?,
            entries: counters::find(&metrics, "labkeeper_raft_last_log_index")?,
        })
    }

    /// etcd has an entry for each put, and syncs several together. Such a group corresponds to an
    /// entry of Labkeeper.
    pub(crate) async fn of_etcd(etcd: &Etcd) -> anyhow::Result<Self> {
        let processes = etcd.process_ids();
        let syncs = etcd
            .metric_sum("etcd_disk_wal_fsync_duration_seconds_count")
            .await?;

        Ok(Self {
            cpu_us: cpu_us(&processes)?,
            entries: syncs / processes.len() as f64,
        })
    }
}

fn cpu_us(processes: &[u32]) -> anyhow::Result<f64> {
    let mut sum = 0.0;
    for process in processes {
        sum += usage::cpu_time(*process)?.as_secs_f64() * 1e6;
    }
    Ok(sum)
}

/// The sums over all rounds of one contestant with one number of clients.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    cpu_us: f64,
    entries: f64,
    requests: f64,
}

/// The totals, by contestant and number of clients.
#[derive(Debug, Default)]
pub(crate) struct Costs(BTreeMap<Contestant, BTreeMap<usize, Totals>>);

impl Costs {
    /// Adds a round in which `requests` succeeded between the two readings of the counters.
    pub(crate) fn add(
        &mut self,
        contestant: Contestant,
        clients: usize,
        [before, after]: [Counters; 2],
        requests: usize,
    ) {
        let rows = self.0.entry(contestant).or_default();
        let totals = rows.entry(clients).or_default();
        totals.cpu_us += after.cpu_us - before.cpu_us;
        totals.entries += after.entries - before.entries;
        totals.requests += requests as f64;
    }

    fn rows(&self, contestant: Contestant) -> impl Iterator<Item = (&usize, &Totals)> {
        self.0.get(&contestant).into_iter().flatten()
    }

    /// Returns the section of the report.
    pub(crate) fn section(&self) -> String {
        let mut text = String::from(INTRO);
        let mut fits = String::from(FIT_INTRO);
        for (name, contestant) in COMMITS {
            let mut points = Vec::new();
            for (clients, totals) in self.rows(contestant) {
                let cpu_us = totals.cpu_us / totals.requests;
                let commands = totals.requests / totals.entries;
                let _ = writeln!(text, "| {name} | {clients} | {cpu_us:.0} | {commands:.1} |");
                points.push((commands, cpu_us));
            }

            let _ = match fit(&points) {
                Some((entry, command)) => writeln!(fits, "| {name} | {entry:.0} | {command:.0} |"),
                None => writeln!(fits, "| {name} | needs two different rows | |"),
            };
        }
        text.push_str(&fits);

        text.push_str(EMPTY_CALL_INTRO);
        for (name, contestant) in EMPTY_CALLS {
            for (clients, totals) in self.rows(contestant) {
                let cpu_us = totals.cpu_us / totals.requests;
                let _ = writeln!(text, "| {name} | {clients} | {cpu_us:.0} |");
            }
        }
        text
    }
}

/// Returns the cost of an entry and of a command. Each point has the commands in an entry, and the
/// measured cost for each command.
///
/// The least squares are those of the relative errors. Otherwise the row of one client, which costs
/// ten times as much as the others, would decide both figures.
fn fit(points: &[(f64, f64)]) -> Option<(f64, f64)> {
    let mean = |value: &dyn Fn(f64, f64) -> f64| -> f64 {
        let mut sum = 0.0;
        let mut weights = 0.0;
        for (commands, cost) in points {
            let weight = cost.powi(-2);
            sum += weight * value(commands.recip(), *cost);
            weights += weight;
        }
        sum / weights
    };

    let mean_share = mean(&|share, _| share);
    let mean_cost = mean(&|_, cost| cost);
    let variance = mean(&|share, _| (share - mean_share).powi(2));
    let covariance = mean(&|share, cost| (share - mean_share) * (cost - mean_cost));

    let entry = covariance / variance;
    (variance > 1e-12).then_some((entry, mean_cost - entry * mean_share))
}

const COMMITS: [(&str, Contestant); 4] = [
    ("Labkeeper, leader", Contestant::LabkeeperLeader),
    ("etcd, leader", Contestant::EtcdLeader),
    ("Labkeeper, followers", Contestant::LabkeeperFollowers),
    ("etcd, followers", Contestant::EtcdFollowers),
];

const EMPTY_CALLS: [(&str, Contestant); 2] = [
    ("Labkeeper", Contestant::LabkeeperHealth),
    ("etcd", Contestant::EtcdHealth),
];

const INTRO: &str = "
## Processor time of a commit, compared with etcd

The times are summed over the three nodes and all rounds. They include the nodes' idle work, and exclude the clients. For etcd, an entry
stands for the puts that a member syncs together.

| requests to | clients | us for each command | commands for each entry |
|---|--:|--:|--:|
";

const FIT_INTRO: &str = "
These costs fit the rows best, if each command has its own cost and an equal share of the cost of its entry.

| requests to | us for an entry | us for a command |
|---|--:|--:|
";

const EMPTY_CALL_INTRO: &str = "
An empty call is a gRPC health check at the leader.

| system | clients | us for each empty call |
|---|--:|--:|
";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fit_finds_both_costs() {
        let points = [1.0, 16.0, 52.0].map(|commands| (commands, 200.0 + 3_150.0 / commands));
        let (entry, command) = fit(&points).unwrap();
        assert!((entry - 3_150.0).abs() < 1e-3, "{entry}");
        assert!((command - 200.0).abs() < 1e-3, "{command}");
    }

    #[test]
    fn one_row_has_no_fit() {
        assert_eq!(fit(&[(16.0, 390.0)]), None);
        assert_eq!(fit(&[]), None);
    }
}
