//! `labkeeper oidc`: sets the OpenID Connect provider and the grants of its groups.

use super::replaced::{Holder, Replaced};
use super::{parse_grant, prepare_confidential, print_result};
use crate::client::failure::Failure;
use crate::client::identity::new_id;
use crate::client::{Channel, Client, ClientArgs, Retry, positive_duration};
use crate::commands::cluster::long_timeout_client;
use crate::error::CliError;
use crate::output::loss::{LossArgs, send_checked};
use crate::output::{Output, columns, prompt, row};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::oidc_service_client::OidcServiceClient;
use serde_json::json;
use std::time::Duration;
use tonic::{Response, Status};

/// Let users log in with the institute's account, through OpenID Connect
#[derive(Debug, clap::Args)]
pub(crate) struct OidcArgs {
    #[command(subcommand)]
    command: Option<OidcCommand>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Subcommand)]
enum OidcCommand {
    /// Show the provider, the redirect URIs to register there, and the grants of its groups
    Show,
    /// Set the provider and replace all its settings; prompts for the client secret, or reads it
    /// from standard input
    Set(ProviderArgs),
    /// Replace the grants of one of the provider's groups
    Grant {
        #[command(flatten)]
        group: GroupArgs,
        /// Roles or permissions, such as viewer, engineer or operator@segment/cryo
        #[arg(required = true, value_name = "GRANT", value_parser = parse_grant)]
        grants: Vec<String>,
    },
    /// Remove the grants of a group; its members lose them at once
    Revoke(GroupArgs),
    /// Remove the provider and its groups, and revoke the sessions and tokens of its users
    Rm {
        #[command(flatten)]
        loss: LossArgs,
        /// Reason, for the audit log
        #[arg(long, default_value = "")]
        reason: String,
    },
}

#[derive(Debug, clap::Args)]
struct ProviderArgs {
    /// Issuer URL, exactly as the provider writes it
    issuer: String,
    /// Client id under which the provider knows this site
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// Use a public client, which has no secret
    #[arg(long)]
    no_secret: bool,
    /// Keep the stored client secret
    #[arg(long, conflicts_with = "no_secret")]
    keep_secret: bool,
    /// Name of the provider on the login button [default: its host name]
    #[arg(long)]
    label: Option<String>,
    /// Scopes to request, separated by spaces [default: openid profile]
    #[arg(long)]
    scopes: Option<String>,
    /// Claim from which a new user's name is derived [default: preferred_username]
    #[arg(long, value_name = "CLAIM")]
    name_claim: Option<String>,
    /// Claim that lists a user's groups; dots select a nested claim [default: groups]
    #[arg(long, value_name = "CLAIM")]
    groups_claim: Option<String>,
    /// Longest lifetime of a token that one of the provider's users owns [default: 30d]
    #[arg(long, value_name = "DURATION", value_parser = positive_duration)]
    token_lifetime: Option<Duration>,
    /// Keep the users of this former issuer URL; only for the same accounts with the same subjects
    #[arg(long, value_name = "ISSUER")]
    moved_from: Option<String>,
    #[command(flatten)]
    loss: LossArgs,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
}

#[derive(Debug, clap::Args)]
struct GroupArgs {
    /// Group, exactly as the provider writes it
    group: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
}

/// Runs the command, and then prints the settings.
pub(crate) async fn run(args: OidcArgs) -> Result<(), CliError> {
    let mut client = long_timeout_client(&args.client)?;
    match args.command.unwrap_or(OidcCommand::Show) {
        OidcCommand::Show => {}
        OidcCommand::Set(provider) => {
            prepare_confidential(&mut client).await?;
            if provider.moved_from.is_some() {
                require_moving_users(&client).await?;
            }
            set_provider(&client, provider_request(provider)?).await?;
        }
        OidcCommand::Rm { loss, reason } => {
            prepare_confidential(&mut client).await?;
            set_provider(
                &client,
                v1::SetOidcProviderRequest {
                    reason,
                    id: new_id(),
                    accept_loss: loss.accept_loss,
                    ..Default::default()
                },
            )
            .await?;
        }
        OidcCommand::Grant { group, grants } => set_group(&client, group, grants).await?,
        OidcCommand::Revoke(group) => set_group(&client, group, vec![]).await?,
    }

    let settings = get_settings(&client).await?;
    print_settings(args.client.output(), &settings)
}

async fn call<T>(
    client: &Client,
    retry: Retry,
    call: impl AsyncFn(OidcServiceClient<Channel>) -> Result<Response<T>, Status>,
) -> Result<T, Failure> {
    client
        .call(retry, async |channel, _| {
            call(OidcServiceClient::new(channel))
                .await
                .map(Response::into_inner)
        })
        .await
}

async fn get_settings(client: &Client) -> Result<v1::GetOidcResponse, Failure> {
    call(client, Retry::Idempotent, async |mut node| {
        node.get_oidc(v1::GetOidcRequest {}).await
    })
    .await
}

