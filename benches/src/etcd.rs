//! Runs three nodes of Debian's etcd. Every put is on the disks of a majority before it is
//! acknowledged.

mod generated {
    #![allow(clippy::all, missing_docs, unreachable_pub, reason = "generated code")]
    tonic::include_proto!("etcdserverpb");
}

pub(crate) use generated::kv_client::KvClient;
pub(crate) use generated::{PutRequest, RangeRequest};

use crate::failover::Fault;
use anyhow::{Context as _, ensure};
use generated::StatusRequest;
use generated::maintenance_client::MaintenanceClient;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::harness::wait;
use labkeeper_tests::harness::web::plain_client_builder;
use rustix::process::Signal;
use std::path::{Path, PathBuf};
use tonic::transport::{Channel, Endpoint};

/// Returns the version of the installed etcd.
pub(crate) fn version() -> anyhow::Result<String> {
    let output = std::process::Command::new("etcd")
        .arg("--version")
        .output()
        .context("starting etcd (package etcd-server)")?;
    // The first line is "etcd Version: 3.4.23".
    Ok(String::from_utf8(output.stdout)?
        .split_whitespace()
        .nth(2)
        .context("etcd printed no version")?
        .to_owned())
}

/// Returns the sentences that tell a reader which etcd was measured.
pub(crate) fn version_note(version: &str) -> String {
    if version.starts_with("3.4.") {
        format!(
            "The peer is etcd 3.4 ({version}), which Debian 12 ships. Newer versions were not measured."
        )
    } else {
        format!("The peer is etcd {version}. Other versions were not measured.")
    }
}

/// A running cluster.
#[derive(Debug)]
pub(crate) struct Etcd {
    /// The server's version.
    pub version: String,
    members: Vec<Member>,
    leader: usize,
}

#[derive(Debug)]
struct Member {
    client: Port,
    peer: Port,
    args: Vec<String>,
    log: PathBuf,
    // Killed when dropped.
    process: Option<Process>,
}

impl Member {
    fn start(&mut self) -> anyhow::Result<()> {
        let args: Vec<&str> = self.args.iter().map(String::as_str).collect();
        self.process = Some(Process::start("etcd", Path::new("etcd"), &args, &self.log)?);
        Ok(())
    }
}

impl Etcd {
    /// Starts three nodes with their data below `dir`. `flags` override etcd's default settings.
    pub(crate) async fn start(dir: &Path, flags: &[&str]) -> anyhow::Result<Self> {
        std::fs::create_dir_all(dir)?;
        let port = Port::reserve;
        let member = || {
            anyhow::Ok(Member {
                client: port()?,
                peer: port()?,
                args: Vec::new(),
                log: PathBuf::new(),
                process: None,
            })
        };
        let mut members = vec![member()?, member()?, member()?];
        let url = |port: &Port| format!("http://{}", port.address());
        let initial_cluster = members
            .iter()
            .enumerate()
            .map(|(n, member)| format!("e{n}={}", url(&member.peer)))
            .collect::<Vec<_>>()
            .join(",");
        for (n, member) in members.iter_mut().enumerate() {
            let data = dir.join(format!("etcd-{n}")).display().to_string();
            let name = format!("e{n}");
            let client = url(&member.client);
            let peer = url(&member.peer);
            let args = [
                ["--name", &name],
                ["--data-dir", &data],
                ["--listen-client-urls", &client],
                ["--advertise-client-urls", &client],
                ["--listen-peer-urls", &peer],
                ["--initial-advertise-peer-urls", &peer],
                ["--initial-cluster", &initial_cluster],
                ["--logger", "zap"],
                ["--log-level", "error"],
            ];
            member.args = args
                .as_flattened()
                .iter()
                .chain(flags)
                .map(|arg| (*arg).to_owned())
                .collect();
            member.log = dir.join(format!("etcd-{n}.log"));
            member.start()?;
        }
        let mut etcd = Self {
            version: String::new(),
            members,
            leader: 0,
        };
        etcd.wait_settled().await?;
        etcd.version = etcd.status(0).await?.version;
        Ok(etcd)
    }

