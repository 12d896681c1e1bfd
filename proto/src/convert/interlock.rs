//! Converts the configuration of groups, conditions and interlocks.

use super::alarm::priority;
use super::site::millis;
use super::{ConvertError, name, tag_path};
use crate::v1;
use labkeeper_model::Name;
use labkeeper_model::site::{ConditionSpec, InterlockSpec, InterlockStage};
use std::time::Duration;

pub(super) fn group_to_wire(devices: &[Name]) -> v1::Group {
    v1::Group {
        devices: devices.iter().map(ToString::to_string).collect(),
    }
}

pub(super) fn names(field: &str, texts: &[String]) -> Result<Vec<Name>, ConvertError> {
    texts.iter().map(|text| name(field, text)).collect()
}

impl From<&ConditionSpec> for v1::Condition {
    fn from(condition: &ConditionSpec) -> Self {
        let ConditionSpec { description, expr } = condition;
        Self {
            description: description.clone(),
            expr: expr.clone(),
        }
    }
}

impl TryFrom<v1::Condition> for ConditionSpec {
    type Error = ConvertError;
    fn try_from(condition: v1::Condition) -> Result<Self, ConvertError> {
        Ok(Self {
            description: condition.description,
            expr: condition.expr,
        })
    }
}

impl From<&InterlockSpec> for v1::Interlock {
    fn from(interlock: &InterlockSpec) -> Self {
        let InterlockSpec {
            description,
            stage,
            require,
            tags,
            max_age,
            delay,
            priority,
        } = interlock;
        Self {
            description: description.clone(),
            stage: stage.as_str().to_owned(),
            require: require.clone(),
            tags: tags.iter().map(ToString::to_string).collect(),
            max_age_ms: millis(*max_age),
            delay_ms: millis(*delay),
            priority: priority.as_str().to_owned(),
        }
    }
}

impl TryFrom<v1::Interlock> for InterlockSpec {
    type Error = ConvertError;
    fn try_from(interlock: v1::Interlock) -> Result<Self, ConvertError> {
        let stage = InterlockStage::ALL
            .iter()
            .find(|(_, keyword)| *keyword == interlock.stage)
            .map(|(stage, _)| *stage);

        let unknown = || {
            ConvertError::new(
                "stage",
                format!(
                    "{:?} is not one of permit, interlock, protect",
                    interlock.stage
                ),
            )
        };

        Ok(Self {
            stage: stage.ok_or_else(unknown)?,
            description: interlock.description,
            require: interlock.require,
            tags: interlock
                .tags
                .iter()
                .map(|tag| tag_path("tags", tag))
                .collect::<Result<_, _>>()?,
            max_age: Duration::from_millis(interlock.max_age_ms),
            delay: Duration::from_millis(interlock.delay_ms),
            priority: priority("priority", &interlock.priority)?,
        })
    }
}
