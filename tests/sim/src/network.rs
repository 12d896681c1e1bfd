//! The simulated network between nodes: link cuts, message delays and message loss.
//!
//! Faults overlap, so each link counts its cuts. It works again when all of them are repaired.

use crate::rng::SimRng;
use std::time::Duration;

/// The links between nodes, indexed by sender and receiver.
#[derive(Clone, Debug)]
pub struct Network {
    cuts: Vec<Vec<u8>>,
    /// The number of active lossy-network faults. While it is not zero, far more messages are lost
    /// or delayed.
    pub loss_faults: u8,
}

impl Network {
    /// Creates a fully connected network of `nodes` nodes.
    pub fn new(nodes: usize) -> Self {
        Self {
            cuts: vec![vec![0; nodes]; nodes],
            loss_faults: 0,
        }
    }

    /// Adds or removes one cut of a link, in one direction.
    pub fn cut(&mut self, from: usize, to: usize, is_cut: bool) {
        let cuts = &mut self.cuts[from][to];
        *cuts = if is_cut {
            cuts.saturating_add(1)
        } else {
            cuts.saturating_sub(1)
        };
    }

    /// Returns whether messages pass from one node to another. A node can always reach itself.
    pub fn passes(&self, from: usize, to: usize) -> bool {
        from == to || self.cuts[from][to] == 0
    }

    /// Returns whether messages pass in both directions.
    pub fn linked(&self, a: usize, b: usize) -> bool {
        self.passes(a, b) && self.passes(b, a)
    }

    /// Returns a random delay for a message, or `None` if it is lost. Most messages take up to
    /// 3 ms. During random faults, at least one in twenty is delayed further, sometimes beyond the
    /// sender's timeout.
    pub fn delay(
        &self,
        from: usize,
        to: usize,
        is_stable: bool,
        rng: &mut SimRng,
    ) -> Option<Duration> {
        if !self.passes(from, to) {
            return None;
        }
        if from == to {
            return Some(rng.us(10, 200));
        }
        let (lost, slow) = match (is_stable, self.loss_faults) {
            (true, _) => (0, 10),
            (false, 0) => (30, 50),
            (false, _) => (400, 300),
        };
        if rng.permille(lost) {
            return None;
        }
        Some(match rng.permille(slow) {
            false => rng.us(100, 3_000),
            true if is_stable => rng.ms(5, 50),
            true => rng.ms(20, 3_000),
        })
    }
}
