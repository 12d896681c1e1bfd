//! Simulates gRPC clients. Each watches all tags of a node over its own connection.

use super::Tally;
use super::scan::SampleCounter;
use anyhow::Context as _;
use http_body_util::{BodyExt as _, Full};
use labkeeper_proto::v1::tag_service_client::TagServiceClient;
use labkeeper_proto::v1::{TagSample, WatchTagsRequest};
use prost::Message as _;
use prost::bytes::Bytes;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use tonic::body::Body;
use tonic::codegen::Service as _;
use tonic::codegen::http::Request;
use tonic::transport::{Channel, Endpoint};

/// The HTTP/2 flow control window. It holds several messages of half a megabyte each.
const WINDOW_BYTES: u32 = 4 << 20;
/// The maximum HTTP/2 frame size.
const FRAME_BYTES_MAX: u32 = 1 << 20;
/// The requested message rate limit, which is high enough to deliver every change. A poll produces
/// one message, or two if it is split.
const RATE_HZ_MAX: u32 = 50;

async fn connect(node: SocketAddr) -> anyhow::Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{node}"))?
        .tcp_nodelay(true)
        .max_frame_size(FRAME_BYTES_MAX);
    Ok(endpoint
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .connect()
        .await?)
}

/// Receives and counts samples in the column format that the Python package uses, until it is
/// cancelled.
pub(super) async fn in_columns(node: SocketAddr, tally: Arc<Tally>) -> anyhow::Result<()> {
    let request = WatchTagsRequest {
        rate_hz_max: RATE_HZ_MAX,
        columns: true,
        ..Default::default()
    };
    let mut messages = TagServiceClient::new(connect(node).await?)
        .watch_tags(request)
        .await?
        .into_inner();
    loop {
        let columns = messages
            .message()
            .await?
            .context("the stream ended")?
            .columns
            .unwrap_or_default();
        if let Some(first) = columns.time_ns.first_chunk() {
            tally.add_latency(i64::from_le_bytes(*first));
        }
        tally.add(columns.quality.len() as u64);
    }
}

/// Like [`in_columns`], for the format in which each sample carries its tag's name.
pub(super) async fn by_name(node: SocketAddr, tally: Arc<Tally>) -> anyhow::Result<()> {
    let mut channel = connect(node).await?;
    let request = WatchTagsRequest {
        rate_hz_max: RATE_HZ_MAX,
        ..Default::default()
    }
    .encode_to_vec();
    let mut message = vec![0];
    message.extend(u32::try_from(request.len())?.to_be_bytes());
    message.extend(request);
    let request = Request::post("/labkeeper.v1.TagService/WatchTags")
        .header("content-type", "application/grpc")
        .header("te", "trailers");
    poll_fn(|context| channel.poll_ready(context)).await?;
    let mut body = channel
        .call(request.body(Body::new(Full::new(Bytes::from(message))))?)
        .await?
        .into_body();
    let mut counter = SampleCounter::new();
    let mut counted = 0;
    loop {
        let frame = body.frame().await.context("the stream ended")??;
        if let Ok(bytes) = frame.into_data() {
            counter.feed(&bytes, |sample| {
                let time = TagSample::decode(sample)
                    .ok()
                    .and_then(|sample| Some(sample.sample?.time_unix_ns));
                tally.add_latency(time.unwrap_or_default());
            });
            tally.add(counter.samples - std::mem::replace(&mut counted, counter.samples));
        }
    }
}
