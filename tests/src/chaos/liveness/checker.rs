//! Checks the liveness invariant against the record of one scenario. Does no I/O. Times are in Unix
//! nanoseconds.
//!
//! ```text
//! fault begins                 10 s
//!      |------- recovery -------|------- steady: no long pause, no repeated takeovers, no alarm that blames a healthy node
//!
//! last write      5 s          7 s
//!      |-----------|-detection--|        an alarm has named the segment and the cause by now, if no write has come
//! ```

use crate::chaos::faults::{Fault, FaultKind, Faults};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::ops::Range;

const SECOND: i64 = 1_000_000_000;
/// The time in which control must return after a fault.
const RECOVERY_TIME: i64 = 10 * SECOND;
/// The longest pause in a steady period. It allows for an election and a planned handover, which a
/// repaired node can cause.
const PAUSE_MAX: i64 = 3 * SECOND;
/// The maximum number of connections to one device in a steady period. It allows for one planned
/// handover.
const CONNECTIONS_MAX: usize = 1;
/// How long a segment may be uncontrolled without an alarm.
const ALARM_AFTER: i64 = 5 * SECOND;
/// The maximum delay until the monitor sees an alarm that is due. It covers an election before the
/// alarm can be committed, and the monitor's sampling interval.
const DETECTION_DELAY_MAX: i64 = 2 * SECOND;
/// How long an alarm about a node may outlast its fault. A node that failed repeatedly counts as
/// unstable for 10 s after it has returned.
const CLEARS_WITHIN: i64 = 15 * SECOND;
/// How long a chattering alarm may outlast its fault. It is still shown for two minutes after it
/// has cleared.
const CHATTER_LASTS: i64 = CLEARS_WITHIN + 120 * SECOND;

const COMM_FAULT: &str = "/comm-fault";
const NO_QUORUM: &str = "system/no-quorum/site";
const NODE_STALLED: &str = "system/node-stalled/";
const NODE_ALARMS: [&str; 2] = ["system/node-lost/", NODE_STALLED];
const SEGMENT_ALARMS: [&str; 2] = ["system/no-keeper/", "system/not-controlled/"];

/// The evidence of one scenario.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// The names of all nodes.
    pub nodes: Vec<String>,
    /// The observed period.
    pub span: Range<i64>,
    /// The evidence of each segment, by name.
    pub segments: BTreeMap<String, SegmentRecord>,
    /// Every sample of an active alarm, in order.
    pub alarms: Vec<ActiveAlarm>,
}

/// The evidence of one segment. Each list is in order.
#[derive(Clone, Debug, Default)]
pub struct SegmentRecord {
    /// The times at which its device was seen to have been polled again.
    pub polls: Vec<i64>,
    /// The times at which a client's command was confirmed.
    pub commands: Vec<i64>,
    /// The times at which one of its devices applied a write.
    pub writes: Vec<i64>,
    /// The times at which a node connected to its polled device.
    pub connections: Vec<i64>,
}

/// An alarm that a node showed as active.
#[derive(Clone, Debug)]
pub struct ActiveAlarm {
    /// The time of the sample.
    pub at_ns: i64,
    /// The node that showed it.
    pub shown_by: String,
    /// The alarm's path.
    pub id: String,
    /// The alarm's message.
    pub text: String,
    /// Whether it is chattering. Such an alarm is shown as active for minutes after its condition
    /// has ended.
    pub is_chattering: bool,
}

impl Record {
    /// Returns the longest time without a write to a segment.
    pub fn longest_outage_ns(&self) -> i64 {
        self.segments
            .values()
            .flat_map(|segment| self.gaps(&segment.writes))
            .map(|gap| gap.end - gap.start)
            .max()
            .unwrap_or(0)
    }

    /// Returns the periods between events, including those before the first and after the last.
    fn gaps(&self, events: &[i64]) -> Vec<Range<i64>> {
        let times: Vec<i64> = [&[self.span.start][..], events, &[self.span.end]].concat();
        times.windows(2).map(|pair| pair[0]..pair[1]).collect()
    }

    /// Formats a period in seconds since the start, for error messages.
    fn format_period(&self, period: &Range<i64>) -> String {
        let seconds = |at: i64| (at - self.span.start) as f64 / SECOND as f64;
        format!(
            "from {:.1} s to {:.1} s",
            seconds(period.start),
            seconds(period.end)
        )
    }
}

/// Returns whether the checker considers this alarm.
pub fn is_relevant(id: &str) -> bool {
    id == NO_QUORUM
        || id.ends_with(COMM_FAULT)
        || subject(id, NODE_ALARMS)
            .or(subject(id, SEGMENT_ALARMS))
            .is_some()
}

/// Returns the node or segment that an alarm of one of these kinds is about.
fn subject<'a>(id: &'a str, kinds: [&str; 2]) -> Option<&'a str> {
    kinds.into_iter().find_map(|kind| id.strip_prefix(kind))
}

