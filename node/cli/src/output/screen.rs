//! Redraws a part of the terminal in place.
//!
//! This module does not depend on the content. It uses ECMA-48 escape sequences, which all current
//! terminals support.

use super::{Output, printable};
use crate::error::CliError;

/// The number of rows to assume if the terminal does not report its size.
const ROWS_DEFAULT: usize = 24;
/// The number of columns to assume if the terminal does not report its size.
const COLUMNS_DEFAULT: usize = 80;

/// Draws as many lines as fit, from the top of the screen, and clears the rest.
pub(crate) fn draw(output: Output, lines: &[String]) -> Result<(), CliError> {
    let (rows, columns) = size();
    output.write(&frame(lines, rows, columns))
}

/// Clears the screen and moves the cursor to the last row, where the user types.
pub(crate) fn clear(output: Output) -> Result<(), CliError> {
    output.write(&format!("\x1b[2J\x1b[{};1H", size().0))
}

/// As [`draw`], but does not touch the last row or the cursor, so the user can keep typing there.
pub(crate) fn draw_above_prompt(output: Output, lines: &[String]) -> Result<(), CliError> {
    let (rows, columns) = size();
    output.write(&frame_above_prompt(lines, rows, columns))
}

/// Returns the rows and columns of the terminal on standard output.
fn size() -> (usize, usize) {
    match rustix::termios::tcgetwinsize(std::io::stdout()) {
        Ok(size) if size.ws_row > 1 && size.ws_col > 0 => (size.ws_row.into(), size.ws_col.into()),
        _ => (ROWS_DEFAULT, COLUMNS_DEFAULT),
    }
}

/// Returns the lines that fit above the last row of the screen. If there are too many, it keeps the
/// last line (the summary), drops those before it, and states how many were dropped.
fn fit(lines: &[String], rows: usize, columns: usize) -> Vec<String> {
    let rows_available = rows.saturating_sub(1).max(2);
    let mut shown: Vec<String> = lines.to_vec();
    if lines.len() > rows_available {
        let last = shown.pop().unwrap_or_default();
        shown.truncate(rows_available - 1);
        shown.push(format!(
            "... {} more lines; {last}",
            lines.len() - rows_available
        ));
    }

    shown
        .iter()
        .map(|line| printable(line).chars().take(columns).collect())
        .collect()
}

/// Returns the text that draws the lines from the top and clears the rest. `ESC[H` moves the cursor
/// home, `ESC[K` clears to the end of the row, and `ESC[J` clears to the end of the screen.
fn frame(lines: &[String], rows: usize, columns: usize) -> String {
    let body: String = fit(lines, rows, columns)
        .iter()
        .map(|line| format!("{line}\x1b[K\r\n"))
        .collect();
    format!("\x1b[H{body}\x1b[J")
}

/// As [`frame`], but leaves the last row untouched. `ESC 7` and `ESC 8` save and restore the
/// cursor.
fn frame_above_prompt(lines: &[String], rows: usize, columns: usize) -> String {
    let mut shown = fit(lines, rows, columns);
    shown.resize(rows.saturating_sub(1).max(2), String::new());
    let body: Vec<String> = shown.iter().map(|line| format!("{line}\x1b[K")).collect();
    format!("\x1b7\x1b[H{}\x1b8", body.join("\r\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_is_truncated_to_the_screen_size() {
        let lines: Vec<String> = (0..10).map(|i| format!("line {i}")).collect();
        let drawn = frame(&lines, 5, 80);
        assert_eq!(
            drawn,
            "\x1b[Hline 0\x1b[K\r\nline 1\x1b[K\r\nline 2\x1b[K\r\n... 6 more lines; line 9\x1b[K\r\n\x1b[J"
        );
        assert_eq!(frame(&lines[..1], 5, 4), "\x1b[Hline\x1b[K\r\n\x1b[J");
        assert_eq!(
            frame_above_prompt(&lines[..1], 4, 80),
            "\x1b7\x1b[Hline 0\x1b[K\r\n\x1b[K\r\n\x1b[K\x1b8"
        );
    }
}
