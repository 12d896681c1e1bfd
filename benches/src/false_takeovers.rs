//! Runs the demo lab with the fast timing preset and without faults. Every takeover, lost lease and
//! election in that time is a false one.

use crate::{fast_timing, host_info};
use labkeeper_proto::v1::{GetClusterStatusResponse, GrantCause};
use labkeeper_tests::{Lab, Setup, doc_section};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The interval between two status requests, which go to the nodes in turn. A status lists the
/// latest twenty grants, which is more than three segments can have in this time.
const STATUS_INTERVAL: Duration = Duration::from_millis(500);

const INTRO: &str = "\
## False takeovers with the fast timing preset

Three nodes control and record the demo's simulated lab. No fault is injected, so every event in the table is a false detection of a
failure. A segment's return to its home node is not counted as another takeover. Elections are counted as the increase of the Raft term.
";

/// Arguments of the false takeover measurement.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct FalseTakeoversArgs {
    /// Duration of the measurement, in minutes
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// Directory for the nodes' data
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

/// The terms, sessions and grants that the nodes have reported.
#[derive(Clone, Debug, Default)]
struct Observations {
    term: u64,
    /// The ids of the lease sessions.
    sessions: BTreeSet<u64>,
    /// The segment and epoch of each grant, except returns to the home node.
    grants: BTreeSet<(String, u64)>,
}

impl Observations {
    fn add(&mut self, status: GetClusterStatusResponse) {
        self.term = self.term.max(status.term);
        self.sessions.extend(
            status
                .nodes
                .iter()
                .filter_map(|node| node.session)
                .map(|session| session.id),
        );
        let grants = status
            .takeovers
            .into_iter()
            .filter(|grant| grant.cause() != GrantCause::HomeReturn);
        self.grants
            .extend(grants.map(|grant| (grant.segment, grant.epoch)));
    }

    /// Returns the numbers of takeovers, new sessions and elections since `start`, which is an
    /// earlier copy of these observations.
    fn since(&self, start: &Self) -> (usize, usize, u64) {
        (
            self.grants.len() - start.grants.len(),
            self.sessions.len() - start.sessions.len(),
            self.term - start.term,
        )
    }
}

/// Runs the measurement, prints the report, and writes it to a file if requested.
///
/// # Errors
/// Fails if the site does not start, a node does not respond, or the site is not healthy at the
/// end.
#[expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that prints a report, and its progress"
)]
pub(crate) async fn run(arguments: &FalseTakeoversArgs) -> anyhow::Result<()> {
    let cluster = Setup::new(3, Lab::demo()?)
        .with_node_toml(fast_timing::NODE_TOML)
        .in_dir(arguments.disk.canonicalize()?)
        .start()
        .await?;
    let mut observed = Observations::default();
    observed.add(
        cluster.nodes[cluster.leader().await?]
            .client
            .status()
            .await?,
    );
    let start = observed.clone();
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(60) * arguments.minutes {
        for node in &cluster.nodes {
            sleep(STATUS_INTERVAL).await;
            let before = observed.since(&start);
            observed.add(node.client.status().await?);
            let counts = observed.since(&start);
            if counts != before {
                let load = host_info::load_average();
                eprintln!(
                    "after {:.0?}, at a load of {load}: (takeovers, new sessions, elections) = {counts:?}",
                    started.elapsed()
                );
            }
        }
    }
    // A site that has stopped controlling its devices would also have no takeovers.
    cluster.wait_settled().await?;
    let (takeovers, sessions, elections) = observed.since(&start);
    let report = format!(
        "{INTRO}\n- Machine: {}; data on {}; load average at the end: {}.\n- Labkeeper {}, with {}.\n\n\
         | minutes | takeovers | lease sessions lost and reopened | elections |\n|--:|--:|--:|--:|\n\
         | {} | {takeovers} | {sessions} | {elections} |\n",
        host_info::describe(),
        host_info::file_system(cluster.dir()),
        host_info::load_average(),
        env!("CARGO_PKG_VERSION"),
        fast_timing::describe(),
        arguments.minutes,
    );
    println!("{report}");
    if let Some(path) = &arguments.write {
        doc_section::write_section(path, "false-takeovers", &report)?;
    }
    cluster.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_proto::v1::{NodeStatus, SessionStatus, TakeoverStatus};

    fn status(term: u64, session: u64, grants: &[(u64, GrantCause)]) -> GetClusterStatusResponse {
        let node = NodeStatus {
            session: Some(SessionStatus {
                id: session,
                ..SessionStatus::default()
            }),
            ..NodeStatus::default()
        };
        let takeovers = grants.iter().map(|&(epoch, cause)| TakeoverStatus {
            epoch,
            cause: cause.into(),
            ..TakeoverStatus::default()
        });
        GetClusterStatusResponse {
            term,
            nodes: vec![node],
            takeovers: takeovers.collect(),
            ..GetClusterStatusResponse::default()
        }
    }

    #[test]
    fn each_event_after_the_start_counts_once() {
        let grants = [
            (1, GrantCause::First),
            (2, GrantCause::SessionExpired),
            (3, GrantCause::HomeReturn),
        ];
        let mut observed = Observations::default();
        observed.add(status(1, 7, &grants[..1]));
        let start = observed.clone();
        observed.add(status(3, 8, &grants));
        observed.add(status(3, 8, &grants));
        // A lagging node still reports the earlier state.
        observed.add(status(1, 7, &grants[..1]));
        assert_eq!(observed.since(&start), (1, 1, 2));
    }
}
