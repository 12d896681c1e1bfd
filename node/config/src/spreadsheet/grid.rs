//! Splits a CSV file into rows of cells. Handles the separators and title rows that spreadsheets
//! write in different locales.
//!
//! ```text
//! sep=;                       sets the separator; without it, the separator that yields a valid header row is used
//! Alarms of the cryostat;;    title rows above the header are skipped
//! tag; alarm; limit_in_unit   spaces after separators are removed if the header has them too
//! ```
//!
//! The caller decides which row is the header.

use crate::values::InvalidValue;
use csv::StringRecord;
use std::borrow::Cow;

/// The separators to try if the file has no `sep=` line.
const SEPARATORS: [u8; 3] = *b",;\t";
/// The number of rows that are searched for the header. This allows for a title, an author, a date
/// and some empty rows.
const TITLE_ROWS_MAX: usize = 20;
/// The maximum number of cells in a row, which is also Excel's limit. Without a limit, one row of
/// empty cells would take many times the file's size in memory.
const COLUMNS_MAX: usize = 16_384;

/// A row, with the row number that a spreadsheet shows.
pub(crate) type NumberedRow = (usize, StringRecord);

/// A CSV file whose separator and header row have been detected.
pub(crate) struct Grid<'t> {
    pub(crate) separator: u8,
    text: Cow<'t, str>,
    /// The number of rows above the header.
    title_rows: usize,
}

impl<'t> Grid<'t> {
    /// Detects the separator and the header row. The grid starts at the first row that `is_header`
    /// accepts, or at the top if there is none.
    ///
    /// # Errors
    /// Returns the number of the first row that has too many cells.
    pub(crate) fn detect(
        text: &'t str,
        is_header: impl Fn(&StringRecord) -> bool,
    ) -> Result<Self, (usize, InvalidValue)> {
        Self::detect_within(text, TITLE_ROWS_MAX, is_header)
    }

    /// Like [`Grid::detect`], but searches `rows_max` rows for the header.
    pub(crate) fn detect_within(
        text: &'t str,
        rows_max: usize,
        is_header: impl Fn(&StringRecord) -> bool,
    ) -> Result<Self, (usize, InvalidValue)> {
        let (explicit, text) = split_sep_directive(text);
        let separators = explicit.map_or_else(|| SEPARATORS.to_vec(), |separator| vec![separator]);
        separators
            .iter()
            .try_for_each(|separator| check_width(text, *separator))?;

        let header_index = |separator: &u8| {
            split(text, *separator)
                .take(rows_max)
                .position(|(_, row)| is_header(&row))
        };
        let found = separators
            .iter()
            .filter_map(|separator| Some((header_index(separator)?, *separator)))
            .min_by_key(|(index, _)| *index);
        let Some((title_rows, separator)) = found else {
            let separator = explicit.unwrap_or_else(|| most_frequent_separator(text));
            return Ok(Self {
                separator,
                text: Cow::Borrowed(text),
                title_rows: 0,
            });
        };

        let has_spaces = split(text, separator)
            .nth(title_rows)
            .is_some_and(|(_, headers)| {
                let mut others = headers
                    .iter()
                    .skip(1)
                    .filter(|header| !header.is_empty())
                    .peekable();
                others.peek().is_some() && others.all(|header| header.starts_with(' '))
            });
        let text = if has_spaces {
            Cow::Owned(strip_leading_spaces(text, separator))
        } else {
            Cow::Borrowed(text)
        };
        if has_spaces {
            // Without the spaces, other quotes take effect.
            check_width(&text, separator)?;
        }

        Ok(Self {
            separator,
            text,
            title_rows,
        })
    }

    /// Moves the start of the grid up, over all adjacent title rows that `is_included` accepts.
    pub(crate) fn extend_upwards(&mut self, is_included: impl Fn(&StringRecord) -> bool) {
        let titles: Vec<NumberedRow> = self.titles().collect();
        self.title_rows -= titles
            .iter()
            .rev()
            .take_while(|(_, row)| is_included(row))
            .count();
    }

