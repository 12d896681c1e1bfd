//! The cluster status as text: the nodes, the segments and their owners, items that need attention,
//! and the latest takeovers.
//!
//! Empty sections are omitted, so a healthy lab shows only a table of nodes and a table of
//! segments.

use super::{enum_text, standbys};
use crate::output::value;
use crate::output::{columns, printable, row};
use labkeeper_config::as_clause;
use labkeeper_model::{ErrorCode, Timestamp, Value};
use labkeeper_proto::v1;
use std::time::Duration;

/// The number of takeovers shown as text. The JSON has all that the node reports.
const TAKEOVERS_SHOWN: usize = 5;

/// Formats the cluster status.
pub(crate) fn text(status: &v1::GetClusterStatusResponse) -> String {
    text_at(status, labkeeper_host::clock::now())
}

fn text_at(status: &v1::GetClusterStatusResponse, now: Timestamp) -> String {
    if !status.initialised {
        let node = &status.answered_by;
        return format!(
            "{node} belongs to no cluster: run `labkeeper cluster init --endpoint A` once per site, or `cluster join --endpoint B --to A`\n"
        );
    }
    if status.removed {
        let node = &status.answered_by;
        let remedy = ErrorCode::NodeRemoved.remedy();
        return format!("{node} was removed from the site: {}\n", as_clause(remedy));
    }

    let rehearsal = status.rehearsal.then(|| {
        "REHEARSAL: this node shows a backup, controls no device and contacts no other host"
            .to_owned()
    });
    let is_stalled = !crate::commands::cluster::health::own_stall(status).is_empty();
    let outdated = is_stalled.then(|| {
        format!(
            "! {} is stalled, so this status may be out of date: query another node",
            status.answered_by
        )
    });
    let header = rehearsal
        .into_iter()
        .chain(outdated)
        .chain([headline(status)])
        .chain(fault_tolerance(status))
        .collect();

    let mut blocks = vec![header, columns(&nodes(status, now))];
    if status.segments.is_empty() {
        blocks.push(vec![
            "no segments: configure them with `labkeeper site apply FILE`".to_owned(),
        ]);
    } else {
        blocks.push(columns(&segments(status, now)));
    }

    blocks.extend(status.keys.as_ref().map(super::keys::lines));
    blocks.push(site_warnings(status, now));
    blocks.extend(status.segments.iter().filter_map(explain_placement));
    if !status.takeovers.is_empty() {
        blocks.push(columns(&takeovers(&status.takeovers, now)));
    }

    let blocks: Vec<String> = blocks
        .into_iter()
        .filter(|lines| !lines.is_empty())
        .map(|lines| {
            lines
                .iter()
                .map(|line| printable(line))
                .collect::<Vec<_>>()
                .join("\n")
        })
        .collect();
    blocks.join("\n\n") + "\n"
}

fn headline(status: &v1::GetClusterStatusResponse) -> String {
    let leader = if status.leader.is_empty() {
        "no quorum and no leader".to_owned()
    } else {
        format!("leader {}", status.leader)
    };
    let term = status.term;
    let reporter = &status.answered_by;
    let name = &status.site_name;
    let version = status.site_version;
    let level = status.level.max(1);

    format!(
        "site {name:?}, version {version}, feature level {level}; {leader}, term {term}; reported by {reporter}"
    )
}

/// Describes the voters and the number of failures that the site tolerates. Returns `None` for a
/// version that does not report voters.
fn fault_tolerance(status: &v1::GetClusterStatusResponse) -> Option<String> {
    let tolerance = match (status.voters.len(), status.may_lose) {
        (0, _) => return None,
        _ if status.leader.is_empty() => "too few respond for a quorum".to_owned(),
        (1, _) if !status.allowed_voters.is_empty() => {
            "the site stops if it fails; allow three nodes with `labkeeper cluster voters set`"
                .to_owned()
        }
        (1, _) => "the site stops if it fails; three nodes would tolerate one failure".to_owned(),
        (2, _) => "the site stops if either fails; add a third node".to_owned(),
        (_, 0) => "cannot tolerate another failure".to_owned(),
        (_, 1) => "can tolerate one failure".to_owned(),
        (_, more) => format!("can tolerate {more} failures"),
    };

    let mut without_failover = Vec::new();
    for segment in &status.segments {
        let standbys = segment.standbys.as_ref();
        if !segment.no_failover.is_empty() || standbys.is_some_and(|found| found.nodes.is_empty()) {
            without_failover.push(segment.name.clone());
            continue;
        }

        let devices = standbys.iter().flat_map(|found| &found.devices_without);
        without_failover.extend(devices.map(|device| format!("{}/{device}", segment.name)));
    }
    let except = if without_failover.is_empty() {
        String::new()
    } else {
        format!("; no failover for {}", without_failover.join(", "))
    };

    let count = status.voters.len();
    Some(format!(
        "{count} {} ({}): {tolerance}{except}",
        if count == 1 { "voter" } else { "voters" },
        status.voters.join(", ")
    ))
}

