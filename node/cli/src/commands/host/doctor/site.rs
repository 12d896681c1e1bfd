//! The checks of the site, based on the cluster status and the alarms that the local node reports.
//! This module does no I/O.

use super::Finding;
use crate::commands::cluster::health::{STARVATION_REMEDY, stall_remedy};
use crate::commands::cluster::status::standbys;
use labkeeper_host::VERSION;
use labkeeper_model::{ErrorCode, LeaseTerms, SystemAlarm};
use labkeeper_proto::v1::{self, GetClusterStatusResponse as Status, NodeStatus};
use std::collections::BTreeMap;
use std::time::Duration;

/// The clock offset above which a node also raises an alarm.
const CLOCK_OFFSET_MAX_MS: f64 = 100.0;
/// Free space below this causes a warning. It is twice the level at which history recording stops.
const FREE_BYTES_MIN: u64 = 4 << 30;
const HOUR_MS: i64 = 3_600_000;
/// At this age, two daily backups are missing.
const BACKUP_AGE_MS_MAX: i64 = 48 * HOUR_MS;

pub(super) fn findings(status: &Status, now_ms: i64) -> Vec<Finding> {
    if !status.initialised {
        return vec![Finding::fault(
            "node",
            ErrorCode::NotInitialised,
            "the node belongs to no site",
            "run `labkeeper setup` to initialize or join one",
        )];
    }
    if status.removed {
        return vec![Finding::fault(
            "node",
            ErrorCode::NodeRemoved,
            "the node was removed from the site",
            "stop it and run `labkeeper rejoin`",
        )];
    }
    if status.rehearsal {
        return vec![Finding::warning(
            "node",
            "the node runs a rehearsal and controls no device",
            ErrorCode::Rehearsal.remedy(),
        )];
    }

    let for_each_node = |check_node: &dyn Fn(&NodeStatus) -> Option<Finding>| {
        status
            .nodes
            .iter()
            .filter(|node| is_reachable(node))
            .filter_map(check_node)
            .collect()
    };
    let checks = [
        // This check comes first, because a stall is the cause of the other findings about that
        // node.
        (
            "progress",
            status.nodes.iter().filter_map(stall).collect(),
            "no node is stalled".to_owned(),
        ),
        (
            "members",
            members(status),
            "all nodes can reach each other".to_owned(),
        ),
        (
            "votes",
            quorum(status).into_iter().collect(),
            format!(
                "{} of {} voters can fail without losing the quorum",
                status.may_lose,
                status.voters.len()
            ),
        ),
        // During a clock jump the majority may be wrong, so individual clocks are not compared with
        // it.
        (
            "clock",
            clock_jump(status).map_or_else(|| for_each_node(&clock), |jump| vec![jump]),
            format!("all clocks agree within {CLOCK_OFFSET_MAX_MS} ms"),
        ),
        (
            "disk",
            for_each_node(&free_space),
            "all nodes have enough free space".to_owned(),
        ),
        (
            "versions",
            [for_each_node(&version), level(status).into_iter().collect()].concat(),
            format!("{VERSION}, feature level {}", status.level),
        ),
        (
            "backups",
            for_each_node(&|node| backup(node, now_ms)),
            "no backup is overdue".to_owned(),
        ),
        (
            "devices",
            status
                .segments
                .iter()
                .flat_map(|segment| [devices(segment), failover(segment)])
                .flatten()
                .collect(),
            "all devices respond to their owners".to_owned(),
        ),
    ];

    checks
        .into_iter()
        .flat_map(|(check, problems, ok_text)| {
            if problems.is_empty() {
                vec![Finding::ok(check, ok_text)]
            } else {
                problems
            }
        })
        .chain(standby_findings(status))
        .chain(timing(status))
        .collect()
}

/// Reports each node that has detected a restored copy of this site, or the site that this one
/// replaced. The status covers only the local node. The alarms cover all nodes, but need a quorum
/// and feature level 3.
pub(super) fn other_sites(status: &Status, alarms: &[v1::AlarmStatus]) -> Vec<Finding> {
    let local_report = (!status.other_site.is_empty())
        .then_some((status.answered_by.as_str(), status.other_site.as_str()));
    let active = alarms.iter().filter(|alarm| alarm.active);
    let raised = active.filter_map(|alarm| {
        Some((
            alarm.alarm.strip_prefix(&SystemAlarm::OtherSite.prefix())?,
            alarm.text.as_str(),
        ))
    });
    let reports: BTreeMap<&str, &str> = raised.chain(local_report).collect();

    let remedy = "two sites must not control the same devices: stop one of them, and then check the values of the devices";
    reports
        .into_iter()
        .map(|(node, report)| {
            Finding::fault(
                "other-site",
                ErrorCode::SiteAlive,
                format!("{node}: {report}"),
                remedy,
            )
        })
        .collect()
}

