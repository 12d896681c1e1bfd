//! Renders the tag values, grouped by device, and the filter form.

use super::page::{LiteParams, PageData};
use super::text::HtmlEscaped;
use super::value::{self, FormattedReading};
use labkeeper_proto::v1;

/// Maximum values per page. At about 40 bytes each they take 8 kB. If all have quality notes they
/// take 20 kB, which is four seconds at 40 kbit/s.
pub(super) const VALUES_MAX: u32 = 200;

pub(super) fn section(data: &PageData, params: &LiteParams) -> String {
    let (values, next_token) = match &data.values {
        Ok(response) => (&response.tags[..], response.next_page_token.as_str()),
        Err(error) => {
            return format!(
                "{}<p class=\"doubt\">{}</p>\n",
                form(params),
                HtmlEscaped(&error.message)
            );
        }
    };

    let devices = values.chunk_by(|a, b| device_of(&a.tag) == device_of(&b.tag));
    let rows: String = devices.map(|device| group(device, data)).collect();
    let table = if rows.is_empty() {
        "<p>No tag matches.</p>\n".to_owned()
    } else {
        format!("<table class=\"values\">\n{rows}</table>\n")
    };

    let link = |text: &str, after: &str| {
        let target = LiteParams {
            after: after.to_owned(),
            ..params.clone()
        };
        format!("<p><a href=\"{}\">{text}</a></p>\n", target.link())
    };
    let first_link = if params.after.is_empty() {
        String::new()
    } else {
        link("First page", "")
    };
    let next_link = if next_token.is_empty() {
        String::new()
    } else {
        link(
            &format!("Next page, after {}", HtmlEscaped(next_token)),
            next_token,
        )
    };

    format!("{}{first_link}{table}{next_link}", form(params))
}

fn form(params: &LiteParams) -> String {
    let selector = HtmlEscaped(&params.selector);
    format!(
        "<h2>Values</h2>\n<form><label>Only <input name=\"selector\" value=\"{selector}\" placeholder=\"cryo/**\" \
         autocapitalize=\"none\" autocomplete=\"off\"></label> <button>Show</button></form>\n"
    )
}

/// Returns "cryo/chiller-1" for "cryo/chiller-1/flow".
fn device_of(tag: &str) -> &str {
    tag.rsplit_once('/').map_or(tag, |(device, _)| device)
}

fn group(readings: &[v1::TagReading], data: &PageData) -> String {
    let device = readings
        .first()
        .map_or("", |reading| device_of(&reading.tag));
    let tag_row = |reading: &v1::TagReading| {
        let name = value::title(reading)
            .unwrap_or_else(|| reading.tag[device.len()..].trim_start_matches('/'));
        row(name, value::format_reading(reading, data.now))
    };
    let rows: String = readings.iter().map(tag_row).collect();

    // Show only the first error text. Usually all tags of a device have the same one, and the page
    // is meant for slow links.
    let failed = readings.iter().find(|reading| !reading.why.is_empty());
    let error_row = failed
        .map(|reading| {
            format!(
                "<tr class=\"doubt\"><td colspan=\"3\"><i>{}</i>\n",
                HtmlEscaped(&reading.why)
            )
        })
        .unwrap_or_default();

    format!(
        "<tr><th colspan=\"3\">{}\n{error_row}{rows}",
        HtmlEscaped(device)
    )
}

fn row(
    name: &str,
    FormattedReading {
        value,
        unit,
        quality_note,
    }: FormattedReading,
) -> String {
    let name = HtmlEscaped(name);
    if quality_note.is_empty() {
        format!("<tr><td>{name}<td>{value}<td>{unit}\n")
    } else {
        format!("<tr class=\"doubt\"><td>{name}<br><i>{quality_note}</i><td>{value}<td>{unit}\n")
    }
}
