//! Compares two texts line by line.

use similar::{Algorithm, ChangeTag, capture_diff_slices};

/// The number of unchanged lines around a change. Three reach from most keys to the head of their
/// card.
const CONTEXT: usize = 3;

/// Returns the changed lines with `-` or `+` in front, and the lines around them. `...` stands for
/// omitted lines.
pub(super) fn changed_lines(old: &str, new: &str) -> Vec<String> {
    let old: Vec<&str> = old.lines().collect();
    let new: Vec<&str> = new.lines().collect();

    // This variant of Myers' algorithm bounds its own search. It needs no deadline, which would
    // make the result depend on the host's speed.
    let operations = capture_diff_slices(Algorithm::Myers, &old, &new);
    let lines: Vec<_> = operations
        .iter()
        .flat_map(|operation| operation.iter_changes(&old, &new))
        .collect();

    let mut shown: Vec<String> = vec![];
    for (at, line) in lines.iter().enumerate() {
        if lines[at.saturating_sub(CONTEXT)..lines.len().min(at + CONTEXT + 1)]
            .iter()
            .any(|near| near.tag() != ChangeTag::Equal)
        {
            shown.push(format!("{}{}", line.tag(), line.value()));
        } else if shown.last().is_none_or(|last| last != "...") {
            shown.push("...".to_owned());
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_and_their_context_are_shown() {
        assert_eq!(
            changed_lines("a\nb\nc\nd\ne\nf\ng\n", "a\nb\nc\nd\ne\nF\ng\nh\n"),
            ["...", " c", " d", " e", "-f", "+F", " g", "+h"]
        );
        assert_eq!(changed_lines("a\n", ""), ["-a"]);
        assert_eq!(changed_lines("", "a\n"), ["+a"]);
    }
}
