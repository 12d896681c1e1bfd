//! `labkeeper token`: manages the API tokens of programs and the login sessions of users.

use super::{call_at_most_once, call_idempotent, parse_grant, parse_name, print_result, time};
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, positive_duration};
use crate::error::CliError;
use crate::output::terminal;
use crate::output::{Output, columns, note, row};
use labkeeper_model::ErrorCode;
use labkeeper_model::access::CredentialId;
use labkeeper_proto::v1;
use serde_json::{Value, json};
use std::time::Duration;

/// List, create and revoke API tokens
#[derive(Debug, clap::Args)]
pub(crate) struct TokenArgs {
    #[command(subcommand)]
    command: Option<TokenCommand>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Subcommand)]
enum TokenCommand {
    /// List your tokens and sessions; an admin sees those of all users
    Ls,
    /// Create a token; it is printed only once
    Create(CreateArgs),
    /// Revoke a token or a session, or all of a user's tokens and sessions
    Revoke(RevokeArgs),
}

#[derive(Debug, clap::Args)]
struct CreateArgs {
    /// Label that describes the token's purpose
    #[arg(value_parser = parse_name)]
    label: String,
    /// Roles or permissions, such as viewer or operator@device/magnet [default: all permissions of
    /// its user]
    #[arg(value_name = "GRANT", value_parser = parse_grant)]
    grants: Vec<String>,
    /// User who owns the token [default: you]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Make the site the token's owner, so that it stays valid when users leave
    #[arg(long, conflicts_with = "user", requires = "grants")]
    site: bool,
    /// How long the token is valid, at most one year
    #[arg(long = "for", value_name = "DURATION", default_value = "90d", value_parser = positive_duration)]
    lasts: Duration,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
}

#[derive(Debug, clap::Args)]
struct RevokeArgs {
    /// Id or label of the token, as shown by `token ls`
    #[arg(required_unless_present = "user", conflicts_with = "user")]
    which: Option<String>,
    /// Revoke all tokens and sessions of this user
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
}

/// Runs the command.
pub(crate) async fn run(args: TokenArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let output = args.client.output();

    match args.command.unwrap_or(TokenCommand::Ls) {
        TokenCommand::Ls => {
            let tokens = fetch(&client).await?;
            let header = row(["ID", "LABEL", "USER", "GRANTS", "USED", "EXPIRES", ""]);
            let rows: Vec<_> = std::iter::once(header)
                .chain(tokens.iter().map(cells))
                .collect();
            print_result(
                output,
                &json!({ "tokens": tokens.iter().map(to_json).collect::<Vec<_>>() }),
                columns(&rows).join("\n"),
            )
        }
        TokenCommand::Create(args) => create(&client, output, args).await,
        TokenCommand::Revoke(args) => revoke(&client, output, args).await,
    }
}

async fn fetch(client: &Client) -> Result<Vec<v1::TokenStatus>, CliError> {
    Ok(call_idempotent(client, async |mut node| {
        node.list_tokens(v1::ListTokensRequest {}).await
    })
    .await?
    .tokens)
}

/// Creates a token. Only the token goes to standard output, so that it can be redirected to a file.
async fn create(client: &Client, output: Output, args: CreateArgs) -> Result<(), CliError> {
    let CreateArgs {
        label,
        grants,
        user,
        site,
        lasts,
        reason,
    } = args;

    let valid_ms = u64::try_from(lasts.as_millis().max(1)).unwrap_or(u64::MAX);
    let request = v1::CreateTokenRequest {
        label,
        person: user.unwrap_or_default(),
        of_site: site,
        grants,
        valid_ms,
        reason,
    };
    let created = call_at_most_once(client, async |mut node| {
        node.create_token(request.clone()).await
    })
    .await?;

    let status = created.status.unwrap_or_default();
    if !output.json {
        note(format!(
            "token {} expires at {}; it is shown only once",
            status.token_id,
            time(status.ends_unix_ms).unwrap_or_default()
        ));
    }

    let mut json = to_json(&status);
    json["token"] = created.token.as_str().into();
    print_result(output, &json, created.token)
}

