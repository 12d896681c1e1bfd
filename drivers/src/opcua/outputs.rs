//! Converts the output arguments of a method to its result, and decides whether they report a
//! failure. OPC UA leaves their meaning open, so their names decide. Does no I/O.

use super::value::scalar;
use labkeeper_model::Value;
use opcua::types::Variant;
use serde_json::Value as Json;
use std::collections::BTreeSet;

/// The names of an output that is true or not 0 after a failure. PLCopen function blocks use
/// `Error` and `ErrorID`.
const FAILURE_NAMES: [&str; 7] = [
    "error",
    "err",
    "errorid",
    "errorcode",
    "fault",
    "failed",
    "failure",
];
/// The names of a flag that is false after a failure.
const SUCCESS_NAMES: [&str; 7] = [
    "ok",
    "success",
    "succeeded",
    "accepted",
    "result",
    "returnvalue",
    "retval",
];
/// The prefixes that PLC programs put before a name to show its type.
const PREFIXES: [&str; 9] = ["", "b", "x", "n", "i", "e", "w", "is", "has"];

/// Describes the first output that reports a failure. A flag that is the only output counts as a
/// success flag, unless its name says the opposite.
pub(super) fn failure(names: &[String], outputs: &[Variant]) -> Option<String> {
    outputs.iter().enumerate().find_map(|(index, output)| {
        let name = names.get(index).map_or("", String::as_str);
        let plain = name.replace(['_', ' '], "").to_ascii_lowercase();
        let is_among = |known: &[&str]| {
            PREFIXES
                .iter()
                .filter_map(|prefix| plain.strip_prefix(*prefix))
                .any(|rest| known.contains(&rest))
        };

        let value = match output {
            Variant::StatusCode(status) => status.is_bad().then(|| status.to_string()),
            Variant::Boolean(flag) if is_among(&FAILURE_NAMES) => flag.then(|| "true".to_owned()),
            Variant::Boolean(false) if outputs.len() == 1 || is_among(&SUCCESS_NAMES) => {
                Some("false".to_owned())
            }
            // A real number with such a name is a deviation.
            Variant::Float(_) | Variant::Double(_) => None,
            _ => output
                .as_f64()
                .filter(|code| *code != 0.0 && is_among(&FAILURE_NAMES))
                .map(|code| code.to_string()),
        }?;

        Some(if name.is_empty() {
            value
        } else {
            format!("{name:.80} = {value}")
        })
    })
}

/// Returns a single output as JSON. Several become an object, or a list if they lack distinct
/// names. No outputs give an empty text.
pub(super) fn to_json(names: &[String], outputs: &[Variant]) -> String {
    let distinct: BTreeSet<&String> = names.iter().filter(|name| !name.is_empty()).collect();
    let values = outputs.iter().map(json);
    match outputs {
        [] => String::new(),
        [only] => json(only).to_string(),
        _ if [names.len(), distinct.len()] == [outputs.len(); 2] => {
            Json::Object(names.iter().cloned().zip(values).collect()).to_string()
        }
        _ => Json::Array(values.collect()).to_string(),
    }
}

fn json(output: &Variant) -> Json {
    match (output, scalar(output)) {
        (_, Some(Value::Bool(flag))) => flag.into(),
        (_, Some(Value::I64(number))) => number.into(),
        (_, Some(Value::U64(number))) => number.into(),
        (_, Some(Value::F64(number))) => number.into(),
        (_, Some(Value::Text(text))) => text.into(),
        (Variant::Array(array), _) => Json::Array(array.values.iter().map(json).collect()),
        (Variant::StatusCode(status), _) => status.to_string().into(),
        _ => Json::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_decide_which_outputs_are_failures() {
        let judge = |names: &str, outputs: &[Variant]| {
            failure(
                &names.split(',').map(str::to_owned).collect::<Vec<_>>(),
                outputs,
            )
        };
        assert_eq!(judge("", &[false.into()]).as_deref(), Some("false"));
        assert_eq!(
            judge("Busy,xOk", &[false.into(), false.into()]).as_deref(),
            Some("xOk = false")
        );
        assert_eq!(
            judge("Busy,Error_ID", &[false.into(), 7_u16.into()]).as_deref(),
            Some("Error_ID = 7")
        );
        assert_eq!(
            judge("bError", &[true.into()]).as_deref(),
            Some("bError = true")
        );
        assert_eq!(judge("bError", &[false.into()]), None);
        assert_eq!(
            judge(
                "Default,Error,Count",
                &[true.into(), 0.5_f64.into(), 3_u16.into()]
            ),
            None
        );
    }

    #[test]
    fn outputs_become_a_value_an_object_or_a_list() {
        let names = ["Mass", "Unit"].map(str::to_owned);
        let outputs = [Variant::from(0.1_f32), Variant::from("g")];
        assert_eq!(
            [0, 1, 2].map(|count| to_json(&names[..count], &outputs[..count])),
            ["", "0.1", r#"{"Mass":0.1,"Unit":"g"}"#]
        );
        assert_eq!(to_json(&[], &outputs), r#"[0.1,"g"]"#);
    }
}
