//! `labkeeper login`, `logout` and `whoami`.
//!
//! ```text
//! the node's CA --already trusted, or confirmed by its fingerprint--> password or token --> credentials.toml
//!                 \__ otherwise nothing is sent
//! ```

use super::{call_at_most_once, call_idempotent, print_result, time, who_am_i};
use crate::client::connection::{fetch_ca, is_socket};
use crate::client::credentials::{self, SiteCredentials};
use crate::client::failure::Failure;
use crate::client::identity;
use crate::client::trust::{self, Trust};
use crate::client::{Client, ClientArgs};
use crate::commands::cluster::long_timeout_client;
use crate::error::CliError;
use crate::output::prompt;
use crate::output::{columns, note, row};
use labkeeper_keys::Ca;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use serde_json::{Value, json};

/// Log in to a site and save the credentials for later commands
#[derive(Debug, clap::Args)]
pub(crate) struct LoginArgs {
    /// User name [default: the name of your last login, or USER]
    name: Option<String>,
    /// Prompt for a token instead of a password
    #[arg(long, conflicts_with = "name")]
    token: bool,
    /// Log in with your institute's account: prints a code to type into the web UI
    #[arg(long, conflicts_with_all = ["name", "token"])]
    browser: bool,
    /// Trust the site without a prompt if its CA has this fingerprint
    #[arg(long, value_name = "SHA256")]
    fingerprint: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

/// Log out: revoke the saved session or token on all nodes
#[derive(Debug, clap::Args)]
pub(crate) struct LogoutArgs {
    /// Also remove the site's CA from your credentials file, even if no node responds
    #[arg(long)]
    forget: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Logs in.
///
/// # Errors
/// Fails if the site is untrusted or rejects the login, no node responds, or the token cannot be
/// saved.
pub(crate) async fn login(args: LoginArgs) -> Result<(), CliError> {
    let mut client = long_timeout_client(&args.client)?;
    credentials::check_writable()?;

    let (endpoint, ca) = find_tls_node(&args.client.endpoint).await?;
    let stored = std::mem::replace(
        &mut client.trust,
        Trust {
            ca: Some(ca.clone()),
            confidential: true,
            ..Trust::default()
        },
    );
    verify_ca(&stored, endpoint, &ca, args.fingerprint.as_deref())?;

    let (token, identity) = if args.token {
        let token = trust::parse_token("the input", &prompt::read_single_line_secret("token")?)?;
        client.trust.token = Some(token.clone());
        (token, who_am_i(&client).await?)
    } else if args.browser {
        super::browser_login::begin_session(&client).await?
    } else {
        let last_user = stored
            .site_by_ca(&ca)
            .or(stored.site_by_endpoint(endpoint))
            .and_then(|site| super::parse_name(&site.user).ok());
        begin_session(
            &client,
            args.name.or(last_user).unwrap_or_else(identity::user),
        )
        .await?
    };

    let id = identity.site_id.clone();
    let user = identity.name.clone();
    let file = credentials::save(SiteCredentials {
        id,
        endpoints: args.client.endpoint.clone(),
        ca: ca.pem(),
        user,
        token,
    })?;

    if stored.token.is_some() {
        note(
            "LABKEEPER_TOKEN or LABKEEPER_TOKEN_FILE is set, and takes precedence over this login",
        );
    }

    let text = format!(
        "logged in as {} ({}); credentials saved in {}",
        identity.name,
        format_grants(&identity),
        file.display()
    );
    print_result(args.client.output(), &to_json(&identity), text)
}

async fn begin_session(
    client: &Client,
    name: String,
) -> Result<(String, v1::WhoAmIResponse), CliError> {
    let request = v1::LoginRequest {
        password: prompt::read_secret(&format!("password of {name}"))?,
        name,
        ..Default::default()
    };
    // Send this to one node only. At each further node, a wrong password would count as another
    // failure, and a correct one would start another session.
    let session =
        call_at_most_once(client, async |mut node| node.login(request.clone()).await).await?;
    Ok((session.token, session.you.unwrap_or_default()))
}

/// Returns the first node that presents a CA, and that CA.
async fn find_tls_node(endpoints: &[String]) -> Result<(&str, Ca), CliError> {
    if endpoints.iter().any(|endpoint| is_socket(endpoint)) {
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            "admin.sock needs no login",
            "specify a node as host:port",
        ));
    }

    let mut code = ErrorCode::NodeUnreachable;
    let mut reasons = Vec::new();
    for endpoint in endpoints {
        match fetch_ca(endpoint).await {
            Ok(Some(ca)) => return Ok((endpoint, ca)),
            Ok(None) => {
                code = ErrorCode::NotSecured;
                reasons.push(format!("{endpoint}: does not support TLS, so its site has no authentication and no logins"));
            }
            Err(failure) => reasons.push(failure.error.message),
        }
    }

    Err(CliError::failed(code, reasons.join(", ")))
}

