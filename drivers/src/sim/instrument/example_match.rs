//! Generates a string that matches a pattern, so that a simulated instrument can respond from its
//! configuration alone. Does no I/O.

use regex::Regex;
use regex_syntax::hir::{Class, Hir, HirKind};

/// Returns the shortest match along the pattern's first alternatives. If `value` is given, it is
/// used for the first capture group.
pub(super) fn example_match(pattern: &Regex, value: Option<&str>) -> String {
    regex_syntax::parse(pattern.as_str())
        .map(|hir| generate(&hir, value))
        .unwrap_or_default()
}

fn generate(hir: &Hir, value: Option<&str>) -> String {
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) | HirKind::Class(Class::Bytes(_)) => String::new(),
        HirKind::Literal(literal) => String::from_utf8_lossy(&literal.0).into_owned(),
        HirKind::Class(Class::Unicode(class)) => {
            let is_in_class = |c: &char| {
                class
                    .iter()
                    .any(|range| (range.start()..=range.end()).contains(c))
            };
            ('0'..='z')
                .chain(' '..=char::MAX)
                .find(is_in_class)
                .into_iter()
                .collect()
        }
        HirKind::Repetition(repeated) => {
            generate(&repeated.sub, value).repeat(repeated.min as usize)
        }
        HirKind::Capture(group) => value
            .filter(|_| group.index == 1)
            .map_or_else(|| generate(&group.sub, value), str::to_owned),
        HirKind::Concat(parts) => parts.iter().map(|part| generate(part, value)).collect(),
        HirKind::Alternation(choices) => choices
            .iter()
            .take(1)
            .map(|first| generate(first, value))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn example_matches_its_pattern() {
        for pattern in [
            "^ACME,PS-3,",
            r"^[+-]?0\b",
            r"(?i)^(keysight|agilent).*,344\d{2}A",
            "^$",
            r"^\w+\s+[^,]+°C$",
        ] {
            let pattern = Regex::new(pattern).unwrap();
            assert!(
                pattern.is_match(&example_match(&pattern, None)),
                "{pattern}"
            );
        }
        assert_eq!(
            example_match(&Regex::new(r"A=(\S+) K").unwrap(), Some("4.2")),
            "A=4.2 K"
        );
    }
}
