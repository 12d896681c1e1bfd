//! Converts the configuration of alarms and alarm classes.
//!
//! An alarm kind is encoded as its keyword and its parameters. Fields that the kind does not use
//! are left unset.

use super::site::{millis, name_opt, text_or_empty};
use super::{ConvertError, name, required, tag_path};
use crate::v1;
use labkeeper_model::site::{AlarmClass, AlarmKind, AlarmSpec, Guidance, Levels, Priority};
use std::time::Duration;

impl From<&AlarmSpec> for v1::Alarm {
    fn from(alarm: &AlarmSpec) -> Self {
        let AlarmSpec {
            name,
            kind,
            deadband,
            on_delay,
            off_delay,
            priority,
            class,
            guidance,
            re_alarm,
            suppress_when,
        } = alarm;
        let Guidance {
            action,
            consequence,
            response_time,
            link,
        } = guidance;

        let wire = Self {
            name: name.to_string(),
            r#type: kind.keyword().to_owned(),
            deadband: *deadband,
            on_delay_ms: millis(*on_delay),
            off_delay_ms: millis(*off_delay),
            priority: priority.as_str().to_owned(),
            class: text_or_empty(class.as_ref()),
            guidance: action.clone(),
            consequence: consequence.clone(),
            response_time_ms: response_time.map(millis),
            link: link.clone(),
            re_alarm_ms: re_alarm.map(millis),
            suppress_when: suppress_when.clone().unwrap_or_default(),
            ..Self::default()
        };

        with_kind(wire, kind)
    }
}

fn with_kind(wire: v1::Alarm, kind: &AlarmKind) -> v1::Alarm {
    match kind {
        AlarmKind::Levels(levels) => match (kind.keyword(), single_limit(levels)) {
            ("levels", _) | (_, None) => v1::Alarm {
                hihi: levels.hihi,
                hi: levels.hi,
                lo: levels.lo,
                lolo: levels.lolo,
                ..wire
            },
            (_, Some(limit)) => v1::Alarm { limit, ..wire },
        },
        AlarmKind::Deviation { from, limit } => v1::Alarm {
            from: text_or_empty(from.as_ref()),
            limit: *limit,
            ..wire
        },
        AlarmKind::Rate { per_s, over } => v1::Alarm {
            limit: *per_s,
            time_ms: millis(*over),
            ..wire
        },
        AlarmKind::Equals { value } => v1::Alarm {
            value: Some(value.into()),
            ..wire
        },
        AlarmKind::Changed => wire,
        AlarmKind::Discrepancy { tolerance, settle } => v1::Alarm {
            limit: *tolerance,
            time_ms: millis(*settle),
            ..wire
        },
        AlarmKind::Stale { after } => v1::Alarm {
            time_ms: millis(*after),
            ..wire
        },
        AlarmKind::Expression { source } => v1::Alarm {
            expr: source.clone(),
            ..wire
        },
    }
}

fn single_limit(levels: &Levels) -> Option<f64> {
    levels.hihi.or(levels.hi).or(levels.lo).or(levels.lolo)
}

impl TryFrom<v1::Alarm> for AlarmSpec {
    type Error = ConvertError;
    fn try_from(alarm: v1::Alarm) -> Result<Self, ConvertError> {
        Ok(Self {
            name: name("name", &alarm.name)?,
            deadband: alarm.deadband,
            on_delay: Duration::from_millis(alarm.on_delay_ms),
            off_delay: Duration::from_millis(alarm.off_delay_ms),
            priority: priority("priority", &alarm.priority)?,
            class: name_opt("class", &alarm.class)?,
            re_alarm: alarm.re_alarm_ms.map(Duration::from_millis),
            suppress_when: (!alarm.suppress_when.is_empty()).then(|| alarm.suppress_when.clone()),
            kind: kind(&alarm)?,
            guidance: Guidance {
                action: alarm.guidance,
                consequence: alarm.consequence,
                response_time: alarm.response_time_ms.map(Duration::from_millis),
                link: alarm.link,
            },
        })
    }
}

fn kind(alarm: &v1::Alarm) -> Result<AlarmKind, ConvertError> {
    let limit = alarm.limit;
    let time = Duration::from_millis(alarm.time_ms);
    let no_limits = Levels::default();

    Ok(match alarm.r#type.as_str() {
        "hihi" => AlarmKind::Levels(Levels {
            hihi: Some(limit),
            ..no_limits
        }),
        "hi" => AlarmKind::Levels(Levels {
            hi: Some(limit),
            ..no_limits
        }),
        "lo" => AlarmKind::Levels(Levels {
            lo: Some(limit),
            ..no_limits
        }),
        "lolo" => AlarmKind::Levels(Levels {
            lolo: Some(limit),
            ..no_limits
        }),
        "levels" => AlarmKind::Levels(Levels {
            lolo: alarm.lolo,
            lo: alarm.lo,
            hi: alarm.hi,
            hihi: alarm.hihi,
        }),
        "deviation" => {
            let from = (!alarm.from.is_empty())
                .then(|| tag_path("from", &alarm.from))
                .transpose()?;
            AlarmKind::Deviation { from, limit }
        }
        "rate" => AlarmKind::Rate {
            per_s: limit,
            over: time,
        },
        "equals" => {
            let value = required("value", alarm.value.clone())?;
            AlarmKind::Equals {
                value: value
                    .try_into()
                    .map_err(|e: ConvertError| e.within("value"))?,
            }
        }
        "changed" => AlarmKind::Changed,
        "discrepancy" => AlarmKind::Discrepancy {
            tolerance: limit,
            settle: time,
        },
        "stale" => AlarmKind::Stale { after: time },
        "expression" => AlarmKind::Expression {
            source: alarm.expr.clone(),
        },
        other => {
            return Err(ConvertError::new(
                "type",
                format!("{other:?} is not one of {}", AlarmKind::KEYWORDS.join(", ")),
            ));
        }
    })
}

/// Parses a priority keyword.
pub(super) fn priority(field: &str, text: &str) -> Result<Priority, ConvertError> {
    let known = || Priority::ALL.map(|(_, keyword)| keyword).join(", ");
    let found = Priority::ALL
        .iter()
        .find(|(_, keyword)| *keyword == text)
        .map(|(priority, _)| *priority);
    found.ok_or_else(|| ConvertError::new(field, format!("{text:?} is not one of {}", known())))
}

impl From<&AlarmClass> for v1::AlarmClass {
    fn from(class: &AlarmClass) -> Self {
        let AlarmClass {
            description,
            shelvable,
            max_shelve,
            needs_comment,
            latching,
            highly_managed,
        } = class;
        Self {
            description: description.clone(),
            shelvable: *shelvable,
            max_shelve_ms: millis(*max_shelve),
            needs_comment: *needs_comment,
            latching: *latching,
            highly_managed: *highly_managed,
        }
    }
}

impl TryFrom<v1::AlarmClass> for AlarmClass {
    type Error = ConvertError;
    fn try_from(class: v1::AlarmClass) -> Result<Self, ConvertError> {
        Ok(Self {
            description: class.description,
            shelvable: class.shelvable,
            max_shelve: Duration::from_millis(class.max_shelve_ms),
            needs_comment: class.needs_comment,
            latching: class.latching,
            highly_managed: class.highly_managed,
        })
    }
}
