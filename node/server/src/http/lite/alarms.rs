//! Renders the alarms that need attention, most urgent first, each with its recommended action.

use super::page::{LiteParams, PageData};
use super::text::{HtmlEscaped, format_time, site_zone};
use super::value;
use labkeeper_model::{SystemAlarm, Timestamp, alarm_title};
use labkeeper_proto::v1;

/// Maximum alarms shown unless all are requested. At about 300 bytes each they take 15 kB, roughly
/// as much as the values in the worst case.
const ALARMS_MAX: usize = 50;

/// Keeps the alarms that are not normal, shelved, suppressed or out of service.
pub(super) fn needing_attention(mut alarms: Vec<v1::AlarmStatus>) -> Vec<v1::AlarmStatus> {
    alarms.retain(|alarm| {
        !matches!(
            alarm.state.as_str(),
            "normal" | "shelved" | "suppressed" | "out_of_service"
        )
    });
    alarms
}

/// Returns the alarms that are shown on the page.
pub(super) fn shown<'a>(
    alarms: &'a [v1::AlarmStatus],
    params: &LiteParams,
) -> &'a [v1::AlarmStatus] {
    if params.alarms == "all" {
        alarms
    } else {
        &alarms[..alarms.len().min(ALARMS_MAX)]
    }
}

/// Returns the tag that an alarm belongs to, or `None` for an alarm of a device, a node or an
/// interlock.
pub(super) fn tag_of(alarm: &v1::AlarmStatus) -> Option<&str> {
    let (tag, _) = alarm.alarm.rsplit_once('/')?;
    (tag.matches('/').count() == 2).then_some(tag)
}

/// Derives a title and a location from an alarm id: `cryo/cryostat-1/cold_head/too_warm` is "Cold
/// head is too warm" at "cryostat-1".
fn title_and_location<'a>(path: &'a str, tag_title: &str) -> (String, &'a str) {
    let parts: Vec<&str> = path.split('/').collect();
    let location = match parts[..] {
        ["system", _, subject] | [_, subject, ..] => subject,
        _ => "",
    };

    (alarm_title(path, tag_title), location)
}

/// Returns a priority's number, as used throughout the product, and its name.
fn priority(name: &str) -> (&'static str, &str) {
    let number = match name {
        "critical" => "1",
        "high" => "2",
        "medium" => "3",
        "low" => "4",
        _ => "5",
    };
    (number, name)
}

pub(super) fn section(data: &PageData, params: &LiteParams) -> String {
    let shown = shown(&data.alarms, params);
    let list: String = shown.iter().map(|alarm| item(alarm, data)).collect();
    let hidden_count = data.alarms.len() - shown.len();

    let more_link = if hidden_count == 0 {
        String::new()
    } else {
        let all = LiteParams {
            alarms: "all".to_owned(),
            ..params.clone()
        };
        format!(
            "<p><a href=\"{}\">{hidden_count} more alarms</a></p>\n",
            all.link()
        )
    };

    let empty_text = match (&data.not_ready_reason, shown.is_empty()) {
        (_, false) => "",
        (None, _) => "<p>No alarms need attention.</p>\n",
        (Some(_), _) => "<p class=\"doubt\">Not known.</p>\n",
    };
    format!("<h2>Alarms</h2>\n{empty_text}{list}{more_link}")
}

fn item(alarm: &v1::AlarmStatus, data: &PageData) -> String {
    let (number, priority_name) = priority(&alarm.priority);
    let reading = tag_of(alarm).and_then(|tag| {
        data.alarm_readings
            .iter()
            .find(|reading| reading.tag == tag)
    });
    let tag_title = reading.and_then(value::title).unwrap_or_default();
    let (title, location) = title_and_location(&alarm.alarm, tag_title);

    let value = reading.map(|reading| {
        let value::FormattedReading {
            value,
            unit,
            quality_note,
        } = value::format_reading(reading, data.now);
        if quality_note.is_empty() {
            format!(" Now <b>{value}</b> {unit}.")
        } else {
            format!(" <i>{value} {unit} ({quality_note}).</i>")
        }
    });

    let action = match SystemAlarm::parse(&alarm.alarm) {
        Some((kind, _)) if alarm.action.is_empty() => kind.remedy(),
        _ => alarm.action.as_str(),
    };
    let mut instruction = String::new();
    for line in [alarm.text.as_str(), action] {
        if !line.is_empty() {
            // Backticks mark commands for a terminal.
            let line = line.replace('`', "\"");
            instruction.push_str(&format!("<br><b>{}</b>", HtmlEscaped(&line)));
        }
    }

    format!(
        "<p class=\"alarm p{number}\"><b class=\"mark\">{number}</b> {}: <b>{}</b> {}<br>{}.{}{instruction}</p>\n",
        HtmlEscaped(priority_name),
        HtmlEscaped(&title),
        HtmlEscaped(location),
        state(alarm, data),
        value.unwrap_or_default(),
    )
}

/// Describes whether the alarm is active, when it was raised, and who acknowledged it.
fn state(alarm: &v1::AlarmStatus, data: &PageData) -> String {
    let raised = format_time(
        Timestamp(alarm.raised_unix_ns.unwrap_or(alarm.since_unix_ns)),
        data.now,
        &site_zone(&data.cluster.timezone),
    );

    let activity = if alarm.active {
        format!("Since {raised}")
    } else {
        format!("Cleared, raised {raised}")
    };
    let acknowledgement = match (alarm.acknowledged, alarm.acknowledged_by.as_str()) {
        (false, _) => "not acknowledged".to_owned(),
        (true, "") => "acknowledged".to_owned(),
        (true, by) => format!("acknowledged by {}", HtmlEscaped(by)),
    };
    let latched = if alarm.latched { ", needs reset" } else { "" };

    format!("{activity}, {acknowledgement}{latched}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarm_id_yields_title_and_location() {
        for (path, title, location) in [
            (
                "cryo/cryostat-1/cold_head/too_warm",
                "Cold head is too warm",
                "cryostat-1",
            ),
            (
                "system/node-lost/lab-a",
                "The node does not respond",
                "lab-a",
            ),
            ("cryo/chiller-1/comm-fault", "Not responding", "chiller-1"),
            ("odd", "odd", ""),
        ] {
            assert_eq!(title_and_location(path, ""), (title.to_owned(), location));
        }
    }

    #[test]
    fn shelved_suppressed_and_out_of_service_alarms_are_hidden() {
        let alarm = |state: &str| v1::AlarmStatus {
            state: state.into(),
            ..Default::default()
        };
        let shown_alarms = needing_attention(
            [
                "unacknowledged",
                "shelved",
                "latched",
                "suppressed",
                "out_of_service",
                "normal",
            ]
            .map(alarm)
            .to_vec(),
        );
        assert_eq!(
            shown_alarms
                .iter()
                .map(|alarm| alarm.state.as_str())
                .collect::<Vec<_>>(),
            ["unacknowledged", "latched"]
        );
    }
}
