//! `labkeeper secret`: manages the URLs and passwords that the site file refers to by name. No
//! command returns a secret's value.

use super::{call_at_most_once, call_idempotent, parse_name, prepare_confidential, print_result};
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs};
use crate::error::CliError;
use crate::output::prompt;
use labkeeper_proto::v1;
use serde_json::json;

/// Manage the URLs and passwords that site.toml refers to as { secret = "NAME" }
#[derive(Debug, clap::Args)]
pub(crate) struct SecretArgs {
    #[command(subcommand)]
    command: Option<SecretCommand>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Subcommand)]
enum SecretCommand {
    /// List the names of the secrets
    Ls,
    /// Set or replace a secret; prompts for the value, or reads it from standard input
    Set(SecretNameArgs),
    /// Remove a secret that the site does not use
    Rm(SecretNameArgs),
}

#[derive(Debug, clap::Args)]
struct SecretNameArgs {
    /// Name of the secret, as used in site.toml
    #[arg(value_parser = parse_name)]
    name: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
}

/// Runs the command.
pub(crate) async fn run(args: SecretArgs) -> Result<(), CliError> {
    let mut client = Client::new(&args.client)?;
    let output = args.client.output();

    match args.command.unwrap_or(SecretCommand::Ls) {
        SecretCommand::Ls => {
            let names = call_idempotent(&client, async |mut node| {
                node.list_secrets(v1::ListSecretsRequest {}).await
            })
            .await?
            .names;
            print_result(
                output,
                &json!({ "secrets": names }),
                if names.is_empty() {
                    "the site has no secrets".into()
                } else {
                    names.join("\n")
                },
            )
        }
        SecretCommand::Set(SecretNameArgs { name, reason }) => {
            prepare_confidential(&mut client).await?;
            let request = v1::SetSecretRequest {
                value: prompt::read_single_line_secret(&format!("secret {name}"))?,
                name: name.clone(),
                reason,
                id: new_id(),
            };
            call_at_most_once(&client, async |mut node| {
                node.set_secret(request.clone()).await
            })
            .await?;

            print_result(
                output,
                &json!({ "name": name, "set": true }),
                format!("stored encrypted; refer to it in site.toml as {{ secret = \"{name}\" }}"),
            )
        }
        SecretCommand::Rm(SecretNameArgs { name, reason }) => {
            let request = v1::RemoveSecretRequest {
                name: name.clone(),
                reason,
                id: new_id(),
            };
            call_idempotent(&client, async |mut node| {
                node.remove_secret(request.clone()).await
            })
            .await?;

            print_result(
                output,
                &json!({ "name": name, "set": false }),
                format!("removed secret {name}"),
            )
        }
    }
}
