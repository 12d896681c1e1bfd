//! Checks the units in a CSV file against the units of the tags. Importing 5 K as 5 degC would go
//! unnoticed in a trend.

use crate::values::InvalidValue;
use labkeeper_expression::{Expression, Input, Inputs, Unit};
use labkeeper_model::{TagPath, Value};

/// Units as site files spell them, each with the spellings that loggers use. Those match in any
/// letter case, and with or without spaces.
const UNIT_ALIASES: &[(&str, &[&str])] = &[
    (
        "degC",
        &[
            "c",
            "degc",
            "degreec",
            "degreesc",
            "celsius",
            "degreescelsius",
            "*c",
            "\u{2da}c",
            "\u{b0}c",
            "\u{2103}",
        ],
    ),
    (
        "degF",
        &[
            "f",
            "degf",
            "degreef",
            "degreesf",
            "fahrenheit",
            "degreesfahrenheit",
            "*f",
            "\u{2da}f",
            "\u{b0}f",
            "\u{2109}",
        ],
    ),
    ("K", &["kelvin", "degk", "\u{b0}k"]),
    ("V", &["volt", "volts"]),
    ("mV", &["mvolts", "millivolts"]),
    ("A", &["amps", "ampere", "amperes"]),
    ("W", &["watt", "watts"]),
    ("Ohm", &["ohm", "ohms"]),
    ("Hz", &["hertz"]),
    ("N", &["newton", "newtons"]),
    ("Pa", &["pascal", "pascals"]),
    ("mbar", &["mbar", "millibar", "millibars"]),
    ("psi", &["psi"]),
    ("m", &["meters", "metres"]),
    ("m/s", &["meters/second"]),
    ("s", &["second", "seconds"]),
    ("deg", &["degrees"]),
    ("%", &["percent"]),
];

/// The number of words of a header that are searched for a unit. Headers of loggers have at
/// most 20.
const HEADER_WORDS_MAX: usize = 40;

/// Returns a header without its bracketed suffix.
pub(super) fn strip_suffix(header: &str) -> &str {
    header.split(['(', '[']).next().unwrap_or(header).trim()
}

/// Returns the unit in a header such as `Temp 1 [K]` or `Temp, °F (S/N: 1)`. Parentheses and commas
/// may introduce anything, as in `Temp 1 (above)`, so they count only with a known unit.
pub(super) fn in_header(header: &str) -> Option<&str> {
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
    let after_comma = || {
        strip_suffix(header)
            .rsplit_once(',')
            .map(|(_, unit)| unit.trim())
            .filter(is_unit)
    };
    within('[', ']')
        .or_else(|| within('(', ')').filter(is_unit))
        .or_else(after_comma)
        .filter(|text| !text.is_empty())
}

/// Finds a unit among the words of a header, as in `Temp_degF` or `P in bar (inlet)`. Only units of
/// the same dimension as `tag_unit` count. A single letter comes last, because it may name a
/// channel. Otherwise `tag_unit` itself wins, and then the longest unit.
pub(super) fn among_words<'h>(header: &'h str, tag_unit: &str) -> Option<&'h str> {
    let tag_unit = normalize(tag_unit);
    if !is_known(&tag_unit) || TagPath::parse(strip_suffix(header)).is_ok() {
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
        !Unit::new(&normalize(word)).is_any() && convert(1.0, &normalize(word), &tag_unit).is_some()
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
    found.max_by_key(|word| {
        (
            word.len() > 1,
            Unit::new(&normalize(word)) == Unit::new(&tag_unit),
            word.len(),
        )
    })
}

/// Checks whether a unit that was found in a header may be the name of a channel instead, as in
/// `Temp_F` or `Voltage, A`.
pub(super) fn may_name_channel(header: &str, unit: &str, tag_unit: &str) -> bool {
    if !matches!(unit.as_bytes(), [letter] if letter.is_ascii_alphabetic()) {
        return false;
    }
    let header = header.replace(' ', "");
    let is_in_brackets =
        header.contains(&format!("({unit})")) || header.contains(&format!("[{unit}]"));
    let is_appended = strip_suffix(&header)
        .strip_suffix(unit)
        .is_some_and(|name| name.ends_with(['/', ',']));
    !(is_in_brackets
        || (is_appended && convert(1.0, &normalize(unit), &normalize(tag_unit)).is_some()))
}

/// Returns the unit in a cell of the units row: `K`, `[K]` or `(K)`.
pub(super) fn in_cell(cell: &str) -> &str {
    cell.trim().trim_matches(['[', ']', '(', ')']).trim()
}

/// Checks that samples in `file_unit` can be imported into a tag in `tag_unit`. The remedy gives
/// the conversion, if there is one.
pub(super) fn check(file_unit: &str, tag: &TagPath, tag_unit: &str) -> Result<(), InvalidValue> {
    let (from, to) = (normalize(file_unit), normalize(tag_unit));
    let unit = Unit::new(&from);
    // Loggers write `%` for a unit such as `%RH`.
    let is_percentage = from == "%" && to.starts_with('%');
    if unit.is_any() || Unit::new(&to).is_any() || unit == Unit::new(&to) || is_percentage {
        return Ok(());
    }
    let message = format!("is in {file_unit}, but {tag} is in {tag_unit}");
    let remedy = describe_conversion(&from, &to).map_or_else(
        || format!("choose another tag, or change the file's unit to {tag_unit} if that is the real unit"),
        |conversion| format!("{conversion} in the file, and change its unit to {tag_unit}"),
    );
    Err(InvalidValue::new(message, remedy))
}

