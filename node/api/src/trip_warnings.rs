//! Finds the interlocks that a change of the site configuration will trip, so that `site plan` can
//! warn about them. Does no I/O.
//!
//! There are two causes: the change discards the value of a pushed input, or a new requirement does
//! not hold for the current readings. The result depends on readings, so it is not part of the
//! state machine.

use crate::interruptions::SiteEdit;
use labkeeper_expression::{Expression, Input, Inputs};
use labkeeper_model::site::{Problem, Severity, SiteSpec, has_same_reading};
use labkeeper_model::{Name, Sample, TagPath};
use std::time::Duration;

/// A change of the site configuration, and the readings before it.
pub(crate) struct SiteChange<'a> {
    pub(crate) old: &'a SiteSpec,
    pub(crate) new: &'a SiteSpec,
    /// Returns the current sample of a tag, and its age.
    pub(crate) sample: &'a dyn Fn(&TagPath) -> Option<(Sample, Duration)>,
}

impl SiteChange<'_> {
    /// Returns one warning for each interlock that the change will trip.
    pub(crate) fn trip_warnings(&self, edit: &SiteEdit<'_>) -> Vec<Problem> {
        let mut warnings = vec![];
        for (name, interlock) in &self.new.interlocks {
            let Ok(requirement) = Expression::condition(&interlock.require, self.new) else {
                continue;
            };

            let inputs = requirement.tags();
            let (message, remedy) = if let Some(tag) =
                inputs.iter().find(|tag| self.loses_value(tag, edit))
            {
                (
                    format!(
                        "will trip unless the device sends {tag} within {:?}, because that value is unknown after this change",
                        interlock.max_age
                    ),
                    "make the device send its state, for example with the key `request` of an MQTT device, or defeat the interlock first",
                )
            } else if inputs.iter().all(|tag| self.keeps_reading(tag))
                && self.is_new_requirement(name, &requirement)
                && requirement.eval(self).as_bool() != Some(true)
            {
                (
                    "will trip, because its new requirement does not hold for the current readings"
                        .to_owned(),
                    "check the requirement and its inputs",
                )
            } else {
                continue;
            };

            let path = vec!["interlocks".to_owned(), name.to_string()];
            warnings.push(Problem {
                severity: Severity::Warning,
                path,
                message: message.into(),
                remedy: remedy.into(),
            });
        }

        warnings
    }

    fn is_new_requirement(&self, name: &Name, requirement: &Expression) -> bool {
        let old = self
            .old
            .interlocks
            .get(name)
            .and_then(|old| Expression::condition(&old.require, self.old).ok());
        old.as_ref() != Some(requirement)
    }

    pub(crate) fn keeps_reading(&self, path: &TagPath) -> bool {
        self.old
            .tag(path)
            .zip(self.new.tag(path))
            .is_some_and(|(old, new)| has_same_reading(old, new))
    }

    /// Returns whether the tag has no value after the change until its device pushes one.
    fn loses_value(&self, path: &TagPath, edit: &SiteEdit<'_>) -> bool {
        let Some((device, tag)) = self.new.tag(path) else {
            return false;
        };
        let first_reading = labkeeper_field::descriptor(device).first_reading(device, tag);
        if !first_reading.waits_for_push() {
            return false;
        }
        !(edit.keeps_connection(device) && self.keeps_reading(path))
    }
}

impl Inputs for SiteChange<'_> {
    fn input(&self, tag: &TagPath) -> Option<Input> {
        let (sample, age) = (self.sample)(tag)?;
        Some(Input {
            value: sample.value,
            unit: self.new.tag(tag)?.1.unit.clone(),
            quality: sample.quality,
            age,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_config::SiteFile;
    use labkeeper_model::{Quality, Timestamp, Value};

    const SITE: &str = r#"
[site]
name = "Lab"
[segments.a]
[devices.door]
segment = "a"
driver = "mqtt"
address = "broker.lab:1883"
tags.closed = { topic = "door", type = "bool" }
[devices.heater]
segment = "a"
driver = "modbus-tcp"
address = "heater.lab:502"
tags.power = { register = "holding:0", type = "u16", access = "rw", limits = { min = 0, max = 99 }, safe = 0 }
[interlocks.door]
stage = "interlock"
require = "a/door/closed"
tags = ["a/heater/power"]
"#;

    /// Returns the warnings for an edit of the file while the door is closed.
    fn warnings(from: &str, to: &str) -> String {
        let parse = |text: &str| SiteFile::parse(text, "site.toml").expect("a site").site;
        let old = parse(SITE);
        let new = parse(&SITE.replace(from, to));
        assert_ne!(old, new);
        let closed = Sample {
            time: Timestamp(0),
            value: Some(Value::Bool(true)),
            quality: Quality::Good,
        };
        let change = SiteChange {
            old: &old,
            new: &new,
            sample: &|_| Some((closed.clone(), Duration::ZERO)),
        };
        change
            .trip_warnings(&SiteEdit::new(&old, &new, &Default::default()))
            .iter()
            .map(|warning| format!("{}: {}", warning.path.join("."), warning.message))
            .collect::<Vec<_>>()
            .join("\n")
    }

    #[test]
    fn plan_names_an_interlock_whose_pushed_input_loses_its_value() {
        for (from, to) in [
            (":1883", ":1884"),
            ("topic = \"door\"", "topic = \"gate\""),
            ("tags.closed", "tls = true\ntags.closed"),
        ] {
            let text = warnings(from, to);
            assert!(
                text.starts_with(
                    "interlocks.door: will trip unless the device sends a/door/closed within 5s"
                ),
                "{to}: {text}"
            );
        }
        assert_eq!(
            warnings(":502", ":503"),
            "",
            "the broker connection is kept"
        );
        assert_eq!(
            warnings(":1883\"", ":1884\"\nrequest = { topic = \"get\" }"),
            "",
            "the device is asked for its state"
        );
    }

    #[test]
    fn plan_names_an_interlock_whose_new_requirement_does_not_hold() {
        assert!(
            warnings("a/door/closed", "not a/door/closed")
                .starts_with("interlocks.door: will trip, because its new requirement")
        );
        assert_eq!(
            warnings("a/door/closed", "a/door/closed and good(a/door/closed)"),
            ""
        );
    }
}
