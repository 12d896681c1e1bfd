//! Makes connections yield while they write. The Raft runtime's threads serve all gRPC connections,
//! because other nodes use the same port. A client that watches everything and reads at full speed
//! must not delay a heartbeat, so a connection yields after a fixed number of bytes.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// Bytes that a connection writes before it yields. Writing them takes about 50 us of thread time.
/// With fifty clients that each receive megabytes, a heartbeat waits 2.5 ms.
const YIELD_AFTER_BYTES: usize = 64 << 10;

/// A connection that counts the bytes written since it last yielded.
pub(super) struct YieldingStream<S> {
    stream: S,
    written: usize,
}

impl<S> YieldingStream<S> {
    pub(super) const fn new(stream: S) -> Self {
        Self { stream, written: 0 }
    }

    /// Yields to other tasks once enough bytes have been written.
    fn poll_yield(&mut self, cx: &Context<'_>) -> Poll<()> {
        if self.written < YIELD_AFTER_BYTES {
            return Poll::Ready(());
        }
        self.written = 0;
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl<S: Connected> Connected for YieldingStream<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.stream.connect_info()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for YieldingStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for YieldingStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_yield(cx));
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, buf))?;
        self.written += written;
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_yield(cx));
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, bufs))?;
        self.written += written;
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test]
    async fn large_write_yields_to_other_tasks_and_loses_no_data() {
        let (writer, mut reader) = tokio::io::duplex(64 << 20);
        let mut writer = YieldingStream::new(writer);
        let turns = AtomicUsize::new(0);
        let message: Vec<u8> = (0..10 << 20).map(|n: u32| n.to_le_bytes()[1]).collect();
        let write = async {
            for chunk in message.chunks(16 << 10) {
                writer.write_all(chunk).await.expect("the write succeeds");
            }
            writer.shutdown().await.expect("the shutdown succeeds");
        };
        let others = async {
            loop {
                turns.fetch_add(1, Ordering::Relaxed);
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            () = write => {}
            () = others => {}
        }
        let turns = turns.into_inner();
        assert!(
            turns >= message.len() / YIELD_AFTER_BYTES - 1,
            "{turns} turns"
        );
        let mut read = vec![];
        reader
            .read_to_end(&mut read)
            .await
            .expect("the read succeeds");
        assert!(
            read == message,
            "the data read differs from the data written"
        );
    }
}
