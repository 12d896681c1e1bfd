//! Decodes responses in place of the library, which ends the connection if one value cannot be
//! decoded. Here only that request fails.
//!
//! ```text
//!   session ── request ──► here: keeps the callback ──► library's transport ──► socket
//!      ▲                                                  │ checks the signature and the sequence number, and finds no callback
//!      └────── decode.rs ◄── here: a copy of the chunk ◄──┘
//! ```
//!
//! The library still handles the messages that open and renew the secure channel.

use super::decode;
use bytes::BytesMut;
use opcua::client::transport::{
    OutgoingMessage, RequestRecv, RequestSend, SecureChannelState, Transport, TransportPollResult,
};
use opcua::core::comms::buffer::SendBuffer;
use opcua::core::comms::message_chunk::{MessageChunk, MessageIsFinalType};
use opcua::core::comms::tcp_codec::{Message, TcpCodec};
use opcua::core::{RequestMessage, ResponseMessage};
use opcua::types::{Error, StatusCode};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::tcp::OwnedReadHalf;
use tokio::sync::{Notify, oneshot};
use tokio_util::codec::Decoder as _;

/// The bytes that the library has received, and that have not been handled here yet.
pub(super) type ReceivedCopy = Arc<Mutex<BytesMut>>;

pub(super) struct CopyingReader {
    pub half: OwnedReadHalf,
    pub copy: ReceivedCopy,
}

impl AsyncRead for CopyingReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        let polled = Pin::new(&mut self.half).poll_read(cx, buffer);
        self.copy
            .lock()
            .extend_from_slice(&buffer.filled()[start..]);
        polled
    }
}

/// A request that waits for its response.
struct Pending {
    callback: oneshot::Sender<Result<ResponseMessage, Error>>,
    deadline: Instant,
    body: Vec<u8>,
}

impl Pending {
    fn fail(self, status: StatusCode) {
        // Ignore the error: the caller may have given up.
        let _ = self.callback.send(Err(Error::new(
            status,
            "the request got no usable response",
        )));
    }
}

/// Wraps the library's transport.
pub(super) struct TolerantTransport<T> {
    inner: T,
    channel: Arc<SecureChannelState>,
    requests: RequestRecv,
    to_inner: RequestSend,
    copy: ReceivedCopy,
    /// One entry for each request that the library has not taken yet. `None` if its response is not
    /// handled here.
    queued: VecDeque<Option<Pending>>,
    /// Produces the same request ids as the library's own buffer, which does not reveal them.
    ids: SendBuffer,
    sent: BTreeMap<u32, Pending>,
    /// Whether the request that was passed on last is a method call.
    is_call_queued: bool,
    /// Whether the request that the library has taken last is a method call.
    is_call_taken: bool,
    call_sent: Arc<Notify>,
}

impl<T> TolerantTransport<T> {
    pub(super) fn new(
        inner: T,
        channel: Arc<SecureChannelState>,
        requests: RequestRecv,
        to_inner: RequestSend,
        copy: ReceivedCopy,
        call_sent: Arc<Notify>,
    ) -> Self {
        Self {
            inner,
            channel,
            requests,
            to_inner,
            copy,
            queued: VecDeque::new(),
            ids: SendBuffer::new(0, 0, 0, false),
            sent: BTreeMap::new(),
            is_call_queued: false,
            is_call_taken: false,
            call_sent,
        }
    }

    fn forward(&mut self, mut message: OutgoingMessage) {
        self.is_call_queued = matches!(message.request, RequestMessage::Call(_));
        let callback = if matches!(message.request, RequestMessage::OpenSecureChannel(_)) {
            None
        } else {
            message.callback.take()
        };

        self.queued.push_back(callback.map(|callback| Pending {
            callback,
            deadline: message.deadline,
            body: vec![],
        }));

        // Ignore the error: there is room, so the connection has ended, which the next poll
        // reports.
        let _ = self.to_inner.try_send(message);
    }

