//! gRPC handlers of `TreeService`. Requests for this node's supervision tree are served here. Others are forwarded to their node, at most
//! once.

use crate::Handlers;
use labkeeper_api::auth::caller;
use labkeeper_api::commit::authorize_via_log;
use labkeeper_api::tree::{self, TargetNode};
use labkeeper_model::access::Permission;
use labkeeper_proto::v1;
use labkeeper_proto::v1::tree_service_server::TreeService;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// Messages queued between a watcher's task and its connection. One waits while one is being sent, and later changes are conflated.
const WATCH_QUEUE: usize = 1;

#[tonic::async_trait]
impl TreeService for Handlers {
    type WatchTreeStream = ReceiverStream<Result<v1::WatchTreeResponse, Status>>;

    async fn get_tree(&self, request: Request<v1::GetTreeRequest>) -> Result<Response<v1::GetTreeResponse>, Status> {
        let v1::GetTreeRequest { node, passed_on } = request.into_inner();
        match tree::resolve_target(&self.status, &node, passed_on).await? {
            TargetNode::Local => Ok(Response::new(v1::GetTreeResponse { tree: Some(tree::local_tree(&self.status)) })),
            TargetNode::Remote(mut peer) => {
                let request = v1::GetTreeRequest { node: node.clone(), passed_on: true };
                tree::await_forwarded(&node, peer.get_tree(request)).await
            }
        }
    }

    async fn watch_tree(&self, request: Request<v1::WatchTreeRequest>) -> Result<Response<Self::WatchTreeStream>, Status> {
        let v1::WatchTreeRequest { node, passed_on } = request.into_inner();
        let (out, stream) = mpsc::channel(WATCH_QUEUE);
        match tree::resolve_target(&self.status, &node, passed_on).await? {
            TargetNode::Local => drop(tokio::spawn(self.stop.clone().run_until_cancelled_owned(tree::watch(self.status.clone(), out)))),
            TargetNode::Remote(mut peer) => {
                let request = v1::WatchTreeRequest { node: node.clone(), passed_on: true };
                let trees = tree::await_forwarded(&node, peer.watch_tree(request)).await?.into_inner();
                tokio::spawn(self.stop.clone().run_until_cancelled_owned(relay_trees(trees, out)));
            }
        }
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn get_metrics(&self, _: Request<v1::GetMetricsRequest>) -> Result<Response<v1::GetMetricsResponse>, Status> {
        Ok(Response::new(v1::GetMetricsResponse { text: labkeeper_api::metrics::Metrics::new(self).encode(&self.status) }))
    }

    async fn get_task(&self, request: Request<v1::GetTaskRequest>) -> Result<Response<v1::GetTaskResponse>, Status> {
        let v1::GetTaskRequest { node, path, passed_on } = request.into_inner();
        match tree::resolve_target(&self.status, &node, passed_on).await? {
            TargetNode::Local => Ok(Response::new(tree::task(&self.status, &path)?)),
            TargetNode::Remote(mut peer) => {
                tree::await_forwarded(&node, peer.get_task(v1::GetTaskRequest { node: node.clone(), path, passed_on: true })).await
            }
        }
    }

    async fn control_child(&self, request: Request<v1::ControlChildRequest>) -> Result<Response<v1::ControlChildResponse>, Status> {
        let request = v1::ControlChildRequest { actor: caller().name(&request.get_ref().actor), ..request.into_inner() };
        let node = if request.node.is_empty() { self.status.me.name.as_str() } else { &request.node };
        authorize_via_log(&self.cluster, Permission::Configure, "ControlChild", &format!("{node}: {}", request.path), &request.reason)
            .await?;
        match tree::resolve_target(&self.status, &request.node, request.passed_on).await? {
            TargetNode::Local => Ok(Response::new(tree::control(&self.status, &request).await?)),
            TargetNode::Remote(mut peer) => {
                let node = request.node.clone();
                tree::await_forwarded(&node, peer.control_child(v1::ControlChildRequest { passed_on: true, ..request })).await
            }
        }
    }
}

/// Relays another node's trees until either side disconnects.
async fn relay_trees(mut trees: Streaming<v1::WatchTreeResponse>, out: mpsc::Sender<Result<v1::WatchTreeResponse, Status>>) {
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
