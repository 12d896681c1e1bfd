//! Adapts the size of history transfers to a link's bandwidth, so that they do not delay Raft
//! heartbeats (A19).
//!
//! The link's round trip is not part of a piece's transfer time. It is measured while this node's
//! transfers pause together, because a queue that they have built must not count as distance.

use labkeeper_host::clock;
use labkeeper_proto::v1;
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;

/// The initial and minimum piece size. It takes 65 ms at 1 Mbit/s.
const PIECE_BYTES_MIN: u32 = 8 * 1024;
/// The maximum piece size. With the pause of 50 ms between the pieces of a file, that is 20 MB/s.
const PIECE_BYTES_MAX: u32 = 1024 * 1024;
/// If a piece takes longer than this, the size is halved. If it takes less than a quarter of this,
/// the size may double. Heartbeats are sent every 60 ms, and 200 ms without one triggers an
/// election.
const PIECE_TIME_MAX: Duration = Duration::from_millis(60);
/// The round trip is measured at most once in each such period of the boot clock. That costs a
/// distant node 3 % of its transfer time.
const PERIOD_NS: u64 = 10_000_000_000;
/// The pause at the start of a period, and the longest round trip that counts. A longer queue would
/// already cause elections.
const PAUSE: Duration = Duration::from_millis(200);

/// The size of the pieces that are requested from one node.
pub(super) struct PieceSize {
    pub(super) bytes: u32,
    round_trip: Duration,
    /// The period in which the round trip was measured.
    measured_in: Option<u64>,
    /// Whether the last piece was full, and too slow for a nearby node.
    may_be_distant: bool,
}

impl Default for PieceSize {
    fn default() -> Self {
        Self {
            bytes: PIECE_BYTES_MIN,
            round_trip: Duration::ZERO,
            measured_in: None,
            may_be_distant: false,
        }
    }
}

impl PieceSize {
    /// Adapts the size to the last piece, which arrived `took` after its request.
    pub(super) fn adapt(&mut self, received_bytes: usize, took: Duration) {
        self.may_be_distant =
            received_bytes >= self.bytes as usize / 2 && took >= PIECE_TIME_MAX / 4;
        self.round_trip = self.round_trip.min(took);
        self.bytes = next_piece_size(
            self.bytes,
            received_bytes,
            took.saturating_sub(self.round_trip),
        );
    }

    /// Measures the round trip if it matters and is outdated. The faster of two requests counts.
    pub(super) async fn measure_if_due(&mut self, client: &mut PeerServiceClient<Channel>) {
        let now_ns = clock::boot().0;
        let period = Some(now_ns / PERIOD_NS);
        if !self.may_be_distant || self.measured_in == period {
            return;
        }

        sleep(PAUSE.saturating_sub(Duration::from_nanos(now_ns % PERIOD_NS))).await;
        let times = [ping(client).await, ping(client).await];
        self.round_trip = times.into_iter().flatten().min().unwrap_or_default();
        self.measured_in = period;
    }
}

async fn ping(client: &mut PeerServiceClient<Channel>) -> Option<Duration> {
    let sent_at = Instant::now();
    timeout(PAUSE, client.get_node_state(v1::GetNodeStateRequest {}))
        .await
        .ok()?
        .ok()?;
    Some(sent_at.elapsed())
}

/// Returns the size of the next piece, based on the size and transfer time of the last one.
fn next_piece_size(requested_bytes: u32, received_bytes: usize, took: Duration) -> u32 {
    let was_full = received_bytes >= requested_bytes as usize / 2;
    match took {
        took if took > PIECE_TIME_MAX => (requested_bytes / 2).max(PIECE_BYTES_MIN),
        took if was_full && took < PIECE_TIME_MAX / 4 => (requested_bytes * 2).min(PIECE_BYTES_MAX),
        _ => requested_bytes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn piece_size_adapts_to_the_link_speed() {
        let mut bytes = PIECE_BYTES_MIN;
        // 1 Gbit/s, then 10 Mbit/s.
        for (bytes_per_ms, expected) in [(125_000, PIECE_BYTES_MAX), (1_250, 65_536)] {
            for _ in 0..20 {
                bytes = next_piece_size(
                    bytes,
                    bytes as usize,
                    Duration::from_millis(u64::from(bytes) / bytes_per_ms),
                );
            }
            assert!(
                bytes <= expected && bytes >= expected / 2,
                "{bytes} at {bytes_per_ms} bytes/ms"
            );
        }
        assert_eq!(
            next_piece_size(PIECE_BYTES_MIN, 100, Duration::ZERO),
            PIECE_BYTES_MIN,
            "a piece that was not full does not increase the size"
        );
    }

    #[test]
    fn distance_does_not_limit_the_size_but_bandwidth_does() {
        let round_trip = Duration::from_millis(50);
        // 1 Gbit/s, and 2 Mbit/s.
        for (bytes_per_ms, expected) in [(125_000, PIECE_BYTES_MAX), (250, PIECE_BYTES_MIN)] {
            let mut size = PieceSize {
                round_trip,
                ..PieceSize::default()
            };
            for _ in 0..20 {
                let bytes = size.bytes;
                size.adapt(
                    bytes as usize,
                    round_trip + Duration::from_millis(u64::from(bytes) / bytes_per_ms),
                );
            }
            assert_eq!(size.bytes, expected);
        }
    }
}
