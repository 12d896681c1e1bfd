//! The nemesis injects faults into a cluster and repairs them, one step at a time.
//!
//! ```text
//! [Freeze(Owner("cryo")), Wait(3 s), Unfreeze, Settle]
//! ```
//! A fault step selects its victim by the role that the node has at that moment. A repair step
//! undoes all faults of its kind, so a scenario does not depend on which node was selected. The
//! nemesis records its victims. The nodes know nothing about the nemesis.

use crate::chaos::clock_devices;
use crate::chaos::faults::{Fault, FaultKind, Faults};
use crate::chaos::old_disks::OldDisks;
use crate::chaos::workloads;
use crate::harness::disk::{LoopDisk, SlowDisk, SmallDisk};
use crate::harness::network::{LinkEnd, Links};
use crate::harness::{cli, maintenance, wait};
use crate::{Client, Cluster, Node};
use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Selects a node by its role in the cluster when the step runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victim {
    /// The node with this index.
    Node(usize),
    /// The current leader.
    Leader,
    /// A running node that is not the leader.
    Follower,
    /// The victim of the latest step that had one.
    Same,
    /// The owner of this segment.
    Owner(&'static str),
}

/// One step of a scenario: a fault, a repair or a wait.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Kills the node with SIGKILL, so no handler runs.
    Kill(Victim),
    /// Shuts the node down gracefully and waits until it has exited.
    Stop(Victim),
    /// Starts every node that is not running.
    Restart,
    /// Runs `labkeeper restart` on each host in turn. This is not recorded as a fault, so it does
    /// not excuse an unknown outcome.
    RollingRestart,
    /// Removes the running node from the site, then kills it.
    Leave(Victim),
    /// Joins the host of the removed node as a new node, with an empty disk.
    Join,
    /// Restores an old copy of the disk of a node that was killed earlier and has run since. Needs
    /// [`Nemesis::with_disk_copies`].
    OldDisk,
    /// Waits until the nodes with old disks have exited, and joins them again as new nodes.
    ReplaceOldDisks,
    /// Suspends the node with SIGSTOP. It keeps its memory, its sockets and its view of the
    /// cluster.
    Freeze(Victim),
    /// Resumes every frozen node.
    Unfreeze,
    /// Cuts all links between nodes of different groups.
    Partition(Vec<Vec<usize>>),
    /// Cuts the node's links to all other nodes, in both directions.
    Isolate(Victim),
    /// Partitions the cluster with the node in the largest possible minority, for example two of
    /// five.
    Split(Victim),
    /// Drops the traffic from `from` to `to`. The opposite direction still works.
    OneWay {
        /// The sender whose traffic is dropped.
        from: usize,
        /// The receiver.
        to: usize,
    },
    /// Drops all traffic from other nodes to this node.
    DropInbound(Victim),
    /// Drops all traffic from this node to other nodes.
    DropOutbound(Victim),
    /// Firewalls the connections that other nodes open to this node. Its outbound connections still
    /// work, and clients can reach it.
    BlockInbound(Victim),
    /// Firewalls the connections that this node opens to other nodes. Their connections to it still
    /// work.
    BlockOutbound(Victim),
    /// Cuts the link between the node and the one at the given index offset. Both still reach every
    /// other node.
    BlockPair(Victim, usize),
    /// Repeatedly cuts and restores the node's links to other nodes. Unlike other faults, this step
    /// returns only after `duration`.
    Flap {
        /// The victim.
        victim: Victim,
        /// How long the links are down each time.
        down: Duration,
        /// How long they are up each time.
        up: Duration,
        /// The total duration.
        duration: Duration,
    },
    /// Throttles the node's links to other nodes to this many bytes per second.
    LimitBandwidth(Victim, u32),
    /// Cuts the link between the node and the devices, in both directions.
    DisconnectDevices(Victim),
    /// Restores the link between the node and the devices.
    ReconnectDevices(Victim),
    /// Restores all links, between nodes and to the devices.
    Heal,
    /// Steps the node's wall clock by this many milliseconds.
    ClockStep(Victim, i64),
    /// Sets the rate of the node's boot clock, which measures leases. The correct rate is 1.
    ClockRate(Victim, f64),
    /// Fills the node's disk almost completely. Needs [`Nemesis::move_to_small_disk`].
    DiskFull(Victim),
    /// Keeps the node's disk completely full until the node exits, then restarts it. The node then
    /// waits for space. Needs [`Nemesis::move_to_small_disk`].
    ExhaustDisk(Victim),
    /// Throttles the node's disk to this many writes per second.
    SlowDisk(Victim, u32),
    /// Makes every write to the node's disk block. Needs [`crate::Setup::with_partial_faults`].
    HangDisk(Victim),
    /// Removes all throttling and hangs from the disks, and gives them free space.
    RepairDisks,
    /// Makes the node store log entries without applying them. Needs
    /// [`crate::Setup::with_partial_faults`].
    PauseApply(Victim),
    /// Prevents the node from opening files or sockets. Also resets its connections to the devices,
    /// so that it needs new ones.
    ExhaustFiles(Victim),
    /// Makes these of the [`crate::harness::node::HOST_SERVICES`] hang on all nodes. This is not
    /// recorded as a fault, so it excuses nothing. Needs [`crate::Setup::with_partial_faults`].
    HangServices(&'static [&'static str]),
    /// Undoes `PauseApply`, `ExhaustFiles` and `HangServices` on all nodes.
    RepairProcesses,
    /// Drains the node, so that it owns no segments.
    Drain(Victim),
    /// Allows the node to own segments again.
    Undrain(Victim),
    /// Delays the responses of every device that receives commands.
    SlowDevices(Duration),
    /// Clears the faults of those devices.
    RepairDevices,
    /// Waits. This determines how long a fault lasts.
    Wait(Duration),
    /// Waits until all running nodes agree on the leader, every segment has an owner, and every
    /// value has good quality.
    Settle,
}

