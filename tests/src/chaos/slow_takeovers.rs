//! Lists the slow takeovers of a chaos run, each with its stages and the faults that overlapped it.

use crate::chaos::faults::{Fault, Faults};
use crate::chaos::nemesis::Step;
use labkeeper_proto::v1::TakeoverStatus;

/// A takeover that takes longer is listed. With the default timing, the lease, the guard interval and one election take 2.8 s at most.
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

/// Returns a Markdown summary of `takeovers`, and a table of the slow ones, slowest first. `scenarios` must be ordered by time.
#[must_use]
pub fn report(takeovers: &[&TakeoverStatus], faults: &Faults, scenarios: &[ScenarioRun]) -> String {
    let finished = takeovers.iter().filter_map(|takeover| Some((takeover.enabled_ms?, *takeover)));
    let mut slow: Vec<(u64, &TakeoverStatus)> = finished.filter(|(enabled_ms, _)| *enabled_ms > SLOW_MS).collect();
    slow.sort_by_key(|(enabled_ms, _)| std::cmp::Reverse(*enabled_ms));
    let unfinished = takeovers.iter().filter(|takeover| takeover.enabled_ms.is_none()).count();
    let summary = format!(
        "Takeovers that took over {SLOW_MS} ms: {} of {}. Further takeovers for which the site reported no start of control: {unfinished}.\n",
        slow.len(),
        takeovers.len() - unfinished
    );
    if slow.is_empty() {
        return summary;
    }
    let rows: String = slow.iter().map(|(enabled_ms, takeover)| row(takeover, *enabled_ms, faults, scenarios)).collect();
    format!("{summary}{TABLE}{rows}")
}

fn row(takeover: &TakeoverStatus, enabled_ms: u64, faults: &Faults, scenarios: &[ScenarioRun]) -> String {
    let TakeoverStatus { segment, from, to, assigned_ms, .. } = takeover;
    let began_ms = takeover.began_unix_ms;
    let [connected, read] = [takeover.connected_ms, takeover.read_ms].map(|ms| ms.map(|ms| ms.to_string()).unwrap_or_default());
    let span = began_ms.saturating_mul(NS_PER_MS)..=began_ms.saturating_add_unsigned(enabled_ms).saturating_mul(NS_PER_MS);
    let overlapping = faults.during(span).map(|fault| describe(fault, began_ms)).collect::<Vec<_>>().join("; ");
    // The last renewal can precede the scenario, so the time of the grant selects it.
    let scenario = scenarios.iter().rfind(|scenario| scenario.start_ms <= began_ms.saturating_add_unsigned(*assigned_ms));
    let scenario = scenario.map(|scenario| format!("{}: `{:?}`", scenario.number, scenario.steps)).unwrap_or_default();
    format!("| {segment} | {from} | {to} | {assigned_ms} | {connected} | {read} | {enabled_ms} | {overlapping} | {scenario} |\n")
}

/// Describes a fault, with its times relative to `origin_ms`.
fn describe(fault: &Fault, origin_ms: i64) -> String {
    let relative_ms = |ns: i64| ns / NS_PER_MS - origin_ms;
    let role = if fault.was_leader { " (leader)" } else { "" };
    let end = fault.until_ns.map(|ns| format!(" to {}", relative_ms(ns))).unwrap_or_default();
    format!("{}{role} `{:?}` from {}{end}", fault.node, fault.kind, relative_ms(fault.from_ns))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::faults::FaultKind;
    use crate::chaos::nemesis::Victim;

    #[test]
    fn only_slow_takeovers_are_listed_with_their_faults_and_scenario() {
        let takeover = |enabled_ms: Option<u64>| TakeoverStatus {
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
        faults.begin("a", FaultKind::Cut, 10_200 * NS_PER_MS).was_leader = true;
        faults.end(FaultKind::Cut, 15_000 * NS_PER_MS);
        let scenarios = [(0, 500), (1, 10_100), (2, 20_000)].map(|(number, start_ms)| ScenarioRun {
            number,
            start_ms,
            steps: vec![Step::Isolate(Victim::Leader)],
        });
        let text = report(&[&takeover(Some(SLOW_MS)), &takeover(Some(4_000)), &takeover(None)], &faults, &scenarios);
        let summary = "Takeovers that took over 3500 ms: 1 of 2. Further takeovers for which the site reported no start of control: 1.\n";
        let listed = "| cryo | a | b | 3900 | 3950 | 3990 | 4000 | a (leader) `Cut` from 200 to 5000 | 1: `[Isolate(Leader)]` |\n";
        assert_eq!(text, format!("{summary}{TABLE}{listed}"));
    }
}
