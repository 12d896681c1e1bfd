//! Formats the setpoint benchmark as a Markdown section: medians, ratios with their range, and the
//! details needed to reproduce them.

use crate::SetpointsArgs;
use crate::load::LoadResult;
use crate::setpoints::{Contestant, Results};
use std::fmt::Write as _;
use std::time::Duration;

/// The environment in which the results were measured.
#[derive(Clone, Debug)]
pub(crate) struct Environment {
    /// The CPU, memory and kernel.
    pub machine: String,
    /// The file system of the data directories.
    pub file_system: String,
    /// Median time of one flush of 4 KiB.
    pub flush: Duration,
    /// Labkeeper's version.
    pub labkeeper: String,
    /// etcd's version.
    pub etcd: String,
}

/// Returns the report section.
pub(crate) fn section(
    arguments: &SetpointsArgs,
    results: &Results,
    environment: &Environment,
) -> String {
    let mut text = String::from(INTRO);
    let _ = write!(
        text,
        "\n- Machine: {}; data on {}, where one flush of 4 KiB takes {} us (median of 500).\n\
         - Labkeeper {} and etcd, both with default settings; three nodes each, on this machine and one disk.\n\
         - {}\n\
         - {} rounds of {} s, after half a second of warm-up; every system runs once per round. Each row has new clusters.\n",
        environment.machine,
        environment.file_system,
        environment.flush.as_micros(),
        environment.labkeeper,
        crate::etcd::version_note(&environment.etcd),
        arguments.rounds,
        arguments.seconds
    );
    let comparison = |title: &str, labkeeper: Contestant, etcd: Contestant| {
        let mut table = format!("\n### {title}\n\n{COMPARISON}");
        for clients in &arguments.clients {
            if let (Some(labkeeper), Some(etcd)) = (
                results.get(&(*clients, labkeeper)),
                results.get(&(*clients, etcd)),
            ) {
                table.push_str(&comparison_row(*clients, labkeeper, etcd));
            }
        }
        table
    };
    text += &comparison(
        "Requests to the leader",
        Contestant::LabkeeperLeader,
        Contestant::EtcdLeader,
    );
    text += &comparison(
        "Requests to the followers",
        Contestant::LabkeeperFollowers,
        Contestant::EtcdFollowers,
    );
    text.push_str(CONTROLLED_INTRO);
    for clients in &arguments.clients {
        if let Some(controlled) = results.get(&(*clients, Contestant::LabkeeperControlled)) {
            let failed: usize = controlled.iter().map(|round| round.failed).sum();
            let _ = writeln!(
                text,
                "| {clients} | {} | {failed} |",
                median_cells(controlled)
            );
        }
    }
    text.push_str(READS_INTRO);
    text += &comparison(
        "Reads at the leader",
        Contestant::LabkeeperLeaderReads,
        Contestant::EtcdLeaderReads,
    );
    text += &comparison(
        "Reads at the followers",
        Contestant::LabkeeperFollowerReads,
        Contestant::EtcdFollowerReads,
    );
    let failed: usize = results.values().flatten().map(|result| result.failed).sum();
    let _ = write!(
        text,
        "\nFailed or rejected requests in all runs: {failed}.\n"
    );
    text
}

const INTRO: &str = "\
## Committed setpoints per second, compared with etcd

A setpoint is sent through `CommandService.SetSetpoint` and acknowledged when it is committed: stored on the disks of a majority
(`fdatasync` before the response) and applied. etcd receives the same bytes through `KV.Put`, with the tag's name as the key, and with its default of
an `fdatasync` before each response. Both spread the writes over 1,000 names. No node can reach the setpoints' segment, so it has no
owner and nothing is written to a device. This measures only the commit, which corresponds to a put. Labkeeper does more work per write: it parses the
request, checks limits, stores the request id for deduplication, supersedes the tag's previous setpoint, and adds an audit entry.
The target is a ratio of at least 1.0 in each row, and 1.3 with 64 clients.
";

const COMPARISON: &str = "\
| clients | Labkeeper/s | p50 / p99 ms | etcd/s | p50 / p99 ms | ratio, median (min to max) |
|--:|--:|--:|--:|--:|--:|
";

const CONTROLLED_INTRO: &str = "
### With a controlled device

The same setpoints are sent to a segment that has an owner, which writes each one to a simulated Modbus device and reads it back. Each client
has its own tags, and waits until its setpoint is verified. Only verified setpoints count towards the rate. etcd has no equivalent.

| clients | verified/s | p50 / p99 ms | not verified |
|--:|--:|--:|--:|
";

const READS_INTRO: &str = "
## Linearizable reads per second, compared with etcd

Both tables use the same clusters for a number of clients. Each request reads one of the 1,000 names, all of which have been written. Labkeeper
receives `TagService.GetTags` with `linearizable` set, and returns the tag's setpoint and configuration. The segment has no owner, so no
device is read. etcd receives `KV.Range`, which is linearizable by default. No client writes during the reads.
";

fn comparison_row(clients: usize, labkeeper: &[LoadResult], etcd: &[LoadResult]) -> String {
    // Compute the ratios per round, so that a disturbance of the host affects both systems.
    let mut ratios: Vec<f64> = labkeeper
        .iter()
        .zip(etcd)
        .map(|(a, b)| a.per_s / b.per_s)
        .collect();
    ratios.sort_by(f64::total_cmp);
    let min = ratios.first().copied().unwrap_or(f64::NAN);
    let max = ratios.last().copied().unwrap_or(f64::NAN);
    let median = ratios.get(ratios.len() / 2).copied().unwrap_or(f64::NAN);
    format!(
        "| {clients} | {} | {} | {median:.2} ({min:.2} to {max:.2}) |\n",
        median_cells(labkeeper),
        median_cells(etcd)
    )
}

/// Formats the medians over all rounds: requests per second, p50 and p99.
fn median_cells(rounds: &[LoadResult]) -> String {
    let median = |mut values: Vec<f64>| {
        values.sort_by(f64::total_cmp);
        values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
    };
    let median_ms = |time: fn(&LoadResult) -> Duration| {
        median(
            rounds
                .iter()
                .map(|round| time(round).as_secs_f64() * 1e3)
                .collect(),
        )
    };
    let per_s = median(rounds.iter().map(|round| round.per_s).collect());
    format!(
        "{per_s:.0} | {:.1} / {:.1}",
        median_ms(|round| round.p50),
        median_ms(|round| round.p99)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load_result(per_s: f64) -> LoadResult {
        LoadResult {
            per_s,
            p50: Duration::from_millis(1),
            p99: Duration::from_millis(9),
            failed: 0,
            succeeded: 0,
        }
    }

    #[test]
    fn row_has_medians_and_per_round_ratios() {
        let labkeeper = [load_result(200.0), load_result(100.0), load_result(400.0)];
        let etcd = [load_result(100.0), load_result(100.0), load_result(100.0)];
        assert_eq!(
            comparison_row(16, &labkeeper, &etcd),
            "| 16 | 200 | 1.0 / 9.0 | 100 | 1.0 / 9.0 | 2.00 (1.00 to 4.00) |\n"
        );
    }
}
