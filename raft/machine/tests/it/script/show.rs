//! The script command `show`, which prints one line for each item of the requested kind.

use super::arguments::ScriptArgs;
use super::print::{audit_line, describe_command, owner, seconds};
use super::{alarms, notifications};
use labkeeper_machine::{Drift, Hold, Machine, TakeoverRecord};
use labkeeper_model::{NodeId, SessionId, TagPath};

pub(crate) fn show(machine: &Machine, args: &ScriptArgs) -> Result<String, String> {
    let number = |n: usize| {
        args.arg(n)?
            .parse::<u64>()
            .map_err(|error| error.to_string())
    };
    let lines: Vec<String> = match args.arg(1)? {
        "nodes" => machine
            .nodes()
            .iter()
            .map(|(id, n)| {
                format!(
                    "{id} {} {} {} {}",
                    n.name,
                    n.grpc,
                    n.http,
                    n.reach.join(",")
                )
            })
            .collect(),
        "sessions" => machine
            .sessions()
            .iter()
            .map(|(node, session)| describe_session(node.0, session))
            .collect(),
        "owners" => machine
            .ownerships()
            .map(|(segment, ownership)| format!("{segment} {}", describe_ownership(&ownership)))
            .collect(),
        "owner" => vec![describe_ownership(&machine.ownership(args.arg(2)?))],
        "recorded" => machine
            .dump()
            .ownerships
            .iter()
            .map(|(segment, o)| {
                format!(
                    "{segment} {} epoch {}",
                    owner(o.owner.map(|id| id.0)),
                    o.epoch
                )
            })
            .collect(),
        "releases" => machine
            .segments_to_release(NodeId(number(2)?))
            .iter()
            .map(|(segment, epoch)| format!("{segment} epoch {epoch}"))
            .collect(),
        "why" => explain_placement(machine, args.arg(2)?)?,
        "review" => vec![
            machine
                .next_placement_review()
                .map_or("none".into(), seconds),
        ],
        "probes" => vec![format!(
            "probes: {}",
            machine.segments_to_probe(NodeId(number(2)?)).join(" ")
        )],
        "takeovers" => machine
            .takeovers()
            .map(|record| describe_takeover(record))
            .collect(),
        "holds" => machine
            .held_tags()
            .map(|(tag, hold)| describe_hold(tag, hold))
            .collect(),
        "drifts" => machine
            .drifts()
            .map(|(tag, drift)| describe_drift(tag, drift))
            .collect(),
        "quarantined" => machine
            .quarantined()
            .map(|(device, q)| {
                format!(
                    "{device} by node {} epoch {}: {}",
                    q.node, q.epoch, q.reason
                )
            })
            .collect(),
        "departures" => {
            let describe = |(session, version): (&SessionId, &u64)| {
                format!("session {session} until it drives by version {version}")
            };
            let device_moves = machine.dump().device_moves;
            device_moves
                .iter()
                .map(|(address, sessions)| {
                    format!(
                        "{address}: {}",
                        sessions.iter().map(describe).collect::<Vec<_>>().join(", ")
                    )
                })
                .collect()
        }
        "setpoints" => machine
            .setpoints()
            .map(|(tag, s)| {
                format!(
                    "{tag} = {}, revision {}, {}, by {:?} because {:?}",
                    s.value, s.revision, s.state, s.actor, s.reason
                )
            })
            .collect(),
        "commands" => machine
            .recent_commands()
            .map(|record| describe_command(record))
            .collect(),
        "outstanding" => machine
            .outstanding(args.arg(2)?)
            .map(|record| describe_command(record))
            .collect(),
        "deadline" => vec![machine.next_deadline().map_or("none".into(), seconds)],
        "audit" => {
            let is_selected = |action: &str| {
                args.key("of")
                    .is_none_or(|actions| actions.split(',').any(|wanted| wanted == action))
            };
            machine
                .audit()
                .filter(|entry| is_selected(&entry.action))
                .map(|entry| audit_line(entry))
                .collect()
        }
        "tokens" => args.positional[2..]
            .iter()
            .map(|token| super::access::describe_token(machine, token))
            .collect(),
        "control" => super::control::show_control(machine, seconds),
        "alarms" => machine
            .alarm_records()
            .map(|(id, alarm)| alarms::describe_alarm((id, alarm)))
            .collect(),
        "journal" => machine
            .alarm_journal()
            .map(|row| alarms::describe_journal_row(row))
            .collect(),
        "floods" => machine.floods().map(alarms::describe_flood).collect(),
        "notices" => notifications::describe_all(machine),
        "routes" => machine
            .route_stats()
            .map(|(route, record)| notifications::describe_route(route, &record))
            .collect(),
        "ramps" => super::operate::show_ramps(machine),
        "selections" => super::operate::show_selections(machine),
        "interlocks" => super::control::show_interlocks(machine, seconds),
        "explain" => super::control::explain(machine, args)?,
        "timer" => vec![machine.next_timer().map_or("none".into(), seconds)],
        "entry" => vec![format!(
            "entry {} at {}, site version {}",
            machine.applied(),
            seconds(machine.time()),
            machine.site_version()
        )],
        other => return Err(format!("cannot show {other:?}")),
    };
    Ok(lines.into_iter().map(|line| line + "\n").collect())
}