    /// Waits until every member responds and reports the same leader.
    pub(crate) async fn wait_settled(&mut self) -> anyhow::Result<()> {
        self.leader = wait::until("etcd's leader", wait::SOON, || self.find_leader()).await?;
        Ok(())
    }

    /// Kills or freezes the leader.
    pub(crate) fn fail_leader(&mut self, fault: Fault) -> anyhow::Result<()> {
        let process = &mut self.members[self.leader].process;
        match fault {
            Fault::Kill => process.take().context("the leader is not running")?.kill9(),
            Fault::Freeze => process
                .as_ref()
                .context("the leader is not running")?
                .signal(Signal::STOP),
        }
    }

    /// Restarts or resumes the member that [`Etcd::fail_leader`] has hit, and waits until the
    /// cluster has settled.
    pub(crate) async fn repair(&mut self) -> anyhow::Result<()> {
        let member = &mut self.members[self.leader];
        match &member.process {
            Some(process) => process.signal(Signal::CONT)?,
            None => member.start()?,
        }
        self.wait_settled().await
    }

    /// Opens `count` connections to the leader.
    pub(crate) async fn connect_to_leader(
        &self,
        count: usize,
    ) -> anyhow::Result<Vec<KvClient<Channel>>> {
        self.connect(&[self.leader], count).await
    }

    /// Opens connections to the followers, round-robin.
    pub(crate) async fn connect_to_followers(
        &self,
        count: usize,
    ) -> anyhow::Result<Vec<KvClient<Channel>>> {
        let followers: Vec<usize> = (0..self.members.len())
            .filter(|n| *n != self.leader)
            .collect();
        self.connect(&followers, count).await
    }

    /// Opens `count` connections to the leader, for any service.
    pub(crate) async fn channels_to_leader(&self, count: usize) -> anyhow::Result<Vec<Channel>> {
        let mut channels = Vec::new();
        for _ in 0..count {
            channels.push(self.endpoint(self.leader)?.connect().await?);
        }
        Ok(channels)
    }

    /// Returns the process id of each running member.
    pub(crate) fn process_ids(&self) -> Vec<u32> {
        self.members
            .iter()
            .filter_map(|member| member.process.as_ref())
            .map(Process::id)
            .collect()
    }

    /// Returns the sum of a metric over the members.
    pub(crate) async fn metric_sum(&self, name: &str) -> anyhow::Result<f64> {
        let http = plain_client_builder()
            .no_proxy()
            .timeout(wait::SOON)
            .build()?;
        let mut sum = 0.0;
        for member in &self.members {
            let metrics = http
                .get(format!("http://{}/metrics", member.client.address()))
                .send()
                .await?
                .text()
                .await?;
            sum += crate::counters::find(&metrics, name)?;
        }
        Ok(sum)
    }

    async fn connect(
        &self,
        members: &[usize],
        count: usize,
    ) -> anyhow::Result<Vec<KvClient<Channel>>> {
        let mut clients = Vec::new();
        for n in members.iter().cycle().take(count.max(members.len())) {
            clients.push(KvClient::new(self.endpoint(*n)?.connect().await?));
        }
        Ok(clients)
    }

    fn endpoint(&self, n: usize) -> anyhow::Result<Endpoint> {
        Ok(
            Endpoint::from_shared(format!("http://{}", self.members[n].client.address()))?
                .tcp_nodelay(true),
        )
    }

    async fn status(&self, n: usize) -> anyhow::Result<generated::StatusResponse> {
        let mut client = MaintenanceClient::new(self.endpoint(n)?.connect().await?);
        Ok(client.status(StatusRequest {}).await?.into_inner())
    }

    async fn find_leader(&self) -> anyhow::Result<usize> {
        let mut leaders = std::collections::BTreeSet::new();
        let mut found = None;
        for n in 0..self.members.len() {
            let status = self.status(n).await?;
            leaders.insert(status.leader);
            found = found.or(
                (status.header.context("the status has no header")?.member_id == status.leader)
                    .then_some(n),
            );
        }
        ensure!(
            leaders.len() == 1,
            "the members report different leaders: {leaders:?}"
        );
        found.context("no member reports itself as leader")
    }
}