fn or_dash(text: &str) -> String {
    if text.is_empty() {
        "-".to_owned()
    } else {
        text.to_owned()
    }
}

fn ago(unix_ms: i64, now: Timestamp) -> String {
    value::age(Timestamp::from_millis(unix_ms), now)
}

fn nodes(status: &v1::GetClusterStatusResponse, now: Timestamp) -> Vec<Vec<String>> {
    let header = row([
        "NODE",
        "ID",
        "ROLE",
        "SESSION",
        "GRPC",
        "HTTP",
        "REACH",
        "SAMPLES/S",
        "APPLIED",
    ]);
    let to_row = |node: &v1::NodeStatus| {
        let rate = format!("{:.0}", node.samples_per_s);
        let applied = node.applied_index.to_string();
        let role = enum_text::role(node.role);
        let role = if node.draining {
            format!("{role}, draining")
        } else {
            role.to_owned()
        };
        row([
            &node.name,
            &node.id.to_string(),
            &role,
            &session(node, now),
            &node.grpc,
            &node.http,
            &node.reach.join(","),
            &rate,
            &applied,
        ])
    };

    std::iter::once(header)
        .chain(status.nodes.iter().map(to_row))
        .collect()
}

fn session(node: &v1::NodeStatus, now: Timestamp) -> String {
    match &node.session {
        None => "none".to_owned(),
        // The role shows the connection and this column shows the lease. "alive" would seem to
        // contradict "unreachable".
        Some(session) if has_lease_but_is_unreachable(node) => {
            format!("renewed {} ago", ago(session.renewed_unix_ms, now))
        }
        Some(session) if session.alive => format!("alive {}", ago(session.since_unix_ms, now)),
        Some(session) => format!("ended {} ago", ago(session.since_unix_ms, now)),
    }
}

fn has_lease_but_is_unreachable(node: &v1::NodeStatus) -> bool {
    node.role() == v1::NodeRole::Unreachable && node.session.is_some_and(|session| session.alive)
}

fn segments(status: &v1::GetClusterStatusResponse, now: Timestamp) -> Vec<Vec<String>> {
    let header = row([
        "SEGMENT", "OWNER", "EPOCH", "LEASE", "SINCE", "HOME", "DEVICES", "FENCING", "STANDBYS",
    ]);
    let to_row = |segment: &v1::SegmentStatus| {
        let handover = if segment.successor.is_empty() {
            String::new()
        } else {
            format!(" -> {}", segment.successor)
        };
        let owner = or_dash(&segment.owner) + &handover;
        let lease = segment
            .lease_remaining_ms
            .map_or_else(|| "-".to_owned(), |ms| format!("{ms} ms"));
        let since = if segment.since_unix_ms == 0 {
            "-".to_owned()
        } else {
            ago(segment.since_unix_ms, now)
        };
        let devices = format!("{}/{} online", segment.devices_online, segment.devices);
        let fencing: Vec<String> = segment
            .rungs
            .iter()
            .map(|(level, count)| format!("{count} x {level}"))
            .collect();

        row([
            &segment.name,
            &owner,
            &segment.epoch.to_string(),
            &lease,
            &since,
            &or_dash(&segment.home),
            &devices,
            &or_dash(&fencing.join(", ")),
            &or_dash(
                &segment
                    .standbys
                    .as_ref()
                    .map(standbys::describe)
                    .unwrap_or_default(),
            ),
        ])
    };

    std::iter::once(header)
        .chain(status.segments.iter().map(to_row))
        .collect()
}

