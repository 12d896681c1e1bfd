//! The JSON form of alarms. Its keys are stable.

use crate::error::CliError;
use crate::output::reading::bad_response;
use crate::output::value;
use labkeeper_model::{Timestamp, Value};
use labkeeper_proto::convert::value_opt;
use labkeeper_proto::v1;
use serde::Serialize;

/// The output of `alarms ls`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct ListJson {
    pub(super) log_index: u64,
    pub(super) alarms: Vec<AlarmJson>,
    pub(super) floods: Vec<FloodJson>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct AlarmJson {
    pub(super) alarm: String,
    pub(super) occurrence: u64,
    pub(super) state: String,
    pub(super) letter: String,
    pub(super) priority: String,
    pub(super) active: bool,
    pub(super) acknowledged: bool,
    pub(super) acknowledged_by: Option<String>,
    pub(super) acknowledged_at: Option<String>,
    pub(super) latched: bool,
    pub(super) severity: u32,
    pub(super) raised: Option<String>,
    /// The time of the last state change, or `None` if the state has never changed.
    pub(super) since: Option<String>,
    pub(super) value: serde_json::Value,
    /// The value formatted for display, with its unit.
    #[serde(skip)]
    pub(super) shown: String,
    pub(super) unit: String,
    pub(super) bad_quality: Option<String>,
    pub(super) text: String,
    pub(super) suppressed: bool,
    pub(super) shelf: Option<ShelfJson>,
    pub(super) out_of_service: Option<OutOfServiceJson>,
    pub(super) out_of_service_asked: Option<OutOfServiceJson>,
    pub(super) chattering: bool,
    pub(super) cycles_total: u64,
    pub(super) fleeting_total: u64,
    pub(super) comments: Vec<CommentJson>,
    pub(super) action: String,
    pub(super) consequence: String,
    pub(super) response_time_ms: Option<u64>,
    pub(super) link: String,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct ShelfJson {
    pub(super) until: String,
    pub(super) one_shot: bool,
    pub(super) by: String,
    pub(super) reason: String,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct OutOfServiceJson {
    pub(super) since: String,
    pub(super) by: String,
    pub(super) reason: String,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct CommentJson {
    pub(super) time: String,
    pub(super) occurrence: u64,
    pub(super) by: String,
    pub(super) text: String,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct FloodJson {
    pub(super) area: String,
    pub(super) began: String,
    pub(super) ended: Option<String>,
    pub(super) first_out: String,
    pub(super) alarms: u64,
}

impl FloodJson {
    /// Describes the flood in one line.
    pub(super) fn describe(&self) -> String {
        format!(
            "flood in {} since {}: {} alarms, first {}",
            self.area, self.began, self.alarms, self.first_out
        )
    }
}

/// Formats a timestamp from the protocol.
pub(super) fn time(unix_ns: i64) -> String {
    value::time(Timestamp(unix_ns))
}

impl TryFrom<v1::AlarmStatus> for AlarmJson {
    type Error = CliError;
    fn try_from(wire: v1::AlarmStatus) -> Result<Self, CliError> {
        let reading = value_opt(wire.value).map_err(|error| bad_response(&error))?;
        let shown = match &reading {
            None => String::new(),
            // A text, such as "over range", has no unit.
            Some(text @ Value::Text(_)) => text.to_string(),
            Some(other) => format!("{} {}", value::to_text(Some(other)), wire.unit),
        };
        let shown = value::label_or(&wire.label, &shown);

        let non_empty = |text: String| (!text.is_empty()).then_some(text);
        let out_of_service = |out_of_service: v1::AlarmOutOfService| OutOfServiceJson {
            since: time(out_of_service.since_unix_ns),
            by: out_of_service.by,
            reason: out_of_service.reason,
        };
        let comment = |wire_comment: v1::AlarmComment| CommentJson {
            time: time(wire_comment.time_unix_ns),
            occurrence: wire_comment.occurrence,
            by: wire_comment.by,
            text: wire_comment.text,
        };

        Ok(Self {
            alarm: wire.alarm,
            occurrence: wire.occurrence,
            state: wire.state,
            letter: wire.letter,
            priority: wire.priority,
            active: wire.active,
            acknowledged: wire.acknowledged,
            acknowledged_by: non_empty(wire.acknowledged_by),
            acknowledged_at: wire.acknowledged_unix_ns.map(time),
            latched: wire.latched,
            severity: wire.severity,
            raised: wire.raised_unix_ns.map(time),
            since: (wire.since_unix_ns != 0).then(|| time(wire.since_unix_ns)),
            value: value::to_json(reading.as_ref()),
            shown: shown.trim_end().to_owned(),
            unit: wire.unit,
            bad_quality: non_empty(wire.bad_quality),
            text: wire.text,
            suppressed: wire.suppressed,
            shelf: wire.shelf.map(|shelf| ShelfJson {
                until: time(shelf.until_unix_ns),
                one_shot: shelf.one_shot,
                by: shelf.by,
                reason: shelf.reason,
            }),
            out_of_service: wire.out_of_service.map(out_of_service),
            out_of_service_asked: wire.out_of_service_asked.map(out_of_service),
            chattering: wire.chattering,
            cycles_total: wire.cycles_total,
            fleeting_total: wire.fleeting_total,
            comments: wire.comments.into_iter().map(comment).collect(),
            action: wire.action,
            consequence: wire.consequence,
            response_time_ms: wire.response_time_ms,
            link: wire.link,
        })
    }
}

impl From<v1::FloodStatus> for FloodJson {
    fn from(wire: v1::FloodStatus) -> Self {
        let began = time(wire.began_unix_ns);
        let ended = wire.ended_unix_ns.map(time);
        Self {
            area: wire.area,
            began,
            ended,
            first_out: wire.first_out,
            alarms: wire.alarms,
        }
    }
}

impl TryFrom<v1::ListAlarmsResponse> for ListJson {
    type Error = CliError;
    fn try_from(wire: v1::ListAlarmsResponse) -> Result<Self, CliError> {
        Ok(Self {
            log_index: wire.log_index,
            alarms: wire
                .alarms
                .into_iter()
                .map(AlarmJson::try_from)
                .collect::<Result<_, _>>()?,
            floods: wire.floods.into_iter().map(Into::into).collect(),
        })
    }
}
