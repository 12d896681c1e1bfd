//! Transfers files of the audit archive to a node that lacks them.

use crate::cluster::Cluster;
use labkeeper_audit::{Archive, Numbers, file};
use labkeeper_proto::v1;
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use tonic::transport::Channel;

/// Bytes per response. They take 66 ms at 2 Mbit/s, which is less than a heartbeat interval.
const CHUNK_BYTES: usize = 16 << 10;
/// The timeout of one request. It allows for a node that first reads the headers of a full archive.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

impl Cluster {
    /// Returns this node's audit archive.
    pub fn audit_archive(&self) -> Arc<Archive> {
        self.shared.replica.audit_archive()
    }

    /// Serves `PullAudit`.
    ///
    /// # Errors
    /// Fails if the caller belongs to another site, or the archive cannot be read.
    pub async fn serve_pull_audit(
        &self,
        request: v1::PullAuditRequest,
    ) -> Result<v1::PullAuditResponse, Status> {
        if self
            .identity()
            .is_none_or(|identity| request.site_id != identity.site_id)
        {
            return Err(Status::failed_precondition(
                "this node belongs to another site",
            ));
        }

        let archive = self.audit_archive();
        let chunk = spawn_blocking(move || read_chunk(&archive, &request))
            .await
            .unwrap_or_else(|error| Err(error.into()));
        chunk.map_err(|error| Status::internal(error.to_string()))
    }

    /// Copies missing entries from the node at `address`, newest first. Extends the archive into
    /// the past only up to `bytes_max`.
    ///
    /// # Errors
    /// Fails if the node does not respond or sends another chain, or if a file cannot be written.
    pub async fn pull_audit(
        &self,
        address: &str,
        missing: Numbers,
        bytes_max: u64,
    ) -> io::Result<()> {
        let Some(identity) = self.identity() else {
            return Ok(());
        };

        let archive = self.audit_archive();
        let store = spawn_blocking(move || archive.store()).await??;
        let channel = timeout(REQUEST_TIMEOUT, self.channel(address))
            .await?
            .map_err(io::Error::other)?;
        let mut client = PeerServiceClient::new(channel);

        let (first, mut last) = missing.into_inner();
        let is_wanted = |last: u64| {
            let index = store.index();
            last >= first.max(index.start())
                && (index.bytes() <= bytes_max
                    || index.expected_from().is_some_and(|from| last >= from))
        };

        while is_wanted(last) {
            let bytes = download(
                &mut client,
                v1::PullAuditRequest {
                    site_id: identity.site_id.to_vec(),
                    first,
                    last,
                    at: 0,
                },
            )
            .await?;
            if bytes.is_empty() {
                break;
            }

            let target = Arc::clone(&store);
            let add = move || -> io::Result<u64> {
                let block = file::decode(&bytes)?.slice(first, last);
                target.add(&block)?;
                Ok(block.first())
            };
            last = spawn_blocking(add).await??.saturating_sub(1);
        }
        Ok(())
    }
}

fn read_chunk(
    archive: &Archive,
    request: &v1::PullAuditRequest,
) -> io::Result<v1::PullAuditResponse> {
    let store = archive.store()?;
    let Some(header) = store.index().newest_in(request.first, request.last) else {
        return Ok(v1::PullAuditResponse::default());
    };
    if request.at == 0 && !store.check(&header)? {
        return Err(io::Error::other(format!(
            "{} is damaged",
            file::name(&header)
        )));
    }

    let bytes = store.read_bytes(&header)?;
    let rest = usize::try_from(request.at)
        .ok()
        .and_then(|at| bytes.get(at..))
        .unwrap_or_default();

    let mut complete_from = 0;
    if request.at == 0 {
        complete_from = store.index().complete_from(header.first);
    }

    Ok(v1::PullAuditResponse {
        complete_from,
        data: rest[..rest.len().min(CHUNK_BYTES)].to_vec(),
    })
}

/// Returns the bytes of one file. They are empty if the node has none of the entries.
async fn download(
    client: &mut PeerServiceClient<Channel>,
    mut request: v1::PullAuditRequest,
) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while request.at <= file::BYTES_MAX {
        let started = Instant::now();
        let chunk = timeout(REQUEST_TIMEOUT, client.pull_audit(request.clone()))
            .await?
            .map_err(io::Error::other)?
            .into_inner();
        if chunk.data.is_empty() {
            return Ok(bytes);
        }

        bytes.extend(chunk.data);
        request.at = bytes.len() as u64;
        // Leave at least half of the link to consensus.
        sleep(started.elapsed()).await;
    }
    Err(io::Error::other("the file is too large"))
}
