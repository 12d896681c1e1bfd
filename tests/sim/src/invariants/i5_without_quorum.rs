//! I5: without a quorum, a node stops writing within one lease. Every write starts within one lease
//! of the time at which the node sent a committed request to open or renew its session.
//!
//! Rationale: the lease is measured from sending, and only a quorum can confirm it. On the slowest
//! clock, a lease lasts `lease / (1 - rho)` of true time. Its last writes start `T_io` before its
//! end, and take effect within one stall plus `T_io`.

use super::{Invariant, ensure};
use crate::clock::SimTime;
use crate::observation::Observation;
use crate::world::World;
use labkeeper_machine::LogCommand;
use std::collections::BTreeMap;
use std::time::Duration;

/// Tolerance for rounding: clocks count whole nanoseconds, but the slowest clock is computed in
/// floating point.
const ROUNDING: Duration = Duration::from_micros(1);

#[derive(Default)]
pub(super) struct WithoutQuorum {
    /// For each node, the time at which it sent its newest committed request to open or renew a
    /// session.
    confirmed: BTreeMap<usize, SimTime>,
}

impl Invariant for WithoutQuorum {
    fn name(&self) -> &'static str {
        "i5_without_quorum"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        match observation {
            Observation::Committed => {
                let Some(entry) = world.log.newest() else {
                    return Ok(());
                };
                let extends_lease = matches!(
                    *entry.proposed,
                    LogCommand::OpenSession { .. } | LogCommand::RenewSession { .. }
                );
                if extends_lease && entry.applied.reply.is_ok() {
                    let newest = self.confirmed.entry(entry.from).or_default();
                    *newest = entry.sent.max(*newest);
                }
                Ok(())
            }
            Observation::Wrote(write) => {
                let config = &world.env.config;
                let sent = self.confirmed.get(&write.node).copied().unwrap_or_default();
                let latest_start = sent
                    .after(config.on_slowest_clock(config.terms.lease - config.t_io))
                    .after(ROUNDING);
                let latest_effect = latest_start.after(config.stall).after(config.t_io);
                // A fenced device is also exposed to longer stalls, so only the time of the lease
                // check matters for it.
                let has_fence = world.plant.devices[write.device].has_fence;
                let is_in_time = write.checked <= latest_start
                    && (has_fence || write.effective <= latest_effect);
                ensure(is_in_time, || {
                    format!(
                        "n{} sent its newest confirmed renewal at {sent}, so {write:?} is too late",
                        write.node
                    )
                })
            }
            _ => Ok(()),
        }
    }
}
