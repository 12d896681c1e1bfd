//! Who would be shut out if the site were closed. Each node knows who came to it, so all are asked.

use crate::grpc::Services;
use futures::future::join_all;
use labkeeper_machine::command::NodeInfo;
use labkeeper_proto::v1;
use labkeeper_proto::v1::access_service_client::AccessServiceClient;
use std::cmp::Reverse;
use std::time::Duration;
use tokio::time::timeout;

/// How long another node may take: a connection, and 50 kB at most.
const ANSWER_MAX: Duration = Duration::from_secs(3);

pub(super) fn of_node(services: &Services) -> v1::GetAccessStatusResponse {
    let (door, node) = (services.cluster.door(), &services.status.me.name);
    let strangers = door.strangers().into_iter().map(|stranger| v1::Stranger { node: node.to_string(), ..stranger }).collect();
    v1::GetAccessStatusResponse { closed: door.is_closed(), strangers, silent_nodes: vec![] }
}

pub(super) async fn of_site(services: &Services) -> v1::GetAccessStatusResponse {
    let mut others: Vec<NodeInfo> = services.cluster.read(|machine| machine.nodes().values().cloned().collect());
    others.retain(|node| node.name != services.status.me.name);
    let answers = join_all(others.iter().map(|node| timeout(ANSWER_MAX, ask(services, &node.grpc)))).await;
    let mut status = of_node(services);
    for (node, answer) in others.iter().zip(answers) {
        match answer {
            Ok(Some(strangers)) => status.strangers.extend(strangers),
            _ => status.silent_nodes.push(node.name.to_string()),
        }
    }
    status.strangers.sort_by_key(|stranger| Reverse(stranger.last_unix_ms));
    status
}

async fn ask(services: &Services, address: &str) -> Option<Vec<v1::Stranger>> {
    let mut node = AccessServiceClient::new(services.cluster.channel(address).await.ok()?);
    Some(node.get_access_status(v1::GetAccessStatusRequest { passed_on: true }).await.ok()?.into_inner().strangers)
}