/// Executes steps, and tracks the faults that it has injected.
#[derive(Debug)]
pub struct Nemesis {
    started: Instant,
    frozen: BTreeSet<usize>,
    slow_disks: Vec<SlowDisk>,
    small_disks: BTreeMap<usize, SmallDisk>,
    old_disks: Option<OldDisks>,
    removed_node: Option<usize>,
    last_victim: Option<usize>,
    /// Nodes that ran out of file descriptors. They may exit because of that, and are then
    /// restarted, as systemd would do.
    out_of_files: BTreeSet<usize>,
    step_log: Vec<String>,
    faults: Faults,
}

impl Default for Nemesis {
    fn default() -> Self {
        let (frozen, slow_disks, small_disks, step_log, faults) =
            <(_, _, _, Vec<String>, _)>::default();
        Self {
            started: Instant::now(),
            frozen,
            slow_disks,
            small_disks,
            old_disks: None,
            removed_node: None,
            last_victim: None,
            out_of_files: BTreeSet::new(),
            step_log,
            faults,
        }
    }
}

impl Nemesis {
    /// Creates a nemesis that copies the disk of each node that it kills.
    pub fn with_disk_copies() -> Self {
        Self {
            old_disks: Some(OldDisks::default()),
            ..Self::default()
        }
    }

    /// Executes the steps in order.
    ///
    /// # Errors
    /// Fails if a step cannot be executed or the cluster does not settle. The error includes the
    /// steps so far.
    pub async fn run(&mut self, cluster: &mut Cluster, steps: &[Step]) -> anyhow::Result<()> {
        for step in steps {
            self.step(cluster, step)
                .await
                .with_context(|| format!("at {step:?} after:\n{}", self.step_log()))?;
        }
        Ok(())
    }

