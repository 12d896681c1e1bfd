//! Passes file descriptors to another process, together with a short message.

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};
use tokio::io::Interest;
use tokio::net::UnixStream;

/// No message has more than two descriptors.
const CONTROL_BYTES: usize = rustix::cmsg_space!(ScmRights(2));

/// Sends the whole message or nothing, because Linux does not split a short one. Cancel safe.
pub(super) async fn send_descriptors(
    socket: &UnixStream,
    message: &[u8],
    descriptors: &[BorrowedFd<'_>],
) -> io::Result<()> {
    let send = || {
        let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
        let mut control = SendAncillaryBuffer::new(&mut space);
        if !control.push(SendAncillaryMessage::ScmRights(descriptors)) {
            return Err(io::Error::other("too many descriptors for one message"));
        }

        let data = [IoSlice::new(message)];
        sendmsg(socket, &data, &mut control, SendFlags::NOSIGNAL)?;
        Ok(())
    };
    socket.async_io(Interest::WRITABLE, send).await
}

/// Fills `message`, and returns its descriptors. Some are missing if this process has too many open
/// files. Cancel safe.
///
/// # Errors
/// Fails at the end of the stream, and if the message is shorter.
pub(super) async fn receive_descriptors(
    socket: &UnixStream,
    message: &mut [u8],
) -> io::Result<Vec<OwnedFd>> {
    let receive = || {
        let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut data = [IoSliceMut::new(message)];
        let received = recvmsg(socket, &mut data, &mut control, RecvFlags::CMSG_CLOEXEC)?;
        if received.bytes < message.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }

        let mut descriptors = vec![];
        for part in control.drain() {
            if let RecvAncillaryMessage::ScmRights(passed) = part {
                descriptors.extend(passed);
            }
        }
        Ok(descriptors)
    };
    socket.async_io(Interest::READABLE, receive).await
}
