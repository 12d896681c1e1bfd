//! Renders the frame of the `/lite` page around its sections. Does no I/O.

use super::text::{HtmlEscaped, UrlEncoded, date_and_time, site_zone};
use super::{alarms, segments, values};
use labkeeper_api::error::ApiError;
use labkeeper_model::Timestamp;
use labkeeper_proto::v1;
use serde::Deserialize;

/// Seconds between automatic refreshes. The page is normally 10 kB, a seventh of the data that a 40
/// kbit/s link carries in that time. In the worst case it is half of that data.
const REFRESH_S: u32 = 15;

/// The query parameters of the page.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct LiteParams {
    pub(super) selector: String,
    pub(super) after: String,
    pub(super) alarms: String,
    pub(super) still: bool,
}

impl LiteParams {
    /// Returns the relative URL of the page with these parameters.
    pub(super) fn link(&self) -> String {
        let texts = [
            ("selector", &self.selector),
            ("after", &self.after),
            ("alarms", &self.alarms),
        ];
        let texts = texts
            .into_iter()
            .filter(|(_, text)| !text.is_empty())
            .map(|(name, text)| format!("{name}={}", UrlEncoded(text)));
        let parts: Vec<String> = texts
            .chain(self.still.then(|| "still=true".to_owned()))
            .collect();
        format!("lite?{}", parts.join("&amp;"))
    }
}

/// The data that the page shows.
#[derive(Debug)]
pub(super) struct PageData {
    /// Why the node is not ready. If set, its alarms and owners may be out of date.
    pub(super) not_ready_reason: Option<String>,
    pub(super) cluster: v1::GetClusterStatusResponse,
    /// The alarms that need attention, most urgent first.
    pub(super) alarms: Vec<v1::AlarmStatus>,
    /// The readings of the tags that those alarms belong to.
    pub(super) alarm_readings: Vec<v1::TagReading>,
    /// The requested values, or the error that prevented reading them.
    pub(super) values: Result<v1::GetTagsResponse, ApiError>,
    pub(super) now: Timestamp,
}

impl PageData {
    pub(super) fn html(&self, params: &LiteParams) -> String {
        let v1::GetClusterStatusResponse {
            site_name,
            answered_by,
            leader,
            ..
        } = &self.cluster;

        let name = if site_name.is_empty() {
            "Labkeeper"
        } else {
            site_name
        };
        let leader_html = if leader.is_empty() {
            "<b class=\"doubt\">No leader</b>".to_owned()
        } else {
            format!("Leader: {}", HtmlEscaped(leader))
        };
        let warning = self.not_ready_reason.as_ref().map(|reason| {
            format!(
                "<p class=\"doubt\"><b>Alarms and segment owners may be out of date:</b> {}.</p>\n",
                HtmlEscaped(reason)
            )
        });

        format!(
            "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
             <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n<meta name=\"color-scheme\" content=\"light dark\">\n\
             {refresh}<title>{name}</title>\n<link rel=\"icon\" href=\"favicon.svg\">\n<link rel=\"stylesheet\" href=\"lite.css\">\n</head>\n<body>\n\
             <h1>{name}</h1>\n<p>{leader_html}; served by {answered_by}. {timestamp_html}</p>\n{warning}{alarms}{segments}{values}\
             <p><a href=\"./\">The full web UI</a>, with trends and controls, needs JavaScript.</p>\n</body>\n</html>\n",
            refresh = if params.still {
                String::new()
            } else {
                format!("<meta http-equiv=\"refresh\" content=\"{REFRESH_S}\">\n")
            },
            name = HtmlEscaped(name),
            answered_by = HtmlEscaped(answered_by),
            timestamp_html = self.timestamp_html(params),
            warning = warning.unwrap_or_default(),
            alarms = alarms::section(self, params),
            segments = segments::section(self),
            values = values::section(self, params),
        )
    }

    /// Renders the page's timestamp and the link that toggles auto-refresh.
    fn timestamp_html(&self, params: &LiteParams) -> String {
        let [day, time_of_day, zone] = date_and_time(self.now, &site_zone(&self.cluster.timezone));
        let toggle_link = LiteParams {
            still: !params.still,
            ..params.clone()
        }
        .link();
        let refresh_html = if params.still {
            format!(
                "Auto-refresh is off: <a href=\"{toggle_link}\">refresh</a> every {REFRESH_S} s."
            )
        } else {
            format!("Refreshed every {REFRESH_S} s: <a href=\"{toggle_link}\">pause</a>.")
        };

        format!("As of <b>{time_of_day}</b> {zone}, {day}. {refresh_html}")
    }
}

#[cfg(test)]
#[path = "page_tests.rs"]
mod tests;
