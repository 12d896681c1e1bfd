//! Compares two texts line by line, by their longest common subsequence.

/// The number of unchanged lines around a change. Three reach from most keys to the head of their card.
const CONTEXT: usize = 3;
/// Maximum product of the two line counts. Its table takes 50 MB. Longer texts are shown as removed and added in full.
const CELLS_MAX: usize = 25_000_000;

/// Returns the changed lines with `-` or `+` in front, and the lines around them. `...` stands for omitted lines.
pub(super) fn changed_lines(old: &str, new: &str) -> Vec<String> {
    let (old, new): (Vec<&str>, Vec<&str>) = (old.lines().collect(), new.lines().collect());
    if old.len().saturating_mul(new.len()) > CELLS_MAX {
        return old.iter().map(|line| format!("-{line}")).chain(new.iter().map(|line| format!("+{line}"))).collect();
    }
    // `common[i][j]` is the length of the longest common subsequence of `old[i..]` and `new[j..]`.
    let mut common = vec![vec![0_u16; new.len() + 1]; old.len() + 1];
    for (i, old_line) in old.iter().enumerate().rev() {
        for (j, new_line) in new.iter().enumerate().rev() {
            common[i][j] =
                if old_line == new_line { common[i + 1][j + 1].saturating_add(1) } else { common[i + 1][j].max(common[i][j + 1]) };
        }
    }
    let (mut i, mut j) = (0, 0);
    let mut lines: Vec<(char, &str)> = vec![];
    while i < old.len() || j < new.len() {
        if old.get(i) == new.get(j) {
            lines.push((' ', old[i]));
            (i, j) = (i + 1, j + 1);
        } else if j == new.len() || (i < old.len() && common[i + 1][j] >= common[i][j + 1]) {
            lines.push(('-', old[i]));
            i += 1;
        } else {
            lines.push(('+', new[j]));
            j += 1;
        }
    }
    let mut shown: Vec<String> = vec![];
    for (at, (sign, line)) in lines.iter().enumerate() {
        if lines[at.saturating_sub(CONTEXT)..lines.len().min(at + CONTEXT + 1)].iter().any(|(near, _)| *near != ' ') {
            shown.push(format!("{sign}{line}"));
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
        assert_eq!(changed_lines("a\nb\nc\nd\ne\nf\ng\n", "a\nb\nc\nd\ne\nF\ng\nh\n"), ["...", " c", " d", " e", "-f", "+F", " g", "+h"]);
        assert_eq!(changed_lines("a\n", ""), ["-a"]);
        assert_eq!(changed_lines("", "a\n"), ["+a"]);
    }
}
