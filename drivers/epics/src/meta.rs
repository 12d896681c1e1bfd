//! The properties of a served PV: its type, unit, limits and labels. Also converts the value of a
//! put to the type of its tag.

use crate::pv::Severity;
use labkeeper_model::Value;
use labkeeper_model::site::{AlarmKind, ElementType, Limits, Priority, TagSpec, ValueType};

/// The record type that all PVs report.
pub const RECORD_TYPE: &str = "labkeeper";
/// The most states and the longest state name that Channel Access can carry.
pub(crate) const CA_STATES_MAX: usize = 16;
const CA_STATE_BYTES_MAX: usize = 25;
/// The most choices of a PVAccess enum. Each code is its index, so a larger code would need a long
/// list of unused choices.
const PVA_CHOICES_MAX: i64 = 256;
/// The decimals of a real number whose tag has no display settings. Clients would otherwise round
/// it to a whole number.
const PRECISION_DEFAULT: u32 = 3;

/// The type of a PV's value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    Bool,
    Integer(ValueType),
    #[default]
    Real,
    Text,
    /// A text that Channel Access carries as an array of at most this many bytes, with its
    /// terminator.
    LongText(u32),
    /// An array with at most this many elements.
    Array(ElementType, u32),
}

/// The alarm limits of a record, in the order in which Channel Access sends them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlarmLimit {
    HiHi,
    High,
    Low,
    LoLo,
}

impl AlarmLimit {
    pub(crate) const ALL: [Self; 4] = [Self::HiHi, Self::High, Self::Low, Self::LoLo];

    /// Returns this limit of a tag. If several alarms have it, the one that is reached first
    /// counts.
    fn of(self, tag: &TagSpec) -> Option<(f64, Severity)> {
        let limits = tag
            .alarms
            .iter()
            .filter(|alarm| alarm.priority != Priority::Diagnostic)
            .filter_map(|alarm| {
                let AlarmKind::Levels(levels) = &alarm.kind else {
                    return None;
                };
                Some((
                    [levels.hihi, levels.hi, levels.lo, levels.lolo][self as usize]?,
                    Severity::of(alarm.priority),
                ))
            });

        limits.min_by(|a, b| {
            if matches!(self, Self::HiHi | Self::High) {
                a.0.total_cmp(&b.0)
            } else {
                b.0.total_cmp(&a.0)
            }
        })
    }
}

/// The properties of a PV.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Meta {
    pub kind: Kind,
    pub description: String,
    pub unit: String,
    /// The number of decimals to show.
    pub precision: u32,
    /// Whether `precision` counts the decimals of a number with an exponent.
    pub is_exponential: bool,
    pub display: Option<Limits>,
    pub control: Option<Limits>,
    /// The name of each state, from 0 on. Empty unless the value is a bool, or has labels whose
    /// codes are small.
    pub states: Vec<String>,
    /// Each [`AlarmLimit`] that the tag has, with its severity.
    pub alarm_limits: [Option<(f64, Severity)>; 4],
    /// Whether PVAccess serves the value with the type that an IOC would give it.
    pub ioc_types: bool,
}

impl Meta {
    /// Returns the properties of a tag's reading and of its setpoint.
    pub fn of(tag: &TagSpec) -> Self {
        let kind = match (&tag.array, tag.value_type) {
            (Some(array), _) => Kind::Array(array.element.unwrap_or(ElementType::F64), 1),
            (None, ValueType::Bool) => Kind::Bool,
            (None, ValueType::Text(_)) => Kind::Text,
            (None, integer) if integer.is_integer() && tag.is_unscaled() => Kind::Integer(integer),
            (None, _) => Kind::Real,
        };

        let range = tag.limits.or(tag.valid);
        let display = tag
            .display
            .min
            .or(range.map(|range| range.min))
            .zip(tag.display.max.or(range.map(|range| range.max)));

        let precision = tag
            .display
            .digits
            // One of the digits stands before the decimal point.
            .map(|digits| digits.saturating_sub(1))
            .or(tag.display.decimals);

        Self {
            kind,
            description: if tag.description.is_empty() {
                &tag.display.title
            } else {
                &tag.description
            }
            .clone(),
            unit: tag.unit.clone(),
            precision: precision.unwrap_or(if matches!(kind, Kind::Real | Kind::Array(..)) {
                PRECISION_DEFAULT
            } else {
                0
            }),
            is_exponential: tag.display.digits.is_some(),
            display: display.map(|(min, max)| Limits { min, max }),
            control: tag.limits,
            states: states(tag),
            alarm_limits: AlarmLimit::ALL.map(|limit| limit.of(tag)),
            ioc_types: false,
        }
    }

    /// Returns the properties of a PV that has only a type.
    pub fn plain(kind: Kind) -> Self {
        Self {
            kind,
            ..Self::default()
        }
    }

    /// Returns an alarm limit and its severity. NaN means that there is none.
    pub fn alarm_limit(&self, limit: AlarmLimit) -> (f64, Severity) {
        self.alarm_limits[limit as usize].unwrap_or((f64::NAN, Severity::None))
    }

    /// Returns whether Channel Access serves the value as an ENUM. It would cut a longer name, so
    /// such states are served as numbers.
    pub(crate) fn is_ca_enum(&self) -> bool {
        (1..=CA_STATES_MAX).contains(&self.states.len())
            && self
                .states
                .iter()
                .all(|state| state.len() <= CA_STATE_BYTES_MAX)
    }

