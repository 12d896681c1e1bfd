//! Validates the named arguments of an action, and brings them into the form that the log stores.
//! Does no I/O.
//!
//! The state machine compares the arguments of a retry as text, so equal objects must give the same
//! text. The driver checks the names and the types of the arguments.

use crate::error::ApiError;
use labkeeper_machine::{ACTION_JSON_BYTES_MAX, ActionRequest};
use labkeeper_model::site::{TagSpec, ValueType};
use labkeeper_model::{ErrorCode, Value};
use std::collections::BTreeMap;

type Arguments = BTreeMap<String, serde_json::Value>;

/// Rewrites the arguments as compact JSON with sorted names.
///
/// If the action's only parameter is the value of its tag, that argument becomes the request's
/// value. The tag's limits, labels and selection then apply to it.
///
/// # Errors
/// Fails if the arguments are too large, are not a JSON object, or come together with a value.
pub(crate) fn normalize(
    request: &mut ActionRequest,
    tag: Option<&TagSpec>,
) -> Result<(), ApiError> {
    let bad_request = |problem: String| {
        ApiError::new(ErrorCode::BadRequest, format!("arguments_json: {problem}"))
    };

    let json = std::mem::take(&mut request.arguments);
    if json.is_empty() {
        // A default such as None is no value of the tag. The driver applies it to empty arguments.
        if request.value.is_none() && tag.is_some_and(has_default_in_driver) {
            request.arguments = "{}".to_owned();
        }
        return Ok(());
    }

    if json.len() > ACTION_JSON_BYTES_MAX {
        return Err(bad_request(format!(
            "{} bytes exceed the limit of {ACTION_JSON_BYTES_MAX}",
            json.len()
        )));
    }
    if request.value.is_some() {
        return Err(bad_request(
            "an action takes either a value or named arguments".to_owned(),
        ));
    }

    let arguments: Arguments = serde_json::from_str(&json)
        .map_err(|error| bad_request(format!("not a JSON object: {error}")))?;
    let parameters = tag
        .and_then(|tag| tag.action.as_ref())
        .map(|action| action.parameters.as_slice())
        .unwrap_or_default();
    // Only the signature tells a switch from a parameter whose type no tag can have.
    let is_switch =
        tag.is_some_and(|tag| tag.value_type == ValueType::Bool && tag.value_parameter().is_some());

    request.value = match parameters {
        [] if arguments.is_empty() => return Ok(()),
        [only] if arguments.len() == 1 && is_switch => {
            let state = arguments.get(only).and_then(serde_json::Value::as_bool);
            state.map(Value::Bool)
        }
        [only]
            if arguments.len() == 1 && tag.is_some_and(|tag| tag.value_type != ValueType::Bool) =>
        {
            arguments.get(only).and_then(scalar)
        }
        _ => None,
    };

    if request.value.is_none() {
        request.arguments =
            serde_json::to_string(&arguments).map_err(|error| bad_request(error.to_string()))?;
    }
    Ok(())
}

fn has_default_in_driver(tag: &TagSpec) -> bool {
    // A stop and a safe action are recognized by their value, and have no `needs_value`.
    let needs_value = tag.action.as_ref().is_some_and(|action| action.needs_value);
    needs_value && tag.value_parameter().is_some_and(|only| only.optional)
}

fn scalar(json: &serde_json::Value) -> Option<Value> {
    let number = || {
        json.as_i64()
            .map(Value::I64)
            .or_else(|| json.as_u64().map(Value::U64))
            .or_else(|| json.as_f64().map(Value::F64))
    };
    json.as_str()
        .map(|text| Value::Text(text.to_owned()))
        .or_else(number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::{ActionParameter, ActionSpec, ParameterType};
    use labkeeper_model::{CommandId, TagPath, Timestamp};

    fn normalized(
        value_type: ValueType,
        parameters: &[&str],
        json: &str,
    ) -> Result<(Option<Value>, String), ErrorCode> {
        let action = ActionSpec {
            parameters: parameters.iter().map(|&name| name.to_owned()).collect(),
            ..ActionSpec::default()
        };
        normalized_for(value_type, action, json)
    }

    fn normalized_for(
        value_type: ValueType,
        action: ActionSpec,
        json: &str,
    ) -> Result<(Option<Value>, String), ErrorCode> {
        let spec = TagSpec {
            value_type,
            action: Some(Box::new(action)),
            ..TagSpec::default()
        };
        let tag = TagPath::parse("a/b/c").expect("a path");
        let mut request = ActionRequest {
            id: CommandId([1; 16]),
            tag,
            value: None,
            deadline: Timestamp(0),
            arguments: json.to_owned(),
            sender: labkeeper_machine::ActionSender::Client,
        };
        normalize(&mut request, Some(&spec)).map_err(|error| error.code)?;
        Ok((request.value, request.arguments))
    }

    #[test]
    fn equal_objects_give_the_same_text() {
        let expected = Ok((None, r#"{"a":[1.5],"b":2}"#.to_owned()));
        assert_eq!(
            normalized(ValueType::Bool, &["a", "b"], r#"{ "b": 2, "a": [1.50] }"#),
            expected
        );
    }

    #[test]
    fn argument_for_the_value_of_the_tag_becomes_the_value() {
        assert_eq!(
            normalized(ValueType::F64, &["a"], r#"{"a":2.5}"#),
            Ok((Some(Value::F64(2.5)), String::new()))
        );
        assert_eq!(
            normalized(ValueType::F64, &["a"], r#"{"b":2.5}"#),
            Ok((None, r#"{"b":2.5}"#.to_owned()))
        );
        assert_eq!(
            normalized(ValueType::Bool, &[], "{}"),
            Ok((None, String::new()))
        );
    }

    #[test]
    fn argument_for_a_switch_is_recorded_instead_of_its_default() {
        let parameter = ActionParameter {
            name: "on".to_owned(),
            kind: ParameterType::Bool,
            default: Some(Value::Bool(false)),
            ..ActionParameter::default()
        };
        let action = ActionSpec {
            parameters: vec!["on".to_owned()],
            signature: vec![parameter],
            ..ActionSpec::default()
        };

        assert_eq!(
            normalized_for(ValueType::Bool, action, r#"{"on":true}"#),
            Ok((Some(Value::Bool(true)), String::new()))
        );
    }

    #[test]
    fn malformed_and_oversized_arguments_are_rejected() {
        let too_large = format!(r#"{{"a":"{}"}}"#, "x".repeat(ACTION_JSON_BYTES_MAX));
        let too_deep = format!(r#"{{"a":{}}}"#, "[".repeat(2_000));
        for json in [
            "[1]",
            "{",
            r#"{"a":NaN}"#,
            too_large.as_str(),
            too_deep.as_str(),
        ] {
            assert_eq!(
                normalized(ValueType::Bool, &["a"], json),
                Err(ErrorCode::BadRequest),
                "{json}"
            );
        }
    }
}
