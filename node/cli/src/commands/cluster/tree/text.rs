//! Formats a supervision tree as text: one line per task, indented below its supervisor and
//! truncated to a typical screen width. A failure that does not fit follows the table in full.

use super::json::state;
use crate::output::value::span;
use crate::output::{columns, printable, row};
use labkeeper_proto::v1;
use std::iter::zip;
use std::time::Duration;

/// The maximum line width. It fits a terminal that fills half of a typical screen. The last column,
/// the error text, is truncated.
const WIDTH_MAX: usize = 140;
/// A task is shown as busy only if its current step has taken at least this long.
const BUSY_MIN: Duration = Duration::from_millis(100);

/// Formats the tree as lines.
pub(super) fn lines(tree: &v1::Tree) -> Vec<String> {
    let header = row(["TASK", "STATE", "FOR", "RESTARTS", "MAILBOX", "LAST EXIT"]);
    let rows = tree
        .children
        .iter()
        .map(|child| task_row(child, tree.now_ms));
    let table = columns(&std::iter::once(header).chain(rows).collect::<Vec<_>>());

    let title = format!(
        "{}, up {}",
        tree.node,
        span(Duration::from_millis(tree.now_ms))
    );
    let below_header = table.iter().skip(1);
    let reasons: Vec<String> = zip(&tree.children, below_header)
        .flat_map(|(child, row)| full_reason(child, &printable(row)))
        .map(|line| printable(&line).into_owned())
        .collect();

    std::iter::once(title)
        .chain(table)
        .map(|line| truncate(&printable(&line)))
        .chain(reasons)
        .collect()
}

/// Returns an exit reason that its row cannot show, such as the traceback of a Python driver. The
/// remedy is often at its end.
fn full_reason(child: &v1::TreeChild, row: &str) -> Vec<String> {
    let Some(exit) = &child.last_exit else {
        return vec![];
    };

    let is_cut = exit.abnormal && !fits(row);
    if !is_cut && !exit.reason.contains('\n') {
        return vec![];
    }

    let lines = exit.reason.lines().map(|line| format!("  {line}"));
    [String::new(), format!("{}:", child.path)]
        .into_iter()
        .chain(lines)
        .collect()
}

fn fits(line: &str) -> bool {
    line.chars().count() <= WIDTH_MAX
}

fn truncate(line: &str) -> String {
    if fits(line) {
        return line.to_owned();
    }
    line.chars().take(WIDTH_MAX - 1).chain(['…']).collect()
}

fn task_row(child: &v1::TreeChild, now_ms: u64) -> Vec<String> {
    let since = |ms: u64| Duration::from_millis(now_ms.saturating_sub(ms));
    let depth = child.path.matches('/').count();
    let id = child.path.rsplit('/').next().unwrap_or_default();
    let suffix = if child.kind() == v1::ChildKind::Supervisor {
        "/"
    } else {
        ""
    };
    let restarts = match (child.restarts, child.restarts_in_window) {
        (0, _) => "-".to_owned(),
        (total, recent) => format!("{total} ({recent}/{})", child.restarts_max),
    };
    let mailbox = child
        .mailbox
        .map_or_else(|| "-".to_owned(), |mailbox| describe_mailbox(&mailbox));

    row([
        &format!("{}{id}{suffix}", "  ".repeat(depth)),
        &describe_state(child, now_ms),
        &span(since(child.since_ms)),
        &restarts,
        &mailbox,
    ])
    .into_iter()
    .chain([describe_exit(child, now_ms)])
    .collect()
}

fn describe_state(child: &v1::TreeChild, now_ms: u64) -> String {
    let name = state(child.state()).replace('_', " ");
    let busy = child
        .busy_since_ms
        .map(|since| Duration::from_millis(now_ms.saturating_sub(since)));
    match (child.retry_at_ms, busy.filter(|busy| *busy >= BUSY_MIN)) {
        (Some(at), _) => format!(
            "{name}, {} to go",
            span(Duration::from_millis(at.saturating_sub(now_ms)))
        ),
        (None, Some(busy)) => format!("{name}, busy {}", span(busy)),
        (None, None) => name,
    }
}

fn describe_mailbox(mailbox: &v1::Mailbox) -> String {
    let v1::Mailbox {
        depth,
        capacity,
        dropped,
    } = mailbox;
    if *dropped == 0 {
        format!("{depth}/{capacity}")
    } else {
        format!("{depth}/{capacity}, {dropped} dropped")
    }
}

/// Describes why the task is quarantined, and its last exit if that was a failure.
fn describe_exit(child: &v1::TreeChild, now_ms: u64) -> String {
    let exit = child
        .last_exit
        .as_ref()
        .filter(|exit| exit.abnormal)
        .map(|exit| {
            let location = if exit.location.is_empty() {
                String::new()
            } else {
                format!(" at {}", exit.location)
            };
            format!(
                "{} ago: {}{location}",
                span(Duration::from_millis(now_ms.saturating_sub(exit.at_ms))),
                exit.reason
            )
        });

    let quarantine = (!child.quarantine.is_empty()).then(|| child.quarantine.clone());
    // Collapse a multi-line message, so that it does not break the table.
    let text = quarantine
        .into_iter()
        .chain(exit)
        .collect::<Vec<_>>()
        .join("; ");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::super::json::sample;
    use super::*;

    #[test]
    fn tree_is_indented_and_shows_failures() {
        let expected = [
            "lab-a, up 60 s",
            "TASK STATE FOR RESTARTS MAILBOX LAST EXIT",
            "node/ running 59 s - -",
            "session running, busy 3.2 s 59 s - -",
            "segments/ running 59 s - -",
            "cryo/ running 59 s - -",
            "127.0.0.1:502 backing off, 1.6 s to go 2.0 s 3 (2/5) 64/64, 12 dropped 2.0 s ago: panicked: index out of",
            "vacuum quarantined 10 s - - failed 6 times within 60s; 10 s ago: hung: no",
        ];
        let lines = lines(&sample());
        for (line, expected) in lines.iter().zip(expected) {
            let squeezed = line.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(squeezed.starts_with(expected), "{line}");
        }
        let indents: Vec<_> = lines[2..expected.len()]
            .iter()
            .map(|line| line.len() - line.trim_start().len())
            .collect();
        assert_eq!(indents, [0, 2, 2, 4, 6, 4]);
    }

    #[test]
    fn long_reason_is_cut_in_the_table_and_complete_below_it() {
        let remedy = "x".repeat(300);

        for start in ["panicked: one\ntwo", "failed:"] {
            let mut tree = sample();
            let exit = tree.children[4].last_exit.as_mut().expect("an exit");
            exit.reason = format!("{start} {remedy}");

            let lines = lines(&tree);
            let (table, below) = lines.split_at(tree.children.len() + 2);
            for line in table {
                assert!(line.chars().count() <= WIDTH_MAX, "{line}");
            }
            assert!(table[6].ends_with('…'));
            assert!(below.iter().any(|line| line.ends_with(&remedy)));
            assert!(lines.iter().all(|line| !line.contains('\n')));
        }
    }
}
