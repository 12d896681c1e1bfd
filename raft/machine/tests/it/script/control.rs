//! Script commands for control locks and interlocks.
//!
//! ```text
//! control take SCOPE by=ann through=desk for=30s because=..      control renew SCOPE by=ann through=desk
//! control give SCOPE by=ann      control ask SCOPE by=bob because=..      control break SCOPE by=bob because=..
//! interlock report NODE SEGMENT epoch=1 NAME=healthy NAME="tripped:why" forced=NAME:TAG,NAME:TAG finished=TAG
//! interlock reset NAME by=ann because=..      interlock defeat NAME in=2h by=ann because=..      interlock restore NAME by=ann
//! ```

use super::arguments::ScriptArgs;
use super::interpreter::offset;
use super::site_config;
use labkeeper_machine::commands::control_lock::{CONTROL_DURATION_DEFAULT, HandoverRequest};
use labkeeper_machine::interlocks::Verdict;
use labkeeper_machine::{
    ControlOp, InterlockCommand, InterlockOp, LogCommand, Machine, Operation, RequestOrigin,
};
use labkeeper_model::{Epoch, Scope, TagPath, Timestamp};

/// Parses a control lock or interlock command. Returns `None` if `args` is another kind of command.
pub(crate) fn command(args: &ScriptArgs, now: Timestamp) -> Result<Option<LogCommand>, String> {
    Ok(Some(match args.arg(0)? {
        "control" => control_lock(args)?,
        "interlock" => interlock(args, now)?,
        _ => return Ok(None),
    }))
}

fn interlock(args: &ScriptArgs, now: Timestamp) -> Result<LogCommand, String> {
    let text = |key: &str| args.key(key).unwrap_or("").to_owned();
    let name = || site_config::name(args.arg(2)?);
    let actor = text("by");
    let reason = text("because");
    Ok(match args.arg(1)? {
        "report" => LogCommand::Interlock(report(args)?),
        "reset" => Operation::Interlock(name()?, InterlockOp::Reset)
            .into_command(RequestOrigin::new(actor, reason)),
        "defeat" => {
            let until = offset(now, args.key("in").ok_or("in=")?)?;
            Operation::Interlock(name()?, InterlockOp::Defeat { until })
                .into_command(RequestOrigin::new(actor, reason))
        }
        "restore" => Operation::Interlock(name()?, InterlockOp::EndDefeat)
            .into_command(RequestOrigin::new(actor, reason)),
        other => return Err(format!("interlock {other:?} is not a command")),
    })
}

fn report(args: &ScriptArgs) -> Result<InterlockCommand, String> {
    let pairs = args
        .pairs
        .iter()
        .filter(|(key, _)| key != "epoch" && key != "forced" && key != "finished");
    let verdict = |text: &str| match text.split_once(':') {
        Some(("tripped", reason)) => Ok(Verdict::Tripped {
            reason: reason.to_owned(),
        }),
        Some(("pending", reason)) => Ok(Verdict::Pending {
            reason: reason.to_owned(),
        }),
        None if text == "healthy" => Ok(Verdict::Healthy),
        _ => Err(format!("{text:?} is not a verdict")),
    };
    let states = pairs
        .map(|(interlock, text)| Ok((site_config::name(interlock)?, verdict(text)?)))
        .collect::<Result<_, String>>()?;
    let forced = args
        .key("forced")
        .unwrap_or("")
        .split(',')
        .filter(|word| !word.is_empty())
        .map(|word| {
            let (interlock, tag) = word.split_once(':').ok_or("forced is written NAME:TAG")?;
            Ok((
                site_config::name(interlock)?,
                TagPath::parse(tag).map_err(|error| error.to_string())?,
            ))
        });
    let node = args.arg(2)?.parse().map_err(|_| "invalid node id")?;
    let epoch = args.number("epoch")?.ok_or("epoch=")?;
    let finished = args
        .key("finished")
        .map(TagPath::parse)
        .transpose()
        .map_err(|error| error.to_string())?;
    Ok(InterlockCommand::Report {
        finished: finished.into_iter().collect(),
        found_on: vec![],
        switched_off: vec![],
        node,
        segment: args.arg(3)?.to_owned(),
        epoch: Epoch(epoch),
        states,
        forced: forced.collect::<Result<_, String>>()?,
    })
}

