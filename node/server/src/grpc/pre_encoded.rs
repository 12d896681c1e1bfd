//! Streams messages that were encoded once for many clients. Their bytes are written to each
//! connection unchanged.
//!
//! tonic would encode every message of every stream. To avoid that, a handler returns an empty
//! stream and puts a [`PreEncodedStream`] into the response's extensions. [`replace_body`] then
//! substitutes it for the empty body.

use super::method::{Coder, Method};
use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, Response};
use futures::stream::{self, Stream, StreamExt as _};
use http_body_util::BodyExt as _;
use labkeeper_api::services::Services;
use labkeeper_api::watch::{WatchUpdate, Watcher};
use labkeeper_proto::v1;
use prost::bytes::{BufMut as _, BytesMut};
use prost::encoding;
use std::convert::Infallible;
use std::future::ready;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status};
use tower::service_fn;

/// Field `skipped` of `WatchTagsResponse`.
const SKIPPED_FIELD: u32 = 3;

type Placeholder = stream::Empty<Result<v1::WatchTagsResponse, Status>>;

/// The source of a response's messages, in place of its tonic stream.
#[derive(Clone)]
struct PreEncodedStream {
    watcher: Watcher,
    /// Maximum entries per message, or 0 for no limit.
    page_size: u32,
    /// Whether samples are sent in columns.
    columns: bool,
    /// Ends the stream.
    stop: CancellationToken,
}

/// Returns the method of `WatchTags`.
pub(crate) fn watch_tags() -> Method {
    Method::new(
        true,
        |mut coder: Coder<v1::WatchTagsRequest, v1::WatchTagsResponse>, services, request| async move {
            let respond = move |request: Request<v1::WatchTagsRequest>| {
                ready(start_watching(&services, request.into_inner()))
            };
            replace_body(coder.server_streaming(service_fn(respond), request).await)
        },
    )
}

fn start_watching(
    services: &Services,
    request: v1::WatchTagsRequest,
) -> Result<tonic::Response<Placeholder>, Status> {
    let v1::WatchTagsRequest {
        selectors,
        rate_hz_max,
        page_size,
        columns,
    } = request;
    let watcher = services.tags.watch(selectors, rate_hz_max)?;

    let mut response = tonic::Response::new(stream::empty());
    response.extensions_mut().insert(PreEncodedStream {
        watcher,
        page_size,
        columns,
        stop: services.stop.clone(),
    });
    Ok(response)
}

/// Replaces the body of a response that carries a [`PreEncodedStream`].
fn replace_body(mut response: Response<tonic::body::Body>) -> Response<tonic::body::Body> {
    let Some(source) = response.extensions_mut().remove() else {
        return response;
    };
    let messages = Body::from_stream(body_chunks(source));
    response
        .map(|_| tonic::body::Body::new(messages.with_trailers(async { Some(Ok(ok_trailers())) })))
}

/// Returns the bytes of a watcher's messages. The connection polls for the next chunk when it can
/// send more.
fn body_chunks(
    PreEncodedStream {
        watcher,
        page_size,
        columns,
        stop,
    }: PreEncodedStream,
) -> impl Stream<Item = Result<Bytes, Infallible>> {
    let updates = stream::unfold(watcher, move |mut watcher| async move {
        Some((watcher.next(page_size, columns).await?, watcher))
    });
    updates
        .take_until(stop.cancelled_owned())
        .flat_map(|WatchUpdate { messages, skipped }| {
            let count = messages.len();
            stream::iter(
                (0..count)
                    .flat_map(move |n| [message_prefix(&messages[n], skipped), messages[n].clone()])
                    .map(Ok),
            )
        })
}

/// Builds the prefix of a message: gRPC's five-byte header (uncompressed, and the length), and the
/// per-client field `skipped`.
fn message_prefix(message: &Bytes, skipped: u64) -> Bytes {
    let mut field = BytesMut::new();
    if skipped > 0 {
        encoding::uint64::encode(SKIPPED_FIELD, &skipped, &mut field);
    }

    let mut prefix = BytesMut::with_capacity(5 + field.len());
    prefix.put_u8(0);
    // Clients accept a few megabytes at most, so the length fits.
    prefix.put_u32(u32::try_from(field.len() + message.len()).unwrap_or(u32::MAX));
    prefix.put(field);
    prefix.freeze()
}

/// Returns the gRPC trailers of a successful stream.
fn ok_trailers() -> HeaderMap {
    let mut trailers = HeaderMap::new();
    // This cannot fail, because the status has no message or details to encode.
    let _ = Status::ok("").add_header(&mut trailers);
    trailers
}
