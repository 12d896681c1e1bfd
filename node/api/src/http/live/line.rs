//! The way to one page: messages go out in turns, with heartbeats between them, and are counted.

use super::window::Window;
use crate::watch::parts::PART_BYTES_MAX;
use axum::body::Bytes;
use axum::extract::ws::{Message, WebSocket};
use labkeeper_host::clock;
use labkeeper_model::time::transfer_max;
use labkeeper_proto::v1;
use labkeeper_proto::v1::live_response::Kind;
use prost::Message as _;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Longest silence towards a page; it takes 700 ms for a loss.
const HEARTBEAT_EVERY: Duration = Duration::from_millis(200);
/// Longest time that a page may take for one message beyond what its bytes take: ten times what a page allows us.
const SEND_MAX: Duration = Duration::from_secs(7);

/// The page is gone, or is none of ours.
pub(super) struct Gone;

pub(super) struct Line {
    pub(super) socket: WebSocket,
    pub(super) window: Window,
    /// Whether the page says what it has taken.
    pub(super) is_paced: bool,
    /// When the last heartbeat was sent.
    beat: Instant,
}

impl Line {
    pub(super) fn new(socket: WebSocket) -> Self {
        Self { socket, window: Window::default(), is_paced: false, beat: Instant::now() }
    }

    pub(super) fn has_room(&self) -> bool {
        !self.is_paced || self.window.has_room(Instant::now())
    }

    /// One turn: the first message, and those behind it as far as they make one part together.
    pub(super) async fn turn(&mut self, unsent: &mut VecDeque<Bytes>, term: u64) -> Result<(), Gone> {
        let mut bytes = 0;
        while let Some(message) = unsent.pop_front() {
            bytes += message.len();
            self.send(message).await?;
            if unsent.front().is_some_and(|next| bytes + next.len() > PART_BYTES_MAX) {
                break;
            }
        }
        self.beat(term).await
    }

    /// Sends a heartbeat if one is due, room or not.
    pub(super) async fn beat(&mut self, term: u64) -> Result<(), Gone> {
        if self.beat.elapsed() < HEARTBEAT_EVERY {
            return Ok(());
        }
        self.beat = Instant::now();
        self.send(encoded(Kind::Heartbeat(v1::LiveHeartbeat { term, time_unix_ms: clock::now().as_millis() }))).await
    }

    /// Reads on until the page has closed too: a connection that is dropped with bytes unread is reset, and its last message may be lost.
    pub(super) async fn close(&mut self) {
        let close = async {
            let _ = self.socket.send(Message::Close(None)).await;
            while let Some(Ok(_)) = self.socket.recv().await {}
        };
        let _ = timeout(SEND_MAX, close).await;
    }

    pub(super) async fn send(&mut self, message: Bytes) -> Result<(), Gone> {
        self.window.send(message.len());
        let longest = SEND_MAX + transfer_max(message.len());
        timeout(longest, self.socket.send(Message::Binary(message))).await.map_err(|_| Gone)?.map_err(|_| Gone)
    }
}

pub(super) fn encoded(kind: Kind) -> Bytes {
    v1::LiveResponse { kind: Some(kind) }.encode_to_vec().into()
}