fn control_lock(args: &ScriptArgs) -> Result<LogCommand, String> {
    let text = |key: &str| args.key(key).unwrap_or("").to_owned();
    let scope = Scope::parse(args.arg(2)?).ok_or("invalid scope")?;
    let actor = text("by");
    let client = text("through");
    let reason = text("because");
    Ok(match args.arg(1)? {
        "take" => {
            let duration = args
                .key("for")
                .map_or(Ok(CONTROL_DURATION_DEFAULT), site_config::duration)?;
            Operation::Control(scope, ControlOp::Take { duration })
                .into_command(RequestOrigin::new(actor, reason).with_client(client))
        }
        "renew" => Operation::Control(scope, ControlOp::Renew)
            .into_command(RequestOrigin::new(actor, "").with_client(client)),
        "give" => {
            Operation::Control(scope, ControlOp::Give).into_command(RequestOrigin::new(actor, ""))
        }
        "ask" => Operation::Control(scope, ControlOp::Ask)
            .into_command(RequestOrigin::new(actor, reason)),
        "break" => Operation::Control(scope, ControlOp::Break)
            .into_command(RequestOrigin::new(actor, reason)),
        other => return Err(format!("control {other:?} is not a command")),
    })
}

/// Returns a line for each control lock, and then one for each lock that was lost.
pub(crate) fn show_control(
    machine: &Machine,
    seconds: impl Fn(Timestamp) -> String,
) -> Vec<String> {
    let handover = |handover: &HandoverRequest| {
        format!(
            ", asked for by {} at {}",
            handover.actor,
            seconds(handover.at)
        )
    };
    let held = machine.control_locks().map(|(scope, control)| {
        let handover = control
            .handover_request
            .as_ref()
            .map_or(String::new(), handover);
        let since = seconds(control.since);
        let until = seconds(control.until);
        format!(
            "{scope}: {} through {:?} since {since} until {until}{handover}",
            control.holder, control.client
        )
    });
    let lost = machine.control_losses().map(|(scope, loss)| {
        format!(
            "{scope}: {} through {:?} lost it at {}: it {}",
            loss.holder,
            loss.client,
            seconds(loss.at),
            loss.cause.describe()
        )
    });
    held.chain(lost).collect()
}

/// Returns a line with the status of each interlock.
pub(crate) fn show_interlocks(
    machine: &Machine,
    seconds: impl Fn(Timestamp) -> String,
) -> Vec<String> {
    let line = |(name, view): (
        &labkeeper_model::Name,
        labkeeper_machine::interlocks::InterlockView<'_>,
    )| {
        let defeat = view.defeat().map_or(String::new(), |defeat| {
            format!(
                ", defeated by {} until {}",
                defeat.by,
                seconds(defeat.until)
            )
        });
        let forced: Vec<&str> = view.state.forced.iter().map(TagPath::as_str).collect();
        let forced = if forced.is_empty() {
            String::new()
        } else {
            format!(", forced {}", forced.join(" "))
        };
        let blocks = if view.blocks() { "blocks" } else { "lets pass" };
        let since = seconds(view.state.since);
        let used = if view.state.delay_used.is_zero() {
            String::new()
        } else {
            format!(", with {:?} of its delay used", view.state.delay_used)
        };
        format!(
            "{name} {}, {blocks}, verdict since {since}{used}{forced}{defeat}: {}",
            view.status(),
            view.describe_requirement()
        )
    };
    machine.interlocks().map(line).collect()
}

/// Returns a line for each condition that affects an actor's commands to a tag.
pub(crate) fn explain(machine: &Machine, args: &ScriptArgs) -> Result<Vec<String>, String> {
    let tag = TagPath::parse(args.arg(2)?).map_err(|error| error.to_string())?;
    let reasons = machine.explain(&tag, args.key("by").unwrap_or(""));
    let code = |reason: &labkeeper_machine::commands::explain::Explanation| {
        reason.code.map_or(String::new(), |code| format!(" {code}"))
    };
    Ok(reasons
        .iter()
        .map(|reason| {
            format!(
                "{} {}{}: {}",
                reason.impact.as_str(),
                reason.topic,
                code(reason),
                reason.message
            )
        })
        .collect())
}