/// Reports the active alarm of a node that stays off or records no history.
pub(super) fn lost_service(alarm: &v1::AlarmStatus) -> Option<Finding> {
    if !alarm.active {
        return None;
    }

    let (kind, node) = SystemAlarm::parse(&alarm.alarm)?;
    let remedy = kind.declaration().remedy;
    match kind {
        SystemAlarm::NodeOff => Some(Finding::warning("members", &alarm.text, remedy)),
        SystemAlarm::NotRecorded => {
            let text = format!("{node}: {}", alarm.text);
            Some(Finding::fault(
                "history",
                ErrorCode::DataDirUnusable,
                text,
                remedy,
            ))
        }
        _ => None,
    }
}

fn is_reachable(node: &NodeStatus) -> bool {
    node.role() != v1::NodeRole::Unreachable
}

/// Checks that the nodes can reach each other. A node that only some others can reach is running,
/// so the network is at fault.
fn members(status: &Status) -> Vec<Finding> {
    let check = |node: &NodeStatus| {
        let reachable = || status.nodes.iter().filter(|other| is_reachable(other));
        let cut_off: Vec<&str> = reachable()
            .filter(|other| other.unreached.contains(&node.name))
            .map(|other| other.name.as_str())
            .collect();

        let remedy = if reachable().count() == 1 && status.nodes.len() > 2 {
            "this node reaches no other node, so check its own network and outbound firewall first; then run `labkeeper doctor` there"
        } else if cut_off.len() < reachable().count() {
            "it is running: open that port in its firewall and on the network path, and check [advertise]"
        } else {
            "run `labkeeper doctor` on that host; if the node is running, open that port in its firewall"
        };

        let text = format!(
            "{} at {} is unreachable from {}",
            node.name,
            node.grpc,
            cut_off.join(", ")
        );
        // Nodes need a few seconds to poll a new member, and the status does not show when a node
        // joined.
        let remedy = format!(
            "{remedy}. If a node has just started or joined, first repeat the check in a few seconds"
        );
        (!cut_off.is_empty())
            .then(|| Finding::fault("members", ErrorCode::NodeUnreachable, text, remedy))
    };

    status.nodes.iter().filter_map(check).collect()
}

fn stall(node: &NodeStatus) -> Option<Finding> {
    if node.starved && node.stall.is_empty() {
        let text = format!(
            "{} lacks processor time: its own timers are late",
            node.name
        );
        return Some(Finding::warning("progress", text, STARVATION_REMEDY));
    }

    let remedy = stall_remedy(node.starved);
    (!node.stall.is_empty()).then(|| {
        Finding::fault(
            "progress",
            ErrorCode::NodeUnreachable,
            node.stall.clone(),
            remedy,
        )
    })
}

fn quorum(status: &Status) -> Option<Finding> {
    let voters = status.voters.join(", ");
    if status.leader.is_empty() {
        let remedy = "restart the other nodes; if they are permanently lost, run `labkeeper cluster recover --look`";
        let text = format!(
            "no quorum among {voters} is reachable from this node, so it controls no device"
        );
        return Some(Finding::fault("votes", ErrorCode::NoLeader, text, remedy));
    }

    let remedy = if status.voters.len() < 3 && !status.allowed_voters.is_empty() {
        "allow at least three running nodes to vote with `labkeeper cluster voters set`"
    } else if status.voters.len() < 3 {
        "use three nodes to tolerate the loss of any one"
    } else {
        "restart or replace the unreachable nodes"
    };
    (status.may_lose == 0).then(|| {
        Finding::warning(
            "votes",
            format!("the site loses its quorum if one voter fails ({voters})"),
            remedy,
        )
    })
}

fn clock_jump(status: &Status) -> Option<Finding> {
    let time = status.time.filter(|time| time.clocks_ahead_ms.is_some())?;
    let remedy = "if the clocks are wrong, fix the time service; if they are right, run `labkeeper cluster time correct`";
    Some(Finding::warning(
        "clock",
        crate::commands::cluster::site_time::describe(time),
        remedy,
    ))
}

