//! Formats alarms as text: table rows, and the details for `alarms show`.

use super::json::{AlarmJson, ListJson};
use crate::client::{Client, ClientArgs};
use crate::commands::tags::formats::TagFormats;
use crate::error::CliError;
use crate::output::terminal;
use crate::output::{JsonLayout, row};
use labkeeper_model::{ErrorCode, SystemAlarm, Value};
use labkeeper_proto::v1;

/// Arguments of `show`.
#[derive(Debug, clap::Args)]
pub(super) struct ShowArgs {
    /// Alarm as segment/device/tag/alarm, or a part of that such as flow/low
    alarm: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs `show`.
pub(super) async fn run(args: ShowArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let request = v1::ListAlarmsRequest {
        all: true,
        alarms: vec![super::name::resolve(&client, &args.alarm).await?],
        ..Default::default()
    };
    let list = ListJson::try_from(super::fetch(&client, request).await?)?;

    let missing = || {
        CliError::failed(
            ErrorCode::UnknownAlarm,
            format!("the site has no alarm {:?}", args.alarm),
        )
    };
    let alarm = list.alarms.first().ok_or_else(missing)?;

    let output = args.client.output();
    let why = read_errors(&client, &alarm.alarm).await;
    if output.json {
        return output.json(&AlarmDetailsJson { alarm, why }, JsonLayout::Document);
    }

    lines(alarm)
        .into_iter()
        .chain(why.iter().map(|why| format!("  read error: {why}")))
        .try_for_each(|line| output.line(line))
}

/// An alarm, with the reasons why its tag or device cannot be read. Its keys are stable.
#[derive(serde::Serialize)]
struct AlarmDetailsJson<'a> {
    #[serde(flatten)]
    alarm: &'a AlarmJson,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    why: Vec<String>,
}

/// Returns the current error texts of the alarm's tag or device, if its quality is not good.
async fn read_errors(client: &Client, alarm: &str) -> Vec<String> {
    let selector = match alarm.split('/').collect::<Vec<_>>()[..] {
        [segment, device, "comm-fault"] => format!("{segment}/{device}/*"),
        [segment, device, tag, _] => format!("{segment}/{device}/{tag}"),
        _ => return vec![],
    };

    // Show the alarm even if its tags cannot be fetched. A device may have no tags.
    crate::commands::tags::get::fetch(client, &[selector], false)
        .await
        .map(|readings| crate::output::reading::quality_reasons(&readings))
        .unwrap_or_default()
}

/// Shows each value with the digits of its tag.
pub(super) async fn apply_digits(client: &Client, alarms: &mut [AlarmJson]) {
    fn tag_of(alarm: &AlarmJson) -> &str {
        alarm.alarm.rsplit_once('/').unwrap_or_default().0
    }
    let with_number = alarms.iter().filter(|alarm| alarm.value.is_f64());
    let formats = TagFormats::fetch(client, with_number.map(tag_of).collect()).await;

    for alarm in alarms.iter_mut().filter(|alarm| alarm.value.is_f64()) {
        let number = alarm.value.as_f64().map(Value::F64);
        if let Some(text) = number.and_then(|number| formats.text(tag_of(alarm), &number)) {
            alarm.shown = format!("{text} {}", alarm.unit).trim_end().to_owned();
        }
    }
}

/// Returns the alarms as table rows, starting with the header.
pub(super) fn rows(alarms: &[AlarmJson]) -> Vec<Vec<String>> {
    let header = row(["ALARM", "STATE", "PRIORITY", "VALUE", "SINCE", "REMARK"]);
    std::iter::once(header)
        .chain(alarms.iter().map(cells))
        .collect()
}

pub(super) fn cells(alarm: &AlarmJson) -> Vec<String> {
    // The value of a communication fault is an error message. It goes into the last column, so that
    // it does not widen every row.
    let (value, remark) = match remark(alarm) {
        remark if !alarm.alarm.ends_with("/comm-fault") => (alarm.shown.clone(), remark),
        remark if remark.is_empty() => (String::new(), alarm.shown.clone()),
        remark => (String::new(), remark),
    };
    row([
        &event(alarm),
        &state(alarm),
        &alarm.priority,
        &value,
        &since(alarm),
        &remark,
    ])
}

/// A person wants to know how long the condition has lasted, which an acknowledgement does not change.
fn since(alarm: &AlarmJson) -> String {
    let shows_raised = terminal::is_terminal() && alarm.active;
    let raised = alarm.raised.as_ref().filter(|_| shows_raised);
    terminal::time(raised.or(alarm.since.as_ref()).map_or("-", String::as_str))
}

/// Returns the event name, which `alarms ack` takes.
fn event(alarm: &AlarmJson) -> String {
    format!("{}#{}", alarm.alarm, alarm.occurrence)
}

fn state(alarm: &AlarmJson) -> String {
    let chattering = if alarm.chattering { ", chattering" } else { "" };
    let words = format!("{}{chattering}", alarm.state.replace('_', " "));
    if terminal::is_terminal() {
        return words;
    }
    format!("{} {words}", alarm.letter)
}

