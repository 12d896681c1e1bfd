//! Runs the commands of a script. Each command is its own log entry, unless it begins with `+`:
//! then it shares the previous command's entry.
//!
//! ```text
//! found NAME                      admit NAME            update NUMBER NAME          remove NUMBER          raise
//!     level=3 (the feature level; by default 1 for `found`, the site's level for `admit`, and 2 for `raise`)
//!     reach=cryo,hall (default: all)  instance=7 (default: derived from the name)  grpc=..  http=..
//! site version=3 by=ann because=..   plan             with the site configuration indented below
//! set id=7 TAG VALUE by=ann because=.. in=10s rev=2
//!     ramp=0.5
//! report NODE epoch=1 7=dispatched 7=failed at=-5s why=.. mark=41
//! lead TERM (sets the term of the following entries)
//! expire (commands)          fire (timers)          wait 5s          restart (through a dump)          show WHAT
//! ... once=7 (sets the request id of any user operation)
//! ```
//! The modules `ownership`, `control`, `operate`, `alarms`, `access` and `notifications` add more
//! commands. Time starts at 1000 s, and only `wait` advances it.

use super::arguments::ScriptArgs;
use super::{access, alarms, control, notifications, operate, ownership, print, show, site_config};
use labkeeper_machine::{
    CommandReport, EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation,
    RequestOrigin, SetpointRequest,
};
use labkeeper_model::{
    CommandId, CommandState, Epoch, ErrorCode, NodeId, Revision, TagPath, Timestamp, Value,
};

pub(crate) struct Interpreter {
    machine: Machine,
    index: u64,
    time: Timestamp,
    term: u64,
}

impl Default for Interpreter {
    fn default() -> Self {
        Self {
            machine: Machine::new(),
            index: 0,
            time: Timestamp::from_millis(1_000_000),
            term: 1,
        }
    }
}

impl Interpreter {
    pub(crate) const fn machine(&self) -> &Machine {
        &self.machine
    }

    /// Runs one command and returns its output.
    pub(crate) fn run(&mut self, command: &str) -> Result<String, String> {
        if let Some(attempted) = command.strip_prefix("who-may ") {
            let at = EntryStamp {
                index: self.index + 1,
                time: self.time,
                term: self.term,
            };
            return Ok(access::authorized_callers(
                &self.machine,
                at,
                &self.command(&ScriptArgs::parse(attempted)?)?,
            ));
        }
        let same_entry = command.strip_prefix("+ ");
        let args = ScriptArgs::parse(same_entry.unwrap_or(command))?;
        match args.arg(0)? {
            "show" => return show::show(&self.machine, &args),
            "plan" => {
                return Ok(print::plan(
                    &self.machine.plan_site(&site_config::site(&args.below)?),
                ));
            }
            "wait" => {
                self.time = self
                    .time
                    .saturating_add(site_config::duration(args.arg(1)?)?);
                return Ok(String::new());
            }
            "lead" => {
                self.term = args.arg(1)?.parse().map_err(|_| "invalid term")?;
                return Ok(String::new());
            }
            "restart" => {
                self.machine = Machine::restore(self.machine.dump());
                return Ok(format!("{} faults\n", self.machine.violation_log().count));
            }
            _ => {}
        }
        let mut command = self.command(&args)?;
        if let Some(id) = args.key("once") {
            command = command.with_request_id(self::id(id)?);
        }
        if let Some(token) = args.key("with") {
            command = command.with_caller(access::caller(token));
        }
        self.index += u64::from(same_entry.is_none());
        let applied = self.machine.apply(
            EntryStamp {
                index: self.index,
                time: self.time,
                term: self.term,
            },
            command,
        );
        let violations = self.machine.violations();
        assert!(violations.is_empty(), "{violations:?}");
        Ok(print::applied(&applied))
    }

    fn command(&self, args: &ScriptArgs) -> Result<LogCommand, String> {
        let text = |key: &str| args.key(key).unwrap_or("").to_owned();
        let number = |n: usize| {
            args.arg(n)?
                .parse::<u64>()
                .map_err(|error| error.to_string())
        };
        let level = |default: FeatureLevel| match args.key("level") {
            Some(text) => text
                .parse()
                .ok()
                .and_then(FeatureLevel::from_number)
                .ok_or(format!("level={text} is not a feature level")),
            None => Ok(default),
        };
        Ok(match args.arg(0)? {
            "found" => LogCommand::InitializeSite {
                level: level(FeatureLevel::One)?,
                site_id: [1; 16],
                node: node(args, args.arg(1)?)?,
            },
            "admit" => LogCommand::AdmitNode {
                level: level(self.machine.feature_level())?,
                node: node(args, args.arg(1)?)?,
            },
            "update" => LogCommand::UpdateNode {
                id: NodeId(number(1)?),
                node: node(args, args.arg(2)?)?,
            },
            "raise" => Operation::RaiseFeatureLevel {
                level: level(FeatureLevel::Two)?,
                members: self.machine.nodes().keys().copied().collect(),
            }
            .into_command(RequestOrigin::new(text("by"), "")),
            "remove" => Operation::RemoveNode {
                id: NodeId(number(1)?),
            }
            .into_command(RequestOrigin::new(text("by"), "")),
            "site" => Operation::ApplySite {
                site: site_config::site(&args.below)?,
                expected_version: args.number("version")?,
            }
            .into_command(RequestOrigin::new(text("by"), text("because"))),
            "set" => self.request(args)?,
            "report" => LogCommand::ReportCommands {
                node: NodeId(number(1)?),
                reports: self.reports(args)?,
            },
            "expire" => LogCommand::ExpireCommands,
            "fire" => LogCommand::FireTimers,
            other => {
                let control_command = control::command(args, self.time)?;
                let operate_command = operate::command(args, self.time)?;
                let ownership_command = || ownership::command(args, &self.machine, self.time);
                let alarm_command = || alarms::command(args, &self.machine, self.time);
                let command = control_command
                    .or(operate_command)
                    .map_or_else(ownership_command, |command| Ok(Some(command)))?;
                let command = command.map_or_else(alarm_command, |command| Ok(Some(command)))?;
                let command = command
                    .map_or_else(|| notifications::command(args), |command| Ok(Some(command)))?;
                let command = command.or(access::command(args, &self.machine)?);
                return command.ok_or(format!("{other:?} is not a command"));
            }
        })
    }

