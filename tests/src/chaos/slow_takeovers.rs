//! Lists the slow and the unfinished takeovers of a chaos run, each with its stages and the faults
//! that overlapped it.

use crate::chaos::faults::{Fault, Faults};
use crate::chaos::nemesis::Step;
use labkeeper_proto::v1::{GrantCause, TakeoverStatus};

/// A takeover that takes longer is listed. With the default timing, the lease, the guard interval
/// and one election take 2.8 s at most.
const SLOW_MS: u64 = 3_500;
const NS_PER_MS: i64 = 1_000_000;

const TABLE: &str = "\
Times are in milliseconds since the former owner's last lease renewal.

| segment | from | to | granted | connected | read | control enabled | overlapping faults | scenario |
|---|---|---|--:|--:|--:|--:|---|---|
";

/// A scenario that has been run.
#[derive(Clone, Debug)]
pub struct ScenarioRun {
    /// The scenario's number within the run.
    pub number: u32,
    /// The start time, in Unix milliseconds.
    pub start_ms: i64,
    /// The steps, without the final repairs.
    pub steps: Vec<Step>,
}

/// Returns a Markdown summary of the takeovers among `grants`, and a table of the slow and the
/// unfinished ones, slowest first. `grants` must be ordered by epoch within each segment, and
/// `scenarios` by time.
pub fn report(grants: &[&TakeoverStatus], faults: &Faults, scenarios: &[ScenarioRun]) -> String {
    let takeovers = grants
        .iter()
        .copied()
        .filter(|grant| grant.cause() == GrantCause::SessionExpired);
    let (finished, unfinished): (Vec<_>, Vec<_>) =
        takeovers.partition(|takeover| takeover.enabled_ms.is_some());
    let slow: Vec<_> = finished
        .iter()
        .copied()
        .filter(|takeover| takeover.enabled_ms > Some(SLOW_MS))
        .collect();
    let summary = format!(
        "Takeovers that took over {SLOW_MS} ms: {} of {}. Further takeovers for which the site reported no start of control: {}.\n",
        slow.len(),
        finished.len(),
        unfinished.len()
    );
    let mut listed: Vec<_> = slow
        .into_iter()
        .chain(unfinished)
        .map(|takeover| (next_control(takeover, grants), takeover))
        .collect();
    if listed.is_empty() {
        return summary;
    }
    listed.sort_by_key(|(control, _)| std::cmp::Reverse(control.map_or(u64::MAX, |(ms, _)| ms)));
    let rows: String = listed
        .into_iter()
        .map(|(control, takeover)| row(takeover, control, faults, scenarios))
        .collect();
    format!("{summary}{TABLE}{rows}")
}

/// Returns the first reported start of control under the takeover's epoch or a later one: its time
/// in milliseconds since the takeover began, and its grant.
fn next_control<'g>(
    takeover: &TakeoverStatus,
    grants: &[&'g TakeoverStatus],
) -> Option<(u64, &'g TakeoverStatus)> {
    let mut later = grants
        .iter()
        .filter(|grant| grant.segment == takeover.segment && grant.epoch >= takeover.epoch);
    later.find_map(|grant| {
        Some((
            grant
                .enabled_ms?
                .saturating_add_signed(grant.began_unix_ms - takeover.began_unix_ms),
            *grant,
        ))
    })
}

