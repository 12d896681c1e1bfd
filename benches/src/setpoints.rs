//! Compares committed setpoints and linearizable reads per second with etcd's. For each number of clients, every system runs once per
//! round.

use crate::etcd::Etcd;
use crate::load::{self, Client, LoadResult};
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
}

impl Contestant {
    /// The order within a round. Each etcd run directly follows the Labkeeper run that it is compared with.
    pub(crate) const ALL: [Self; 9] = [
        Self::LabkeeperLeader,
        Self::EtcdLeader,
        Self::LabkeeperFollowers,
        Self::EtcdFollowers,
        Self::LabkeeperLeaderReads,
        Self::EtcdLeaderReads,
        Self::LabkeeperFollowerReads,
        Self::EtcdFollowerReads,
        Self::LabkeeperControlled,
    ];
}

/// All results, by number of clients and contestant, in the order of the rounds.
pub(crate) type Results = BTreeMap<(usize, Contestant), Vec<LoadResult>>;

/// Runs the benchmark, prints the report, and writes it to a file if requested.
///
/// # Errors
/// Fails if a system does not start.
#[expect(clippy::print_stdout, clippy::print_stderr, reason = "a program that prints a report, and its progress")]
pub(crate) async fn run(arguments: &SetpointsArgs) -> anyhow::Result<()> {
    let dir = tempfile::Builder::new().prefix("labkeeper-bench-").tempdir_in(arguments.disk.canonicalize()?)?;
    let flush = host_info::flush_time(dir.path())?;
    let etcd = Etcd::start(dir.path(), &[]).await?;
    let cluster = labkeeper::start_in(dir.path()).await?;
    write_every_name(&cluster, &etcd).await?;
    let mut results = Results::new();
    for clients in &arguments.clients {
        for round in 0..arguments.rounds {
            for contestant in Contestant::ALL {
                let connections = connections(contestant, &cluster, &etcd, load::connections(*clients)).await?;
                let result = load::run(&connections, *clients, arguments.duration()).await?;
                eprintln!("{clients} clients, round {}: {contestant:?} {:.0}/s, {} failed", round + 1, result.per_s, result.failed);
                results.entry((*clients, contestant)).or_default().push(result);
            }
        }
    }
    let section = report::section(arguments, &results, &environment(dir.path(), &etcd, flush));
    println!("{section}");
    if let Some(path) = &arguments.write {
        labkeeper_tests::doc_section::write_section(path, "setpoints", &section)?;
    }
    cluster.finish()
}

/// Writes each tag and each key once, so that every read finds a value.
async fn write_every_name(cluster: &Cluster, etcd: &Etcd) -> anyhow::Result<()> {
    for contestant in [Contestant::LabkeeperLeader, Contestant::EtcdLeader] {
        let mut clients = connections(contestant, cluster, etcd, 1).await?;
        for n in 0..load::TAGS {
            clients[0].send(n).await?;
        }
    }
    Ok(())
}

fn environment(dir: &Path, etcd: &Etcd, flush: std::time::Duration) -> report::Environment {
    report::Environment {
        machine: host_info::describe(),
        file_system: host_info::file_system(dir),
        flush,
        labkeeper: env!("CARGO_PKG_VERSION").to_owned(),
        etcd: etcd.version.clone(),
    }
}

async fn connections(contestant: Contestant, cluster: &Cluster, etcd: &Etcd, count: usize) -> anyhow::Result<Vec<Client>> {
    let labkeeper = |clients: Vec<labkeeper_tests::Client>, device: &'static str| -> Vec<Client> {
        clients.iter().map(|client| Client::Labkeeper(client.commands(), device)).collect()
    };
    let readers = |clients: Vec<labkeeper_tests::Client>| -> Vec<Client> {
        clients.iter().map(|client| Client::LabkeeperReader(client.tags())).collect()
    };
    let etcd_clients = |clients: Vec<_>| clients.into_iter().map(Client::Etcd).collect();
    Ok(match contestant {
        Contestant::LabkeeperLeader => labkeeper(labkeeper::connect_to_leader(cluster, count).await?, labkeeper::COMMITTED_ONLY),
        Contestant::LabkeeperFollowers => labkeeper(labkeeper::connect_to_followers(cluster, count).await?, labkeeper::COMMITTED_ONLY),
        Contestant::LabkeeperControlled => {
            labkeeper::connect_to_leader(cluster, count).await?.iter().map(|client| Client::LabkeeperVerified(client.commands())).collect()
        }
        Contestant::EtcdLeader => etcd_clients(etcd.connect_to_leader(count).await?),
        Contestant::EtcdFollowers => etcd_clients(etcd.connect_to_followers(count).await?),
        Contestant::LabkeeperLeaderReads => readers(labkeeper::connect_to_leader(cluster, count).await?),
        Contestant::LabkeeperFollowerReads => readers(labkeeper::connect_to_followers(cluster, count).await?),
        Contestant::EtcdLeaderReads => etcd.connect_to_leader(count).await?.into_iter().map(Client::EtcdReader).collect(),
        Contestant::EtcdFollowerReads => etcd.connect_to_followers(count).await?.into_iter().map(Client::EtcdReader).collect(),
    })
}
