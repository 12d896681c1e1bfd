//! Serves `SiteService` like the generated server, but leaves the configuration of a request encoded. It is then decoded one device at a
//! time (ADR 0073).

use super::REQUEST_BYTES_MAX;
use crate::Handlers;
use axum::http::{Request, Response};
use futures::future::BoxFuture;
use labkeeper_api::error::ApiError;
use labkeeper_api::site;
use labkeeper_api::site_request::SiteRequest;
use labkeeper_proto::v1;
use labkeeper_proto::v1::site_service_server::{SERVICE_NAME, SiteServiceServer};
use prost::Message;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::server::{Grpc, NamedService};
use tonic_prost::ProstCodec;
use tower::Service;

type ResponseFuture = BoxFuture<'static, Result<Response<Body>, Infallible>>;
type Outcome<T> = BoxFuture<'static, Result<T, ApiError>>;

#[derive(Clone)]
pub(super) struct SiteServer(pub(super) Arc<Handlers>);

impl NamedService for SiteServer {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<Request<Body>> for SiteServer {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> ResponseFuture {
        let services = Arc::clone(&self.0);
        match request.uri().path() {
            "/labkeeper.v1.SiteService/PlanSite" => Method { services, handle: plan }.serve(request),
            "/labkeeper.v1.SiteService/ApplySite" => Method { services, handle: apply }.serve(request),
            _ => Service::call(&mut SiteServiceServer::from_arc(services).accept_compressed(Gzip), request),
        }
    }
}

fn plan(services: Arc<Handlers>, request: SiteRequest<v1::PlanSiteRequest>) -> Outcome<v1::PlanSiteResponse> {
    Box::pin(async move { site::plan(&services.cluster, &services.tags, request).await })
}

fn apply(services: Arc<Handlers>, request: SiteRequest<v1::ApplySiteRequest>) -> Outcome<v1::ApplySiteResponse> {
    Box::pin(async move { site::apply(&services.cluster, request).await })
}

/// A unary method with the request `R` and the response `T`.
struct Method<R, T> {
    services: Arc<Handlers>,
    handle: fn(Arc<Handlers>, R) -> Outcome<T>,
}

impl<R: Message + Default + 'static, T: Message + 'static> Method<R, T> {
    fn serve(self, request: Request<Body>) -> ResponseFuture {
        let mut grpc = Grpc::new(ProstCodec::<T, R>::default()).accept_compressed(Gzip).max_decoding_message_size(REQUEST_BYTES_MAX);
        Box::pin(async move { Ok(grpc.unary(self, request).await) })
    }
}

impl<R: 'static, T: Send + 'static> Service<tonic::Request<R>> for Method<R, T> {
    type Response = tonic::Response<T>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<tonic::Response<T>, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: tonic::Request<R>) -> Self::Future {
        let outcome = (self.handle)(Arc::clone(&self.services), request.into_inner());
        Box::pin(async move { outcome.await.map(tonic::Response::new).map_err(Status::from) })
    }
}
