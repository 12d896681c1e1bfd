//! One connection to a broker: entered, kept alive, and given up when the broker falls silent.
//!
//! ```text
//!   open: socket, gate, TLS ─► enter: CONNECT ─► next, send, send_now, subscribe ─► any error: to be dropped
//! ```
//!
//! It has no task: it lives as long as somebody waits in [`Session::next`]. It knows nothing of tags and leases.

use super::access::Access;
use super::packet::{self, End};
use crate::driver::DriverError;
use crate::link::Link;
use bytes::BytesMut;
use futures::FutureExt as _;
use labkeeper_model::site::Login;
use mqttbytes::v5::{self, ConnectReturnCode, Packet, Publish};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, timeout, timeout_at};

/// The longest that a broker may be silent, or take over one step: four pings.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(packet::KEEP_ALIVE_S as u64);
/// A second is the shortest keep-alive that a broker can demand.
const PING_EVERY: Duration = Duration::from_secs(1);
/// An answer to a ping waits in line with the messages. With more than so many open, these are 5 s old and not live any more.
const PINGS_OPEN_MAX: u32 = 5;
/// Room for one read: some hundred messages.
const READ_BYTES: usize = 16 * 1024;

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// The connection. Dropping it resets it, so the broker tells its will.
pub(super) struct Session {
    stream: Box<dyn Stream>,
    broker: String,
    /// Until it is sent.
    login: Option<v5::Login>,
    incoming: BytesMut,
    /// What a caller that was cancelled has left unsent; never a command.
    outgoing: BytesMut,
    heard_at: Instant,
    ping_at: Instant,
    pings_open: u32,
    last_id: u16,
}

impl Session {
    /// Does all that takes time before the client says who it is.
    pub(super) async fn open(link: &Link, login: &Login, access: &Access) -> Result<Self, DriverError> {
        let broker = link.address.clone();
        let (stream, login) = in_time(&broker, async {
            let user = match &login.user {
                Some(user) => Some(v5::Login::new(user.clone(), access.password(login.password.clone()).await?)),
                None => None,
            };
            let socket = link.open().await?;
            let stream: Box<dyn Stream> = if login.tls { Box::new(access.encrypt(&broker, socket).await?) } else { Box::new(socket) };
            Ok((stream, user))
        })
        .await?;
        Ok(Self::over(stream, broker, login))
    }

    fn over(stream: Box<dyn Stream>, broker: String, login: Option<v5::Login>) -> Self {
        let (now, incoming, outgoing) = (Instant::now(), BytesMut::new(), BytesMut::new());
        Self { stream, broker, login, incoming, outgoing, heard_at: now, ping_at: now + PING_EVERY, pings_open: 0, last_id: 0 }
    }

    /// Says who it is, before anything is awaited: that ends the connection of whoever had this client id.
    pub(super) async fn enter(&mut self, client_id: String, will: Option<v5::LastWill>) -> Result<(), DriverError> {
        let hello = packet::connect(client_id, self.login.take(), will);
        self.send_now(&hello)?;
        let Packet::ConnAck(answer) = self.next().await? else {
            return Err(DriverError::protocol(format!("{} does not answer like a broker; check the port", self.broker)));
        };
        let why = packet::reason(answer.code as u8, answer.properties.and_then(|all| all.reason_string));
        let refusal = format!("the broker {} refuses the connection: {why}", self.broker);
        match answer.code {
            ConnectReturnCode::Success => Ok(()),
            ConnectReturnCode::BadUserNamePassword | ConnectReturnCode::NotAuthorized => Err(DriverError::permanent(format!(
                "{refusal}; check user, and the password in its secret or in node.mqtt_password_file of each node"
            ))),
            _ => Err(DriverError::unreachable(refusal)),
        }
    }

    /// Subscribes, and passes on what comes meanwhile. Returns the topics that are refused, each with words about it.
    ///
    /// Nothing marks the end of retained messages. A ping behind the acknowledgement does where a broker works in order; with another they
    /// come a moment later.
    pub(super) async fn subscribe(
        &mut self,
        topics: &[String],
        mut each: impl FnMut(Publish),
    ) -> Result<Vec<(String, String)>, DriverError> {
        let (id, broker) = (self.next_id(), self.broker.clone());
        let codes = in_time(&broker, async {
            self.send(&packet::subscribe(id, topics)).await?;
            let codes = loop {
                match self.next().await? {
                    Packet::Publish(message) => each(message),
                    Packet::SubAck(answer) if answer.pkid == id => break answer.return_codes,
                    _ => {}
                }
            };
            self.catch_up(each).await.map(|()| codes)
        });
        let refused = topics.iter().zip(codes.await?).filter(|(_, code)| *code as u8 >= packet::FAILURE);
        let words =
            |topic, code| format!("the broker {broker} does not give {topic}: {}; check its access list", packet::reason(code, None));
        Ok(refused.map(|(topic, code)| (topic.clone(), words(topic, code as u8))).collect())
    }

    /// Waits until the broker has got to all that was sent so far, and passes on what comes meanwhile.
    pub(super) async fn catch_up(&mut self, mut each: impl FnMut(Publish)) -> Result<(), DriverError> {
        self.ping();
        let mut awaited = self.pings_open;
        while awaited > 0 {
            match self.next().await? {
                Packet::Publish(message) => each(message),
                Packet::PingResp => awaited -= 1,
                _ => {}
            }
        }
        Ok(())
    }