/// Checks that the CA is trusted, in the same way as ssh. It prompts for a new CA. It does not
/// prompt for a changed one, because users confirm too easily.
fn verify_ca(trust: &Trust, endpoint: &str, ca: &Ca, given: Option<&str>) -> Result<(), CliError> {
    let fingerprint = ca.fingerprint().to_string();
    let digits = |text: &str| text.replace([':', ' '], "").to_lowercase();
    let expected = given.is_some() || trust.expects_ca_at(endpoint);
    let is_trusted = match given {
        Some(given) => digits(given) == digits(&fingerprint),
        None if trust.trusts(ca) => true,
        None if expected || !prompt::can_prompt() => false,
        None => prompt::ask_yes_no(&format!(
            "{endpoint} is not known yet. Its CA has the fingerprint\n  {fingerprint}\nIs this your site's CA?"
        ))?,
    };

    if is_trusted {
        Ok(())
    } else {
        Err(trust::untrusted(endpoint, ca, expected).into())
    }
}

/// Logs out. A token in the environment is not revoked, because it belongs to a program.
///
/// # Errors
/// Fails if no node responds. The token is then kept for another attempt.
pub(crate) async fn logout(args: LogoutArgs) -> Result<(), CliError> {
    let mut client = Client::new(&args.client)?;
    let output = args.client.output();
    client.trust.token = None;

    let trust = &client.trust;
    let endpoints = &args.client.endpoint;
    let site_at_endpoint = endpoints
        .iter()
        .find_map(|endpoint| trust.site_by_endpoint(endpoint));
    let site = match find_tls_node(endpoints).await {
        Ok((_, ca)) => trust.site_by_ca(&ca).or(site_at_endpoint),
        Err(error) => Some(site_at_endpoint.ok_or(error)?),
    };

    let ended = match site.filter(|site| !site.token.is_empty()) {
        None => Ok(false),
        Some(_) => end_session(&client).await.map(|()| true),
    };
    let text = match &ended {
        Ok(true) => "logged out".to_owned(),
        Ok(false) => "you were not logged in to that site".to_owned(),
        Err(failure) if args.forget => format!(
            "the token was removed locally but not revoked ({})",
            failure.error.message
        ),
        Err(failure) => return Err(failure.clone().into()),
    };

    if let Some(site) = site {
        // The entry from before a restore has another id and the same CA.
        let is_this_site = |stored: &SiteCredentials| stored.id == site.id || stored.ca == site.ca;
        credentials::update(|sites| {
            sites.retain(|stored| !args.forget || !is_this_site(stored));
            sites
                .iter_mut()
                .filter(|stored| is_this_site(stored))
                .for_each(|stored| stored.token.clear());
        })?;
    }

    print_result(output, &json!({ "ended": ended == Ok(true) }), text)
}

async fn end_session(client: &Client) -> Result<(), Failure> {
    match call_idempotent(client, async |mut node| {
        node.logout(v1::LogoutRequest {}).await
    })
    .await
    {
        Err(failure)
            if !matches!(
                failure.code(),
                Some(ErrorCode::TokenEnded | ErrorCode::BadToken)
            ) =>
        {
            Err(failure)
        }
        _ => Ok(()),
    }
}

/// Prints the identity and the permissions that the site assigns to this user.
///
/// # Errors
/// Fails if the token has expired or was revoked, or if no node responds.
pub(crate) async fn whoami(args: &ClientArgs) -> Result<(), CliError> {
    let identity = who_am_i(&Client::new(args)?).await?;
    let name = match (identity.name.is_empty(), identity.closed) {
        (false, _) => format!("{} ({})", identity.name, identity.proof),
        (true, true) => "not logged in; run `labkeeper login`".to_owned(),
        (true, false) => format!("{} (not authenticated)", args.actor()),
    };
    let site = format!(
        "{}, {}",
        identity.site_id,
        if identity.closed {
            "authentication on"
        } else {
            "authentication off"
        }
    );
    let expires = time(identity.ends_unix_ms).unwrap_or_default();

    let fields = [
        ("name", &name),
        ("grants", &format_grants(&identity)),
        ("expires", &expires),
        ("site", &site),
        ("fingerprint", &identity.ca_fingerprint),
    ];
    let rows: Vec<_> = fields
        .iter()
        .filter(|(_, field)| !field.is_empty())
        .map(|(key, field)| row([key, field]))
        .collect();
    print_result(
        args.output(),
        &to_json(&identity),
        columns(&rows).join("\n"),
    )
}

fn format_grants(identity: &v1::WhoAmIResponse) -> String {
    identity.grants.join(" ")
}

fn to_json(identity: &v1::WhoAmIResponse) -> Value {
    json!({
        "name": identity.name, "proof": identity.proof, "grants": identity.grants, "token_id": identity.token_id, "ends": time(identity.ends_unix_ms),
        "site_id": identity.site_id, "closed": identity.closed, "fingerprint": identity.ca_fingerprint,
    })
}
