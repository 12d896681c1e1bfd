//! Compares committed setpoints and linearizable reads per second with etcd's. Each row of a table
//! has new clusters, because a commit costs more as the command table fills.

use crate::commit_cost::{Costs, Counters};
use crate::etcd::Etcd;
use crate::load::{self, Client, HealthClient, LoadResult};
use crate::{SetpointsArgs, host_info, labkeeper, report};
use labkeeper_tests::Cluster;
use std::collections::BTreeMap;
use std::path::Path;

/// A system and configuration under measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Contestant {
    /// Requests go to Labkeeper's leader. Setpoints are only committed.
    LabkeeperLeader,
    /// Requests go to etcd's leader.
    EtcdLeader,
    /// Requests go to Labkeeper's followers.
    LabkeeperFollowers,
    /// Requests go to etcd's followers.
    EtcdFollowers,
    /// Linearizable reads go to Labkeeper's leader.
    LabkeeperLeaderReads,
    /// Linearizable reads go to etcd's leader.
    EtcdLeaderReads,
    /// Linearizable reads go to Labkeeper's followers.
    LabkeeperFollowerReads,
    /// Linearizable reads go to etcd's followers.
    EtcdFollowerReads,
    /// Requests go to Labkeeper's leader, and setpoints are written to a device and verified.
    LabkeeperControlled,
    /// Health checks go to Labkeeper's leader.
    LabkeeperHealth,
    /// Health checks go to etcd's leader.
    EtcdHealth,
}

impl Contestant {
    const fn is_etcd(self) -> bool {
        matches!(
            self,
            Self::EtcdLeader
                | Self::EtcdFollowers
                | Self::EtcdLeaderReads
                | Self::EtcdFollowerReads
                | Self::EtcdHealth
        )
    }
}

/// A part of the benchmark. It has its own clusters for each number of clients.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Part {
    /// Commits at the leader
    Leader,
    /// Commits at the followers
    Followers,
    /// Setpoints that are verified at a device
    Device,
    /// Reads and empty calls, which do not change the clusters
    Reads,
}

impl Part {
    /// Returns the contestants, which take turns in every round.
    const fn contestants(self) -> &'static [Contestant] {
        match self {
            Self::Leader => &[Contestant::LabkeeperLeader, Contestant::EtcdLeader],
            Self::Followers => &[Contestant::LabkeeperFollowers, Contestant::EtcdFollowers],
            Self::Device => &[Contestant::LabkeeperControlled],
            Self::Reads => &[
                Contestant::LabkeeperLeaderReads,
                Contestant::EtcdLeaderReads,
                Contestant::LabkeeperFollowerReads,
                Contestant::EtcdFollowerReads,
                Contestant::LabkeeperHealth,
                Contestant::EtcdHealth,
            ],
        }
    }
}

/// All results, by number of clients and contestant, in the order of the rounds.
pub(crate) type Results = BTreeMap<(usize, Contestant), Vec<LoadResult>>;

/// Runs the benchmark, prints the report, and writes it to a file if requested.
#[expect(clippy::print_stdout, reason = "a program that prints a report")]
pub(crate) async fn run(arguments: &SetpointsArgs) -> anyhow::Result<()> {
    let environment = environment(&arguments.disk)?;
    let mut results = Results::new();
    let mut costs = Costs::default();
    for clients in &arguments.clients {
        for part in &arguments.only {
            let contestants = part.contestants();
            results.extend(measure_row(arguments, *clients, contestants, &mut costs).await?);
        }
    }
    let mut section = report::section(arguments, &results, &environment);
    section.push_str(&costs.section());
    println!("{section}");
    arguments.write.as_ref().map_or(Ok(()), |path| {
        labkeeper_tests::doc_section::write_section(path, "setpoints", &section)
    })
}

