//! Formats the rows of a run as CSV. An array is one cell with its elements in brackets, and a
//! missing value is an empty cell.

use super::table::{Column, Table, cells, element_bytes};
use crate::csv::write_row;
use csv::Writer;
use labkeeper_model::Value;
use labkeeper_model::csv_escape::escape_cell;
use std::time::{Duration, UNIX_EPOCH};

/// A column that has one of the run's parameters in every row. Unlike a comment line, it needs no
/// option in the program that reads the file.
#[derive(Clone, Debug)]
pub struct ParameterColumn {
    title: String,
    cell: String,
}

impl ParameterColumn {
    pub fn new(name: &str, value: &Value, unit: &str) -> Self {
        let cell = match value {
            Value::Text(text) => escape_cell(text),
            Value::F64(number) => format!("{number:?}"),
            other => other.to_string(),
        };
        Self {
            title: title(&format!("parameter.{name}"), unit),
            cell,
        }
    }
}

fn title(name: &str, unit: &str) -> String {
    if unit.is_empty() {
        escape_cell(name)
    } else {
        escape_cell(&format!("{name} [{unit}]"))
    }
}

/// Returns the line with the names and units of the columns, such as `voltage [V]`.
pub fn header(table: &Table, parameters: &[ParameterColumn]) -> Vec<u8> {
    let columns = table.columns().iter();
    let titles: Vec<String> = columns
        .map(|column| title(&column.name, &column.unit))
        .chain(parameters.iter().map(|parameter| parameter.title.clone()))
        .collect();

    let mut lines = Writer::from_writer(vec![]);
    if !titles.is_empty() {
        write_row(&mut lines, titles);
    }
    lines.into_inner().unwrap_or_default()
}

/// Returns one line for each row. A run without columns gets one line with its parameters.
pub fn rows(table: &Table, parameters: &[ParameterColumn]) -> Vec<u8> {
    let has_only_parameters = table.columns().is_empty() && !parameters.is_empty();
    let row_count = if has_only_parameters { 1 } else { table.rows() };

    let mut columns: Vec<_> = table
        .columns()
        .iter()
        .map(|column| (column, cells(column)))
        .collect();
    let mut lines = Writer::from_writer(vec![]);
    for _ in 0..row_count {
        let row = columns.iter_mut().map(|(column, cells)| {
            cells
                .next()
                .flatten()
                .map(|cell| format_cell(column, cell))
                .unwrap_or_default()
        });
        let constants = parameters.iter().map(|parameter| parameter.cell.clone());
        write_row(&mut lines, row.chain(constants));
    }

    lines.into_inner().unwrap_or_default()
}

/// Formats one value of a valid column.
pub fn format_cell(column: &Column, cell: &[u8]) -> String {
    if column.element == "text" {
        return escape_cell(&String::from_utf8_lossy(cell));
    }
    if !column.array {
        return format_element(&column.element, cell);
    }

    let size = element_bytes(&column.element).unwrap_or(1);
    let mut items: Vec<String> = cell
        .chunks(size)
        .map(|bytes| format_element(&column.element, bytes))
        .collect();
    for length in column.inner_shape.iter().rev() {
        items = items
            .chunks(*length as usize)
            .map(|inner| format!("[{}]", inner.join(",")))
            .collect();
    }

    format!("[{}]", items.join(","))
}

fn format_element(element: &str, bytes: &[u8]) -> String {
    let mut wide = [0; 8];
    wide[..bytes.len()].copy_from_slice(bytes);
    let unused_bits = 64 - 8 * bytes.len();
    let signed = (i64::from_le_bytes(wide) << unused_bits) >> unused_bits;

    match element {
        "f64" => format!("{:?}", f64::from_le_bytes(wide)),
        "f32" => format!(
            "{:?}",
            f32::from_le_bytes([wide[0], wide[1], wide[2], wide[3]])
        ),
        "bool" => (signed != 0).to_string(),
        "time" => match u64::try_from(signed) {
            Ok(unix_ns) => {
                humantime::format_rfc3339_nanos(UNIX_EPOCH + Duration::from_nanos(unix_ns))
                    .to_string()
            }
            // The formatter has no dates before 1970.
            Err(_) => signed.to_string(),
        },
        _ if element.starts_with('u') => u64::from_le_bytes(wide).to_string(),
        _ => signed.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_stay_texts_and_arrays_keep_their_shape() {
        let note = Column {
            name: "=note".into(),
            element: "text".into(),
            lengths: vec![4, -1],
            data: b"=1,2".to_vec(),
            ..Column::default()
        };
        let image = Column {
            name: "image".into(),
            unit: "V".into(),
            element: "i8".into(),
            array: true,
            inner_shape: vec![2],
            lengths: vec![4, 0],
            data: vec![1, 2, 3, 0xff],
        };
        let table = Table::new(vec![note, image]).expect("a table");
        let text =
            String::from_utf8([header(&table, &[]), rows(&table, &[])].concat()).expect("text");
        assert_eq!(
            text,
            "'=note,image [V]\n\"'=1,2\",\"[[1,2],[3,-1]]\"\n,[]\n"
        );
    }

    #[test]
    fn parameters_follow_the_columns_in_every_row() {
        let count = Column {
            name: "count".into(),
            element: "u8".into(),
            lengths: vec![1, 1],
            data: vec![7, 8],
            ..Column::default()
        };
        let parameters = [
            ParameterColumn::new("sample", &Value::Text("=A7".into()), ""),
            ParameterColumn::new("top", &Value::F64(450.0), "K"),
        ];
        let text = |columns| {
            let table = Table::new(columns).expect("a table");
            let lines = [header(&table, &parameters), rows(&table, &parameters)];
            String::from_utf8(lines.concat()).expect("text")
        };

        assert_eq!(
            text(vec![count]),
            "count,parameter.sample,parameter.top [K]\n7,'=A7,450.0\n8,'=A7,450.0\n"
        );
        assert_eq!(
            text(vec![]),
            "parameter.sample,parameter.top [K]\n'=A7,450.0\n"
        );
    }
}
