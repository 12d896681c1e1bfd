//! Compresses large messages between nodes and splits them into parts. The receiver reassembles and
//! validates them.
//!
//! ```text
//!   message ─ deflate ─► splitter ─► part, part, part ... ─► joiner ─ inflate ─► message
//!                                    ◄─ ack ─ ack
//! ```
//! A site configuration with thousands of tags is very repetitive, and deflates to a tenth of its
//! size. Everything that waits behind it in the log, including lease renewals, then waits a tenth
//! of the time.

use crate::network::errors::to_status;
use crate::run_blocking::LARGE_COMMAND_BYTES;
use bytes::{Bytes, BytesMut};
use flate2::Compression;
use flate2::read::{DeflateDecoder, DeflateEncoder};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use std::io::{self, Read as _};
use tonic::Status;

/// Messages of at least this size are compressed, which takes about 10 ms per megabyte. The
/// threshold is above any normal batch (`propose::BATCH_BYTES_MAX`), so only large site
/// configurations, snapshots and catch-up traffic pay that cost.
const DEFLATE_BYTES_MIN: usize = LARGE_COMMAND_BYTES;

/// Splits one outgoing message into parts.
pub(crate) struct Splitter {
    remaining: Bytes,
    inflated_bytes: u64,
}

impl Splitter {
    pub(crate) async fn compress(message: Bytes) -> Self {
        if message.len() >= DEFLATE_BYTES_MIN {
            let original = message.clone();
            let inflated_bytes = message.len() as u64;
            // Compress on a blocking thread, so that heartbeats are not delayed.
            let deflated = tokio::task::spawn_blocking(move || deflate(&original)).await;
            if let Ok(Ok(deflated)) = deflated
                && deflated.len() < message.len()
            {
                return Self {
                    remaining: deflated.into(),
                    inflated_bytes,
                };
            }
        }

        Self {
            remaining: message,
            inflated_bytes: 0,
        }
    }

    /// Returns the next part. In the last part, `left_bytes` is 0.
    pub(crate) fn next_part(&mut self, bytes_max: usize) -> v1::Part {
        let data = self.remaining.split_to(self.remaining.len().min(bytes_max));
        v1::Part {
            data,
            left_bytes: self.remaining.len() as u64,
            inflated_bytes: self.inflated_bytes,
        }
    }
}

/// Reassembles consecutive messages from their parts.
pub(crate) struct Joiner {
    bytes_max: u64,
    joined: BytesMut,
    /// The number of remaining bytes that the last part announced. It is 0 between messages.
    left_bytes: u64,
}

impl Joiner {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self {
            bytes_max,
            joined: BytesMut::new(),
            left_bytes: 0,
        }
    }

    /// Adds a part. Returns the message if this was its last part.
    ///
    /// # Errors
    /// Fails if the message is too large, or if the part does not match the announced remaining
    /// length.
    pub(crate) fn add(&mut self, part: v1::Part) -> Result<Option<JoinedMessage>, Status> {
        let announced = (part.data.len() as u64).saturating_add(part.left_bytes);
        if part.data.is_empty() || (self.left_bytes > 0 && announced != self.left_bytes) {
            return Err(to_status(
                ErrorCode::BadRequest,
                &format!(
                    "a part accounts for {announced} remaining bytes, expected {}",
                    self.left_bytes
                ),
            ));
        }

        let largest = (self.joined.len() as u64)
            .saturating_add(announced)
            .max(part.inflated_bytes);
        if largest > self.bytes_max {
            return Err(to_status(
                ErrorCode::TooLarge,
                &format!(
                    "a message of {largest} bytes is larger than {}",
                    self.bytes_max
                ),
            ));
        }

        // The buffer grows as parts arrive, so an announced size alone allocates nothing.
        self.joined.extend_from_slice(&part.data);
        self.left_bytes = part.left_bytes;
        Ok((part.left_bytes == 0).then(|| JoinedMessage {
            bytes: self.joined.split().freeze(),
            inflated_bytes: part.inflated_bytes,
        }))
    }

    pub(crate) fn is_between_messages(&self) -> bool {
        self.left_bytes == 0
    }
}

/// A reassembled message, which may still be compressed.
pub(crate) struct JoinedMessage {
    bytes: Bytes,
    inflated_bytes: u64,
}

