//! While one node is half alive, the healthy majority controls every segment that it can reach, and
//! an uncontrolled segment raises an alarm.
//!
//! - From 10 s after the fault began until it ends, every such device is written without a pause,
//!   and commands are carried out.
//! - Whenever a segment has not been written for 5 s, `system/not-controlled/SEGMENT` is active. If
//!   the only node that reaches the segment is the faulty one, the alarm's text names the fault.
//!
//! The bounds are those of the default timing, so runs with a longer lease are not checked. The
//! alarm exists from feature level 3 on.

use super::{Invariant, ensure};
use crate::clock::SimTime;
use crate::half_alive::{HalfAlive, HalfAliveKind};
use crate::observation::Observation;
use crate::world::World;
use labkeeper_machine::FeatureLevel;
use labkeeper_model::site::TagSpec;
use labkeeper_model::{AlarmId, CommandId, CommandState, LeaseTerms};
use std::collections::BTreeMap;
use std::time::Duration;

const CONTROLLED_WITHIN: Duration = Duration::from_secs(10);
/// The longest allowed pause between two writes. It covers a planned segment move, which waits for
/// writes in flight and then reconnects.
const PAUSE_MAX: Duration = Duration::from_millis(1_500);
/// The time within which an uncontrolled segment must raise its alarm. It is the threshold of 5 s,
/// plus 1 s for the interval between checks and the commit of the report.
const ALARM_WITHIN: Duration = Duration::from_secs(6);
/// The longest allowed time from a command's commit to its outcome. It covers a planned segment
/// move, a reading, the write and its report.
const COMMAND_WITHIN: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Liveness {
    /// The lasting fault, and the time from which control is required.
    fault: Option<(HalfAlive, SimTime)>,
    /// When each device was last written.
    written: Vec<SimTime>,
    has_acknowledged: bool,
    /// When each waiting command was last seen with its tag held. Such a command waits for the
    /// operator, by design.
    held: BTreeMap<CommandId, SimTime>,
}

impl Invariant for Liveness {
    fn name(&self) -> &'static str {
        "liveness"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        let now = world.env.now;
        if let Observation::LastingFault(fault) = observation
            && world.env.config.terms.lease == LeaseTerms::default().lease
        {
            self.fault = Some((*fault, now.after(CONTROLLED_WITHIN)));
            self.written = vec![now; world.plant.devices.len()];
        }
        let Some((fault, required_from)) = self.fault else {
            return Ok(());
        };
        let result = match observation {
            Observation::Wrote(write) => {
                let result = self.check_device(write.device, fault, required_from, world);
                self.written[write.device] = now;
                result
            }
            Observation::Acknowledged { .. } => {
                self.has_acknowledged |= now >= required_from;
                Ok(())
            }
            Observation::Committed => self.check_all(fault, required_from, world),
            Observation::LastingFaultOver => {
                self.fault = None;
                let acknowledged = ensure(self.has_acknowledged, || {
                    "no command was accepted".to_owned()
                });
                self.check_all(fault, required_from, world)
                    .and(acknowledged)
                    .and_then(|()| check_cause(fault, world))
            }
            _ => Ok(()),
        };
        result.map_err(|detail| format!("under {fault:?}: {detail}"))
    }
}

impl Liveness {
    fn check_device(
        &self,
        device: usize,
        fault: HalfAlive,
        required_from: SimTime,
        world: &World,
    ) -> Result<(), String> {
        let last = self.written[device];
        let is_due = world.env.now > last.after(PAUSE_MAX).max(required_from)
            && is_reachable(world.plant.devices[device].segment, fault, world);
        ensure(!is_due, || {
            format!("d{device} has not been written since {last}")
        })
    }

    fn check_all(
        &mut self,
        fault: HalfAlive,
        required_from: SimTime,
        world: &World,
    ) -> Result<(), String> {
        let now = world.env.now;
        (0..self.written.len())
            .try_for_each(|device| self.check_device(device, fault, required_from, world))?;
        for (index, segment) in world.plant.segments.iter().enumerate() {
            let last = world
                .plant
                .devices_of(index)
                .map(|device| self.written[device])
                .max()
                .unwrap_or(now);
            let needs_alarm =
                world.env.config.level >= FeatureLevel::Three && now.since(last) > ALARM_WITHIN;
            ensure(!needs_alarm || alarm_text(segment, world).is_some(), || {
                format!("{segment} has been uncontrolled since {last} without an alarm")
            })?;
            for command in world
                .log
                .reference()
                .outstanding(segment)
                .filter(|_| is_reachable(index, fault, world))
            {
                if world.log.reference().hold(&command.tag).is_some() {
                    self.held.insert(command.id, now);
                }
                let required_from = self
                    .held
                    .get(&command.id)
                    .map_or(required_from, |held| required_from.max(*held));
                let committed = world
                    .log
                    .since(command.log_index - 1)
                    .next()
                    .map_or(now, |entry| entry.committed);
                // The simulated network can deliver two writes in the wrong order. The newer
                // command is then written, but its verification runs until its timeout, which a new
                // owner starts again.
                let verifying = if command.state() == CommandState::Written {
                    TagSpec::VERIFY_TIMEOUT_DEFAULT
                } else {
                    Duration::ZERO
                };
                ensure(
                    now <= committed
                        .max(required_from)
                        .after(COMMAND_WITHIN + verifying),
                    || {
                        format!(
                            "the command for {} has been waiting since {committed}",
                            command.tag
                        )
                    },
                )?;
            }
        }
        Ok(())
    }
}

/// Returns whether a node of a healthy majority reaches the segment. Each node of a blocked pair
/// forms such a majority with the remaining nodes.
fn is_reachable(segment: usize, fault: HalfAlive, world: &World) -> bool {
    segment != 0
        || !world.env.config.has_exclusive_segment
        || fault.node != 0
        || matches!(fault.kind, HalfAliveKind::Pair(_))
}

fn alarm_text(segment: &str, world: &World) -> Option<String> {
    let alarm = world.log.reference().alarm(&AlarmId::parse(&format!(
        "system/not-controlled/{segment}"
    ))?)?;
    alarm.reported().active.map(|_| alarm.text.to_string())
}

fn check_cause(fault: HalfAlive, world: &World) -> Result<(), String> {
    let cause = match fault.kind {
        HalfAliveKind::Inbound | HalfAliveKind::Outbound => "connection",
        HalfAliveKind::HungDisk => "disk",
        HalfAliveKind::CannotApply => "apply",
        // With these faults, the node stays in control for some or all of the time.
        HalfAliveKind::Pair(_)
        | HalfAliveKind::Flapping(..)
        | HalfAliveKind::SlowDisk(_)
        | HalfAliveKind::NoFiles => return Ok(()),
    };
    let text = alarm_text(&world.plant.segments[0], world);
    let is_required =
        world.env.config.level >= FeatureLevel::Three && !is_reachable(0, fault, world);
    ensure(
        !is_required || text.as_ref().is_some_and(|text| text.contains(cause)),
        || format!("the alarm {text:?} does not name the cause"),
    )
}
