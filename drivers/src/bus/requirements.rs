//! Judges the readings and writes of one device by its `requirements`. Does no I/O.
//!
//! A person can change a unit between any two requests. A reading therefore waits for the next
//! reading of each tag that it requires, which is called its condition here.
//!
//! | the condition before the reading | the condition after it | the reading |
//! |---|---|---|
//! | met, or not known | met | keeps its quality |
//! | any | not met, or unreadable | is bad |
//! | not met | any | is bad, unless the requirement only confirms an effect |

use crate::driver::Reading;
use labkeeper_model::site::{DeviceSpec, Labels, Requirement};
use labkeeper_model::{BadReason, Name, Timestamp, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A polled reading of the tag with this index.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Polled {
    pub(super) tag: usize,
    pub(super) reading: Reading,
    pub(super) age: Duration,
    pub(super) time: Timestamp,
}

impl Polled {
    fn without_value(self, message: String) -> Self {
        Self {
            reading: Reading::Bad(BadReason::NoValue, message),
            ..self
        }
    }
}

/// One requirement for one tag.
#[derive(Clone)]
struct Rule {
    /// The index of the tag that the rule applies to.
    dependent: usize,
    /// The index of the tag that must have a value.
    condition: usize,
    name: Name,
    labels: Labels,
    equals: Vec<Value>,
    tolerance: f64,
    confirms: Option<Value>,
    remedy: String,
    /// The condition's last value, if that reading was good.
    value: Option<Value>,
}

impl Rule {
    fn of(device: &DeviceSpec, requirement: &Requirement, dependent: &Name) -> Option<Self> {
        let index_of = |wanted: &Name| device.tags.keys().position(|name| name == wanted);
        let condition = device.tags.get(&requirement.tag)?;
        let confirms = match &requirement.confirms {
            Some(value) => Some(device.tags.get(dependent)?.coerce(value).ok()?),
            None => None,
        };

        let equals = requirement.equals.iter();
        Some(Self {
            dependent: index_of(dependent)?,
            condition: index_of(&requirement.tag)?,
            name: requirement.tag.clone(),
            labels: condition.labels.clone(),
            equals: equals
                .filter_map(|value| condition.coerce(value).ok())
                .collect(),
            tolerance: requirement.tolerance,
            confirms,
            remedy: requirement.remedy.clone(),
            value: None,
        })
    }

    fn applies_to(&self, polled: &Polled) -> bool {
        if self.dependent != polled.tag {
            return false;
        }

        match (&polled.reading, &self.confirms) {
            (Reading::Bad(..), _) => false,
            (Reading::Value(value), Some(confirmed)) => value.within(confirmed, 0.0),
            (_, confirms) => confirms.is_none(),
        }
    }

    /// Returns the message for users if the condition's last reading does not meet the rule.
    fn violation(&self) -> Option<String> {
        let found = match &self.value {
            Some(value) if self.is_met_by(value) => return None,
            Some(value) => format!("is {}", self.show(value)),
            None => "has no good value".to_owned(),
        };

        let wanted: Vec<String> = self.equals.iter().map(|value| self.show(value)).collect();
        let mut message = format!("{} {found}, but must be {}", self.name, wanted.join(" or "));
        if !self.remedy.is_empty() {
            message = format!("{message}; {}", self.remedy);
        }
        Some(message)
    }

    fn is_met_by(&self, value: &Value) -> bool {
        let mut wanted = self.equals.iter();
        wanted.any(|wanted| value.within(wanted, self.tolerance))
    }

    fn show(&self, value: &Value) -> String {
        let label = self.labels.label(value);
        label.map_or_else(|| value.to_string(), str::to_owned)
    }
}

#[derive(Clone)]
struct Waiting {
    polled: Polled,
    /// The indexes of the rules whose condition has not been read since.
    rules: BTreeSet<usize>,
}

/// The requirements of one device, and the readings that wait for them.
#[derive(Clone, Default)]
pub(super) struct Requirements {
    rules: Vec<Rule>,
    /// At most one reading for each tag.
    waiting: BTreeMap<usize, Waiting>,
}

impl Requirements {
    pub(super) fn of(device: &DeviceSpec) -> Self {
        let mut rules = vec![];
        for requirement in &device.requirements {
            let dependents = requirement.applies_to.iter();
            rules.extend(dependents.filter_map(|name| Rule::of(device, requirement, name)));
        }

        Self {
            rules,
            waiting: BTreeMap::new(),
        }
    }

    /// Returns the tags that must be read after these tags.
    pub(super) fn conditions_of(&self, tags: &[usize]) -> BTreeSet<usize> {
        let rules = self.rules.iter();
        let rules = rules.filter(|rule| tags.contains(&rule.dependent));
        rules.map(|rule| rule.condition).collect()
    }

    /// Returns the place of a request in its poll. Conditions follow the tags that wait for them.
    pub(super) fn rank(&self, tags: &[usize]) -> u8 {
        let has_condition = self.rules.iter().any(|it| tags.contains(&it.condition));
        let has_dependent = self.rules.iter().any(|it| tags.contains(&it.dependent));

        match (has_condition, has_dependent) {
            (false, _) => 0,
            (true, true) => 1,
            (true, false) => 2,
        }
    }

    /// Returns the reading if it can be reported at once. Otherwise it waits.
    pub(super) fn admit(&mut self, polled: Polled) -> Option<Polled> {
        self.waiting.remove(&polled.tag);

        let mut rules = BTreeSet::new();
        for (index, rule) in self.rules.iter().enumerate() {
            if !rule.applies_to(&polled) {
                continue;
            }

            // An effect follows its cause, so its earlier reading says nothing.
            let is_known = rule.confirms.is_none() && rule.value.is_some();
            if is_known && let Some(message) = rule.violation() {
                return Some(polled.without_value(message));
            }
            rules.insert(index);
        }

        if rules.is_empty() {
            return Some(polled);
        }
        self.waiting.insert(polled.tag, Waiting { polled, rules });
        None
    }

    /// Handles a sample of any tag, and returns the readings whose wait it ends. `value` is `None`
    /// unless the sample is good.
    pub(super) fn handle_sample(&mut self, tag: usize, value: Option<&Value>) -> Vec<Polled> {
        let mut released = vec![];

        for (index, rule) in self.rules.iter_mut().enumerate() {
            if rule.condition != tag {
                continue;
            }
            rule.value = value.cloned();

            let Some(mut waiting) = self.waiting.remove(&rule.dependent) else {
                continue;
            };
            let was_awaited = waiting.rules.remove(&index);
            if was_awaited && let Some(message) = rule.violation() {
                released.push(waiting.polled.without_value(message));
            } else if waiting.rules.is_empty() {
                released.push(waiting.polled);
            } else {
                self.waiting.insert(rule.dependent, waiting);
            }
        }

        released
    }

    /// Returns the conditions for which the last reading of a tag still waits.
    pub(super) fn awaited_by(&self, tag: usize) -> BTreeSet<usize> {
        let rules = self.waiting.get(&tag).into_iter().flat_map(|it| &it.rules);
        rules.map(|index| self.rules[*index].condition).collect()
    }

    /// Drops the waiting reading of a tag, because a write or a failure has overtaken it.
    pub(super) fn discard(&mut self, tag: usize) {
        self.waiting.remove(&tag);
    }

    /// Returns why the device's settings are wrong. An unreadable condition counts only if
    /// `has_failed` says so for its tag.
    pub(super) fn fault(&self, has_failed: impl Fn(usize) -> bool) -> Option<String> {
        let rules = self.rules.iter().filter(|rule| rule.confirms.is_none());
        let mut judged = rules.filter(|rule| rule.value.is_some() || has_failed(rule.condition));
        judged.find_map(Rule::violation)
    }

    /// Returns the tags that must be read before a write of this tag.
    pub(super) fn conditions_of_write(&self, tag: usize) -> BTreeSet<usize> {
        self.write_rules(tag).map(|rule| rule.condition).collect()
    }

    /// Returns why the last readings of those tags forbid the write.
    pub(super) fn refusal(&self, tag: usize) -> Option<String> {
        self.write_rules(tag).find_map(Rule::violation)
    }

    fn write_rules(&self, tag: usize) -> impl Iterator<Item = &Rule> {
        let rules = self.rules.iter();
        rules.filter(move |rule| rule.dependent == tag && rule.confirms.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::TagSpec;

    const CONDITION: usize = 0;
    const DEPENDENT: usize = 1;

    /// The tag `condition` must be 0.
    fn requirements(confirms: Option<i64>) -> Requirements {
        let [condition, dependent] = ["condition", "dependent"].map(|it| Name::new(it).unwrap());
        let requirement = Requirement {
            tag: condition.clone(),
            equals: vec![Value::I64(0)],
            tolerance: 0.0,
            applies_to: vec![dependent.clone()],
            confirms: confirms.map(Value::I64),
            remedy: "select 0".into(),
        };

        Requirements::of(&DeviceSpec {
            requirements: vec![requirement],
            tags: [condition, dependent]
                .map(|name| (name, TagSpec::default()))
                .into(),
            ..DeviceSpec::default()
        })
    }

    /// A digit is a reading of the condition, and `?` a failed one. `a` and `b` are the readings 0
    /// and 1 of the dependent tag. Returns `+` for each good report, and `-` for each bad one.
    fn reports(requirements: &mut Requirements, events: &str) -> String {
        let mut reported = vec![];
        for event in events.chars() {
            if event.is_alphabetic() {
                reported.extend(requirements.admit(Polled {
                    tag: DEPENDENT,
                    reading: Reading::Value(Value::U64((event == 'b').into())),
                    age: Duration::ZERO,
                    time: Timestamp(0),
                }));
            } else {
                let value = event.to_digit(10).map(|digit| Value::U64(digit.into()));
                reported.extend(requirements.handle_sample(CONDITION, value.as_ref()));
            }
        }

        let sign = |polled: &Polled| match polled.reading {
            Reading::Bad(..) => '-',
            _ => '+',
        };
        reported.iter().map(sign).collect()
    }

    #[test]
    fn reading_is_good_only_between_two_readings_of_the_right_unit() {
        for (events, expected) in [
            ("0a", ""),
            ("a0a0", "++"),
            ("0a1", "-"),
            ("1a0a0", "-+"),
            ("0a?a0", "-+"),
        ] {
            assert_eq!(
                reports(&mut requirements(None), events),
                expected,
                "{events}"
            );
        }
    }

    #[test]
    fn effect_confirms_only_its_reading_and_refuses_no_write() {
        let mut standby = requirements(Some(1));

        assert_eq!(reports(&mut standby, "7ab7b07"), "+-+");
        assert_eq!(standby.refusal(DEPENDENT), None);
    }

    #[test]
    fn refusal_names_the_state_and_the_remedy() {
        let mut unit = requirements(None);

        reports(&mut unit, "1");
        let message = "condition is 1, but must be 0; select 0";
        assert_eq!(unit.refusal(DEPENDENT).as_deref(), Some(message));

        reports(&mut unit, "0");
        assert_eq!(unit.refusal(DEPENDENT), None);
    }
}