    /// Executes one step and returns its victim, if it has one.
    pub async fn step(
        &mut self,
        cluster: &mut Cluster,
        step: &Step,
    ) -> anyhow::Result<Option<usize>> {
        let victim = match step.victim() {
            Some(selector) => Some(self.resolve(cluster, selector).await?),
            None => None,
        };
        self.last_victim = victim.or(self.last_victim);
        let victim_name = victim
            .map(|index| format!(" {}", cluster.nodes[index].name))
            .unwrap_or_default();
        self.step_log.push(format!(
            "{:>7} ms {step:?}{victim_name}",
            self.started.elapsed().as_millis()
        ));
        match victim {
            Some(index) => self.step_with_victim(cluster, step, index).await?,
            None => self.step_without_victim(cluster, step).await?,
        }
        Ok(victim)
    }

    /// Returns the steps executed so far, one per line, with their times.
    pub fn step_log(&self) -> String {
        self.step_log.join("\n")
    }

    /// Returns the record of injected faults.
    pub fn faults(&self) -> &Faults {
        &self.faults
    }

    /// Moves a stopped node's data to a small disk, so that a step can fill it.
    pub fn move_to_small_disk(
        &mut self,
        cluster: &Cluster,
        index: usize,
        mib: u32,
    ) -> anyhow::Result<()> {
        ensure!(
            !cluster.nodes[index].is_running(),
            "{} is still running",
            cluster.nodes[index].name
        );
        let data_dir = cluster.nodes[index].data_dir();
        let saved = data_dir.with_extension("kept");
        std::fs::rename(&data_dir, &saved)?;
        // A node that has only just started has no reserve.
        let _ = std::fs::remove_dir_all(saved.join("spare"));
        self.small_disks
            .insert(index, SmallDisk::mount(&data_dir, mib)?);
        crate::harness::disk::run(
            "cp",
            &[
                "-a",
                &format!("{}/.", saved.display()),
                &data_dir.display().to_string(),
            ],
        )
    }

    /// Moves a stopped node's data from its small disk back to the host's disk.
    pub fn move_to_host_disk(&mut self, cluster: &Cluster, index: usize) -> anyhow::Result<()> {
        ensure!(
            !cluster.nodes[index].is_running(),
            "{} is still running",
            cluster.nodes[index].name
        );
        let small = self
            .small_disks
            .remove(&index)
            .context("the node's data is not on a small disk")?;
        let data_dir = cluster.nodes[index].data_dir();
        let saved = data_dir.with_extension("kept");
        std::fs::remove_dir_all(&saved)?;
        // A disk that was never filled has no ballast file.
        let _ = std::fs::remove_file(data_dir.join("ballast"));
        crate::harness::disk::run(
            "cp",
            &[
                "-a",
                &data_dir.display().to_string(),
                &saved.display().to_string(),
            ],
        )?;
        drop(small);
        Ok(std::fs::rename(saved, data_dir)?)
    }

    /// Records a fault. Call this before injecting it, so that no symptom precedes the recorded
    /// start.
    async fn record_fault(
        &mut self,
        cluster: &Cluster,
        kind: FaultKind,
        index: usize,
    ) -> &mut Fault {
        // Finding the leader takes time, which would distort tests that measure the recovery from a
        // kill or a freeze.
        let was_leader =
            !matches!(kind, FaultKind::Down | FaultKind::Frozen) && cluster.is_leader(index).await;
        let fault = self
            .faults
            .begin(&cluster.nodes[index].name, kind, now_ns());
        fault.was_leader = was_leader;
        fault
    }

    async fn resolve(&self, cluster: &Cluster, selector: Victim) -> anyhow::Result<usize> {
        match selector {
            Victim::Node(index) => Ok(index),
            Victim::Leader => cluster.leader().await,
            Victim::Follower => cluster.follower().await,
            Victim::Same => self.last_victim.context("no earlier step had a victim"),
            Victim::Owner(segment) => cluster.owner(segment).await,
        }
    }

    /// Restarts the nodes that exited after they ran out of file descriptors. Returns whether there
    /// were any.
    fn restart_exited(&self, cluster: &mut Cluster) -> anyhow::Result<bool> {
        let mut restarted = false;
        for index in &self.out_of_files {
            let node = &mut cluster.nodes[*index];
            if node.is_running() && node.process()?.exit_status()?.is_some() {
                node.launch()?;
                restarted = true;
            }
        }
        Ok(restarted)
    }

