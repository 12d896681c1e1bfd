//! Script commands for alarms.
//!
//! ```text
//! words NODE SEGMENT epoch=2 ALARM=active:30.5 ALARM=severe:41 ALARM=clear ALARM=bad:timeout ALARM=good ALARM=suppressed
//!     ALARM=unsuppressed ALARM=chattering:600:active          an owner's report
//! self NODE ALARM=active:why ALARM=clear session=3            a node's report about itself
//! ack ALARM OCCURRENCE by=ann because=..                      shelve ALARM 10s|once by=ann because=..
//! unshelve | oos | rts | reset | remark ALARM by=ann because=..
//! fire                                                        fires the timers that are due
//! ```

use super::arguments::ScriptArgs;
use super::print::seconds;
use super::{interpreter, site_config};
use labkeeper_alarm::{Alarm, AlarmReport};
use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::{
    AlarmCommand, AlarmOp, ConditionReport, Flood, JournalEntry, LogCommand, Machine, Operation,
    RequestOrigin,
};
use labkeeper_model::site::{AlarmClass, AlarmKind, AlarmSpec, Levels, Priority, SiteSpec};
use labkeeper_model::{AlarmId, Epoch, NodeId, SessionId, Timestamp};

/// Parses an alarm command. Returns `None` if `args` is another kind of command.
pub(crate) fn command(
    args: &ScriptArgs,
    machine: &Machine,
    now: Timestamp,
) -> Result<Option<LogCommand>, String> {
    let text = |key: &str| args.key(key).unwrap_or("").to_owned();
    let node = || {
        args.arg(1)?
            .parse::<u64>()
            .map_err(|error| error.to_string())
    };
    let actor = text("by");
    let reason = text("because");
    let alarm = || id(args.arg(1)?);
    Ok(Some(match args.arg(0)? {
        "words" => {
            let epoch = args.number("epoch")?.ok_or("epoch=")?;
            // The timestamps of an owner's reports must increase strictly, even if the script's
            // time does not advance.
            let now = Timestamp(
                now.0
                    + i64::try_from(machine.applied() * 1_000)
                        .map_err(|error| error.to_string())?,
            );
            LogCommand::Alarm(AlarmCommand::Report {
                node: NodeId(node()?),
                segment: args.arg(2)?.to_owned(),
                epoch: Epoch(epoch),
                reports: condition_reports(args, now)?,
            })
        }
        "self" => {
            let newest = machine
                .session(NodeId(node()?))
                .map_or(SessionId(0), |session| session.id);
            LogCommand::Alarm(AlarmCommand::ReportSystem {
                node: NodeId(node()?),
                session: SessionId(args.number("session")?.unwrap_or(newest.0)),
                reports: system_reports(args)?,
            })
        }
        "ack" => {
            let occurrence = args
                .arg(2)?
                .parse::<u64>()
                .map_err(|error| error.to_string())?;
            Operation::Alarm(alarm()?, AlarmOp::Acknowledge { occurrence })
                .into_command(RequestOrigin::new(actor, reason))
        }
        "shelve" => {
            let until = Some(args.arg(2)?)
                .filter(|text| *text != "once")
                .map(|text| interpreter::offset(now, text))
                .transpose()?;
            Operation::Alarm(alarm()?, AlarmOp::Shelve { until })
                .into_command(RequestOrigin::new(actor, reason))
        }
        "unshelve" => Operation::Alarm(alarm()?, AlarmOp::Unshelve)
            .into_command(RequestOrigin::new(actor, reason)),
        "oos" => Operation::Alarm(alarm()?, AlarmOp::OutOfService)
            .into_command(RequestOrigin::new(actor, reason)),
        "rts" => Operation::Alarm(alarm()?, AlarmOp::ReturnToService)
            .into_command(RequestOrigin::new(actor, reason)),
        "reset" => Operation::Alarm(alarm()?, AlarmOp::Reset)
            .into_command(RequestOrigin::new(actor, reason)),
        "remark" => Operation::Alarm(alarm()?, AlarmOp::Comment)
            .into_command(RequestOrigin::new(actor, reason)),
        _ => return Ok(None),
    }))
}

fn id(text: &str) -> Result<AlarmId, String> {
    AlarmId::parse(text).ok_or_else(|| format!("{text:?} is not an alarm id"))
}

/// Returns the `key=value` pairs whose key is an alarm id.
fn alarm_pairs(args: &ScriptArgs) -> impl Iterator<Item = (&String, &String)> {
    args.pairs
        .iter()
        .filter(|(key, _)| key.contains('/'))
        .map(|(key, value)| (key, value))
}

fn condition_reports(args: &ScriptArgs, now: Timestamp) -> Result<Vec<ConditionReport>, String> {
    let at = interpreter::offset(now, args.key("at").unwrap_or("0s"))?;
    let parse_pair = |(n, (alarm, text)): (i64, (&String, &String))| {
        Ok(ConditionReport {
            alarm: id(alarm)?,
            at: Timestamp(at.0 + n),
            report: parse_report(text)?,
        })
    };
    (0..).zip(alarm_pairs(args)).map(parse_pair).collect()
}

