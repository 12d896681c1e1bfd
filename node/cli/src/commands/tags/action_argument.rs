//! Parses the typed argument of an action by the type of its parameter. Does no I/O.

use super::typed_value::switch_state;
use crate::output::value;
use labkeeper_model::Value;
use labkeeper_model::site::{ActionParameter, ParameterType, is_duration_text};
use serde_json::Value as Json;

/// Returns the argument as JSON, or what the user must write instead. `parameter` is `None` if the
/// site does not know its type.
pub(super) fn parse(parameter: Option<&ActionParameter>, text: &str) -> Result<Json, String> {
    let json = serde_json::from_str::<Json>(text).ok();
    let json_or_text = json.clone().unwrap_or_else(|| text.into());
    let Some(parameter) = parameter else {
        return Ok(json_or_text);
    };

    if !parameter.choices.is_empty() {
        // The driver also accepts the value of an enum's member, and lists the choices otherwise.
        let is_text_choice = parameter.choices.contains(&Value::Text(text.to_owned()));
        return Ok(if is_text_choice {
            text.into()
        } else {
            json_or_text
        });
    }
    // The driver knows whether the parameter accepts None.
    if parameter.kind != ParameterType::Text && json == Some(Json::Null) {
        return Ok(Json::Null);
    }

    let (parsed, expected) = match parameter.kind {
        ParameterType::Json => return Ok(json_or_text),
        // Scripts for a driver without a signature quote a text such as "4711".
        ParameterType::Text => return Ok(json.filter(Json::is_string).unwrap_or(text.into())),
        ParameterType::Bool => {
            let state = switch_state(text).map(Json::Bool);
            (state.or(json.filter(Json::is_boolean)), "true or false")
        }
        ParameterType::Integer => (number(text).filter(is_whole), "a whole number"),
        ParameterType::Float => (number(text), "a number, such as 0.5"),
        ParameterType::Duration => (
            is_duration_text(text).then(|| text.into()),
            "a duration, such as 90s or 1.5h",
        ),
        ParameterType::Integers => (
            list(json, is_whole).filter(|_| !has_decimal_commas(text)),
            "a list of whole numbers, such as [1, 2]",
        ),
        ParameterType::Floats => (
            list(json, Json::is_number).filter(|_| !has_decimal_commas(text)),
            "a list of numbers with decimal points, such as [0.5, 1.5]",
        ),
        ParameterType::Texts => (
            list(json, Json::is_string),
            r#"a list of texts, such as ["A7", "A8"]"#,
        ),
    };
    parsed.ok_or_else(|| format!("{} must be {expected}, not {text:?}", parameter.name))
}

fn number(text: &str) -> Option<Json> {
    Some(value::to_json(Some(&value::parse(text)))).filter(Json::is_number)
}

fn is_whole(json: &Json) -> bool {
    json.as_f64().is_some_and(|number| number.fract() == 0.0)
}

fn list(json: Option<Json>, is_item: fn(&Json) -> bool) -> Option<Json> {
    json.filter(|json| {
        json.as_array()
            .is_some_and(|items| items.iter().all(is_item))
    })
}

/// Returns whether a list has commas both with and without a space, as "[0,5, 1,5]" does. JSON
/// would read that as four numbers.
fn has_decimal_commas(text: &str) -> bool {
    let spaced = text.matches(", ").count();
    spaced > 0 && spaced < text.matches(',').count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn parsed(kind: ParameterType, text: &str) -> Option<Json> {
        let parameter = ActionParameter {
            kind,
            ..ActionParameter::default()
        };
        parse(Some(&parameter), text).ok()
    }

    #[test]
    fn argument_without_a_type_is_json_or_else_text() {
        for (text, value) in [
            ("0.5", json!(0.5)),
            ("[1, 2]", json!([1, 2])),
            ("x=y", json!("x=y")),
            (r#""1""#, json!("1")),
        ] {
            assert_eq!(parse(None, text), Ok(value));
        }
    }

    #[test]
    fn type_decides_what_a_text_means() {
        use ParameterType::*;

        for (kind, text, value) in [
            (Text, "4711", Some(json!("4711"))),
            (Text, "true", Some(json!("true"))),
            (Text, r#""4711""#, Some(json!("4711"))),
            (Bool, "on", Some(json!(true))),
            (Integer, "007", Some(json!(7))),
            (Integer, "2.5", None),
            (Float, "0,5", None),
            (Float, "nan", None),
            (Duration, "1.5h", Some(json!("1.5h"))),
            (Duration, "1,5h", None),
            (Floats, "[0.5,1.5]", Some(json!([0.5, 1.5]))),
            (Floats, "[0,5, 1,5]", None),
            (Texts, "[1]", None),
        ] {
            assert_eq!(parsed(kind, text), value, "{kind:?} {text}");
        }
    }
}
