//! One connection to a broker. Logs in, sends keep-alive pings, and fails when the broker stops
//! responding.
//!
//! ```text
//!   open: socket, gate, TLS ─► log_in: CONNECT ─► next, send, send_now, subscribe ─► any error: drop the session
//! ```
//!
//! A session has no task of its own. It is kept alive only while a caller awaits
//! [`BrokerSession::next`]. It does not depend on tags or leases.

use super::access::BrokerAccess;
use super::packet::{self, StreamEnd};
use super::tls;
use crate::driver::DriverError;
use crate::link::Link;
use bytes::BytesMut;
use futures::FutureExt as _;
use labkeeper_model::site::BrokerLogin;
use mqttbytes::v5::{self, ConnectReturnCode, Packet, Publish};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, timeout, timeout_at};

/// The longest time that a broker may be silent, or take for one step. It equals four ping
/// intervals.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(packet::KEEP_ALIVE_S as u64);
/// The ping interval. One second is the shortest keep-alive that a broker can require.
const PING_EVERY: Duration = Duration::from_secs(1);
/// A ping response is queued behind earlier messages. If more pings than this are unanswered, the
/// messages are 5 s old and do not count as live.
const PENDING_PINGS_MAX: u32 = 5;
/// The buffer space for one read, enough for a few hundred messages.
const READ_BYTES: usize = 16 * 1024;

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// A connection to a broker. Dropping it resets the connection, so the broker publishes the last
/// will.
pub(super) struct BrokerSession {
    stream: Box<dyn Stream>,
    broker: String,
    /// The credentials, until CONNECT is sent.
    login: Option<v5::Login>,
    incoming: BytesMut,
    /// Bytes that a cancelled caller left unsent. They never contain a command.
    outgoing: BytesMut,
    last_received_at: Instant,
    ping_at: Instant,
    pending_pings: u32,
    last_id: u16,
    /// The number of unacknowledged QoS 1 messages that the broker allows.
    pub(super) receive_max: u16,
}

impl BrokerSession {
    /// Performs all slow steps that come before CONNECT: fetches the password, connects, and starts
    /// TLS.
    pub(super) async fn open(
        link: &Link,
        login: &BrokerLogin,
        access: &BrokerAccess,
    ) -> Result<Self, DriverError> {
        let broker = link.address.clone();
        let (stream, login) = with_timeout(&broker, async {
            let user = match &login.user {
                Some(user) => Some(v5::Login::new(
                    user.clone(),
                    access.password(login.password.clone()).await?,
                )),
                None => None,
            };

            let socket = link.open().await?;
            let stream: Box<dyn Stream> = if login.tls {
                Box::new(tls::connect(&broker, socket, access.certificates.clone()).await?)
            } else {
                Box::new(socket)
            };
            Ok((stream, user))
        })
        .await?;

        Ok(Self::from_stream(stream, broker, login))
    }

    pub(super) fn from_stream(
        stream: Box<dyn Stream>,
        broker: String,
        login: Option<v5::Login>,
    ) -> Self {
        let now = Instant::now();
        let incoming = BytesMut::new();
        let outgoing = BytesMut::new();
        Self {
            stream,
            broker,
            login,
            incoming,
            outgoing,
            last_received_at: now,
            ping_at: now + PING_EVERY,
            pending_pings: 0,
            last_id: 0,
            receive_max: u16::MAX,
        }
    }

    /// Sends CONNECT before the first await, and then waits for CONNACK. The broker disconnects any
    /// other client with this id.
    pub(super) async fn log_in(
        &mut self,
        client_id: String,
        will: Option<v5::LastWill>,
    ) -> Result<(), DriverError> {
        let connect = packet::connect(client_id, self.login.take(), will);
        self.send_now(&connect)?;

        let Packet::ConnAck(ack) = self.next().await? else {
            return Err(DriverError::protocol(format!(
                "{} did not respond like an MQTT broker; check the port",
                self.broker
            )));
        };
        self.receive_max = ack
            .properties
            .as_ref()
            .and_then(|properties| properties.receive_max)
            .unwrap_or(u16::MAX);

        let reason = packet::describe_reason(
            ack.code as u8,
            ack.properties
                .and_then(|properties| properties.reason_string),
        );
        let refusal = format!(
            "the broker {} refused the connection: {reason}",
            self.broker
        );

        match ack.code {
            ConnectReturnCode::Success => Ok(()),
            ConnectReturnCode::BadUserNamePassword | ConnectReturnCode::NotAuthorized => {
                Err(DriverError::permanent(format!(
                    "{refusal}; check user, and the password in its secret or in node.mqtt_password_file of each node"
                )))
            }
            _ => Err(DriverError::unreachable(refusal)),
        }
    }

