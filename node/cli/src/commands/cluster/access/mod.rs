//! The commands for authentication and permissions: `login`, `logout`, `whoami`, `user`, `token`,
//! `secret`, `oidc` and `access`.

pub(crate) mod authentication;
mod browser_login;
pub(crate) mod login;
pub(crate) mod oidc;
mod replaced;
pub(crate) mod secret;
pub(crate) mod token;
pub(crate) mod user;

use crate::client::failure::Failure;
use crate::client::{Channel, Client, Retry};
use crate::error::CliError;
use crate::output::value;
use crate::output::{JsonLayout, Output};
use labkeeper_model::access::Grant;
use labkeeper_model::{ErrorCode, Name, Timestamp};
use labkeeper_proto::v1;
use labkeeper_proto::v1::access_service_client::AccessServiceClient;
use tonic::{Response, Status};

type Service = AccessServiceClient<Channel>;

/// Makes a call that only reads, or is deduplicated by its request id.
async fn call_idempotent<T>(
    client: &Client,
    call: impl AsyncFn(Service) -> Result<Response<T>, Status>,
) -> Result<T, Failure> {
    client
        .call(Retry::Idempotent, async |channel, _| {
            call(Service::new(channel)).await.map(Response::into_inner)
        })
        .await
}

/// Makes a call that is retried only if it is known to have had no effect. Use it for requests for
/// which each node would compute a different hash, ciphertext or token.
async fn call_at_most_once<T>(
    client: &Client,
    call: impl AsyncFn(Service) -> Result<Response<T>, Status>,
) -> Result<T, Failure> {
    client
        .call(Retry::AtMostOnce, async |channel, _| {
            call(Service::new(channel)).await.map(Response::into_inner)
        })
        .await
}

pub(crate) async fn who_am_i(client: &Client) -> Result<v1::WhoAmIResponse, Failure> {
    call_idempotent(client, async |mut node| {
        node.who_am_i(v1::WhoAmIRequest {}).await
    })
    .await
}

/// Prepares the client to send a password or a secret, and checks that the user is logged in. This
/// spares the user from typing one in vain.
async fn prepare_confidential(client: &mut Client) -> Result<v1::WhoAmIResponse, CliError> {
    client.trust.confidential = true;
    let identity = who_am_i(client).await?;
    if identity.name.is_empty() {
        let remedy = "run `labkeeper login`, or pass a node's admin.sock as --endpoint";
        return Err(CliError::failed_with(
            ErrorCode::ProofNeeded,
            "this command requires authentication",
            remedy,
        ));
    }
    Ok(identity)
}

/// Prints the result of a command, as JSON or as text.
fn print_result(
    output: Output,
    json: &serde_json::Value,
    text: impl AsRef<str>,
) -> Result<(), CliError> {
    if output.json {
        output.json(json, JsonLayout::Document)
    } else {
        output.lines(text)
    }
}

/// Formats a timestamp to the second. Returns `None` for 0, which means never.
fn time(unix_ms: i64) -> Option<String> {
    (unix_ms != 0).then(|| value::time(Timestamp((unix_ms / 1_000).saturating_mul(1_000_000_000))))
}

fn parse_grant(text: &str) -> Result<String, String> {
    Grant::parse(text).map(|grant| grant.to_string())
}

fn parse_name(text: &str) -> Result<String, String> {
    Name::new(text)
        .map(|name| name.to_string())
        .map_err(|reason| reason.to_string())
}
