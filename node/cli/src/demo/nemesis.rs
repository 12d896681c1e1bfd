//! The demo's nemesis (fault injector). While it is on, it takes down one node at a time and brings
//! it back. It does no I/O: it receives the time, a seed and the state of the nodes, and returns
//! the action to perform.
//!
//! ```text
//!   off <--toggle--> waiting --about 15 s, all nodes up--> one node killed or frozen --about 6 s--> waiting
//!     \__________________/ \__ kill requested --all nodes up--> that node is killed --about 6 s--> off or waiting, as before
//! ```
//!
//! It injects a fault only if every node is up and responding, and only if a quorum remains
//! afterwards.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::ops::Range;
use std::time::{Duration, Instant};

/// The number of seconds between two faults. A takeover takes two seconds and the node needs
/// another two to return. The user should then see the cluster settle before the next fault.
const FAULT_INTERVAL_S: Range<f64> = 12.0..18.0;
/// The number of seconds that a node stays down. It is three times the duration of a takeover.
const DOWNTIME_S: Range<f64> = 5.0..7.0;

/// An action on a node, which is identified by its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NemesisAction {
    /// Kill the process, like a power failure.
    Kill(usize),
    /// Suspend the process.
    Freeze(usize),
    /// Restart or resume the process.
    Recover(usize),
}

#[derive(Debug)]
pub(super) struct Nemesis {
    state: State,
    rng: StdRng,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Off,
    Waiting {
        until: Instant,
    },
    NodeDown {
        node: usize,
        until: Instant,
        stays_enabled: bool,
    },
}

impl Nemesis {
    /// Creates a nemesis that is off. The same seed gives the same choices.
    pub(super) fn new(seed: u64) -> Self {
        Self {
            state: State::Off,
            rng: StdRng::seed_from_u64(seed),
        }
    }

    pub(super) fn is_on(&self) -> bool {
        matches!(
            self.state,
            State::Waiting { .. }
                | State::NodeDown {
                    stays_enabled: true,
                    ..
                }
        )
    }

    /// Turns the nemesis on or off. Turning it off revives the node that it took down.
    pub(super) fn toggle(&mut self, now: Instant) -> Option<NemesisAction> {
        match std::mem::replace(&mut self.state, State::Off) {
            State::Off => {
                self.schedule_next_fault(now);
                None
            }
            State::Waiting { .. } => None,
            State::NodeDown {
                node,
                until,
                stays_enabled: false,
            } => {
                self.state = State::NodeDown {
                    node,
                    until,
                    stays_enabled: true,
                };
                None
            }
            State::NodeDown { node, .. } => Some(NemesisAction::Recover(node)),
        }
    }

    /// Kills the given node if a quorum remains without it. The node is revived as after any other
    /// fault. `up` is as for [`Nemesis::tick`].
    pub(super) fn kill(&mut self, now: Instant, node: usize, up: &[bool]) -> Option<NemesisAction> {
        let is_one_down = matches!(self.state, State::NodeDown { .. });
        if is_one_down || !can_lose_one(up) {
            return None;
        }
        self.mark_down(now, node);
        Some(NemesisAction::Kill(node))
    }

    /// Returns the action that is due, if any. `up` has one flag per node, which is true if the
    /// node is running and responding.
    pub(super) fn tick(&mut self, now: Instant, up: &[bool]) -> Option<NemesisAction> {
        match self.state {
            State::Waiting { until } if now >= until => self.inject_fault(now, up),
            State::NodeDown {
                node,
                until,
                stays_enabled,
            } if now >= until => {
                self.state = State::Off;
                if stays_enabled {
                    self.schedule_next_fault(now);
                }
                Some(NemesisAction::Recover(node))
            }
            _ => None,
        }
    }

    fn inject_fault(&mut self, now: Instant, up: &[bool]) -> Option<NemesisAction> {
        if !can_lose_one(up) {
            return None;
        }

        let node = self.rng.random_range(0..up.len());
        self.mark_down(now, node);
        Some(if self.rng.random() {
            NemesisAction::Kill(node)
        } else {
            NemesisAction::Freeze(node)
        })
    }

    fn mark_down(&mut self, now: Instant, node: usize) {
        let downtime = Duration::from_secs_f64(self.rng.random_range(DOWNTIME_S));
        self.state = State::NodeDown {
            node,
            until: now + downtime,
            stays_enabled: self.is_on(),
        };
    }

    fn schedule_next_fault(&mut self, now: Instant) {
        let pause = self.rng.random_range(FAULT_INTERVAL_S) - DOWNTIME_S.end;
        self.state = State::Waiting {
            until: now + Duration::from_secs_f64(pause),
        };
    }
}

