//! Builds the payload of a write. Does no I/O.
//!
//! `{value}`, `{label}`, `{unit}` and `{id}` are replaced, and other braces are literal. If the
//! template is JSON, string values are escaped. Otherwise a user who may set the text of a display
//! could inject any key into the command.

use crate::driver::WriteRequest;
use crate::scale::Scale;
use labkeeper_model::Value;
use labkeeper_model::site::TagSpec;
use serde_json::Value as Json;

/// Fills in the template.
pub(super) fn payload(
    template: &str,
    tag: &TagSpec,
    unit_id: u8,
    request: &WriteRequest,
) -> String {
    let value = raw(tag, &request.value);
    let label = tag
        .labels
        .label(&request.value)
        .map_or_else(|| value.clone(), Json::from);

    let fields = [
        ("{value}", value),
        ("{label}", label),
        ("{unit}", unit_id.into()),
        ("{id}", request.id.as_str().into()),
    ];

    let blank = fields.iter().fold(template.to_owned(), |text, (name, _)| {
        text.replace(name, "1")
    });
    let is_json = serde_json::from_str::<Json>(&blank).is_ok_and(|json| !json.is_number());

    let mut message = String::new();
    let mut rest = template;
    let mut in_quotes = false;
    let mut is_escaped = false;
    while let Some(character) = rest.chars().next() {
        if let Some((name, field)) = fields.iter().find(|(name, _)| rest.starts_with(name)) {
            let json = field.to_string();
            message += match field {
                Json::String(text) if !is_json => text,
                Json::String(_) if in_quotes => &json[1..json.len() - 1],
                _ => &json,
            };
            rest = &rest[name.len()..];
        } else {
            in_quotes ^= character == '"' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            message.push(character);
            rest = &rest[character.len_utf8()..];
        }
    }

    message
}

/// Converts a value to the device's raw scale.
fn raw(tag: &TagSpec, value: &Value) -> Json {
    match value {
        Value::Bool(value) => (*value).into(),
        Value::I64(value) => (*value).into(),
        Value::U64(value) => (*value).into(),
        Value::Text(text) => text.as_str().into(),
        Value::F64(value) => match Scale::of(tag).raw(*value) {
            raw if !tag.value_type.is_integer() => raw.into(),
            raw if raw < 0.0 => (raw.round() as i64).into(),
            raw => (raw.round() as u64).into(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::{Labels, ValueType};
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    fn filled(template: &str, tag: &TagSpec, value: Value) -> String {
        payload(
            template,
            tag,
            3,
            &WriteRequest {
                device: 0,
                tag: 0,
                value,
                id: "7-1".into(),
                step: None,
                ramp_target: None,
            },
        )
    }

    #[test]
    fn payload_contains_the_raw_value_or_its_label() {
        let tenths = TagSpec {
            value_type: ValueType::I16,
            scale: 0.1,
            ..TagSpec::default()
        };
        assert_eq!(
            filled(
                r#"{"ch{unit}":{value},"id":"{id}"}"#,
                &tenths,
                Value::F64(-0.3)
            ),
            r#"{"ch3":-3,"id":"7-1"}"#
        );
        let switch = TagSpec {
            labels: Labels([(1, "ON".to_owned())].into()),
            ..TagSpec::default()
        };
        assert_eq!(
            [1, 2].map(|code| filled("{label} {x}", &switch, Value::U64(code))),
            ["ON {x}", "2 {x}"]
        );
    }

    #[test]
    fn string_values_cannot_inject_json_or_placeholders() {
        let pieces = ["\"", "\\", "{id}", "\n", "}", ",\"heat\":1", "ä"];
        for seed in 0..1_000 {
            let mut rng = StdRng::seed_from_u64(seed);
            let text: String = (0..rng.random_range(0..6))
                .map(|_| pieces[rng.random_range(0..pieces.len())])
                .collect();
            let sent = |template| filled(template, &TagSpec::default(), Value::Text(text.clone()));
            let json =
                serde_json::from_str::<Json>(&sent(r#"{"a\"":"<{value}>","b":{value}}"#)).ok();
            assert_eq!(
                json,
                Some(serde_json::json!({ "a\"": format!("<{text}>"), "b": text })),
                "seed {seed}"
            );
            assert_eq!(sent("{value}"), text, "seed {seed}");
        }
    }
}
