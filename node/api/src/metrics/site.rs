//! Metrics from the replicated state: alarms, notifications and takeovers.

use super::{Counters, Gauges};
use crate::{alarms, wire};
use labkeeper_machine::Machine;
use labkeeper_model::{LogIndex, NodeId, Timestamp};
use labkeeper_proto::v1;
use prometheus_client::registry::Registry;

/// Counts the segments assigned to this node. The state keeps only the site's last 200 takeovers,
/// so each scrape adds the new ones.
#[derive(Default)]
pub(super) struct Takeovers {
    counted: LogIndex,
    by_cause: Counters,
}

impl Takeovers {
    pub(super) fn register(
        &mut self,
        registry: &mut Registry,
        machine: &Machine,
        me: Option<NodeId>,
        started: Timestamp,
    ) {
        let count = |cause: v1::GrantCause, increment| {
            let label = cause
                .as_str_name()
                .trim_start_matches("GRANT_CAUSE_")
                .to_lowercase();
            self.by_cause
                .get_or_create(&vec![("cause", label)])
                .inc_by(increment);
        };

        // Start every series at 0, because Prometheus sees no increase in a series that starts
        // at 1.
        (1..)
            .map_while(|number| v1::GrantCause::try_from(number).ok())
            .for_each(|cause| count(cause, 0));

        for grant in machine
            .takeovers()
            .filter(|grant| grant.log_index > self.counted)
        {
            count(
                wire::cause(grant.cause),
                u64::from(Some(grant.to) == me && grant.assigned >= started),
            );
        }
        self.counted = machine.applied();

        registry.register(
            "takeovers",
            "Segments assigned to this node",
            self.by_cause.clone(),
        );
    }
}

pub(super) fn register(registry: &mut Registry, machine: &Machine) {
    let by_state = Gauges::default();
    for alarm in alarms::statuses(machine, false)
        .into_iter()
        .filter(|alarm| alarm.state != "normal")
    {
        by_state
            .get_or_create(&vec![("state", alarm.state), ("priority", alarm.priority)])
            .inc();
    }
    registry.register("alarms", "Alarms of the site that are not normal", by_state);

    let failed = Counters::default();
    for (route, record) in machine.route_stats() {
        failed
            .get_or_create(&vec![("route", route.to_string())])
            .inc_by(record.given_up);
    }

    registry.register(
        "notices_failed",
        "Alarm notifications that could not be delivered",
        failed,
    );
}
