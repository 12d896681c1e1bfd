//! Detects that this node's own network link flaps.
//!
//! If the leader's link is down for less than an election timeout, it stays the leader, but TCP's
//! retransmission delays then grow to seconds. Only the affected node sees all of its peers
//! interrupted at once. Each of the other nodes sees just one peer interrupted.

use super::{LINGER, PeerMap};
use std::collections::VecDeque;
use std::time::Duration;

/// A response that takes this much longer than usual has probably lost a packet. The value is
/// Linux's shortest retransmission timeout.
pub const RESPONSE_DELAY_MAX: Duration = Duration::from_millis(200);
/// This many interruptions within [`LINGER`] count as flapping. One or two can be caused by a brief
/// overload, or by a fault that has been repaired.
const INTERRUPTIONS: usize = 3;

/// The recent interruptions of this node's link.
#[derive(Clone, Debug, Default)]
pub struct OwnLink {
    is_down: bool,
    /// For how many checks each of the latest interruptions has been known, oldest first.
    ages: VecDeque<u32>,
    /// For how many more checks the link counts as flapping.
    flapping: u32,
}

impl OwnLink {
    /// Records one round of status requests. For each peer that has responded in the last ten
    /// seconds, `late` holds whether its response was late or missing. With only one such peer,
    /// either end of the link could be at fault. `lost_packets` is whether this host has
    /// retransmitted anything meanwhile. Late responses without a lost packet come from an
    /// overloaded host, not from the link.
    pub fn record_round(&mut self, late: &[bool], lost_packets: bool) {
        let is_down = late.len() > 1 && late.iter().all(|late| *late);
        if is_down && !self.is_down && lost_packets {
            self.ages.push_back(0);
            if self.ages.len() >= INTERRUPTIONS {
                self.ages.pop_front();
                self.flapping = LINGER;
            }
        }
        self.is_down = is_down && (self.is_down || lost_packets);

        // TCP's growing delays join interruptions, so a link that keeps flapping can show fewer of
        // them. Its node must not get its segments back.
        if self.is_down && self.flapping > 0 {
            self.flapping = LINGER;
        }
    }

    /// Forgets the recent interruptions if this node, or all of its peers, lack processor time.
    /// That explains the late responses, and TCP also retransmits when an acknowledgement is late.
    pub fn excuse_starvation(&mut self, is_starved: bool, peers: &PeerMap) {
        let are_peers_starved =
            !peers.is_empty() && peers.values().all(|peer| peer.health.is_starved);

        if is_starved || are_peers_starved {
            self.ages.clear();
        }
    }

    /// Makes one check, and returns whether the link flaps.
    pub fn check(&mut self) -> bool {
        for age in &mut self.ages {
            *age += 1;
        }
        self.ages.retain(|age| *age < LINGER);

        self.flapping = self.flapping.saturating_sub(1);
        self.flapping > 0
    }
}
