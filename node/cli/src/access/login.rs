//! `labkeeper login`, `logout` and `whoami`.
//!
//! ```text
//! the node's authority --known, or vouched for by its fingerprint--> password or token --> credentials.toml
//!                       \__ else nothing is sent
//! ```

use super::{ask, ask_once, done, time, who_am_i};
use crate::client::{Client, ClientArgs};
use crate::cluster::patient;
use crate::connection::{authority, is_socket};
use crate::credentials::{self, Site};
use crate::error::CliError;
use crate::failure::Failure;
use crate::output::{Output, columns, note, row};
use crate::trust::{self, Trust};
use crate::{identity, prompt};
use labkeeper_keys::Ca;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use serde_json::{Value, json};

/// Prove your name to a site, for the commands that follow
#[derive(Debug, clap::Args)]
pub(crate) struct LoginArgs {
    /// Who you are there [default: who you were last, or USER]
    name: Option<String>,
    /// Ask for a token instead of a password
    #[arg(long, conflicts_with = "name")]
    token: bool,
    /// Trust the site without a question if its authority has this fingerprint
    #[arg(long, value_name = "SHA256")]
    fingerprint: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

/// End the session or token that `login` has kept, at every node
#[derive(Debug, clap::Args)]
pub(crate) struct LogoutArgs {
    /// Forget the site's authority as well, even if no node answers
    #[arg(long)]
    forget: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Logs in.
///
/// # Errors
/// The site is not trusted or refuses, no node answers, or the token cannot be kept.
pub(crate) async fn login(args: LoginArgs) -> Result<(), CliError> {
    let mut client = patient(&args.client)?;
    credentials::writable()?;
    let (endpoint, ca) = meet(&args.client.endpoint).await?;
    let before = std::mem::replace(&mut client.trust, Trust { ca: Some(ca.clone()), confidential: true, ..Trust::default() });
    vouch(&before, endpoint, &ca, args.fingerprint.as_deref())?;
    let (token, you) = if args.token {
        let token = trust::token("the input", &prompt::only_line("token")?)?;
        client.trust.token = Some(token.clone());
        (token, who_am_i(&client).await?)
    } else {
        let last = before.site_of(&ca).or(before.site_met_at(endpoint)).and_then(|site| super::name(&site.user).ok());
        begin_session(&client, args.name.or(last).unwrap_or_else(identity::user)).await?
    };
    let (id, user) = (you.site_id.clone(), you.name.clone());
    let file = credentials::remember(Site { id, endpoints: args.client.endpoint, ca: ca.pem(), user, token })?;
    if before.token.is_some() {
        note("LABKEEPER_TOKEN or LABKEEPER_TOKEN_FILE is set, and is used in place of this login");
    }
    let words = format!("logged in as {} ({}); kept in {}", you.name, may(&you), file.display());
    done(Output { json: args.client.json }, &in_json(&you), words)
}

async fn begin_session(client: &Client, name: String) -> Result<(String, v1::WhoAmIResponse), CliError> {
    let request = v1::LoginRequest { password: prompt::hidden(&format!("password of {name}"))?, name, ..Default::default() };
    // One node only: at each further one a wrong password would count again, and a right one begin another session.
    let session = ask_once(client, async |mut node| node.login(request.clone()).await).await?;
    Ok((session.token, session.you.unwrap_or_default()))
}

/// The first node that shows an authority.
async fn meet(endpoints: &[String]) -> Result<(&str, Ca), CliError> {
    if endpoints.iter().any(|endpoint| is_socket(endpoint)) {
        return Err(CliError::usage(ErrorCode::BadRequest, "whoever can open admin.sock needs no login", "name a node as host:port"));
    }
    let (mut code, mut reasons) = (ErrorCode::NodeUnreachable, Vec::new());
    for endpoint in endpoints {
        match authority(endpoint).await {
            Ok(Some(ca)) => return Ok((endpoint, ca)),
            Ok(None) => {
                code = ErrorCode::NotSecured;
                reasons.push(format!("{endpoint}: speaks no TLS, so its site is open and has no logins"));
            }
            Err(failure) => reasons.push(failure.error.message),
        }
    }
    Err(CliError::failed(code, reasons.join(", ")))
}

/// As ssh does: a new authority is asked about, and one that has changed is not, since a yes is typed too easily.
fn vouch(trust: &Trust, endpoint: &str, ca: &Ca, given: Option<&str>) -> Result<(), CliError> {
    let shown = ca.fingerprint().to_string();
    let digits = |text: &str| text.replace([':', ' '], "").to_lowercase();
    let expected = given.is_some() || trust.expects_one_at(endpoint);
    let is_trusted = match given {
        Some(given) => digits(given) == digits(&shown),
        None if trust.knows(ca) => true,
        None if expected || !prompt::is_attended() => false,
        None => prompt::agrees(&format!("{endpoint} is new here. Its authority has the fingerprint\n  {shown}\nIs that your site's?"))?,
    };
    if is_trusted { Ok(()) } else { Err(trust::untrusted(endpoint, ca, expected).into()) }
}

/// Logs out. A token in the environment is left alone: it is some program's.
///
/// # Errors
/// No node answers, and so the token is kept, for another try.
pub(crate) async fn logout(args: LogoutArgs) -> Result<(), CliError> {
    let (mut client, output) = (Client::new(&args.client)?, Output { json: args.client.json });
    client.trust.token = None;
    let (trust, endpoints) = (&client.trust, &args.client.endpoint);
    let met_there = endpoints.iter().find_map(|endpoint| trust.site_met_at(endpoint));
    let site = match meet(endpoints).await {
        Ok((_, ca)) => trust.site_of(&ca).or(met_there),
        Err(error) => Some(met_there.ok_or(error)?),
    };
    let ended = match site.filter(|site| !site.token.is_empty()) {
        None => Ok(false),
        Some(_) => end_session(&client).await.map(|()| true),
    };
    let words = match &ended {
        Ok(true) => "logged out".to_owned(),
        Ok(false) => "you were not logged in there".to_owned(),
        Err(failure) if args.forget => format!("the token is forgotten but not ended ({})", failure.error.message),
        Err(failure) => return Err(failure.clone().into()),
    };
    if let Some(site) = site {
        credentials::change(|sites| {
            sites.retain(|kept| !args.forget || kept.id != site.id);
            sites.iter_mut().filter(|kept| kept.id == site.id).for_each(|kept| kept.token.clear());
        })?;
    }
    done(output, &json!({ "ended": ended == Ok(true) }), words)
}

async fn end_session(client: &Client) -> Result<(), Failure> {
    match ask(client, async |mut node| node.logout(v1::LogoutRequest {}).await).await {
        Err(failure) if !matches!(failure.code(), Some(ErrorCode::TokenEnded | ErrorCode::BadToken)) => Err(failure),
        _ => Ok(()),
    }
}

/// Says who the site takes this user for.
///
/// # Errors
/// The token has ended, or no node answers.
pub(crate) async fn whoami(args: &ClientArgs) -> Result<(), CliError> {
    let you = who_am_i(&Client::new(args)?).await?;
    let name = match (you.name.is_empty(), you.closed) {
        (false, _) => format!("{} ({})", you.name, you.proof),
        (true, true) => "nobody; run `labkeeper login`".to_owned(),
        (true, false) => format!("{} (claimed)", args.actor()),
    };
    let site = format!("{}, {}", you.site_id, if you.closed { "closed" } else { "open" });
    let until = time(you.ends_unix_ms).unwrap_or_default();
    let facts = [("name", &name), ("may", &may(&you)), ("until", &until), ("site", &site), ("fingerprint", &you.ca_fingerprint)];
    let rows: Vec<_> = facts.iter().filter(|(_, fact)| !fact.is_empty()).map(|(key, fact)| row([key, fact])).collect();
    done(Output { json: args.json }, &in_json(&you), columns(&rows).join("\n"))
}

fn may(you: &v1::WhoAmIResponse) -> String {
    you.grants.join(" ")
}

fn in_json(you: &v1::WhoAmIResponse) -> Value {
    json!({
        "name": you.name, "proof": you.proof, "grants": you.grants, "token_id": you.token_id, "ends": time(you.ends_unix_ms),
        "site_id": you.site_id, "closed": you.closed, "fingerprint": you.ca_fingerprint,
    })
}
