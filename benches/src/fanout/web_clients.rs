//! Simulates web UI clients. Each subscribes to all tags of a node over its own live socket.

use super::Tally;
use anyhow::Context as _;
use futures::{SinkExt as _, StreamExt as _};
use labkeeper_proto::v1::live_response::Kind;
use labkeeper_proto::v1::{LiveRequest, LiveResponse, LiveSubscribe, live_request};
use prost::Message as _;
use std::sync::Arc;
use tokio_tungstenite::connect_async;
use tokio_tungstenite::tungstenite::Message;

/// Receives and counts samples until it is cancelled.
pub(super) async fn subscribe(url: String, tally: Arc<Tally>) -> anyhow::Result<()> {
    let (mut socket, _) = connect_async(url).await?;
    let subscription = LiveSubscribe {
        selectors: vec![],
        rate_hz_max: 50,
        parts: true,
        ..Default::default()
    };
    let request = LiveRequest {
        kind: Some(live_request::Kind::Subscribe(subscription)),
    };
    socket
        .send(Message::binary(request.encode_to_vec()))
        .await?;
    loop {
        let message = socket.next().await.context("the socket was closed")??;
        if let Some(Kind::Frame(frame)) = LiveResponse::decode(message.into_data())?.kind {
            tally.add(frame.ids.len() as u64);
            let time = frame
                .dt_ms
                .first()
                .map_or(0, |dt| frame.base_unix_ms + i64::from(*dt));
            tally.add_latency(time * 1_000_000);
        }
    }
}
