//! Finds the unit in a header or a cell of a CSV file. Importing 5 K as 5 degC would go unnoticed
//! in a trend.

use super::conversion::{Conversion, is_convertible, is_known, is_same};
use labkeeper_model::TagPath;

/// Units that are more often abbreviations, unless they are in brackets.
const ABBREVIATIONS: [&str; 3] = ["adc", "vac", "atm"];
/// The number of words of a header that are searched for a unit. Headers of loggers have at
/// most 20.
const HEADER_WORDS_MAX: usize = 40;

/// What a header says about the unit of its column.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum HeaderUnit<'h> {
    /// A text that must be compared with the tag's unit. It is empty if the header has none.
    Stated(&'h str),
    /// A text that more likely names the channel, as in `Temp_F` or `Temp, outside`.
    Possible(&'h str),
}

/// Finds the unit of a column that is imported into a tag in `tag_unit`.
pub(super) fn of_column<'h>(header: &'h str, tag_unit: &str) -> HeaderUnit<'h> {
    let known = in_header(header).or_else(|| among_words(header, tag_unit));
    if tag_unit.is_empty() {
        return HeaderUnit::Stated(known.unwrap_or(""));
    }

    if let Some(unit) = known
        && !may_name_channel(header, unit, tag_unit)
    {
        return HeaderUnit::Stated(phrase_around(header, unit).unwrap_or(unit));
    }

    // Any text in brackets may be a unit, except a number or a remark such as `S/N: 1`.
    let mut candidates = bracketed_texts(header);
    candidates.retain(|text| {
        !text.contains(':') && text.contains(|c: char| c.is_alphabetic() || c == '%')
    });
    let comparable = candidates
        .iter()
        .find(|text| is_convertible(text, tag_unit));
    if let Some(text) = comparable.or(candidates.last()) {
        return HeaderUnit::Stated(text);
    }

    match known.or_else(|| after_comma(header)) {
        Some(text) => HeaderUnit::Possible(text),
        None => HeaderUnit::Stated(""),
    }
}

/// Returns the unit with the words that may change its meaning, as in `P (1e-3 mbar)`,
/// `P (mbar gauge)` or `P / 10^-3 mbar`. `unit` must be a slice of `header`.
fn phrase_around<'h>(header: &'h str, unit: &str) -> Option<&'h str> {
    let divisor = strip_suffix(header)
        .split_once('/')
        .map(|(_, text)| text.trim())
        .filter(|text| text.starts_with(|c: char| c.is_ascii_digit()));

    let phrase = bracketed_texts(header)
        .into_iter()
        .flat_map(|text| text.split([',', ';']))
        .chain(divisor)
        .find(|text| text.as_bytes().as_ptr_range().contains(&unit.as_ptr()))?
        .trim()
        .trim_start_matches("in ");

    (phrase.contains(' ') && phrase.len() > unit.len()).then_some(phrase)
}

/// Returns the length in seconds of the unit of time that a header or a cell names, as in
/// `Elapsed (min)`.
pub(super) fn seconds_in(text: &str) -> Option<f64> {
    let mut candidates = bracketed_texts(text);
    candidates.extend(text.rsplit([' ', '_', '/', ',']).next());

    let unit = candidates
        .into_iter()
        .find(|unit| is_convertible(unit, "s"))?;
    Conversion::between(unit, "s").map(|conversion| conversion.factor)
}

/// Returns the texts in the outermost parentheses and square brackets.
fn bracketed_texts(header: &str) -> Vec<&str> {
    let mut texts = vec![];
    let mut depth = 0_usize;
    let mut start = 0;

    for (index, character) in header.char_indices() {
        if matches!(character, '(' | '[') {
            if depth == 0 {
                start = index + 1;
            }
            depth += 1;
        } else if matches!(character, ')' | ']') && depth > 0 {
            depth -= 1;
            if depth == 0 {
                texts.push(header[start..index].trim());
            }
        }
    }

    texts.truncate(HEADER_WORDS_MAX);
    texts
}

fn after_comma(header: &str) -> Option<&str> {
    let (_, text) = strip_suffix(header).rsplit_once(',')?;
    Some(text.trim())
}

/// Returns a header without its bracketed suffix.
pub(super) fn strip_suffix(header: &str) -> &str {
    header.split(['(', '[']).next().unwrap_or(header).trim()
}

/// Returns the unit in a header such as `Temp 1 [K]` or `Temp, °F (S/N: 1)`. Parentheses and commas
/// may introduce anything, as in `Temp 1 (above)`, so they count only with a known unit.
fn in_header(header: &str) -> Option<&str> {
    let within = |open, close| {
        Some(
            header
                .trim()
                .strip_suffix(close)?
                .rsplit_once(open)?
                .1
                .trim(),
        )
    };

    // "Degrees" alone may be an angle or a temperature.
    let is_unit = |text: &&str| is_known(text) && !text.eq_ignore_ascii_case("degrees");
    within('[', ']')
        .or_else(|| within('(', ')').filter(is_unit))
        .or_else(|| after_comma(header).filter(is_unit))
        .filter(|text| !text.is_empty())
}

