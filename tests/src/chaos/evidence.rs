//! Collects the evidence for the ownership checker: the devices' log of writes, and the segment
//! grants that the nodes report.

use crate::chaos::ownership_checker::{self, DeviceAccess, SegmentGrant};
use crate::harness::plant::{Connection, Write};
use crate::{Client, Cluster};
use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// How often grants are collected during a scenario. A takeover takes two seconds, and a node
/// reports only the latest twenty.
const COLLECT_INTERVAL: Duration = Duration::from_secs(3);
/// Timeout for one status request. The node may be frozen.
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);

/// Accumulates grants, because nodes report only the latest ones. Also tracks which writes have
/// been checked, because a long test checks after each scenario.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    grants: BTreeMap<(String, u64), v1::TakeoverStatus>,
    /// The name of every node seen so far, keyed by `node ID`.
    names: BTreeMap<String, String>,
    /// The number of writes checked so far.
    checked: usize,
    /// The last checked write of each device. The next check starts from it.
    last_writes: BTreeMap<String, DeviceAccess>,
}

impl Evidence {
    /// Collects the grants that the leader currently reports.
    pub async fn collect_grants(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        let leader = cluster.leader().await?;
        self.merge_status(cluster.nodes[leader].client.status().await?);
        Ok(())
    }

    /// Collects grants from all nodes until `done` is set. A scenario may cause more grants than a
    /// node still reports at its end.
    pub async fn collect_grants_until(
        &mut self,
        nodes: &[Client],
        mut done: watch::Receiver<bool>,
    ) {
        while !*done.borrow() {
            for node in nodes {
                if let Ok(Ok(status)) = timeout(STATUS_TIMEOUT, node.status()).await {
                    self.merge_status(status);
                }
            }
            // Wakes after the interval, or as soon as `done` changes.
            let _ = timeout(COLLECT_INTERVAL, done.changed()).await;
        }
    }

    fn merge_status(&mut self, status: v1::GetClusterStatusResponse) {
        self.names.extend(
            status
                .nodes
                .into_iter()
                .map(|node| (format!("node {}", node.id), node.name)),
        );
        for mut grant in status.takeovers {
            // A node that has been removed is reported by its id.
            if let Some(name) = self.names.get(&grant.to) {
                name.clone_into(&mut grant.to);
            }
            let key = (grant.segment.clone(), grant.epoch);
            // A lagging node knows less about the grant, so its report must not replace a complete
            // one.
            if grant.enabled_ms.is_some()
                || self
                    .grants
                    .get(&key)
                    .is_none_or(|known| known.enabled_ms.is_none())
            {
                self.grants.insert(key, grant);
            }
        }
    }

    /// Returns the grants by segment and epoch. Each has the steps that were known when it was last
    /// collected.
    pub fn grants(&self) -> &BTreeMap<(String, u64), v1::TakeoverStatus> {
        &self.grants
    }

    /// Checks that no device was controlled by two nodes at once since the previous check. Returns
    /// the total number of writes and claims checked so far.
    pub async fn check(&mut self, cluster: &Cluster) -> anyhow::Result<usize> {
        self.check_with(cluster, true).await
    }

    /// Like [`Evidence::check`], for tests that skew the nodes' wall clocks. The times of grants
    /// are then meaningless, so only the order at the devices is checked.
    pub async fn check_without_clocks(&mut self, cluster: &Cluster) -> anyhow::Result<usize> {
        self.check_with(cluster, false).await
    }

    async fn check_with(&mut self, cluster: &Cluster, trust_clocks: bool) -> anyhow::Result<usize> {
        // Read the writes before the grants. A grant can happen at any moment, and always precedes
        // the writes made under it.
        let (mut writes, connections) = device_accesses(cluster).await?;
        let unchecked = writes.split_off(self.checked);
        self.collect_grants(cluster).await?;
        let accesses: Vec<DeviceAccess> = self
            .last_writes
            .values()
            .chain(&unchecked)
            .cloned()
            .chain(connections)
            .collect();
        let grants: Vec<SegmentGrant> = self
            .grants
            .values()
            .map(|grant| as_grant(grant, trust_clocks))
            .collect();
        let violations = ownership_checker::find_violations(&accesses, &grants);
        ensure!(
            violations.is_empty(),
            "a device was controlled by two nodes:\n{}\ngrants:\n{grants:#?}",
            violations.join("\n")
        );
        self.checked += unchecked.len();
        self.last_writes.extend(
            unchecked
                .into_iter()
                .map(|access| (access.device.clone(), access)),
        );
        Ok(self.checked)
    }
}

fn as_grant(grant: &v1::TakeoverStatus, trust_clocks: bool) -> SegmentGrant {
    let at_ms = grant
        .began_unix_ms
        .saturating_add_unsigned(grant.assigned_ms);
    SegmentGrant {
        segment: grant.segment.clone(),
        epoch: grant.epoch,
        owner: grant.to.clone(),
        at_ns: trust_clocks.then_some(at_ms.saturating_mul(1_000_000)),
    }
}

/// Returns every write that reached a device, in order of arrival, and every connection to a
/// single-connection device.
async fn device_accesses(
    cluster: &Cluster,
) -> anyhow::Result<(Vec<DeviceAccess>, Vec<DeviceAccess>)> {
    let names: BTreeMap<IpAddr, &str> = cluster
        .nodes
        .iter()
        .enumerate()
        .filter_map(|(n, node)| Some((cluster.field_address(n)?, node.name.as_str())))
        .collect();
    let segments = cluster.lab().segments_of_devices()?;
    let node_name = |peer: &str| -> anyhow::Result<String> {
        let name = names
            .get(&peer.parse::<SocketAddr>()?.ip())
            .with_context(|| format!("{peer} is not a node of the cluster"))?;
        Ok((*name).to_owned())
    };
    let segment = |device: &str| {
        segments
            .get(device)
            .cloned()
            .with_context(|| format!("no such device: {device}"))
    };
    let from_write = |write: Write| -> anyhow::Result<DeviceAccess> {
        Ok(DeviceAccess {
            at_ns: write.time_unix_ns,
            node: node_name(&write.peer).with_context(|| format!("{write:?}"))?,
            segment: segment(&write.device)?,
            epoch: write.epoch,
            claim: write.claim,
            description: format!("{}:{} = {:?}", write.table, write.address, write.values),
            device: write.device,
        })
    };
    let from_connection = |Connection {
                               time_unix_ns,
                               peer,
                               device,
                           }|
     -> anyhow::Result<DeviceAccess> {
        let node_name = node_name(&peer)?;
        let segment = segment(&device)?;
        let description = "a connection".to_owned();
        Ok(DeviceAccess {
            at_ns: time_unix_ns,
            node: node_name,
            segment,
            epoch: None,
            claim: true,
            description,
            device: format!("the port of {device}"),
        })
    };
    let writes = cluster
        .plant
        .logged_writes()?
        .into_iter()
        .map(from_write)
        .collect::<anyhow::Result<_>>()?;
    Ok((
        writes,
        cluster
            .plant
            .connections()
            .await?
            .into_iter()
            .map(from_connection)
            .collect::<anyhow::Result<_>>()?,
    ))
}
