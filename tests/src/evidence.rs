//! What a cluster leaves behind for the judge: the devices' record of writes, and the grants of segments as the nodes tell them.

use crate::judge::{self, Deed, Grant};
use crate::plant::{Connection, Write};
use crate::{Client, Cluster};
use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// How often grants are noted while something goes on. A takeover takes two seconds, and a node tells of the latest twenty.
const NOTE_EVERY: Duration = Duration::from_secs(3);
/// Longest wait for a node's word on them: it may be frozen.
const WORD_MAX: Duration = Duration::from_millis(500);

/// Grants seen so far, since the nodes tell only the latest, and what was judged so far, since a long test judges each day.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    grants: BTreeMap<(String, u64), v1::TakeoverStatus>,
    /// What every node that there was is called.
    names: BTreeMap<String, String>,
    /// How many writes were judged.
    judged: usize,
    /// Of each device the last of them, against which the next ones are held.
    last: BTreeMap<String, Deed>,
}

impl Evidence {
    /// Notes the grants that the cluster tells of at this moment.
    ///
    /// # Errors
    /// When no node answers.
    pub async fn note(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        let leader = cluster.leader().await?;
        self.hear(cluster.nodes[leader].client.status().await?);
        Ok(())
    }

    /// Notes the grants that any node tells of, until `done` says so: a bad day may have more of them than a node tells of at its end.
    pub async fn note_until(&mut self, nodes: &[Client], mut done: watch::Receiver<bool>) {
        while !*done.borrow() {
            for node in nodes {
                if let Ok(Ok(status)) = timeout(WORD_MAX, node.status()).await {
                    self.hear(status);
                }
            }
            // Over when the time is, or when it is done.
            let _ = timeout(NOTE_EVERY, done.changed()).await;
        }
    }

    fn hear(&mut self, status: v1::GetClusterStatusResponse) {
        self.names.extend(status.nodes.into_iter().map(|node| (format!("node {}", node.id), node.name)));
        for mut grant in status.takeovers {
            // A node that was removed since is told by its number.
            if let Some(name) = self.names.get(&grant.to) {
                name.clone_into(&mut grant.to);
            }
            let key = (grant.segment.clone(), grant.epoch);
            // One who is behind knows less of it.
            if grant.enabled_ms.is_some() || self.grants.get(&key).is_none_or(|known| known.enabled_ms.is_none()) {
                self.grants.insert(key, grant);
            }
        }
    }

    /// The grants, by segment and epoch. A grant's steps are those that were known when it was noted last.
    #[must_use]
    pub fn grants(&self) -> &BTreeMap<(String, u64), v1::TakeoverStatus> {
        &self.grants
    }

    /// Fails if anything was driven by two, since the beginning or since the last judgement. Returns how many writes and claims
    /// were judged in all.
    ///
    /// # Errors
    /// With every conviction; or when the plant or the cluster does not answer.
    pub async fn judge(&mut self, cluster: &Cluster) -> anyhow::Result<usize> {
        self.judge_with(cluster, true).await
    }

    /// As [`Evidence::judge`], where the nodes' wall clocks are set wrong: then the times of grants prove nothing, and only the
    /// order at the devices does.
    ///
    /// # Errors
    /// As [`Evidence::judge`].
    pub async fn judge_without_clocks(&mut self, cluster: &Cluster) -> anyhow::Result<usize> {
        self.judge_with(cluster, false).await
    }

    async fn judge_with(&mut self, cluster: &Cluster, clocks_are_right: bool) -> anyhow::Result<usize> {
        // In this order: a segment may be granted at any moment, and is driven afterwards.
        let (mut writes, connections) = deeds(cluster).await?;
        let fresh = writes.split_off(self.judged);
        self.note(cluster).await?;
        let deeds: Vec<Deed> = self.last.values().chain(&fresh).cloned().chain(connections).collect();
        let grants: Vec<Grant> = self.grants.values().map(|grant| as_grant(grant, clocks_are_right)).collect();
        let wrong = judge::convictions(&deeds, &grants);
        ensure!(wrong.is_empty(), "driven by two:\n{}\nunder the grants\n{grants:#?}", wrong.join("\n"));
        self.judged += fresh.len();
        self.last.extend(fresh.into_iter().map(|deed| (deed.device.clone(), deed)));
        Ok(self.judged)
    }
}

fn as_grant(grant: &v1::TakeoverStatus, clocks_are_right: bool) -> Grant {
    let at_ms = grant.began_unix_ms.saturating_add_unsigned(grant.assigned_ms);
    Grant {
        segment: grant.segment.clone(),
        epoch: grant.epoch,
        to: grant.to.clone(),
        at_ns: clocks_are_right.then_some(at_ms.saturating_mul(1_000_000)),
    }
}

/// Every write that reached a device, in the order of its arrival; and every connection to one that serves only its newest.
async fn deeds(cluster: &Cluster) -> anyhow::Result<(Vec<Deed>, Vec<Deed>)> {
    let names: BTreeMap<IpAddr, &str> =
        cluster.nodes.iter().enumerate().filter_map(|(n, node)| Some((cluster.field_address(n)?, node.name.as_str()))).collect();
    let segments = cluster.lab().segments_of_devices()?;
    let by = |peer: &str| -> anyhow::Result<String> {
        let name = names.get(&peer.parse::<SocketAddr>()?.ip()).with_context(|| format!("{peer} is no node of the cluster"))?;
        Ok((*name).to_owned())
    };
    let segment = |device: &str| segments.get(device).cloned().with_context(|| format!("no such device: {device}"));
    let written = |write: Write| -> anyhow::Result<Deed> {
        Ok(Deed {
            at_ns: write.time_unix_ns,
            by: by(&write.peer).with_context(|| format!("{write:?}"))?,
            segment: segment(&write.device)?,
            epoch: write.epoch,
            claim: write.claim,
            what: format!("{}:{} = {:?}", write.table, write.address, write.values),
            device: write.device,
        })
    };
    let connected = |Connection { time_unix_ns, peer, device }| -> anyhow::Result<Deed> {
        let (by, segment, what) = (by(&peer)?, segment(&device)?, "a connection".to_owned());
        Ok(Deed { at_ns: time_unix_ns, by, segment, epoch: None, claim: true, what, device: format!("the port of {device}") })
    };
    let writes = cluster.plant.recorded()?.into_iter().map(written).collect::<anyhow::Result<_>>()?;
    Ok((writes, cluster.plant.connections().await?.into_iter().map(connected).collect::<anyhow::Result<_>>()?))
}
