//! Runs scenario scripts that an operator can read. Each script has commands for the state machine
//! and their expected output.
//!
//! A script (`tests/scripts/*.txt`) is a list of blocks. A block has commands, a line `----`, and
//! the expected output up to an empty line. `UPDATE=1 cargo test --test it scripts::` writes the
//! actual output into the files. Review the diff afterwards.

use crate::script::{arguments, interpreter::Interpreter};
use labkeeper_model::{CommandState, ErrorCode};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "the test reads and writes script files; the state machine does no I/O"
)]
fn every_script_prints_its_expected_output() {
    let update = std::env::var_os("UPDATE").is_some();
    let mut mismatches = Vec::new();
    for path in scripts() {
        let expected = std::fs::read_to_string(&path).expect("a readable script");
        let printed =
            run_script(&expected).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        if update {
            std::fs::write(&path, &printed).expect("a writable script");
        } else if printed != expected {
            mismatches.push(format!(
                "{}:\n{}",
                path.display(),
                first_difference(&expected, &printed)
            ));
        }
    }
    assert!(
        mismatches.is_empty(),
        "{}\nIf the new output is correct, run again with UPDATE=1.",
        mismatches.join("\n")
    );
}

pub(crate) fn scripts() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts");
    let files = std::fs::read_dir(folder)
        .expect("the folder of scripts")
        .map(|entry| entry.expect("an entry").path());
    let mut files: Vec<PathBuf> = files
        .filter(|path| path.extension().is_some_and(|extension| extension == "txt"))
        .collect();
    files.sort();
    assert!(!files.is_empty(), "there are no scripts");
    files
}

/// The kinds of rejection that users distinguish, each with its error code. A request without the
/// required permission never becomes a command; see `access_rights.txt`.
const REJECTIONS: [(&str, ErrorCode); 7] = [
    ("limit", ErrorCode::OutOfLimits),
    ("interlock", ErrorCode::InterlockTripped),
    ("authority", ErrorCode::ControlTaken),
    ("precondition", ErrorCode::RevisionConflict),
    ("mode", ErrorCode::Held),
    ("busy", ErrorCode::TooManyActions),
    ("selection", ErrorCode::SelectionNeeded),
];

#[test]
fn terminal_states_script_reaches_every_command_state() {
    let script = include_str!("../scripts/terminal_states.txt");
    let row = |name: &str| {
        let mut blocks = script.split("\n\n");
        let is_row_title = |line: &str| {
            line.strip_prefix("# Row ")
                .is_some_and(|row| row == name || row.starts_with(&format!("{name}:")))
        };
        let block = blocks
            .find(|block| block.lines().any(is_row_title))
            .unwrap_or_else(|| panic!("no row for {name}"));
        block
            .split_once("----\n")
            .map(|(_, printed)| printed)
            .unwrap_or_default()
    };
    for state in CommandState::ALL {
        let printed = row(state.as_str());
        let is_before_commit = matches!(state, CommandState::Received | CommandState::Validated);
        // The state appears either as a step with its time, or as the state of a setpoint.
        let is_reached = [format!(" {state} 10"), format!(", {state}, by")]
            .iter()
            .any(|text| printed.contains(text));
        let is_covered = if is_before_commit {
            printed.contains("reported, 2 refused")
        } else {
            is_reached
        };
        assert!(is_covered, "{state} is not reached in its row:\n{printed}");
    }
    for (kind, code) in REJECTIONS {
        let printed = row(&format!("rejected: {kind}"));
        assert!(
            printed
                .lines()
                .any(|line| line.contains(": rejected ") && line.contains(&code.to_string())),
            "{kind}:\n{printed}"
        );
    }
}

/// Runs a script, and returns its text with the actual output below each block of commands.
fn run_script(script: &str) -> Result<String, String> {
    let mut interpreter = Interpreter::default();
    let mut out = String::new();
    let mut lines = script.lines().enumerate().peekable();
    while let Some((number, line)) = lines.next() {
        writeln!(out, "{line}").map_err(|error| error.to_string())?;
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let mut commands = vec![line.to_owned()];
        for (_, line) in lines.by_ref().take_while(|(_, line)| *line != "----") {
            writeln!(out, "{line}").map_err(|error| error.to_string())?;
            commands.push(line.to_owned());
        }
        out.push_str("----\n");
        for command in arguments::join_indented(&commands) {
            out.push_str(
                &interpreter.run(&command).map_err(|error| {
                    format!("block of line {}: {command:?}: {error}", number + 1)
                })?,
            );
        }
        while lines.next_if(|(_, line)| !line.is_empty()).is_some() {}
    }
    Ok(out)
}

fn first_difference(expected: &str, printed: &str) -> String {
    let pairs = expected.lines().zip(printed.lines()).enumerate();
    match pairs
        .into_iter()
        .find(|(_, (expected, printed))| expected != printed)
    {
        Some((n, (expected, printed))) => format!(
            "line {}:\n  expected {expected}\n  printed  {printed}",
            n + 1
        ),
        None => format!(
            "{} lines expected, {} printed",
            expected.lines().count(),
            printed.lines().count()
        ),
    }
}
