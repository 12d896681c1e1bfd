//! Lists the clients that would be rejected if authentication were turned on. Each node knows only
//! its own clients, so all nodes are queried.

use super::lockout;
use crate::services::Services;
use futures::future::join_all;
use labkeeper_host::clock;
use labkeeper_machine::Machine;
use labkeeper_machine::log_command::NodeInfo;
use labkeeper_model::loss::Loss;
use labkeeper_model::{Name, Timestamp};
use labkeeper_proto::v1;
use labkeeper_proto::v1::access_service_client::AccessServiceClient;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for another node's response. It allows for opening a connection and transferring at most
/// 50 kB. It is below the 2.5 s after which the command line gives up on an endpoint.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn node_status(services: &Services) -> v1::GetAccessStatusResponse {
    let losses = local_losses(services).await;

    let auth = services.cluster.auth();
    let node = &services.status.me.name;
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
        losses: losses.into_iter().map(|loss| loss.what).collect(),
        reports_losses: true,
    }
}

/// Returns the access that this node's Python processes would lose.
async fn local_losses(services: &Services) -> Vec<Loss> {
    // An unreadable token file gives a program no token.
    let next = (services.python.read_token_file)()
        .await
        .unwrap_or_default();
    let token_in_use = |device: &Name| services.python.tokens_in_use.of(device);
    let now = clock::now();

    services.cluster.read(|machine| {
        lockout::of_processes(machine, &services.status.me, &token_in_use, &next, now)
    })
}

pub(super) async fn site_status(services: &Services) -> v1::GetAccessStatusResponse {
    let mut others: Vec<NodeInfo> = services
        .cluster
        .read(|machine| machine.nodes().values().cloned().collect());
    others.retain(|node| node.name != services.status.me.name);
    let responses = join_all(
        others
            .iter()
            .map(|node| timeout(PEER_TIMEOUT, fetch_node_status(services, &node.grpc))),
    )
    .await;

    let mut status = node_status(services).await;
    for (node, response) in others.iter().zip(responses) {
        let response = response.ok().flatten();
        if response.is_none() {
            status.silent_nodes.push(node.name.to_string());
        }

        let response = response.unwrap_or_default();
        status.strangers.extend(response.strangers);
        status.losses.extend(response.losses);
        if !response.reports_losses {
            let loss = services
                .cluster
                .read(|machine| lockout::of_unchecked_node(machine, node));
            status.losses.extend(loss.map(|loss| loss.what));
        }
    }

    status
        .strangers
        .sort_by_key(|client| Reverse(client.last_unix_ms));

    let last_call = status
        .strangers
        .first()
        .map(|client| Timestamp::from_millis(client.last_unix_ms));
    let now = clock::now();
    let losses = services
        .cluster
        .read(|machine| lockout::of_requests(machine, last_call, now));
    status
        .losses
        .extend(losses.into_iter().map(|loss| loss.what));

    if services.cluster.read(Machine::requires_auth) {
        status.losses.clear();
    }
    status
}

/// Returns what turning authentication on would lose.
pub(super) async fn losses_of_closing(services: &Services) -> Vec<Loss> {
    if services.cluster.read(Machine::requires_auth) {
        return vec![];
    }

    let to_loss = |what| Loss {
        what,
        is_being_saved: false,
    };
    let status = site_status(services).await;
    status.losses.into_iter().map(to_loss).collect()
}

async fn fetch_node_status(
    services: &Services,
    address: &str,
) -> Option<v1::GetAccessStatusResponse> {
    let mut node = AccessServiceClient::new(services.cluster.channel(address).await.ok()?);
    let request = v1::GetAccessStatusRequest { passed_on: true };

    let response = node.get_access_status(request).await.ok()?;
    Some(response.into_inner())
}
