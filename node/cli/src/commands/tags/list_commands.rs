//! `labkeeper commands`: lists recent device commands and their outcomes.

use crate::client::{Client, ClientArgs, RESPONSE_BYTES_MAX, Retry};
use crate::error::{CliError, ErrorJson};
use crate::output::ids::shorten_ids;
use crate::output::reading::bad_response;
use crate::output::terminal;
use crate::output::value;
use crate::output::{JsonLayout, note, row};
use labkeeper_model::Timestamp;
use labkeeper_proto::convert::{command_state, value_opt};
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_service_client::CommandServiceClient;
use serde::Serialize;
use std::io::IsTerminal as _;
use tonic::Response;

/// List recent commands, newest first
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct CommandsArgs {
    #[command(subcommand)]
    command: Option<CommandsCommand>,
    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, clap::Subcommand)]
enum CommandsCommand {
    /// List recent commands, newest first
    Ls(ListArgs),
}

#[derive(Debug, clap::Args)]
struct ListArgs {
    /// Maximum number of commands to list
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    limit: u32,
    /// On a terminal, also list the commands with which programs save their progress
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// A command as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct CommandJson {
    id: String,
    tag: String,
    value: serde_json::Value,
    #[serde(skip_serializing_if = "String::is_empty")]
    label: String,
    revision: u64,
    pub(crate) state: &'static str,
    error: Option<ErrorJson>,
    /// The user who has stopped it on purpose.
    #[serde(skip_serializing_if = "String::is_empty")]
    stopped_by: String,
    log_index: u64,
    by: String,
    reason: String,
    owner: Option<String>,
    steps: Vec<StepJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    arguments: Option<serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    result: Option<serde_json::Value>,
    #[serde(skip_serializing_if = "String::is_empty")]
    progress: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    stop_requested_by: String,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
struct StepJson {
    state: &'static str,
    time: String,
}

/// Runs the command.
pub(crate) async fn run(args: CommandsArgs) -> Result<(), CliError> {
    let args = match args.command {
        Some(CommandsCommand::Ls(args)) => args,
        None => args.list,
    };
    let mut commands = fetch(&Client::new(&args.client)?, args.limit).await?;
    let output = args.client.output();
    if output.json {
        return output.json(&commands, JsonLayout::Document);
    }

    let count = commands.len();
    if output.is_interactive() && !args.all {
        commands.retain(|command| !command.is_bookkeeping());
    }

    let mut table = rows(&commands);
    if output.is_interactive() {
        for cell in table.iter_mut().flatten() {
            *cell = shorten_ids(cell);
        }
    }
    output.table(&table)?;
    if commands.len() < count {
        let hidden = value::count(count - commands.len(), "bookkeeping command");
        note(format!("--all also shows {hidden} of programs"));
    }
    Ok(())
}

/// Fetches the most recent commands, newest first.
pub(crate) async fn fetch(client: &Client, limit: u32) -> Result<Vec<CommandJson>, CliError> {
    let commands = fetch_wire(client, limit).await?;
    commands.into_iter().map(CommandJson::try_from).collect()
}

/// As [`fetch`], but returns the protobuf messages.
pub(crate) async fn fetch_wire(client: &Client, limit: u32) -> Result<Vec<v1::Command>, CliError> {
    let request = v1::ListCommandsRequest { limit };
    let response = client
        .call(Retry::Idempotent, async |channel, _| {
            let mut service =
                CommandServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
            service
                .list_commands(request)
                .await
                .map(Response::into_inner)
        })
        .await?;
    Ok(response.commands)
}

/// Returns the commands as table rows, starting with the header.
pub(crate) fn rows(commands: &[CommandJson]) -> Vec<Vec<String>> {
    let header = row([
        "INDEX", "TIME", "TAG", "VALUE", "STATE", "BY", "REASON", "ERROR",
    ]);
    std::iter::once(header)
        .chain(commands.iter().map(CommandJson::row))
        .collect()
}

impl TryFrom<v1::Command> for CommandJson {
    type Error = CliError;
    fn try_from(wire: v1::Command) -> Result<Self, CliError> {
        let state = |number| {
            command_state("command.state", number)
                .map(|state| state.as_str())
                .map_err(|error| bad_response(&error))
        };
        let step = |step: v1::CommandStep| {
            Ok::<_, CliError>(StepJson {
                state: state(step.state)?,
                time: value::time(Timestamp(step.time_unix_ns)),
            })
        };
        let steps = wire.steps.into_iter().map(step).collect::<Result<_, _>>()?;
        let value = value_opt(wire.value).map_err(|error| bad_response(&error))?;

        Ok(Self {
            id: wire.id,
            tag: wire.tag,
            value: value::to_json(value.as_ref()),
            label: wire.label,
            revision: wire.revision,
            state: state(wire.state)?,
            error: wire.error.map(Into::into),
            stopped_by: wire.failure.unwrap_or_default().stopped_by,
            log_index: wire.log_index,
            by: wire.actor,
            reason: wire.reason,
            owner: (!wire.owner.is_empty()).then_some(wire.owner),
            steps,
            arguments: serde_json::from_str(&wire.arguments_json).ok(),
            result: serde_json::from_str(&wire.result_json).ok(),
            progress: wire.progress,
            stop_requested_by: wire.stop_requested_by,
        })
    }
}

impl CommandJson {
    /// Checks whether a program has saved its own progress with this command.
    fn is_bookkeeping(&self) -> bool {
        let program = self.tag.strip_suffix("/progress");
        self.error.is_none() && program.is_some_and(|program| self.by.ends_with(program))
    }

