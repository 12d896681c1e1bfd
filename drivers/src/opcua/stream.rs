//! Gives the library a connection whose writer checks the send permit immediately before each
//! system call.
//!
//! The library queues a request, and sends it whenever its event loop next runs, even if the caller
//! has given up. The check must therefore sit below that queue. A refusal fails the write, which
//! ends the connection and discards the request.

use super::responses::{CopyingReader, ReceivedCopy, TolerantTransport};
use crate::send_permit::SendPermit;
use opcua::client::ConnectionSource;
use opcua::client::transport::{
    Connector, RequestRecv, SecureChannelState, StreamConnection, StreamConnector, StreamTransport,
    TransportConfiguration,
};
use opcua::core::comms::tcp_codec::TcpCodec;
use opcua::types::{EndpointDescription, Error, StatusCode};
use parking_lot::Mutex;
use std::future::ready;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use tokio::io::AsyncWrite;
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::sync::{Notify, mpsc};
use tokio_util::codec::FramedRead;

/// Holds the permit from the moment that a write is handed to the library until its response has
/// arrived.
pub(super) type PermitSlot = Arc<Mutex<Option<Arc<SendPermit>>>>;

pub(super) struct GuardedWriter {
    half: OwnedWriteHalf,
    permit: PermitSlot,
}

impl AsyncWrite for GuardedWriter {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let socket: &TcpStream = self.half.as_ref();
        let permit = self.permit.lock().clone();

        loop {
            ready!(socket.poll_write_ready(cx))?;
            if permit.as_ref().is_some_and(|permit| !permit.check()) {
                return Poll::Ready(Err(io::Error::other("the write may not be sent")));
            }

            match socket.try_write(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => {
                    if written.is_ok()
                        && let Some(permit) = &permit
                    {
                        permit.mark_sent();
                    }
                    return Poll::Ready(written);
                }
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Hands one open connection to the library. The URL only names the endpoint, so a host name that a
/// server advertises is never resolved.
#[derive(Clone)]
pub(super) struct OpenStream {
    stream: Arc<Mutex<Option<TcpStream>>>,
    url: String,
    channel: Arc<OnceLock<Arc<SecureChannelState>>>,
    pub permit: PermitSlot,
    /// Notified when the socket has accepted a method call.
    pub call_sent: Arc<Notify>,
}

impl OpenStream {
    pub(super) fn new(stream: TcpStream, url: String) -> Self {
        Self {
            stream: Arc::new(Mutex::new(Some(stream))),
            url,
            channel: Arc::default(),
            permit: PermitSlot::default(),
            call_sent: Arc::default(),
        }
    }

    /// Returns whether the next request has to wait for a renewal of the secure channel.
    pub(super) fn needs_renewal(&self) -> bool {
        self.channel.get().is_some_and(|channel| {
            channel
                .secure_channel()
                .read()
                .should_renew_security_token()
        })
    }
}

impl Connector for OpenStream {
    type Transport = TolerantTransport<StreamTransport<CopyingReader, GuardedWriter>>;

    async fn connect(
        &self,
        channel: Arc<SecureChannelState>,
        requests: RequestRecv,
        config: TransportConfiguration,
    ) -> Result<Self::Transport, Error> {
        self.channel.get_or_init(|| Arc::clone(&channel));
        let copy = ReceivedCopy::default();
        let take = |url, options| {
            let halves = self.stream.lock().take().map(TcpStream::into_split);
            let connection = halves.map(|(reader, half)| {
                StreamConnection::new(
                    FramedRead::new(
                        CopyingReader {
                            half: reader,
                            copy: Arc::clone(&copy),
                        },
                        TcpCodec::new(options),
                    ),
                    GuardedWriter {
                        half,
                        permit: Arc::clone(&self.permit),
                    },
                    url,
                )
            });
            ready(connection.ok_or_else(|| {
                Error::new(StatusCode::BadConnectionClosed, "the connection has ended")
            }))
        };

        // Requests are passed on one at a time.
        let (to_inner, forwarded) = mpsc::channel(1);
        let inner = StreamConnector::new(take, self.url.clone())
            .connect(Arc::clone(&channel), forwarded, config)
            .await?;

        Ok(TolerantTransport::new(
            inner,
            channel,
            requests,
            to_inner,
            copy,
            Arc::clone(&self.call_sent),
        ))
    }

    fn default_endpoint(&self) -> EndpointDescription {
        self.url.as_str().into()
    }
}

impl ConnectionSource for OpenStream {
    type Builder = Self;

    fn get_connector(&self, _: &EndpointDescription) -> Result<Self, Error> {
        Ok(self.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::SystemClock;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn nothing_is_written_once_the_permit_refuses() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (_, half) = TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap()
            .into_split();
        let answers = Mutex::new(vec![Err("the lease has ended".into()), Ok(())]);
        let permit = Arc::new(SendPermit::new(
            Box::new(move || answers.lock().pop().unwrap()),
            Arc::new(SystemClock),
        ));
        let mut writer = GuardedWriter {
            half,
            permit: Arc::new(Mutex::new(Some(Arc::clone(&permit)))),
        };
        writer.write_all(b"first chunk").await.unwrap();
        assert!(permit.was_sent() && writer.write_all(b"second chunk").await.is_err());
        drop(writer);
        let mut received = String::new();
        listener
            .accept()
            .await
            .unwrap()
            .0
            .read_to_string(&mut received)
            .await
            .unwrap();
        assert_eq!(received, "first chunk");
    }
}
