//! The content of a notification, in every format. It is identical for every attempt and on
//! every node. A message about several notifications takes its top-level fields from the most
//! urgent one.

mod body;
mod mail_text;

use jiff::Timestamp as Time;
use labkeeper_machine::notifications::{
    ACK_TRANSITION, CLEARED_PREFIX, PendingNotification, TEST_TRANSITION,
};
use labkeeper_model::site::{Guidance, Priority};
use labkeeper_model::{Name, alarm_title};
use serde::Serialize;
use sha2::{Digest as _, Sha256};

/// The maximum length in bytes of the text about several alarms. Chat services accept at least
/// 2,000 characters.
const SUMMARY_LEN_MAX: usize = 1_500;

/// A notification as JSON. The keys are a stable interface, and absent values are `null`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Message {
    /// The idempotency key. It is unique to this message and the same for every attempt.
    pub(super) key: String,
    site: String,
    route: String,
    alarm: String,
    title: String,
    occurrence: u64,
    transition: String,
    state: String,
    priority: &'static str,
    segment: Option<String>,
    text: String,
    at: String,
    guidance: Option<GuidanceJson>,
    /// The number of alarms, if there is more than one.
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<usize>,
    /// The individual notifications, most urgent first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    alarms: Vec<Message>,
    #[serde(skip)]
    urgency: Urgency,
}

/// The order in which messages should arrive. The most urgent one is the smallest.
///
/// At a slow webhook, only messages of the same urgency wait for each other. A flood of alarms thus
/// delays neither a more urgent alarm nor the trip that follows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Urgency {
    /// Whether it reports an end or an acknowledgement, which asks nobody to act.
    is_follow_up: bool,
    priority: Priority,
    /// False for the alarms of interlocks, so that they come first.
    is_ordinary: bool,
}

impl Urgency {
    pub(super) fn of(pending: &PendingNotification) -> Self {
        Self {
            is_follow_up: pending.transition.starts_with(CLEARED_PREFIX)
                || pending.transition == ACK_TRANSITION,
            priority: pending.priority,
            is_ordinary: pending.alarm.area() != "interlock",
        }
    }
}

/// The alarm's guidance for operators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct GuidanceJson {
    action: String,
    consequence: String,
    response_time_s: Option<u64>,
    link: String,
}

impl Message {
    pub(super) fn new(
        site: &str,
        pending: &PendingNotification,
        tag_title: &str,
        guidance: Option<&Guidance>,
    ) -> Self {
        let to_json = |guidance: &Guidance| GuidanceJson {
            action: guidance.action.clone(),
            consequence: guidance.consequence.clone(),
            response_time_s: guidance.response_time.map(|time| time.as_secs()),
            link: guidance.link.clone(),
        };
        let remedy = pending.alarm.system_kind().map(|kind| Guidance {
            action: kind.remedy().to_owned(),
            ..Guidance::default()
        });
        let guidance = guidance.or(remedy.as_ref());

        let urgency = Urgency::of(pending);
        Self {
            key: pending.key(),
            site: site.to_owned(),
            route: pending.route.to_string(),
            alarm: pending.alarm.to_string(),
            title: alarm_title(pending.alarm.as_str(), tag_title),
            occurrence: pending.occurrence,
            transition: pending.transition.clone(),
            state: pending.state.clone(),
            priority: pending.priority.as_str(),
            segment: pending.segment.as_ref().map(Name::to_string),
            text: pending.text.to_string(),
            // Any 64-bit nanosecond timestamp lies between the years 1677 and 2262, which jiff can
            // represent.
            at: Time::from_nanosecond(i128::from(pending.at.0))
                .unwrap_or_default()
                .to_string(),
            // A cleared or acknowledged alarm needs no action.
            guidance: guidance.filter(|_| !urgency.is_follow_up).map(to_json),
            count: None,
            alarms: vec![],
            urgency,
        }
    }

    pub(super) const fn urgency(&self) -> Urgency {
        self.urgency
    }

    /// Combines notifications into one message. Returns `None` if there are none.
    pub(super) fn combine(mut all: Vec<Self>) -> Option<Self> {
        all.sort_by(|a, b| {
            (a.is_cleared(), a.urgency.priority, &a.at, &a.key).cmp(&(
                b.is_cleared(),
                b.urgency.priority,
                &b.at,
                &b.key,
            ))
        });

        let first = all.first()?.clone();
        if all.len() == 1 {
            return Some(first);
        }

        // Nodes of different builds must compute the same key, which the standard library's hasher
        // does not guarantee.
        let digest = Sha256::digest(
            all.iter()
                .map(|message| message.key.as_str())
                .collect::<Vec<_>>()
                .join("\n"),
        );
        let hash = digest
            .iter()
            .take(8)
            .fold(0_u64, |hash, byte| (hash << 8) | u64::from(*byte));
        // A different set of notifications needs a different key. Otherwise a receiver that drops
        // duplicates would miss some.
        let key = format!("{}+{}-{hash:016x}", first.key, all.len() - 1);

        let mut text = format!("{}:", describe_counts(&all));
        let mut length = text.len();
        let mut listed = 0;
        for message in &all {
            length += message.text.len() + 1;
            if length <= SUMMARY_LEN_MAX {
                text = format!("{text}\n{}", message.text);
                listed += 1;
            }
        }
        if listed < all.len() {
            text = format!("{text}\nand {} more", all.len() - listed);
        }

        Some(Self {
            key,
            text,
            count: Some(all.len()),
            alarms: all,
            ..first
        })
    }

    /// Returns whether this is a test notification.
    pub(super) fn is_test(&self) -> bool {
        self.transition == TEST_TRANSITION
    }

    /// Returns whether this reports that an alarm has cleared.
    fn is_cleared(&self) -> bool {
        self.transition.starts_with(CLEARED_PREFIX)
    }

    /// Returns the subject line. The most urgent information comes first, because users scan a list
    /// of subjects.
    pub(super) fn subject(&self) -> String {
        let alarm = if self.is_cleared() {
            format!("over: {}", self.alarm)
        } else if self.transition == ACK_TRANSITION {
            format!("acknowledged: {}", self.alarm)
        } else {
            format!("{} {}", self.priority.to_uppercase(), self.alarm)
        };

        let summary = match self.count {
            _ if self.transition == TEST_TRANSITION => "test".to_owned(),
            Some(_) => format!("{}, first {alarm}", describe_counts(&self.alarms)),
            None => alarm,
        };
        format!("[{}] {summary}", self.site)
    }
}

/// Describes how many alarms are active and how many have cleared.
fn describe_counts(all: &[Message]) -> String {
    let cleared = all.iter().filter(|message| message.is_cleared()).count();
    let alarms = |count: usize| {
        if count == 1 {
            "1 alarm".to_owned()
        } else {
            format!("{count} alarms")
        }
    };

    match (all.len() - cleared, cleared) {
        (active, 0) => alarms(active),
        (0, cleared) => format!("{} over", alarms(cleared)),
        (active, cleared) => format!("{} and {cleared} over", alarms(active)),
    }
}

#[cfg(test)]
pub(super) mod tests;
