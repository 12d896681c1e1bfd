//! Gives the command line access to the data directory of a stopped node.

use crate::start;
use labkeeper_audit::Archive;
use labkeeper_cli::{DataFuture, NodeData, ReplayedLog};
use labkeeper_config::NodeConfig;
use labkeeper_host::{StartError, clock};
use labkeeper_keys::JoinCode;
use labkeeper_machine::{Machine, NodeInfo, Recovery};
use labkeeper_model::{ErrorCode, NodeId};
use labkeeper_proto::convert::uuid_text;
use labkeeper_proto::v1;
use labkeeper_raft::OpenError;
use labkeeper_raft::recovery::{self, ReplayResult};
use labkeeper_raft::store::data_dir::DataDir;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// The directory, its node, and the audit archive of the replayed log.
struct OfflineData(DataDir, NodeInfo, OnceLock<Arc<Archive>>);

/// Opens the data directory of a stopped node. The node cannot start while the returned value
/// exists.
pub fn open(config: &NodeConfig) -> Result<Box<dyn NodeData>, StartError> {
    check_owner(&config.data_dir)?;
    let dir = DataDir::open_for_reset(&config.data_dir, &config.name).map_err(to_start_error)?;
    let me = start::node_info(config, dir.instance());
    Ok(Box::new(OfflineData(dir, me, OnceLock::new())))
}

/// Fails if root runs this in another user's directory, because the node could not write to the
/// files that root creates.
fn check_owner(dir: &Path) -> Result<(), StartError> {
    let Some(owner) = dir
        .metadata()
        .ok()
        .map(|dir| dir.uid())
        .filter(|owner| *owner != 0 && rustix::process::geteuid().is_root())
    else {
        return Ok(());
    };

    let message = format!(
        "{} belongs to user {owner}: run this as that user, as with `runuser -u labkeeper -- labkeeper ...`",
        dir.display()
    );
    Err(StartError::new(ErrorCode::DataDirUnusable, message))
}

fn to_start_error(error: OpenError) -> StartError {
    StartError::new(error.code(), error.to_string())
}

impl NodeData for OfflineData {
    fn node(&self) -> NodeInfo {
        self.1.clone()
    }

    fn successor_address(&self) -> Option<String> {
        self.0.superseded_by()
    }

    fn is_rehearsal(&self) -> bool {
        self.0.is_rehearsal()
    }

    fn replay(&self) -> DataFuture<'_, ReplayedLog> {
        Box::pin(async {
            let ReplayResult {
                machine,
                end,
                voter_sets,
                lost_entries,
                audit_archive,
            } = recovery::replay(&self.0).await.map_err(to_start_error)?;
            self.2.get_or_init(|| audit_archive);
            Ok(ReplayedLog {
                machine,
                end,
                voter_sets,
                lost_entries,
            })
        })
    }

    fn create_recovered_site(
        self: Box<Self>,
        machine: &mut Machine,
        recovery_record: Recovery,
        keys: Option<v1::SiteKeys>,
        is_rehearsal: bool,
    ) -> DataFuture<'_, Option<PathBuf>> {
        if let Some(archive) = self.2.get() {
            // A failure must not keep the lab from regaining control. The new site also imports the
            // spare directory.
            let _ = archive.flush();
        }

        let dir = self.0;
        Box::pin(async move {
            recovery::initialize_recovered_site(
                dir,
                machine,
                recovery_record,
                keys,
                is_rehearsal,
                clock::now(),
            )
            .await
            .map_err(to_start_error)
        })
    }

    fn identity(&self) -> Option<(NodeId, String)> {
        self.0
            .identity()
            .map(|identity| (identity.node_id, uuid_text(identity.site_id)))
    }

    fn prepare_rejoin(&self, to: &str, code: Option<&JoinCode>) -> Result<PathBuf, StartError> {
        self.0.reset_for_rejoin(to, code).map_err(to_start_error)
    }
}
