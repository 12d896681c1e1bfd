//! Tests authentication and authorization on real nodes. This file has the helpers that those tests
//! share.

mod limits;
mod logins;
mod permissions;
mod remote_view;
mod revoked;

use anyhow::{Context as _, bail, ensure};
use futures::{SinkExt as _, StreamExt as _};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1::live_response::Kind;
use labkeeper_proto::v1::{self, live_request};
use labkeeper_tests::harness::client::lab_code;
use labkeeper_tests::harness::wait;
use labkeeper_tests::harness::web::{HttpResponse, Socket};
use labkeeper_tests::{Client, Lab, repo};
use prost::Message as _;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tokio_tungstenite::tungstenite::Message;

const TAG: &str = "cryo/pump/speed";
const ALARM: &str = "cryo/pump/speed/fast";
/// With this setting, a test can use headers to simulate its source address and whether it uses
/// TLS.
const BEHIND_PROXY: &str = "proxies = [\"127.0.0.1\"]";

/// The contents of `proto/rights.json`.
#[derive(Deserialize)]
struct PermissionTable {
    roles: BTreeMap<String, Vec<String>>,
    calls: BTreeMap<String, CallPermissions>,
}

#[derive(Deserialize)]
struct CallPermissions {
    needs: String,
    #[serde(default)]
    on: String,
    #[serde(default)]
    routes: Vec<String>,
}

impl CallPermissions {
    /// Returns the method and path of each route.
    fn routes(&self) -> impl Iterator<Item = (&str, &str)> {
        self.routes.iter().filter_map(|route| route.split_once(' '))
    }
}

fn permission_table() -> anyhow::Result<PermissionTable> {
    Ok(serde_json::from_str(&std::fs::read_to_string(
        repo::root().join("proto/rights.json"),
    )?)?)
}

/// Returns the standard single-node lab, plus an alarm and an interlock in `cryo`.
fn lab() -> anyhow::Result<Lab> {
    let alarm = r#"{ name = "fast", type = "levels", hi = 50.0, deadband = 1.0, priority = "high", guidance = "Call ann." }"#;
    let tags = format!(
        "speed = {{ register = \"holding:0\", type = \"u16\", access = \"rw\", unit = \"Hz\", alarms = [{alarm}] }}\n"
    );
    let interlock = "\n[interlocks.guard]\nstage = \"permit\"\nrequire = \"cryo/bank-cryo/ready\"\ntags = [\"cryo/bank-cryo/gain\"]\n";
    Ok(Lab::for_nodes(1)?
        .device("cryo", "pump", "bank", &tags)?
        .text(interlock))
}

fn parse_error_code(code: &str) -> Option<ErrorCode> {
    ErrorCode::from_number(code.strip_prefix("LAB")?.parse().ok()?)
}

fn http_error_code(response: &HttpResponse) -> Option<ErrorCode> {
    parse_error_code(serde_json::from_str::<Value>(&response.body).ok()?["code"].as_str()?)
}

fn grpc_error_code<T>(response: Result<T, tonic::Status>) -> Option<ErrorCode> {
    parse_error_code(&lab_code(&response.err()?))
}

fn expect_error(response: &HttpResponse, status: u16, expected: ErrorCode) -> anyhow::Result<()> {
    ensure!(
        (response.status, http_error_code(response)) == (status, Some(expected)),
        "expected {status} {}, got {} {}",
        expected.name(),
        response.status,
        response.body
    );
    Ok(())
}

fn expect_ok(response: HttpResponse) -> anyhow::Result<Value> {
    ensure!(
        response.status == 200,
        "{} {}",
        response.status,
        response.body
    );
    Ok(serde_json::from_str(&response.body)?)
}

async fn get(client: &Client, path: &str) -> anyhow::Result<HttpResponse> {
    client
        .request("GET", &format!("/api/v1/{path}"), &[], "")
        .await
}

async fn post(client: &Client, path: &str, body: Value) -> anyhow::Result<HttpResponse> {
    client
        .request("POST", &format!("/api/v1/{path}"), &[], body.to_string())
        .await
}

/// Returns the body of a setpoint request. Its `actor` is an unauthenticated claim.
fn setpoint_body(tag: &str, value: u32) -> Value {
    json!({ "id": uuid::Uuid::now_v7().to_string(), "tag": tag, "value": { "unsigned": value }, "actor": "claimed", "reason": "private matter" })
}

async fn audit(client: &Client) -> anyhow::Result<v1::ListAuditResponse> {
    Ok(serde_json::from_value(expect_ok(
        get(client, "audit?limit=1000").await?,
    )?)?)
}

/// Waits for an audit entry that satisfies `predicate`.
async fn wait_for_audit_entry(
    client: &Client,
    predicate: impl Fn(&v1::AuditEntry) -> bool,
) -> anyhow::Result<v1::AuditEntry> {
    wait::until("the audit entry", wait::SOON, || async {
        let entries = audit(client).await?.entries;
        entries
            .iter()
            .find(|entry| predicate(entry))
            .cloned()
            .with_context(|| format!("the last is {:?}", entries.last()))
    })
    .await
}

/// Opens a live socket, sends the token if there is one, and subscribes to everything.
async fn open_live_socket(client: &Client, token: Option<&str>) -> anyhow::Result<Socket> {
    let mut socket = client.socket("/api/v1/live", &[]).await?;
    let all = v1::LiveSubscribe {
        rate_hz_max: 50,
        parts: true,
        alarms: true,
        audit_from: Some(1),
        relay: true,
        ..Default::default()
    };
    for kind in token
        .map(|token| live_request::Kind::Token(token.into()))
        .into_iter()
        .chain([live_request::Kind::Subscribe(all)])
    {
        socket
            .send(Message::binary(
                v1::LiveRequest { kind: Some(kind) }.encode_to_vec(),
            ))
            .await?;
    }
    Ok(socket)
}

async fn next_message(socket: &mut Socket) -> anyhow::Result<Kind> {
    match tokio::time::timeout(wait::SOON, socket.next()).await? {
        Some(Ok(Message::Binary(bytes))) => v1::LiveResponse::decode(bytes)?
            .kind
            .context("an empty message"),
        other => bail!("the socket has ended: {other:?}"),
    }
}

/// Reads the next message, and returns its error code if it is a refusal.
async fn next_refusal(socket: &mut Socket) -> anyhow::Result<Option<ErrorCode>> {
    Ok(if let Kind::Refused(error) = next_message(socket).await? {
        parse_error_code(&error.code)
    } else {
        None
    })
}
