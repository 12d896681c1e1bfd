//! `labkeeper history status` and `history verify`: show how much history each node stores, and
//! whether its files are intact.

use super::{stream_error, time};
use crate::client::connection::is_socket;
use crate::client::{Client, ClientArgs, Retry};
use crate::commands::cluster::status;
use crate::error::CliError;
use crate::output::{JsonLayout, Output, note, row, value};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use serde::Serialize;
use std::time::Duration;

/// A node that supports this feature level can check the history of another.
const FORWARDING_LEVEL: u32 = 6;

/// The history status of one node. Its keys are stable.
#[derive(Debug, Serialize)]
struct NodeJson {
    node: String,
    /// Whether the node responded. If not, all other values are zero or empty.
    asked: bool,
    from: Option<String>,
    /// The retention period of samples. Null for nodes before version 0.3.
    keep_ms: Option<u64>,
    samples_bytes: u64,
    hours_bytes: u64,
    bytes_max: u64,
    bytes_a_day: u64,
    behind: u64,
    /// The segments whose history the node keeps. Null if it keeps all.
    segments: Option<Vec<String>>,
    files: u32,
    files_read: u32,
    damaged: Vec<String>,
    sinks: Vec<SinkJson>,
    /// The number of intervals in which a tag went too long without a sample and no gap was
    /// recorded.
    silences: u64,
    /// The first of these intervals.
    silent: Vec<SilenceJson>,
    missing: Vec<MissingJson>,
}

/// A period in which a segment was controlled, but of which the node has no history.
#[derive(Debug, Serialize)]
struct MissingJson {
    segment: String,
    from: String,
    to: String,
}

/// An interval in which a tag should have had a sample.
#[derive(Debug, Serialize)]
struct SilenceJson {
    tag: String,
    from: String,
    to: String,
}

/// A database to which a node exports the history.
#[derive(Debug, Serialize)]
struct SinkJson {
    name: String,
    until: Option<String>,
    error: String,
    advice: String,
}

impl NodeJson {
    fn new(node: String, response: Option<v1::CheckHistoryResponse>) -> Self {
        let responded = response.is_some();
        let response = response.unwrap_or_default();

        let sink = |sink: v1::HistorySink| SinkJson {
            name: sink.name,
            until: (sink.until_unix_ms > 0).then(|| time(sink.until_unix_ms)),
            error: sink.error,
            advice: sink.advice,
        };
        let silence = |silence: v1::HistorySilence| SilenceJson {
            tag: silence.tag,
            from: time(silence.from_unix_ms),
            to: time(silence.to_unix_ms),
        };
        let missing = |period: v1::MissingHistory| MissingJson {
            segment: period.segment,
            from: time(period.from_unix_ms),
            to: time(period.to_unix_ms),
        };

        Self {
            node,
            asked: responded,
            from: response.from_unix_ms.map(time),
            keep_ms: (response.keep_ms > 0).then_some(response.keep_ms),
            samples_bytes: response.samples_bytes,
            hours_bytes: response.hours_bytes,
            bytes_max: response.bytes_max,
            bytes_a_day: response.bytes_a_day,
            behind: response.behind,
            segments: response.partial.then_some(response.segments),
            files: response.files,
            files_read: response.files_read,
            damaged: response.damaged,
            sinks: response.sinks.into_iter().map(sink).collect(),
            silences: response.silences,
            silent: response.silent.into_iter().map(silence).collect(),
            missing: response.missing.into_iter().map(missing).collect(),
        }
    }
}

/// Runs `history status`, or `history verify` if `read` is set. `read` makes each node read all of
/// its files.
pub(super) async fn run(args: &ClientArgs, read: bool) -> Result<(), CliError> {
    let client = Client::new(args)?;
    let output = args.output();

    let status = status::fetch(&client).await?;
    // The socket's user has no credential for the other nodes, so its node asks them.
    let is_forwarded = status.newest_level >= FORWARDING_LEVEL
        && matches!(&args.endpoint[..], [only] if is_socket(only));

    let mut nodes = vec![];
    for node in status.nodes {
        let endpoints = if is_forwarded {
            args.endpoint.clone()
        } else {
            vec![node.grpc]
        };
        let response = match Client::with_endpoints(endpoints, client.timeout()) {
            Ok(node_client) => check_node(&node_client, &node.name, read).await,
            Err(error) => Err(error),
        };
        match response {
            Err(error) if error.is_access_error() => return Err(error),
            Err(error) if read => {
                note(format!("{}: {error}", node.name));
                nodes.push(NodeJson::new(node.name, None));
            }
            response => nodes.push(NodeJson::new(node.name, response.ok())),
        }
    }

    if output.json {
        output.json(&nodes, JsonLayout::Document)?;
    } else if read {
        for line in nodes.iter().flat_map(verify_lines) {
            output.line(line)?;
        }
    } else {
        print_table(&nodes, output)?;
    }

    if read { verdict(&nodes) } else { Ok(()) }
}

/// Fails unless every node has found all of its files intact.
fn verdict(nodes: &[NodeJson]) -> Result<(), CliError> {
    let names_where = |is_affected: fn(&NodeJson) -> bool| {
        let affected = nodes.iter().filter(|node| is_affected(node));
        let names: Vec<&str> = affected.map(|node| node.node.as_str()).collect();
        names.join(", ")
    };

    let damaged = names_where(|node| !node.damaged.is_empty());
    if !damaged.is_empty() {
        let message = format!("damaged history files were found at {damaged}");
        return Err(CliError::failed(ErrorCode::HistoryDamaged, message));
    }

    let unverified = names_where(|node| !node.asked);
    if !unverified.is_empty() {
        let message = format!("the history of {unverified} was not verified");
        return Err(CliError::failed(ErrorCode::NodeUnreachable, message));
    }
    Ok(())
}

