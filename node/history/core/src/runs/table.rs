//! Consecutive rows of a run, stored by column. Validates the rows that a client sends, and joins
//! the rows of several files.

pub use labkeeper_proto::v1::RunColumn as Column;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The most rows of an append, a file or a page. A table of a few scalar columns then has a few
/// megabytes.
pub const ROWS_MAX: usize = 65_536;
/// The most columns of a run. A multiplexer has a few hundred channels.
const COLUMNS_MAX: usize = 2_000;
/// The most values of an append, including those of the columns that it omits. Their lengths alone
/// take 32 MiB.
const CELLS_MAX: usize = 8 << 20;
/// The longest name or unit of a column. A tag's path fits.
const NAME_BYTES_MAX: usize = 255;
/// The most dimensions of an array. A series of colour images has four.
const DIMENSIONS_MAX: usize = 8;
/// The length of a row that has no value.
pub const ABSENT: i32 = -1;

/// Returns the size of an element type in bytes, or `None` if the type is unknown.
pub fn element_bytes(element: &str) -> Option<usize> {
    match element {
        "u8" | "i8" | "bool" | "text" => Some(1),
        "u16" | "i16" => Some(2),
        "u32" | "i32" | "f32" => Some(4),
        "u64" | "i64" | "f64" | "time" => Some(8),
        _ => None,
    }
}

/// Returns the bytes of each row of a valid column, or `None` for a row without a value.
pub fn cells(column: &Column) -> impl Iterator<Item = Option<&[u8]>> {
    let size = element_bytes(&column.element).unwrap_or(1);
    let mut rest = column.data.as_slice();
    column.lengths.iter().map(move |length| {
        let (cell, after) = rest.split_at_checked(usize::try_from(*length).ok()? * size)?;
        rest = after;
        Some(cell)
    })
}

/// Valid columns of equal length.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    columns: Vec<Column>,
}

impl Table {
    /// Validates columns.
    ///
    /// # Errors
    /// Describes the first problem, and names its column.
    pub fn new(columns: Vec<Column>) -> Result<Self, String> {
        let table = Self { columns };
        check_size(table.columns.len(), table.rows())?;

        let mut names = BTreeSet::new();
        for column in &table.columns {
            if column.name.is_empty()
                || column.name.len() > NAME_BYTES_MAX
                || column.unit.len() > NAME_BYTES_MAX
            {
                return Err(format!(
                    "a column needs a name, and its name and unit can have at most {NAME_BYTES_MAX} bytes each"
                ));
            }
            if !names.insert(&column.name) {
                return Err(format!("two columns are named {:?}", column.name));
            }
            check_column(column, table.rows())
                .map_err(|problem| format!("the column {:?} {problem}", column.name))?;
        }

        Ok(table)
    }

    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    pub fn into_columns(self) -> Vec<Column> {
        self.columns
    }

    pub fn rows(&self) -> usize {
        self.columns
            .first()
            .map_or(0, |column| column.lengths.len())
    }

    /// Returns the size in memory.
    pub fn bytes(&self) -> usize {
        self.columns
            .iter()
            .map(|column| column.data.len() + size_of_val(column.lengths.as_slice()))
            .sum()
    }

    /// Returns the columns for which `is_wanted` is true, without rows.
    pub fn header(&self, is_wanted: impl Fn(&Column) -> bool) -> Self {
        Self {
            columns: self
                .columns
                .iter()
                .filter(|column| is_wanted(column))
                .map(without_rows)
                .collect(),
        }
    }

    /// Returns the `rows` of `next`, with the columns of both tables.
    ///
    /// # Errors
    /// Fails if a column changes its unit, its type or its shape, or if the result is too large.
    pub fn followed_by(&self, next: &Self, rows: Range<usize>) -> Result<Self, String> {
        let mut joined = self.header(|_| true);
        let places: BTreeMap<&str, usize> = self
            .columns
            .iter()
            .enumerate()
            .map(|(place, column)| (column.name.as_str(), place))
            .collect();

        for new in &next.columns {
            let Some(place) = places.get(new.name.as_str()) else {
                joined.columns.push(without_rows(new));
                continue;
            };

            let known = &mut joined.columns[*place];
            if known.unit != new.unit || !is_compatible(known, new) {
                return Err(format!(
                    "the column {:?} holds {}, but the new rows have {}",
                    new.name,
                    describe(known),
                    describe(new)
                ));
            }
            if new.element == "f64" {
                known.element.clone_from(&new.element);
            }
        }

        check_size(joined.columns.len(), rows.len())?;
        joined.extend(next, rows);
        Ok(joined)
    }