/// Returns one line for each item that needs attention.
fn site_warnings(status: &v1::GetClusterStatusResponse, now: Timestamp) -> Vec<String> {
    let leaderless = status.leader.is_empty().then(|| {
        let reachable = status.nodes.iter().filter(|node| node.role() != v1::NodeRole::Unreachable).count();
        format!("! {reachable} of {} nodes respond: nothing can be committed until a majority is running and connected", status.nodes.len())
    });

    let newest = status.newest_level;
    let all_support = newest > status.level && status.nodes.iter().all(|node| node.level >= newest);
    let raise_hint = all_support
        .then(|| format!("! all nodes support feature level {newest}; once you will not downgrade, run `labkeeper cluster level raise`"));

    let stalls = status
        .nodes
        .iter()
        .filter(|node| !node.stall.is_empty())
        .map(|node| format!("! {}", node.stall));
    let open_sessions = status.nodes.iter().filter(|node| has_lease_but_is_unreachable(node)).map(|node| {
        let outlook =
            if status.leader.is_empty() { "recording its end needs a quorum" } else { "it ends unless the node renews it at the leader" };
        format!("! {} has no connection to {}, whose lease session is still recorded as open: {outlook}", status.answered_by, node.name)
    });

    let unknown_reach = standbys::unknown_reach(status)
        .into_iter()
        .map(|line| format!("! {line}; {}", standbys::REACH_REMEDY));

    let other_site = (!status.other_site.is_empty()).then(|| format!("! {}", status.other_site));
    let site = other_site
        .into_iter()
        .chain(leaderless)
        .chain(open_sessions)
        .chain(stalls)
        .chain(unknown_reach)
        .chain(raise_hint);
    site.chain(
        status
            .segments
            .iter()
            .flat_map(|segment| segment_warnings(segment, now)),
    )
    .collect()
}

fn segment_warnings(segment: &v1::SegmentStatus, now: Timestamp) -> Vec<String> {
    let held = segment.held.iter().map(|held| {
        let reason = enum_text::describe_hold(held.hold.as_ref().map_or(0, |hold| hold.reason));
        format!(
            "! {}: {reason}; check the device, then run `labkeeper cluster confirm {}`",
            held.tag, held.tag
        )
    });

    let drifting = segment.drifting.iter().map(|drifting| {
        let setpoint = format_value(drifting.desired.as_ref());
        let actual = format_value(
            drifting
                .drift
                .as_ref()
                .and_then(|drift| drift.actual.as_ref()),
        );
        let outcome = enum_text::outcome(drifting.drift.as_ref().map_or(0, |drift| drift.outcome));
        format!(
            "! {}: the setpoint is {setpoint}, the device had {actual} ({outcome})",
            drifting.tag
        )
    });

    let quarantined = segment.quarantined.iter().map(|device| {
        format!(
            "! {}/{}: quarantined for {}: {}",
            segment.name,
            device.device,
            ago(device.since_unix_ms, now),
            device.reason
        )
    });

    let no_failover = (!segment.no_failover.is_empty()).then(|| {
        format!(
            "! {} has no failover: {}",
            segment.name, segment.no_failover
        )
    });
    let destination = if segment.home.is_empty() || segment.home == segment.owner {
        "the host of its devices"
    } else {
        &segment.home
    };
    let waits = segment.return_waits_for.iter().map(|cause| {
        format!(
            "the return of {} to {destination} waits for {cause}",
            segment.name
        )
    });

    held.chain(drifting)
        .chain(quarantined)
        .chain(no_failover)
        .chain(waits)
        .collect()
}

/// Formats a protobuf value. A type that this version does not know is shown as "-".
fn format_value(value: Option<&v1::Value>) -> String {
    value::to_text(
        value
            .cloned()
            .and_then(|value| Value::try_from(value).ok())
            .as_ref(),
    )
}

/// Explains the placement of a segment, if `--why` was given.
fn explain_placement(segment: &v1::SegmentStatus) -> Option<Vec<String>> {
    let placement = segment.placement.as_ref()?;
    let mut lines = vec![placement.in_words.clone()];
    if !segment.owner.is_empty() {
        lines.push(format!(
            "  {} got the segment because {}",
            segment.owner,
            enum_text::describe_cause(segment.cause)
        ));
    }

    let candidates = placement.candidates.iter().map(|candidate| {
        let eligibility = if candidate.eligible {
            "can own it"
        } else {
            "cannot own it"
        };
        row([
            &format!("  {}", candidate.node),
            eligibility,
            &candidate.why,
        ])
    });
    lines.extend(columns(&candidates.collect::<Vec<_>>()));
    Some(lines)
}

