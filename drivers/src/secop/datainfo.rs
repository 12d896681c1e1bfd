//! The types of SECoP, as a node describes them, and the conversion of their values. Does no I/O.
//! The fuzz target includes this file.

use labkeeper_model::Value;
use labkeeper_model::site::{Limits, ValueType};
use serde_json::Value as Json;

/// A view of one `datainfo` object.
#[derive(Clone, Copy, Debug)]
pub(super) struct DataInfo<'j>(pub &'j Json);

impl<'j> DataInfo<'j> {
    pub(super) fn kind(self) -> &'j str {
        self.0["type"].as_str().unwrap_or_default()
    }

    /// Returns the type of a member of a tuple or a struct, or of an element of an array.
    pub(super) fn member(self, key: &str) -> Option<Self> {
        let members = self.0.get("members")?;
        match self.kind() {
            "array" => key.parse::<usize>().ok().and(Some(members)),
            "tuple" => members.get(key.parse::<usize>().ok()?),
            "struct" => members.get(key),
            _ => None,
        }
        .map(Self)
    }

    /// Returns the type of the part at a JSON pointer.
    pub(super) fn at(self, pointer: &str) -> Option<Self> {
        pointer.split('/').skip(1).try_fold(self, |info, key| {
            info.member(&key.replace("~1", "/").replace("~0", "~"))
        })
    }

    /// Returns the type of a tag that holds every value of this type. Returns `None` if it is not a
    /// scalar.
    pub(super) fn value_type(self) -> Option<ValueType> {
        Some(match self.kind() {
            "double" | "scaled" => ValueType::F64,
            "int" => ValueType::I64,
            "enum" => ValueType::I32,
            "bool" => ValueType::Bool,
            "string" => ValueType::Text(ValueType::TEXT_LEN_MAX),
            _ => return None,
        })
    }

    /// Returns the step of a `scaled`, which is sent as a whole number of steps.
    pub(super) fn step(self) -> Option<f64> {
        self.0["scale"]
            .as_f64()
            .filter(|step| self.kind() == "scaled" && *step > 0.0)
    }

    /// Returns the smallest difference between two distinct values.
    pub(super) fn absolute_resolution(self) -> f64 {
        self.0["absolute_resolution"]
            .as_f64()
            .filter(|resolution| *resolution >= 0.0)
            .or(self.step())
            .unwrap_or_default()
    }

    /// Returns the same as a fraction of the value. The standard's default for a `double` allows
    /// for single precision.
    pub(super) fn relative_resolution(self) -> f64 {
        let stated = self.0["relative_resolution"]
            .as_f64()
            .filter(|resolution| (0.0..1.0).contains(resolution));
        if self.kind() == "double" {
            stated.unwrap_or(1.2e-7)
        } else {
            0.0
        }
    }

    /// Converts a number of steps. A step of 1/n divides, so that three steps of 0.1 are 0.3.
    fn scale(self, raw: f64) -> f64 {
        self.step().map_or(raw, |step| {
            if 1.0 / (1.0 / step).round() == step {
                raw / (1.0 / step).round()
            } else {
                raw * step
            }
        })
    }

    /// Returns the range, if the type has at least one limit.
    pub(super) fn range(self) -> Option<Limits> {
        let [min, max] =
            ["min", "max"].map(|key| self.0[key].as_f64().map(|limit| self.scale(limit)));
        min.or(max).map(|_| Limits {
            min: min.unwrap_or(f64::MIN),
            max: max.unwrap_or(f64::MAX),
        })
    }

    /// Converts a received scalar. `null`, which also stands for NaN, becomes NaN.
    pub(super) fn decode(self, json: &Json) -> Option<Value> {
        match json {
            Json::Null => Some(Value::F64(f64::NAN)),
            Json::Bool(flag) => Some(Value::Bool(*flag)),
            Json::String(text) => Some(Value::Text(text.clone())),
            Json::Number(number) if self.step().is_some() => {
                number.as_f64().map(|raw| Value::F64(self.scale(raw)))
            }
            Json::Number(number) => number
                .as_i64()
                .map(Value::I64)
                .or_else(|| number.as_u64().map(Value::U64))
                .or_else(|| number.as_f64().map(Value::F64)),
            Json::Array(_) | Json::Object(_) => None,
        }
    }

    /// Returns why the type does not allow an encoded value. Not every node checks its own limits
    /// and states.
    pub(super) fn violation(self, encoded: &Json) -> Option<String> {
        let number = encoded.as_f64()?;
        if self.kind() == "enum" {
            let is_defined = self.0["members"]
                .as_object()?
                .values()
                .any(|code| code.as_f64() == Some(number));
            return (!is_defined)
                .then(|| format!("the node defines no state {number}; use one of its states"));
        }

        let Limits { min, max } = self.range()?;
        let number = self.scale(number);
        if number < min {
            return Some(format!("the node's minimum is {min}; use a larger value"));
        }
        (number > max).then(|| format!("the node's maximum is {max}; use a smaller value"))
    }

    /// Converts a value of [`Self::value_type`] for sending.
    pub(super) fn encode(self, value: Value) -> Json {
        match (value, self.step()) {
            (Value::F64(number), Some(step)) => ((number / step).round() as i64).into(),
            (Value::F64(number), None) => number.into(),
            (Value::I64(number), _) => number.into(),
            (Value::U64(number), _) => number.into(),
            (Value::Bool(flag), _) => flag.into(),
            (Value::Text(text), _) => text.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use serde_json::json;

    #[test]
    fn pointer_selects_the_type_of_a_member() {
        let info = json!({"type": "tuple", "members": [{"type": "enum"}, {"type": "struct", "members": {"a/b": {"type": "array", "members": {"type": "int"}}}}]});
        let kinds = ["", "/0", "/1/a~1b/7", "/2", "/0/0", "/1/a~1b/x"]
            .map(|pointer| DataInfo(&info).at(pointer).map(DataInfo::kind));
        assert_eq!(
            kinds,
            [Some("tuple"), Some("enum"), Some("int"), None, None, None]
        );
    }

    #[test]
    fn one_sided_limits_and_states_are_enforced() {
        let allowed = |info: Json| {
            [-5, 0, 7].map(|number: i32| DataInfo(&info).violation(&number.into()).is_none())
        };
        assert_eq!(
            allowed(json!({"type": "double", "min": 0})),
            [false, true, true]
        );
        assert_eq!(
            allowed(json!({"type": "scaled", "scale": 0.1, "max": 6})),
            [true, true, false]
        );
        assert_eq!(
            allowed(json!({"type": "enum", "members": {"off": 0, "on": 9}})),
            [false, true, false]
        );
        assert_eq!(allowed(json!({"type": "double"})), [true; 3]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn scaled_value_is_sent_as_the_steps_that_were_received(steps in -16_777_216..16_777_216_i64, step in prop::sample::select(vec![0.1, 0.003, 2.5])) {
            let info = json!({"type": "scaled", "scale": step});
            prop_assert_eq!(DataInfo(&info).encode(DataInfo(&info).decode(&steps.into()).unwrap()), Json::from(steps));
        }
    }
}