/// Returns every violation of the invariant.
pub fn violations(record: &Record, faults: &Faults) -> Vec<String> {
    let steady = steady_periods(record, faults);
    let mut violations = Vec::new();
    for (name, segment) in &record.segments {
        for (events, problem) in [
            (&segment.polls, "was not polled"),
            (&segment.commands, "confirmed no command"),
        ] {
            let overlaps_steady_period = |gap: &Range<i64>| {
                steady
                    .iter()
                    .any(|period| gap.start < period.end && period.start < gap.end)
            };
            for gap in record
                .gaps(events)
                .into_iter()
                .filter(|gap| gap.end - gap.start > PAUSE_MAX && overlaps_steady_period(gap))
            {
                violations.push(format!(
                    "{name} {problem} {}, although a healthy majority could reach it",
                    record.format_period(&gap)
                ));
            }
        }
        for period in &steady {
            let count = segment
                .connections
                .iter()
                .filter(|at| period.contains(at))
                .count();
            if count > CONNECTIONS_MAX {
                violations.push(format!(
                    "control of {name} is not stable: its device got {count} connections {}",
                    record.format_period(period)
                ));
            }
        }
        for outage in record
            .gaps(&segment.writes)
            .into_iter()
            .filter(|gap| gap.end - gap.start > ALARM_AFTER + DETECTION_DELAY_MAX)
        {
            let problem = missing_alarm(record, faults, name, outage.start);
            violations.extend(problem.map(|problem| {
                format!(
                    "{name} was not controlled {}, and {problem}",
                    record.format_period(&outage)
                )
            }));
        }
    }
    let steady_alarms = record
        .alarms
        .iter()
        .filter(|alarm| steady.iter().any(|period| period.contains(&alarm.at_ns)));
    violations.extend(
        steady_alarms
            .filter_map(|alarm| false_alarm(alarm, faults))
            .collect::<BTreeSet<_>>(),
    );
    violations
}

/// Returns the periods in which every segment must be under control. A new fault restarts the
/// recovery time, and a repair does not.
fn steady_periods(record: &Record, faults: &Faults) -> Vec<Range<i64>> {
    let all: Vec<&Fault> = faults.during(record.span.start..=record.span.end).collect();
    let changes = all
        .iter()
        .flat_map(|fault| [Some(fault.from_ns), fault.until_ns])
        .flatten()
        .filter(|at| record.span.contains(at));
    let changes: Vec<i64> = changes.collect::<BTreeSet<_>>().into_iter().collect();
    let mut periods = Vec::new();
    let mut since = None;
    for phase in record.gaps(&changes) {
        let active = active_at(faults, phase.start);
        let reaches_devices = |node: &&str| {
            !active
                .iter()
                .any(|fault| fault.kind == FaultKind::DevicesUnreachable && fault.node == *node)
        };
        if !healthy_majorities(&record.nodes, &active)
            .iter()
            .flatten()
            .any(reaches_devices)
        {
            since = None;
            continue;
        }
        if active.iter().any(|fault| fault.from_ns == phase.start) {
            since = None;
        }
        let start = phase
            .start
            .max(*since.get_or_insert(phase.start) + RECOVERY_TIME);
        if start < phase.end {
            periods.push(start..phase.end);
        }
    }
    periods
}

fn active_at(faults: &Faults, at: i64) -> Vec<&Fault> {
    faults
        .during(at..=at)
        .filter(|fault| fault.until_ns != Some(at))
        .collect()
}

/// Returns every majority whose nodes work and reach each other.
fn healthy_majorities<'a>(nodes: &'a [String], active: &[&Fault]) -> Vec<Vec<&'a str>> {
    let subset = |bits: u32| -> Vec<&'a str> {
        (0..nodes.len())
            .filter(|index| bits & (1 << index) != 0)
            .map(|index| nodes[index].as_str())
            .collect()
    };
    let affects = |fault: &Fault, group: &[&str]| {
        fault.kind != FaultKind::DevicesUnreachable
            && group.contains(&fault.node.as_str())
            && fault
                .peer
                .as_deref()
                .is_none_or(|peer| group.contains(&peer))
    };
    let majorities = (0..1 << nodes.len())
        .map(subset)
        .filter(|group| 2 * group.len() > nodes.len());
    majorities
        .filter(|group| !active.iter().any(|fault| affects(fault, group)))
        .collect()
}

