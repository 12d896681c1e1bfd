//! The syntax of a tag with the key `duration`. It equals that of `_formats/_time.py` in the Python
//! package, which converts the text.

#[rustfmt::skip]
const UNITS: [&str; 18] = [
    "ms", "s", "sec", "m", "min", "h", "d", "w", "second", "seconds", "minute", "minutes", "hour",
    "hours", "day", "days", "week", "weeks",
];

/// Returns whether a text is one or more numbers with units, such as "1.5h" or "1h 30min".
pub fn is_duration_text(text: &str) -> bool {
    let mut rest = text.trim_ascii();
    if rest.is_empty() {
        return false;
    }

    while !rest.is_empty() {
        let (number, after_number) = split_prefix(rest, |c| c.is_ascii_digit() || c == '.');
        let (unit, after_unit) =
            split_prefix(after_number.trim_ascii(), |c| c.is_ascii_lowercase());

        let is_number = number.split('.').count() <= 2 && !number.split('.').any(str::is_empty);
        if !is_number || !UNITS.contains(&unit) {
            return false;
        }
        rest = after_unit.trim_ascii();
    }
    true
}

fn split_prefix(text: &str, belongs: fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_is_numbers_with_units() {
        for text in [
            "8h",
            "1.5h",
            " 1h 30min ",
            "1h30m",
            "500 ms",
            "2 days",
            "0s",
        ] {
            assert!(is_duration_text(text), "{text}");
        }
        for text in [
            "", "8", "1,5h", "h", "-1h", ".5h", "1.h", "1.2.3h", "8H", "1h 30", "1µs",
        ] {
            assert!(!is_duration_text(text), "{text}");
        }
    }
}
