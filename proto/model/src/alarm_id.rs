//! Alarm ids. An id is a path that names the source of the alarm.
//!
//! ```text
//! segment/device/tag/alarm     an alarm that is configured on a tag
//! segment/device/comm-fault    the device does not respond
//! interlock/NAME/tripped       the interlock's requirement is not met
//! interlock/NAME/defeated      a user has bypassed the interlock for a limited time
//! system/KIND/SUBJECT          an alarm about the site itself: system/node-lost/lab-a
//! ```
//!
//! The id and the occurrence number together identify an alarm event. Both are the same on every
//! node.

use crate::name::NAME_LEN_MAX;
use crate::{Name, SystemAlarm, TagPath};
use std::borrow::Borrow;
use std::fmt;

/// A path of three or four names that identifies an alarm.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AlarmId(String);

impl AlarmId {
    /// Maximum length in bytes: four names and three slashes.
    pub const LEN_MAX: usize = 4 * NAME_LEN_MAX + 3;

    /// Returns the id of an alarm that is configured on a tag.
    pub fn for_tag(tag: &TagPath, alarm: &Name) -> Self {
        Self(format!("{tag}/{alarm}"))
    }

    /// Returns the id of the alarm for a device that does not respond.
    pub fn comm_fault(segment: &Name, device: &Name) -> Self {
        Self(format!("{segment}/{device}/comm-fault"))
    }

    /// Returns the id of a system alarm of any kind, even an undeclared one. For a declared kind,
    /// use [`SystemAlarm::id`].
    pub fn system(kind: &Name, subject: &Name) -> Self {
        Self::of_system(kind.as_str(), subject.as_str())
    }

    /// Both parts must be valid names.
    pub(crate) fn of_system(kind: &str, subject: &str) -> Self {
        Self(format!("system/{kind}/{subject}"))
    }

    /// Returns the id of the alarm for a notification route that cannot deliver.
    pub fn notify_failed(route: &Name) -> Self {
        SystemAlarm::NotifyFailed.id(route)
    }

    /// Returns the id that a route's test notification carries. No alarm has this id.
    pub fn notify_test(route: &Name) -> Self {
        Self(format!("system/notify-test/{route}"))
    }

    /// Returns the id of the alarm for a tripped interlock.
    pub fn interlock_tripped(interlock: &Name) -> Self {
        Self(format!("interlock/{interlock}/tripped"))
    }

    /// Returns the id of the alarm for a defeated interlock.
    pub fn interlock_defeated(interlock: &Name) -> Self {
        Self(format!("interlock/{interlock}/defeated"))
    }

    /// Parses a path of three or four names.
    pub fn parse(text: &str) -> Option<Self> {
        let parts: Vec<&str> = text.split('/').collect();
        let is_path =
            matches!(parts.len(), 3 | 4) && parts.iter().all(|part| Name::new(part).is_ok());
        is_path.then(|| Self(text.to_owned()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the first name of the path: a segment, `system` or `interlock`.
    pub fn area(&self) -> &str {
        self.0.split('/').next().unwrap_or_default()
    }

    /// Returns the kind, if this is a system alarm.
    pub fn system_kind(&self) -> Option<SystemAlarm> {
        SystemAlarm::parse(&self.0).map(|(kind, _)| kind)
    }

    /// Returns the tag and the alarm's name, if the alarm is configured on a tag.
    pub fn tag_and_name(&self) -> Option<(TagPath, &str)> {
        let (tag, name) = self.0.rsplit_once('/')?;
        Some((TagPath::parse(tag).ok()?, name))
    }
}

impl Borrow<str> for AlarmId {
    /// Ids compare like their text, so a range query on a map finds all alarms below a path.
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for AlarmId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_must_be_a_path_of_three_or_four_names() {
        for good in [
            "cryo/chiller-1/comm-fault",
            "cryo/chiller-1/temperature/high",
            "system/node-lost/lab-a",
        ] {
            assert_eq!(
                AlarmId::parse(good).map(|id| id.to_string()).as_deref(),
                Some(good)
            );
        }
        for bad in [
            "",
            "cryo",
            "cryo/chiller-1",
            "a/b/c/d/e",
            "a//c",
            "a/b/",
            "A b/c/d",
        ] {
            assert_eq!(AlarmId::parse(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn tag_and_name_are_recovered_from_the_id() {
        let tag = TagPath::parse("cryo/chiller-1/temperature").expect("a tag");
        let id = AlarmId::for_tag(&tag, &Name::new("high").expect("a name"));
        assert_eq!(id.tag_and_name(), Some((tag, "high")));
        assert_eq!(
            AlarmId::parse("system/node-lost/lab-a").and_then(|id| id.tag_and_name().map(|_| ())),
            None
        );
    }
}