impl JoinedMessage {
    /// Returns the original message, decompressing it if necessary.
    ///
    /// # Errors
    /// Fails if the message does not inflate to its announced size.
    pub(crate) async fn decompress(self) -> Result<Bytes, Status> {
        let Self {
            bytes,
            inflated_bytes,
        } = self;
        if inflated_bytes == 0 {
            return Ok(bytes);
        }

        let inflated =
            tokio::task::spawn_blocking(move || inflate(&bytes, inflated_bytes, Vec::new())).await;
        let inflated = inflated.map_err(|e| {
            to_status(
                ErrorCode::Internal,
                &format!("the decompression task failed: {e}"),
            )
        })?;

        match inflated {
            Ok(message) if message.len() as u64 == inflated_bytes => Ok(message.into()),
            _ => Err(to_status(
                ErrorCode::BadRequest,
                &format!("a message does not inflate to {inflated_bytes} bytes"),
            )),
        }
    }
}

pub(crate) fn deflate(message: &[u8]) -> io::Result<Vec<u8>> {
    let mut deflated = Vec::new();
    DeflateEncoder::new(message, Compression::fast()).read_to_end(&mut deflated)?;
    Ok(deflated)
}

/// Inflates at most one byte more than the announced size, which is enough to detect an oversized
/// message. `message` is an empty buffer.
pub(crate) fn inflate(deflated: &[u8], bytes: u64, mut message: Vec<u8>) -> io::Result<Vec<u8>> {
    DeflateDecoder::new(deflated)
        .take(bytes + 1)
        .read_to_end(&mut message)?;
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::errors::from_status;

    async fn split_and_join(
        message: &Bytes,
        part_bytes: usize,
        bytes_max: u64,
    ) -> Result<Bytes, ErrorCode> {
        let mut splitter = Splitter::compress(message.clone()).await;
        let mut joiner = Joiner::new(bytes_max);
        let code =
            |status: Status| from_status(&status).map_or(ErrorCode::Internal, |(code, _)| code);
        loop {
            if let Some(joined) = joiner.add(splitter.next_part(part_bytes)).map_err(code)? {
                assert!(joiner.is_between_messages());
                return joined.decompress().await.map_err(code);
            }
        }
    }

    #[tokio::test]
    async fn message_round_trips_through_parts() {
        let repeated = Bytes::from(b"tag ".repeat(DEFLATE_BYTES_MIN));
        for message in [Bytes::from_static(b"small"), repeated.clone()] {
            assert_eq!(
                split_and_join(&message, 1_000, repeated.len() as u64).await,
                Ok(message)
            );
        }
        assert_eq!(
            split_and_join(&repeated, 1_000, repeated.len() as u64 - 1).await,
            Err(ErrorCode::TooLarge)
        );
    }

    #[tokio::test]
    async fn inconsistent_parts_are_rejected() {
        let part = |data: &'static [u8], left_bytes, inflated_bytes| v1::Part {
            data: data.into(),
            left_bytes,
            inflated_bytes,
        };
        let refused = |joiner: &mut Joiner, part| {
            joiner
                .add(part)
                .err()
                .and_then(|status| from_status(&status))
                .map(|(code, _)| code)
        };
        let mut joiner = Joiner::new(100);
        assert_eq!(
            refused(&mut joiner, part(b"", 0, 0)),
            Some(ErrorCode::BadRequest),
            "empty parts could continue indefinitely"
        );
        assert_eq!(
            refused(&mut joiner, part(b"abc", 98, 0)),
            Some(ErrorCode::TooLarge)
        );
        assert_eq!(
            refused(&mut joiner, part(b"abc", u64::MAX, 0)),
            Some(ErrorCode::TooLarge)
        );
        assert_eq!(refused(&mut joiner, part(b"abc", 4, 0)), None);
        assert_eq!(
            refused(&mut joiner, part(b"de", 3, 0)),
            Some(ErrorCode::BadRequest),
            "one byte is missing"
        );
        assert!(
            joiner
                .add(part(b"defg", 0, 9))
                .expect("it fits")
                .expect("the last part")
                .decompress()
                .await
                .is_err(),
            "the data is not deflated"
        );
        let bomb = deflate(&[0; 10_000]).expect("deflated");
        let joined = joiner
            .add(v1::Part {
                data: bomb.into(),
                left_bytes: 0,
                inflated_bytes: 90,
            })
            .expect("the announced size is within the limit")
            .expect("the last part");
        assert!(joined.decompress().await.is_err());
    }
}
