//! Escapes text for CSV files that are opened in a spreadsheet. Text that would be evaluated as a
//! formula gets a leading apostrophe (OWASP, "CSV Injection").

/// The characters that can start a formula, plus the apostrophe that escapes them.
const FORMULA_STARTS: [char; 7] = ['=', '+', '-', '@', '\t', '\r', '\''];

/// Escapes a text so that a spreadsheet does not evaluate it. A leading apostrophe is escaped too,
/// so an apostrophe at the start of a cell is always the escape character.
pub fn escape_cell(text: &str) -> String {
    if text.starts_with(FORMULA_STARTS) {
        format!("'{text}")
    } else {
        text.to_owned()
    }
}