fn describe_session(node: u64, session: &labkeeper_machine::Session) -> String {
    let end = session
        .ended
        .map_or(String::new(), |ended| format!(", ended {}", seconds(ended)));
    let opened = seconds(session.opened);
    let renewed = seconds(session.renewed);
    format!(
        "node {node}: session {}, opened {opened}, renewal {} at {renewed}{end}",
        session.id, session.seq
    )
}

fn describe_ownership(ownership: &labkeeper_machine::Ownership) -> String {
    let next = ownership
        .successor
        .map_or(String::new(), |next| format!(", next node {next}"));
    let vacancy = ownership.vacancy.map_or(String::new(), |vacancy| {
        format!(", left by node {}: {}", vacancy.from, vacancy.cause)
    });
    format!(
        "{} epoch {}{next}{vacancy}",
        owner(ownership.owner.map(|id| id.0)),
        ownership.epoch
    )
}

fn describe_hold(tag: &TagPath, hold: &Hold) -> String {
    let actual = hold
        .actual
        .as_ref()
        .map_or("not read".to_owned(), |actual| format!("reading {actual}"));
    format!(
        "{tag} since {} epoch {}, {actual}: {}",
        seconds(hold.since),
        hold.epoch,
        hold.reason.describe()
    )
}

fn describe_drift(tag: &TagPath, drift: &Drift) -> String {
    let actual = drift
        .outcome
        .actual()
        .map_or(String::new(), |actual| format!(" {actual}"));
    format!(
        "{tag} since {} epoch {}: {}{actual}",
        seconds(drift.since),
        drift.epoch,
        drift.outcome.as_str()
    )
}

fn explain_placement(machine: &Machine, segment: &str) -> Result<Vec<String>, String> {
    let placement = machine.placement(segment).ok_or("no such segment")?;
    let candidates = placement.candidates.iter().map(|candidate| {
        let eligibility = if candidate.eligible { "can" } else { "cannot" };
        format!(
            "  node {} {eligibility}: {}",
            candidate.node, candidate.reason
        )
    });
    Ok([placement.summary.clone()]
        .into_iter()
        .chain(candidates)
        .collect())
}

fn describe_takeover(record: &TakeoverRecord) -> String {
    let time = |time: Option<labkeeper_model::Timestamp>| time.map_or("-".into(), seconds);
    let reported = record.report.map_or("not told".to_owned(), |report| {
        let [connected, read, enabled] =
            [report.connected, report.read, report.enabled].map(seconds);
        let gap = record.gap().unwrap_or_default().as_millis();
        format!(
            "connected {connected}, read {read}, enabled {enabled}, {}/{} devices, gap {gap} ms",
            report.devices_reached, report.devices
        )
    });
    format!(
        "{} {} -> node {} epoch {} ({}): renewed {}, ended {}, assigned {} by entry {}; {reported}",
        record.segment,
        owner(record.from.map(|id| id.0)),
        record.to,
        record.epoch,
        record.cause,
        time(record.last_renewal),
        time(record.ended),
        seconds(record.assigned),
        record.log_index,
    )
}
