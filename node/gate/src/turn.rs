//! Tracks which connection may send to the device. This permission is called the turn, and only the
//! most recently admitted connection has it.
//!
//! One lock protects both the turn and its use. A thread holds the lock while it writes to the
//! kernel, and revoking the turn waits for that write. After [`Turns::next`] has returned, no byte
//! of an earlier connection is written. The write does not block, so the lock is held for
//! microseconds.

use super::pipe::ByteStream;
use parking_lot::Mutex;
use std::io;

/// Holds the sequence number of the connection that has the turn.
#[derive(Debug, Default)]
pub(super) struct Turns {
    newest: Mutex<u64>,
}

/// The sequence number that a connection gets when it is admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Turn(u64);

/// The reason why bytes were not sent.
#[derive(Debug)]
pub(super) enum SendError {
    /// A newer connection has been admitted.
    Superseded,
    /// The write to the device failed or would block.
    Io(io::Error),
}

impl Turns {
    /// Gives the turn to a new connection and revokes it from all earlier ones.
    pub(super) fn next(&self) -> Turn {
        let mut newest = self.newest.lock();
        *newest += 1;
        Turn(*newest)
    }

    /// Writes as many bytes to the device as the kernel accepts without blocking, if this
    /// connection still has the turn.
    ///
    /// # Errors
    /// Fails if the connection has lost its turn, or if the write fails or would block.
    pub(super) fn try_send(
        &self,
        turn: Turn,
        device: &impl ByteStream,
        bytes: &[u8],
    ) -> Result<usize, SendError> {
        let newest = self.newest.lock();
        if *newest != turn.0 {
            return Err(SendError::Superseded);
        }
        device.try_send(bytes).map_err(SendError::Io)
    }

    /// Returns whether this connection still has the turn. It may lose the turn immediately
    /// afterwards.
    pub(super) fn is_current(&self, turn: Turn) -> bool {
        *self.newest.lock() == turn.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt as _;
    use tokio::net::{TcpListener, TcpStream};

    #[tokio::test]
    async fn only_the_newest_turn_sends() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let device = TcpStream::connect(listener.local_addr().expect("an address"))
            .await
            .expect("a connection");
        let (mut served, _) = listener.accept().await.expect("a connection");
        device.writable().await.expect("the socket is writable");
        let turns = Turns::default();
        let first = turns.next();
        assert_eq!(
            turns
                .try_send(first, &device, b"one")
                .expect("the connection has the turn"),
            3
        );
        let second = turns.next();
        assert!(matches!(
            turns.try_send(first, &device, b"late"),
            Err(SendError::Superseded)
        ));
        assert!(!turns.is_current(first) && turns.is_current(second));
        assert_eq!(
            turns
                .try_send(second, &device, b"two")
                .expect("the connection has the turn"),
            3
        );
        drop(device);
        let mut received = vec![];
        served.read_to_end(&mut received).await.expect("bytes");
        assert_eq!(received, b"onetwo");
    }
}