fn takeovers(takeovers: &[v1::TakeoverStatus], now: Timestamp) -> Vec<Vec<String>> {
    let header = row([
        "TAKEOVER",
        "FROM",
        "TO",
        "EPOCH",
        "AGO",
        "CAUSE",
        "ENDED",
        "ASSIGNED",
        "CONNECTED",
        "READ",
        "CONTROLLED",
    ]);
    let ms = |step: Option<u64>| step.map_or_else(|| "-".to_owned(), format_duration);
    let to_row = |takeover: &v1::TakeoverStatus| {
        row([
            &takeover.segment,
            &or_dash(&takeover.from),
            &takeover.to,
            &takeover.epoch.to_string(),
            &ago(takeover.began_unix_ms, now),
            enum_text::describe_cause(takeover.cause),
            &ms(takeover.ended_ms),
            &ms(Some(takeover.assigned_ms)),
            &ms(takeover.connected_ms),
            &ms(takeover.read_ms),
            &ms(takeover.enabled_ms),
        ])
    };

    std::iter::once(header)
        .chain(takeovers.iter().take(TAKEOVERS_SHOWN).map(to_row))
        .collect()
}

/// Formats the duration of a takeover step. Durations below 10 s are shown in milliseconds. Longer
/// ones, which occur after a shutdown of the whole cluster, are rounded.
fn format_duration(ms: u64) -> String {
    if ms < 10_000 {
        format!("{ms} ms")
    } else {
        value::span(Duration::from_millis(ms))
    }
}

/// Describes a takeover in one line: "cryo: lab-b -> lab-a, uncontrolled for 1911 ms".
pub(crate) fn describe_takeover(takeover: &v1::TakeoverStatus) -> String {
    let v1::TakeoverStatus {
        segment, from, to, ..
    } = takeover;
    match takeover.enabled_ms {
        Some(ms) => format!(
            "{segment}: {} -> {to}, uncontrolled for {}",
            or_dash(from),
            format_duration(ms)
        ),
        None => format!("{segment}: {} -> {to}, not controlled yet", or_dash(from)),
    }
}

#[cfg(test)]
mod tests {
    use super::super::sample::{NOON_MS, status, takeover};
    use super::*;

    const NOON: Timestamp = Timestamp::from_millis(NOON_MS);

    #[test]
    fn status_shows_nodes_segments_problems_and_takeovers() {
        let expected = [
            r#"site "Lab", version 7, feature level 2; leader lab-a, term 4; reported by lab-a"#,
            "1 voter (lab-a): the site stops if it fails; three nodes would tolerate one failure",
            "",
            "NODE   ID  ROLE              SESSION         GRPC            HTTP                   REACH  SAMPLES/S  APPLIED",
            "lab-a  1   leader, draining  alive 60 s      127.0.0.1:7601  http://127.0.0.1:7681  *      100        42",
            "lab-b  5   unreachable       ended 60 s ago  127.0.0.1:7605  http://127.0.0.1:7685  *      100        42",
            "",
            "SEGMENT  OWNER           EPOCH  LEASE    SINCE  HOME  DEVICES     FENCING         STANDBYS",
            "cryo     lab-a -> lab-b  2      1240 ms  30 s   -     2/3 online  2 x F1, 1 x F5  -",
            "",
            "! cryo/valve-1/open: held after a takeover: the tag is dangerous, and its device cannot reject a late write from a previous owner; check the device, then run `labkeeper cluster confirm cryo/valve-1/open`",
            "! cryo/chiller-1/temperature_setpoint: the setpoint is 12.5, the device had 20 (adopted)",
            "! cryo/pump-3: quarantined for 9.0 s: panicked 5 times",
            "",
            "cryo goes from lab-a to lab-b: the owner is being drained",
            "  lab-a got the segment because the owner's lease expired",
            "  lab-a  cannot own it  is being drained",
            "  lab-b  can own it     has 0 other segments",
            "",
            "TAKEOVER  FROM   TO     EPOCH  AGO   CAUSE                      ENDED    ASSIGNED  CONNECTED  READ     CONTROLLED",
            "cryo      lab-b  lab-a  2      32 s  the owner's lease expired  1810 ms  1810 ms   1840 ms    1902 ms  1911 ms",
            "",
        ];
        assert_eq!(text_at(&status(), NOON), expected.join("\n"));
    }

