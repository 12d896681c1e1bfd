//! The WebSocket to one client. Sends messages in bounded batches with heartbeats between them, and
//! counts the bytes for flow control.

use super::window::SendWindow;
use axum::body::Bytes;
use axum::extract::ws::{Message, WebSocket};
use labkeeper_api::watch::parts::PART_BYTES_MAX;
use labkeeper_host::clock;
use labkeeper_model::time::max_transfer_time;
use labkeeper_proto::v1;
use labkeeper_proto::v1::live_response::Kind;
use prost::Message as _;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Interval between heartbeats. The web UI treats 700 ms without a message as a lost connection.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// Timeout for sending one message, in addition to its transfer time. It is ten times the web UI's
/// own timeout.
const SEND_TIMEOUT: Duration = Duration::from_secs(7);

/// The client has disconnected, was rejected, or has violated the protocol.
pub(super) struct Disconnected;

pub(super) struct LiveSocket {
    pub(super) websocket: WebSocket,
    pub(super) window: SendWindow,
    /// Whether the client acknowledges the bytes that it has received, which enables flow control.
    pub(super) is_paced: bool,
    /// When the last heartbeat was sent.
    last_heartbeat: Instant,
}

impl LiveSocket {
    pub(super) fn new(websocket: WebSocket) -> Self {
        Self {
            websocket,
            window: SendWindow::default(),
            is_paced: false,
            last_heartbeat: Instant::now(),
        }
    }

    pub(super) fn has_room(&self) -> bool {
        !self.is_paced || self.window.has_room(Instant::now())
    }

    /// Sends the first queued message, and as many of the following ones as fit into one part with
    /// it.
    pub(super) async fn send_batch(
        &mut self,
        unsent: &mut VecDeque<Bytes>,
        term: u64,
    ) -> Result<(), Disconnected> {
        let mut bytes = 0;
        while let Some(message) = unsent.pop_front() {
            bytes += message.len();
            self.send(message).await?;
            if unsent
                .front()
                .is_some_and(|next| bytes + next.len() > PART_BYTES_MAX)
            {
                break;
            }
        }

        self.send_heartbeat_if_due(term).await
    }

    /// Sends a heartbeat if one is due, even if the send window is full.
    pub(super) async fn send_heartbeat_if_due(&mut self, term: u64) -> Result<(), Disconnected> {
        if self.last_heartbeat.elapsed() < HEARTBEAT_INTERVAL {
            return Ok(());
        }

        self.last_heartbeat = Instant::now();
        self.send(encode_response(Kind::Heartbeat(v1::LiveHeartbeat {
            term,
            time_unix_ms: clock::now().as_millis(),
        })))
        .await
    }

    /// Closes the socket and reads until the client has closed too. Dropping a connection with
    /// unread bytes resets it, and its last message may be lost.
    pub(super) async fn close(&mut self) {
        let close = async {
            let _ = self.websocket.send(Message::Close(None)).await;
            while let Some(Ok(_)) = self.websocket.recv().await {}
        };
        let _ = timeout(SEND_TIMEOUT, close).await;
    }

    pub(super) async fn send(&mut self, message: Bytes) -> Result<(), Disconnected> {
        self.window.record_sent(message.len());
        let limit = SEND_TIMEOUT + max_transfer_time(message.len());
        timeout(limit, self.websocket.send(Message::Binary(message)))
            .await
            .map_err(|_| Disconnected)?
            .map_err(|_| Disconnected)
    }
}

pub(super) fn encode_response(kind: Kind) -> Bytes {
    v1::LiveResponse { kind: Some(kind) }.encode_to_vec().into()
}