/// Runs the check on one node and prints its progress. Returns its last message.
async fn check_node(
    client: &Client,
    name: &str,
    read: bool,
) -> Result<v1::CheckHistoryResponse, CliError> {
    let request = v1::CheckHistoryRequest {
        read,
        node: name.to_owned(),
    };
    let call = async |channel, _| {
        HistoryServiceClient::new(channel)
            .check_history(request.clone())
            .await
            .map(tonic::Response::into_inner)
    };
    let mut messages = client.call(Retry::Idempotent, call).await?;

    let mut last = v1::CheckHistoryResponse::default();
    while let Some(message) = messages.message().await.map_err(stream_error)? {
        if last.files > 0 {
            note(format!(
                "{name}: {} of {} files",
                last.files_read, last.files
            ));
        }
        last = message;
    }
    Ok(last)
}

fn verify_lines(status: &NodeJson) -> Vec<String> {
    let NodeJson {
        node,
        asked,
        files_read,
        damaged,
        silences,
        silent,
        ..
    } = status;
    let files = match damaged.len() {
        _ if !asked => format!("{node}: not verified"),
        0 => format!("{node}: all {files_read} files are intact"),
        count => {
            format!(
                "{node}: {count} of {files_read} files were damaged, and are fetched again if another node has them: {}",
                damaged.join(", ")
            )
        }
    };
    let mut lines = vec![files];

    if *silences > 0 {
        lines.push(format!(
            "{node}: samples are missing in {silences} intervals that have no recorded gap. This is a Labkeeper bug; please report it:"
        ));
        lines.extend(
            silent
                .iter()
                .map(|SilenceJson { tag, from, to }| format!("  {tag} from {from} to {to}")),
        );
    }

    if !status.missing.is_empty() {
        lines.push(format!(
            "{node}: history is missing. If no other node has it, restore it from a backup or from the disk of a removed node:"
        ));
    }
    for MissingJson { segment, from, to } in &status.missing {
        lines.push(format!("  {segment} from {from} to {to}"));
    }
    lines
}

fn print_table(nodes: &[NodeJson], output: Output) -> Result<(), CliError> {
    let node_row = |node: &NodeJson| {
        if !node.asked {
            return row([&node.node, "unreachable"]);
        }

        let days_left = node
            .bytes_max
            .saturating_sub(node.samples_bytes + node.hours_bytes)
            .checked_div(node.bytes_a_day);
        row([
            &node.node,
            node.from
                .as_deref()
                .map_or("-", |from| from.split('T').next().unwrap_or(from)),
            &node.keep_ms.map_or_else(
                || "-".to_owned(),
                |ms| value::span(Duration::from_millis(ms)),
            ),
            &format_size(node.samples_bytes),
            &format_size(node.hours_bytes),
            &format_size(node.bytes_max),
            &format_size(node.bytes_a_day),
            &days_left.map_or_else(|| "-".to_owned(), format_days),
            &node.behind.to_string(),
        ])
    };

    let header = row([
        "NODE", "FROM", "KEEP", "SAMPLES", "ROLLUPS", "LIMIT", "PER DAY", "FULL IN", "BEHIND",
    ]);
    output.table(
        &std::iter::once(header)
            .chain(nodes.iter().map(node_row))
            .collect::<Vec<_>>(),
    )?;

    for node in nodes {
        if let Some(segments) = &node.segments {
            let kept = if segments.is_empty() {
                "no history".to_owned()
            } else {
                segments.join(", ")
            };
            output.line(format!("{} keeps {kept}", node.node))?;
        }
    }

    nodes
        .iter()
        .flat_map(|node| node.sinks.iter().map(move |sink| (node, sink)))
        .try_for_each(|(node, sink)| {
            let until = sink.until.as_ref().map_or_else(
                || "nothing exported yet".to_owned(),
                |until| format!("exported up to {until}"),
            );
            let error = if sink.error.is_empty() {
                String::new()
            } else {
                format!("; current error: {}", sink.error)
            };
            output.line(format!(
                "sink {}: {until}, from {}{error}",
                sink.name, node.node
            ))?;

            if sink.advice.is_empty() {
                return Ok(());
            }
            output.line(format!("sink {}: {}", sink.name, sink.advice))
        })
}

/// Formats a number of days. A history that barely grows gives "over 100 years".
fn format_days(days: u64) -> String {
    match days {
        0..1_000 => format!("{days} d"),
        1_000..36_500 => format!("{} years", days / 365),
        _ => "over 100 years".to_owned(),
    }
}

/// Formats a size in bytes.
#[expect(clippy::cast_precision_loss, reason = "three digits are shown")]
fn format_size(bytes: u64) -> String {
    match bytes as f64 {
        bytes if bytes < 1e6 => format!("{:.0} kB", bytes / 1e3),
        bytes if bytes < 1e9 => format!("{:.1} MB", bytes / 1e6),
        bytes if bytes < 1e12 => format!("{:.1} GB", bytes / 1e9),
        bytes => format!("{:.1} TB", bytes / 1e12),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_durations_are_shown_in_years() {
        assert_eq!(
            [31, 999, 1_100, 26_216_387].map(format_days),
            ["31 d", "999 d", "3 years", "over 100 years"]
        );
    }
}