    /// Returns the rows above the header.
    pub(crate) fn titles(&self) -> impl Iterator<Item = NumberedRow> {
        split(&self.text, self.separator).take(self.title_rows)
    }

    /// Returns a lazy iterator over the rows, starting with the header.
    pub(crate) fn rows(&self) -> impl Iterator<Item = NumberedRow> {
        split(&self.text, self.separator).skip(self.title_rows)
    }
}

/// Checks that no row has more than [`COLUMNS_MAX`] cells, without storing any. Quotes have the
/// same effect as in [`split`].
fn check_width(text: &str, separator: u8) -> Result<(), (usize, InvalidValue)> {
    #[derive(Clone, Copy)]
    enum Position {
        CellStart,
        Unquoted,
        Quoted,
        AfterQuote,
    }

    let mut position = Position::CellStart;
    let mut row = 1;
    let mut cells = 1;
    for byte in text.bytes() {
        position = match (position, byte) {
            (Position::Quoted, b'"') => Position::AfterQuote,
            (Position::Quoted, _) | (Position::CellStart | Position::AfterQuote, b'"') => {
                Position::Quoted
            }
            _ if byte == separator => {
                cells += 1;
                Position::CellStart
            }
            (_, b'\r' | b'\n') => {
                row += usize::from(byte == b'\n');
                cells = 1;
                Position::CellStart
            }
            _ => Position::Unquoted,
        };

        if cells > COLUMNS_MAX {
            return Err((
                row,
                InvalidValue::new(
                    format!("has more than {COLUMNS_MAX} columns"),
                    "remove unused columns, or split the file",
                ),
            ));
        }
    }

    Ok(())
}

/// Splits off a first line such as `sep=;`. Spreadsheets use it as a directive, and do not count it
/// as a row.
fn split_sep_directive(text: &str) -> (Option<u8>, &str) {
    let (first, rest) = text.split_once('\n').unwrap_or((text, ""));
    let first = first.trim_end_matches('\r').trim_matches('"');
    let is_directive = first
        .get(..4)
        .is_some_and(|prefix| prefix.eq_ignore_ascii_case("sep="));

    match first.as_bytes().get(4..) {
        Some([separator]) if is_directive && separator.is_ascii() && *separator != b'"' => {
            (Some(*separator), rest)
        }
        _ => (None, text),
    }
}

/// Returns the standard separator that occurs most often in the first line.
fn most_frequent_separator(text: &str) -> u8 {
    let first = text.lines().next().unwrap_or("");
    let count = |separator: &u8| first.bytes().filter(|byte| byte == separator).count();
    // `max_by_key` returns the last maximum, so the comma wins a tie.
    SEPARATORS
        .into_iter()
        .rev()
        .max_by_key(count)
        .unwrap_or(b',')
}

fn split(text: &str, separator: u8) -> impl Iterator<Item = NumberedRow> {
    let reader = csv::ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(separator)
        .from_reader(text.as_bytes());

    // Counts the line breaks inside cells, which do not start a new row.
    let mut embedded_lines = 0;
    reader.into_records().filter_map(move |record| {
        let record = record.ok()?;
        let (line, from) = record.position().map(|at| (at.line(), at.byte()))?;
        // The position is before any empty lines, but a spreadsheet counts those as rows.
        let from = text.as_bytes().get(usize::try_from(from).ok()?..)?;
        let empty_lines = from
            .iter()
            .take_while(|byte| matches!(byte, b'\r' | b'\n'))
            .filter(|byte| **byte == b'\n')
            .count();

        let number = (usize::try_from(line).ok()? + empty_lines).saturating_sub(embedded_lines);
        embedded_lines += record
            .iter()
            .flat_map(str::bytes)
            .filter(|byte| *byte == b'\n')
            .count();
        Some((number, record))
    })
}