    /// Appends the `rows` of `other` to this table's columns. A column that `other` lacks gets no
    /// values.
    pub fn extend(&mut self, other: &Self, rows: Range<usize>) {
        let sources: BTreeMap<&str, &Column> = other
            .columns
            .iter()
            .map(|column| (column.name.as_str(), column))
            .collect();

        for column in &mut self.columns {
            let total = column.lengths.len() + rows.len();
            if let Some(source) = sources
                .get(column.name.as_str())
                .filter(|source| is_compatible(column, source))
            {
                copy_rows(source, rows.clone(), column);
            }
            column.lengths.resize(total, ABSENT);
        }
    }
}

fn check_size(columns: usize, rows: usize) -> Result<(), String> {
    if columns > COLUMNS_MAX {
        return Err(format!(
            "a run can have {COLUMNS_MAX} columns, not {columns}; record an array instead"
        ));
    }
    if rows > ROWS_MAX || rows * columns > CELLS_MAX {
        return Err(format!(
            "{rows} rows of {columns} columns exceed {ROWS_MAX} rows or {CELLS_MAX} values; send fewer rows at a time"
        ));
    }
    Ok(())
}

fn check_column(column: &Column, rows: usize) -> Result<(), String> {
    let size = element_bytes(&column.element).ok_or("has an unknown element type")?;
    let is_text = column.element == "text";
    if column.lengths.len() != rows {
        return Err(format!(
            "has {} rows, but the first column has {rows}",
            column.lengths.len()
        ));
    }
    if column.array && (is_text || column.element == "time") {
        return Err("is an array of texts or times".to_owned());
    }

    let inner = column
        .inner_shape
        .iter()
        .try_fold(1_i32, |product, length| {
            product.checked_mul(i32::try_from(*length).ok()?)
        });
    let dimensions_max = if column.array { DIMENSIONS_MAX } else { 1 };
    let inner = inner
        .filter(|inner| *inner > 0 && column.inner_shape.len() < dimensions_max)
        .ok_or("has an invalid shape")?;

    let is_valid = |length: i32| {
        length == ABSENT
            || if column.array || is_text {
                length >= 0 && length % inner == 0
            } else {
                length == 1
            }
    };
    if let Some(row) = column.lengths.iter().position(|length| !is_valid(*length)) {
        return Err(format!("has an invalid length in row {row}"));
    }

    let bytes = element_count(&column.lengths).saturating_mul(size);
    if bytes != column.data.len() {
        return Err(format!(
            "has {} bytes of data, but its lengths need {bytes}",
            column.data.len()
        ));
    }
    if is_text
        && cells(column)
            .flatten()
            .any(|cell| str::from_utf8(cell).is_err())
    {
        return Err("has a text that is not UTF-8".to_owned());
    }

    Ok(())
}

fn element_count(lengths: &[i32]) -> usize {
    lengths.iter().fold(0, |count, length| {
        count.saturating_add(usize::try_from(*length).unwrap_or(0))
    })
}

fn without_rows(column: &Column) -> Column {
    let Column {
        name,
        unit,
        element,
        array,
        inner_shape,
        ..
    } = column;
    Column {
        name: name.clone(),
        unit: unit.clone(),
        element: element.clone(),
        array: *array,
        inner_shape: inner_shape.clone(),
        ..Column::default()
    }
}

/// Integers and real numbers can share a column, because a script often starts a sweep with `0`
/// instead of `0.0`.
fn is_compatible(a: &Column, b: &Column) -> bool {
    let is_number =
        |column: &Column| !column.array && matches!(column.element.as_str(), "i64" | "f64");
    (is_number(a) && is_number(b))
        || (a.element == b.element && a.array == b.array && a.inner_shape == b.inner_shape)
}

