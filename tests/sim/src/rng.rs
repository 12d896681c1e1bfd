//! The seeded random number generator of the simulation.

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt as _, SeedableRng as _};
use std::time::Duration;

/// A seeded random number generator. It uses a named algorithm, so that a seed gives the same
/// numbers with another version of the library.
#[derive(Clone, Debug)]
pub struct SimRng(Xoshiro256PlusPlus);

impl SimRng {
    pub fn new(seed: u64) -> Self {
        Self(Xoshiro256PlusPlus::seed_from_u64(seed))
    }

    /// Returns a number below `n`, which must not be zero.
    pub fn below(&mut self, n: usize) -> usize {
        self.0.random_range(0..n)
    }

    /// Returns a number between `from` and `to`, inclusive.
    pub fn number(&mut self, from: i64, to: i64) -> i64 {
        self.0.random_range(from..=to)
    }

    /// Returns a duration between `from` and `to` microseconds.
    pub fn us(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_nanos(self.0.random_range(from * 1_000..=to * 1_000))
    }

    /// Returns a duration between `from` and `to` milliseconds.
    pub fn ms(&mut self, from: u64, to: u64) -> Duration {
        self.us(from * 1_000, to * 1_000)
    }

    /// Returns true with a probability of `per_thousand` in 1,000.
    pub fn permille(&mut self, per_thousand: u32) -> bool {
        self.0.random_range(0..1_000) < per_thousand
    }

    /// Returns a random element of `from`, which must not be empty.
    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.below(from.len())]
    }
}
