//! The keys of an alarm that depend on its `type`. They are stored in the variants of
//! [`AlarmKind`].

use super::check::alarm::DELAY_MAX;
use super::keys::kinds::*;
use super::{AlarmKind, Levels, TagSpec};
use crate::{TagPath, Value};
use std::time::Duration;

keys! {
    /// The keys of all alarm types.
    #[derive(Clone)]
    struct Trigger in TRIGGER {
        /// The [alarm type](alarms.md#alarm-types), which determines the other keys of the
        /// condition.
        keyword: String => "type": word(Format::Keyword(AlarmKind::KEYWORDS.into()), |word| Some(word.to_owned())).required("\"hi\""),
        /// The tag to compare with. Default: the tag's own setpoint
        from: Option<TagPath> => "from": tag_path().when(|case| case.type_name == "deviation"),
        /// The limit, or the largest allowed deviation, in the tag's unit.
        limit: f64
            => "limit": number().required("30.0").when(|case| matches!(&*case.type_name, "hihi" | "hi" | "lo" | "lolo" | "deviation")),
        levels: Levels => "..": group(&super::alarm::LEVELS).when(|case| case.type_name == "levels"),
        /// The largest allowed rate, in units per second.
        per_s: f64 => "per_s": number().not_negative().required("0.5").when(|case| case.type_name == "rate"),
        /// The window over which the rate is measured.
        over: Duration => "over": duration().between(MILLISECOND, DELAY_MAX).required("\"10s\"").when(|case| case.type_name == "rate"),
        /// The value that raises the alarm.
        value: Option<Value> => "value": value().required("true").when(|case| case.type_name == "equals"),
        /// The largest allowed difference from the written value.
        tolerance: f64 => "tolerance": number().not_negative().required("0.5").when(|case| case.type_name == "discrepancy"),
        /// How long the value may differ after a write.
        settle: Duration = TagSpec::VERIFY_TIMEOUT_DEFAULT
            => "settle": duration().between(MILLISECOND, INTERVAL_MAX).always_written().when(|case| case.type_name == "discrepancy"),
        /// The longest time without a good reading. It must be longer than the tag's `poll`.
        after: Duration => "after": duration().between(MILLISECOND, DELAY_MAX).required("\"30s\"").when(|case| case.type_name == "stale"),
        /// The [expression](expressions.md) that raises the alarm.
        expr: String => "expr": text().required("\"cryo/chiller-1/flow < 2\"").when(|case| case.type_name == "expression"),
    }
}

pub(super) fn kind_of_alarm() -> Kind<AlarmKind> {
    group(&TRIGGER).map(|kind| Some(Trigger::of(kind)), Trigger::into_kind)
}

impl Trigger {
    fn of(kind: &AlarmKind) -> Self {
        let rest = Self {
            keyword: kind.keyword().to_owned(),
            ..Self::default()
        };
        match kind.clone() {
            AlarmKind::Levels(levels) => Self {
                limit: levels
                    .lolo
                    .or(levels.lo)
                    .or(levels.hi)
                    .or(levels.hihi)
                    .unwrap_or_default(),
                levels,
                ..rest
            },
            AlarmKind::Deviation { from, limit } => Self {
                from,
                limit,
                ..rest
            },
            AlarmKind::Rate { per_s, over } => Self {
                per_s,
                over,
                ..rest
            },
            AlarmKind::Equals { value } => Self {
                value: Some(value),
                ..rest
            },
            AlarmKind::Changed => rest,
            AlarmKind::Discrepancy { tolerance, settle } => Self {
                tolerance,
                settle,
                ..rest
            },
            AlarmKind::Stale { after } => Self { after, ..rest },
            AlarmKind::Expression { source } => Self {
                expr: source,
                ..rest
            },
        }
    }

    fn into_kind(self) -> Option<AlarmKind> {
        let Self {
            keyword,
            from,
            limit,
            levels,
            per_s,
            over,
            value,
            tolerance,
            settle,
            after,
            expr,
        } = self;
        Some(match keyword.as_str() {
            "hihi" => AlarmKind::Levels(Levels {
                hihi: Some(limit),
                ..levels
            }),
            "hi" => AlarmKind::Levels(Levels {
                hi: Some(limit),
                ..levels
            }),
            "lo" => AlarmKind::Levels(Levels {
                lo: Some(limit),
                ..levels
            }),
            "lolo" => AlarmKind::Levels(Levels {
                lolo: Some(limit),
                ..levels
            }),
            "levels" => AlarmKind::Levels(levels),
            "deviation" => AlarmKind::Deviation { from, limit },
            "rate" => AlarmKind::Rate { per_s, over },
            "equals" => AlarmKind::Equals { value: value? },
            "changed" => AlarmKind::Changed,
            "discrepancy" => AlarmKind::Discrepancy { tolerance, settle },
            "stale" => AlarmKind::Stale { after },
            _ => AlarmKind::Expression { source: expr },
        })
    }
}