fn clock(node: &NodeStatus) -> Option<Finding> {
    let ahead_ms = node
        .clock_ahead_ms
        .filter(|ms| ms.abs() > CLOCK_OFFSET_MAX_MS)?;
    let text = format!(
        "the clock of {} is {:+.2} s off the others",
        node.name,
        ahead_ms / 1e3
    );
    Some(Finding::warning(
        "clock",
        text,
        "use the same time server on all hosts: `timedatectl timesync-status`, `chronyc tracking`",
    ))
}

fn free_space(node: &NodeStatus) -> Option<Finding> {
    let free = node
        .disk
        .filter(|disk| disk.free_bytes < FREE_BYTES_MIN)?
        .free_bytes;
    let text = format!(
        "{} has {} MiB free; history recording stops below 2048 MiB",
        node.name,
        free >> 20
    );
    Some(Finding::warning(
        "disk",
        text,
        "free disk space, or lower `keep` or `disk` in [history]",
    ))
}

fn version(node: &NodeStatus) -> Option<Finding> {
    let text = format!(
        "{} runs {}, but {VERSION} is installed here",
        node.name, node.version
    );
    (node.version != VERSION).then(|| {
        Finding::warning(
            "versions",
            text,
            "install the newer version on all hosts, and run `labkeeper restart` on each in turn",
        )
    })
}

fn level(status: &Status) -> Option<Finding> {
    let supported = status
        .nodes
        .iter()
        .map(|node| node.level)
        .min()
        .filter(|supported| *supported > status.level)?;
    let text = format!(
        "the site is at feature level {}, but all nodes support level {supported}",
        status.level
    );
    Some(Finding::warning(
        "versions",
        text,
        "run `labkeeper cluster level raise` once you are sure that you will not downgrade",
    ))
}

/// Shows how long the leader waits before it reassigns a failed node's segments. Warns if the nodes
/// have different lease terms.
fn timing(status: &Status) -> Option<Finding> {
    let mut nodes_by_terms: BTreeMap<LeaseTerms, Vec<&str>> = BTreeMap::new();
    for node in &status.nodes {
        if let Some(session) = node.session.filter(|session| session.alive) {
            let [renew, lease, guard] =
                [session.renew_ms, session.lease_ms, session.guard_ms].map(Duration::from_millis);
            nodes_by_terms
                .entry(LeaseTerms {
                    renew,
                    lease,
                    guard,
                    drift_ppm: session.drift_ppm,
                })
                .or_default()
                .push(&node.name);
        }
    }

    let wait = |terms: &LeaseTerms| {
        format!(
            "{:.2} s (renew {:?}, lease {:?}, guard {:?})",
            terms.expiry_delay().as_secs_f64(),
            terms.renew,
            terms.lease,
            terms.guard
        )
    };
    if nodes_by_terms.len() <= 1 {
        let terms = nodes_by_terms.keys().next()?;
        return Some(Finding::ok(
            "timing",
            format!(
                "a failed node's segments are reassigned after {}",
                wait(terms)
            ),
        ));
    }

    let groups: Vec<String> = nodes_by_terms
        .iter()
        .map(|(terms, nodes)| format!("{} for {}", wait(terms), nodes.join(", ")))
        .collect();
    let text = format!(
        "the wait before a takeover differs between nodes: {}",
        groups.join("; ")
    );
    Some(Finding::warning(
        "timing",
        text,
        "put the same [timing] into every node.toml, and run `labkeeper restart` on each node in turn",
    ))
}

fn backup(node: &NodeStatus, now_ms: i64) -> Option<Finding> {
    let text = match node.backup_unix_ms.map(|backup_ms| now_ms - backup_ms) {
        Some(age_ms @ BACKUP_AGE_MS_MAX..) => format!(
            "the last backup of {} is {} h old",
            node.name,
            age_ms / HOUR_MS
        ),
        None if node.uptime_ms > HOUR_MS.unsigned_abs() => format!("{} has no backup", node.name),
        _ => return None,
    };

    Some(Finding::warning(
        "backups",
        text,
        "check its log, and [backup] in its node.toml",
    ))
}

fn devices(segment: &v1::SegmentStatus) -> Option<Finding> {
    let v1::SegmentStatus {
        name,
        owner,
        devices,
        devices_online,
        ..
    } = segment;
    if owner.is_empty() {
        return Some(Finding::warning(
            "devices",
            format!("segment {name} has no owner"),
            "`labkeeper cluster status --why` shows why no node can own it",
        ));
    }

    let text = format!("{devices_online} of {devices} devices in {name} respond to {owner}");
    (devices_online < devices).then(|| {
        Finding::warning(
            "devices",
            text,
            format!("`labkeeper get '{name}/**'` shows why"),
        )
    })
}

