//! Streams messages that were encoded once for many clients. Their bytes are written to each connection unchanged.
//!
//! tonic would encode every message of every stream. To avoid that, a handler returns an empty stream and puts a [`PreEncodedStream`] into
//! the response's extensions. [`replace_body`] then substitutes it for the empty body.

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, Response};
use futures::stream::{self, Stream, StreamExt as _};
use http_body_util::BodyExt as _;
use labkeeper_api::watch::{WatchUpdate, Watcher};
use prost::bytes::{BufMut as _, BytesMut};
use prost::encoding;
use std::convert::Infallible;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Field `skipped` of `WatchTagsResponse`.
const SKIPPED_FIELD: u32 = 3;

/// The source of a response's messages, in place of its tonic stream.
#[derive(Clone)]
pub(super) struct PreEncodedStream {
    pub watcher: Watcher,
    /// Maximum entries per message, or 0 for no limit.
    pub page_size: u32,
    /// Whether samples are sent in columns.
    pub columns: bool,
    /// Ends the stream.
    pub stop: CancellationToken,
}

/// Replaces the body of a response that carries a [`PreEncodedStream`].
pub(super) fn replace_body(mut response: Response<tonic::body::Body>) -> Response<tonic::body::Body> {
    let Some(source) = response.extensions_mut().remove() else { return response };
    let messages = Body::from_stream(body_chunks(source));
    response.map(|_| tonic::body::Body::new(messages.with_trailers(async { Some(Ok(ok_trailers())) })))
}

/// Returns the bytes of a watcher's messages. The connection polls for the next chunk when it can send more.
fn body_chunks(PreEncodedStream { watcher, page_size, columns, stop }: PreEncodedStream) -> impl Stream<Item = Result<Bytes, Infallible>> {
    let updates = stream::unfold(watcher, move |mut watcher| async move { Some((watcher.next(page_size, columns).await?, watcher)) });
    updates.take_until(stop.cancelled_owned()).flat_map(|WatchUpdate { messages, skipped }| {
        let count = messages.len();
        stream::iter((0..count).flat_map(move |n| [message_prefix(&messages[n], skipped), messages[n].clone()]).map(Ok))
    })
}

/// Builds the prefix of a message: gRPC's five-byte header (uncompressed, and the length), and the per-client field `skipped`.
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
