//! Classifies tags, values and commands by the safe values of the site configuration. It reads no
//! other state.

use crate::TagCommand;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{TagPath, Value};

pub(crate) fn is_safe_value(site: &SiteSpec, tag: &TagPath, value: &Value) -> bool {
    site.tag(tag)
        .is_some_and(|(_, spec)| spec.accept(value).is_ok_and(|value| spec.is_safe(&value)))
}

/// Returns whether a command is for its tag's safe value, or is a safe action.
pub(crate) fn sets_safe_value(site: &SiteSpec, record: &TagCommand) -> bool {
    site.tag(&record.tag)
        .zip(record.accepted.as_ref())
        .is_some_and(|((_, spec), value)| spec.is_safe(value))
}

/// Returns whether a tag has a safe value, and is not an action.
pub(crate) fn has_safe_setpoint(site: &SiteSpec, tag: &TagPath) -> bool {
    site.tag(tag)
        .is_some_and(|(_, spec)| spec.safe.is_some() && spec.action.is_none())
}

pub(crate) fn is_safe_action(site: &SiteSpec, tag: &TagPath) -> bool {
    site.tag(tag)
        .is_some_and(|(_, spec)| spec.safe_action_value().is_some())
}