    fn request(&self, args: &ScriptArgs) -> Result<LogCommand, String> {
        Ok(Operation::Setpoint(SetpointRequest {
            id: id(args.key("id").ok_or("id=")?)?,
            tag: TagPath::parse(args.arg(1)?).map_err(|error| error.to_string())?,
            value: value(args.arg(2)?),
            expected_revision: args.number("rev")?.map(Revision),
            deadline: self.offset(args.key("in").unwrap_or("10s"))?,
            ramp_per_s: args
                .key("ramp")
                .map(|rate| rate.parse().map_err(|_| "invalid ramp rate"))
                .transpose()?,
        })
        .into_command(RequestOrigin::new(
            args.key("by").unwrap_or("").to_owned(),
            args.key("because").unwrap_or("").to_owned(),
        )))
    }

    fn reports(&self, args: &ScriptArgs) -> Result<Vec<CommandReport>, String> {
        let epoch = args.number("epoch")?.ok_or("epoch=")?;
        let time = self.offset(args.key("at").unwrap_or("0s"))?;
        let command_pairs = args
            .pairs
            .iter()
            .filter(|(key, _)| key.parse::<u64>().is_ok());
        let report = |(key, state): &(String, String)| {
            let state = CommandState::ALL
                .into_iter()
                .find(|s| s.as_str() == state)
                .ok_or(format!("{state} is not a command state"))?;
            let error = args
                .key("why")
                .map(|message| (ErrorCode::DeviceRefused, message.into()));
            Ok(CommandReport {
                id: id(key)?,
                epoch: Epoch(epoch),
                state,
                time,
                error,
                probe_before: args.key("mark").map(value),
                output: String::new(),
                assignments: vec![],
            })
        };
        command_pairs.map(report).collect()
    }

    fn offset(&self, text: &str) -> Result<Timestamp, String> {
        offset(self.time, text)
    }
}

/// Returns `now` plus the duration in `text`. A leading minus sign subtracts it.
pub(crate) fn offset(now: Timestamp, text: &str) -> Result<Timestamp, String> {
    match text.strip_prefix('-') {
        None => Ok(now.saturating_add(site_config::duration(text)?)),
        Some(text) => Ok(Timestamp::from_millis(
            now.as_millis() - site_config::duration(text)?.as_millis() as i64,
        )),
    }
}

fn node(args: &ScriptArgs, name: &str) -> Result<NodeInfo, String> {
    let mut instance = [0; 16];
    let seed = args.key("instance").unwrap_or(name);
    instance
        .iter_mut()
        .zip(seed.bytes())
        .for_each(|(byte, letter)| *byte = letter);
    Ok(NodeInfo {
        name: site_config::name(name)?,
        instance,
        grpc: args
            .key("grpc")
            .map_or_else(|| format!("{name}:7600"), str::to_owned),
        http: args
            .key("http")
            .map_or_else(|| format!("http://{name}:7680"), str::to_owned),
        reach: args
            .key("reach")
            .unwrap_or("*")
            .split(',')
            .map(str::to_owned)
            .collect(),
        driver_digests: [].into(),
    })
}

pub(crate) fn id(text: &str) -> Result<CommandId, String> {
    let number: u128 = text
        .parse()
        .map_err(|_| format!("{text} is not a command id"))?;
    Ok(CommandId(number.to_be_bytes()))
}

/// Parses a value such as `true`, `12`, `12.5`, `nan` or `"a text"`.
pub(crate) fn value(text: &str) -> Value {
    if let Some(quoted) = text.strip_prefix('"') {
        return Value::Text(quoted.trim_end_matches('"').to_owned());
    }
    match (
        text.parse::<bool>(),
        text.parse::<i64>(),
        text.parse::<f64>(),
    ) {
        (Ok(flag), ..) => Value::Bool(flag),
        (_, Ok(integer), _) => Value::I64(integer),
        (.., Ok(real)) => Value::F64(real),
        _ => Value::Text(text.to_owned()),
    }
}
