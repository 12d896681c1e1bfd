//! Uses the nodes' own history check to find unexplained holes in the history.

use crate::Cluster;
use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;

/// Makes every running node read its entire history, and checks that no tag has a period with
/// neither a sample nor a gap.
pub async fn ensure_none_unexplained(cluster: &Cluster) -> anyhow::Result<()> {
    for node in cluster.nodes.iter().filter(|node| node.is_running()) {
        let request = v1::CheckHistoryRequest {
            read: true,
            node: String::new(),
        };
        let mut responses = HistoryServiceClient::new(node.client.channel())
            .check_history(request)
            .await?
            .into_inner();
        let mut last = None;
        while let Some(message) = responses.message().await? {
            last = Some(message);
        }
        let v1::CheckHistoryResponse {
            silences, silent, ..
        } = last
            .with_context(|| format!("{} returned no result for the history check", node.name))?;
        ensure!(
            silences == 0,
            "{} has {silences} unexplained holes in its history: {silent:?}",
            node.name
        );
    }
    Ok(())
}
