//! `RecoveryService`: serves backups and the end position of a node's log, which are needed to
//! recover a site.

use crate::auth::caller;
use crate::commit::authorize_via_log;
use crate::error::ApiError;
use crate::services::Services;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use labkeeper_host::task::spawn_blocking;
use labkeeper_model::ErrorCode;
use labkeeper_model::access::{AccessTarget, Permission};
use labkeeper_proto::v1;
use labkeeper_raft::backup;
use tokio::sync::Semaphore;

/// Bytes per message. Sending them takes a quarter of a second at 2 Mbit/s.
const CHUNK_BYTES: usize = 64 << 10;
/// Limits the backups that are being created or sent. Four of the largest take 140 MB.
static BACKUP_SLOTS: Semaphore = Semaphore::const_new(4);

type BackupStream = BoxStream<'static, Result<v1::GetBackupResponse, ApiError>>;

/// Streams a backup of this node's state.
///
/// # Errors
/// Fails if the node has no site, the caller is not authorized, or too many backups are in
/// progress.
pub async fn backup(
    services: &Services,
    _: v1::GetBackupRequest,
) -> Result<BackupStream, ApiError> {
    services
        .cluster
        .read(|machine| machine.site_id())
        .ok_or_else(no_site)?;
    services.authorize_backup().await?;

    let slot = BACKUP_SLOTS.try_acquire().map_err(|_| {
        ApiError::new(
            ErrorCode::Overloaded,
            "too many concurrent backups at this node",
        )
    })?;

    let encode = async {
        let record = services.cluster.backup().await?;
        std::io::Result::Ok(spawn_blocking(move || backup::encode(record)).await?)
    };
    let file = encode
        .await
        .map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))?;

    let chunks = (0..file.len()).step_by(CHUNK_BYTES).map(move |from| {
        let _held_until_last_chunk = &slot;
        v1::GetBackupResponse {
            data: file[from..file.len().min(from + CHUNK_BYTES)].to_vec(),
            total_bytes: file.len() as u64,
        }
    });
    Ok(futures::stream::iter(chunks).map(Ok).boxed())
}

/// # Errors
/// Fails if the node has no site.
pub async fn log_end(
    services: &Services,
    _: v1::GetLogEndRequest,
) -> Result<v1::GetLogEndResponse, ApiError> {
    services.cluster.log_end().await.ok_or_else(no_site)
}

impl Services {
    /// Authorizes a backup. A backup contains password hashes, so once the site has users, it
    /// requires an admin even if authentication is off. Without a quorum, the backup cannot be
    /// recorded in the audit log.
    async fn authorize_backup(&self) -> Result<(), ApiError> {
        if self
            .cluster
            .read(|machine| !machine.access().users.is_empty())
            && !caller().is_granted(Permission::Admin, &AccessTarget::Site)
        {
            let code = if caller().is_authenticated() {
                ErrorCode::Forbidden
            } else {
                ErrorCode::ProofNeeded
            };
            return Err(ApiError::new(
                code,
                "only an admin may back up a site that has users",
            ));
        }

        if self.status.leader().is_some() {
            return authorize_via_log(&self.cluster, Permission::Admin, "GetBackup", "site", "")
                .await;
        }

        if caller().credential_id().is_some()
            && self.cluster.read(|machine| machine.requires_auth())
        {
            let message = "without a quorum this node cannot check whether the token is still valid; use admin.sock for the backup";
            return Err(ApiError::new(ErrorCode::NoLeader, message));
        }
        Ok(())
    }
}

fn no_site() -> ApiError {
    ApiError::new(ErrorCode::NotInitialised, "this node belongs to no cluster")
}