    /// Follows one step of the library. An error ends the connection.
    fn follow(&mut self, step: &TransportPollResult) -> Result<(), StatusCode> {
        match step {
            TransportPollResult::OutgoingMessage => {
                self.is_call_taken = self.is_call_queued;
                let id = self.ids.next_request_id();
                self.sent.extend(
                    self.queued
                        .pop_front()
                        .flatten()
                        .map(|pending| (id, pending)),
                );
            }
            TransportPollResult::RecoverableError(status) => {
                self.ids.next_request_id();
                self.queued
                    .pop_front()
                    .flatten()
                    .into_iter()
                    .for_each(|pending| pending.fail(*status));
            }
            TransportPollResult::IncomingMessage => {
                let chunk = self.next_chunk().ok_or(StatusCode::BadUnexpectedError)?;
                self.handle_chunk(chunk).map_err(|error| error.status())?;
            }
            // A call is one small chunk, which the socket of an idle session accepts as a whole.
            TransportPollResult::OutgoingMessageSent if self.is_call_taken => {
                self.call_sent.notify_one()
            }
            TransportPollResult::OutgoingMessageSent => {}
            TransportPollResult::Closed(status) => return Err(*status),
        }

        // The session's keep-alive causes a step every few seconds, so this needs no timer.
        let now = Instant::now();
        self.sent
            .extract_if(.., |_, pending| pending.deadline <= now)
            .for_each(|(_, pending)| pending.fail(StatusCode::BadTimeout));
        Ok(())
    }

    /// Returns the chunk that the library has just accepted. The acknowledgement of the connection
    /// comes before the first one.
    fn next_chunk(&self) -> Option<MessageChunk> {
        let mut codec = TcpCodec::new(self.channel.secure_channel().read().decoding_options());
        loop {
            if let Message::Chunk(chunk) = codec.decode(&mut self.copy.lock()).ok()?? {
                return Some(chunk);
            }
        }
    }

    fn handle_chunk(&mut self, chunk: MessageChunk) -> Result<(), Error> {
        let channel = self.channel.secure_channel().read();
        let options = channel.decoding_options();
        if chunk.is_open_secure_channel(&options) {
            return Ok(());
        }

        let chunk = channel.verify_and_remove_security(chunk.data)?;
        let info = chunk.chunk_info(&channel)?;
        let id = info.sequence_header.request_id;
        let Some(mut pending) = self.sent.remove(&id) else {
            return Ok(());
        };

        pending.body.extend_from_slice(
            chunk
                .data
                .get(info.body_offset..info.body_offset + info.body_length)
                .unwrap_or_default(),
        );
        match info.message_header.is_final {
            MessageIsFinalType::FinalError => {
                pending.fail(chunk.final_error_body(&info, &options)?.status)
            }
            _ if pending.body.len() > options.max_message_size => {
                pending.fail(StatusCode::BadEncodingLimitsExceeded)
            }
            MessageIsFinalType::Intermediate => drop(self.sent.insert(id, pending)),
            MessageIsFinalType::Final => drop(
                pending
                    .callback
                    .send(decode::response(pending.body, &channel.context().context())),
            ),
        }

        Ok(())
    }

    fn close(&mut self, status: StatusCode) -> TransportPollResult {
        self.requests.close();
        while self.requests.try_recv().is_ok() {}

        let failure = if status.is_good() {
            StatusCode::BadConnectionClosed
        } else {
            status
        };
        std::mem::take(&mut self.sent)
            .into_values()
            .chain(self.queued.drain(..).flatten())
            .for_each(|pending| pending.fail(failure));
        TransportPollResult::Closed(status)
    }
}

impl<T: Transport> Transport for TolerantTransport<T> {
    /// Cancel safe.
    async fn poll(&mut self) -> TransportPollResult {
        loop {
            tokio::select! {
                biased;
                message = self.requests.recv(), if self.queued.is_empty() => match message {
                    Some(message) => self.forward(message),
                    None => return self.close(StatusCode::Good),
                },
                step = self.inner.poll() => return self.follow(&step).map_or_else(|status| self.close(status), |()| step),
            }
        }
    }

    fn connected_url(&self) -> &str {
        self.inner.connected_url()
    }
}