#[expect(clippy::print_stderr, reason = "progress")]
async fn measure_row(
    arguments: &SetpointsArgs,
    clients: usize,
    contestants: &[Contestant],
    costs: &mut Costs,
) -> anyhow::Result<Results> {
    let dir = tempfile::Builder::new()
        .prefix("labkeeper-bench-")
        .tempdir_in(arguments.disk.canonicalize()?)?;
    let etcd = Etcd::start(dir.path(), &[]).await?;
    let mut cluster = labkeeper::start_in(dir.path()).await?;
    let processes = labkeeper::process_ids(&mut cluster)?;
    write_every_name(&cluster, &etcd).await?;
    let mut results = Results::new();
    for round in 1..=arguments.rounds {
        for &contestant in contestants {
            let connections =
                connections(contestant, &cluster, &etcd, load::connections(clients)).await?;

            let before = read_counters(contestant, &cluster, &processes, &etcd).await?;
            let result = load::run(&connections, clients, arguments.duration()).await?;
            let after = read_counters(contestant, &cluster, &processes, &etcd).await?;
            costs.add(contestant, clients, [before, after], result.succeeded);

            eprintln!(
                "{clients} clients, round {round}: {contestant:?} {:.0}/s, {} failed",
                result.per_s, result.failed
            );
            results
                .entry((clients, contestant))
                .or_default()
                .push(result);
        }
    }
    cluster.finish()?;
    Ok(results)
}

async fn read_counters(
    contestant: Contestant,
    cluster: &Cluster,
    processes: &[u32],
    etcd: &Etcd,
) -> anyhow::Result<Counters> {
    if contestant.is_etcd() {
        Counters::of_etcd(etcd).await
    } else {
        Counters::of_labkeeper(cluster, processes).await
    }
}

/// Writes each tag and each key once, so that every read finds a value.
async fn write_every_name(cluster: &Cluster, etcd: &Etcd) -> anyhow::Result<()> {
    for contestant in [Contestant::LabkeeperLeader, Contestant::EtcdLeader] {
        load::send_many(
            &connections(contestant, cluster, etcd, 1).await?[0],
            load::TAGS,
        )
        .await?;
    }
    Ok(())
}

fn environment(disk: &Path) -> anyhow::Result<report::Environment> {
    let dir = tempfile::tempdir_in(disk)?;
    Ok(report::Environment {
        machine: host_info::describe(),
        file_system: host_info::file_system(disk),
        flush: host_info::flush_time(dir.path())?,
        labkeeper: labkeeper::version()?,
        etcd: crate::etcd::version()?,
    })
}

async fn connections(
    contestant: Contestant,
    cluster: &Cluster,
    etcd: &Etcd,
    count: usize,
) -> anyhow::Result<Vec<Client>> {
    let labkeeper = |clients: Vec<labkeeper_tests::Client>, device: &'static str| -> Vec<Client> {
        clients
            .iter()
            .map(|client| Client::Labkeeper(client.commands(), device))
            .collect()
    };
    let readers = |clients: Vec<labkeeper_tests::Client>| -> Vec<Client> {
        clients
            .iter()
            .map(|client| Client::LabkeeperReader(client.tags()))
            .collect()
    };
    let etcd_clients = |clients: Vec<_>| clients.into_iter().map(Client::Etcd).collect();
    Ok(match contestant {
        Contestant::LabkeeperLeader => labkeeper(
            labkeeper::connect_to_leader(cluster, count).await?,
            labkeeper::COMMITTED_ONLY,
        ),
        Contestant::LabkeeperFollowers => labkeeper(
            labkeeper::connect_to_followers(cluster, count).await?,
            labkeeper::COMMITTED_ONLY,
        ),
        Contestant::LabkeeperControlled => labkeeper::connect_to_leader(cluster, count)
            .await?
            .iter()
            .map(|client| Client::LabkeeperVerified(client.commands()))
            .collect(),
        Contestant::EtcdLeader => etcd_clients(etcd.connect_to_leader(count).await?),
        Contestant::EtcdFollowers => etcd_clients(etcd.connect_to_followers(count).await?),
        Contestant::LabkeeperLeaderReads => {
            readers(labkeeper::connect_to_leader(cluster, count).await?)
        }
        Contestant::LabkeeperFollowerReads => {
            readers(labkeeper::connect_to_followers(cluster, count).await?)
        }
        Contestant::EtcdLeaderReads => etcd
            .connect_to_leader(count)
            .await?
            .into_iter()
            .map(Client::EtcdReader)
            .collect(),
        Contestant::EtcdFollowerReads => etcd
            .connect_to_followers(count)
            .await?
            .into_iter()
            .map(Client::EtcdReader)
            .collect(),
        Contestant::LabkeeperHealth => labkeeper::connect_to_leader(cluster, count)
            .await?
            .iter()
            .map(|client| Client::LabkeeperHealth(HealthClient::new(client.channel())))
            .collect(),
        Contestant::EtcdHealth => etcd
            .channels_to_leader(count)
            .await?
            .into_iter()
            .map(|channel| Client::EtcdHealth(HealthClient::new(channel)))
            .collect(),
    })
}
