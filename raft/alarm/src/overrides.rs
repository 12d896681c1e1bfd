//! The overrides that keep an alarm from being announced. Each is stored separately, and the
//! strongest active one is shown.

use labkeeper_model::Timestamp;
use std::time::Duration;

/// The time within which a second operator must approve, if taking an alarm out of service needs
/// two operators. It is long enough for the second operator to walk over.
pub const SECOND_PERSON_WITHIN: Duration = Duration::from_secs(15 * 60);

/// The overrides of one alarm.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overrides {
    /// An operator has taken the alarm out of service, without a time limit.
    pub out_of_service: Option<OutOfService>,
    /// The alarm's suppression rule is true.
    pub rule: bool,
    /// The alarm's segment is being taken over. An unreachable device raises no alarm until this
    /// time.
    pub takeover_until: Option<Timestamp>,
    /// An operator has shelved the alarm for a limited time.
    pub shelf: Option<Shelf>,
    /// An operator has requested to take the alarm out of service, and a second one must approve.
    pub out_of_service_request: Option<OutOfService>,
}

impl Overrides {
    /// Returns whether any override is active.
    pub const fn any(&self) -> bool {
        self.out_of_service.is_some() || self.is_suppressed() || self.shelf.is_some()
    }

    /// Returns whether the alarm is suppressed by design.
    pub const fn is_suppressed(&self) -> bool {
        self.rule || self.takeover_until.is_some()
    }
}

/// The shelving of an alarm for a limited time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shelf {
    /// The latest time at which the shelving ends.
    pub until: Timestamp,
    /// Whether the shelving ends as soon as the condition ends.
    pub one_shot: bool,
    /// The operator who shelved the alarm.
    pub by: String,
    pub reason: String,
}

/// Records who took an alarm out of service, when and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutOfService {
    pub since: Timestamp,
    /// The operator.
    pub by: String,
    pub reason: String,
}