fn parse_report(text: &str) -> Result<AlarmReport, String> {
    let (kind, rest) = text.split_once(':').unwrap_or((text, ""));
    let value = || {
        Some(rest)
            .filter(|rest| !rest.is_empty())
            .map(interpreter::value)
    };
    Ok(match kind {
        "active" => AlarmReport::Active {
            severity: 1,
            value: value(),
        },
        "severe" => AlarmReport::Active {
            severity: 2,
            value: value(),
        },
        "clear" => AlarmReport::Clear { value: value() },
        "bad" => AlarmReport::Bad { cause: rest.into() },
        "good" => AlarmReport::Good,
        "suppressed" => AlarmReport::Suppressed(true),
        "unsuppressed" => AlarmReport::Suppressed(false),
        "chattering" => {
            let (cycles, state) = rest.split_once(':').ok_or("chattering:600:active")?;
            let cycles = cycles
                .parse()
                .map_err(|_| format!("{cycles} is not a number"))?;
            AlarmReport::Chattering {
                cycles,
                active: state == "active",
                severity: 1,
                value: None,
            }
        }
        other => return Err(format!("{other:?} is not a condition report")),
    })
}

fn system_reports(args: &ScriptArgs) -> Result<Vec<SystemReport>, String> {
    let parse_pair = |(alarm, text): (&String, &String)| {
        let (kind, detail) = text.split_once(':').unwrap_or((text, ""));
        Ok(SystemReport::new(
            id(alarm)?,
            kind == "active",
            detail.to_owned(),
        ))
    };
    alarm_pairs(args).map(parse_pair).collect()
}

/// `alarm chiller-1/temperature/high hi=30 on=5s off=5s re=60s priority=high class=latching
/// action=..`
pub(crate) fn add_alarm(args: &ScriptArgs, site: &mut SiteSpec) -> Result<(), String> {
    let mut path = args.arg(1)?.split('/');
    let mut part = || path.next().ok_or("write an alarm as device/tag/alarm");
    let device = part()?;
    let tag = part()?;
    let alarm = part()?;
    let tag = site
        .devices
        .get_mut(device)
        .and_then(|device| device.tags.get_mut(tag))
        .ok_or("configure the tag first")?;
    let time = |key: &str| args.key(key).map(site_config::duration).transpose();
    let limit = args
        .key("hi")
        .unwrap_or("30")
        .parse::<f64>()
        .map_err(|error| error.to_string())?;
    let mut spec = AlarmSpec {
        name: site_config::name(alarm)?,
        kind: AlarmKind::Levels(Levels {
            hi: Some(limit),
            hihi: Some(limit + 10.0),
            ..Levels::default()
        }),
        on_delay: time("on")?.unwrap_or_default(),
        off_delay: time("off")?.unwrap_or_default(),
        re_alarm: time("re")?,
        priority: priority(args)?,
        class: args.key("class").map(site_config::name).transpose()?,
        ..AlarmSpec::default()
    };
    spec.guidance.action = args.key("action").unwrap_or("").to_owned();
    tag.alarms.push(spec);
    Ok(())
}

fn priority(args: &ScriptArgs) -> Result<Priority, String> {
    args.key("priority")
        .map_or(Ok(Priority::Medium), parse_priority)
}

pub(crate) fn parse_priority(text: &str) -> Result<Priority, String> {
    Priority::ALL
        .iter()
        .find(|row| row.1 == text)
        .map(|row| row.0)
        .ok_or_else(|| format!("{text:?} is not a priority"))
}

/// `class NAME latching=true managed=true comment=true max=8h`
pub(crate) fn class(args: &ScriptArgs) -> Result<AlarmClass, String> {
    let flag = |key: &str| args.key(key) == Some("true");
    let max_shelve = args
        .key("max")
        .map_or(Ok(AlarmClass::MAX_SHELVE_DEFAULT), site_config::duration)?;
    Ok(AlarmClass {
        latching: flag("latching"),
        highly_managed: flag("managed"),
        needs_comment: flag("comment"),
        max_shelve,
        ..AlarmClass::default()
    })
}

/// Formats an alarm as one line: its state, followed by its value, text and deadline.
pub(crate) fn describe_alarm((id, alarm): (&AlarmId, &Alarm)) -> String {
    let value = alarm
        .value
        .as_ref()
        .map_or(String::new(), |value| format!(" = {value}"));
    let text = if alarm.text.is_empty() {
        String::new()
    } else {
        format!(": {}", alarm.text)
    };
    let due = alarm
        .due
        .map_or(String::new(), |due| format!(", due {}", seconds(due)));
    let priority = alarm.priority.as_str();
    format!(
        "{id} {} {} #{} {priority} since {}{value}{text}{due}",
        alarm.state().letter(),
        alarm.state(),
        alarm.occurrence,
        seconds(alarm.since)
    )
}

pub(crate) fn describe_journal_row(row: &JournalEntry) -> String {
    let announced = if row.announced { "*" } else { "" };
    let by = if row.actor.is_empty() {
        String::new()
    } else {
        format!(" by {}", row.actor)
    };
    let text = if row.text.is_empty() {
        String::new()
    } else {
        format!(": {}", row.text)
    };
    format!(
        "{} {} {}{announced} {} #{} {}{by}{text}",
        row.number,
        seconds(row.time),
        row.transition.as_str(),
        row.alarm,
        row.occurrence,
        row.state.letter()
    )
}

pub(crate) fn describe_flood(flood: &Flood) -> String {
    let ended = flood.ended.map_or("lasts".to_owned(), |ended| {
        format!("ended {}", seconds(ended))
    });
    format!(
        "{} from {}, {ended}: {} alarms, first {}",
        flood.area,
        seconds(flood.began),
        flood.alarms,
        flood.first_out
    )
}
