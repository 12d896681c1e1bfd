//! In a scenario with a field outage, a segment moves to a node that reaches its devices, and then
//! stays. Reports stop, and `no-failover` is raised exactly if the standbys are known to have no
//! path.
//!
//! Rationale: a segment that moved at every doubt would soon find its devices, but each move
//! interrupts control.

use super::{Invariant, ensure};
use crate::clock::SimTime;
use crate::observation::Observation;
use crate::scenario::{FIELD_SEGMENT, Scenario};
use crate::world::World;
use labkeeper_machine::{FeatureLevel, LogCommand};
use labkeeper_model::{AlarmId, LogIndex, Name};
use std::time::Duration;

/// The longest pause in control. It is an interlock's default `max_age`, less one poll and the
/// second by which a relayed value can lag.
const PAUSE_MAX: Duration = Duration::from_millis(3_500);
/// The time before the repair in which no reach is reported. It covers four routine checks.
const QUIET: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(super) struct FieldPaths {
    /// The applied index at the start of the outage.
    since: LogIndex,
    /// The end of the outage, until the state at that time has been checked.
    until: Option<SimTime>,
    last_write: SimTime,
}

impl Invariant for FieldPaths {
    fn name(&self) -> &'static str {
        "field_paths"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        let Some(scenario) = world
            .env
            .config
            .scenario
            .filter(|scenario| scenario.field_outage().is_some())
        else {
            return Ok(());
        };
        let now = world.env.now;
        match observation {
            Observation::FieldOutage { until } => {
                self.since = world.log.reference().applied();
                self.until = Some(*until);
            }
            Observation::Wrote(write)
                if world.plant.devices[write.device].segment == FIELD_SEGMENT =>
            {
                self.last_write = now
            }
            Observation::Committed if self.until.is_some_and(|until| now.after(QUIET) >= until) => {
                if self
                    .until
                    .is_some_and(|until| now.after(Duration::from_secs(1)) >= until)
                {
                    self.until = None;
                }
                self.check_late_in_outage(scenario, world)?;
            }
            Observation::End => self.check_after_repair(scenario, world)?,
            _ => {}
        }
        let keeps_control = self.since > 0
            && matches!(
                scenario,
                Scenario::OwnerPathLost | Scenario::StandbyPathsLost
            );
        ensure(
            !keeps_control || now.since(self.last_write) <= PAUSE_MAX,
            || format!("no write since {}", self.last_write),
        )
    }
}

impl FieldPaths {
    fn check_late_in_outage(&self, scenario: Scenario, world: &World) -> Result<(), String> {
        let config = &world.env.config;
        let is_report = world
            .log
            .newest()
            .is_some_and(|entry| matches!(*entry.command, LogCommand::ReportReach { .. }));
        ensure(!is_report, || "reach is still being reported".to_owned())?;
        let has_level = config.level >= FeatureLevel::Four;
        let expected = match scenario {
            Scenario::OwnerPathLost => (false, false),
            Scenario::StandbyPathsLost => (true, has_level && config.has_addresses(FIELD_SEGMENT)),
            Scenario::DrainWithoutPath => (has_level, has_level),
            _ => (true, false),
        };
        let found = (is_at_home(world), is_alarmed(world));
        ensure(found == expected, || {
            format!("(at home, alarmed) is {found:?} instead of {expected:?}")
        })
    }

    fn check_after_repair(&self, scenario: Scenario, world: &World) -> Result<(), String> {
        let has_addresses = world.env.config.has_addresses(FIELD_SEGMENT);
        let takeovers = world.log.reference().takeovers();
        let moves = takeovers
            .filter(|record| {
                record.segment == world.plant.segments[FIELD_SEGMENT]
                    && record.log_index > self.since
            })
            .count();
        let expected = match (scenario, has_addresses) {
            (Scenario::OwnerPathLost, true) => 2..=2,
            (Scenario::OwnerPathLost, false) => 1..=1,
            (Scenario::DrainWithoutPath, _) | (Scenario::DevicesOff, false) => {
                1..=world.nodes.len()
            }
            _ => 0..=0,
        };
        ensure(expected.contains(&moves), || {
            format!("the segment has moved {moves} times instead of {expected:?}")
        })?;
        ensure(world.env.now.since(self.last_write) <= PAUSE_MAX, || {
            "the segment is not controlled after the repair".to_owned()
        })?;
        let is_repair_invisible = scenario == Scenario::DrainWithoutPath && !has_addresses;
        ensure(is_repair_invisible || !is_alarmed(world), || {
            "no-failover is active after the repair".to_owned()
        })
    }
}

fn is_at_home(world: &World) -> bool {
    world
        .log
        .reference()
        .ownership(&world.plant.segments[FIELD_SEGMENT])
        .owner
        == Some(world.plant.nodes[FIELD_SEGMENT])
}

fn is_alarmed(world: &World) -> bool {
    let [kind, segment] = ["no-failover", world.plant.segments[FIELD_SEGMENT].as_str()]
        .map(|text| Name::new(text).expect("a valid name"));
    world
        .log
        .reference()
        .alarm(&AlarmId::system(&kind, &segment))
        .is_some_and(|alarm| alarm.reported().active.is_some())
}
