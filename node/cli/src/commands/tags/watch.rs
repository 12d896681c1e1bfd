//! `labkeeper watch`: shows live values until interrupted. After a reconnect, the stream starts
//! with a full snapshot.

use super::get::{check_selectors, complete_names};
use super::program_tags;
use crate::client::failure::Failure;
use crate::client::stream::{next_message, reconnect};
use crate::client::{Client, ClientArgs, RESPONSE_BYTES_MAX, Retry};
use crate::error::CliError;
use crate::output::reading::Reading;
use crate::output::screen;
use crate::output::{JsonLayout, Output, columns};
use labkeeper_host::clock;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::tag_service_client::TagServiceClient;
use std::collections::BTreeMap;
use tonic::{Response, Streaming};

/// Show live values until interrupted
///
/// On a terminal, shows a table that is updated in place. Otherwise, prints one line per change.
/// With --json, prints one object per line.
#[derive(Debug, clap::Args)]
pub(crate) struct WatchArgs {
    /// Globs over segment/device/tag, such as 'cryo/*/temperature'
    #[arg(default_value = "**")]
    selectors: Vec<String>,
    /// Maximum number of updates per second, 1 to 50
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=50))]
    rate: u32,
    /// Exit after this many stream messages
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    /// On a terminal, also show the tags in which programs keep their state
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
///
/// # Errors
/// Fails if a glob is invalid, if no node responds at the start, or if no node responds for 30 s
/// after the stream breaks.
pub(crate) async fn run(args: WatchArgs) -> Result<(), CliError> {
    check_selectors(&args.selectors)?;
    let client = Client::new(&args.client)?;
    let output = args.client.output();
    let mut view = WatchView::new(output);
    view.typed = (!args.all).then(|| args.selectors.clone());

    let request = v1::WatchTagsRequest {
        selectors: complete_names(&client, &args.selectors).await?,
        rate_hz_max: args.rate,
        ..Default::default()
    };
    let mut stream = open(&client, &request).await?;

    let mut messages_left = args.count.unwrap_or(u64::MAX);
    while messages_left > 0 {
        match next_message(&client, &mut stream).await {
            Ok(Some(message)) => {
                view.update(message)?;
                messages_left -= 1;
            }
            ended => {
                stream = reconnect("watch", ended, async || open(&client, &request).await).await?
            }
        }
    }
    Ok(())
}

async fn open(
    client: &Client,
    request: &v1::WatchTagsRequest,
) -> Result<Streaming<v1::WatchTagsResponse>, Failure> {
    client
        .call(Retry::Idempotent, async |channel, _| {
            let mut service =
                TagServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
            service
                .watch_tags(request.clone())
                .await
                .map(Response::into_inner)
        })
        .await
}

/// The latest readings and the output mode.
struct WatchView {
    output: Output,
    is_interactive: bool,
    readings: BTreeMap<String, Reading>,
    skipped: u64,
    /// The user's globs, if the table hides the bookkeeping tags that are not among them.
    typed: Option<Vec<String>>,
}

impl WatchView {
    fn new(output: Output) -> Self {
        Self {
            output,
            is_interactive: output.is_interactive(),
            readings: BTreeMap::new(),
            skipped: 0,
            typed: None,
        }
    }

    /// Applies a message and shows the changes.
    fn update(&mut self, message: v1::WatchTagsResponse) -> Result<(), CliError> {
        self.skipped = message.skipped;
        for changed in self.merge(message)? {
            let Some(reading) = self.readings.get(&changed).filter(|_| !self.is_interactive) else {
                continue;
            };
            match self.output.json {
                true => self.output.json(&reading.json(), JsonLayout::Line)?,
                false => self.output.line(reading.line())?,
            }
        }

        if self.is_interactive {
            screen::draw(self.output, &self.lines())
        } else {
            Ok(())
        }
    }

