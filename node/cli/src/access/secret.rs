//! `labkeeper secret`: URLs and passwords that the site's file only names. Nothing gives one back.

use super::{ask, ask_once, confide, done, name};
use crate::client::{Client, ClientArgs};
use crate::error::CliError;
use crate::identity::new_id;
use crate::output::Output;
use crate::prompt;
use labkeeper_proto::v1;
use serde_json::json;

/// Keep a URL or a password that site.toml names as { secret = "NAME" }
#[derive(Debug, clap::Args)]
pub(crate) struct SecretArgs {
    #[command(subcommand)]
    command: Option<SecretCommand>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Subcommand)]
enum SecretCommand {
    /// List their names
    Ls,
    /// Set or replace one; asks for it, or reads standard input
    Set(Named),
    /// Remove one that the site does not use
    Rm(Named),
}

#[derive(Debug, clap::Args)]
struct Named {
    /// What site.toml calls it
    #[arg(value_parser = name)]
    name: String,
    /// Why
    #[arg(long, default_value = "")]
    reason: String,
}

/// Runs the command.
///
/// # Errors
/// The site refuses, or no node answers.
pub(crate) async fn run(args: SecretArgs) -> Result<(), CliError> {
    let (mut client, output) = (Client::new(&args.client)?, Output { json: args.client.json });
    match args.command.unwrap_or(SecretCommand::Ls) {
        SecretCommand::Ls => {
            let names = ask(&client, async |mut node| node.list_secrets(v1::ListSecretsRequest {}).await).await?.names;
            done(output, &json!({ "secrets": names }), if names.is_empty() { "the site has no secrets".into() } else { names.join("\n") })
        }
        SecretCommand::Set(Named { name, reason }) => {
            confide(&mut client).await?;
            let request =
                v1::SetSecretRequest { value: prompt::only_line(&format!("secret {name}"))?, name: name.clone(), reason, id: new_id() };
            ask_once(&client, async |mut node| node.set_secret(request.clone()).await).await?;
            done(output, &json!({ "name": name, "set": true }), format!("sealed; site.toml names it as {{ secret = \"{name}\" }}"))
        }
        SecretCommand::Rm(Named { name, reason }) => {
            let request = v1::RemoveSecretRequest { name: name.clone(), reason, id: new_id() };
            ask(&client, async |mut node| node.remove_secret(request.clone()).await).await?;
            done(output, &json!({ "name": name, "set": false }), format!("the secret {name} is removed"))
        }
    }
}