    async fn step_with_victim(
        &mut self,
        cluster: &mut Cluster,
        step: &Step,
        index: usize,
    ) -> anyhow::Result<()> {
        // A node that was just killed remains the owner of its segment until its lease expires.
        if step.needs_running_node() && !cluster.nodes[index].is_running() {
            self.step_log
                .push("           which is already down".into());
            return Ok(());
        }
        let count = cluster.nodes.len();
        if let Some(kind) = step.fault_kind() {
            let fault = self.record_fault(cluster, kind, index).await;
            if let Step::BlockPair(_, offset) = step {
                fault.peer = Some(cluster.nodes[(index + offset) % count].name.clone());
            }
        }
        let peers = || (0..count).filter(move |other| *other != index);
        let others = || peers().map(LinkEnd::Node);
        let victim_end = LinkEnd::Node(index);
        match step {
            Step::Kill(_) => {
                self.frozen.remove(&index);
                cluster.nodes[index].kill9()?;
                // A copy needs the latest session, which is read from the node's log.
                if let Some(old_disks) = &mut self.old_disks
                    && !cluster.nodes[index].is_service_hung("log")
                {
                    old_disks.copy(cluster, index)?;
                }
            }
            Step::Stop(_) => cluster.nodes[index].stop().await?,
            Step::Freeze(_) => {
                cluster.nodes[index].pause()?;
                self.frozen.insert(index);
            }
            Step::Isolate(_) => change_links(cluster, |links| {
                others().for_each(|other| links.cut(victim_end, other))
            })?,
            Step::Split(_) => {
                let (minority, rest): (Vec<_>, Vec<_>) =
                    (0..count).partition(|node| (node + count - index) % count < (count - 1) / 2);
                for other in minority.iter().filter(|other| **other != index) {
                    self.record_fault(cluster, FaultKind::Cut, *other).await;
                }
                change_links(cluster, |links| links.partition(&[minority, rest]))?;
            }
            Step::Leave(_) => {
                self.removed_node = Some(index);
                self.old_disks
                    .iter_mut()
                    .for_each(|old_disks| old_disks.forget(index));
                maintenance::leave(cluster, index).await?;
            }
            Step::DropInbound(_) => change_links(cluster, |links| {
                others().for_each(|other| links.cut_one_way(other, victim_end))
            })?,
            Step::DropOutbound(_) => change_links(cluster, |links| {
                others().for_each(|other| links.cut_one_way(victim_end, other))
            })?,
            Step::BlockInbound(_) => change_links(cluster, |links| {
                peers().for_each(|peer| links.block_calls(peer, index))
            })?,
            Step::BlockOutbound(_) => change_links(cluster, |links| {
                peers().for_each(|peer| links.block_calls(index, peer))
            })?,
            Step::BlockPair(_, offset) => change_links(cluster, |links| {
                links.cut(victim_end, LinkEnd::Node((index + offset) % count))
            })?,
            Step::Flap {
                down, up, duration, ..
            } => {
                let before = cluster
                    .network
                    .as_ref()
                    .map(|network| network.links().clone())
                    .unwrap_or_default();
                let end = tokio::time::Instant::now() + *duration;
                let pause = |time: Duration| {
                    tokio::time::sleep_until(end.min(tokio::time::Instant::now() + time))
                };
                while tokio::time::Instant::now() < end {
                    change_links(cluster, |links| {
                        others().for_each(|other| links.cut(victim_end, other))
                    })?;
                    pause(*down).await;
                    change_links(cluster, |links| links.clone_from(&before))?;
                    pause(*up).await;
                }
            }
            Step::HangDisk(_) => cluster.nodes[index].set_disk_hung(true)?,
            Step::PauseApply(_) => cluster.nodes[index].set_apply_paused(true)?,
            Step::ExhaustFiles(_) => {
                self.out_of_files.insert(index);
                limit_files(&mut cluster.nodes[index], Some(0))?;
                cluster
                    .network
                    .iter()
                    .try_for_each(|network| network.reset_device_connections(index))?;
            }
            Step::Drain(_) => {
                cli::run(
                    &cluster.endpoints(),
                    &["cluster", "drain", &cluster.nodes[index].name],
                )
                .await?
                .with_code(0)?;
            }
            Step::Undrain(_) => {
                let node = cluster.nodes[index].name.clone();
                let id = uuid::Uuid::now_v7().to_string();
                let request = &v1::UndrainNodeRequest {
                    node,
                    actor: "nemesis".into(),
                    reason: String::new(),
                    id,
                };
                let undrain = |client: Client| async move {
                    client.cluster().undrain_node(request.clone()).await
                };
                workloads::call_with_retry(&cluster.clients_except(index), 0, undrain)
                    .await?
                    .result?;
            }
            Step::LimitBandwidth(_, bytes_per_s) => {
                change_links(cluster, |links| links.limit_bandwidth(index, *bytes_per_s))?
            }
            Step::DisconnectDevices(_) => {
                change_links(cluster, |links| links.cut(victim_end, LinkEnd::Field))?
            }
            Step::ReconnectDevices(_) => {
                change_links(cluster, |links| links.restore(victim_end, LinkEnd::Field))?
            }
            Step::ClockStep(_, ms) => cluster.nodes[index].clock()?.step(*ms)?,
            Step::ClockRate(_, rate) => cluster.nodes[index].clock()?.set_rate(*rate)?,
            Step::DiskFull(_) => self
                .small_disks
                .get(&index)
                .context("the node's data is not on a small disk")?
                .fill()?,
            Step::ExhaustDisk(_) => {
                maintenance::run_out_of_disk(
                    &mut cluster.nodes[index],
                    self.small_disks
                        .get(&index)
                        .context("the node's data is not on a small disk")?,
                )
                .await?;
            }
            Step::SlowDisk(_, writes_per_s) => {
                let data_dir = cluster.nodes[index].data_dir();
                self.slow_disks.push(SlowDisk::slow_down(
                    cluster.nodes[index].process()?.id(),
                    &data_dir,
                    *writes_per_s,
                )?);
            }
            _ => anyhow::bail!("{step:?} has no victim"),
        }
        Ok(())
    }

