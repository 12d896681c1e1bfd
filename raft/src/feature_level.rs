//! Raises the site's feature level. First, every node marks its data directory, so that versions
//! without that level refuse to open it. Then the leader proposes the entry that raises the level.
//!
//! ```text
//!   leader: do all nodes support the level? --no--> error that names them; nothing has changed
//!      | yes
//!      +--> each node, including learners, writes the new format to `identity` --one fails--> error that names it;
//!      |                                                                                      the others stay prepared, which is harmless
//!      +--> RaiseFeatureLevel, with the ids of the prepared nodes
//! ```
//!
//! The state machine rejects the entry if a node was admitted in the meantime. After the entry, it
//! refuses to admit any node that does not support the level.

use crate::cluster::Cluster;
use crate::codec::command;
use crate::error::ClusterError;
use futures::future::{BoxFuture, join_all};
use labkeeper_machine::{FeatureLevel, Operation, RequestOrigin};
use labkeeper_model::{ErrorCode, NodeId};
use labkeeper_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tonic::Code;

/// Timeout for a node's response. It is long enough to sync a small file on a busy disk.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for committing the entry. It is long enough for several leader elections.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

impl Cluster {
    /// Handles `PeerService.PrepareLevel`: checks that this node supports a feature level. With
    /// `write`, also raises the format of its data directory to that level.
    ///
    /// # Errors
    /// Fails if the level is not supported, or if the data directory cannot be written.
    pub fn prepare_level(&self, number: u32, write: bool) -> Result<(), ClusterError> {
        let newest = FeatureLevel::NEWEST;
        let level = FeatureLevel::from_number(number).ok_or_else(|| ClusterError::Remote {
            code: ErrorCode::NodeTooOld,
            message: format!(
                "{} supports feature levels up to {newest}, not {number}",
                self.shared.options.name
            ),
        })?;

        if write {
            Ok(self.shared.dir.raise_format(level)?)
        } else {
            Ok(())
        }
    }

    /// Raises the site to the newest feature level that this version supports, and returns that
    /// level. Must run on the leader.
    ///
    /// # Errors
    /// Returns [`ClusterError::NotLeader`] on other nodes, or an error that names the nodes that
    /// are unreachable or do not support the level. It is safe to retry.
    pub fn raise_level<'a>(
        &'a self,
        actor: &'a str,
    ) -> BoxFuture<'a, Result<FeatureLevel, ClusterError>> {
        Box::pin(self.raise_level_unboxed(actor))
    }

    async fn raise_level_unboxed(&self, actor: &str) -> Result<FeatureLevel, ClusterError> {
        let member = self.require_leader()?;
        // A refused raise must not delete the backup of a concurrent one.
        let _guard = self.shared.setup_lock.lock().await;
        let level = FeatureLevel::NEWEST;
        if self.read(|machine| machine.feature_level() >= level) {
            return Ok(level);
        }

        let nodes: BTreeMap<NodeId, (String, String)> = self.read(|machine| {
            machine
                .nodes()
                .iter()
                .map(|(id, node)| (*id, (node.name.to_string(), node.grpc.clone())))
                .collect()
        });

        // The first pass only asks, so that nothing changes if a node is too old or unreachable.
        for write in [false, true] {
            if write {
                // A new leader may not have applied an earlier raise yet. Its backup would already
                // have the new level.
                self.catch_up().await?;
                if self.read(|machine| machine.feature_level() >= level) {
                    return Ok(level);
                }
                self.back_up_before(level).await?;
            }

            let responses = nodes.iter().map(|(id, (name, grpc))| {
                self.request_prepare_level(*id == member.identity.node_id, name, grpc, level, write)
            });
            let refusals: Vec<(ErrorCode, String)> = join_all(responses)
                .await
                .into_iter()
                .filter_map(Result::err)
                .collect();
            if let Some((code, _)) = refusals.first() {
                if write {
                    self.discard_backup_before(level).await;
                }
                let messages: Vec<&str> = refusals
                    .iter()
                    .map(|(_, message)| message.as_str())
                    .collect();
                return Err(ClusterError::Remote {
                    code: *code,
                    message: format!("the feature level was not raised: {}", messages.join("; ")),
                });
            }
        }

        let members: BTreeSet<NodeId> = nodes.into_keys().collect();
        let raise = command::encode(
            &Operation::RaiseFeatureLevel { level, members }
                .into_command(RequestOrigin::new(actor.to_owned(), "")),
        );
        let proposed = member
            .proposer
            .propose_unchecked(raise, false, Instant::now() + COMMIT_TIMEOUT)
            .await?;

        if proposed.reply.is_err() {
            self.discard_backup_before(level).await;
        }
        proposed.reply.map_err(ClusterError::Rejected)?;
        Ok(level)
    }

    /// Checks that a node supports a feature level. With `write`, the node also prepares its data
    /// directory.
    async fn request_prepare_level(
        &self,
        is_local: bool,
        name: &str,
        grpc: &str,
        level: FeatureLevel,
        write: bool,
    ) -> Result<(), (ErrorCode, String)> {
        if is_local {
            return self
                .prepare_level(level.number(), write)
                .map_err(|error| (error.code(), error.to_string()));
        }

        let unreachable_error = |cause: &str| {
            let remedy = format!("start it, or remove it with `labkeeper cluster leave {name}`");
            (
                ErrorCode::NodeUnreachable,
                format!("{name} does not respond ({cause}): {remedy}"),
            )
        };
        let mut peer = self
            .peer(grpc)
            .map_err(|error| unreachable_error(&error.to_string()))?;

        let request = v1::PrepareLevelRequest {
            level: level.number(),
            write,
        };
        match timeout(RESPONSE_TIMEOUT, peer.prepare_level(request)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) if status.code() == Code::Unimplemented => Err((
                ErrorCode::NodeTooOld,
                format!("{name} runs a version that supports only feature level 1"),
            )),
            Ok(Err(status)) => match Self::from_status(grpc, &status) {
                ClusterError::Remote { code, message } => Err((code, message)),
                other => Err(unreachable_error(&other.to_string())),
            },
            Err(_) => Err(unreachable_error("the request timed out")),
        }
    }

    fn backup_path(&self, level: FeatureLevel) -> Option<PathBuf> {
        let backup_dir = self.shared.options.backup_dir.as_ref()?;
        Some(backup_dir.join(format!("before-level-{level}.lkb")))
    }

    /// Deletes the backup of a refused raise. It could be mistaken for the newer backup that the
    /// next leader writes.
    async fn discard_backup_before(&self, level: FeatureLevel) {
        let Some(path) = self.backup_path(level) else {
            return;
        };
        if self.read(|machine| machine.feature_level() >= level) {
            return;
        }

        let removal = tokio::task::spawn_blocking(move || std::fs::remove_file(path));
        if !matches!(timeout(RESPONSE_TIMEOUT, removal).await, Ok(Ok(Ok(())))) {
            tracing::warn!(
                "cannot delete before-level-{level}.lkb after a refused raise; delete it from the backup directory"
            );
        }
    }

    /// Saves a backup before the feature level is raised. Restoring it is the only way to return to
    /// the lower level.
    async fn back_up_before(&self, level: FeatureLevel) -> Result<(), ClusterError> {
        let Some(path) = self.backup_path(level) else {
            return Ok(());
        };
        self.back_up_to(path.clone())
            .await
            .map_err(|error| ClusterError::Remote {
                code: ErrorCode::BackupFailed,
                message: format!(
                    "the feature level was not raised: cannot write the backup {} on {}: {error}",
                    path.display(),
                    self.shared.options.name
                ),
            })
    }
}
