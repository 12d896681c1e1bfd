//! Explains a command line that clap has refused, and suggests the commands that may be meant.
//!
//! clap's own suggestions compare only the spelling, and loosely: for `tags` it would offer
//! `outage`. Here a suggestion is a command with the same meaning, the same word in another place
//! of the tree, or a word that differs by a slip.

use crate::error::CliError;
use clap::Command;
use clap::error::{ContextKind, ErrorKind};
use labkeeper_model::ErrorCode;
use std::ffi::OsString;

/// Words that other tools use, with the commands that do their job.
const MEANINGS: &[(&[&str], &[&str])] = &[
    (&["abort", "halt", "kill", "end"], &["stop"]),
    (&["acknowledge"], &["ack"]),
    (&["action", "actions", "exec", "do"], &["call", "tags"]),
    (&["config", "configure"], &["site"]),
    (&["describe", "find", "info", "show"], &["tags", "get"]),
    (&["events", "log", "logs"], &["logbook", "audit"]),
    (&["graph", "plot", "trend", "trends"], &["history"]),
    (&["lock", "locks", "unlock"], &["control"]),
    (&["monitor", "tail", "top"], &["watch"]),
    (&["procedure", "procedures"], &["programs"]),
    (&["put", "setpoint"], &["set"]),
    (&["start"], &["runs start", "call", "node"]),
];

/// Returns the commands that the words name, from the root on. It ends before the first word that
/// is neither a command nor an option.
pub(crate) fn command_path<'a>(root: &'a Command, words: &[OsString]) -> Vec<&'a Command> {
    let mut path = vec![root];
    let mut command = root;

    let mut rest = words.iter().skip(1).map(|word| word.to_string_lossy());
    while let Some(word) = rest.next() {
        if let Some(name) = word.strip_prefix("--") {
            let takes_value = command.get_arguments().any(|option| {
                option.get_long() == Some(name) && option.get_action().takes_values()
            });
            if takes_value {
                rest.next();
            }
            continue;
        }

        let Some(next) = command.find_subcommand(&*word) else {
            break;
        };
        path.push(next);
        command = next;
    }
    path
}

/// Converts clap's error about `words`.
pub(crate) fn explain(error: clap::Error, root: &Command, words: &[OsString]) -> CliError {
    let path = command_path(root, words);
    let names: Vec<&str> = path.iter().map(|command| command.get_name()).collect();

    let typed = error
        .get(ContextKind::InvalidSubcommand)
        .filter(|_| error.kind() == ErrorKind::InvalidSubcommand)
        .map(ToString::to_string);
    let Some(typed) = typed else {
        let error = CliError::from(error);
        if names == ["labkeeper", "run"] {
            return error
                .with_hint("`run` calls an action; for a program, use `labkeeper runs start`");
        }
        return error;
    };

    let parent = path.last().copied().unwrap_or(root);
    let prefix = names.join(" ");
    let meant = suggestions(parent, &prefix, &typed.to_lowercase());
    let remedy = if !meant.is_empty() {
        format!("did you mean {}?", quoted(&meant).join(" or "))
    } else if path.len() == 1 {
        "list the commands with `labkeeper help --all`".to_owned()
    } else {
        let verbs: Vec<&str> = visible(parent).map(Command::get_name).collect();
        format!("`{prefix}` takes one of: {}", verbs.join(", "))
    };

    CliError::usage(
        ErrorCode::BadRequest,
        format!("unrecognized subcommand '{typed}'"),
        &remedy,
    )
}

/// Returns the full names of the commands below `parent` that `typed` may mean.
fn suggestions(parent: &Command, prefix: &str, typed: &str) -> Vec<String> {
    let full_name = |name: &str| format!("{prefix} {name}");

    let meaning = MEANINGS.iter().find(|(words, _)| words.contains(&typed));
    if let Some((_, commands)) = meaning
        && prefix == "labkeeper"
    {
        return commands.iter().map(|name| full_name(name)).collect();
    }

    let mut elsewhere = vec![];
    for noun in visible(parent) {
        if let Some(verb) = noun.find_subcommand(typed) {
            elsewhere.push(format!("{prefix} {} {}", noun.get_name(), verb.get_name()));
        }
    }
    if !elsewhere.is_empty() {
        return elsewhere;
    }

    visible(parent)
        .map(Command::get_name)
        .filter(|name| is_slip(typed, name))
        .map(full_name)
        .collect()
}

/// Checks whether `typed` is the start of `name`, or differs from it by a typing error.
fn is_slip(typed: &str, name: &str) -> bool {
    // One wrong letter in a word of three makes another word, such as `net` for `get` and `set`.
    let errors_max = typed.len().max(name.len()) / 4;
    let is_start = typed.len() >= 3 && name.starts_with(typed);

    is_start || strsim::damerau_levenshtein(typed, name) <= errors_max
}

fn visible(parent: &Command) -> impl Iterator<Item = &Command> {
    parent
        .get_subcommands()
        .filter(|command| !command.is_hide_set())
}

fn quoted(commands: &[String]) -> Vec<String> {
    commands.iter().map(|name| format!("`{name}`")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(line: &str) -> String {
        let words = format!("labkeeper {line}");
        crate::parse(words.split(' ').map(Into::into))
            .expect_err(line)
            .to_string()
    }

    #[test]
    fn suggestion_has_the_meaning_or_the_spelling_of_the_word() {
        for (line, expected) in [
            ("drain lab-a", "did you mean `labkeeper cluster drain`?"),
            ("--endpoint a:1 shelve x", "`labkeeper alarms shelve`?"),
            (
                "pause x",
                "`labkeeper ramp pause` or `labkeeper runs pause`?",
            ),
            ("plot a/b/c", "did you mean `labkeeper history`?"),
            ("hsitory", "did you mean `labkeeper history`?"),
            ("presets restor x", "`labkeeper preset restore`?"),
            ("ramp faster", "takes one of: ls, pause, resume, stop"),
            ("alrms", "`labkeeper alarms`?"),
            ("vision", "list the commands with `labkeeper help --all`"),
            ("run anneal top=4 dwell=2h", "use `labkeeper runs start`"),
        ] {
            let error = refusal(line);
            assert!(error.ends_with(expected), "{line}: {error}");
        }
    }

    #[test]
    fn each_meaning_leads_from_an_unknown_word_to_a_command() {
        let root = crate::definition();
        for (words, commands) in MEANINGS {
            for word in *words {
                assert!(root.find_subcommand(word).is_none(), "{word}");
            }
            for command in *commands {
                let line = format!("labkeeper {command}");
                let words: Vec<OsString> = line.split(' ').map(Into::into).collect();
                assert_eq!(command_path(&root, &words).len(), words.len(), "{line}");
            }
        }
    }
}
