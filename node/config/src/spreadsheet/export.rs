//! Exports tags or alarms as CSV. Each cell holds the value of its key in the site file, and is
//! empty if the key would be omitted.

use super::CsvKind;
use super::cell::encode;
use super::column::Column;
use crate::site::write;
use labkeeper_model::TagPath;
use labkeeper_model::csv_escape::escape_cell;
use labkeeper_model::site::SiteSpec;
use toml_edit::{Item, TableLike};

/// Exports a site's tags or alarms as CSV, with commas, quotes where needed and decimal points.
///
/// Output with non-ASCII characters starts with a byte order mark, because Excel would otherwise
/// assume a different encoding.
pub fn export(site: &SiteSpec, kind: CsvKind) -> String {
    let mut writer = csv::Writer::from_writer(vec![]);
    let mut write = |row: &[String]| {
        writer
            .write_record(row)
            .expect("in-memory writes succeed, and all rows have the same length")
    };

    write(
        &kind
            .headers()
            .into_iter()
            .map(str::to_owned)
            .collect::<Vec<_>>(),
    );

    for (device_name, device) in &site.devices {
        for (name, tag) in &device.tags {
            let path = TagPath::new(&device.segment, device_name, name).to_string();
            match kind {
                CsvKind::Tags => {
                    write(&[vec![path], cells(kind.columns(), &write::tag_table(tag))].concat())
                }
                CsvKind::Alarms => {
                    for alarm in &tag.alarms {
                        let leading = vec![
                            path.clone(),
                            alarm.name.to_string(),
                            String::new(),
                            escape_cell(&tag.unit),
                        ];
                        write(
                            &[leading, cells(kind.columns(), &write::alarm_table(alarm))].concat(),
                        );
                    }
                }
            }
        }
    }

    let bytes = writer.into_inner().expect("in-memory writes succeed");
    let text = String::from_utf8(bytes).expect("every cell is UTF-8");
    if text.is_ascii() {
        text
    } else {
        format!("\u{feff}{text}")
    }
}

/// Returns one cell per column, with the values from `table`.
pub(super) fn cells(columns: &[Column], table: &dyn TableLike) -> Vec<String> {
    columns
        .iter()
        .map(|column| cell(column, table).unwrap_or_default())
        .collect()
}

fn cell(column: &Column, table: &dyn TableLike) -> Option<String> {
    let (first, rest) = column.path.split_first()?;
    let mut item = table.get(first)?;
    for key in rest {
        item = item.as_table_like()?.get(key)?;
    }
    Item::as_value(item).map(|value| encode(column.kind, value))
}