fn row(
    takeover: &TakeoverStatus,
    control: Option<(u64, &TakeoverStatus)>,
    faults: &Faults,
    scenarios: &[ScenarioRun],
) -> String {
    let TakeoverStatus {
        segment,
        from,
        to,
        assigned_ms,
        ..
    } = takeover;
    let began_ms = takeover.began_unix_ms;
    let [connected, read] = [takeover.connected_ms, takeover.read_ms]
        .map(|ms| ms.map(|ms| ms.to_string()).unwrap_or_default());
    let (end_ms, enabled) = match control {
        Some((ms, grant)) if grant.epoch == takeover.epoch => (ms, ms.to_string()),
        Some((ms, grant)) => (ms, format!("{ms}, under a later grant to {}", grant.to)),
        None => (*assigned_ms, "never".to_owned()),
    };
    let span = began_ms.saturating_mul(NS_PER_MS)
        ..=began_ms
            .saturating_add_unsigned(end_ms)
            .saturating_mul(NS_PER_MS);
    let overlapping = faults
        .during(span)
        .map(|fault| describe(fault, began_ms))
        .collect::<Vec<_>>()
        .join("; ");
    // The last renewal can precede the scenario, so the time of the grant selects it.
    let scenario = scenarios
        .iter()
        .rfind(|scenario| scenario.start_ms <= began_ms.saturating_add_unsigned(*assigned_ms));
    let scenario = scenario
        .map(|scenario| format!("{}: `{:?}`", scenario.number, scenario.steps))
        .unwrap_or_default();
    format!(
        "| {segment} | {from} | {to} | {assigned_ms} | {connected} | {read} | {enabled} | {overlapping} | {scenario} |\n"
    )
}

/// Describes a fault, with its times relative to `origin_ms`.
fn describe(fault: &Fault, origin_ms: i64) -> String {
    let relative_ms = |ns: i64| ns / NS_PER_MS - origin_ms;
    let role = if fault.was_leader { " (leader)" } else { "" };
    let end = fault
        .until_ns
        .map(|ns| format!(" to {}", relative_ms(ns)))
        .unwrap_or_default();
    format!(
        "{}{role} `{:?}` from {}{end}",
        fault.node,
        fault.kind,
        relative_ms(fault.from_ns)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::faults::FaultKind;
    use crate::chaos::nemesis::Victim;

    #[test]
    fn only_slow_and_unfinished_takeovers_are_listed_with_their_faults_and_scenario() {
        let takeover = |epoch: u64, enabled_ms: Option<u64>| TakeoverStatus {
            epoch,
            cause: GrantCause::SessionExpired.into(),
            segment: "cryo".into(),
            from: "a".into(),
            to: "b".into(),
            began_unix_ms: 10_000,
            assigned_ms: 3_900,
            connected_ms: Some(3_950),
            read_ms: Some(3_990),
            enabled_ms,
            ..TakeoverStatus::default()
        };
        let mut faults = Faults::default();
        faults.begin("c", FaultKind::Down, 1_000 * NS_PER_MS);
        faults.end(FaultKind::Down, 2_000 * NS_PER_MS);
        faults
            .begin("a", FaultKind::Cut, 10_200 * NS_PER_MS)
            .was_leader = true;
        faults.end(FaultKind::Cut, 15_000 * NS_PER_MS);
        let scenarios =
            [(0, 500), (1, 10_100), (2, 20_000)].map(|(number, start_ms)| ScenarioRun {
                number,
                start_ms,
                steps: vec![Step::Isolate(Victim::Leader)],
            });
        let drain = TakeoverStatus {
            cause: GrantCause::Drained.into(),
            to: "c".into(),
            began_unix_ms: 11_000,
            ..takeover(4, Some(5_000))
        };
        let grants = [
            &takeover(1, Some(SLOW_MS)),
            &takeover(2, Some(4_000)),
            &takeover(3, None),
            &drain,
            &takeover(5, None),
        ];
        let summary = "Takeovers that took over 3500 ms: 1 of 2. Further takeovers for which the site reported no start of control: 2.\n";
        let listed = ["never", "6000, under a later grant to c", "4000"].map(|enabled| {
            format!("| cryo | a | b | 3900 | 3950 | 3990 | {enabled} | a (leader) `Cut` from 200 to 5000 | 1: `[Isolate(Leader)]` |\n")
        });
        assert_eq!(
            report(&grants, &faults, &scenarios),
            format!("{summary}{TABLE}{}", listed.concat())
        );
    }
}