    async fn step_without_victim(
        &mut self,
        cluster: &mut Cluster,
        step: &Step,
    ) -> anyhow::Result<()> {
        match step {
            Step::Restart => {
                for node in cluster.nodes.iter_mut().filter(|node| !node.is_running()) {
                    node.launch()?;
                }
            }
            Step::RollingRestart => maintenance::rolling_restart(cluster).await?,
            Step::Join => {
                maintenance::rejoin(
                    cluster,
                    self.removed_node
                        .take()
                        .context("no node has been removed")?,
                )
                .await?
            }
            Step::OldDisk => {
                let old_disks = self
                    .old_disks
                    .as_mut()
                    .context("no disk was copied: use `Nemesis::with_disk_copies`")?;
                let Some(index) = old_disks.next_candidate() else {
                    return Ok(());
                };
                let name = &cluster.nodes[index].name;
                self.step_log.push(format!("           to {name}"));
                self.faults.begin(name, FaultKind::OldDisk, now_ns());
                self.frozen.remove(&index);
                old_disks.restore(cluster, index)?;
            }
            Step::ReplaceOldDisks => {
                if let Some(old_disks) = &mut self.old_disks {
                    old_disks.replace(cluster).await?;
                }
            }
            Step::Unfreeze => {
                for index in std::mem::take(&mut self.frozen) {
                    cluster.nodes[index].resume()?;
                }
            }
            Step::Partition(groups) => change_links(cluster, |links| links.partition(groups))?,
            Step::OneWay { from, to } => change_links(cluster, |links| {
                links.cut_one_way(LinkEnd::Node(*from), LinkEnd::Node(*to))
            })?,
            Step::Heal => change_links(cluster, Links::heal)?,
            Step::RepairDisks => {
                self.slow_disks.clear();
                cluster
                    .nodes
                    .iter_mut()
                    .try_for_each(|node| node.set_disk_hung(false))?;
                self.small_disks.values().try_for_each(SmallDisk::grow)?;
            }
            Step::HangServices(services) => cluster
                .nodes
                .iter()
                .try_for_each(|node| node.set_hung_services(services))?,
            Step::RepairProcesses => {
                cluster
                    .nodes
                    .iter()
                    .try_for_each(|node| node.set_hung_services(&[]))?;
                cluster
                    .nodes
                    .iter()
                    .try_for_each(|node| node.set_apply_paused(false))?;
                for index in &self.out_of_files {
                    // Nodes inherit the test's own limit.
                    limit_files(
                        &mut cluster.nodes[*index],
                        getrlimit(Resource::Nofile).current,
                    )?;
                }
                self.restart_exited(cluster)?;
            }
            Step::SlowDevices(delay) => {
                for device in cluster
                    .lab()
                    .segments_of_devices()?
                    .keys()
                    .filter(|device| !clock_devices::is_clock(device))
                {
                    cluster
                        .plant
                        .fault(device, &format!("slow:{}", delay.as_millis()))
                        .await?;
                }
            }
            Step::RepairDevices => {
                for device in cluster
                    .lab()
                    .segments_of_devices()?
                    .keys()
                    .filter(|device| !clock_devices::is_clock(device))
                {
                    cluster.plant.clear_fault(device).await?;
                }
            }
            Step::Wait(time) => tokio::time::sleep(*time).await,
            Step::Settle => {
                // A node with a full disk starts only after the repair. As after a restart, the
                // time to settle counts from its start.
                for node in self
                    .small_disks
                    .keys()
                    .map(|index| &cluster.nodes[*index])
                    .filter(|node| node.is_running())
                {
                    wait::until(&format!("{} to start", node.name), 2 * wait::SOON, || {
                        node.client.ping()
                    })
                    .await?;
                }
                if let Err(error) = cluster.wait_settled().await {
                    // A node may have been exiting when its limit was lifted.
                    ensure!(self.restart_exited(cluster)?, error);
                    cluster.wait_settled().await?;
                }
                self.out_of_files.clear();
                if let Some(old_disks) = &mut self.old_disks {
                    old_disks.wait_until_old(cluster).await?;
                }
            }
            _ => anyhow::bail!("{step:?} has a victim"),
        }
        for kind in step.repairs() {
            self.faults.end(*kind, now_ns());
        }
        Ok(())
    }
}

