//! Serves both versions of gRPC reflection. Each decodes the descriptors at its first call, because
//! they take a megabyte and few sites use them.

use axum::Router;
use axum::extract::Request;
use axum::http::Response;
use labkeeper_proto::DESCRIPTORS;
use std::convert::Infallible;
use std::sync::{Arc, LazyLock};
use tonic::Status;
use tonic::body::Body;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::server::NamedService;
use tonic_reflection::server::{Builder, Error};
use tower::{Service, ServiceExt as _, service_fn};

pub(super) fn add_routes(router: Router) -> Router {
    let router = add_route(router, || Ok(builder().build_v1()?.accept_compressed(Gzip)));
    add_route(router, || {
        Ok(builder().build_v1alpha()?.accept_compressed(Gzip))
    })
}

fn builder() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

fn add_route<S>(router: Router, build: fn() -> Result<S, Error>) -> Router
where
    S: Service<Request, Response = Response<Body>, Error = Infallible, Future: Send>
        + NamedService
        + Clone
        + Send
        + Sync
        + 'static,
{
    let service = Arc::new(LazyLock::new(build));
    let serve = move |request: Request| {
        let service = service.clone();
        async move {
            match LazyLock::force(&service) {
                Ok(service) => service.clone().oneshot(request).await,
                Err(error) => Ok(Status::internal(error.to_string()).into_http()),
            }
        }
    };

    router.route_service(
        &format!("/{}/ServerReflectionInfo", S::NAME),
        service_fn(serve),
    )
}
