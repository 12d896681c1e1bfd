//! Tests the formats of a message.

use super::*;
use labkeeper_model::site::{RouteSpec, Template};
use labkeeper_model::{AlarmId, Timestamp};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::time::Duration;

pub(in crate::notify) fn message() -> Message {
    message_of("cryo/chiller..1/temperature/high", Priority::High)
}

fn with_template(template: &str) -> RouteSpec {
    RouteSpec {
        template: Some(template.to_owned()),
        ..RouteSpec::default()
    }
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
        is_refused: false,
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
    let lane = |alarm: &str, priority| message_of(alarm, priority).urgency();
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
        serde_json::from_slice::<serde_json::Value>(
            &message().body(&RouteSpec::default()).expect("a body")
        )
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
        urgency: message_of("a/b/c/d", Priority::Critical).urgency,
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
        serde_json::from_slice(&message.body(&RouteSpec::default()).expect("a body"))
            .expect("JSON");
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
    let body = |template: &str| {
        String::from_utf8(message().body(&with_template(template)).expect("a body")).expect("text")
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
        let body = serde_json::from_slice::<serde_json::Value>(&message.body(&with_template(template)).expect("a body")).expect("JSON");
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

    /// The receiver of a form gets exactly the template's fields, whatever the alarm's text is.
    #[test]
    fn alarm_text_cannot_add_a_field_to_a_form(text in "(?s).{0,20}|[&=+% a-z0-9]{0,12}") {
        let route = RouteSpec { form: true, ..with_template(r#"{"Body": "{text}", "To": "+49 30", "n": 1}"#) };
        let body = Message { text: text.clone(), ..message() }.body(&route).expect("a body");

        let decoded = |part: &str| percent_encoding::percent_decode_str(&part.replace('+', " ")).decode_utf8().expect("UTF-8").into_owned();
        let body = String::from_utf8(body).expect("text");
        let fields: Vec<Vec<String>> = body.split('&').map(|field| field.split('=').map(decoded).collect()).collect();
        prop_assert_eq!(fields, [["Body", text.as_str()], ["To", "+49 30"], ["n", "1"]]);
    }

    /// With numbers for the priorities, an accepted template renders valid JSON, and an accepted
    /// form can be encoded.
    #[test]
    fn accepted_template_with_a_bare_priority_renders(
        text in r#"\{("[ab]":(\{priority\}|"\{priority\}"|\[\{priority\}\]|\{\}|1|\{text\}){1,2},?){1,3}\}"#,
        number in prop_oneof![Just("4"), Just("-0.5"), Just("high"), Just("4,5")],
        form in any::<bool>(),
    ) {
        let route = RouteSpec { form, priorities: [("high".into(), number.into())].into(), ..with_template(&text) };
        if Template::of_route(&route).is_ok() {
            let body = message().body(&route).expect("a body");
            prop_assert!(form || serde_json::from_slice::<serde_json::Value>(&body).is_ok());
            prop_assert!(!form || !text.contains('['));
        }
    }
}

#[test]
fn priority_and_state_are_mapped() {
    let states = [
        ("active", "trigger"),
        ("acknowledged", "acknowledge"),
        ("cleared", "resolve"),
    ];
    let route = RouteSpec {
        priorities: [("high".into(), "4".into())].into(),
        states: states.map(|(key, text)| (key.into(), text.into())).into(),
        ..with_template(r#"[{priority}, "{state}"]"#)
    };

    for (transition, action) in [
        ("RAISED", "trigger"),
        ("REALARM", "trigger"),
        ("ACK", "acknowledge"),
        ("CLEARED-LATCHED", "resolve"),
    ] {
        let message = Message {
            transition: transition.into(),
            ..message()
        };
        assert_eq!(
            message.body(&route),
            Ok(format!(r#"[4, "{action}"]"#).into_bytes())
        );
    }
}
