//! What the columns of a sheet of samples are.

use super::{SamplesFormat, units};
use crate::kinds::Wrong;
use crate::sheet::complaints::Complaints;
use crate::sheet::read::plain;
use csv::StringRecord;
use labkeeper_model::TagPath;

const TIME: &[&str] = &[
    "time",
    "timestamp",
    "time_stamp",
    "datetime",
    "date_time",
    "date/time",
    "zeit",
    "zeitstempel",
    "zeitpunkt",
    "datum/uhrzeit",
    "datum/zeit",
    "datum_uhrzeit",
    "datum_zeit",
    "date/heure",
    "horodatage",
    "fecha/hora",
    "data/ora",
];
const DATE: &[&str] = &["date", "datum"];
const CLOCK: &[&str] = &["time", "clock", "zeit", "uhrzeit"];

/// Where things stand in a row.
pub(super) struct Columns {
    pub(super) time: usize,
    /// Where the time of day stands if it is not with the date.
    pub(super) clock: Option<usize>,
    /// Whether the head of the time says that it is UTC.
    pub(super) is_utc: bool,
    pub(super) values: Values,
}

/// Where values stand.
pub(super) enum Values {
    /// A column for each tag.
    OfTags(Vec<(usize, TagPath)>),
    /// A row for each value.
    InRows { tag: usize, value: usize, unit: Option<usize>, quality: Option<usize>, sums: Vec<usize> },
}

/// A head without the unit behind it: `Time (UTC)`; and `Datum / Zeit` as others write it.
fn bare(head: &str) -> String {
    plain(units::without(head)).replace("_/_", "/")
}

fn is_called(head: &str, name: &str) -> bool {
    head.trim() == name.trim() || plain(head) == plain(name)
}

fn place(heads: &StringRecord, words: &[&str]) -> Option<usize> {
    heads.iter().position(|head| words.contains(&bare(head).as_str()))
}

/// Whether a row is that of the heads: it says where the time is, and of what.
pub(super) fn is_head(row: &StringRecord, format: &SamplesFormat) -> bool {
    let has_time = match format.time.as_slice() {
        [] => place(row, TIME).is_some() || place(row, DATE).is_some(),
        named => named.iter().all(|name| row.iter().any(|head| is_called(head, name))),
    };
    has_time && row.iter().filter(|cell| !cell.trim().is_empty()).count() > 1
}

impl Columns {
    /// Made of the heads; `None` if they do not say enough, which is then told.
    pub(super) fn of(number: usize, heads: &StringRecord, format: &SamplesFormat, complaints: &mut Complaints) -> Option<Self> {
        let named = |at: usize| format.time.get(at).and_then(|name| heads.iter().position(|head| is_called(head, name)));
        let (time, clock) = if format.time.is_empty() {
            let date = place(heads, DATE);
            (date.or_else(|| place(heads, TIME)), date.and_then(|_| place(heads, CLOCK)))
        } else {
            (named(0), named(1))
        };
        let Some(time) = time.filter(|_| format.time.len() < 2 || clock.is_some()) else {
            let wanted = if format.time.is_empty() { "time".to_owned() } else { format.time.join("\" and \"") };
            let what = format!("has no column \"{wanted}\" in its first rows");
            let remedy = "name the columns in one row, with commas, semicolons or tabs between them, or say which one has the time";
            complaints.error(number, "", Wrong::new(what, format!("{remedy}: {}", format.options.time)));
            return None;
        };
        let is_utc = heads.get(time).is_some_and(|head| ["utc", "gmt"].iter().any(|zone| head.to_lowercase().contains(zone)));
        let one = |word: &str| place(heads, &[word]);
        let values = match (one("tag"), one("value")) {
            (Some(tag), Some(value)) => {
                let sums = ["min", "max"].into_iter().filter_map(one).collect();
                Values::InRows { tag, value, unit: one("unit"), quality: one("quality"), sums }
            }
            _ => Values::OfTags(tags(number, heads, &[Some(time), clock], format, complaints)?),
        };
        Some(Self { time, clock, is_utc, values })
    }
}

impl Columns {
    /// Whether everything that is read of a row is in letters that all code pages have; units are compared, and may have others.
    pub(super) fn are_plain(&self, row: &StringRecord) -> bool {
        let is_plain = |at: &usize| row.get(*at).is_none_or(str::is_ascii);
        let values = match &self.values {
            Values::OfTags(tags) => tags.iter().all(|(at, _)| is_plain(at)),
            Values::InRows { tag, value, quality, .. } => [Some(*tag), Some(*value), *quality].iter().flatten().all(is_plain),
        };
        values && is_plain(&self.time) && self.clock.as_ref().is_none_or(is_plain)
    }
}

/// The columns whose heads are tags, or stand for some.
fn tags(
    number: usize,
    heads: &StringRecord,
    taken: &[Option<usize>],
    format: &SamplesFormat,
    complaints: &mut Complaints,
) -> Option<Vec<(usize, TagPath)>> {
    let others = || heads.iter().enumerate().filter(|(at, head)| !taken.contains(&Some(*at)) && !head.trim().is_empty());
    let names = || others().map(|(_, head)| format!("{:?}", head.trim())).collect::<Vec<_>>().join(", ");
    let mut found: Vec<(usize, TagPath)> = vec![];
    for (head, tag) in &format.columns {
        // Without its unit, too, where no other column is called so.
        let mut alike = others().filter(|(_, other)| is_called(units::without(other), head));
        let only = alike.next().filter(|_| alike.next().is_none());
        match others().find(|(_, other)| is_called(other, head)).or(only) {
            Some((at, _)) => found.push((at, tag.clone())),
            None => complaints.error(number, head, Wrong::new("is no column of this sheet", format!("it has {}", names()))),
        }
    }
    for (at, head) in others() {
        if found.iter().any(|(other, _)| *other == at) {
            continue;
        }
        match TagPath::parse(units::without(head)) {
            Ok(tag) => found.push((at, tag)),
            Err(_) => complaints.warning(number, head.trim(), Wrong::new("stands for no tag", "nothing of it is brought in")),
        }
    }
    if found.is_empty() {
        let what = format!("none of its columns says of which tag it is: {}", names());
        complaints.error(number, "", Wrong::new(what, format.options.tag));
    }
    found.sort_by_key(|(at, _)| *at);
    (!found.is_empty()).then_some(found)
}