    /// Merges a message into the readings. Returns the names of the changed tags, in message order.
    fn merge(&mut self, message: v1::WatchTagsResponse) -> Result<Vec<String>, CliError> {
        let mut changed = vec![];
        for removed in message.removed {
            self.readings.remove(&removed);
        }

        for wire in message.readings {
            let reading = Reading::try_from(wire)?;
            // After a reconnect, all readings arrive again. Only those that differ count as
            // changes.
            if self.readings.get(&reading.tag) != Some(&reading) {
                changed.push(reading.tag.clone());
                self.readings.insert(reading.tag.clone(), reading);
            }
        }

        for sample in message.samples {
            let Some(reading) = self.readings.get_mut(&sample.tag) else {
                return Err(CliError::failed(
                    ErrorCode::Internal,
                    format!(
                        "the node sent a sample of {} before its first reading",
                        sample.tag
                    ),
                ));
            };
            // The first samples of a stream may repeat those in its snapshot.
            if reading.update(sample.sample)? {
                changed.push(sample.tag);
            }
        }

        Ok(changed)
    }

    fn lines(&self) -> Vec<String> {
        let mut shown: Vec<&Reading> = self.readings.values().collect();
        if let Some(typed) = &self.typed {
            program_tags::hide(&mut shown, typed, |reading| reading.tag.as_str());
        }

        let mut lines = columns(&Reading::terminal_table(&shown, clock::now()));
        lines.push(format!(
            "{} tags, {} samples skipped; press Ctrl-C to exit",
            shown.len(),
            self.skipped
        ));
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::fake::FakeNode;
    use crate::output::reading::tests::full_reading;
    use labkeeper_model::Value;
    use std::time::Duration;

    fn sample(value: f64) -> v1::WatchTagsResponse {
        let sample = v1::Sample {
            time_unix_ns: 5,
            value: Some((&Value::F64(value)).into()),
            quality: v1::Quality::Good.into(),
            ..Default::default()
        };
        let samples = vec![v1::TagSample {
            tag: full_reading().tag,
            sample: Some(sample),
        }];
        v1::WatchTagsResponse {
            samples,
            ..v1::WatchTagsResponse::default()
        }
    }

    fn snapshot() -> v1::WatchTagsResponse {
        v1::WatchTagsResponse {
            readings: vec![full_reading()],
            ..v1::WatchTagsResponse::default()
        }
    }

    #[test]
    fn samples_update_readings_and_only_changes_are_shown() {
        let mut view = WatchView::new(Output { json: true });
        assert_eq!(
            view.merge(snapshot()).expect("a merge"),
            [full_reading().tag]
        );
        assert_eq!(
            view.merge(snapshot()).expect("a merge"),
            [""; 0],
            "the same snapshot after a reconnect"
        );
        assert_eq!(
            view.merge(sample(13.0)).expect("a merge"),
            [full_reading().tag]
        );
        assert_eq!(
            view.merge(sample(13.0)).expect("a merge"),
            [""; 0],
            "the same sample again"
        );
        let json = serde_json::to_value(view.readings[&full_reading().tag].json()).expect("JSON");
        assert_eq!(
            (
                json["value"].as_f64(),
                json["owner"].as_str(),
                json["unit"].as_str()
            ),
            (Some(13.0), Some("lab-a"), Some("degC"))
        );
        let removed = v1::WatchTagsResponse {
            removed: vec![full_reading().tag],
            ..v1::WatchTagsResponse::default()
        };
        assert_eq!(view.merge(removed).expect("a merge"), [""; 0]);
        assert!(view.readings.is_empty());
    }

    #[tokio::test]
    async fn broken_stream_resumes_at_another_node() {
        let first = FakeNode::start().await;
        let second = FakeNode::start().await;
        first.push_watch_stream(vec![snapshot()]);
        second.push_watch_stream(vec![snapshot(), sample(13.0)]);
        let args = WatchArgs {
            all: false,
            selectors: vec!["**".into()],
            rate: 4,
            count: Some(3),
            client: ClientArgs {
                endpoint: vec![first.endpoint(), second.endpoint()],
                timeout: Duration::from_secs(20),
                json: true,
                actor: None,
            },
        };
        run(args).await.expect("three messages from two nodes");
        assert!(
            first.requests() > 0 && second.requests() > 0,
            "the first node serves only one stream, so the client moves to the second"
        );
    }
}
