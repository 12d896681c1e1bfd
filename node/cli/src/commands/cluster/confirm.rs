//! `labkeeper cluster confirm`: releases the write holds on tags after an operator has checked the
//! devices.
//!
//! | | the setpoint | the device |
//! |---|---|---|
//! | one tag, no option | is unchanged | is not written |
//! | `--adopt` | becomes the tag's current reading | is not written |
//! | `--reassert` | is set again, as by `labkeeper set`: limits, ramps, control and interlocks apply | is written |

use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry};
use crate::commands::tags::{get, set};
use crate::error::CliError;
use crate::output::consent::Consent;
use crate::output::value;
use crate::output::{JsonLayout, Output, columns, note, note_lines, row};
use labkeeper_model::{CommandState, ErrorCode, TagPath, WaitLevel};
use labkeeper_proto::convert::value_opt;
use labkeeper_proto::v1;
use labkeeper_proto::v1::cluster_service_client::ClusterServiceClient;
use serde_json::json;

/// Arguments of `confirm`.
#[derive(Debug, clap::Args)]
pub(crate) struct ConfirmArgs {
    /// Tag as segment/device/tag; with --adopt or --reassert, a pattern such as 'cryo/**' is also
    /// accepted
    tag: String,
    /// Use the current readings of the held tags as their setpoints, without writing to the devices
    #[arg(long, conflicts_with = "reassert")]
    adopt: bool,
    /// Write the setpoints of the held tags to the devices again
    #[arg(long)]
    reassert: bool,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    client: ClientArgs,
}

/// How the hold on a tag is resolved.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Resolution {
    Release,
    Adopt,
    Reassert,
}

impl Resolution {
    fn for_tag(args: &ConfirmArgs, held: &v1::TagReading) -> Self {
        use v1::CommandState::{Unknown, Verified, Written};
        match &held.setpoint {
            Some(_) if args.adopt && held.access() == v1::Access::ReadWrite => Self::Adopt,
            // Do not reassert a setpoint that failed or whose ramp was stopped, because the device
            // never had that value.
            Some(setpoint)
                if args.reassert && matches!(setpoint.state(), Written | Verified | Unknown) =>
            {
                Self::Reassert
            }
            _ => Self::Release,
        }
    }

    const fn as_str(self) -> &'static str {
        match self {
            Self::Release => "released",
            Self::Adopt => "adopted",
            Self::Reassert => "reasserted",
        }
    }
}

/// Runs the command.
///
/// # Errors
/// Fails if the tag name is invalid, the cluster rejects the request, or no node responds.
pub(crate) async fn run(args: &ConfirmArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let output = args.client.output();

    if args.adopt || args.reassert {
        return confirm_all(&client, args, output).await;
    }
    if let Err(error) = TagPath::parse(&args.tag) {
        let remedy = "`labkeeper cluster status` lists the held tags; a pattern requires --adopt or --reassert";
        return Err(CliError::usage(
            ErrorCode::UnknownTag,
            format!("{:?}: {error}", args.tag),
            remedy,
        ));
    }

    release(&client, args, &args.tag, false).await?;
    if output.json {
        return output.json(
            &json!({ "tag": args.tag, "held": false }),
            JsonLayout::Document,
        );
    }
    output.line(format!("{} may be written again", args.tag))
}

/// Resolves the holds on all tags that match the pattern. If one tag fails, the others are still
/// processed.
async fn confirm_all(client: &Client, args: &ConfirmArgs, output: Output) -> Result<(), CliError> {
    let pattern = std::slice::from_ref(&args.tag);
    get::check_selectors(pattern)?;
    let mut held = get::fetch_wire(client, pattern, true).await?;
    held.retain(|tag| tag.hold.is_some());
    if held.is_empty() {
        note(format!("no held tag matches {}", args.tag));
        return Ok(());
    }

    note_lines(&table(args, &held));
    args.consent.require()?;

    let mut failed = 0;
    for tag in &held {
        let resolution = Resolution::for_tag(args, tag);
        let error = resolve(client, args, tag, resolution)
            .await
            .err()
            .map(|error| error.to_string());
        failed += usize::from(error.is_some());
        if output.json {
            output.json(
                &json!({ "tag": tag.tag, "outcome": error.is_none().then(|| resolution.as_str()), "error": error }),
                JsonLayout::Line,
            )?;
        } else {
            output.line(format!(
                "{}: {}",
                tag.tag,
                error.as_deref().unwrap_or(resolution.as_str())
            ))?;
        }
    }

    if failed == 0 {
        return Ok(());
    }
    let remedy =
        "`labkeeper get` shows which tags are still held; use `labkeeper set` for the others";
    Err(CliError::failed_with(
        ErrorCode::Held,
        format!("{failed} of {} tags failed", held.len()),
        remedy,
    ))
}

fn table(args: &ConfirmArgs, held: &[v1::TagReading]) -> String {
    let text = |wire: Option<v1::Value>| value::to_text(value_opt(wire).ok().flatten().as_ref());
    let mut rows = vec![row(["TAG", "SETPOINT", "READING", "UNIT", "WILL BE"])];
    for tag in held {
        let reading = tag
            .sample
            .clone()
            .filter(|sample| sample.quality() == v1::Quality::Good)
            .and_then(|sample| sample.value);
        let setpoint = tag.setpoint.clone().and_then(|setpoint| setpoint.value);
        rows.push(row([
            &tag.tag,
            &text(setpoint),
            &text(reading),
            &tag.unit,
            Resolution::for_tag(args, tag).as_str(),
        ]));
    }
    columns(&rows).join("\n")
}

async fn resolve(
    client: &Client,
    args: &ConfirmArgs,
    held: &v1::TagReading,
    resolution: Resolution,
) -> Result<(), CliError> {
    release(client, args, &held.tag, resolution == Resolution::Adopt).await?;
    let Some(setpoint) = held
        .setpoint
        .as_ref()
        .filter(|_| resolution == Resolution::Reassert)
    else {
        return Ok(());
    };

    let request = v1::SetSetpointRequest {
        id: new_id(),
        tag: held.tag.clone(),
        value: setpoint.value.clone(),
        expected_revision: Some(setpoint.revision),
        deadline_unix_ms: super::site_time::after(client, client.timeout())
            .await
            .as_millis(),
        wait: v1::WaitLevel::Written.into(),
        actor: args.client.actor(),
        reason: args.reason.clone(),
        ..Default::default()
    };

    let outcome = set::send(client, &request, WaitLevel::Written).await?;
    // A ramp that has started counts as a success, although it has not reached its target yet.
    let is_in_progress = outcome.json.state == Some(CommandState::Dispatched.as_str());
    outcome
        .wait_error
        .filter(|_| !is_in_progress)
        .map_or(Ok(()), |error| Err(CliError::from_wire(&error)))
}

async fn release(
    client: &Client,
    args: &ConfirmArgs,
    tag: &str,
    adopt: bool,
) -> Result<(), CliError> {
    let request = v1::ConfirmHoldRequest {
        tag: tag.to_owned(),
        actor: args.client.actor(),
        reason: args.reason.clone(),
        id: new_id(),
        adopt,
    };
    client
        .call(Retry::Idempotent, async |channel, _| {
            ClusterServiceClient::new(channel)
                .confirm_hold(request.clone())
                .await
        })
        .await?;
    Ok(())
}
