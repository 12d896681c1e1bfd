//! The `labkeeper cluster` commands that manage keys: `init --closed`, `invite`, `join --code`,
//! `secure` and `rekey`.

use crate::client::connection::{is_socket, root_cause, with_socket_hint};
use crate::client::credentials;
use crate::client::failure::Failure;
use crate::client::{Client, ClientArgs, Retry, positive_duration};
use crate::commands::cluster::long_timeout_client;
use crate::commands::cluster::status::keys::{KeysJson, lines, stage};
use crate::error::CliError;
use crate::output::{JsonLayout, note};
use labkeeper_keys::{Ca, JoinCode, KeyError, Route, Tls, is_untrusted};
use labkeeper_model::{ErrorCode, Name};
use labkeeper_proto::v1;
use labkeeper_proto::v1::key_service_client::KeyServiceClient;
use serde_json::json;
use std::net::UdpSocket;
use std::time::Duration;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

/// The path of `admin.sock` in a packaged installation.
const INSTALLED_SOCKET: &str = "/var/lib/labkeeper/admin.sock";
/// How long a node may take to start its response to `init` or `join`. Initialization takes an
/// election and five log entries, possibly on a very slow disk.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Arguments of `invite`.
#[derive(Debug, clap::Args)]
pub(crate) struct InviteArgs {
    /// How long the code is valid, at most one hour
    #[arg(long = "for", value_name = "DURATION", default_value = "1h", value_parser = positive_duration)]
    lasts: Duration,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `secure`.
#[derive(Debug, clap::Args)]
pub(crate) struct SecureArgs {
    /// Turn off TLS between the nodes; only possible while authentication is off
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Initializes a site with authentication, and saves the admin's token in this user's credentials
/// file.
pub(crate) async fn init(
    admin: Option<&str>,
    setup_code: Option<&str>,
    args: &ClientArgs,
) -> Result<(), CliError> {
    let client = Client::new(args)?;
    let endpoint = client.single_endpoint()?;

    let admin = admin.map_or_else(default_admin_name, str::to_owned);
    Name::new(&admin).map_err(|error| {
        CliError::usage(
            ErrorCode::BadRequest,
            format!("--admin: {error}"),
            "use a name such as ann",
        )
    })?;
    credentials::check_writable()?;

    let request = v1::InitClosedRequest {
        admin: admin.clone(),
        setup_code: setup_code.unwrap_or_default().to_owned(),
    };
    let result = connect_uninitialized(&client, setup_code)
        .await?
        .init_closed(request)
        .await;
    let v1::InitClosedResponse {
        node_id,
        site_id,
        ca,
        token,
        grpc,
    } = result
        .map_err(|status| Failure::from_status(endpoint, &status))?
        .into_inner();

    let fingerprint = Ca::from_pem(&ca)
        .map_err(|error| CliError::internal(error.message))?
        .fingerprint()
        .to_string();
    let mut endpoints = vec![grpc.clone(), endpoint.to_owned()];
    endpoints.dedup();
    let file = credentials::save(credentials::SiteCredentials {
        id: site_id.clone(),
        endpoints,
        ca,
        user: admin.clone(),
        token,
    })?;

    let output = args.output();
    if output.json {
        let result = json!({ "node_id": node_id, "site_id": site_id, "admin": admin, "fingerprint": fingerprint, "credentials": file });
        return output.json(&result, JsonLayout::Document);
    }

    output.lines(format!("{grpc} initialized site {site_id} as node {node_id}, with authentication\nCA fingerprint: {fingerprint}"))?;
    let days = labkeeper_machine::access::TOKEN_LIFETIME_DEFAULT.as_secs() / 86_400;
    output.line(format!(
        "{admin} is the admin; the token is saved in {}, and expires in {days} days",
        file.display()
    ))?;
    output.line(format!("to log in to the web UI, first set a password: labkeeper user password {admin} --endpoint {INSTALLED_SOCKET}"))?;
    output.line("to add a node, run: labkeeper cluster invite")
}

/// Returns the name of the invoking user, also under `sudo`. Falls back to "admin" if that is not a
/// valid user name for a site.
fn default_admin_name() -> String {
    let user = ["SUDO_USER", "USER", "LOGNAME"]
        .iter()
        .find_map(|name| std::env::var(name).ok());
    user.filter(|user| Name::new(user).is_ok())
        .unwrap_or_else(|| "admin".to_owned())
}

/// Prints the join command to run on the next host.
pub(crate) async fn invite(args: &InviteArgs) -> Result<(), CliError> {
    let request = v1::InviteRequest {
        lasts_ms: u64::try_from(args.lasts.as_millis().max(1)).unwrap_or(u64::MAX),
    };
    let response = long_timeout_client(&args.client)?
        .call(Retry::AtMostOnce, async |channel, _| {
            KeyServiceClient::new(channel).invite(request).await
        })
        .await?;

    let v1::InviteResponse {
        code,
        to,
        ends_unix_ms,
    } = response.into_inner();
    let line =
        format!("labkeeper cluster join --endpoint {INSTALLED_SOCKET} --to {to} --code {code}");

    let output = args.client.output();
    if output.json {
        return output.json(
            &json!({ "code": code, "to": to, "line": line, "ends_unix_ms": ends_unix_ms }),
            JsonLayout::Document,
        );
    }

    let validity = humantime::format_duration(args.lasts);
    note(format!(
        "run this once as root on the new host, within {validity}; admin.sock is in the new node's data directory:"
    ));
    output.line(line)
}

/// Starts a join with a join code. Returns the stream of its stages.
pub(crate) async fn join(
    client: &Client,
    v1::JoinClusterRequest {
        to,
        replaces,
        accept_loss,
    }: v1::JoinClusterRequest,
    text: &str,
    setup_code: Option<&str>,
) -> Result<Streaming<v1::JoinClusterResponse>, CliError> {
    let endpoint = client.single_endpoint()?;
    let code = parse_code("--code", text)?.to_string();
    let request = v1::JoinByCodeRequest {
        to,
        replaces,
        accept_loss,
        code,
        setup_code: setup_code.unwrap_or_default().to_owned(),
    };

    let stages = connect_uninitialized(client, setup_code)
        .await?
        .join_by_code(request)
        .await;
    Ok(stages
        .map_err(|status| Failure::from_status(endpoint, &status))?
        .into_inner())
}

/// Parses the join or setup code given with `flag`. clap must not parse it, because its error
/// message would echo the secret code.
pub(crate) fn parse_code(flag: &str, text: &str) -> Result<JoinCode, CliError> {
    text.parse().map_err(|error: KeyError| {
        CliError::usage(error.code, format!("{flag}: {error}"), error.code.remedy())
    })
}

/// Opens a confidential connection to a node that has no site, and therefore no CA, yet.
async fn connect_uninitialized(
    client: &Client,
    setup_code: Option<&str>,
) -> Result<KeyServiceClient<Channel>, CliError> {
    let endpoint = client.single_endpoint()?;
    let connect_error =
        |error: &dyn std::error::Error| Failure::unreachable(endpoint, &root_cause(error));

    let (route, host) = match setup_code {
        _ if is_socket(endpoint) => (Route::Socket(endpoint.into()), "localhost"),
        Some(text) => (
            Route::Tls(Tls::for_setup(&parse_code("--setup-code", text)?)),
            endpoint,
        ),
        None => {
            let mut addresses = tokio::net::lookup_host(endpoint)
                .await
                .map_err(|error| connect_error(&error))?;
            // Binding succeeds only for addresses of this host.
            if !addresses.all(|address| {
                address.ip().is_loopback() || UdpSocket::bind((address.ip(), 0)).is_ok()
            }) {
                return Err(CliError::failed(
                    ErrorCode::SetupCodeNeeded,
                    format!("{endpoint} is a remote host; nothing was sent to it"),
                ));
            }
            (Route::Plaintext, endpoint)
        }
    };

    let target =
        Endpoint::from_shared(format!("http://{host}")).map_err(|error| connect_error(&error))?;
    let target = target
        .connect_timeout(client.timeout())
        .timeout(RESPONSE_TIMEOUT);
    let code_mismatch = |message: &str| {
        Err(CliError::failed(
            ErrorCode::JoinCodeOfOther,
            format!("{endpoint} {message}"),
        ))
    };

    match route.connect(target.clone()).await {
        Ok(channel) => Ok(KeyServiceClient::new(channel)),
        Err(error) if is_socket(endpoint) => Err(with_socket_hint(connect_error(&error)).into()),
        Err(error) if is_untrusted(&error) => code_mismatch("has a different setup code"),
        Err(_) if setup_code.is_some() && Route::Plaintext.connect(target).await.is_ok() => {
            code_mismatch("already belongs to a site")
        }
        Err(error) => Err(connect_error(&error).into()),
    }
}

/// Turns TLS between the nodes on or off.
pub(crate) async fn secure(args: &SecureArgs) -> Result<(), CliError> {
    let client = long_timeout_client(&args.client)?;
    let request = v1::SecureRequest { undo: args.undo };
    if !args
        .client
        .endpoint
        .iter()
        .all(|endpoint| is_socket(endpoint))
    {
        return Err(CliError::failed(
            ErrorCode::AdminSocketOnly,
            "TLS between the nodes cannot be turned on or off over the network",
        ));
    }

    let progress = client
        .call(Retry::Idempotent, async |channel, _| {
            KeyServiceClient::new(channel).secure(request).await
        })
        .await?;
    follow(
        progress.into_inner(),
        if args.undo { "clear" } else { "secure" },
        &args.client,
    )
    .await
}

/// Replaces the site's certificate authority.
pub(crate) async fn rekey(args: &ClientArgs) -> Result<(), CliError> {
    let client = long_timeout_client(args)?;
    let progress = client
        .call(Retry::AtMostOnce, async |channel, _| {
            KeyServiceClient::new(channel)
                .rekey(v1::RekeyRequest {})
                .await
        })
        .await?;

    follow(progress.into_inner(), "secure", args).await?;
    note(
        "other clients and browsers need the new CA: `labkeeper login` or /ca.crt. Change any secrets that a lost node knew.",
    );
    note("earlier backups have the retired CA: make a new one with `labkeeper backup FILE --keys`");
    Ok(())
}

/// Prints each stage until `goal` is reached, without a timeout. Stores a new CA in this user's
/// credentials as soon as it starts signing.
async fn follow(
    mut progress: Streaming<v1::KeyProgress>,
    goal: &str,
    args: &ClientArgs,
) -> Result<(), CliError> {
    let output = args.output();
    let mut shown = None;
    while let Ok(Some(v1::KeyProgress { keys, ca, site_id })) = progress.message().await {
        let is_outdated = |site: &credentials::SiteCredentials| site.id == site_id && site.ca != ca;
        if Ca::from_pem(&ca).is_ok() && credentials::sites()?.iter().any(is_outdated) {
            credentials::update(|sites| {
                sites
                    .iter_mut()
                    .filter(|site| is_outdated(site))
                    .for_each(|site| site.ca.clone_from(&ca))
            })?;
        }

        let keys = keys.unwrap_or_else(|| v1::KeyStatus {
            stage: "clear".into(),
            ..Default::default()
        });
        let is_done = keys.stage == goal && keys.waits_for.is_empty();
        if output.json {
            output.json(&KeysJson::from(&keys), JsonLayout::Line)?;
        } else if is_done {
            output.lines(lines(&keys).join("\n"))?;
        } else if shown.replace(stage(&keys)) != shown {
            output.line(stage(&keys))?;
        }
        if is_done {
            return Ok(());
        }
    }

    let remedy =
        "the change continues in the background; `labkeeper cluster status` shows its progress";
    Err(CliError::failed_with(
        ErrorCode::KeysChanging,
        format!("the progress stream ended before the keys reached stage \"{goal}\""),
        remedy,
    ))
}
