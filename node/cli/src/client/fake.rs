//! A fake node for tests. It serves scripted responses over real gRPC on loopback.

use labkeeper_proto::v1;
use labkeeper_proto::v1::command_service_server::{CommandService, CommandServiceServer};
use labkeeper_proto::v1::tag_service_server::{TagService, TagServiceServer};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use tokio_stream::Stream;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

type Handler<Q, A> = Box<dyn Fn(Q) -> Result<A, Status> + Send + Sync>;
type WatchMessages = Vec<v1::WatchTagsResponse>;

#[derive(Default)]
struct Script {
    tags: Option<Handler<v1::GetTagsRequest, v1::GetTagsResponse>>,
    set: Option<Handler<v1::SetSetpointRequest, v1::SetSetpointResponse>>,
    /// The messages of each stream, in the order in which the streams are opened. A stream breaks
    /// after its last message.
    watches: VecDeque<WatchMessages>,
    /// If set, requests are accepted but never get a response.
    is_frozen: bool,
    has_lost_quorum: bool,
    requests: usize,
}

/// A running fake node. It stops with the test's runtime.
#[derive(Clone)]
pub(crate) struct FakeNode {
    script: Arc<Mutex<Script>>,
    address: SocketAddr,
}

impl FakeNode {
    pub(crate) async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
            .await
            .expect("a port");
        let fake = Self {
            script: Arc::default(),
            address: listener.local_addr().expect("an address"),
        };
        let server = tonic::transport::Server::builder()
            .add_service(TagServiceServer::new(fake.clone()))
            .add_service(CommandServiceServer::new(fake.clone()))
            .add_service(HealthServer::new(fake.clone()))
            .serve_with_incoming(TcpListenerStream::new(listener));
        tokio::spawn(server);
        fake
    }

    pub(crate) fn endpoint(&self) -> String {
        self.address.to_string()
    }

    pub(crate) fn on_get_tags(
        &self,
        handler: impl Fn(v1::GetTagsRequest) -> Result<v1::GetTagsResponse, Status>
        + Send
        + Sync
        + 'static,
    ) {
        self.script.lock().tags = Some(Box::new(handler));
    }

    pub(crate) fn on_set_setpoint(
        &self,
        handler: impl Fn(v1::SetSetpointRequest) -> Result<v1::SetSetpointResponse, Status>
        + Send
        + Sync
        + 'static,
    ) {
        self.script.lock().set = Some(Box::new(handler));
    }

    pub(crate) fn push_watch_stream(&self, messages: WatchMessages) {
        self.script.lock().watches.push_back(messages);
    }

    pub(crate) fn freeze(&self) {
        self.script.lock().is_frozen = true;
    }

    pub(crate) fn lose_quorum(&self) {
        self.script.lock().has_lost_quorum = true;
    }

    /// Returns the number of requests received.
    pub(crate) fn requests(&self) -> usize {
        self.script.lock().requests
    }

    async fn record_request(&self) {
        self.script.lock().requests += 1;
        self.hang_if_frozen().await;
    }

    /// Never returns if the node is frozen.
    async fn hang_if_frozen(&self) {
        let is_frozen = self.script.lock().is_frozen;
        if is_frozen {
            std::future::pending::<()>().await;
        }
    }
}

/// Reports `SERVING` while it has a quorum. Health checks are not counted as requests.
#[tonic::async_trait]
impl Health for FakeNode {
    async fn check(
        &self,
        _: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        self.hang_if_frozen().await;
        let status = if self.script.lock().has_lost_quorum {
            ServingStatus::NotServing
        } else {
            ServingStatus::Serving
        };
        Ok(Response::new(HealthCheckResponse {
            status: status.into(),
        }))
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    async fn watch(
        &self,
        _: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        Err(Status::unimplemented("not scripted"))
    }
}

/// Returns a loopback address on which nothing listens.
pub(crate) async fn unused_endpoint() -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port");
    listener.local_addr().expect("an address").to_string()
}