async fn revoke(
    client: &Client,
    output: Output,
    RevokeArgs {
        which,
        user,
        reason,
    }: RevokeArgs,
) -> Result<(), CliError> {
    let id = match which {
        Some(which) if CredentialId::parse(&which).is_none() => {
            Some(id_by_label(&fetch(client).await?, &which)?)
        }
        id => id,
    };

    let token_id = id.clone().unwrap_or_default();
    let user_name = user.clone().unwrap_or_default();
    let text = if id.is_some() {
        format!("revoked token {token_id}")
    } else {
        format!("revoked all sessions and tokens of {user_name}")
    };

    let request = v1::RevokeTokenRequest {
        token_id,
        person: user_name,
        reason,
        id: new_id(),
    };
    call_idempotent(client, async |mut node| {
        node.revoke_token(request.clone()).await
    })
    .await?;

    print_result(
        output,
        &json!({ "id": id, "user": user, "revoked": true }),
        text,
    )
}

/// Returns the id of the only token with this label. Errors do not quote the label, because the
/// user may have passed the token itself.
fn id_by_label(tokens: &[v1::TokenStatus], label: &str) -> Result<String, CliError> {
    let ids: Vec<&str> = tokens
        .iter()
        .filter(|token| !token.session && token.label == label)
        .map(|token| &*token.token_id)
        .collect();

    match ids[..] {
        [id] => Ok(id.to_owned()),
        [] => Err(CliError::failed_with(
            ErrorCode::UnknownToken,
            "no token has this id or label",
            "see `labkeeper token ls`",
        )),
        _ => Err(CliError::usage(
            ErrorCode::BadRequest,
            format!("several tokens have this label: {}", ids.join(", ")),
            "specify one by its id",
        )),
    }
}

fn cells(token: &v1::TokenStatus) -> Vec<String> {
    let or_placeholder =
        |text: &str, otherwise: &str| if text.is_empty() { otherwise } else { text }.to_owned();
    let when = |unix_ms| terminal::time(time(unix_ms).as_deref().unwrap_or("-"));
    row([
        &token.token_id,
        &or_placeholder(&token.label, "(session)"),
        &or_placeholder(&token.person, "(site)"),
        &or_placeholder(&token.grants.join(" "), "(the user's)"),
        &when(token.used_unix_ms),
        &when(token.ends_unix_ms),
        if token.exposed {
            "! was sent without TLS: revoke it"
        } else {
            ""
        },
    ])
}

fn to_json(token: &v1::TokenStatus) -> Value {
    json!({
        "id": token.token_id, "label": token.label, "session": token.session, "user": token.person, "grants": token.grants,
        "created": time(token.created_unix_ms), "used": time(token.used_unix_ms), "ends": time(token.ends_unix_ms), "exposed": token.exposed,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(id: &str, label: &str) -> v1::TokenStatus {
        v1::TokenStatus {
            token_id: id.into(),
            label: label.into(),
            ends_unix_ms: 1_772_366_400_123,
            ..Default::default()
        }
    }

    #[test]
    fn label_identifies_a_token_only_if_it_is_unique() {
        let tokens = [
            token("1", "scan"),
            token("2", "grafana"),
            token("3", "scan"),
        ];
        assert_eq!(id_by_label(&tokens, "grafana"), Ok("2".into()));
        assert!(
            id_by_label(&tokens, "scan").is_err_and(|error| error.to_string().contains("1, 3"))
        );
        assert!(
            id_by_label(&tokens, "lk_pat_x")
                .is_err_and(|error| !error.to_string().contains("lk_pat_x"))
        );
    }

    #[test]
    fn token_json_keys_are_stable() {
        let expected = json!({
            "id": "1", "label": "scan", "session": false, "user": "", "grants": [], "created": null, "used": null,
            "ends": "2026-03-01T12:00:00Z", "exposed": false,
        });
        assert_eq!(to_json(&token("1", "scan")), expected);
    }
}