    #[test]
    fn healthy_lab_shows_only_two_tables() {
        let segments = vec![v1::SegmentStatus {
            name: "cryo".into(),
            owner: "lab-a".into(),
            ..v1::SegmentStatus::default()
        }];
        let quiet = v1::GetClusterStatusResponse {
            segments,
            takeovers: vec![],
            ..status()
        };
        assert_eq!(text_at(&quiet, NOON).matches("\n\n").count(), 2);
    }

    #[test]
    fn status_without_quorum_names_no_leader() {
        let lost = text_at(
            &v1::GetClusterStatusResponse {
                leader: String::new(),
                ..status()
            },
            NOON,
        );
        assert!(
            lost.starts_with(r#"site "Lab", version 7, feature level 2; no quorum and no leader, term 4; reported by lab-a"#),
            "{lost}"
        );
        assert!(
            lost.contains("\n! 1 of 2 nodes respond: nothing can be committed until"),
            "{lost}"
        );
        assert!(
            lost.contains("1 voter (lab-a): too few respond for a quorum"),
            "{lost}"
        );
    }

    #[test]
    fn unreachable_node_with_an_open_session_is_not_called_alive() {
        for (leader, outlook) in [
            ("lab-a", "it ends unless the node renews it at the leader"),
            ("", "recording its end needs a quorum"),
        ] {
            let mut cut_off = v1::GetClusterStatusResponse {
                leader: leader.into(),
                ..status()
            };
            cut_off.nodes[1].session = cut_off.nodes[0].session;
            let shown = text_at(&cut_off, NOON);
            let line = shown
                .lines()
                .find(|line| line.starts_with("lab-b"))
                .expect("a row");
            assert!(
                line.contains("unreachable")
                    && line.contains("renewed 0.2 s ago")
                    && !line.contains("alive"),
                "{line}"
            );
            let explanation = format!(
                "! lab-a has no connection to lab-b, whose lease session is still recorded as open: {outlook}\n"
            );
            assert!(shown.contains(&explanation), "{shown}");
        }
    }

    #[test]
    fn uninitialized_node_shows_how_to_init_or_join() {
        let empty = v1::GetClusterStatusResponse {
            answered_by: "lab-a".into(),
            ..Default::default()
        };
        assert!(
            text(&empty)
                .contains("lab-a belongs to no cluster: run `labkeeper cluster init --endpoint A`")
        );
    }

    #[test]
    fn status_shows_fault_tolerance_and_node_removal() {
        let describe = |voters: &[&str], may_lose| {
            let voters = voters.iter().map(|name| (*name).to_owned()).collect();
            fault_tolerance(&v1::GetClusterStatusResponse {
                voters,
                may_lose,
                ..status()
            })
            .unwrap_or_default()
        };
        assert_eq!(
            describe(&["a", "b", "c"], 1),
            "3 voters (a, b, c): can tolerate one failure"
        );
        assert_eq!(
            describe(&["a", "b", "c"], 0),
            "3 voters (a, b, c): cannot tolerate another failure"
        );
        assert!(describe(&["a", "b"], 0).contains("if either fails"));
        assert_eq!(describe(&[], 0), "", "version 0.1 reports no voters");
        let removed = text(&v1::GetClusterStatusResponse {
            removed: true,
            ..status()
        });
        assert!(
            removed.starts_with("lab-a was removed from the site: ")
                && removed.contains("labkeeper rejoin"),
            "{removed}"
        );
    }

    #[test]
    fn takeover_is_described_in_one_line() {
        assert_eq!(
            describe_takeover(&takeover()),
            "cryo: lab-b -> lab-a, uncontrolled for 1911 ms"
        );
        let in_progress = v1::TakeoverStatus {
            from: String::new(),
            enabled_ms: None,
            ..takeover()
        };
        assert_eq!(
            describe_takeover(&in_progress),
            "cryo: - -> lab-a, not controlled yet"
        );
        let long = v1::TakeoverStatus {
            enabled_ms: Some(1_189_904),
            ..takeover()
        };
        assert_eq!(
            describe_takeover(&long),
            "cryo: lab-b -> lab-a, uncontrolled for 20 min",
            "the whole cluster was off"
        );
    }
}
