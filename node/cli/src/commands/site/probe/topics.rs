//! Subscribes to an MQTT broker for a while. Prints the last message of each topic, with the JSON
//! pointers that tags would use.

use super::{ProbeArgs, driver_error, read_secret_file, usage_error};
use crate::error::CliError;
use crate::output::{JsonLayout, note, row};
use labkeeper_drivers::mqtt::{BrokerAccess, BrokerLogin, listen};
use labkeeper_model::ErrorCode;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// The default listening time. Retained messages arrive immediately, and many sensors publish every
/// few seconds.
const LISTEN_FOR: Duration = Duration::from_secs(5);
/// The maximum number of topics kept. They fill about twenty screens.
const TOPICS_MAX: usize = 1_000;
/// The bytes kept of each message. For all topics, that is at most 16 MB.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;
/// The maximum number of characters shown of each value. They fill most of a line.
const SHOWN_CHARS_MAX: usize = 80;

/// The messages received on one topic. The keys are stable.
#[derive(Debug, Default, Serialize)]
struct TopicJson {
    payload: String,
    retained: bool,
    /// The number of messages that were not retained.
    live: u64,
}

/// Subscribes, and prints the result.
pub(super) async fn run(args: &ProbeArgs) -> Result<(), CliError> {
    if args.limits || args.gate || args.what.len() > 1 {
        return Err(usage_error(
            "an MQTT probe takes one topic filter, and neither --limits nor --gate",
            "use a form such as mqtt://broker 'weather/#'",
        ));
    }

    let filter = args.what.first().map_or("#", String::as_str);
    let time = args.watch.unwrap_or(LISTEN_FOR);
    let login = BrokerLogin {
        user: args.user.clone(),
        password: None,
        tls: args.address.is_encrypted,
    };
    let access = access(args)?;

    note(format!("listening to {filter} for {time:?}"));
    let mut topics: BTreeMap<String, TopicJson> = BTreeMap::new();
    let on_message = |topic: &str, payload: &[u8], is_retained: bool| {
        if topics.len() < TOPICS_MAX || topics.contains_key(topic) {
            let entry = topics.entry(topic.to_owned()).or_default();
            entry.payload =
                String::from_utf8_lossy(&payload[..payload.len().min(PAYLOAD_BYTES_MAX)])
                    .into_owned();
            entry.retained |= is_retained;
            entry.live += u64::from(!is_retained);
        }
    };

    // Listening ends only with an error, so the timeout is the normal end.
    let failure = tokio::time::timeout(
        time,
        listen(&args.link(), &login, &access, filter, on_message),
    )
    .await
    .ok();

    if !topics.is_empty() {
        print(args, &topics)?;
    }
    match failure {
        Some(error) => Err(driver_error(
            &error,
            "check the address, --user, --password-file, and mqtts:// for TLS",
        )),
        None if topics.is_empty() => Err(CliError::failed_with(
            ErrorCode::DeviceTimeout,
            format!("no message was received for {filter}"),
            "listen longer with --for, or subscribe to '#'",
        )),
        None => Ok(()),
    }
}

fn access(args: &ProbeArgs) -> Result<BrokerAccess, CliError> {
    let Some(file) = &args.password_file else {
        return Ok(BrokerAccess::default());
    };
    read_secret_file("--password-file", file).map(BrokerAccess::with_password)
}

fn print(args: &ProbeArgs, topics: &BTreeMap<String, TopicJson>) -> Result<(), CliError> {
    if topics.len() == TOPICS_MAX {
        note(format!(
            "only the first {TOPICS_MAX} topics are shown; narrow the filter"
        ));
    }
    if args.client.json {
        return args.output().json(topics, JsonLayout::Document);
    }

    let mut rows = vec![row(["TOPIC", "RETAINED", "LIVE", "JSON", "VALUE"])];
    for (
        topic,
        TopicJson {
            payload,
            retained,
            live,
        },
    ) in topics
    {
        let values = serde_json::from_str(payload).map_or_else(
            |_| vec![(String::new(), payload.clone())],
            |json| leaves(String::new(), &json),
        );
        for (pointer, value) in values {
            let value: String = value.chars().take(SHOWN_CHARS_MAX).collect();
            rows.push(
                [
                    topic.as_str(),
                    if *retained { "yes" } else { "no" },
                    &live.to_string(),
                    &pointer,
                    &value,
                ]
                .map(str::to_owned)
                .into(),
            );
        }
    }

    args.output().table(&rows)
}

/// Returns each leaf value of a JSON document with its pointer (RFC 6901).
fn leaves(pointer: String, json: &Value) -> Vec<(String, String)> {
    let child_leaves = |key: &str, json| {
        leaves(
            format!("{pointer}/{}", key.replace('~', "~0").replace('/', "~1")),
            json,
        )
    };
    match json {
        Value::Object(members) if !members.is_empty() => members
            .iter()
            .flat_map(|(key, json)| child_leaves(key, json))
            .collect(),
        Value::Array(items) if !items.is_empty() => items
            .iter()
            .enumerate()
            .flat_map(|(index, json)| child_leaves(&index.to_string(), json))
            .collect(),
        leaf => vec![(pointer, leaf.to_string())],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_pointer_leads_to_its_value() {
        let json = serde_json::json!({ "wind": [{ "m/s": 3.5 }], "~": "x", "none": [] });
        let found = leaves(String::new(), &json);
        assert_eq!(found.len(), 3);
        for (pointer, value) in found {
            assert_eq!(json.pointer(&pointer).map(Value::to_string), Some(value));
        }
    }
}