impl Step {
    /// Checks that this host can execute the step.
    pub fn allowed(&self) -> anyhow::Result<()> {
        match self {
            Self::HangDisk(_) => LoopDisk::allowed(),
            Self::SlowDisk(..) => SlowDisk::allowed(),
            _ => Ok(()),
        }
    }

    /// Returns whether the step needs a running process.
    fn needs_running_node(&self) -> bool {
        matches!(
            self,
            Self::Kill(_)
                | Self::Stop(_)
                | Self::Freeze(_)
                | Self::SlowDisk(..)
                | Self::HangDisk(_)
                | Self::ExhaustFiles(_)
        )
    }

    /// Returns the kind of fault that the step injects into its victim.
    fn fault_kind(&self) -> Option<FaultKind> {
        match self {
            Self::Kill(_) | Self::Stop(_) => Some(FaultKind::Down),
            Self::Freeze(_) => Some(FaultKind::Frozen),
            Self::Isolate(_)
            | Self::DropInbound(_)
            | Self::DropOutbound(_)
            | Self::LimitBandwidth(..)
            | Self::Split(_) => Some(FaultKind::Cut),
            Self::BlockInbound(_)
            | Self::BlockOutbound(_)
            | Self::BlockPair(..)
            | Self::Flap { .. } => Some(FaultKind::Cut),
            Self::HangDisk(_) | Self::SlowDisk(..) => Some(FaultKind::Disk),
            Self::PauseApply(_) => Some(FaultKind::NotApplying),
            Self::ExhaustFiles(_) => Some(FaultKind::OutOfFiles),
            Self::ExhaustDisk(_) => Some(FaultKind::DiskFull),
            Self::Leave(_) => Some(FaultKind::Removed),
            Self::DisconnectDevices(_) => Some(FaultKind::DevicesUnreachable),
            _ => None,
        }
    }

