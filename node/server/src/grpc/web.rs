//! gRPC-Web: the same services over HTTP/1.1, for clients without HTTP/2, such as the Python
//! client.
//!
//! Browsers can also use gRPC-Web, so a foreign web page could reach the lab through a browser.
//! This port serves no pages, so an `Origin` that equals the `Host` proves nothing here. A request
//! is accepted only if its `Origin` is the advertised origin of one of the site's nodes, or if it
//! has no `Origin`, like requests from programs.

use labkeeper_api::auth::check_origin;
use labkeeper_raft::Cluster;
use tonic::service::{Interceptor, InterceptorLayer};
use tonic::{Request, Status};
use tonic_web::GrpcWebLayer;

/// Returns the layers that translate gRPC-Web and reject foreign origins. The server must accept
/// HTTP/1.
pub(super) fn layer(cluster: &Cluster) -> (GrpcWebLayer, InterceptorLayer<OriginCheck>) {
    (
        GrpcWebLayer::new(),
        InterceptorLayer::new(OriginCheck(cluster.clone())),
    )
}

/// Accepts requests without an `Origin`, and requests from the site's own web UI.
#[derive(Clone)]
pub(super) struct OriginCheck(Cluster);

impl Interceptor for OriginCheck {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        let Some(origin) = request.metadata().get("origin") else {
            return Ok(request);
        };
        check_origin(&self.0, origin.to_str().unwrap_or_default())?;
        Ok(request)
    }
}
