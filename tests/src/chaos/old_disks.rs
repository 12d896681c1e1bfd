//! Copies the disks of nodes and restores them after the site has moved on. This simulates a
//! restored file backup or virtual machine snapshot.
//!
//! ```text
//! killed: directory is copied ── restarted, seen by all: copy is old ── copy restored: node must exit ── node joins again, empty
//! ```
//!
//! A copy is old once the other nodes can detect that it lacks entries. They know which entries a
//! node has on its disk from the second report of its session onwards. A more recent copy may go
//! undetected if the leader is lost at the same moment, as the manual states.

use crate::Cluster;
use crate::harness::disk::run;
use crate::harness::{cli, maintenance, wait};
use anyhow::{Context as _, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The existing disk copies, and the nodes whose disk has been replaced by its copy.
#[derive(Debug, Default)]
pub struct OldDisks {
    copies: BTreeMap<usize, DiskCopy>,
    restored: BTreeSet<usize>,
}

#[derive(Debug)]
struct DiskCopy {
    dir: PathBuf,
    /// The node's latest session when the copy was made.
    session: u64,
    is_old: bool,
}

impl OldDisks {
    /// Copies the disk of a node that was killed.
    pub fn copy(&mut self, cluster: &Cluster, index: usize) -> anyhow::Result<()> {
        if self.restored.contains(&index) {
            return Ok(());
        }
        let data = cluster.nodes[index].data_dir();
        let dir = data.with_extension("copied");
        let _ = std::fs::remove_dir_all(&dir);
        // The reserve file is not worth copying, and the node recreates it. A node that has only
        // just started has none.
        let _ = std::fs::remove_file(data.join("reserve"));
        run(
            "cp",
            &[
                "-a",
                &data.display().to_string(),
                &dir.display().to_string(),
            ],
        )?;
        self.copies.insert(
            index,
            DiskCopy {
                dir,
                session: last_session(&cluster.nodes[index].log()),
                is_old: false,
            },
        );
        Ok(())
    }

    /// Discards the copy of a removed node. It is not an old disk of the new node that joins under
    /// the same name.
    pub fn forget(&mut self, index: usize) {
        self.copies.remove(&index);
    }

    /// Waits until every copy is old. All nodes must be running.
    pub async fn wait_until_old(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        for (index, copy) in self.copies.iter_mut().filter(|(_, copy)| !copy.is_old) {
            let name = &cluster.nodes[*index].name;
            wait::until(
                &format!("all nodes to see a new session of {name}"),
                wait::SOON,
                || async {
                    for node in &cluster.nodes {
                        let status = node.client.status().await?;
                        let session = status
                            .nodes
                            .into_iter()
                            .find(|node| node.name == *name)
                            .and_then(|node| node.session);
                        let is_renewed = session.is_some_and(|session| {
                            session.id > copy.session
                                && session.renewed_unix_ms > session.since_unix_ms
                        });
                        ensure!(
                            is_renewed,
                            "{} sees {session:?}, but needs a renewed session after {}",
                            node.name,
                            copy.session
                        );
                    }
                    Ok(())
                },
            )
            .await?;
            copy.is_old = true;
        }
        Ok(())
    }

    /// Returns a node that has an old copy. Returns `None` while another node's copy is restored
    /// and that node has not joined again. With two old disks out of three, acknowledged entries
    /// would be on only one disk, and the cluster would correctly refuse to elect a leader.
    pub fn next_candidate(&self) -> Option<usize> {
        if !self.restored.is_empty() {
            return None;
        }
        self.copies
            .iter()
            .find(|(_, copy)| copy.is_old)
            .map(|(index, _)| *index)
    }

    /// Replaces a node's disk with its old copy, and starts the node.
    pub fn restore(&mut self, cluster: &mut Cluster, index: usize) -> anyhow::Result<()> {
        let copy = self
            .copies
            .remove(&index)
            .context("the node has no disk copy")?;
        let node = &mut cluster.nodes[index];
        if node.is_running() {
            node.kill9()?;
        }
        std::fs::remove_dir_all(node.data_dir())?;
        std::fs::rename(copy.dir, node.data_dir())?;
        self.restored.insert(index);
        node.launch()
    }

    /// Waits until every node with an old disk has exited, and joins it again as a new node.
    pub async fn replace(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for index in std::mem::take(&mut self.restored) {
            let status = cluster.nodes[index]
                .process()?
                .wait_for_exit(wait::SOON)
                .await?;
            let name = cluster.nodes[index].name.clone();
            let log = cluster.nodes[index].log();
            ensure!(
                log.contains("LAB1012"),
                "{name} exited with {status} and did not report an old disk"
            );
            cluster.nodes[index].kill9()?;
            // The links may only just have been healed, so wait for a leader.
            cluster.leader().await?;
            cli::run(&cluster.endpoints(), &["cluster", "leave", &name])
                .await?
                .with_code(0)?;
            maintenance::rejoin(cluster, index).await?;
        }
        Ok(())
    }
}

/// Returns the latest session that a node opened according to its log, or 0 if there is none.
fn last_session(log: &str) -> u64 {
    let lines = log
        .lines()
        .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
    lines
        .filter(|line| {
            line["message"]
                .as_str()
                .is_some_and(|text| text.starts_with("opened a session"))
        })
        .filter_map(|line| line["session"].as_u64())
        .max()
        .unwrap_or(0)
}
