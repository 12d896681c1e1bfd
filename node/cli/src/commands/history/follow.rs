//! `labkeeper history --follow`: prints the recorded samples, and then each new sample as it is
//! recorded. It reconnects to any node.

use super::{HistoryServiceClient, TagResult, json, query};
use crate::client::failure::Failure;
use crate::client::stream::{next_message, reconnect};
use crate::client::{Client, RESPONSE_BYTES_MAX, Retry};
use crate::error::CliError;
use crate::output::reading::bad_response;
use crate::output::{JsonLayout, Output};
use labkeeper_history::csv;
use labkeeper_proto::v1;
use std::collections::BTreeMap;
use tonic::{Response, Streaming};

/// Prints samples until interrupted, as CSV or as one JSON object per line.
///
/// # Errors
/// Fails if a node rejects the request, or if no node responds for 30 s.
pub(super) async fn run(
    client: &Client,
    request: v1::QueryHistoryRequest,
    output: Output,
) -> Result<(), CliError> {
    if !output.json {
        output.text(csv::HEADER)?;
    }

    let mut positions = Positions::default();
    let request = v1::QueryHistoryRequest {
        positions: true,
        ..request
    };
    query(client, &request, |response| {
        positions.update(response.positions);
        response
            .tags
            .into_iter()
            .try_for_each(|message| print(message, output))
    })
    .await?;

    let mut stream = follow(client, &request.selectors, &positions).await?;
    // Buffer samples until their position arrives. Samples without a position are sent again after
    // a reconnect.
    let mut pending = vec![];
    loop {
        match next_message(client, &mut stream).await {
            Ok(Some(message)) => {
                pending.extend(message.tags);
                if !message.positions.is_empty() {
                    pending
                        .drain(..)
                        .try_for_each(|message| print(message, output))?;
                    positions.update(message.positions);
                }
            }
            ended => {
                pending.clear();
                stream = reconnect("history", ended, async || {
                    follow(client, &request.selectors, &positions).await
                })
                .await?;
            }
        }
    }
}

/// The position in each history stream, from which another node can resume.
#[derive(Default)]
struct Positions(BTreeMap<(String, u64), v1::HistoryPosition>);

impl Positions {
    fn update(&mut self, positions: Vec<v1::HistoryPosition>) {
        self.0.extend(
            positions
                .into_iter()
                .map(|position| ((position.segment.clone(), position.epoch), position)),
        );
    }
}

async fn follow(
    client: &Client,
    selectors: &[String],
    positions: &Positions,
) -> Result<Streaming<v1::FollowHistoryResponse>, Failure> {
    let positions = positions.0.values().cloned().collect();
    let request = v1::FollowHistoryRequest {
        selectors: selectors.to_vec(),
        positions,
        everything: true,
        ..Default::default()
    };

    client
        .call(Retry::Idempotent, async |channel, _| {
            let mut service =
                HistoryServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
            service
                .follow_history(request.clone())
                .await
                .map(Response::into_inner)
        })
        .await
}

fn print(message: v1::TagHistory, output: Output) -> Result<(), CliError> {
    if !output.json {
        return output.text(
            &csv::lines(&message).ok_or_else(|| bad_response(&"inconsistent column lengths"))?,
        );
    }

    let gaps = message.gaps.clone();
    if message.quality.is_empty() && gaps.is_empty() {
        return Ok(());
    }
    output.json(
        &json::tag(&TagResult {
            tag: message.tag.clone(),
            runs: vec![message],
            gaps,
        })?,
        JsonLayout::Line,
    )
}