/// Finds a unit among the words of a header, as in `Temp_degF` or `P in bar (inlet)`. Only units of
/// the same dimension as `tag_unit` count. A single letter comes last, because it may name a
/// channel. Otherwise `tag_unit` itself wins, and then the longest unit.
fn among_words<'h>(header: &'h str, tag_unit: &str) -> Option<&'h str> {
    if !is_known(tag_unit) || TagPath::parse(strip_suffix(header)).is_ok() {
        return None;
    }

    let is_separator = |c: char| c.is_whitespace() || "_,;:()[]".contains(c);
    // Units such as `deg F` have two words, and `°F` may follow a word without a space.
    let lowercase = header.to_ascii_lowercase();
    let degree_units = [
        "deg ", "deg_", "deg. ", "degree ", "degrees ", "\u{b0} ", "\u{b0}",
    ]
    .into_iter()
    .filter_map(|prefix| {
        let rest = &header[lowercase.find(prefix)?..];
        Some(
            &rest[..rest[prefix.len()..]
                .find(is_separator)
                .map_or(rest.len(), |end| prefix.len() + end)],
        )
    });

    let is_comparable = |word: &&str| {
        is_convertible(word, tag_unit) && !ABBREVIATIONS.contains(&word.to_lowercase().as_str())
    };
    let words = header.split(is_separator).take(HEADER_WORDS_MAX);
    // A unit may also follow a slash or a hyphen, as in `p/mbar`.
    let suffixes = words
        .clone()
        .filter(|word| !is_known(word))
        .filter_map(|word| Some(word.split_once(['/', '-'])?.1));

    let found = words
        .chain(suffixes)
        .chain(degree_units)
        .filter(is_comparable);
    found.max_by_key(|word| (word.len() > 1, is_same(word, tag_unit), word.len()))
}

/// Checks whether a unit that was found in a header may be the name of a channel instead, as in
/// `Temp_F` or `Voltage, A`.
fn may_name_channel(header: &str, unit: &str, tag_unit: &str) -> bool {
    if !matches!(unit.as_bytes(), [letter] if letter.is_ascii_alphabetic()) {
        return false;
    }

    let header = header.replace(' ', "");
    let is_in_brackets =
        header.contains(&format!("({unit})")) || header.contains(&format!("[{unit}]"));
    let is_appended = strip_suffix(&header)
        .strip_suffix(unit)
        .is_some_and(|name| name.ends_with(['/', ',']));
    !(is_in_brackets || (is_appended && is_convertible(unit, tag_unit)))
}

/// Returns the unit in a cell of the units row: `K`, `[K]` or `(K)`.
pub(super) fn in_cell(cell: &str) -> &str {
    cell.trim().trim_matches(['[', ']', '(', ')']).trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_text_in_brackets_counts_as_a_unit() {
        for (header, tag_unit, expected) in [
            ("Field (furlongs)", "T", HeaderUnit::Stated("furlongs")),
            ("116 (Vdc)- Air", "degC", HeaderUnit::Stated("Vdc")),
            (
                "Cp (J/(kg K)) (new)",
                "kJ/(kg K)",
                HeaderUnit::Stated("J/(kg K)"),
            ),
            ("Temp_degC (inlet)", "degC", HeaderUnit::Stated("degC")),
            ("Temp (2) (S/N: 1)", "degC", HeaderUnit::Stated("")),
            ("Temp of room", "degC", HeaderUnit::Stated("")),
            ("ADC 1", "mA", HeaderUnit::Stated("")),
            ("Temp (above)", "", HeaderUnit::Stated("")),
            (
                "Light, lum/ft2 (S/N: 1)",
                "lx",
                HeaderUnit::Possible("lum/ft2"),
            ),
        ] {
            assert_eq!(of_column(header, tag_unit), expected, "{header}");
        }
    }

    #[test]
    fn factor_or_word_beside_a_unit_is_not_dropped() {
        for (header, tag_unit, expected) in [
            ("P (1e-3 mbar)", "mbar", "1e-3 mbar"),
            ("P (mbar x 1000)", "mbar", "mbar x 1000"),
            ("P / 10^-3 mbar", "mbar", "10^-3 mbar"),
            ("P (log mbar)", "mbar", "log mbar"),
            ("P (bar gauge)", "mbar", "bar gauge"),
            ("B (10^3 Oe)", "T", "10^3 Oe"),
            ("Rate (degC per min)", "degC", "degC per min"),
            ("T (inner wall, degC)", "degC", "degC"),
            ("T (in degC)", "degC", "degC"),
            ("T_degC (inner wall)", "degC", "degC"),
            ("Pump 1 bar", "mbar", "bar"),
        ] {
            let found = of_column(header, tag_unit);
            assert_eq!(found, HeaderUnit::Stated(expected), "{header}");
        }
    }

    #[test]
    fn unit_is_found_anywhere_in_a_header() {
        assert_eq!(
            [
                "Temp, \u{b0}F (LGR S/N: 1, SEN S/N: 1)",
                "Temp, outside",
                "Temp (1)"
            ]
            .map(in_header),
            [Some("\u{b0}F"), None, None]
        );
        let headers = [
            "Temp_degF",
            "Temp deg F avg",
            "Temp\u{b0}F",
            "T (mK) inner",
            "Input A",
            "Pump 1 bar",
            "a/b/t_degF",
        ];
        let expected = [
            Some("degF"),
            Some("deg F"),
            Some("\u{b0}F"),
            Some("mK"),
            None,
            None,
            None,
        ];
        assert_eq!(headers.map(|header| among_words(header, "degC")), expected);
    }

    #[test]
    fn parentheses_count_only_if_they_contain_a_known_unit() {
        let units = [
            "Temp 1 [K]",
            "Temp 1 (\u{b0}C)",
            "Temp 1 (above)",
            "Temp 1 (2)",
            "Temp 1",
            "P [a.u.]",
            "T []",
        ]
        .map(in_header);
        assert_eq!(
            units,
            [
                Some("K"),
                Some("\u{b0}C"),
                None,
                None,
                None,
                Some("a.u."),
                None
            ]
        );
        assert_eq!(
            (strip_suffix("Temp 1 [K]"), in_cell(" [K] ")),
            ("Temp 1", "K")
        );
    }
}
