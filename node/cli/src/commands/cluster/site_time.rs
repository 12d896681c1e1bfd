//! `labkeeper cluster time`: shows and corrects the site's time. Also gives other commands the
//! site's time for their deadlines.

use super::status;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::consent::Consent;
use crate::output::value;
use crate::output::{JsonLayout, note};
use labkeeper_host::clock;
use labkeeper_model::{ErrorCode, Timestamp};
use labkeeper_proto::v1;
use labkeeper_proto::v1::access_service_client::AccessServiceClient;
use labkeeper_proto::v1::cluster_service_client::ClusterServiceClient;
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

/// The request for the site's time may use a fraction of the command's timeout, which this divisor
/// sets. With the default timeout of 5 s, that is enough to skip two frozen nodes.
const TIMEOUT_DIVISOR: u32 = 5;

/// Arguments of `time`.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct TimeArgs {
    #[command(subcommand)]
    command: Option<TimeCommand>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Subcommand)]
enum TimeCommand {
    /// Set the site's time to that of the nodes' clocks. Check first that the clocks are correct
    Correct(CorrectArgs),
}

#[derive(Debug, clap::Args)]
struct CorrectArgs {
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    client: ClientArgs,
}

/// Returns the site's current time plus `duration`. The site evaluates deadlines by its own time,
/// which may differ from this host's.
///
/// Falls back to this host's clock if no node responds. The request that follows then reports the
/// reason.
pub(crate) async fn after(client: &Client, duration: Duration) -> Timestamp {
    let deadline = Instant::now() + client.timeout() / TIMEOUT_DIVISOR;
    let call = async |channel, _| {
        AccessServiceClient::new(channel)
            .who_am_i(v1::WhoAmIRequest {})
            .await
    };
    let response = client.call_until(deadline, Retry::Idempotent, call).await;
    response
        .map_or_else(
            |_| clock::now(),
            |response| Timestamp::from_millis(response.get_ref().time_unix_ms),
        )
        .saturating_add(duration)
}

/// Describes how the clocks differ from the site's time.
pub(crate) fn describe(time: v1::SiteTimeStatus) -> String {
    let site = value::time(Timestamp::from_millis(time.unix_ms));
    let Some(ahead_ms) = time.clocks_ahead_ms else {
        return format!("the site's time is {site}, and the nodes' clocks agree with it");
    };

    let clocks = value::time(Timestamp::from_millis(
        time.unix_ms.saturating_add(ahead_ms),
    ));
    let offset = format_offset(ahead_ms);
    let direction = if ahead_ms < 0 { "behind" } else { "ahead" };
    format!("the site's time is {site}, but the nodes' clocks show {clocks} ({offset} {direction})")
}

fn format_offset(ms: i64) -> String {
    value::span(Duration::from_millis(ms.unsigned_abs()))
}

/// Runs the command.
///
/// # Errors
/// Fails if no node responds, the node is too old, or the correction is rejected.
pub(crate) async fn run(args: &TimeArgs) -> Result<(), CliError> {
    if let Some(TimeCommand::Correct(args)) = &args.command {
        return correct(args).await;
    }

    let time = fetch(&Client::new(&args.client)?).await?;
    let output = args.client.output();
    if output.json {
        let site = value::time(Timestamp::from_millis(time.unix_ms));
        return output.json(
            &json!({ "time": site, "clocks_ahead_ms": time.clocks_ahead_ms }),
            JsonLayout::Document,
        );
    }
    output.line(describe(time))
}

async fn fetch(client: &Client) -> Result<v1::SiteTimeStatus, CliError> {
    let status = status::fetch(client).await?;
    let message = format!(
        "{} runs a version that does not report the site's time",
        status.answered_by
    );
    status.time.ok_or_else(|| {
        CliError::failed_with(
            ErrorCode::NodeTooOld,
            message,
            "upgrade the node, or connect to another one",
        )
    })
}

async fn correct(args: &CorrectArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let time = fetch(&client).await?;

    let mut moved_ms = 0;
    if let Some(clocks_ahead_ms) = time.clocks_ahead_ms {
        note(format!(
            "{}; the site's time will be set to that of the clocks",
            describe(time)
        ));
        args.consent.require()?;

        let request = v1::CorrectSiteTimeRequest {
            clocks_ahead_ms,
            actor: args.client.actor(),
            reason: args.reason.clone(),
        };
        let call = async |channel, _| {
            ClusterServiceClient::new(channel)
                .correct_site_time(request.clone())
                .await
        };
        moved_ms = client
            .call(Retry::AtMostOnce, call)
            .await?
            .get_ref()
            .moved_ms;
    }

    let output = args.client.output();
    if output.json {
        return output.json(&json!({ "moved_ms": moved_ms }), JsonLayout::Document);
    }
    output.line(match moved_ms {
        0 => "nothing to correct: the nodes' clocks agree with the site's time".to_owned(),
        1.. => format!("the site's time was set forward by {}", format_offset(moved_ms)),
        _ => format!(
            "the site's time was set back by {}; `labkeeper audit ls` lists the tokens that are valid again",
            format_offset(moved_ms)
        ),
    })
}
