//! Lists the clients that would be rejected if authentication were turned on. Each node knows only
//! its own clients, so all nodes are queried.

use crate::services::Services;
use futures::future::join_all;
use labkeeper_machine::log_command::NodeInfo;
use labkeeper_proto::v1;
use labkeeper_proto::v1::access_service_client::AccessServiceClient;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for another node's response. It allows for opening a connection and transferring at most
/// 50 kB.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) fn node_status(services: &Services) -> v1::GetAccessStatusResponse {
    let (auth, node) = (services.cluster.auth(), &services.status.me.name);
    let clients = auth
        .unauthenticated_clients()
        .into_iter()
        .map(|client| v1::Stranger {
            node: node.to_string(),
            ..client
        })
        .collect();
    let site = services.cluster.read(|machine| Arc::clone(machine.site()));
    let rules = site.publish.iter().flat_map(|(name, publish)| {
        publish
            .epics
            .iter()
            .flat_map(|epics| &epics.clients)
            .map(move |client| (name, client))
    });
    let epics_clients = rules
        .map(|(name, client)| format!("publish.{name}: {client}"))
        .collect();
    v1::GetAccessStatusResponse {
        closed: auth.requires_auth(),
        strangers: clients,
        silent_nodes: vec![],
        epics_clients,
    }
}

pub(super) async fn site_status(services: &Services) -> v1::GetAccessStatusResponse {
    let mut others: Vec<NodeInfo> = services
        .cluster
        .read(|machine| machine.nodes().values().cloned().collect());
    others.retain(|node| node.name != services.status.me.name);
    let responses = join_all(others.iter().map(|node| {
        timeout(
            PEER_TIMEOUT,
            fetch_unauthenticated_clients(services, &node.grpc),
        )
    }))
    .await;
    let mut status = node_status(services);
    for (node, response) in others.iter().zip(responses) {
        match response {
            Ok(Some(clients)) => status.strangers.extend(clients),
            _ => status.silent_nodes.push(node.name.to_string()),
        }
    }
    status
        .strangers
        .sort_by_key(|client| Reverse(client.last_unix_ms));
    status
}

async fn fetch_unauthenticated_clients(
    services: &Services,
    address: &str,
) -> Option<Vec<v1::Stranger>> {
    let mut node = AccessServiceClient::new(services.cluster.channel(address).await.ok()?);
    Some(
        node.get_access_status(v1::GetAccessStatusRequest { passed_on: true })
            .await
            .ok()?
            .into_inner()
            .strangers,
    )
}
