//! Limit alarms: up to two upper and two lower limits, each with its own hysteresis, as in OPC UA
//! (Part 9, B.1.5).

use crate::condition::{ConditionLevel, SEVERITY_INNER, SEVERITY_OUTER};
use crate::trigger::Trigger;
use labkeeper_model::site::{self, RangeSide};

/// The limits of one alarm.
#[derive(Clone, Debug)]
pub(crate) struct Levels {
    limits: Vec<Limit>,
}

#[derive(Clone, Debug)]
struct Limit {
    severity: u8,
    /// 1 for an upper limit. -1 for a lower limit, for which both the value and the limit are
    /// negated.
    sign: f64,
    trigger: Trigger,
}

impl Levels {
    /// Creates the limits in the state `recorded`. That state does not show whether an upper or a
    /// lower limit was exceeded, so both sides start as exceeded. A limit that was not really
    /// exceeded resets at the first reading, unless that reading is within its deadband.
    pub(crate) fn new(configured: site::Levels, deadband: f64, recorded: ConditionLevel) -> Self {
        let limit = |limit: Option<f64>, sign: f64, severity: u8| {
            let trigger =
                Trigger::at(limit? * sign, deadband).with_state(recorded.severity() >= severity);
            Some(Limit {
                severity,
                sign,
                trigger,
            })
        };

        let limits = [
            limit(configured.hihi, 1.0, SEVERITY_OUTER),
            limit(configured.hi, 1.0, SEVERITY_INNER),
            limit(configured.lo, -1.0, SEVERITY_INNER),
            limit(configured.lolo, -1.0, SEVERITY_OUTER),
        ];
        Self {
            limits: limits.into_iter().flatten().collect(),
        }
    }

    /// Exceeds every limit on one side. Returns `None`, and keeps the state of the deadbands, if
    /// that side has no limit.
    pub(crate) fn feed_bound(&mut self, side: RangeSide) -> Option<ConditionLevel> {
        let value = match side {
            RangeSide::Over => f64::INFINITY,
            RangeSide::Under => f64::NEG_INFINITY,
        };
        let has_limit = self.limits.iter().any(|limit| value * limit.sign > 0.0);
        has_limit.then(|| self.feed(value))
    }

    /// Updates the limits with a value, and returns the level of the most severe limit that it
    /// exceeds.
    pub(crate) fn feed(&mut self, value: f64) -> ConditionLevel {
        let active_level = |limit: &mut Limit| {
            limit
                .trigger
                .feed(value * limit.sign)
                .then_some(ConditionLevel::Active(limit.severity))
        };
        self.limits
            .iter_mut()
            .filter_map(active_level)
            .max()
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: site::Levels = site::Levels {
        lolo: Some(0.0),
        lo: Some(5.0),
        hi: Some(30.0),
        hihi: Some(40.0),
    };
    const CLEAR: ConditionLevel = ConditionLevel::Clear;
    const INNER: ConditionLevel = ConditionLevel::Active(SEVERITY_INNER);
    const OUTER: ConditionLevel = ConditionLevel::Active(SEVERITY_OUTER);

    fn feed_all(mut levels: Levels, values: &[f64]) -> Vec<ConditionLevel> {
        values.iter().map(|value| levels.feed(*value)).collect()
    }

    #[test]
    fn bound_exceeds_only_the_limits_on_its_side() {
        assert_eq!(
            Levels::new(ALL, 1.0, CLEAR).feed_bound(RangeSide::Under),
            Some(OUTER)
        );

        let hi = site::Levels {
            hi: Some(30.0),
            ..site::Levels::default()
        };
        let mut levels = Levels::new(hi, 1.0, CLEAR);
        assert_eq!(levels.feed_bound(RangeSide::Over), Some(INNER));
        assert_eq!(levels.feed_bound(RangeSide::Under), None);
        assert_eq!(feed_all(levels, &[29.5, 20.0]), [INNER, CLEAR]);
    }

    #[test]
    fn each_limit_has_its_own_deadband() {
        let up = feed_all(
            Levels::new(ALL, 1.0, CLEAR),
            &[20.0, 30.0, 40.0, 39.0, 38.9, 29.0, 28.9],
        );
        assert_eq!(up, [CLEAR, INNER, OUTER, OUTER, INNER, INNER, CLEAR]);
        let down = feed_all(
            Levels::new(ALL, 1.0, CLEAR),
            &[20.0, 5.0, 0.0, 1.0, 1.1, 6.0, 6.1],
        );
        assert_eq!(down, [CLEAR, INNER, OUTER, OUTER, INNER, INNER, CLEAR]);
    }

    #[test]
    fn value_can_jump_from_the_upper_to_the_lower_limit() {
        assert_eq!(
            feed_all(Levels::new(ALL, 1.0, CLEAR), &[45.0, -1.0, 20.0]),
            [OUTER, OUTER, CLEAR]
        );
    }

    #[test]
    fn single_limit_has_the_severity_of_its_kind() {
        let hihi = site::Levels {
            hihi: Some(40.0),
            ..site::Levels::default()
        };
        assert_eq!(
            feed_all(Levels::new(hihi, 0.0, CLEAR), &[39.9, 40.0, 39.9]),
            [CLEAR, OUTER, CLEAR]
        );
    }

    #[test]
    fn new_owner_keeps_the_previous_hysteresis_state() {
        assert_eq!(
            feed_all(Levels::new(ALL, 1.0, OUTER), &[39.5, 38.0]),
            [OUTER, INNER]
        );
        assert_eq!(
            feed_all(Levels::new(ALL, 1.0, INNER), &[39.5]),
            [INNER],
            "the outer limit was not exceeded"
        );
        assert_eq!(
            feed_all(Levels::new(ALL, 1.0, INNER), &[29.5, 28.0]),
            [INNER, CLEAR]
        );
        assert_eq!(feed_all(Levels::new(ALL, 1.0, CLEAR), &[29.5]), [CLEAR]);
        assert_eq!(feed_all(Levels::new(ALL, 1.0, OUTER), &[20.0]), [CLEAR]);
    }
}
