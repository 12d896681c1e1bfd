//! Who it is, and what he may: `login`, `logout`, `whoami`, `user`, `token`, `secret` and `access`.

pub(super) mod door;
pub(super) mod login;
pub(super) mod secret;
pub(super) mod token;
pub(super) mod user;

use crate::client::{Channel, Client, Repeat};
use crate::error::CliError;
use crate::failure::Failure;
use crate::output::{Form, Output};
use crate::value;
use labkeeper_model::access::Grant;
use labkeeper_model::{ErrorCode, Name, Timestamp};
use labkeeper_proto::v1;
use labkeeper_proto::v1::access_service_client::AccessServiceClient;
use tonic::{Response, Status};

type Service = AccessServiceClient<Channel>;

/// A call that only reads, or counts once by its id.
async fn ask<T>(client: &Client, call: impl AsyncFn(Service) -> Result<Response<T>, Status>) -> Result<T, Failure> {
    client.call(Repeat::Harmless, async |channel, _| call(Service::new(channel)).await.map(Response::into_inner)).await
}

/// A call that is not made again unless it is known to have had no effect: each node would hash, seal or draw anew.
async fn ask_once<T>(client: &Client, call: impl AsyncFn(Service) -> Result<Response<T>, Status>) -> Result<T, Failure> {
    client.call(Repeat::OnlyIfUndone, async |channel, _| call(Service::new(channel)).await.map(Response::into_inner)).await
}

async fn who_am_i(client: &Client) -> Result<v1::WhoAmIResponse, Failure> {
    ask(client, async |mut node| node.who_am_i(v1::WhoAmIRequest {}).await).await
}

/// Who is about to send a password or a secret: nobody should type one only to hear that he is not logged in.
async fn confide(client: &mut Client) -> Result<v1::WhoAmIResponse, CliError> {
    client.trust.confidential = true;
    let you = who_am_i(client).await?;
    if you.name.is_empty() {
        let remedy = "run `labkeeper login`, or name a node's admin.sock as --endpoint";
        return Err(CliError::failed_with(ErrorCode::ProofNeeded, "this needs a proven name", remedy));
    }
    Ok(you)
}

/// Says what was done, to a program or to a person.
fn done(output: Output, json: &serde_json::Value, words: impl AsRef<str>) -> Result<(), CliError> {
    if output.json { output.json(json, Form::Document) } else { output.line(words) }
}

/// A time to the second; `None` for 0, which means never.
fn time(unix_ms: i64) -> Option<String> {
    (unix_ms != 0).then(|| value::time(Timestamp((unix_ms / 1_000).saturating_mul(1_000_000_000))))
}

fn grant(text: &str) -> Result<String, String> {
    Grant::parse(text).map(|grant| grant.to_string())
}

fn name(text: &str) -> Result<String, String> {
    Name::new(text).map(|name| name.to_string()).map_err(|why| why.to_string())
}