/// Returns the problem with the alarms of an outage that began at `start`, if there is one.
fn missing_alarm(
    record: &Record,
    faults: &Faults,
    segment: &str,
    start: i64,
) -> Option<&'static str> {
    let span = start..=start + ALARM_AFTER + DETECTION_DELAY_MAX;
    let shown: Vec<&ActiveAlarm> = record
        .alarms
        .iter()
        .filter(|alarm| span.contains(&alarm.at_ns))
        .collect();
    let causes: Vec<&Fault> = faults.during(span).collect();
    // The loss of the quorum affects every segment and is itself the cause, so the no-quorum alarm
    // is enough. A single isolated node also shows that alarm, so it counts only if the quorum was
    // really lost.
    let lost_quorum = causes.iter().any(|fault| {
        healthy_majorities(&record.nodes, &active_at(faults, fault.from_ns.max(start))).is_empty()
    });
    if lost_quorum && shown.iter().any(|alarm| alarm.id == NO_QUORUM) {
        return None;
    }
    // If the network to the devices is at fault, a device's own alarm names the segment and the
    // cause.
    let is_segment_comm_fault =
        |id: &str| id.ends_with(COMM_FAULT) && id.split('/').next() == Some(segment);
    if causes
        .iter()
        .any(|fault| fault.kind == FaultKind::DevicesUnreachable)
        && shown.iter().any(|alarm| is_segment_comm_fault(&alarm.id))
    {
        return None;
    }
    let segment_alarms: Vec<_> = shown
        .iter()
        .filter(|alarm| subject(&alarm.id, SEGMENT_ALARMS) == Some(segment))
        .collect();
    if segment_alarms.is_empty() {
        return Some("no alarm named it in time");
    }
    let names_fault = |text: &str, fault: &Fault| match cause_keyword(fault.kind) {
        Some(keyword) if text.contains(keyword) => true,
        _ => record
            .nodes
            .iter()
            .any(|node| fault.involves(node) && text.contains(node)),
    };
    let names_cause = segment_alarms
        .iter()
        .any(|alarm| causes.iter().any(|fault| names_fault(&alarm.text, fault)));
    (!names_cause).then_some("its alarm did not name the cause")
}

/// Returns the keyword by which an alarm names this kind of fault. A node that is down or frozen
/// looks like one that is cut off.
fn cause_keyword(kind: FaultKind) -> Option<&'static str> {
    match kind {
        FaultKind::Cut => Some("connection"),
        FaultKind::Disk => Some("disk"),
        FaultKind::NotApplying => Some("apply"),
        FaultKind::DevicesUnreachable => Some("reach"),
        FaultKind::Down
        | FaultKind::OldDisk
        | FaultKind::DiskFull
        | FaultKind::Removed
        | FaultKind::Frozen
        | FaultKind::OutOfFiles => None,
    }
}

/// Returns why an alarm about a node is wrong, if it is. A faulty node may show stale state, so
/// only the view of healthy nodes counts.
fn false_alarm(alarm: &ActiveAlarm, faults: &Faults) -> Option<String> {
    let node = subject(&alarm.id, NODE_ALARMS)?;
    let recent: Vec<&Fault> = faults
        .during(alarm.at_ns - CLEARS_WITHIN..=alarm.at_ns)
        .collect();
    if recent.iter().any(|fault| fault.involves(&alarm.shown_by)) {
        return None;
    }
    let node_faults: Vec<_> = recent.iter().filter(|fault| fault.involves(node)).collect();
    if node_faults.is_empty() {
        return (!alarm.is_chattering)
            .then(|| format!("{} blames a healthy node: {}", alarm.id, alarm.text));
    }
    // A node that catches up after a repair can have other symptoms.
    let is_repaired = !active_at(faults, alarm.at_ns)
        .iter()
        .any(|fault| fault.involves(node));
    // A chattering alarm keeps the text of its last occurrence, which an earlier fault of this node
    // can have caused.
    let mut earlier = faults
        .during(alarm.at_ns - CHATTER_LASTS..=alarm.at_ns)
        .filter(|fault| alarm.is_chattering && fault.involves(node));
    let names_cause = is_repaired
        || node_faults.iter().any(|fault| {
            cause_keyword(fault.kind).is_none_or(|keyword| alarm.text.contains(keyword))
        })
        || earlier.any(|fault| {
            cause_keyword(fault.kind).is_some_and(|keyword| alarm.text.contains(keyword))
        });
    (alarm.id.starts_with(NODE_STALLED) && !names_cause)
        .then(|| format!("{} names the wrong cause: {}", alarm.id, alarm.text))
}

/// Lists the faults and alarms with their times, for the message of a failed test.
pub fn describe(record: &Record, faults: &Faults) -> String {
    let start = jiff::Timestamp::from_nanosecond(record.span.start.into()).unwrap_or_default();
    let mut text = format!("0 s is {start}\n");
    for fault in faults.during(record.span.start..=record.span.end) {
        let period =
            record.format_period(&(fault.from_ns..fault.until_ns.unwrap_or(record.span.end)));
        let _ = writeln!(
            text,
            "fault {period}: {:?} of {}{}",
            fault.kind,
            fault.node,
            if fault.was_leader { ", the leader" } else { "" }
        );
    }
    let mut alarms: BTreeMap<_, Range<i64>> = BTreeMap::new();
    for alarm in &record.alarms {
        alarms
            .entry((&alarm.id, &alarm.text, &alarm.shown_by))
            .or_insert(alarm.at_ns..alarm.at_ns)
            .end = alarm.at_ns;
    }
    for ((id, message, node), period) in alarms {
        let _ = writeln!(
            text,
            "alarm {} at {node}: {id}: {message}",
            record.format_period(&period)
        );
    }
    text
}

#[cfg(test)]
#[path = "checker_tests.rs"]
mod tests;
