//! The values, device by device, and the form that chooses among them.

use super::page::{Asked, Lab};
use super::text::Text;
use super::value::{self, Shown};
use labkeeper_proto::v1;

/// Values on one page: of some 40 bytes each they are 8 kB, and 20 kB if all of them are in doubt, which 40 kbit/s carry in four seconds.
pub(super) const VALUES_MAX: u32 = 200;

pub(super) fn section(lab: &Lab, asked: &Asked) -> String {
    let (values, next) = match &lab.values {
        Ok(answer) => (&answer.tags[..], answer.next_page_token.as_str()),
        Err(error) => return format!("{}<p class=\"doubt\">{}</p>\n", form(asked), Text(&error.message)),
    };
    let devices = values.chunk_by(|a, b| device_of(&a.tag) == device_of(&b.tag));
    let rows: String = devices.map(|device| group(device, lab)).collect();
    let table = if rows.is_empty() { "<p>No tag fits.</p>\n".to_owned() } else { format!("<table class=\"values\">\n{rows}</table>\n") };
    let link = |text: &str, after: &str| {
        let there = Asked { after: after.to_owned(), ..asked.clone() };
        format!("<p><a href=\"{}\">{text}</a></p>\n", there.link())
    };
    let first = if asked.after.is_empty() { String::new() } else { link("From the first on", "") };
    let more = if next.is_empty() { String::new() } else { link(&format!("The next, after {}", Text(next)), next) };
    format!("{}{first}{table}{more}", form(asked))
}

fn form(asked: &Asked) -> String {
    let selector = Text(&asked.selector);
    format!(
        "<h2>Values</h2>\n<form><label>Only <input name=\"selector\" value=\"{selector}\" placeholder=\"cryo/**\" \
         autocapitalize=\"none\" autocomplete=\"off\"></label> <button>Show</button></form>\n"
    )
}

/// "cryo/chiller-1" of "cryo/chiller-1/flow".
fn device_of(tag: &str) -> &str {
    tag.rsplit_once('/').map_or(tag, |(device, _)| device)
}

fn group(readings: &[v1::TagReading], lab: &Lab) -> String {
    let device = readings.first().map_or("", |reading| device_of(&reading.tag));
    let rows: String = readings.iter().map(|reading| row(&reading.tag[device.len()..], value::shown(reading, lab.now))).collect();
    // The first words only: as a rule all tags have the same, and the page is for thin lines.
    let why = readings.iter().find(|reading| !reading.why.is_empty());
    let why = why.map(|reading| format!("<tr class=\"doubt\"><td colspan=\"3\"><i>{}</i>\n", Text(&reading.why))).unwrap_or_default();
    format!("<tr><th colspan=\"3\">{}\n{why}{rows}", Text(device))
}

fn row(name: &str, Shown { value, unit, doubt }: Shown) -> String {
    let name = Text(name.trim_start_matches('/'));
    if doubt.is_empty() {
        format!("<tr><td>{name}<td>{value}<td>{unit}\n")
    } else {
        format!("<tr class=\"doubt\"><td>{name}<br><i>{doubt}</i><td>{value}<td>{unit}\n")
    }
}
