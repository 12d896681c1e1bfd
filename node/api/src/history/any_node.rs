//! Checks the history of any node of the site. A client at a node's `admin.sock` has no credential
//! for the other nodes, so this node asks them.

use crate::services::Services;
use crate::tree;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use tonic::Status;

/// Starts the check, and returns its reports.
///
/// # Errors
/// Fails if the node is unknown or unreachable, or cannot read its history.
pub async fn check(
    services: &Services,
    request: v1::CheckHistoryRequest,
) -> Result<BoxStream<'static, Result<v1::CheckHistoryResponse, Status>>, Status> {
    let v1::CheckHistoryRequest { read, node } = request;

    if node.is_empty() || node == services.status.me.name.as_str() {
        let mut reports = services.history.check(read).await?;
        return Ok(stream::poll_fn(move |cx| reports.poll_recv(cx))
            .map(Ok)
            .boxed());
    }

    let mut other = HistoryServiceClient::new(tree::connect(&services.status, &node).await?);
    let forwarded = other.check_history(v1::CheckHistoryRequest {
        read,
        node: String::new(),
    });
    Ok(tree::await_forwarded(&node, forwarded)
        .await?
        .into_inner()
        .boxed())
}
