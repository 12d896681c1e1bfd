//! Listens to a broker for a moment, and suggests a tag for each value in the messages. A listener
//! never disconnects an owner.

use super::{listen, parse_json};
use crate::driver::{DriverError, Reading};
use crate::explore::Exploration;
use crate::variable::{Catalog, Variable};
use labkeeper_model::Value;
use labkeeper_model::site::{MqttSource, TagSpec, ValueType};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::time::Duration;

/// Retained messages arrive at once. A client repeats the request to see the topics that are
/// published less often.
const LISTEN_FOR: Duration = Duration::from_secs(3);
/// The most topics, and the longest message. Together they take at most 3 MB.
const TOPICS_MAX: usize = 200;
const PAYLOAD_BYTES_MAX: usize = 16 << 10;
/// The most values of one message. A message with more holds an array.
const VALUES_MAX: usize = 100;

pub(super) async fn explore(request: &Exploration) -> Result<Catalog, DriverError> {
    let filter = if request.query.is_empty() {
        "#"
    } else {
        &request.query
    };

    let mut messages: BTreeMap<String, String> = BTreeMap::new();
    let on_message = |topic: &str, payload: &[u8], _: bool| {
        if payload.len() <= PAYLOAD_BYTES_MAX
            && (messages.len() < TOPICS_MAX || messages.contains_key(topic))
        {
            messages.insert(
                topic.to_owned(),
                String::from_utf8_lossy(payload).into_owned(),
            );
        }
    };

    let link = request.link();
    let listening = listen(
        &link,
        &request.device.mqtt.login,
        &request.access.logins,
        filter,
        on_message,
    );
    if let Ok(error) = tokio::time::timeout(LISTEN_FOR, listening).await {
        return Err(error);
    }

    let mut catalog = Catalog::default();
    if messages.len() == TOPICS_MAX {
        catalog.warnings.push((
            filter.to_owned(),
            format!("only {TOPICS_MAX} topics are shown; narrow the filter"),
        ));
    }

    for (topic, payload) in messages {
        let mut found = vec![];
        suggest(
            &topic,
            "",
            &parse_json(&payload).unwrap_or(Json::String(payload)),
            &mut found,
        );
        catalog.variables.append(&mut found);
    }

    Ok(catalog)
}

/// Adds a tag for each value at or below a JSON pointer (RFC 6901).
fn suggest(topic: &str, pointer: &str, json: &Json, found: &mut Vec<Variable>) {
    let mut child = |key: &str, json: &Json| {
        suggest(
            topic,
            &format!("{pointer}/{}", key.replace('~', "~0").replace('/', "~1")),
            json,
            found,
        )
    };

    let (value_type, value) = match json {
        Json::Null => return,
        Json::Object(members) => return members.iter().for_each(|(key, json)| child(key, json)),
        Json::Array(items) => {
            return items
                .iter()
                .enumerate()
                .for_each(|(index, json)| child(&index.to_string(), json));
        }
        Json::Bool(flag) => (ValueType::Bool, Value::Bool(*flag)),
        Json::Number(number) => (
            ValueType::F64,
            Value::F64(number.as_f64().unwrap_or_default()),
        ),
        Json::String(text) => (
            ValueType::Text(ValueType::TEXT_LEN_MAX),
            Value::Text(text.clone()),
        ),
    };

    if found.len() < VALUES_MAX {
        let json = (!pointer.is_empty()).then(|| pointer.to_owned());
        let source = MqttSource {
            topic: Some(topic.to_owned()),
            json,
            ..MqttSource::default()
        };
        let tag = TagSpec {
            source: source.into(),
            value_type,
            ..TagSpec::default()
        };
        found.push(Variable {
            name: format!("{topic} {pointer}").trim_end().to_owned(),
            tag,
            reading: Some(Reading::Value(value)),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_of_a_message_gets_its_pointer() {
        let mut found = vec![];
        suggest(
            "roof",
            "",
            &serde_json::json!({ "wind": [{ "m/s": 3.5 }], "wet": true, "none": null }),
            &mut found,
        );
        let mut names: Vec<_> = found.iter().map(|it| it.name.as_str()).collect();
        names.sort_unstable();
        assert_eq!(names, ["roof /wet", "roof /wind/0/m~1s"]);
    }
}