fn standby_findings(status: &Status) -> Vec<Finding> {
    let mut findings: Vec<Finding> = standbys::unknown_reach(status)
        .into_iter()
        .map(|text| Finding::warning("standbys", text, standbys::REACH_REMEDY))
        .collect();

    for segment in &status.segments {
        let Some(nodes) = &segment.standbys else {
            continue;
        };

        let name = &segment.name;
        let text = format!("standbys of {name}: {}", standbys::describe(nodes));
        findings.push(if nodes.nodes.is_empty() {
            let remedy = "`labkeeper cluster status --why` shows why no other node can take it";
            Finding::warning("standbys", format!("{name} has no standby"), remedy)
        } else if standbys::is_incomplete(nodes) {
            let remedy = "put a gate before those devices, or name a second host in `attached_to`";
            Finding::warning("standbys", text, remedy)
        } else {
            Finding::ok("standbys", text)
        });
    }
    findings
}

fn failover(segment: &v1::SegmentStatus) -> Option<Finding> {
    let (cause, remedy) = segment.no_failover.rsplit_once("; ")?;
    Some(Finding::warning(
        "devices",
        format!("{} has no failover: {cause}", segment.name),
        remedy,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies a change to a healthy site of three nodes, and returns the resulting warnings and
    /// faults.
    fn problems_after(change: impl FnOnce(&mut Status)) -> String {
        let voters: Vec<String> = ["a", "b", "c"].map(Into::into).into();
        let node = |name: &String| NodeStatus {
            name: name.clone(),
            grpc: format!("{name}:1"),
            version: VERSION.into(),
            level: 2,
            ..Default::default()
        };
        let nodes = voters.iter().map(node).collect();
        let mut status = Status {
            initialised: true,
            leader: "a".into(),
            nodes,
            voters,
            may_lose: 1,
            level: 2,
            ..Default::default()
        };
        change(&mut status);
        let problems = findings(&status, 50 * HOUR_MS)
            .into_iter()
            .filter(|finding| finding.verdict != "ok");
        problems
            .map(|finding| {
                format!(
                    "{}: {}; {}\n",
                    finding.verdict, finding.text, finding.remedy
                )
            })
            .collect()
    }

    #[test]
    fn each_problem_is_reported_once_and_a_healthy_site_has_none() {
        assert_eq!(problems_after(|_| ()), "");
        let dead = |status: &mut Status| {
            status.nodes[..2]
                .iter_mut()
                .for_each(|node| node.unreached = vec!["c".into()]);
            status.nodes[2] = NodeStatus {
                role: v1::NodeRole::Unreachable.into(),
                version: String::new(),
                ..status.nodes[2].clone()
            };
        };
        let cryo = v1::SegmentStatus {
            name: "cryo".into(),
            owner: "b".into(),
            devices: 3,
            devices_online: 2,
            ..Default::default()
        };
        for (actual, expected) in [
            (
                problems_after(|status| status.nodes[1].unreached = vec!["a".into()]),
                "fault: a at a:1 is unreachable from b; it is running",
            ),
            (
                problems_after(dead),
                "fault: c at c:1 is unreachable from a, b; run `labkeeper doctor` on that host",
            ),
            (
                problems_after(|status| status.nodes[1].stall = "b cannot apply".into()),
                "fault: b cannot apply; check its firewall",
            ),
            (
                problems_after(|status| status.nodes[1].starved = true),
                "warning: b lacks processor time: its own timers are late; move other load",
            ),
            (
                problems_after(|status| status.leader.clear()),
                "fault: no quorum among a, b, c",
            ),
            (
                problems_after(|status| status.removed = true),
                "fault: the node was removed from the site",
            ),
            (
                problems_after(|status| status.may_lose = 0),
                "warning: the site loses its quorum",
            ),
            (
                problems_after(|status| status.level = 1),
                "warning: the site is at feature level 1, but all nodes support level 2",
            ),
            (
                problems_after(|status| status.nodes[1].clock_ahead_ms = Some(-300.0)),
                "warning: the clock of b is -0.30 s off",
            ),
            (
                problems_after(|status| status.nodes[1].disk = Some(v1::DiskSpace::default())),
                "warning: b has 0 MiB free",
            ),
            (
                problems_after(|status| status.nodes[1].version = "0.1.0".into()),
                "warning: b runs 0.1.0",
            ),
            (
                problems_after(|status| status.nodes[1].backup_unix_ms = Some(HOUR_MS)),
                "warning: the last backup of b is 49 h old",
            ),
            (
                problems_after(|status| status.nodes[1].uptime_ms = u64::MAX),
                "warning: b has no backup",
            ),
            (
                problems_after(|status| status.segments.push(cryo)),
                "warning: 2 of 3 devices in cryo respond to b",
            ),
        ] {
            assert!(
                actual.starts_with(expected) && actual.lines().count() == 1,
                "{expected}\n{actual}"
            );
        }
    }

    #[test]
    fn timing_shows_the_takeover_wait_and_warns_if_nodes_differ() {
        let timing_with = |sessions: [(u64, bool); 2]| {
            let node = |(name, (lease_ms, alive)): (&str, (u64, bool))| {
                let session = v1::SessionStatus {
                    alive,
                    renew_ms: 75,
                    lease_ms,
                    guard_ms: 150,
                    drift_ppm: 10_000,
                    ..Default::default()
                };
                NodeStatus {
                    name: name.into(),
                    session: Some(session),
                    ..Default::default()
                }
            };
            let nodes = ["a", "b"].into_iter().zip(sessions).map(node).collect();
            let found = findings(
                &Status {
                    initialised: true,
                    nodes,
                    ..Default::default()
                },
                0,
            );
            found
                .into_iter()
                .find(|finding| finding.check == "timing")
                .map(|finding| format!("{}: {}", finding.verdict, finding.text))
        };
        let fast = "0.66 s (renew 75ms, lease 500ms, guard 150ms)";
        let slow = "1.68 s (renew 75ms, lease 1.5s, guard 150ms)";
        let same = Some(format!(
            "ok: a failed node's segments are reassigned after {fast}"
        ));
        assert_eq!(timing_with([(500, true), (500, true)]), same);
        assert_eq!(
            timing_with([(500, true), (1500, false)]),
            same,
            "an ended session does not count"
        );
        let mixed = format!(
            "warning: the wait before a takeover differs between nodes: {fast} for b; {slow} for a"
        );
        assert_eq!(timing_with([(1500, true), (500, true)]), Some(mixed));
        assert_eq!(timing_with([(500, false), (500, false)]), None);
    }

    #[test]
    fn node_that_stays_off_or_records_nothing_is_reported() {
        let verdict = |id: &str, active| {
            let alarm = v1::AlarmStatus {
                alarm: id.into(),
                active,
                ..Default::default()
            };
            lost_service(&alarm).map(|finding| finding.verdict)
        };

        assert_eq!(verdict("system/node-off/b", true), Some("warning"));
        assert_eq!(verdict("system/not-recorded/b", true), Some("fault"));
        assert_eq!(verdict("system/not-recorded/b", false), None);
        assert_eq!(verdict("system/clock/b", true), None);
    }

    #[test]
    fn isolated_node_is_advised_to_check_its_own_firewall() {
        let findings = problems_after(|status| {
            status.nodes[0].unreached = vec!["b".into(), "c".into()];
            status.nodes[1..]
                .iter_mut()
                .for_each(|node| node.role = v1::NodeRole::Unreachable.into());
        });
        assert_eq!(
            findings
                .matches("check its own network and outbound firewall")
                .count(),
            2,
            "{findings}"
        );
        assert_eq!(
            findings
                .matches("If a node has just started or joined")
                .count(),
            2,
            "{findings}"
        );
    }

    #[test]
    fn other_site_is_a_fault_once_for_each_node_that_detected_it() {
        let alarm = |id: &str, active| v1::AlarmStatus {
            alarm: id.into(),
            active,
            text: "a copy runs".into(),
            ..Default::default()
        };
        let alarms = [
            alarm("system/other-site/a", true),
            alarm("system/other-site/b", true),
            alarm("system/other-site/c", false),
            alarm("system/disk/c", true),
        ];
        let status = Status {
            answered_by: "a".into(),
            other_site: "a copy runs at x:1".into(),
            ..Default::default()
        };
        let lines = |found: Vec<Finding>| {
            found
                .iter()
                .map(|finding| format!("{} {}", finding.verdict, finding.text))
                .collect::<Vec<_>>()
        };
        assert_eq!(
            lines(other_sites(&status, &alarms)),
            ["fault a: a copy runs at x:1", "fault b: a copy runs"]
        );
        assert_eq!(
            lines(other_sites(&status, &[])),
            ["fault a: a copy runs at x:1"]
        );
        assert!(other_sites(&Status::default(), &alarms[2..]).is_empty());
    }
}