    /// Describes the command and its state in one line.
    pub(crate) fn describe(&self) -> String {
        let stopping = if self.state == "dispatched" && !self.stop_requested_by.is_empty() {
            ", asked to stop"
        } else {
            ""
        };
        format!(
            "{} = {}: {}{stopping} (id {})",
            self.tag,
            self.value_text(),
            self.state,
            self.id
        )
    }

    /// Returns the named arguments if there are any, and otherwise the value or its label.
    fn value_text(&self) -> String {
        let value = self.arguments.as_ref().unwrap_or(&self.value);
        if std::io::stdout().is_terminal() {
            return value::label_or(&self.label, &value::json_to_text(value));
        }
        value::label_or(&self.label, value)
    }

    fn row(&self) -> Vec<String> {
        let time = &terminal::time(self.steps.first().map_or("-", |step| step.time.as_str()));
        let error = self.error.as_ref().map_or_else(String::new, |error| {
            if self.stopped_by.is_empty() {
                format!("{} {}", error.code, error.message)
            } else {
                error.message.clone()
            }
        });

        row([
            &self.log_index.to_string(),
            time,
            &self.tag,
            &self.value_text(),
            self.state,
            &self.by,
            &self.reason,
            &error,
        ])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Value;

    #[test]
    fn only_the_progress_that_a_program_saves_is_bookkeeping() {
        let is_bookkeeping = |tag: &str, actor: &str| {
            let wire = v1::Command {
                tag: tag.into(),
                actor: actor.into(),
                state: v1::CommandState::Verified.into(),
                ..v1::Command::default()
            };
            let command = CommandJson::try_from(wire).expect("a command");
            command.is_bookkeeping()
        };

        assert!(is_bookkeeping("a/anneal/progress", "driver:a/anneal"));
        assert!(!is_bookkeeping("a/oven/power", "driver:a/anneal"));
        assert!(!is_bookkeeping("a/anneal/progress", "ann"));
    }

    #[test]
    fn command_json_keys_are_stable() {
        let wire = v1::Command {
            id: "i".into(),
            tag: "cryo/a/t".into(),
            value: Some((&Value::Bool(true)).into()),
            revision: 1,
            state: v1::CommandState::Failed.into(),
            error: Some(v1::Error {
                code: "LAB3011".into(),
                message: "m".into(),
                remedy: "r".into(),
            }),
            log_index: 9,
            actor: "ann".into(),
            reason: "why".into(),
            steps: vec![v1::CommandStep {
                state: v1::CommandState::Committed.into(),
                time_unix_ns: 1_772_366_400_000_000_000,
            }],
            owner: "lab-a".into(),
            ..v1::Command::default()
        };
        let json = CommandJson::try_from(wire).expect("a command");
        assert_eq!(
            serde_json::to_string(&json).expect("JSON"),
            concat!(
                r#"{"id":"i","tag":"cryo/a/t","value":true,"revision":1,"state":"failed","#,
                r#""error":{"code":"LAB3011","message":"m","remedy":"r"},"log_index":9,"by":"ann","reason":"why","owner":"lab-a","#,
                r#""steps":[{"state":"committed","time":"2026-03-01T12:00:00Z"}]}"#
            )
        );
        assert_eq!(
            json.row(),
            [
                "9",
                "2026-03-01T12:00:00Z",
                "cryo/a/t",
                "true",
                "failed",
                "ann",
                "why",
                "LAB3011 m"
            ]
        );
    }
}