    /// Subscribes to topics, and passes the messages that arrive meanwhile to `on_message`. Returns
    /// the refused topics, each with an error message.
    ///
    /// MQTT does not mark the end of the retained messages. If the broker processes packets in
    /// order, the response to a ping after the SUBACK marks it. With other brokers, the retained
    /// messages arrive a moment later.
    pub(super) async fn subscribe(
        &mut self,
        topics: &[String],
        mut on_message: impl FnMut(Publish),
    ) -> Result<Vec<(String, String)>, DriverError> {
        let id = self.next_id();
        let broker = self.broker.clone();
        let codes = with_timeout(&broker, async {
            self.send(&packet::subscribe(id, topics)).await?;
            let codes = loop {
                match self.next().await? {
                    Packet::Publish(message) => on_message(message),
                    Packet::SubAck(ack) if ack.pkid == id => break ack.return_codes,
                    _ => {}
                }
            };
            self.wait_for_broker(on_message).await.map(|()| codes)
        });

        let refused = topics
            .iter()
            .zip(codes.await?)
            .filter(|(_, code)| *code as u8 >= packet::FAILURE);
        let describe = |topic, code| {
            format!(
                "the broker {broker} refused the subscription to {topic}: {}; check its access list",
                packet::describe_reason(code, None)
            )
        };
        Ok(refused
            .map(|(topic, code)| (topic.clone(), describe(topic, code as u8)))
            .collect())
    }

    /// Waits until the broker has processed everything that was sent so far. Passes the messages
    /// that arrive meanwhile to `on_message`.
    pub(super) async fn wait_for_broker(
        &mut self,
        mut on_message: impl FnMut(Publish),
    ) -> Result<(), DriverError> {
        self.ping();
        let mut awaited = self.pending_pings;
        while awaited > 0 {
            match self.next().await? {
                Packet::Publish(message) => on_message(message),
                Packet::PingResp => awaited -= 1,
                _ => {}
            }
        }

        Ok(())
    }

