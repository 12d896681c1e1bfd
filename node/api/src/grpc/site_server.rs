//! Serves `SiteService` like the generated server, but leaves the configuration of a request encoded. It is then decoded one device at a
//! time (ADR 0073).

use super::REQUEST_BYTES_MAX;
use crate::error::ApiError;
use crate::services::Services;
use crate::site::{self, SiteRequest};
use axum::http::{Request, Response};
use futures::future::BoxFuture;
use labkeeper_proto::v1;
use labkeeper_proto::v1::site_service_server::{SERVICE_NAME, SiteServiceServer};
use prost::bytes::{Buf, BufMut};
use prost::encoding::{self, DecodeContext, WireType};
use prost::{DecodeError, Message};
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::server::{Grpc, NamedService};
use tonic_prost::ProstCodec;
use tower::Service;

/// The field number of `site` in `PlanSiteRequest` and `ApplySiteRequest`.
const SITE_FIELD: u32 = 1;

type ResponseFuture = BoxFuture<'static, Result<Response<Body>, Infallible>>;
type Outcome<T> = BoxFuture<'static, Result<T, ApiError>>;

#[derive(Clone)]
pub(super) struct SiteServer(pub(super) Arc<Services>);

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

fn plan(services: Arc<Services>, request: SiteRequest<v1::PlanSiteRequest>) -> Outcome<v1::PlanSiteResponse> {
    Box::pin(async move { site::plan(&services.cluster, &services.tags, request).await })
}

fn apply(services: Arc<Services>, request: SiteRequest<v1::ApplySiteRequest>) -> Outcome<v1::ApplySiteResponse> {
    Box::pin(async move { site::apply(&services.cluster, request).await })
}

/// A unary method with the request `R` and the response `T`.
struct Method<R, T> {
    services: Arc<Services>,
    handle: fn(Arc<Services>, R) -> Outcome<T>,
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

impl<R: Message> Message for SiteRequest<R> {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        if let Some(site) = &self.encoded_site {
            encoding::bytes::encode(SITE_FIELD, site, buf);
        }
        self.request.encode_raw(buf);
    }

    fn merge_field(&mut self, tag: u32, wire_type: WireType, buf: &mut impl Buf, ctx: DecodeContext) -> Result<(), DecodeError> {
        if tag != SITE_FIELD {
            return self.request.merge_field(tag, wire_type, buf, ctx);
        }
        // Protobuf merges the occurrences of a message field, which is the same as concatenating them.
        let mut occurrence = prost::bytes::Bytes::new();
        encoding::bytes::merge(wire_type, &mut occurrence, buf, ctx)?;
        self.encoded_site.get_or_insert_default().extend_from_slice(&occurrence);
        Ok(())
    }

    fn encoded_len(&self) -> usize {
        self.encoded_site.as_ref().map_or(0, |site| encoding::bytes::encoded_len(SITE_FIELD, site)) + self.request.encoded_len()
    }

    fn clear(&mut self) {
        self.encoded_site = None;
        self.request.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_site_of_a_request_stays_encoded() {
        for site in [None, Some(v1::Site::default()), Some(v1::Site { name: "lab".into(), ..Default::default() })] {
            let sent = v1::ApplySiteRequest { site, expected_version: Some(0), actor: "ann".into(), ..Default::default() };
            let bytes = sent.encode_to_vec();
            let received = SiteRequest::<v1::ApplySiteRequest>::decode(bytes.as_slice()).expect("a request");
            assert_eq!((received.encoded_len(), received.encode_to_vec()), (bytes.len(), bytes));
            assert_eq!(received.encoded_site, sent.site.as_ref().map(Message::encode_to_vec));
            assert_eq!(received.request, v1::ApplySiteRequest { site: None, ..sent });
        }
    }
}
