//! Script commands for actions, ramps and selections.
//!
//! ```text
//! run id=7 TAG VALUE by=ann because=.. in=10s        cancel 7 by=ann because=..
//! steer hold TAG by=ann because=..   steer resume TAG ..   steer stop TAG ..
//! ramp NODE epoch=1 TAG id=7 started=20      held=20.5      resumed=20.5      stopped=21      stopped=unread
//! select id=7 TAG VALUE by=ann through=desk          deselect id=7 TAG by=ann
//! countersign id=7 TAG VALUE
//! ```

use super::arguments::ScriptArgs;
use super::interpreter::{id, offset, value};
use super::print::{seconds, short_id};
use labkeeper_machine::{
    ActionRequest, LogCommand, Machine, OperateCommand, Operation, RampOp, RampProgress,
    RequestOrigin, SelectionRequest,
};
use labkeeper_model::{CommandId, Epoch, TagPath, Timestamp};

/// Parses an action, ramp or selection command. Returns `None` if `args` is another kind of
/// command.
pub(crate) fn command(args: &ScriptArgs, now: Timestamp) -> Result<Option<LogCommand>, String> {
    let text = |key: &str| args.key(key).unwrap_or("").to_owned();
    let actor = text("by");
    let reason = text("because");
    Ok(Some(match args.arg(0)? {
        "run" => Operation::Action(ActionRequest {
            id: command_id(args)?,
            tag: tag(args, 1)?,
            value: args.arg(2).ok().map(value),
            deadline: offset(now, args.key("in").unwrap_or("10s"))?,
            arguments: String::new(),
            sender: labkeeper_machine::ActionSender::Client,
        })
        .into_command(RequestOrigin::new(actor, reason)),
        "cancel" => Operation::Cancel {
            id: id(args.arg(1)?)?,
        }
        .into_command(RequestOrigin::new(actor, reason)),
        "steer" => Operation::Ramp {
            op: ramp_op(args.arg(1)?)?,
            tag: tag(args, 2)?,
        }
        .into_command(RequestOrigin::new(actor, reason)),
        "ramp" => {
            let tag = tag(args, 2)?;
            LogCommand::Operate(OperateCommand::ReportRamp {
                node: args.arg(1)?.parse().map_err(|_| "invalid node id")?,
                segment: args.key("segment").unwrap_or(tag.segment()).to_owned(),
                epoch: Epoch(args.number("epoch")?.ok_or("epoch=")?),
                tag,
                command: command_id(args)?,
                progress: progress(args)?,
            })
        }
        verb @ ("select" | "countersign") => {
            let op = if verb == "select" {
                Operation::Select
            } else {
                Operation::Countersign
            };
            let value = args.arg(2).ok().map(value);
            op(SelectionRequest {
                id: command_id(args)?,
                tag: tag(args, 1)?,
                value,
            })
            .into_command(RequestOrigin::new(actor, "").with_client(text("through")))
        }
        "deselect" => Operation::Deselect {
            id: command_id(args)?,
            tag: tag(args, 1)?,
        }
        .into_command(RequestOrigin::new(actor, "")),
        _ => return Ok(None),
    }))
}

fn command_id(args: &ScriptArgs) -> Result<CommandId, String> {
    id(args.key("id").ok_or("id=")?)
}

fn tag(args: &ScriptArgs, at: usize) -> Result<TagPath, String> {
    TagPath::parse(args.arg(at)?).map_err(|error| error.to_string())
}

fn ramp_op(text: &str) -> Result<RampOp, String> {
    [RampOp::Pause, RampOp::Resume, RampOp::Stop]
        .into_iter()
        .find(|op| op.as_str() == text)
        .ok_or(format!("{text} is not a ramp operation"))
}

fn progress(args: &ScriptArgs) -> Result<RampProgress, String> {
    let value_of = |key: &str| args.key(key).map(value);
    let stopped = || {
        args.key("stopped")
            .map(|at| RampProgress::Stopped((at != "unread").then(|| value(at))))
    };
    let other_progress = || {
        value_of("held")
            .map(RampProgress::Paused)
            .or_else(|| value_of("resumed").map(RampProgress::Resumed))
            .or_else(stopped)
    };
    value_of("started")
        .map(RampProgress::Started)
        .or_else(other_progress)
        .ok_or("started=, held=, resumed= or stopped=".into())
}

/// Returns a line for the latest ramp of each tag.
pub(crate) fn show_ramps(machine: &Machine) -> Vec<String> {
    let line = |(tag, ramp): (&TagPath, &labkeeper_machine::Ramp)| {
        let start = ramp.start.as_ref().map_or(String::new(), |(from, at)| {
            format!(", from {from} at {}", seconds(*at))
        });
        let at = ramp
            .position
            .as_ref()
            .map_or(String::new(), |at| format!(", at {at}"));
        let by = if ramp.by.is_empty() {
            String::new()
        } else {
            format!(" by {}", ramp.by)
        };
        let arrival = ramp
            .arrival()
            .map_or(String::new(), |at| format!(", there at {}", seconds(at)));
        let id = short_id(&ramp.command);
        let state = ramp.state.as_str();
        let since = seconds(ramp.since);
        format!(
            "{tag}: {id} {state}{by} since {since}, to {} at {}/s{start}{at}{arrival}",
            ramp.target, ramp.rate_per_s
        )
    };
    machine.dump().operate.ramps.iter().map(line).collect()
}

/// Returns a line for each valid selection.
pub(crate) fn show_selections(machine: &Machine) -> Vec<String> {
    let tags: Vec<TagPath> = machine.dump().operate.selections.keys().cloned().collect();
    let line = |tag: &TagPath| {
        let selection = machine.selection(tag)?;
        let id = short_id(&selection.id);
        let value = &selection.value;
        let until = seconds(selection.until);
        Some(format!(
            "{tag}: {id} = {value} by {} through {:?} until {until}",
            selection.actor, selection.client
        ))
    };
    tags.iter().filter_map(line).collect()
}
