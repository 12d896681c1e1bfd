//! Compares this node's history with the periods in which its segments were controlled.

use crate::history::History;
use labkeeper_history::StreamId;
use labkeeper_history::expected::{Period, missing_parts};
use labkeeper_history::files::Tier;
use labkeeper_machine::Machine;
use labkeeper_proto::v1;
use std::collections::BTreeSet;
use std::io;

impl History {
    /// Returns the retained periods of which this node has no records. Blocks on the disk.
    pub(crate) fn find_missing(&self) -> io::Result<Vec<v1::MissingHistory>> {
        let periods = self.tags.cluster.read(controlled_periods);
        let site = self.tags.cluster.read(|machine| machine.site().clone());
        let recorded: BTreeSet<String> = site
            .tags()
            .filter(|(_, _, tag)| tag.record.is_some())
            .map(|(path, ..)| path.segment().to_owned())
            .collect();

        let placement = self.recorder.placement();
        let stored = self.recorder.stored_days()?;
        let oldest_day = self.recorder.oldest_day(Tier::Samples).unwrap_or(0);

        let mut missing = vec![];
        for period in periods {
            let segment = &period.stream.segment;
            if !recorded.contains(segment) || !placement.local.keeps(segment) {
                continue;
            }

            for part in missing_parts(&period, &stored, oldest_day) {
                missing.push(v1::MissingHistory {
                    segment: part.stream.segment,
                    from_unix_ms: part.from_ms,
                    to_unix_ms: part.to_ms,
                });
            }
        }

        Ok(missing)
    }
}

/// Returns the periods of the current owners, and of the earlier ones that the state remembers.
fn controlled_periods(machine: &Machine) -> Vec<Period> {
    let mut periods = vec![];

    for (segment, ownership) in machine.ownerships() {
        let stream = |epoch| StreamId {
            segment: segment.to_owned(),
            epoch,
        };
        let mut end = ownership.vacancy.map(|vacancy| vacancy.last_renewal);

        if ownership.owner.is_some() {
            periods.push(Period {
                stream: stream(ownership.epoch),
                from_ms: ownership.since.as_millis(),
                to_ms: machine.time().as_millis(),
            });
        }

        // Each takeover knows when the owner before it was last alive.
        for takeover in machine
            .takeovers()
            .rev()
            .filter(|takeover| takeover.segment == segment)
        {
            if let Some(end) = end
                && let Some(report) = takeover.report
                && report.devices > 0
            {
                periods.push(Period {
                    stream: stream(takeover.epoch),
                    from_ms: report.enabled.as_millis(),
                    to_ms: end.as_millis(),
                });
            }
            end = takeover.last_renewal;
        }
    }

    periods
}
