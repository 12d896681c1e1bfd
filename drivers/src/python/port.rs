//! The node's end of the *port*, the socket to a driver process. Exchanges frames, sends periodic
//! lease messages, and grants credit for pushes. Dropping it ends the process.
//!
//! Each frame is passed to the socket whole and without blocking. Lease messages and requests
//! therefore cannot interleave, and there is no await between a write's guard and its frame. A
//! process that lets the socket fill up is treated as dead. For a paired driver host, the frame is
//! encrypted in memory first, and TLS keeps nothing for later.

use super::array;
use super::pushes::PushQueue;
use super::wire::{self, FromDriverKind, ToDriverKind, pb};
use crate::driver::Shortfall;
use bytes::BytesMut;
use labkeeper_host::task::spawn;
use parking_lot::Mutex;
use rustix::net::{RecvFlags, SendFlags};
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::time::{Instant, sleep};
use tokio_rustls::rustls::ClientConnection;

/// The interval between lease messages, which is a third of the lease renewal interval. The kill
/// timer of the process lags behind the lease by at most this much. For comparison, 0.3 s of the
/// lease remain after an election.
const LEASE_EVERY: Duration = Duration::from_millis(100);
/// The interval between lease messages to a local process that gets neither a deadline nor credit.
/// Each message wakes the process. One with a serial port ends after 10 s without any.
const IDLE_LEASE_EVERY: Duration = Duration::from_secs(1);
/// The most credit that one lease message returns. It limits a process, so that it cannot occupy
/// the node. The manual promises 100,000 samples a second. The rest makes up for late lease
/// messages, and restores the credit after a pause.
const CREDIT_RETURNED_MAX: u32 = 12_500;
/// The interval at which the condition of [`Port::close_when`] is checked. A user who has changed a
/// pairing does not notice a second.
const CLOSE_CHECK_EVERY: Duration = Duration::from_secs(1);

struct PortShared {
    socket: AsyncFd<OwnedFd>,
    /// The state of TLS with a paired driver host.
    tls: Option<Mutex<ClientConnection>>,
    /// The credit to return with the next lease message.
    credit_to_return: AtomicU32,
    /// Returns the boot-clock time at which the process must be killed.
    kill_deadline: Box<dyn Fn() -> u64 + Send + Sync>,
}

impl PortShared {
    fn send(&self, kind: ToDriverKind, begin_by: u64) {
        let frame = wire::frame(&pb::ToDriver {
            kind: Some(kind),
            begin_by,
        });
        let send_whole = |bytes: &[u8]| {
            rustix::net::send(
                &self.socket,
                bytes,
                SendFlags::DONTWAIT | SendFlags::NOSIGNAL,
            ) == Ok(bytes.len())
        };

        let is_sent = match &self.tls {
            None => send_whole(&frame),
            Some(tls) => {
                // The lock is held while sending, because records must arrive in the order of their
                // encryption.
                let mut tls = tls.lock();
                encrypt(&mut tls, &frame).is_ok_and(|records| send_whole(&records))
            }
        };

        if !is_sent {
            self.close();
        }
    }

    /// The reader still receives the remaining messages of the process, and then the end of the
    /// stream.
    fn close(&self) {
        let _ = rustix::net::shutdown(&self.socket, rustix::net::Shutdown::Both);
    }

    /// Returns whether a lease message would tell the process more than that its node is alive.
    fn has_lease_news(&self) -> bool {
        (self.kill_deadline)() != 0 || self.credit_to_return.load(Ordering::Relaxed) != 0
    }

    fn send_lease(&self, flags: pb::to_driver::Lease) {
        let owed = self.credit_to_return.swap(0, Ordering::Relaxed);
        let credit = owed.min(CREDIT_RETURNED_MAX);
        self.credit_to_return
            .fetch_add(owed - credit, Ordering::Relaxed);

        self.send(
            ToDriverKind::Lease(pb::to_driver::Lease {
                until: (self.kill_deadline)(),
                credit,
                ..flags
            }),
            0,
        );
    }
}

