//! Decides which records match a search. This module does no I/O.

use labkeeper_machine::run_records::{RunRecord, RunState};
use labkeeper_model::{Name, Value};
use labkeeper_proto::convert::ConvertError;
use labkeeper_proto::v1;
use labkeeper_raft::codec::run_records::state_from_wire;
use labkeeper_raft::codec::runs::device_from_wire;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::ops::Range;
use std::sync::Arc;

/// Maximum number of words, and of conditions. Each is checked against up to 100,000 records.
const TERMS_MAX: usize = 20;
/// Maximum length of the words together, and of a condition. It fits a parameter's name with its
/// longest text.
const TERM_LEN_MAX: usize = 1_100;
/// Maximum number of parameters that a warning lists. They fill two or three lines.
const LISTED_NAMES_MAX: usize = 20;
/// The operators with the orderings that satisfy them. An operator comes before those that are its
/// prefix.
const OPERATORS: [(&str, &[Ordering]); 7] = [
    ("==", &[Ordering::Equal]),
    ("!=", &[Ordering::Less, Ordering::Greater]),
    ("<=", &[Ordering::Less, Ordering::Equal]),
    (">=", &[Ordering::Greater, Ordering::Equal]),
    ("=", &[Ordering::Equal]),
    ("<", &[Ordering::Less]),
    (">", &[Ordering::Greater]),
];

/// A comparison of one parameter with a value, such as `top>=300`.
struct Condition {
    name: String,
    accepted: &'static [Ordering],
    operand: String,
}

impl Condition {
    fn parse(text: &str) -> Option<Self> {
        let (name, rest) = text.split_at(text.find(['=', '!', '<', '>'])?);
        let (operand, accepted) = OPERATORS
            .iter()
            .find_map(|(operator, accepted)| Some((rest.strip_prefix(operator)?, *accepted)))?;
        (!name.trim().is_empty()).then(|| Self {
            name: name.trim().to_owned(),
            accepted,
            operand: operand.trim().to_owned(),
        })
    }

    /// The operand is read as the type of the value, so that the text `007` does not equal `7`.
    /// Integers are compared exactly.
    fn is_met_by(&self, value: &Value) -> bool {
        let ordering = match (value, self.operand.parse::<i128>()) {
            (Value::Text(text), _) => Some(text.as_str().cmp(&self.operand)),
            (Value::Bool(flag), _) => self
                .operand
                .to_lowercase()
                .parse::<bool>()
                .ok()
                .map(|operand| flag.cmp(&operand)),
            (Value::I64(number), Ok(operand)) => Some(i128::from(*number).cmp(&operand)),
            (Value::U64(number), Ok(operand)) => Some(i128::from(*number).cmp(&operand)),
            _ => value
                .as_f64()
                .zip(self.operand.parse::<f64>().ok())
                .and_then(|(number, operand)| number.partial_cmp(&operand)),
        };
        ordering.is_some_and(|ordering| self.accepted.contains(&ordering))
    }
}

pub(super) struct Search {
    program: Option<Name>,
    state: Option<RunState>,
    user: String,
    label: String,
    requested_unix_ns: Range<i64>,
    /// In lower case.
    words: Vec<String>,
    conditions: Vec<Condition>,
}

impl Search {
    pub(super) fn new(request: &v1::ListRunsRequest) -> Result<Self, ConvertError> {
        let is_too_long = request
            .conditions
            .iter()
            .chain([&request.text])
            .any(|term| term.len() > TERM_LEN_MAX);
        if is_too_long
            || request
                .conditions
                .len()
                .max(request.text.split_whitespace().count())
                > TERMS_MAX
        {
            let limit = format!(
                "a search has at most {TERMS_MAX} words and {TERMS_MAX} conditions, of {TERM_LEN_MAX} bytes"
            );
            return Err(ConvertError::new("text", limit));
        }

        let parse = |text: &String| {
            Condition::parse(text).ok_or_else(|| {
                ConvertError::new(
                    "conditions",
                    format!("{text:?} is not like sample=A7 or top>=300"),
                )
            })
        };

        Ok(Self {
            program: (!request.program.is_empty())
                .then(|| device_from_wire(&request.program))
                .transpose()?,
            state: (!request.state.is_empty())
                .then(|| state_from_wire("state", &request.state))
                .transpose()?,
            user: request.user.clone(),
            label: request.label.clone(),
            requested_unix_ns: request.since_unix_ns.unwrap_or(i64::MIN)
                ..request.until_unix_ns.unwrap_or(i64::MAX),
            words: request
                .text
                .split_whitespace()
                .map(str::to_lowercase)
                .collect(),
            conditions: request
                .conditions
                .iter()
                .map(parse)
                .collect::<Result<_, _>>()?,
        })
    }

