//! Parses a value that a user typed for a tag. `on`, `off`, `1` and `0` mean true and false only if
//! the tag is a boolean.

use super::get::fetch_wire;
use crate::client::Client;
use crate::output::value;
use labkeeper_model::{TagPath, Value};
use labkeeper_proto::v1;
use tokio::time::timeout;

/// Parses the value, or keeps it as text if `is_text` is set.
pub(crate) async fn parse(client: &Client, tag: &str, text: String, is_text: bool) -> Value {
    if is_text {
        return Value::Text(text);
    }

    if let Some(state) = switch_state(&text)
        && reading(client, tag)
            .await
            .is_some_and(|tag| tag.r#type == "bool")
    {
        return Value::Bool(state);
    }

    value::parse(&text)
}

/// Like [`parse`], for a value that may be omitted.
pub(crate) async fn parse_optional(
    client: &Client,
    tag: &str,
    text: Option<String>,
    is_text: bool,
) -> Option<Value> {
    Some(parse(client, tag, text?, is_text).await)
}

/// Returns the tag's latest reading. A failure is ignored, because the command that follows reports
/// it.
pub(crate) async fn reading(client: &Client, tag: &str) -> Option<v1::TagReading> {
    TagPath::parse(tag).ok()?;
    timeout(
        client.timeout() / 4,
        fetch_wire(client, &[tag.to_owned()], false),
    )
    .await
    .ok()?
    .ok()?
    .pop()
}

pub(crate) fn switch_state(text: &str) -> Option<bool> {
    match text {
        "1" | "on" | "On" | "ON" | "True" | "TRUE" => Some(true),
        "0" | "off" | "Off" | "OFF" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}
