//! Renders notifications as JSON and as mail. The output is identical for every attempt and on
//! every node. A message about several notifications takes its top-level fields from the most
//! urgent one.

use jiff::Timestamp as Time;
use labkeeper_machine::notifications::{CLEARED_PREFIX, PendingNotification, TEST_TRANSITION};
use labkeeper_model::site::{Guidance, Priority, Template};
use labkeeper_model::{Name, alarm_title};
use serde::Serialize;
use sha2::{Digest as _, Sha256};

/// The maximum length in bytes of the text about several alarms. Chat services accept at least
/// 2,000 characters.
const SUMMARY_LEN_MAX: usize = 1_500;
/// The maximum number of alarms that a mail lists. That many alarms are more than users read, and
/// take at most 50 KB.
const LISTED_MAX: usize = 100;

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
    urgency: Priority,
    #[serde(skip)]
    is_interlock: bool,
}

/// The messages that wait for each other at a slow webhook. A flood of alarms must delay neither a
/// more urgent alarm nor the trip that follows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lane {
    priority: Priority,
    is_interlock: bool,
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

        let is_cleared = pending.transition.starts_with(CLEARED_PREFIX);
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
            // A cleared alarm needs no action.
            guidance: guidance.filter(|_| !is_cleared).map(to_json),
            count: None,
            alarms: vec![],
            urgency: pending.priority,
            is_interlock: pending.alarm.area() == "interlock",
        }
    }

    pub(super) const fn lane(&self) -> Lane {
        Lane {
            priority: self.urgency,
            is_interlock: self.is_interlock,
        }
    }

    /// Combines notifications into one message. Returns `None` if there are none.
    pub(super) fn combine(mut all: Vec<Self>) -> Option<Self> {
        all.sort_by(|a, b| {
            (a.is_cleared(), a.urgency, &a.at, &a.key).cmp(&(
                b.is_cleared(),
                b.urgency,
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

    /// Renders the body of a webhook request, with the route's template if it has one.
    ///
    /// # Errors
    /// Fails if the template is invalid, which the validation of the site prevents.
    pub(super) fn json(&self, template: Option<&str>) -> Result<Vec<u8>, String> {
        match template {
            Some(template) => Ok(Template::parse(template)?
                .render(|name| self.placeholder_value(name))
                .into_bytes()),
            // Serializing strings and numbers under string keys cannot fail.
            None => Ok(serde_json::to_vec(self).unwrap_or_default()),
        }
    }

    /// Returns the value of a template placeholder, or an empty string if it has none.
    fn placeholder_value(&self, name: &str) -> String {
        let guidance = |field: fn(&GuidanceJson) -> &String| {
            self.guidance
                .as_ref()
                .map(field)
                .cloned()
                .unwrap_or_default()
        };

        match name {
            "key" => self.key.clone(),
            "site" => self.site.clone(),
            "route" => self.route.clone(),
            "alarm" => self.alarm.clone(),
            "occurrence" => self.occurrence.to_string(),
            "transition" => self.transition.clone(),
            "state" => self.state.clone(),
            "priority" => self.priority.to_owned(),
            "segment" => self.segment.clone().unwrap_or_default(),
            "text" => self.text.clone(),
            "subject" => self.subject(),
            "at" => self.at.clone(),
            "count" => self.count.unwrap_or(1).to_string(),
            "action" => guidance(|guidance| &guidance.action),
            "link" => guidance(|guidance| &guidance.link),
            _ => String::new(),
        }
    }

    /// Returns the subject line. The most urgent information comes first, because users scan a list
    /// of subjects.
    pub(super) fn subject(&self) -> String {
        let alarm = if self.is_cleared() {
            format!("over: {}", self.alarm)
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

    /// Returns the body of a mail.
    pub(super) fn mail_body(&self) -> String {
        let mut lines = if self.alarms.is_empty() {
            self.single_alarm_lines()
        } else {
            self.alarm_list_lines()
        };

        lines.extend([
            String::new(),
            format!(
                "A message with the same key is the same message: {}",
                self.key
            ),
            String::new(),
        ]);
        lines.join("\r\n")
    }

    fn single_alarm_lines(&self) -> Vec<String> {
        let mut lines = vec![self.text.clone(), String::new()];
        if self.transition != TEST_TRANSITION {
            lines.push(format!("Alarm: {}", self.title));
            lines.push(format!(
                "{}, occurrence {}: {}, {}",
                self.alarm, self.occurrence, self.transition, self.state
            ));
        }

        lines.push(format!(
            "at {}, priority {}, site {}, route {}",
            self.at, self.priority, self.site, self.route
        ));

        if let Some(guidance) = &self.guidance {
            let parts = [
                ("What to do", &guidance.action),
                ("Otherwise", &guidance.consequence),
                ("See", &guidance.link),
            ];
            lines.extend(
                parts
                    .into_iter()
                    .filter(|(_, text)| !text.is_empty())
                    .map(|(label, text)| format!("{label}: {text}")),
            );
            lines.extend(
                guidance
                    .response_time_s
                    .map(|seconds| format!("Within: {seconds} s")),
            );
        }

        lines
    }

    /// Lists several alarms, one per line.
    fn alarm_list_lines(&self) -> Vec<String> {
        let mut lines = vec![
            format!(
                "{}, site {}, route {}:",
                describe_counts(&self.alarms),
                self.site,
                self.route
            ),
            String::new(),
        ];

        lines.extend(self.alarms.iter().take(LISTED_MAX).map(|message| {
            format!(
                "{} {} {}, {}",
                message.at, message.priority, message.transition, message.text
            )
        }));

        if self.alarms.len() > LISTED_MAX {
            lines.push(format!(
                "and {} more: labkeeper alarms",
                self.alarms.len() - LISTED_MAX
            ));
        }
        lines
    }

    /// Derives a mail's `Message-ID` from the key. `domain` is the sender's domain. Dots are
    /// escaped, because an id must not contain two dots in a row.
    pub(super) fn mail_id(&self, domain: &str) -> String {
        format!("<{}@{domain}>", self.key.replace('.', "=2E"))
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
pub(super) mod tests {
    use super::*;
    use labkeeper_model::{AlarmId, Timestamp};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use std::time::Duration;

    pub(in crate::notify) fn message() -> Message {
        message_of("cryo/chiller..1/temperature/high", Priority::High)
    }

    fn message_of(alarm: &str, priority: Priority) -> Message {
        let pending = PendingNotification {
            number: 7,
            route: Name::new("ops").expect("a name"),
            alarm: AlarmId::parse(alarm).expect("an alarm"),
            occurrence: 3,
            transition: "RAISED".into(),
            state: "unacknowledged".into(),
            priority,
            segment: Some(Name::new("cryo").expect("a name")),
            text: "cryo/chiller..1/temperature/high: 30.5 degC".into(),
            log_index: 99,
            at: Timestamp(1_772_366_400_123_000_000),
            attempts: 4,
            next: Timestamp(0),
            error: "no answer".into(),
            posted: false,
            mailed: false,
            open_attempt: None,
        };
        let guidance = Guidance {
            action: "Open the bypass.".into(),
            consequence: String::new(),
            response_time: Some(Duration::from_secs(600)),
            link: String::new(),
        };
        Message::new("Lab", &pending, "", Some(&guidance))
    }

    #[test]
    fn trip_and_more_urgent_alarm_do_not_share_the_lane_of_a_flood() {
        let lane = |alarm: &str, priority| message_of(alarm, priority).lane();
        let flood = lane("cryo/bank/t1/hot", Priority::High);

        assert_eq!(lane("cryo/bank/t2/hot", Priority::High), flood);
        assert_ne!(lane("cryo/bank/t2/hot", Priority::Critical), flood);
        assert_ne!(lane("interlock/door/tripped", Priority::High), flood);
    }

    #[test]
    fn json_keys_are_stable() {
        let expected = serde_json::json!({
            "key": "cryo/chiller..1/temperature/high#3#RAISED#ops#99", "site": "Lab", "route": "ops",
            "alarm": "cryo/chiller..1/temperature/high", "occurrence": 3, "transition": "RAISED", "state": "unacknowledged",
            "priority": "high", "segment": "cryo", "text": "cryo/chiller..1/temperature/high: 30.5 degC", "at": "2026-03-01T12:00:00.123Z",
            "title": "Temperature is high",
            "guidance": { "action": "Open the bypass.", "consequence": "", "response_time_s": 600, "link": "" }
        });
        assert_eq!(
            serde_json::from_slice::<serde_json::Value>(&message().json(None).expect("a body"))
                .expect("JSON"),
            expected
        );
    }

    #[test]
    fn mail_includes_subject_id_and_guidance() {
        let message = message();
        assert_eq!(
            message.subject(),
            "[Lab] HIGH cryo/chiller..1/temperature/high"
        );
        assert_eq!(
            message.mail_id("lab.org"),
            "<cryo/chiller=2E=2E1/temperature/high#3#RAISED#ops#99@lab.org>"
        );
        let text = message.mail_body();
        assert!(
            text.starts_with("cryo/chiller..1/temperature/high: 30.5 degC\r\n\r\n"),
            "{text}"
        );
        assert!(
            text.contains("\r\nWhat to do: Open the bypass.\r\nWithin: 600 s\r\n")
                && !text.contains("Otherwise"),
            "{text}"
        );
        assert!(
            text.contains(&message.key) && text.lines().all(|line| line.len() < 998),
            "{text}"
        );
    }

    fn combined_message(count: usize) -> Message {
        let numbered = |n: usize| Message {
            key: format!("{n:03}"),
            alarm: format!("cryo/bank-{n:03}/comm-fault"),
            ..message()
        };
        let mut all: Vec<_> = (0..count).map(numbered).collect();
        all[count - 1] = Message {
            priority: "critical",
            urgency: Priority::Critical,
            ..numbered(count - 1)
        };
        Message::combine(all).expect("a message")
    }

    /// The expected hash is the start of `printf '002\n000\n001' | sha256sum`.
    #[test]
    fn key_of_a_batch_is_the_same_in_every_build() {
        assert_eq!(combined_message(3).key, "002+2-652800522f913ace");
    }

    #[test]
    fn several_alarms_are_combined_into_one_message() {
        let message = combined_message(30);
        assert_eq!(
            message.subject(),
            "[Lab] 30 alarms, first CRITICAL cryo/bank-029/comm-fault"
        );
        assert!(
            message.key.starts_with("029+29-")
                && message.key != combined_message(31).key
                && message.key == combined_message(30).key,
            "{}",
            message.key
        );
        assert_eq!(
            message
                .mail_body()
                .lines()
                .filter(|line| line.contains("high RAISED, "))
                .count(),
            29
        );
        let json: serde_json::Value =
            serde_json::from_slice(&message.json(None).expect("a body")).expect("JSON");
        assert_eq!(
            (&json["count"], &json["priority"], &json["alarms"][1]["key"]),
            (&30.into(), &"critical".into(), &"000".into())
        );
        assert!(
            combined_message(300).text.len() < 1_550
                && combined_message(300).text.ends_with(" more")
                && combined_message(300)
                    .mail_body()
                    .contains("\r\nand 200 more: labkeeper alarms")
        );
        assert_eq!(
            Message::combine(vec![super::tests::message()]),
            Some(super::tests::message())
        );
        assert_eq!(Message::combine(vec![]), None);
    }

    #[test]
    fn subject_marks_cleared_alarms() {
        let cleared = Message {
            transition: "CLEARED".into(),
            ..message()
        };
        assert_eq!(
            cleared.subject(),
            "[Lab] over: cryo/chiller..1/temperature/high"
        );
        let both = Message::combine(vec![cleared, message()]).expect("a message");
        assert_eq!(
            both.subject(),
            "[Lab] 1 alarm and 1 over, first HIGH cryo/chiller..1/temperature/high"
        );
    }

    #[test]
    fn template_placeholders_are_filled_from_the_alarm() {
        let body = |template| {
            String::from_utf8(message().json(Some(template)).expect("a body")).expect("text")
        };
        assert_eq!(
            body(r#"{"text": "{priority}: {action}"}"#),
            r#"{"text": "high: Open the bypass."}"#
        );
        let every = Template::PLACEHOLDERS
            .map(|name| format!("\"{name}\": \"{{{name}}}\""))
            .join(", ");
        let every: serde_json::Value =
            serde_json::from_str(&body(&format!("{{{every}}}"))).expect("JSON");
        let empty: Vec<_> = Template::PLACEHOLDERS
            .into_iter()
            .filter(|name| every[name] == "")
            .collect();
        assert_eq!(empty, ["link"], "all other placeholders have a value");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        /// For any alarm text, the receiver gets exactly that text, in the structure that the
        /// template defines.
        #[test]
        fn alarm_text_cannot_change_the_json_structure(text in any::<String>(), route in "[\"\\\\{}a-z:,\n]{0,12}") {
            let message = Message { text: text.clone(), route: route.clone(), ..message() };
            let template = r#" {"msgtype": "text", "at": ["{route}", 1.5], "text": {"content": "a {text}\n{B}"}} "#;
            let body = serde_json::from_slice::<serde_json::Value>(&message.json(Some(template)).expect("a body")).expect("JSON");
            let expected = serde_json::json!({ "msgtype": "text", "at": [route, 1.5], "text": { "content": format!("a {text}\n{{B}}") } });
            prop_assert_eq!(body, expected);
        }

        /// An accepted template is valid JSON, and valid JSON is accepted unless it has an unknown
        /// placeholder.
        #[test]
        fn template_parser_accepts_exactly_valid_json(text in r#"[\[\]{}":,a0-9.\-+eE \\n]{0,12}|\{("[a\\nu0]{0,4}"(:|,| )[0-9.e\-]{0,5},?){1,2}\}|\[([0-9.eE+\-]{0,6},?){0,3}\]"#) {
            let is_json = serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok();
            match Template::parse(&text) {
                Ok(template) => prop_assert!(is_json || text.contains("\\u"), "{:?}", template),
                Err(reason) => prop_assert!(!is_json || reason.contains("unknown placeholder"), "{}", reason),
            }
        }
    }
}