    pub(crate) const fn is_pva_enum(&self) -> bool {
        !self.states.is_empty()
            && matches!(
                (self.kind, self.ioc_types),
                (Kind::Integer(_), _) | (Kind::Bool, true)
            )
    }

    /// Returns whether a client may keep a channel when its properties change from `self` to
    /// `other`.
    pub(crate) fn has_same_type(&self, other: &Self) -> bool {
        let type_of = |meta: &Self| {
            (
                meta.kind,
                meta.is_ca_enum(),
                meta.is_pva_enum(),
                meta.ioc_types,
            )
        };
        type_of(self) == type_of(other)
    }

    /// Returns the value that is served while there is none.
    pub const fn zero(&self) -> Value {
        match self.kind {
            Kind::Bool => Value::Bool(false),
            Kind::Integer(_) => Value::I64(0),
            Kind::Real | Kind::Array(..) => Value::F64(0.0),
            Kind::Text | Kind::LongText(_) => Value::Text(String::new()),
        }
    }

    /// Converts the value of a put to this type. `caput` and `pvput` send even numbers as text. A
    /// value that cannot be converted stays as it is, so that the command is rejected and audited
    /// like any other.
    pub fn convert_put(&self, value: Value) -> Value {
        if matches!(self.kind, Kind::Text | Kind::LongText(_)) {
            return if matches!(value, Value::Text(_)) {
                value
            } else {
                Value::Text(value.to_string())
            };
        }

        let value = match &value {
            Value::Text(text) => self.parse(text.trim()).unwrap_or(value),
            Value::Bool(flag) => Value::I64((*flag).into()),
            _ => value,
        };

        match value.as_f64() {
            Some(number) if self.kind == Kind::Bool && (number == 0.0 || number == 1.0) => {
                Value::Bool(number == 1.0)
            }
            _ => value,
        }
    }

    fn parse(&self, text: &str) -> Option<Value> {
        let flags = ["false", "true"]
            .into_iter()
            .filter(|_| self.kind == Kind::Bool);
        let is_text = |state: &str| state.eq_ignore_ascii_case(text);

        let state = self
            .states
            .iter()
            .position(|state| is_text(state))
            .or_else(|| flags.clone().position(is_text));

        state
            .map(|code| Value::U64(code as u64))
            .or_else(|| parse_number(text))
    }
}

/// Parses a number. Whole numbers stay exact.
pub(crate) fn parse_number(text: &str) -> Option<Value> {
    text.parse()
        .map(Value::I64)
        .or_else(|_| text.parse().map(Value::U64))
        .or_else(|_| text.parse().map(Value::F64))
        .ok()
}

/// Returns the names of a tag's states. A code without a label is named by its number, because
/// clients need distinct names.
fn states(tag: &TagSpec) -> Vec<String> {
    if tag.value_type == ValueType::Bool {
        let fits =
            |labels: &[String; 2]| labels.iter().all(|label| label.len() <= CA_STATE_BYTES_MAX);
        return tag
            .display
            .bool_labels
            .clone()
            .filter(fits)
            .unwrap_or_else(|| ["false".into(), "true".into()])
            .into();
    }

    let labels = &tag.labels.0;
    let last = labels.keys().last().filter(|_| {
        labels
            .keys()
            .all(|code| (0..PVA_CHOICES_MAX).contains(code))
    });

    (0..last.map_or(0, |last| last + 1))
        .map(|code| {
            labels
                .get(&code)
                .cloned()
                .unwrap_or_else(|| code.to_string())
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::Labels;

    fn labelled(code: i64, label: &str) -> Meta {
        Meta::of(&TagSpec {
            labels: Labels([(0, "off".to_owned()), (code, label.to_owned())].into()),
            ..TagSpec::default()
        })
    }

    #[test]
    fn labels_that_a_protocol_would_cut_are_served_as_numbers() {
        let cases = [(15, 25), (16, 2), (1, 26), (255, 2), (256, 2), (-1, 2)]
            .map(|(code, bytes)| labelled(code, &"x".repeat(bytes)));
        assert_eq!(
            cases.each_ref().map(Meta::is_ca_enum),
            [true, false, false, false, false, false]
        );
        assert_eq!(
            cases.each_ref().map(Meta::is_pva_enum),
            [true, true, true, true, false, false]
        );
        assert_eq!(labelled(2, "on").states, ["off", "1", "on"]);
    }

    #[test]
    fn put_is_converted_only_if_its_meaning_is_clear() {
        let text = |text: &str| Value::Text(text.into());
        let flag = Meta::of(&TagSpec {
            value_type: ValueType::Bool,
            ..TagSpec::default()
        });
        assert_eq!(labelled(2, "on").convert_put(text(" ON")), Value::U64(2));
        assert_eq!(
            Meta::default().convert_put(text("9007199254740993")),
            Value::I64(9_007_199_254_740_993)
        );
        assert_eq!(Meta::default().convert_put(text("1,5")), text("1,5"));
        assert_eq!(
            [text("True"), Value::F64(0.0), Value::I64(2)].map(|put| flag.convert_put(put)),
            [Value::Bool(true), Value::Bool(false), Value::I64(2)]
        );
        assert_eq!(
            Meta::plain(Kind::Text).convert_put(Value::I64(7)),
            text("7")
        );
    }
}