/// Removes the spaces at the start of each cell. The CSV reader would treat a quote after a space
/// as a literal character.
fn strip_leading_spaces(text: &str, separator: u8) -> String {
    let mut at_cell_start = true;
    let mut is_quoted = false;
    let mut in_quotes = false;
    let mut stripped = String::with_capacity(text.len());

    for character in text.chars() {
        if at_cell_start && character == ' ' {
            continue;
        }
        is_quoted = if at_cell_start {
            character == '"'
        } else {
            is_quoted
        };
        in_quotes ^= is_quoted && character == '"';
        at_cell_start =
            !in_quotes && (character == char::from(separator) || matches!(character, '\n' | '\r'));
        stripped.push(character);
    }

    stripped
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn is_header(row: &StringRecord) -> bool {
        row.iter()
            .any(|cell| cell.trim().trim_matches('"') == "tag")
    }

    fn read(text: &str) -> Vec<(usize, Vec<String>)> {
        let grid = Grid::detect(text, is_header).expect("few columns");
        grid.rows()
            .map(|(number, row)| (number, row.iter().map(str::to_owned).collect()))
            .collect()
    }

    #[test]
    fn row_numbers_match_those_of_a_spreadsheet() {
        let text = "Title;;\r\n\r\ntag;unit\r\na;\"1\r\n2\"\r\n\r\n;\r\nb;c\r\n";
        assert_eq!(
            read(text)
                .iter()
                .map(|(number, _)| *number)
                .collect::<Vec<_>>(),
            [3, 4, 6, 7]
        );
        assert_eq!(
            read("sep=;\ntag;unit\na,b;c\n"),
            [
                (1, vec!["tag".into(), "unit".into()]),
                (2, vec!["a,b".into(), "c".into()])
            ]
        );
        assert_eq!(read("\"SEP=|\"\r\ntag|unit\r\n").len(), 1);
    }

    #[test]
    fn separator_comes_from_the_first_line_if_there_is_no_header() {
        assert_eq!(read("a;b\nc;d\n")[0].1, ["a", "b"]);
        assert_eq!(read("a\n")[0], (1, vec!["a".to_owned()]));
        assert!(read("").is_empty() && read("sep=;").is_empty());
    }

    #[test]
    fn row_with_too_many_columns_is_rejected() {
        let error_row = |row: String| {
            Grid::detect(&format!("tag,unit\n{row}\n"), is_header)
                .err()
                .map(|(number, _)| number)
        };
        assert_eq!(error_row(",".repeat(COLUMNS_MAX - 1)), None);
        assert_eq!(error_row(",".repeat(COLUMNS_MAX)), Some(2));
        assert_eq!(
            error_row("\"\n\",".repeat(COLUMNS_MAX)),
            Some(2),
            "a quoted line break does not end the row"
        );
        assert_eq!(
            error_row(format!("a,\"{}\"", ",".repeat(COLUMNS_MAX))),
            None,
            "a quoted comma does not start a cell"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        /// The contents of a cell do not depend on the separator or on spaces after it.
        #[test]
        fn cells_round_trip_with_any_separator_spacing_and_titles(
            cells in vec(vec("[a-z0-9,;.\"\n\t=-][a-z ,;\"\n\t]{0,6}", 3), 0..5), separator in 0..3_usize, spaces in 0..3_usize, titles in 0..4_usize,
        ) {
            let table: Vec<_> = std::iter::once(vec!["tag".to_owned(), "b".into(), "c".into()]).chain(cells).collect();
            let quoted = |cell: &String| format!("\"{}\"", cell.replace('"', "\"\""));
            let between = format!("{}{}", char::from(SEPARATORS[separator]), " ".repeat(spaces));
            let lines = table.iter().map(|row| row.iter().map(quoted).collect::<Vec<_>>().join(&between) + "\r\n");
            let text = "About this,;\n".repeat(titles) + &lines.collect::<String>();
            prop_assert_eq!(read(&text).into_iter().map(|(_, row)| row).collect::<Vec<_>>(), table);
        }

        #[test]
        fn arbitrary_text_yields_rows_in_order(text in "(sep=.)?[tag,;\"\r\n\t =é]{0,40}") {
            let rows = read(&text);
            prop_assert!(rows.windows(2).all(|pair| pair[0].0 <= pair[1].0), "{:?}", rows);
        }
    }
}