    /// The next packet. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Packet, DriverError> {
        loop {
            self.is_heard()?;
            match packet::take(&mut self.incoming) {
                Ok(Some(packet)) => {
                    self.pings_open = self.pings_open.saturating_sub(u32::from(packet == Packet::PingResp));
                    return Ok(packet);
                }
                Ok(None) => self.receive().await?,
                Err(End::Said(words)) => return Err(DriverError::unreachable(format!("the broker {} {words}", self.broker))),
                Err(End::Garbled(words)) => return Err(DriverError::protocol(format!("{} {words}", self.broker))),
            }
        }
    }

    /// Waits for more bytes, until the next ping is due.
    async fn receive(&mut self) -> Result<(), DriverError> {
        if Instant::now() >= self.ping_at {
            self.ping();
        }
        self.send(&[]).await?;
        self.incoming.reserve(READ_BYTES);
        let Ok(read) = timeout_at(self.ping_at, self.stream.read_buf(&mut self.incoming)).await else { return Ok(()) };
        if read.map_err(|error| self.broke(&error))? == 0 {
            return Err(DriverError::unreachable(format!("the broker {} has closed the connection; its log says why", self.broker)));
        }
        // If this whole process stood still, what waited in the socket is no news.
        self.is_heard()?;
        self.heard_at = Instant::now();
        Ok(())
    }

    fn is_heard(&self) -> Result<(), DriverError> {
        if self.pings_open > PINGS_OPEN_MAX {
            let why = format!("the messages of the broker {} are seconds behind; have the devices send fewer", self.broker);
            return Err(DriverError::timeout(why));
        }
        if self.heard_at.elapsed() < SILENCE_MAX { Ok(()) } else { Err(silent(&self.broker)) }
    }

    fn ping(&mut self) {
        self.outgoing.extend_from_slice(&packet::PING);
        self.ping_at = Instant::now() + PING_EVERY;
        self.pings_open = self.pings_open.saturating_add(1);
    }

    /// Sends what may also leave later. Cancel safe: the next call sends the rest.
    pub(super) async fn send(&mut self, frames: &[u8]) -> Result<(), DriverError> {
        self.outgoing.extend_from_slice(frames);
        timeout(SILENCE_MAX, self.flush()).await.map_err(|_| silent(&self.broker))?.map_err(|error| self.broke(&error))
    }

    /// Hands a frame to the kernel before it returns, through TLS too; or fails, and a part may have left.
    pub(super) fn send_now(&mut self, frame: &[u8]) -> Result<(), DriverError> {
        self.outgoing.extend_from_slice(frame);
        // Unconstrained: else tokio may pretend that the socket is full, to give other tasks a turn.
        let sent = tokio::task::unconstrained(self.flush()).now_or_never();
        self.outgoing.clear();
        sent.unwrap_or_else(|| Err(io::Error::other("it takes nothing more"))).map_err(|error| self.broke(&error))
    }

    async fn flush(&mut self) -> io::Result<()> {
        self.stream.write_all_buf(&mut self.outgoing).await?;
        self.stream.flush().await
    }

    /// An id for a packet: 1 to 65,535, and round again.
    pub(super) const fn next_id(&mut self) -> u16 {
        self.last_id = self.last_id % u16::MAX + 1;
        self.last_id
    }

    /// What an acknowledgement says against a message on that topic.
    pub(super) fn refusal(&self, topic: &str, answer: v5::PubAck) -> Option<DriverError> {
        let code = Some(answer.reason as u8).filter(|code| *code >= packet::FAILURE)?;
        let why = packet::reason(code, answer.properties.and_then(|all| all.reason_string));
        let message = format!("the broker {} takes no message on {topic}: {why}; check its access list", self.broker);
        Some(DriverError::Refused { narrower_may_work: false, message })
    }

    fn broke(&self, error: &io::Error) -> DriverError {
        DriverError::unreachable(format!("the connection to the broker {} broke: {error}", self.broker))
    }
}

/// One step with a broker, which takes [`SILENCE_MAX`] at most.
pub(super) async fn in_time<T>(broker: &str, step: impl Future<Output = Result<T, DriverError>>) -> Result<T, DriverError> {
    timeout(SILENCE_MAX, step).await.unwrap_or_else(|_| Err(silent(broker)))
}

fn silent(broker: &str) -> DriverError {
    DriverError::timeout(format!("the broker {broker} has not answered for {SILENCE_MAX:?}; check that it runs, and the network"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mqtt::packet::Life;

    #[tokio::test(start_paused = true)]
    async fn messages_that_have_waited_for_seconds_are_not_taken_for_news() {
        let (near, mut far) = tokio::io::duplex(READ_BYTES);
        let mut session = Session::over(Box::new(near), "broker".into(), None);
        let mut outcomes = vec![];
        // The broker is never silent, and its answers to pings are at the end of a long queue.
        for _ in 0..7 {
            far.write_all(&packet::publish(None, "t", "1", Life::Retained)).await.unwrap();
            tokio::time::advance(PING_EVERY).await;
            outcomes.push(session.next().await.map_err(|error| error.to_string()));
        }
        assert!(outcomes[..4].iter().all(Result::is_ok) && outcomes[6].as_ref().is_err_and(|why| why.contains("behind")), "{outcomes:?}");
    }
}
