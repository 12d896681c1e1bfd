//! `labkeeper get`: prints the latest values of tags.

use super::program_tags;
use crate::client::{Client, ClientArgs, PAGE_SIZE, RESPONSE_BYTES_MAX, Retry};
use crate::commands::cluster::status;
use crate::error::CliError;
use crate::output::reading::{Reading, quality_reasons};
use crate::output::{JsonLayout, note};
use labkeeper_host::clock;
use labkeeper_model::{ErrorCode, Selector, TagPath};
use labkeeper_proto::v1;
use labkeeper_proto::v1::tag_service_client::TagServiceClient;
use std::time::Duration;
use tonic::Response;

/// How long to wait for a measurement before also requesting it from the next node. Each request
/// may read the devices, and most respond within a second.
const MEASURE_HEDGE_DELAY: Duration = Duration::from_secs(1);
/// The longest wait that a node accepts.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Show the latest values of tags
///
/// With --json, a single tag prints one object. Several tags, or a glob such as
/// 'cryo/*/temperature', print a list.
#[derive(Debug, clap::Args)]
pub(crate) struct GetArgs {
    /// Tags as segment/device/tag, globs ('**' matches all tags), or the name of a device or a tag
    #[arg(default_value = "**")]
    tags: Vec<String>,
    /// Confirm with the leader that the setpoints are current, instead of relying on the responding
    /// node's replica
    #[arg(long)]
    linearizable: bool,
    /// Have the owners read the devices now, instead of showing the last poll. Waits through a
    /// takeover, up to --timeout
    #[arg(long, conflicts_with = "linearizable")]
    fresh: bool,
    /// On a terminal, also show the tags in which programs keep their state
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
pub(crate) async fn run(args: GetArgs) -> Result<(), CliError> {
    check_selectors(&args.tags)?;
    let mut client = Client::new(&args.client)?;
    let globs = complete_names(&client, &args.tags).await?;
    let mut readings = if args.fresh {
        client.hedge_delay = MEASURE_HEDGE_DELAY;
        measure(&client, &globs).await?
    } else {
        fetch(&client, &globs, args.linearizable).await?
    };

    // A node that is cut off blames the owners, which may be healthy.
    if !quality_reasons(&readings).is_empty()
        && let Ok(cluster) = status::fetch(&client).await
        && let Some(lost) = status::lost_quorum(&cluster)
    {
        note(format!("warning: {lost}, so its values may be old"));
    }

    let output = args.client.output();
    let mut hidden = 0;
    if output.is_interactive() && !args.all {
        hidden = program_tags::hide(&mut readings, &args.tags, |reading| reading.tag.as_str());
    }

    match (output.json, readings.as_slice()) {
        (true, [one]) if is_one_tag(&args.tags) => output.json(&one.json(), JsonLayout::Document),
        (true, several) => output.json(
            &several.iter().map(Reading::json).collect::<Vec<_>>(),
            JsonLayout::Document,
        ),
        (false, several) => {
            let now = clock::now();
            let table: Vec<Vec<String>> = if output.is_interactive() {
                Reading::terminal_table(&several.iter().collect::<Vec<_>>(), now)
            } else {
                std::iter::once(Reading::header())
                    .chain(several.iter().map(|reading| reading.row(now)))
                    .collect()
            };
            output.table(&table)?;
            program_tags::note_hidden(hidden);
            quality_reasons(several)
                .iter()
                .try_for_each(|line| output.line(line))
        }
    }
}

/// Lets a command that only reads take names without their segment, or also without their device.
/// A name that matches a tag as it is, or matches none in any way, stays unchanged.
pub(crate) async fn complete_names(
    client: &Client,
    names: &[String],
) -> Result<Vec<String>, CliError> {
    let mut completed = names.to_vec();
    for name in &mut completed {
        for glob in completions(name) {
            match fetch_wire(client, std::slice::from_ref(&glob), false).await {
                Err(error) if error.has_code(ErrorCode::UnknownTag) => {}
                Err(error) => return Err(error),
                Ok(_) => {
                    *name = glob;
                    break;
                }
            }
        }
    }
    Ok(completed)
}

/// Returns the globs that a short name may stand for, in the order of preference.
fn completions(name: &str) -> Vec<String> {
    let omitted = 3usize.saturating_sub(name.split('/').count());
    if omitted == 0 || name.contains(['*', '?', '@']) {
        return vec![];
    }

    (0..=omitted)
        .map(|count| "*/".repeat(count) + name)
        .collect()
}

/// Validates the globs before any request is sent.
pub(crate) fn check_selectors(texts: &[String]) -> Result<(), CliError> {
    texts
        .iter()
        .try_for_each(|text| match Selector::parse(text) {
            Ok(_) => Ok(()),
            Err(reason) => Err(CliError::usage(
                ErrorCode::BadSelector,
                format!("{text:?}: {reason}"),
                ErrorCode::BadSelector.remedy(),
            )),
        })
}

fn is_one_tag(texts: &[String]) -> bool {
    matches!(texts, [one] if TagPath::parse(one).is_ok())
}

/// Has the owners read the tags that match the globs.
async fn measure(client: &Client, tags: &[String]) -> Result<Vec<Reading>, CliError> {
    let response = client
        .call(Retry::Idempotent, async |channel, time_left: Duration| {
            // The node gives up first, so that its error names the cause.
            let wait = time_left
                .mul_f64(0.9)
                .clamp(Duration::from_millis(1), WAIT_MAX);
            let wait_ms_max = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
            let mut service =
                TagServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
            service
                .measure_tags(v1::MeasureTagsRequest {
                    selectors: tags.to_vec(),
                    wait_ms_max,
                })
                .await
                .map(Response::into_inner)
        })
        .await?;

    if response.tags.is_empty() {
        return Err(CliError::failed(
            ErrorCode::UnknownTag,
            format!("no tag matches {}", tags.join(" ")),
        ));
    }
    response.tags.into_iter().map(Reading::try_from).collect()
}

/// Fetches all pages of the tags that match the globs.
pub(crate) async fn fetch(
    client: &Client,
    tags: &[String],
    linearizable: bool,
) -> Result<Vec<Reading>, CliError> {
    fetch_wire(client, tags, linearizable)
        .await?
        .into_iter()
        .map(Reading::try_from)
        .collect()
}

/// As [`fetch`], but returns the protobuf messages.
pub(crate) async fn fetch_wire(
    client: &Client,
    tags: &[String],
    linearizable: bool,
) -> Result<Vec<v1::TagReading>, CliError> {
    let mut request = v1::GetTagsRequest {
        selectors: tags.to_vec(),
        linearizable,
        page_size: PAGE_SIZE,
        ..Default::default()
    };

    let mut readings = vec![];
    loop {
        let response = client
            .call(Retry::Idempotent, async |channel, _| {
                let mut service =
                    TagServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
                service
                    .get_tags(request.clone())
                    .await
                    .map(Response::into_inner)
            })
            .await?;
        readings.extend(response.tags);
        request.page_token = response.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }

    if readings.is_empty() {
        return Err(CliError::failed(
            ErrorCode::UnknownTag,
            format!("no tag matches {}", tags.join(" ")),
        ));
    }
    Ok(readings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::fake::FakeNode;
    use crate::output::reading::tests::full_reading;
    use labkeeper_api::error::ApiError;

    async fn fetch_setpoint_tag(fake: &FakeNode) -> Result<Vec<Reading>, CliError> {
        let client = Client::with_endpoints(vec![fake.endpoint()], Duration::from_secs(5))
            .expect("an endpoint");
        fetch(
            &client,
            &["cryo/chiller-1/temperature_setpoint".to_owned()],
            false,
        )
        .await
    }

    #[tokio::test]
    async fn fetch_returns_the_nodes_readings() {
        let fake = FakeNode::start().await;
        fake.on_get_tags(|request| {
            assert_eq!(request.selectors, ["cryo/chiller-1/temperature_setpoint"]);
            Ok(v1::GetTagsResponse {
                tags: vec![full_reading()],
                ..Default::default()
            })
        });
        assert_eq!(
            fetch_setpoint_tag(&fake).await.expect("readings")[0].tag,
            "cryo/chiller-1/temperature_setpoint"
        );
    }

    #[tokio::test]
    async fn unknown_tag_and_empty_result_are_errors() {
        let fake = FakeNode::start().await;
        fake.on_get_tags(|_| {
            Err(ApiError::new(ErrorCode::UnknownTag, "x is not a tag of this site").into())
        });
        assert!(
            fetch_setpoint_tag(&fake)
                .await
                .expect_err("an error")
                .to_string()
                .starts_with("LAB3001 unknown_tag: ")
        );
        fake.on_get_tags(|_| Ok(v1::GetTagsResponse::default()));
        let error = fetch_setpoint_tag(&fake)
            .await
            .expect_err("an error")
            .to_string();
        assert!(
            error.contains("no tag matches cryo/chiller-1/temperature_setpoint"),
            "{error}"
        );
    }

    #[test]
    fn short_name_is_first_taken_as_typed() {
        assert_eq!(completions("flow"), ["flow", "*/flow", "*/*/flow"]);
        assert_eq!(completions("a/flow"), ["a/flow", "*/a/flow"]);
        assert!(completions("cryo/a/flow").is_empty() && completions("**").is_empty());
    }

    #[test]
    fn only_a_single_literal_tag_prints_as_one_object() {
        let args = |texts: &[&str]| texts.iter().map(|t| (*t).to_owned()).collect::<Vec<_>>();
        assert!(is_one_tag(&args(&["cryo/a/t"])));
        assert!(
            !is_one_tag(&args(&["cryo/a/*"]))
                && !is_one_tag(&args(&["cryo/a"]))
                && !is_one_tag(&args(&["cryo/a/t", "cryo/a/u"]))
        );
        assert!(check_selectors(&args(&["cryo//t"])).is_err());
    }
}