fn encrypt(tls: &mut ClientConnection, frame: &[u8]) -> io::Result<Vec<u8>> {
    tls.set_buffer_limit(None);
    tls.writer().write_all(frame)?;
    let mut records = vec![];
    while tls.wants_write() {
        tls.write_tls(&mut records)?;
    }
    Ok(records)
}

/// Appends the plain text of the complete records to `incoming`. TLS keeps the start of an
/// incomplete record.
fn decrypt(
    tls: &mut ClientConnection,
    mut records: &[u8],
    incoming: &mut BytesMut,
) -> io::Result<()> {
    while !records.is_empty() {
        if tls.read_tls(&mut records)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }

        let count = tls
            .process_new_packets()
            .map_err(io::Error::other)?
            .plaintext_bytes_to_read();
        let start = incoming.len();
        incoming.resize(start + count, 0);
        tls.reader().read_exact(&mut incoming[start..])?;
    }

    Ok(())
}

/// The reason why a port delivers no more messages.
pub(super) enum PortLost {
    /// The process has exited, or has violated the protocol.
    Ended(String),
    /// The connection was closed without a message.
    Closed,
    /// No message arrived in time.
    TimedOut(String),
}

/// An open connection to a driver process.
pub(super) struct Port {
    shared: Arc<PortShared>,
    incoming: BytesMut,
    pub(super) pushed: PushQueue,
    /// The parts of an array that the current request has returned so far, joined into one.
    pub(super) array: Option<pb::from_driver::ArrayPart>,
    /// The number of pushed samples that were replaced by newer ones.
    pub(super) dropped: u64,
    /// Whether the process has a tag change to handle.
    pub(super) has_event: bool,
    /// Whether a long setter waits for its next step.
    pub(super) has_due_setter: bool,
    /// Why a long setter has not run to its end, if the latest getter was its `done` tag.
    pub(super) unfinished_setter: Option<Shortfall>,
    /// Whether a response of the instrument may be outstanding.
    pub(super) may_be_shifted: bool,
    /// Whether a send was refused since the last `@on` method that had no restriction.
    pub(super) has_refused_send: bool,
    /// When the last frame arrived.
    pub(super) last_received_at: Instant,
}