/// Checks whether all nodes are up and a quorum remains without any one of them.
pub(super) fn can_lose_one(up: &[bool]) -> bool {
    let majority = up.len() / 2 + 1;
    up.iter().all(|is_up| *is_up) && up.len() > majority
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates ten minutes with nodes that react immediately. Returns the actions with their
    /// times in seconds.
    fn simulate(seed: u64, nodes: usize) -> Vec<(f64, NemesisAction)> {
        let start = Instant::now();
        let mut nemesis = Nemesis::new(seed);
        let mut up = vec![true; nodes];
        let mut actions = vec![];
        assert_eq!(nemesis.toggle(start), None);
        for tick in 0..1_200 {
            let now = start + Duration::from_millis(500) * tick;
            let Some(action) = nemesis.tick(now, &up) else {
                continue;
            };
            match action {
                NemesisAction::Kill(node) | NemesisAction::Freeze(node) => up[node] = false,
                NemesisAction::Recover(node) => up[node] = true,
            }
            let left = up.iter().filter(|is_up| **is_up).count();
            assert!(left > nodes / 2, "seed {seed}: {left} of {nodes} are left");
            actions.push(((now - start).as_secs_f64(), action));
        }
        actions
    }

    #[test]
    fn kills_and_freezes_one_node_at_a_time_and_revives_it() {
        for seed in 0..20 {
            let actions = simulate(seed, 3);
            assert!(
                actions.len() >= 60,
                "seed {seed}: {} actions in ten minutes",
                actions.len()
            );
            for pair in actions.as_chunks::<2>().0 {
                let [
                    (faulted, NemesisAction::Kill(node) | NemesisAction::Freeze(node)),
                    (recovered, NemesisAction::Recover(recovered_node)),
                ] = pair
                else {
                    panic!("seed {seed}: {pair:?}")
                };
                assert_eq!(node, recovered_node, "seed {seed}");
                assert!(
                    (4.5..8.0).contains(&(recovered - faulted)),
                    "seed {seed}: down for {} s",
                    recovered - faulted
                );
            }
            let fault_times: Vec<f64> = actions.iter().step_by(2).map(|(at, _)| *at).collect();
            assert!(
                fault_times.windows(2).all(|pair| pair[1] - pair[0] > 8.0),
                "seed {seed}: a fault came too soon after the previous one"
            );
            for node in 0..3 {
                assert!(
                    actions
                        .iter()
                        .any(|(_, action)| *action == NemesisAction::Kill(node)),
                    "seed {seed}: never killed {node}"
                );
                assert!(
                    actions
                        .iter()
                        .any(|(_, action)| *action == NemesisAction::Freeze(node)),
                    "seed {seed}: never froze {node}"
                );
            }
        }
    }

    #[test]
    fn never_breaks_the_quorum() {
        assert!(
            simulate(1, 1).is_empty() && simulate(1, 2).is_empty(),
            "one or two nodes cannot lose any"
        );
        let mut nemesis = Nemesis::new(1);
        let now = Instant::now();
        nemesis.toggle(now);
        let later = now + Duration::from_secs(600);
        assert_eq!(
            nemesis.tick(later, &[true, false, true]),
            None,
            "another node is already down"
        );
        assert!(nemesis.tick(later, &[true, true, true]).is_some());
    }

    #[test]
    fn requested_node_is_killed_and_revived() {
        for is_on in [false, true] {
            let mut nemesis = Nemesis::new(1);
            let now = Instant::now();
            if is_on {
                nemesis.toggle(now);
            }
            assert_eq!(
                nemesis.kill(now, 2, &[true, false, true]),
                None,
                "another node is already down"
            );
            assert_eq!(
                nemesis.kill(now, 2, &[true; 2]),
                None,
                "one of two nodes is not a quorum"
            );
            assert_eq!(
                nemesis.kill(now, 2, &[true; 3]),
                Some(NemesisAction::Kill(2))
            );
            assert_eq!(nemesis.kill(now, 1, &[true; 3]), None, "one at a time");
            assert_eq!(
                nemesis.tick(now + Duration::from_secs(4), &[true, true, false]),
                None
            );
            assert_eq!(
                nemesis.tick(now + Duration::from_secs(8), &[true, true, false]),
                Some(NemesisAction::Recover(2))
            );
            assert_eq!(nemesis.is_on(), is_on, "as before");
            assert_eq!(
                nemesis
                    .tick(now + Duration::from_secs(600), &[true; 3])
                    .is_some(),
                is_on
            );
        }
    }

    #[test]
    fn turning_off_revives_the_downed_node() {
        let mut nemesis = Nemesis::new(1);
        let now = Instant::now();
        nemesis.toggle(now);
        let later = now + Duration::from_secs(60);
        let Some(NemesisAction::Kill(node) | NemesisAction::Freeze(node)) =
            nemesis.tick(later, &[true; 3])
        else {
            panic!("expected a fault")
        };
        assert_eq!(nemesis.toggle(later), Some(NemesisAction::Recover(node)));
        assert!(!nemesis.is_on());
        assert_eq!(
            nemesis.tick(later + Duration::from_secs(600), &[true; 3]),
            None
        );
    }
}
