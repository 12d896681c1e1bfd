//! The parameters of a Python action, from which clients build a form and parse typed text.

use super::keys::kinds::*;
use super::{TagSpec, ValueType};
use crate::Value;

/// The type of an action's parameter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ParameterType {
    Bool,
    Integer,
    Float,
    Text,
    /// A text such as "1h 30min".
    Duration,
    Integers,
    Floats,
    Texts,
    /// Any other type. Users write its value as JSON.
    #[default]
    Json,
}

impl ParameterType {
    /// All variants with their keywords in a site file and in the API.
    pub const KEYWORDS: &[(Self, &str)] = &[
        (Self::Bool, "bool"),
        (Self::Integer, "i64"),
        (Self::Float, "f64"),
        (Self::Text, "string"),
        (Self::Duration, "duration"),
        (Self::Integers, "list(i64)"),
        (Self::Floats, "list(f64)"),
        (Self::Texts, "list(string)"),
        (Self::Json, "json"),
    ];

    pub fn as_str(self) -> &'static str {
        let found = Self::KEYWORDS.iter().find(|(kind, _)| *kind == self);
        found.map_or("json", |(_, keyword)| keyword)
    }

    pub fn from_keyword(keyword: &str) -> Option<Self> {
        let found = Self::KEYWORDS.iter().find(|(_, known)| *known == keyword);
        found.map(|(kind, _)| *kind)
    }
}

keys! {
    /// One parameter of a Python action.
    #[derive(Clone, Debug, PartialEq)]
    pub struct ActionParameter in pub(super) ACTION_PARAMETER {
        /// The parameter's name in the method.
        pub name: String => "name": text().required("\"speed\""),
        /// Its type. A value of the type `json` is entered as JSON.
        pub kind: ParameterType => "type": keyword(ParameterType::KEYWORDS).required("\"f64\""),
        /// The unit of a number, or of the numbers in a list.
        pub unit: String => "unit": text(),
        /// The value of an omitted argument. For a list and for `json`, it is a text of JSON.
        pub default: Option<Value> => "default": value(),
        /// If true, the argument may be omitted although it has no `default`.
        pub optional: bool => "optional": flag(),
        /// The allowed values. Default: all values of the type
        pub choices: Vec<Value> => "choices": list(value()),
        /// Free text.
        pub description: String => "description": text(),
    }
}

impl TagSpec {
    /// Returns the action's only parameter, if that is the value of the tag. Any other action of a
    /// Python driver has the type `bool`.
    pub fn value_parameter(&self) -> Option<&ActionParameter> {
        let [only] = self.action.as_ref()?.signature.as_slice() else {
            return None;
        };

        let is_flag = only.kind == ParameterType::Bool && only.choices.is_empty();
        (is_flag || self.value_type != ValueType::Bool).then_some(only)
    }

    /// Returns the value of an action that is called without one: the default of its parameter, or
    /// else true or 1.
    pub fn default_action_value(&self) -> Value {
        if let Some(default) = self.value_parameter().and_then(|only| only.default.clone()) {
            return default;
        }

        if self.value_type == ValueType::Bool {
            Value::Bool(true)
        } else {
            Value::U64(1)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site::{Access, ActionSpec};

    fn action(value_type: ValueType, kind: ParameterType, default: Option<Value>) -> TagSpec {
        let parameter = ActionParameter {
            name: "x".to_owned(),
            kind,
            default,
            ..ActionParameter::default()
        };
        TagSpec {
            value_type,
            access: Access::Write,
            action: Some(Box::new(ActionSpec {
                signature: vec![parameter],
                ..ActionSpec::default()
            })),
            ..TagSpec::default()
        }
    }

    #[test]
    fn call_without_a_value_gets_the_default_of_the_parameter() {
        let mut scan = action(ValueType::F64, ParameterType::Float, Some(Value::F64(2.5)));
        assert_eq!(scan.stop_value(), Some(Value::F64(2.5)));

        scan.action.as_mut().expect("an action").needs_value = true;
        assert!(scan.has_default_value());
        assert_eq!(scan.default_action_value(), Value::F64(2.5));
    }

    #[test]
    fn default_of_a_named_argument_is_not_the_value_of_the_tag() {
        let default = Some(Value::Text("[1.5]".to_owned()));
        let scan = action(ValueType::Bool, ParameterType::Floats, default);
        assert_eq!(scan.default_action_value(), Value::Bool(true));
    }
}