    /// Returns the next packet. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Packet, DriverError> {
        loop {
            self.check_liveness()?;
            match packet::take(&mut self.incoming) {
                Ok(Some(packet)) => {
                    self.pending_pings = self
                        .pending_pings
                        .saturating_sub(u32::from(packet == Packet::PingResp));
                    return Ok(packet);
                }
                Ok(None) => self.receive().await?,
                Err(StreamEnd::Disconnected(message)) => {
                    return Err(DriverError::unreachable(format!(
                        "the broker {} {message}",
                        self.broker
                    )));
                }
                Err(StreamEnd::Invalid(message)) => {
                    return Err(DriverError::protocol(format!("{} {message}", self.broker)));
                }
            }
        }
    }

    /// Takes the next packet that has already been read from the socket.
    pub(super) fn take_buffered(&mut self) -> Option<Packet> {
        packet::take(&mut self.incoming).ok().flatten()
    }

    /// Waits for more bytes, at most until the next ping is due.
    async fn receive(&mut self) -> Result<(), DriverError> {
        if Instant::now() >= self.ping_at {
            self.ping();
        }
        self.send(&[]).await?;

        self.incoming.reserve(READ_BYTES);
        let Ok(read) = timeout_at(self.ping_at, self.stream.read_buf(&mut self.incoming)).await
        else {
            return Ok(());
        };
        if read.map_err(|error| self.connection_error(&error))? == 0 {
            return Err(DriverError::unreachable(format!(
                "the broker {} has closed the connection; see its log for the reason",
                self.broker
            )));
        }

        // If this whole process was stalled, the data that waited in the socket is outdated.
        self.check_liveness()?;
        self.last_received_at = Instant::now();
        Ok(())
    }

    fn check_liveness(&self) -> Result<(), DriverError> {
        if self.pending_pings > PENDING_PINGS_MAX {
            let reason = format!(
                "messages from the broker {} are several seconds behind; reduce the devices' message rate",
                self.broker
            );
            return Err(DriverError::timeout(reason));
        }

        if self.last_received_at.elapsed() < SILENCE_MAX {
            Ok(())
        } else {
            Err(timeout_error(&self.broker))
        }
    }

    fn ping(&mut self) {
        self.outgoing.extend_from_slice(&packet::PING);
        self.ping_at = Instant::now() + PING_EVERY;
        self.pending_pings = self.pending_pings.saturating_add(1);
    }

    /// Sends frames that may safely be delayed. Cancel safe: the next call sends the rest.
    pub(super) async fn send(&mut self, frames: &[u8]) -> Result<(), DriverError> {
        self.outgoing.extend_from_slice(frames);
        timeout(SILENCE_MAX, self.flush())
            .await
            .map_err(|_| timeout_error(&self.broker))?
            .map_err(|error| self.connection_error(&error))
    }

    /// Passes a frame to the kernel before it returns, also through TLS. If that fails, part of the
    /// frame may have been sent.
    pub(super) fn send_now(&mut self, frame: &[u8]) -> Result<(), DriverError> {
        self.outgoing.extend_from_slice(frame);
        // Without `unconstrained`, tokio's cooperative scheduling may report the socket as full in
        // order to run other tasks.
        let sent = tokio::task::unconstrained(self.flush()).now_or_never();
        self.outgoing.clear();
        sent.unwrap_or_else(|| Err(io::Error::other("the send buffer is full")))
            .map_err(|error| self.connection_error(&error))
    }

    async fn flush(&mut self) -> io::Result<()> {
        self.stream.write_all_buf(&mut self.outgoing).await?;
        self.stream.flush().await
    }

    /// Closes the connection in order.
    pub(super) async fn shut_down(&mut self) {
        if self.send(&packet::DISCONNECT).await.is_ok() {
            crate::socket::shut_down(&mut self.stream).await;
        }
    }

    /// Returns the next packet id. Ids run from 1 to 65,535 and then wrap around.
    pub(super) const fn next_id(&mut self) -> u16 {
        self.last_id = self.last_id % u16::MAX + 1;
        self.last_id
    }

    /// Returns the error that a PUBACK reports for a message on `topic`, if it reports one.
    pub(super) fn puback_error(&self, topic: &str, ack: v5::PubAck) -> Option<DriverError> {
        let code = Some(ack.reason as u8).filter(|code| *code >= packet::FAILURE)?;
        let reason = packet::describe_reason(
            code,
            ack.properties
                .and_then(|properties| properties.reason_string),
        );
        let message = format!(
            "the broker {} refused the message on {topic}: {reason}; check its access list",
            self.broker
        );

        Some(DriverError::Refused {
            narrower_may_work: false,
            message,
        })
    }

    fn connection_error(&self, error: &io::Error) -> DriverError {
        DriverError::unreachable(format!(
            "lost the connection to the broker {}: {error}",
            self.broker
        ))
    }
}

/// Runs one step with a broker, with a timeout of [`SILENCE_MAX`].
pub(super) async fn with_timeout<T>(
    broker: &str,
    step: impl Future<Output = Result<T, DriverError>>,
) -> Result<T, DriverError> {
    timeout(SILENCE_MAX, step)
        .await
        .unwrap_or_else(|_| Err(timeout_error(broker)))
}

fn timeout_error(broker: &str) -> DriverError {
    DriverError::timeout(format!(
        "the broker {broker} has not responded for {SILENCE_MAX:?}; check the network, and that the broker is running"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mqtt::packet::MessageLifetime;

    #[tokio::test(start_paused = true)]
    async fn session_fails_when_messages_lag_by_seconds() {
        let (client, mut broker) = tokio::io::duplex(READ_BYTES);
        let mut session = BrokerSession::from_stream(Box::new(client), "broker".into(), None);
        let mut outcomes = vec![];
        // The broker keeps sending, but its ping responses are at the end of a long queue.
        for _ in 0..7 {
            broker
                .write_all(&packet::publish(None, "t", "1", MessageLifetime::Retained))
                .await
                .unwrap();
            tokio::time::advance(PING_EVERY).await;
            outcomes.push(session.next().await.map_err(|error| error.to_string()));
        }
        assert!(
            outcomes[..4].iter().all(Result::is_ok)
                && outcomes[6]
                    .as_ref()
                    .is_err_and(|reason| reason.contains("behind")),
            "{outcomes:?}"
        );
    }
}