    /// Returns the kinds of fault that the step repairs.
    fn repairs(&self) -> &'static [FaultKind] {
        match self {
            Self::Restart => &[FaultKind::Down],
            Self::ReplaceOldDisks => &[FaultKind::OldDisk],
            Self::RepairDisks => &[FaultKind::DiskFull, FaultKind::Disk],
            Self::RepairProcesses => &[FaultKind::NotApplying, FaultKind::OutOfFiles],
            Self::Join => &[FaultKind::Removed],
            Self::Unfreeze => &[FaultKind::Frozen],
            Self::Heal => &[FaultKind::Cut, FaultKind::DevicesUnreachable],
            _ => &[],
        }
    }

    /// Returns the selector of the step's victim.
    fn victim(&self) -> Option<Victim> {
        match self {
            Self::Kill(victim)
            | Self::Stop(victim)
            | Self::Freeze(victim)
            | Self::Isolate(victim)
            | Self::DropInbound(victim)
            | Self::DropOutbound(victim) => Some(*victim),
            Self::DisconnectDevices(victim)
            | Self::ReconnectDevices(victim)
            | Self::DiskFull(victim) => Some(*victim),
            Self::Split(victim) | Self::Leave(victim) | Self::ExhaustDisk(victim) => Some(*victim),
            Self::ClockStep(victim, _)
            | Self::ClockRate(victim, _)
            | Self::SlowDisk(victim, _)
            | Self::LimitBandwidth(victim, _) => Some(*victim),
            Self::BlockInbound(victim)
            | Self::BlockOutbound(victim)
            | Self::BlockPair(victim, _)
            | Self::Flap { victim, .. } => Some(*victim),
            Self::HangDisk(victim)
            | Self::PauseApply(victim)
            | Self::ExhaustFiles(victim)
            | Self::Drain(victim)
            | Self::Undrain(victim) => Some(*victim),
            Self::Restart
            | Self::Unfreeze
            | Self::Partition(_)
            | Self::OneWay { .. }
            | Self::Heal
            | Self::HangServices(_) => None,
            Self::OldDisk
            | Self::ReplaceOldDisks
            | Self::RollingRestart
            | Self::Join
            | Self::RepairProcesses => None,
            Self::RepairDisks
            | Self::SlowDevices(_)
            | Self::RepairDevices
            | Self::Wait(_)
            | Self::Settle => None,
        }
    }
}

/// Sets the soft limit on a node's file descriptors, if the node is running. Open descriptors stay
/// open.
fn limit_files(node: &mut Node, limit: Option<u64>) -> anyhow::Result<()> {
    if node.is_running() && node.process()?.exit_status()?.is_none() {
        let pid = Pid::from_raw(i32::try_from(node.process()?.id())?)
            .context("a process has a positive id")?;
        prlimit(
            Some(pid),
            Resource::Nofile,
            Rlimit {
                current: limit,
                maximum: getrlimit(Resource::Nofile).maximum,
            },
        )?;
    }
    Ok(())
}

pub(crate) fn now_ns() -> i64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    // Unix nanoseconds fit into an `i64` until the year 2262.
    i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
}

fn change_links(cluster: &mut Cluster, change: impl FnOnce(&mut Links)) -> anyhow::Result<()> {
    cluster
        .network
        .as_mut()
        .context("the test has no network: use `Setup::with_network`")?
        .change(change)
}