/// Converts a unit to the spelling of site files. Resolves aliases and look-alike Unicode
/// characters.
fn normalize(unit: &str) -> String {
    let unit = unit
        .trim()
        .replace('\u{3bc}', "\u{b5}")
        .replace('\u{2126}', "\u{3a9}")
        .replace('\u{ba}', "\u{b0}")
        .replace("\u{b0} ", "\u{b0}");
    let unit = unit
        .replace('^', "")
        .replace('\u{b2}', "2")
        .replace('\u{b3}', "3");
    // These two are case-sensitive, because "of" is a word.
    let unit = if ["oC", "oF"].contains(&unit.as_str()) {
        unit.replace('o', "deg")
    } else {
        unit
    };
    let folded = unit.to_lowercase().replace([' ', '_', '.'], "");
    UNIT_ALIASES
        .iter()
        .find(|(_, aliases)| aliases.contains(&folded.as_str()))
        .map_or(unit, |(name, _)| (*name).to_owned())
}

/// Checks whether two units measure the same quantity.
pub(super) fn is_convertible(from: &str, to: &str) -> bool {
    convert(1.0, &normalize(from), &normalize(to)).is_some()
}

pub(super) fn is_known(unit: &str) -> bool {
    // Anything that converts to one of these is a unit. Time units are omitted, because "(min)"
    // usually means a minimum.
    let unit = normalize(unit);
    if Unit::new(&unit).is_any() {
        return false;
    }
    [
        "K", "Pa", "V", "A", "W", "J", "Ohm", "T", "m", "m/s", "kg", "N", "l", "l/min", "sccm",
        "rpm", "Hz", "%", "deg",
    ]
    .iter()
    .any(|base| convert(1.0, &unit, base).is_some())
}

/// Describes how to convert values from one unit to another. Returns `None` if the units are
/// incompatible.
fn describe_conversion(from: &str, to: &str) -> Option<String> {
    let zero = convert(0.0, from, to)?;
    let factor = rounded(convert(1.0, from, to)? - zero);
    let shift = match rounded(zero) {
        0.0 => None,
        negative if negative < 0.0 => Some(format!("subtract {}", -negative)),
        positive => Some(format!("add {positive}")),
    };
    Some(match (factor == 1.0, shift) {
        (true, Some(shift)) => format!(
            "{shift}{}",
            if shift.starts_with('s') {
                " from its values"
            } else {
                " to its values"
            }
        ),
        (_, None) => format!("multiply its values by {factor}"),
        (false, Some(shift)) => format!("multiply its values by {factor} and {shift}"),
    })
}

/// Converts a number between units with the expression evaluator. It uses `max`, because that
/// function returns its result in the unit of its first argument, even for temperatures.
fn convert(number: f64, from: &str, to: &str) -> Option<f64> {
    struct NoInputs;
    impl Inputs for NoInputs {
        fn input(&self, _: &TagPath) -> Option<Input> {
            None
        }
    }
    let larger = Expression::parse(&format!("max(-1e15 [{to}], {number} [{from}])")).ok()?;
    match larger.eval(&NoInputs).value {
        Some(Value::F64(number)) => Some(number),
        _ => None,
    }
}

/// Rounds to ten significant digits, which removes the floating-point error of a subtraction.
fn rounded(number: f64) -> f64 {
    format!("{number:.9e}").parse().unwrap_or(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_units(file_unit: &str, tag_unit: &str) -> Result<(), String> {
        check(
            file_unit,
            &TagPath::parse("cryo/a/t").expect("a tag"),
            tag_unit,
        )
        .map_err(|invalid| format!("{}; {}", invalid.message, invalid.remedy))
    }

    #[test]
    fn equivalent_unit_spellings_are_accepted() {
        for (file_unit, tag_unit) in [
            ("\u{b0}C", "degC"),
            ("C", "\u{b0}C"),
            ("\u{3bc}A", "uA"),
            ("K", "K"),
            ("widgets", "widgets"),
            ("K", ""),
            ("", "K"),
        ] {
            assert_eq!(
                check_units(file_unit, tag_unit),
                Ok(()),
                "{file_unit} {tag_unit}"
            );
        }
    }

    #[test]
    fn spellings_of_loggers_are_accepted() {
        for (file_unit, tag_unit) in [
            ("Deg C", "degC"),
            ("Volts", "V"),
            ("PSI", "psi"),
            ("W/m^2", "W/m\u{b2}"),
            ("mBar", "mbar"),
            ("%", "%RH"),
        ] {
            assert_eq!(
                check_units(file_unit, tag_unit),
                Ok(()),
                "{file_unit} {tag_unit}"
            );
        }
        assert!(
            check_units("oC", "degC").is_ok()
                && check_units("oF", "degF").is_ok()
                && check_units("oF", "degC").is_err()
        );
        assert_eq!(among_words("Temp of room", "degC"), None);
        assert!(check_units("mV", "MV").is_err() && check_units("Deg F", "degC").is_err());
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
    fn unit_mismatch_error_gives_the_conversion() {
        for (file_unit, tag_unit, expected) in [
            (
                "K",
                "degC",
                "is in K, but cryo/a/t is in degC; subtract 273.15 from its values in the file, and change its unit to degC",
            ),
            ("\u{b0}C", "K", "add 273.15 to its values"),
            ("bar", "mbar", "multiply its values by 1000 in"),
            ("mK", "K", "multiply its values by 0.001 in"),
            (
                "degF",
                "degC",
                "multiply its values by 0.5555555556 and subtract 17.77777778 in",
            ),
            (
                "mbar",
                "degC",
                "is in mbar, but cryo/a/t is in degC; choose another tag, or change the file's unit to degC",
            ),
            ("widgets", "K", "choose another tag"),
        ] {
            let error = check_units(file_unit, tag_unit).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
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