    pub(super) fn matches(&self, record: &RunRecord) -> bool {
        let is_met = |condition: &Condition| {
            record
                .parameters
                .get(&condition.name)
                .is_some_and(|found| condition.is_met_by(&found.value))
        };

        (self.program.is_none() || self.program == record.program)
            && self.state.is_none_or(|state| state == record.state)
            && (self.user.is_empty() || self.user == record.user)
            && (self.label.is_empty() || self.label == record.label)
            && self.requested_unix_ns.contains(&record.requested.0)
            && self.conditions.iter().all(is_met)
            && (self.words.is_empty() || self.has_all_words(record))
    }

    /// Collects the names for [`Self::unknown_parameter`]: those that a condition has, and some
    /// others.
    pub(super) fn add_parameter_names(
        &self,
        records: &[Arc<RunRecord>],
        names: &mut BTreeSet<String>,
    ) {
        let searched = records.iter().filter(|record| {
            !self.conditions.is_empty()
                && (self.program.is_none() || self.program == record.program)
        });

        for name in searched.flat_map(|record| record.parameters.keys()) {
            let is_wanted = names.len() < LISTED_NAMES_MAX
                || self
                    .conditions
                    .iter()
                    .any(|condition| condition.name == *name);
            if is_wanted && !names.contains(name) {
                names.insert(name.clone());
            }
        }
    }

    /// Returns a warning if the runs have parameters, but none has that of a condition. A script
    /// may search before its first such run, so this is no error.
    pub(super) fn unknown_parameter(&self, names: &BTreeSet<String>) -> Option<String> {
        let unknown = self
            .conditions
            .iter()
            .find(|condition| !names.is_empty() && !names.contains(&condition.name))?;
        let known: Vec<&str> = names.iter().map(String::as_str).collect();
        Some(format!(
            "the runs have no parameter {:?}; their parameters include {}",
            unknown.name,
            known.join(", ")
        ))
    }

    fn has_all_words(&self, record: &RunRecord) -> bool {
        let program = record.program.as_ref().map_or("", Name::as_str);
        let mut text = [
            record.label.as_str(),
            program,
            &record.user,
            &record.reason,
            record.message.as_str(),
        ]
        .join(" ");

        for (name, parameter) in &record.parameters {
            // Writing to a String cannot fail.
            let _ = match &parameter.value {
                Value::Text(value) => write!(text, " {name}={value}"),
                value => write!(text, " {name}={value}"),
            };
        }

        let text = text.to_lowercase();
        self.words.iter().all(|word| text.contains(word.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_machine::run_records::Parameter;
    use labkeeper_model::{CommandId, Timestamp};
    use proptest::prelude::*;

    fn matches(text: &str, conditions: &[&str]) -> Option<bool> {
        let values = [
            ("top", Value::F64(300.0)),
            ("sample", Value::Text("007".into())),
            ("n", Value::U64(u64::MAX)),
            ("wet", Value::Bool(true)),
        ];
        let parameters = values
            .map(|(name, value)| {
                (
                    name.to_owned(),
                    Parameter {
                        value,
                        unit: String::new(),
                    },
                )
            })
            .into();
        let record = RunRecord {
            label: "Wafer Ä7".into(),
            parameters,
            ..RunRecord::new(1, CommandId([1; 16]), Timestamp(0))
        };
        let conditions = conditions.iter().map(ToString::to_string).collect();
        let search = Search::new(&v1::ListRunsRequest {
            text: text.into(),
            conditions,
            ..Default::default()
        })
        .ok()?;
        Some(search.matches(&record))
    }

    #[test]
    fn conditions_compare_by_the_type_of_the_parameter() {
        for met in [
            "top=300",
            "top == 3e2",
            "top>=300",
            "top<300.5",
            "top!=1",
            "sample=007",
            "wet=True",
            "n>18446744073709551614",
        ] {
            assert_eq!(matches("", &[met]), Some(true), "{met}");
        }
        for unmet in [
            "top>300",
            "top=hot",
            "top=nan",
            "sample=7",
            "wet=false",
            "other!=1",
        ] {
            assert_eq!(matches("", &["top=300", unmet]), Some(false), "{unmet}");
        }
        for malformed in ["top", "=3", "top!3"] {
            assert_eq!(matches("", &[malformed]), None, "{malformed}");
        }
    }

    #[test]
    fn all_words_must_occur_in_any_case() {
        assert_eq!(
            [
                matches("ä7 WAFER sample=007", &[]),
                matches("wafer b8", &[])
            ],
            [Some(true), Some(false)]
        );
        assert_eq!(matches(&"a ".repeat(TERMS_MAX + 1), &[]), None);
    }

    proptest! {
        #[test]
        fn condition_keeps_its_name_and_operand(name in "[a-zä_]{1,8}", operator in 0..OPERATORS.len(), operand in "[^=\\s]\\S{0,8}", any in "\\PC*") {
            let condition = Condition::parse(&format!("{name} {} {operand}", OPERATORS[operator].0)).expect("a condition");
            prop_assert_eq!((condition.name, condition.accepted, condition.operand), (name, OPERATORS[operator].1, operand));
            prop_assert!(Condition::parse(&any).is_none_or(|parsed| any.contains(&parsed.name)));
        }
    }
}
