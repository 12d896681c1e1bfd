//! Serves the calls of `TreeService`. A request for this node's supervision tree is served here.
//! Others are forwarded to their node, at most once, and that node's error is passed on unchanged.

use crate::auth::caller;
use crate::commit::authorize_via_log;
use crate::services::Services;
use crate::tree::{self, TargetNode};
use labkeeper_host::task::spawn;
use labkeeper_model::access::Permission;
use labkeeper_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

/// Messages queued between a watcher's task and its connection. One waits while one is being sent,
/// and later changes are conflated.
const WATCH_QUEUE: usize = 1;

pub async fn get(
    services: &Services,
    request: v1::GetTreeRequest,
) -> Result<v1::GetTreeResponse, Status> {
    let v1::GetTreeRequest { node, passed_on } = request;
    match tree::resolve_target(&services.status, &node, passed_on).await? {
        TargetNode::Local => Ok(v1::GetTreeResponse {
            tree: Some(tree::local_tree(&services.status)),
        }),
        TargetNode::Remote(mut peer) => {
            let request = v1::GetTreeRequest {
                node: node.clone(),
                passed_on: true,
            };
            tree::await_forwarded(&node, peer.get_tree(request))
                .await
                .map(Response::into_inner)
        }
    }
}

pub async fn watch(
    services: &Services,
    request: v1::WatchTreeRequest,
) -> Result<ReceiverStream<Result<v1::WatchTreeResponse, Status>>, Status> {
    let v1::WatchTreeRequest { node, passed_on } = request;
    let (out, stream) = mpsc::channel(WATCH_QUEUE);

    match tree::resolve_target(&services.status, &node, passed_on).await? {
        TargetNode::Local => {
            drop(spawn(services.stop.clone().run_until_cancelled_owned(
                tree::watch(services.status.clone(), out),
            )))
        }
        TargetNode::Remote(mut peer) => {
            let request = v1::WatchTreeRequest {
                node: node.clone(),
                passed_on: true,
            };
            let trees = tree::await_forwarded(&node, peer.watch_tree(request))
                .await?
                .into_inner();
            spawn(
                services
                    .stop
                    .clone()
                    .run_until_cancelled_owned(relay_trees(trees, out)),
            );
        }
    }

    Ok(ReceiverStream::new(stream))
}

pub async fn task(
    services: &Services,
    request: v1::GetTaskRequest,
) -> Result<v1::GetTaskResponse, Status> {
    let v1::GetTaskRequest {
        node,
        path,
        passed_on,
    } = request;
    match tree::resolve_target(&services.status, &node, passed_on).await? {
        TargetNode::Local => Ok(tree::task(&services.status, &path)?),
        TargetNode::Remote(mut peer) => tree::await_forwarded(
            &node,
            peer.get_task(v1::GetTaskRequest {
                node: node.clone(),
                path,
                passed_on: true,
            }),
        )
        .await
        .map(Response::into_inner),
    }
}

pub async fn control(
    services: &Services,
    request: v1::ControlChildRequest,
) -> Result<v1::ControlChildResponse, Status> {
    let request = v1::ControlChildRequest {
        actor: caller().name(&request.actor),
        ..request
    };
    let node = if request.node.is_empty() {
        services.status.me.name.as_str()
    } else {
        &request.node
    };

    authorize_via_log(
        &services.cluster,
        Permission::Configure,
        "ControlChild",
        &format!("{node}: {}", request.path),
        &request.reason,
    )
    .await?;

    match tree::resolve_target(&services.status, &request.node, request.passed_on).await? {
        TargetNode::Local => Ok(tree::control(&services.status, &request).await?),
        TargetNode::Remote(mut peer) => {
            let node = request.node.clone();
            tree::await_forwarded(
                &node,
                peer.control_child(v1::ControlChildRequest {
                    passed_on: true,
                    ..request
                }),
            )
            .await
            .map(Response::into_inner)
        }
    }
}

/// Relays another node's trees until either side disconnects.
async fn relay_trees(
    mut trees: Streaming<v1::WatchTreeResponse>,
    out: mpsc::Sender<Result<v1::WatchTreeResponse, Status>>,
) {
    loop {
        tokio::select! {
            () = out.closed() => return,
            tree = trees.next() => match tree {
                Some(tree) => if out.send(tree).await.is_err() { return },
                None => return,
            },
        }
    }
}
