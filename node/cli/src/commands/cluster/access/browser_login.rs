//! `labkeeper login --browser`: prints a code, and waits until the user has approved it in the web
//! UI. The browser may be on any machine.

use crate::client::failure::FailureKind;
use crate::client::{Client, Retry};
use crate::error::CliError;
use crate::output::note;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::oidc_service_client::OidcServiceClient;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Response;

/// The time between two polls. The login is complete when the user has returned to the terminal.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the user has for the approval, in minutes. It allows for finding a second factor.
const WAIT_MINUTES: u64 = 10;

/// Returns the token of a new session, and its identity.
pub(super) async fn begin_session(
    client: &Client,
) -> Result<(String, v1::WhoAmIResponse), CliError> {
    let start = client.call(Retry::Idempotent, async |channel, _| {
        OidcServiceClient::new(channel)
            .start_browser_login(v1::StartBrowserLoginRequest {})
            .await
            .map(Response::into_inner)
    });
    // An older node asks for a credential before it looks for the call.
    let v1::StartBrowserLoginResponse { url, code, secret } =
        start.await.map_err(|failure| match failure.code() {
            Some(ErrorCode::ProofNeeded) => CliError::failed(
                ErrorCode::NoOidcProvider,
                "the node is older than version 0.4",
            ),
            _ => failure.into(),
        })?;

    note(format!(
        "open {url} in a browser, log in, and type the code {code}"
    ));
    note(format!("waiting for up to {WAIT_MINUTES} minutes"));

    let request = v1::PollBrowserLoginRequest { secret };
    let until = Instant::now() + Duration::from_secs(60 * WAIT_MINUTES);
    let mut is_interrupted = false;
    while Instant::now() < until {
        sleep(POLL_INTERVAL).await;
        let poll = client.call(Retry::Idempotent, async |channel, _| {
            OidcServiceClient::new(channel)
                .poll_browser_login(request.clone())
                .await
                .map(Response::into_inner)
        });
        match poll.await {
            Ok(session) if session.token.is_empty() => is_interrupted = false,
            Ok(session) => return Ok((session.token, session.you.unwrap_or_default())),
            Err(failure) if failure.kind == FailureKind::Final => return Err(failure.into()),
            Err(_) if is_interrupted => {}
            // No node keeps anything about the login, so the code outlasts a restart.
            Err(failure) => {
                note(format!(
                    "{}; still waiting, and the web UI of any node accepts the code",
                    failure.error.message
                ));
                is_interrupted = true;
            }
        }
    }

    let message = format!("the code {code} was not approved within {WAIT_MINUTES} minutes");
    Err(CliError::failed_with(
        ErrorCode::OidcLoginRefused,
        message,
        "run the command again",
    ))
}