fn describe(column: &Column) -> String {
    let unit = if column.unit.is_empty() {
        "without a unit".to_owned()
    } else {
        format!("in {:?}", column.unit)
    };
    let inner: Vec<String> = column
        .inner_shape
        .iter()
        .map(|length| format!(", {length}"))
        .collect();

    if column.array {
        format!("arrays of {}[n{}] {unit}", column.element, inner.concat())
    } else {
        format!("{} {unit}", column.element)
    }
}

#[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation)]
fn copy_rows(source: &Column, rows: Range<usize>, target: &mut Column) {
    let size = element_bytes(&source.element).unwrap_or(1);
    let Some(lengths) = source.lengths.get(rows.clone()) else {
        return;
    };

    let start = element_count(&source.lengths[..rows.start]) * size;
    let data = &source.data[start..start + element_count(lengths) * size];
    target.lengths.extend_from_slice(lengths);

    let numbers = data.as_chunks::<8>().0.iter();
    match (source.element.as_str(), target.element.as_str()) {
        ("i64", "f64") => target
            .data
            .extend(numbers.flat_map(|number| (i64::from_le_bytes(*number) as f64).to_le_bytes())),
        // Only rows that a later writer has replaced can have made the file's column real.
        ("f64", "i64") => target
            .data
            .extend(numbers.flat_map(|number| (f64::from_le_bytes(*number) as i64).to_le_bytes())),
        _ => target.data.extend_from_slice(data),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn column(name: &str, element: &str, lengths: &[i32], data: &[u8]) -> Column {
        Column {
            name: name.into(),
            element: element.into(),
            lengths: lengths.to_vec(),
            data: data.to_vec(),
            ..Column::default()
        }
    }

    #[test]
    fn later_rows_add_columns_and_turn_integers_into_real_numbers() {
        let first =
            Table::new(vec![column("x", "i64", &[1], &3_i64.to_le_bytes())]).expect("a table");
        let second = Table::new(vec![
            column("note", "text", &[2], b"ok"),
            column("x", "f64", &[1], &0.5_f64.to_le_bytes()),
        ])
        .expect("a table");
        let second = first.followed_by(&second, 0..1).expect("compatible rows");
        let mut all = second.header(|_| true);
        all.extend(&first, 0..1);
        all.extend(&second, 0..1);
        let x = [3.0_f64.to_le_bytes(), 0.5_f64.to_le_bytes()].concat();
        assert_eq!(
            all.columns(),
            [
                column("x", "f64", &[1, 1], &x),
                column("note", "text", &[ABSENT, 2], b"ok")
            ]
        );
    }

    #[test]
    fn column_keeps_its_unit_and_type() {
        let table = |unit: &str, element| {
            Table::new(vec![Column {
                unit: unit.into(),
                ..column("x", element, &[], &[])
            }])
            .expect("a table")
        };
        let error = table("V", "f64")
            .followed_by(&table("mV", "f64"), 0..0)
            .expect_err("another unit");
        assert_eq!(
            error,
            r#"the column "x" holds f64 in "V", but the new rows have f64 in "mV""#
        );
        assert!(
            table("V", "f64")
                .followed_by(&table("V", "text"), 0..0)
                .is_err()
        );
    }

    proptest! {
        #[test]
        fn any_column_is_refused_or_can_be_split_and_joined(
            element in prop::sample::select(vec!["u8", "i16", "text", "bool", "x"]),
            array: bool,
            inner_shape in prop::collection::vec(prop_oneof![0_u32..3, Just(u32::MAX)], 0..2),
            lengths in prop::collection::vec(-2_i32..3, 0..4),
            data in prop::collection::vec(prop_oneof![Just(b'a'), Just(0xff_u8)], 0..5),
        ) {
            if let Ok(table) = Table::new(vec![Column { array, inner_shape, ..column("x", element, &lengths, &data) }]) {
                let mut joined = table.header(|_| true);
                (0..table.rows()).for_each(|row| joined.extend(&table, row..row + 1));
                prop_assert_eq!(joined, table);
            }
        }
    }
}
