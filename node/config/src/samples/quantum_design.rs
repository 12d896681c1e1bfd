//! Reads the header of a data file of a Quantum Design instrument (PPMS, MPMS, DynaCool).
//!
//! ```text
//!   [Header]
//!   FILEOPENTIME,2827018.81,06/20/2017,5:24 pm    one timestamp, and the local time that it means
//!   DATATYPE,TIME,2                               would pass for the header of the table
//!   [Data]
//!   Comment,Time Stamp (sec),Temperature (K)
//! ```
//!
//! Newer programs count local seconds since 1899. Older ones count from the start of the computer.

use super::columns::header_key;
use super::epoch::{Epoch, Meaning};
use super::table::PREAMBLE_ROWS_MAX;
use super::time::{DayMonthOrder, parse_number, parse_origin};
use csv::StringRecord;
use jiff::civil::DateTime;

const SEPARATORS: [char; 5] = [',', ';', '\t', ' ', '"'];
/// How far a timestamp may be from the printed time, which has no seconds.
const OPEN_TIME_ERROR_S_MAX: i64 = 120;
/// The longest plausible time from opening a file to its first row. A larger difference means that
/// the rows use another clock.
const FIRST_ROW_DELAY_S_MAX: f64 = 30.0 * 86_400.0;

/// The line `FILEOPENTIME`.
#[derive(Clone, Copy)]
pub(super) struct OpenTime {
    pub(super) line: usize,
    count_s: f64,
    pub(super) local: DateTime,
}

/// Returns the file with empty lines in place of its header, so that line numbers stay the same.
/// Returns `None` for any other kind of file.
pub(super) fn split_header(
    text: &str,
    dates: Option<DayMonthOrder>,
) -> Option<(String, Option<OpenTime>)> {
    let mut open_time = None;
    let mut header_len = 0;

    for (index, line) in text
        .split_inclusive('\n')
        .take(PREAMBLE_ROWS_MAX)
        .enumerate()
    {
        header_len += line.len();
        let content = line.trim().trim_matches(SEPARATORS);
        if content.eq_ignore_ascii_case("[Data]") {
            return Some(("\n".repeat(index + 1) + &text[header_len..], open_time));
        }
        open_time = open_time.or_else(|| OpenTime::parse(index + 1, content, dates));
    }

    None
}

/// Checks whether a table starts with the columns of these instruments.
pub(super) fn has_their_columns(headers: &StringRecord) -> bool {
    headers
        .iter()
        .take(2)
        .map(header_key)
        .eq(["comment", "time_stamp"])
}

impl OpenTime {
    fn parse(line: usize, content: &str, dates: Option<DayMonthOrder>) -> Option<Self> {
        let mut words = content.split(SEPARATORS).filter(|word| !word.is_empty());
        if !words.next()?.eq_ignore_ascii_case("FILEOPENTIME") {
            return None;
        }

        let count_s = parse_number(words.next()?)?;
        let printed = words.collect::<Vec<_>>().join(" ");
        let has_dots = printed.split(' ').next()?.contains('.');
        let usual_order = if has_dots {
            DayMonthOrder::DayFirst
        } else {
            DayMonthOrder::MonthFirst
        };

        let (local, _) = parse_origin(&printed, dates.or(Some(usual_order)))?;
        Some(Self {
            line,
            count_s,
            local,
        })
    }

    /// Returns the epoch of the rows, if the first one is on the same clock as this line.
    pub(super) fn epoch(self, first_count_s: f64) -> Option<Epoch> {
        if let Some(Meaning::Local(since_1899)) = Epoch::QUANTUM_DESIGN.meaning(self.count_s, 1.0)
            && since_1899.duration_since(self.local).as_secs().abs() < OPEN_TIME_ERROR_S_MAX
            && first_count_s > self.count_s - FIRST_ROW_DELAY_S_MAX
        {
            return Some(Epoch::QUANTUM_DESIGN);
        }

        let is_same_clock = (-1.0..FIRST_ROW_DELAY_S_MAX).contains(&(first_count_s - self.count_s));
        is_same_clock.then_some(Epoch::Counter {
            time: self.local,
            offset: None,
            count_s: self.count_s,
        })
    }
}
