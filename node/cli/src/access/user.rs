//! `labkeeper user`: the people of a site, their grants and their passwords.

use super::{ask, ask_once, confide, done, grant, name};
use crate::client::{Client, ClientArgs};
use crate::cluster::patient;
use crate::error::CliError;
use crate::identity::new_id;
use crate::output::{Output, columns, row};
use crate::prompt;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use serde_json::json;

/// List, add and disable people, and say what they may
#[derive(Debug, clap::Args)]
pub(crate) struct UserArgs {
    #[command(subcommand)]
    command: Option<UserCommand>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Subcommand)]
enum UserCommand {
    /// List them
    Ls,
    /// Add a person; asks for the password
    Add {
        #[command(flatten)]
        granted: Granted,
        /// Somebody who has tokens only
        #[arg(long)]
        no_password: bool,
    },
    /// Say what a person may from now on, in place of all earlier grants
    Grant(Granted),
    /// Set a password, and end the person's other sessions
    Password {
        /// Whose [default: your own]
        #[arg(value_parser = name)]
        name: Option<String>,
        /// Why
        #[arg(long, default_value = "")]
        reason: String,
    },
    /// Shut a person out, and end the person's sessions and tokens for good
    Disable(Person),
    /// Let a disabled person log in again
    Enable(Person),
    /// Remove a person, with all sessions and tokens; the audit keeps the name
    Rm(Person),
}

#[derive(Debug, clap::Args)]
struct Person {
    /// The person
    #[arg(value_parser = name)]
    name: String,
    /// Why
    #[arg(long, default_value = "")]
    reason: String,
}

#[derive(Debug, clap::Args)]
struct Granted {
    #[command(flatten)]
    person: Person,
    /// Roles or rights, like viewer, engineer, admin, operator@segment/cryo or acknowledge@group/pumps
    #[arg(required = true, value_name = "GRANT", value_parser = grant)]
    grants: Vec<String>,
}

/// Runs the command.
///
/// # Errors
/// The site refuses, or no node answers.
pub(crate) async fn run(args: UserArgs) -> Result<(), CliError> {
    let (mut client, output) = (patient(&args.client)?, Output { json: args.client.json });
    match args.command.unwrap_or(UserCommand::Ls) {
        UserCommand::Ls => list(&client, output).await,
        UserCommand::Add { granted, no_password } => add(&mut client, output, granted, no_password).await,
        UserCommand::Password { name, reason } => set_password(&mut client, output, name, reason).await,
        UserCommand::Grant(Granted { person, grants }) => change(&client, output, person, grants, None).await,
        UserCommand::Disable(person) => change(&client, output, person, vec![], Some(true)).await,
        UserCommand::Enable(person) => change(&client, output, person, vec![], Some(false)).await,
        UserCommand::Rm(Person { name, reason }) => {
            let request = v1::RemovePersonRequest { name: name.clone(), reason, id: new_id() };
            ask(&client, async |mut node| node.remove_person(request.clone()).await).await?;
            done(output, &json!({ "name": name, "removed": true }), format!("{name} is removed"))
        }
    }
}

async fn list(client: &Client, output: Output) -> Result<(), CliError> {
    let people = ask(client, async |mut node| node.list_people(v1::ListPeopleRequest {}).await).await?.people;
    let (mut objects, mut rows) = (vec![], vec![row(["NAME", "LOGIN", "GRANTS"])]);
    for v1::PersonStatus { name, grants, disabled, has_password, source } in people {
        let login = match (disabled, has_password) {
            (true, _) => "disabled",
            (false, true) => "password",
            (false, false) => "tokens only",
        };
        rows.push(row([&name, login, &grants.join(" ")]));
        objects.push(json!({ "name": name, "grants": grants, "disabled": disabled, "has_password": has_password, "source": source }));
    }
    done(output, &json!({ "people": objects }), columns(&rows).join("\n"))
}

async fn add(client: &mut Client, output: Output, Granted { person, grants }: Granted, no_password: bool) -> Result<(), CliError> {
    confide(client).await?;
    let password = if no_password { String::new() } else { prompt::new_password(&person.name)? };
    let request = v1::AddPersonRequest { name: person.name, password, grants, reason: person.reason, id: new_id() };
    ask_once(client, async |mut node| node.add_person(request.clone()).await).await?;
    let v1::AddPersonRequest { name, grants, .. } = request;
    done(output, &json!({ "name": name, "grants": grants }), format!("{name} is added: {}", grants.join(" ")))
}

async fn change(client: &Client, output: Output, person: Person, grants: Vec<String>, disabled: Option<bool>) -> Result<(), CliError> {
    let request = v1::ChangePersonRequest { name: person.name, grants, disabled, reason: person.reason, id: new_id() };
    ask(client, async |mut node| node.change_person(request.clone()).await).await?;
    let v1::ChangePersonRequest { name, grants, .. } = request;
    let Some(disabled) = disabled else {
        return done(output, &json!({ "name": name, "grants": grants }), format!("{name} has from now on: {}", grants.join(" ")));
    };
    let how = if disabled { "is disabled; all sessions and tokens have ended" } else { "may log in again" };
    done(output, &json!({ "name": name, "disabled": disabled }), format!("{name} {how}"))
}

async fn set_password(client: &mut Client, output: Output, whose: Option<String>, reason: String) -> Result<(), CliError> {
    let you = confide(client).await?;
    let no_person = || CliError::usage(ErrorCode::BadRequest, format!("{} has no password", you.name), "name the person");
    let name = whose.or_else(|| name(&you.name).ok()).ok_or_else(no_person)?;
    let needs_old = name == you.name && (you.proof == "password" || !you.grants.iter().any(|grant| grant == "admin"));
    let old_password = if needs_old { prompt::hidden(&format!("present password of {name}"))? } else { String::new() };
    let request = v1::SetPasswordRequest { name: name.clone(), password: prompt::new_password(&name)?, old_password, reason, id: new_id() };
    // One node only: a second one would find that the present password is wrong.
    ask_once(client, async |mut node| node.set_password(request.clone()).await).await?;
    done(output, &json!({ "name": name, "has_password": true }), format!("{name} has a new password"))
}
