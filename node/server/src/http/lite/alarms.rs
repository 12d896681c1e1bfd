//! Renders the alarms that need attention, most urgent first, each with its recommended action.

use super::page::{LiteParams, PageData};
use super::text::{HtmlEscaped, format_time, humanize, site_zone};
use super::value;
use labkeeper_model::Timestamp;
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
/// head too warm" at "cryostat-1".
fn title_and_location(path: &str) -> (String, &str) {
    let parts: Vec<&str> = path.split('/').collect();
    match parts[..] {
        [_, device, tag, alarm] => (humanize(&format!("{tag} {alarm}")), device),
        ["system", kind, node] => (humanize(kind), node),
        ["interlock", tag, name] => (humanize(&format!("interlock {name}")), tag),
        [_, device, "comm-fault"] => ("Not responding".to_owned(), device),
        [_, device, kind] => (humanize(kind), device),
        _ => (path.to_owned(), ""),
    }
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
    let (title, location) = title_and_location(&alarm.alarm);
    let reading = tag_of(alarm).and_then(|tag| {
        data.alarm_readings
            .iter()
            .find(|reading| reading.tag == tag)
    });
    let name = alarm.alarm.rsplit('/').next().unwrap_or_default();
    let title = reading.and_then(value::title).map_or(title, |tag| {
        format!("{tag} {}", humanize(name).to_lowercase())
    });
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
    let instruction = if alarm.action.is_empty() {
        &alarm.text
    } else {
        &alarm.action
    };
    let instruction = if instruction.is_empty() {
        String::new()
    } else {
        format!("<br><b>{}</b>", HtmlEscaped(instruction))
    };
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
                "Cold head too warm",
                "cryostat-1",
            ),
            ("system/node-lost/lab-a", "Node lost", "lab-a"),
            ("cryo/chiller-1/comm-fault", "Not responding", "chiller-1"),
            ("odd", "odd", ""),
        ] {
            assert_eq!(title_and_location(path), (title.to_owned(), location));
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
