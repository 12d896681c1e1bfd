//! Tests guarded writes through the transport, with a scripted socket.

use super::*;
use crate::clock::SystemClock;
use futures::FutureExt;
use futures::task::noop_waker;
use std::borrow::Cow;
use std::collections::VecDeque;
use tokio_modbus::Request;
use tokio_modbus::client::{Client, tcp};

/// How the socket responds to the next send.
#[derive(Debug)]
enum SendBehavior {
    All,
    Part(usize),
    WouldBlock,
    Broken,
}

#[derive(Debug, Default)]
struct Script {
    writable: bool,
    behaviors: VecDeque<SendBehavior>,
    sent: Vec<u8>,
    log: Vec<&'static str>,
}

/// A socket that accepts all bytes unless its script says otherwise, and never has data to read.
#[derive(Clone, Debug, Default)]
struct FakeSocket(Arc<Mutex<Script>>);

impl FakeSocket {
    fn writable(behaviors: impl IntoIterator<Item = SendBehavior>) -> Self {
        let script = Script {
            writable: true,
            behaviors: behaviors.into_iter().collect(),
            ..Script::default()
        };
        Self(Arc::new(Mutex::new(script)))
    }

    fn sent(&self) -> usize {
        self.0.lock().sent.len()
    }
}

impl Socket for FakeSocket {
    fn poll_writable(&self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut script = self.0.lock();
        script.log.push("writable?");
        if script.writable {
            Poll::Ready(Ok(()))
        } else {
            Poll::Pending
        }
    }

    fn try_send(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut script = self.0.lock();
        script.log.push("send");
        match script.behaviors.pop_front().unwrap_or(SendBehavior::All) {
            SendBehavior::All => script.sent.extend(bytes),
            SendBehavior::Part(count) => {
                script.sent.extend(&bytes[..count]);
                return Ok(count);
            }
            SendBehavior::WouldBlock => {
                script.writable = false;
                return Err(io::ErrorKind::WouldBlock.into());
            }
            SendBehavior::Broken => return Err(io::ErrorKind::BrokenPipe.into()),
        }
        Ok(bytes.len())
    }
}

impl AsyncRead for FakeSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        _: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Poll::Pending
    }
}

impl AsyncWrite for FakeSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.0.lock().log.push("plain");
        Poll::Ready(self.try_send(bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Returns a permit whose guard passes while `allowed` is true, and logs each call.
fn logging_permit(fake: &FakeSocket, allowed: &Arc<Mutex<bool>>) -> Arc<SendPermit> {
    let log = fake.clone();
    let allowed = Arc::clone(allowed);
    let guard = move || {
        log.0.lock().log.push("guard");
        if *allowed.lock() {
            Ok(())
        } else {
            Err("no".into())
        }
    };
    Arc::new(SendPermit::new(Box::new(guard), Arc::new(SystemClock)))
}

fn allowed_flag() -> Arc<Mutex<bool>> {
    Arc::new(Mutex::new(true))
}

fn transport(fake: &FakeSocket, permit: &Arc<SendPermit>) -> Transport<FakeSocket> {
    let exchange = SharedExchange::default();
    exchange.reset(Some(Arc::clone(permit)));
    Transport::new(fake.clone(), exchange, Framing::Tcp)
}

fn poll_write(transport: &mut Transport<FakeSocket>, frame: &[u8]) -> Poll<io::Result<usize>> {
    Pin::new(transport).poll_write(&mut Context::from_waker(&noop_waker()), frame)
}

#[test]
fn guard_is_called_between_socket_readiness_and_send() {
    let fake = FakeSocket::writable([]);
    let permit = logging_permit(&fake, &allowed_flag());
    assert!(matches!(
        poll_write(&mut transport(&fake, &permit), b"frame"),
        Poll::Ready(Ok(5))
    ));
    assert_eq!(fake.0.lock().log, ["writable?", "guard", "send"]);
    assert!(permit.was_sent());
}

#[test]
fn guard_change_while_the_socket_is_full_is_respected() {
    let fake = FakeSocket::default();
    let allowed = allowed_flag();
    let permit = logging_permit(&fake, &allowed);
    let mut transport = transport(&fake, &permit);
    assert!(poll_write(&mut transport, b"frame").is_pending());
    *allowed.lock() = false;
    fake.0.lock().writable = true;
    assert!(
        matches!(poll_write(&mut transport, b"frame"), Poll::Ready(Ok(5))),
        "accepted, so that the crate discards it"
    );
    assert_eq!(
        (fake.sent(), permit.refusal(), permit.was_sent()),
        (0, Some("no"), false)
    );
}

#[test]
fn guard_is_called_again_after_would_block() {
    let fake = FakeSocket::writable([SendBehavior::WouldBlock]);
    let allowed = allowed_flag();
    let permit = logging_permit(&fake, &allowed);
    let mut transport = transport(&fake, &permit);
    assert!(poll_write(&mut transport, b"frame").is_pending());
    assert!(!permit.was_sent());
    *allowed.lock() = false;
    fake.0.lock().writable = true;
    assert!(poll_write(&mut transport, b"frame").is_ready());
    assert_eq!(
        fake.0.lock().log,
        [
            "writable?",
            "guard",
            "send",
            "writable?",
            "writable?",
            "guard"
        ]
    );
    assert_eq!((fake.sent(), permit.refusal()), (0, Some("no")));
}

#[test]
fn partial_send_counts_as_sent_and_fails_the_connection() {
    let fake = FakeSocket::writable([SendBehavior::Part(3)]);
    let permit = logging_permit(&fake, &allowed_flag());
    assert!(matches!(
        poll_write(&mut transport(&fake, &permit), b"frame"),
        Poll::Ready(Err(_))
    ));
    assert!(permit.was_sent());
}

#[test]
fn failed_send_does_not_count_as_sent() {
    let fake = FakeSocket::writable([SendBehavior::Broken]);
    let permit = logging_permit(&fake, &allowed_flag());
    assert!(matches!(
        poll_write(&mut transport(&fake, &permit), b"frame"),
        Poll::Ready(Err(_))
    ));
    assert!(!permit.was_sent());
}

#[test]
fn tokio_modbus_writes_its_longest_frame_in_one_call() {
    let fake = FakeSocket::writable([]);
    let permit = logging_permit(&fake, &allowed_flag());
    let mut context = tcp::attach(transport(&fake, &permit));
    let request = Request::WriteMultipleRegisters(0, Cow::Owned(vec![7; 123]));
    assert!(
        context.call(request).now_or_never().is_none(),
        "the call waits for the response"
    );
    assert_eq!(fake.0.lock().log, ["writable?", "guard", "send"]);
    assert_eq!(fake.sent(), 7 + 6 + 2 * 123);
}

#[test]
fn refused_frame_is_not_sent_with_the_next_request() {
    let fake = FakeSocket::writable([]);
    let permit = logging_permit(&fake, &Arc::new(Mutex::new(false)));
    let exchange = SharedExchange::default();
    let mut context = tcp::attach(Transport::new(fake.clone(), exchange.clone(), Framing::Tcp));
    exchange.reset(Some(permit));
    assert!(
        context
            .call(Request::WriteSingleRegister(0, 7))
            .now_or_never()
            .is_none()
    );
    exchange.reset(None);
    assert!(
        context
            .call(Request::ReadHoldingRegisters(0, 1))
            .now_or_never()
            .is_none()
    );
    let script = fake.0.lock();
    assert_eq!(script.log, ["writable?", "guard", "plain", "send"]);
    assert_eq!(
        (script.sent.len(), script.sent[7]),
        (12, 3),
        "only the read request was sent"
    );
}