/// A node of version 0.4 would ignore `--moved-from`, and revoke the tokens of all users.
async fn require_moving_users(client: &Client) -> Result<(), CliError> {
    if get_settings(client).await?.can_move_users {
        return Ok(());
    }

    Err(CliError::failed(
        ErrorCode::LevelNeeded,
        "--moved-from needs feature level 5",
    ))
}

fn provider_request(args: ProviderArgs) -> Result<v1::SetOidcProviderRequest, CliError> {
    let client_secret = match (args.keep_secret, args.no_secret) {
        (true, _) => None,
        (_, true) => Some(String::new()),
        _ => Some(prompt::read_single_line_secret("client secret")?),
    };
    let provider = v1::OidcProvider {
        issuer: args.issuer,
        client_id: args.client_id,
        label: args.label.unwrap_or_default(),
        scopes: args.scopes.unwrap_or_default(),
        name_claim: args.name_claim.unwrap_or_default(),
        groups_claim: args.groups_claim.unwrap_or_default(),
        token_lifetime_ms_max: args.token_lifetime.map_or(0, |lifetime| {
            u64::try_from(lifetime.as_millis().max(1)).unwrap_or(u64::MAX)
        }),
    };

    Ok(v1::SetOidcProviderRequest {
        provider: Some(provider),
        client_secret,
        reason: args.reason,
        id: new_id(),
        moved_from: args.moved_from,
        accept_loss: args.loss.accept_loss,
    })
}

async fn set_provider(client: &Client, request: v1::SetOidcProviderRequest) -> Result<(), Failure> {
    let send = async |accept_loss: bool| {
        let mut request = request.clone();
        request.accept_loss = accept_loss;

        // Each node would compute another ciphertext.
        call(client, Retry::AtMostOnce, async |mut node| {
            node.set_oidc_provider(request.clone()).await
        })
        .await
    };

    send_checked(request.accept_loss, send).await?;
    Ok(())
}

async fn set_group(
    client: &Client,
    GroupArgs { group, reason }: GroupArgs,
    grants: Vec<String>,
) -> Result<(), Failure> {
    let previous = get_settings(client)
        .await?
        .groups
        .into_iter()
        .find(|known| known.name == group)
        .unwrap_or_default();
    let replaced = Replaced::look_up(client, Holder::Group(&group), previous.grants).await;

    let request = v1::SetOidcGroupRequest {
        group,
        grants,
        reason,
        id: new_id(),
    };
    call(client, Retry::Idempotent, async |mut node| {
        node.set_oidc_group(request.clone()).await
    })
    .await?;

    replaced.report(&request.grants);
    Ok(())
}

fn print_settings(output: Output, settings: &v1::GetOidcResponse) -> Result<(), CliError> {
    let v1::GetOidcResponse {
        provider,
        has_client_secret,
        groups,
        redirect_uris,
        can_move_users: _,
    } = settings;

    let mut rows = vec![row([
        "issuer",
        provider
            .as_ref()
            .map_or("none; set one with `labkeeper oidc set`", |provider| {
                &provider.issuer
            }),
    ])];

    let mut provider_json = json!(null);
    if let Some(v1::OidcProvider {
        issuer,
        client_id,
        label,
        scopes,
        name_claim,
        groups_claim,
        token_lifetime_ms_max,
    }) = provider
    {
        rows.extend([
            row(["client id", client_id]),
            row([
                "client secret",
                if *has_client_secret {
                    "stored encrypted"
                } else {
                    "none"
                },
            ]),
            row(["label", label]),
            row(["scopes", scopes]),
            row(["name claim", name_claim]),
            row(["groups claim", groups_claim]),
            row([
                "token lifetime",
                &format!(
                    "at most {} days",
                    *token_lifetime_ms_max as f64 / 86_400_000.0
                ),
            ]),
        ]);
        provider_json = json!({
            "issuer": issuer, "client_id": client_id, "has_client_secret": has_client_secret, "label": label, "scopes": scopes,
            "name_claim": name_claim, "groups_claim": groups_claim, "token_lifetime_ms_max": token_lifetime_ms_max,
        });
    }

    rows.extend(redirect_uris.iter().map(|uri| row(["redirect URI", uri])));
    rows.extend(groups.iter().map(|group| {
        row([
            "group",
            &format!("{}: {}", group.name, group.grants.join(" ")),
        ])
    }));
    if provider.is_some() && groups.is_empty() {
        rows.push(row([
            "group",
            "none, so no account can log in; add one with `labkeeper oidc grant GROUP GRANT`",
        ]));
    }

    let groups: Vec<_> = groups
        .iter()
        .map(|group| json!({ "name": group.name, "grants": group.grants }))
        .collect();
    print_result(
        output,
        &json!({ "provider": provider_json, "groups": groups, "redirect_uris": redirect_uris }),
        columns(&rows).join("\n"),
    )
}
