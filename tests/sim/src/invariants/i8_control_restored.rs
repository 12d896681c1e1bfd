//! I8: after the faults end, every device is controlled again within the leader's wait plus two
//! elections, and stays controlled.
//!
//! Rationale: a lease would trivially prevent two owners if no node ever owned anything. The bound
//! is that of the protocol plus the overhead of a node. A newly started process waits `T_io`,
//! opening a session may take two attempts, and a device must be connected, claimed and read. The
//! owner writes to each device about ten times a second, so the writes show whether a device is
//! controlled.

use super::{Invariant, ensure};
use crate::clock::SimTime;
use crate::observation::Observation;
use crate::world::World;
use std::time::Duration;

/// The overhead of a node: two attempts to open a session (2 s and a pause), one connection retry,
/// and the first readings.
const NODE_OVERHEAD: Duration = Duration::from_millis(3_500);
/// The longest allowed pause between two writes to a device in the stable phase. It covers a
/// planned segment move, which waits for writes in flight and then reconnects.
const PAUSE_MAX: Duration = Duration::from_millis(1_500);

#[derive(Default)]
pub(super) struct ControlRestored {
    /// When each device was last written.
    last_write: Vec<SimTime>,
    faults_ended: Option<SimTime>,
}

impl Invariant for ControlRestored {
    fn name(&self) -> &'static str {
        "i8_control_restored"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        match observation {
            Observation::FaultsEnded => {
                self.faults_ended = Some(world.env.now);
                self.last_write = vec![world.env.now; world.plant.devices.len()];
                Ok(())
            }
            Observation::Wrote(write) => self.check(write.device, world),
            Observation::End => {
                (0..self.last_write.len()).try_for_each(|device| self.check(device, world))
            }
            _ => Ok(()),
        }
    }
}

impl ControlRestored {
    fn check(&mut self, device: usize, world: &World) -> Result<(), String> {
        let Some(faults_ended) = self.faults_ended else {
            return Ok(());
        };
        let controlled_from = faults_ended
            .after(world.env.config.takeover_max())
            .after(NODE_OVERHEAD);
        let now = world.env.now;
        let last = std::mem::replace(&mut self.last_write[device], now);
        let deadline = if last < controlled_from {
            controlled_from.after(PAUSE_MAX)
        } else {
            last.after(PAUSE_MAX)
        };
        ensure(now <= deadline, || {
            format!(
                "d{device} was written at {last} and then not until {now}; the faults ended at {faults_ended}"
            )
        })
    }
}