/// Returns the most important additional information about the alarm.
fn remark(alarm: &AlarmJson) -> String {
    let bad = alarm
        .bad_quality
        .as_ref()
        .map(|cause| format!("stale: {cause}"));
    let shelf = alarm.shelf.as_ref().map(|shelf| {
        format!(
            "shelved by {} until {}: {}",
            shelf.by,
            terminal::time(&shelf.until),
            shelf.reason
        )
    });
    let out = alarm
        .out_of_service
        .as_ref()
        .map(|out| format!("out of service by {}: {}", out.by, out.reason));
    let requested = alarm.out_of_service_asked.as_ref().map(|out| {
        format!(
            "{} has requested to take it out of service: {}",
            out.by, out.reason
        )
    });
    let text = Some(alarm.text.clone()).filter(|text| !text.is_empty());
    let action = Some(alarm.action.clone()).filter(|action| !action.is_empty() && alarm.active);

    [bad, out, shelf, requested, text, action]
        .into_iter()
        .flatten()
        .next()
        .unwrap_or_default()
}

fn lines(alarm: &AlarmJson) -> Vec<String> {
    let since = alarm.since.as_ref().map_or_else(String::new, |since| {
        format!(" since {}", terminal::time(since))
    });
    let mut lines = vec![format!(
        "{}: {}{since}, {} priority",
        event(alarm),
        state(alarm),
        alarm.priority
    )];

    let mut add = |name: &str, text: &str| {
        if !text.is_empty() {
            lines.push(format!("  {name}: {text}"));
        }
    };
    add("value", &alarm.shown);
    add(
        "raised",
        &terminal::time(alarm.raised.as_deref().unwrap_or_default()),
    );
    add(
        "acknowledged by",
        alarm.acknowledged_by.as_deref().unwrap_or_default(),
    );
    add("remark", &remark(alarm));
    match SystemAlarm::parse(&alarm.alarm) {
        Some((kind, _)) if alarm.action.is_empty() => add("action", kind.remedy()),
        _ => add("action", &alarm.action),
    }
    add("consequence", &alarm.consequence);
    add(
        "respond within",
        &alarm
            .response_time_ms
            .map_or(String::new(), |ms| format!("{} s", ms / 1_000)),
    );
    add("see", &alarm.link);

    if alarm.latched {
        add("latched", "until it is reset");
    }
    if alarm.cycles_total + alarm.fleeting_total > 0 {
        add(
            "cycles",
            &format!(
                "{} in total, {} too brief to report",
                alarm.cycles_total, alarm.fleeting_total
            ),
        );
    }

    for comment in &alarm.comments {
        lines.push(format!(
            "  {} {} (#{}): {}",
            terminal::time(&comment.time),
            comment.by,
            comment.occurrence,
            comment.text
        ));
    }
    lines
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use labkeeper_model::Value;

    pub(in crate::commands::alarms) fn sample_alarm() -> v1::AlarmStatus {
        v1::AlarmStatus {
            alarm: "cryo/chiller-1/temperature/high".into(),
            state: "unacknowledged".into(),
            letter: "B".into(),
            priority: "high".into(),
            occurrence: 3,
            active: true,
            severity: 1,
            raised_unix_ns: Some(1_000_000_000),
            since_unix_ns: 2_000_000_000,
            value: Some((&Value::F64(30.5)).into()),
            unit: "degC".into(),
            action: "open the bypass".into(),
            comments: vec![v1::AlarmComment {
                time_unix_ns: 0,
                occurrence: 2,
                by: "ann".into(),
                text: "again".into(),
            }],
            ..v1::AlarmStatus::default()
        }
    }

    #[test]
    fn row_shows_the_event_name_and_the_operator_action() {
        let alarm = AlarmJson::try_from(sample_alarm()).expect("an alarm");
        let expected = [
            "cryo/chiller-1/temperature/high#3",
            "B unacknowledged",
            "high",
            "30.5 degC",
            "1970-01-01T00:00:02Z",
            "open the bypass",
        ];
        assert_eq!(cells(&alarm), expected);
        assert_eq!(
            lines(&alarm).last().map(String::as_str),
            Some("  1970-01-01T00:00:00Z ann (#2): again")
        );
    }

    #[test]
    fn alarm_without_state_change_has_no_since_time() {
        let alarm = AlarmJson::try_from(v1::AlarmStatus {
            since_unix_ns: 0,
            ..sample_alarm()
        })
        .expect("an alarm");
        assert_eq!(
            (cells(&alarm)[4].as_str(), alarm.since.clone()),
            ("-", None)
        );
        assert!(
            lines(&alarm)[0].ends_with("B unacknowledged, high priority"),
            "{:?}",
            lines(&alarm)
        );
    }

    #[test]
    fn alarm_json_keys_are_stable() {
        let json = serde_json::to_value(AlarmJson::try_from(sample_alarm()).expect("an alarm"))
            .expect("JSON");
        let keys: Vec<&str> = json
            .as_object()
            .expect("an object")
            .keys()
            .map(String::as_str)
            .collect();
        let expected = "acknowledged acknowledged_at acknowledged_by action active alarm bad_quality chattering comments consequence \
                        cycles_total fleeting_total latched letter link occurrence out_of_service out_of_service_asked priority raised \
                        response_time_ms severity shelf since state suppressed text unit value";
        let mut sorted = keys.clone();
        sorted.sort_unstable();
        assert_eq!(sorted, expected.split_whitespace().collect::<Vec<_>>());
        assert_eq!(
            (
                json["occurrence"].as_u64(),
                json["value"].as_f64(),
                json["shelf"].is_null()
            ),
            (Some(3), Some(30.5), true)
        );
    }
}