#[tonic::async_trait]
impl TagService for FakeNode {
    async fn get_tags(
        &self,
        request: Request<v1::GetTagsRequest>,
    ) -> Result<Response<v1::GetTagsResponse>, Status> {
        self.record_request().await;
        let script = self.script.lock();
        let handler = script
            .tags
            .as_ref()
            .ok_or_else(|| Status::unimplemented("not scripted"))?;
        handler(request.into_inner()).map(Response::new)
    }

    async fn measure_tags(
        &self,
        _: Request<v1::MeasureTagsRequest>,
    ) -> Result<Response<v1::MeasureTagsResponse>, Status> {
        Err(Status::unimplemented("not scripted"))
    }

    async fn set_and_measure(
        &self,
        _: Request<v1::SetAndMeasureRequest>,
    ) -> Result<Response<v1::SetAndMeasureResponse>, Status> {
        Err(Status::unimplemented("not scripted"))
    }

    type WatchTagsStream =
        Pin<Box<dyn Stream<Item = Result<v1::WatchTagsResponse, Status>> + Send>>;

    async fn watch_tags(
        &self,
        _: Request<v1::WatchTagsRequest>,
    ) -> Result<Response<Self::WatchTagsStream>, Status> {
        self.record_request().await;
        let messages = self
            .script
            .lock()
            .watches
            .pop_front()
            .ok_or_else(|| Status::unavailable("no stream is left"))?;
        let broken = std::iter::once(Err(Status::unavailable("the node died")));
        Ok(Response::new(Box::pin(tokio_stream::iter(
            messages.into_iter().map(Ok).chain(broken),
        ))))
    }
}

#[tonic::async_trait]
impl CommandService for FakeNode {
    async fn set_setpoint(
        &self,
        request: Request<v1::SetSetpointRequest>,
    ) -> Result<Response<v1::SetSetpointResponse>, Status> {
        self.record_request().await;
        let script = self.script.lock();
        let handler = script
            .set
            .as_ref()
            .ok_or_else(|| Status::unimplemented("not scripted"))?;
        handler(request.into_inner()).map(Response::new)
    }

    async fn run_action(
        &self,
        _: Request<v1::RunActionRequest>,
    ) -> Result<Response<v1::RunActionResponse>, Status> {
        Err(Status::unimplemented("not scripted"))
    }

    async fn cancel_command(
        &self,
        _: Request<v1::CancelCommandRequest>,
    ) -> Result<Response<v1::CancelCommandResponse>, Status> {
        Err(Status::unimplemented("not scripted"))
    }

    async fn steer_ramp(
        &self,
        _: Request<v1::SteerRampRequest>,
    ) -> Result<Response<v1::SteerRampResponse>, Status> {
        Err(Status::unimplemented("not scripted"))
    }

    async fn select_tag(
        &self,
        _: Request<v1::SelectTagRequest>,
    ) -> Result<Response<v1::SelectTagResponse>, Status> {
        Err(Status::unimplemented("not scripted"))
    }

    async fn countersign_selection(
        &self,
        _: Request<v1::CountersignSelectionRequest>,
    ) -> Result<Response<v1::CountersignSelectionResponse>, Status> {
        Err(Status::unimplemented("not scripted"))
    }

    async fn deselect_tag(
        &self,
        _: Request<v1::DeselectTagRequest>,
    ) -> Result<Response<v1::DeselectTagResponse>, Status> {
        Err(Status::unimplemented("not scripted"))
    }

    async fn get_command(
        &self,
        _: Request<v1::GetCommandRequest>,
    ) -> Result<Response<v1::GetCommandResponse>, Status> {
        Err(Status::unimplemented("not scripted"))
    }

    async fn list_commands(
        &self,
        _: Request<v1::ListCommandsRequest>,
    ) -> Result<Response<v1::ListCommandsResponse>, Status> {
        Err(Status::unimplemented("not scripted"))
    }
}
