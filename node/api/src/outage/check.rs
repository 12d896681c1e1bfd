//! The leader's task that reads the devices of suspended work, and reports whether its setpoints
//! hold. Each item has its own check, so a dead device delays only the work that uses it.

use super::compare::{Difference, Samples, differences, tags_to_read};
use super::{readings, samples};
use crate::tags::Tags;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use labkeeper_field::start_clock::StartClock;
use labkeeper_host::clock;
use labkeeper_machine::outage::{Outage, OutageCheck, OutageState, Work};
use labkeeper_machine::{LogCommand, Machine};
use labkeeper_model::LogIndex;
use labkeeper_model::site::Takeover;
use labkeeper_raft::Role;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The timeout of one measurement. It is enough for the 500 rows of a preset on a serial line.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of a report. It is longer than a commit on a busy disk. The check is repeated if its
/// report is lost.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two checks of one item. It equals the default poll interval, so the checks at
/// most double the load of a device.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Checks suspended work whenever this node is the leader. Returns when the log is closed.
pub async fn check_forever(tags: &Tags) {
    let mut state_watch = tags.cluster.state_watch();
    let mut running = BTreeSet::new();
    let mut checks = FuturesUnordered::new();

    loop {
        let due: Vec<(Work, Outage)> = tags.cluster.read(|machine| {
            let unchecked = machine
                .suspended_work()
                .filter(|(_, outage)| outage.state == OutageState::Checking);
            unchecked
                .map(|(work, outage)| (work.clone(), outage.clone()))
                .collect()
        });

        if !due.is_empty() && tags.cluster.status().role == Role::Leader {
            for (work, outage) in due {
                if running.insert((work.clone(), outage.index)) {
                    checks.push(check(tags, work, outage));
                }
            }
        }

        tokio::select! {
            Some(finished) = checks.next() => { running.remove(&finished); }
            changed = state_watch.changed() => if changed.is_err() { return },
        }
    }
}

async fn check(tags: &Tags, work: Work, outage: Outage) -> (Work, LogIndex) {
    let (paths, is_ready) = tags.cluster.read(|machine| {
        (
            tags_to_read(machine, &work),
            are_policies_applied(machine, &work) && !awaits_verdict(machine, &work),
        )
    });

    let mut measured = readings(tags, paths);
    let is_measured = is_ready
        && tags
            .measure_readings(&mut measured, Instant::now() + MEASURE_TIMEOUT)
            .await
            .is_ok();
    let samples = if is_measured {
        samples(measured)
    } else {
        Samples::new()
    };

    let (found, limit) = tags.cluster.read(|machine| {
        (
            differences(machine, &work, outage.since, &samples),
            machine.site().resume_within,
        )
    });

    let is_overdue = clock::now().saturating_since(outage.since) > limit;
    if let Some(problem) = verdict(&found, is_length_unknown(tags, &outage), is_overdue) {
        let report = LogCommand::ReportOutageCheck(OutageCheck {
            work: work.clone(),
            index: outage.index,
            problem,
        });
        if let Err(error) = tags
            .cluster
            .propose(report, Instant::now() + REPORT_TIMEOUT)
            .await
        {
            tracing::debug!(%error, %work, "the check after an outage was not committed and will be repeated");
        }
    }

    sleep(RETRY_AFTER).await;
    (work, outage.index)
}

/// Returns whether the site was restarted with clocks that have not counted the time without power.
pub(super) fn is_length_unknown(tags: &Tags, outage: &Outage) -> bool {
    let is_behind = tags
        .cluster
        .site_clock()
        .jump()
        .is_some_and(|jump| jump.clocks < jump.site);
    outage.follows_restart && (is_behind || StartClock::of(&tags.cluster) == StartClock::Unset)
}

/// Returns whether the takeover policies that write to the work's tags have been applied. An
/// earlier reading would soon be outdated.
fn are_policies_applied(machine: &Machine, work: &Work) -> bool {
    machine.tags_to_check(work).iter().all(|tag| {
        let writes = machine
            .site()
            .tag(tag)
            .is_some_and(|(_, spec)| matches!(spec.takeover, Takeover::Safe | Takeover::Reassert));
        !writes
            || machine
                .takeovers()
                .rfind(|takeover| takeover.segment == tag.segment())
                .is_none_or(|takeover| takeover.report.is_some())
    })
}

/// Returns whether an interlock of the work's tags has no verdict yet. A slow input could outlast
/// the deadline of the work's next command.
fn awaits_verdict(machine: &Machine, work: &Work) -> bool {
    machine.tags_to_check(work).iter().any(|tag| {
        machine
            .interlocks_of(tag)
            .any(|(_, view)| machine.awaits_verdict(&view))
    })
}

/// Returns why work must pause, an empty text if its setpoints hold, or `None` if that cannot be
/// decided yet.
fn verdict(found: &[Difference], is_length_unknown: bool, is_overdue: bool) -> Option<String> {
    for Difference {
        tag,
        expected,
        actual,
    } in found
    {
        if let Some(actual) = actual {
            return Some(format!("{tag} was {actual} instead of {expected}"));
        }
    }

    match found.first() {
        Some(unread) => is_overdue.then(|| format!("{} could not be read in time", unread.tag)),
        None if is_length_unknown => is_overdue
            .then(|| "the clocks were not set, so the length of the outage is unknown".to_owned()),
        None => Some(String::new()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::TagPath;

    fn pump(actual: Option<&str>) -> Difference {
        Difference {
            tag: TagPath::parse("a/d/pump").expect("a path"),
            expected: "1".into(),
            actual: actual.map(str::to_owned),
        }
    }

    #[test]
    fn difference_pauses_at_once_and_missing_evidence_at_the_limit() {
        assert_eq!(verdict(&[], false, false).as_deref(), Some(""));
        assert_eq!(
            verdict(&[pump(None), pump(Some("0"))], true, false).as_deref(),
            Some("a/d/pump was 0 instead of 1")
        );
        assert_eq!(verdict(&[pump(None)], false, false), None);
        assert_eq!(
            verdict(&[pump(None)], false, true).as_deref(),
            Some("a/d/pump could not be read in time")
        );
        assert_eq!(verdict(&[], true, false), None);
        assert!(verdict(&[], true, true).is_some_and(|problem| problem.contains("clocks")));
    }
}