impl Port {
    /// Opens the port of a process on this host.
    pub(super) fn to_process(
        socket: OwnedFd,
        kill_deadline: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> io::Result<Self> {
        Self::open(socket, None, kill_deadline, IDLE_LEASE_EVERY)
    }

    /// Opens the port of a driver host. It has another clock, so it gets no deadline. It notices a
    /// lost node by the absence of lease messages, so it gets all of them.
    pub(super) fn to_host(socket: OwnedFd, tls: Option<ClientConnection>) -> io::Result<Self> {
        Self::open(socket, tls, || 0, Duration::ZERO)
    }

    #[expect(
        deprecated,
        reason = "the replacement is unsafe and needs a guarantee that `OwnedFd` already gives"
    )]
    fn open(
        socket: OwnedFd,
        tls: Option<ClientConnection>,
        kill_deadline: impl Fn() -> u64 + Send + Sync + 'static,
        idle_lease_every: Duration,
    ) -> io::Result<Self> {
        let socket = AsyncFd::with_interest(socket, Interest::READABLE)?;
        let shared = Arc::new(PortShared {
            socket,
            tls: tls.map(Mutex::new),
            credit_to_return: AtomicU32::new(0),
            kill_deadline: Box::new(kill_deadline),
        });
        shared.send_lease(pb::to_driver::Lease::default());

        let weak_shared = Arc::downgrade(&shared);
        spawn(async move {
            let mut sent_at = Instant::now();
            loop {
                sleep(LEASE_EVERY).await;
                let Some(shared) = weak_shared.upgrade() else {
                    return;
                };

                if shared.has_lease_news() || sent_at.elapsed() >= idle_lease_every {
                    shared.send_lease(pb::to_driver::Lease::default());
                    sent_at = Instant::now();
                }
            }
        });

        Ok(Self {
            shared,
            incoming: BytesMut::new(),
            pushed: PushQueue::default(),
            array: None,
            dropped: 0,
            has_event: false,
            has_due_setter: false,
            unfinished_setter: None,
            may_be_shifted: false,
            has_refused_send: false,
            last_received_at: Instant::now(),
        })
    }

    /// Closes the connection once the condition holds.
    pub(super) fn close_when(&self, condition: impl Fn() -> bool + Send + 'static) {
        let weak_shared = Arc::downgrade(&self.shared);
        spawn(async move {
            loop {
                sleep(CLOSE_CHECK_EVERY).await;
                let Some(shared) = weak_shared.upgrade() else {
                    return;
                };
                if condition() {
                    return shared.close();
                }
            }
        });
    }

    /// Sends a frame. A failure is reported by [`Self::next`].
    pub(super) fn send(&self, kind: ToDriverKind, begin_by: u64) {
        self.shared.send(kind, begin_by);
    }

    /// Sends a lease message now, ahead of the periodic one.
    pub(super) fn send_lease(&self) {
        self.shared.send_lease(pb::to_driver::Lease::default());
    }

    /// Asks the process to end its running method.
    pub(super) fn interrupt(&self) {
        self.shared.send_lease(pb::to_driver::Lease {
            interrupts: true,
            ..pb::to_driver::Lease::default()
        });
    }

    /// Tells the process that unread input belongs to another device.
    pub(super) fn discard_input(&self) {
        self.shared.send_lease(pb::to_driver::Lease {
            discards_input: true,
            ..pb::to_driver::Lease::default()
        });
    }

    /// Returns the next message, or `None` after a push or a part of an array, which are buffered.
    /// Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Option<FromDriverKind>, PortLost> {
        let message = loop {
            if let Some(message) = wire::take(&mut self.incoming).map_err(PortLost::Ended)? {
                break message;
            }

            let receive = |socket: &OwnedFd| {
                let mut bytes = [0; 4096];
                let (count, _) = rustix::net::recv(socket, &mut bytes, RecvFlags::DONTWAIT)?;
                match &self.shared.tls {
                    None => self.incoming.extend_from_slice(&bytes[..count]),
                    Some(tls) => decrypt(&mut tls.lock(), &bytes[..count], &mut self.incoming)?,
                }
                Ok(count)
            };
            self.shared
                .socket
                .async_io(Interest::READABLE, receive)
                .await
                .ok()
                .filter(|count| *count > 0)
                .ok_or(PortLost::Closed)?;
        };

        self.last_received_at = Instant::now();
        match message {
            FromDriverKind::Ended(reason) => Err(PortLost::Ended(reason)),
            FromDriverKind::Push(push) => {
                self.has_event |= push.has_event;
                self.has_due_setter |= push.has_due_setter;
                self.dropped = self.dropped.saturating_add(push.dropped);
                self.pushed
                    .add(push, self.last_received_at.into_std())
                    .map_err(PortLost::Ended)?;
                Ok(None)
            }
            FromDriverKind::ArrayPart(part) => array::append(&mut self.array, part)
                .map(|()| None)
                .map_err(PortLost::Ended),
            FromDriverKind::MayBeShifted(_) => {
                self.may_be_shifted = true;
                Ok(None)
            }
            FromDriverKind::UnfinishedSetter(reason) => {
                self.unfinished_setter = Some(Shortfall::Fault(reason));
                Ok(None)
            }
            FromDriverKind::InterruptedSetter(setter) => {
                self.unfinished_setter = Some(Shortfall::Interrupted {
                    reason: setter.reason,
                    is_repeatable: setter.is_repeatable,
                });
                Ok(None)
            }
            message => Ok(Some(message)),
        }
    }

    /// Allows the process to push so many more samples.
    pub(super) fn return_credit(&self, credit: usize) {
        self.shared
            .credit_to_return
            .fetch_add(u32::try_from(credit).unwrap_or_default(), Ordering::Relaxed);
    }
}
