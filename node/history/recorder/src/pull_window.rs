//! Tracks the records from one node that wait for the writer, so that the next request need not
//! wait for the next sync.

use crate::recorder::Recorder;
use bytes::Bytes;
use labkeeper_history::record::Record;
use labkeeper_history::sources::Positions;
use std::collections::VecDeque;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

/// Pulling waits while this many bytes are not on disk. They are about 200,000 samples, which the
/// writer decodes in one round.
const QUEUED_BYTES_MAX: usize = 1024 * 1024;

struct QueuedPiece {
    bytes: usize,
    /// The positions after the piece's records.
    ends: Positions,
    stored: oneshot::Receiver<bool>,
}

/// The pieces that are received but not yet known to be stored, oldest first.
#[derive(Default)]
pub struct PullWindow(VecDeque<QueuedPiece>);

impl PullWindow {
    /// Advances the stored positions past the queued records.
    pub fn advance(&self, mut positions: Positions) -> Positions {
        for (stream, end) in self.0.iter().flat_map(|piece| &piece.ends) {
            if let Some(next) = positions.get_mut(stream) {
                *next = (*next).max(*end);
            }
        }
        positions
    }

    /// Queues a response, which may be empty, and waits while the window is full. Returns `false`
    /// if a piece could not be stored. Pulling then continues from the stored positions.
    pub async fn push(&mut self, recorder: &Recorder, records: Bytes) -> bool {
        if !self.remove_stored().await {
            return false;
        }

        let mut ends = Positions::new();
        let mut rest = &records[..];
        while let Some((stream, number, after)) = Record::peek(rest) {
            ends.insert(stream, number.saturating_add(1));
            rest = after;
        }
        let is_readable = rest.is_empty();

        if !ends.is_empty() {
            self.0.push_back(QueuedPiece {
                bytes: records.len(),
                ends,
                stored: recorder.queue_records(records),
            });
        }

        self.remove_stored().await && is_readable
    }

    async fn remove_stored(&mut self) -> bool {
        loop {
            let is_full = self.0.iter().map(|piece| piece.bytes).sum::<usize>() >= QUEUED_BYTES_MAX;
            let Some(oldest) = self.0.front_mut() else {
                return true;
            };

            let is_stored = match oldest.stored.try_recv() {
                Err(TryRecvError::Empty) if is_full => (&mut oldest.stored).await.unwrap_or(false),
                Err(TryRecvError::Empty) => return true,
                result => result.unwrap_or(false),
            };
            if !is_stored {
                self.0.clear();
                return false;
            }

            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{TestNode, at, record_seconds, stream};
    use labkeeper_disk::simulated::SimulatedDisk;

    #[tokio::test]
    async fn pulls_run_ahead_of_the_disk_and_repeat_after_a_failed_write() {
        let [mut owner, mut copy] =
            [(); 2].map(|()| TestNode::start(&SimulatedDisk::default(), 0).expect("an empty disk"));
        let recording = owner.record(1, 0);
        record_seconds(&mut owner, &recording, 0..5);
        let mut window = PullWindow::default();
        for has_space in [false, true] {
            for number in 0..owner.recorder.positions()[&stream(1)] {
                assert_eq!(
                    window.advance(copy.recorder.positions_in([stream(1)]))[&stream(1)],
                    number
                );
                let (record, _) = owner
                    .recorder
                    .record_fragment(&stream(1), number, 0, u32::MAX)
                    .expect("a record");
                assert!(window.push(&copy.recorder, record).await);
            }
            assert!(
                copy.recorder.positions().is_empty(),
                "no record is visible before it is on disk"
            );
            copy.writer.round(at(6).0, at(6).1, has_space);
            assert_eq!(window.push(&copy.recorder, Bytes::new()).await, has_space);
        }
        assert_eq!(copy.history().0, owner.history().0);
    }
}
