//! Gives commands and options the other names that users try, such as `list` for `ls`.
//!
//! These names appear in no help text, so that the help has one word for each thing.

use clap::{Arg, Command};

/// Top-level commands with their other names. `runs` has no singular, because `run` is the
/// released name of `call`.
const OTHER_NAMES: &[(&str, &[&str])] = &[
    ("alarms", &["alarm"]),
    ("commands", &["command"]),
    ("device", &["devices"]),
    ("get", &["read"]),
    ("interlocks", &["interlock"]),
    ("logbook", &["notes"]),
    ("outage", &["outages"]),
    ("preset", &["presets"]),
    ("profile", &["profiles"]),
    ("programs", &["program"]),
    ("ramp", &["ramps"]),
    ("screen", &["screens"]),
    ("secret", &["secrets"]),
    ("set", &["write"]),
    ("status", &["nodes"]),
    ("tags", &["tag", "ls", "list"]),
    ("token", &["tokens"]),
    ("user", &["users"]),
];

/// The verbs that mean the same under every command.
const SAME_VERBS: &[&[&str]] = &[&["ls", "list"], &["rm", "remove", "delete"]];

/// Adds the other names to the whole command tree.
pub(crate) fn add_other_names(root: Command) -> Command {
    root.mut_subcommands(|command| {
        let found = OTHER_NAMES
            .iter()
            .find(|(name, _)| *name == command.get_name());
        let others = found.map_or(&[][..], |(_, others)| *others);

        add_other_verbs(command.aliases(others.iter().copied()))
    })
}

fn add_other_verbs(command: Command) -> Command {
    let command = command.mut_args(add_other_option_name);

    command.mut_subcommands(|mut verb| {
        let name = verb.get_name().to_owned();
        let groups = SAME_VERBS
            .iter()
            .filter(|group| group.contains(&name.as_str()));
        for other in groups.flat_map(|group| group.iter().copied()) {
            if other != name && verb.get_all_aliases().all(|alias| alias != other) {
                verb = verb.alias(other);
            }
        }
        add_other_verbs(verb)
    })
}

/// Lets `--since` and `--until` stand for the ends of a time range.
fn add_other_option_name(option: Arg) -> Arg {
    let is_time = option
        .get_value_names()
        .is_some_and(|names| names.iter().any(|name| name.as_str() == "TIME"));

    match option.get_long() {
        Some("from") if is_time => option.alias("since"),
        Some("to") if is_time => option.alias("until"),
        _ => option,
    }
}

#[cfg(test)]
mod tests {
    use crate::{definition, parse};
    use clap::Command;

    /// The commands that have verbs, but whose subject is not a list.
    const WITHOUT_LIST: &[&str] = &[
        "labkeeper access",
        "labkeeper backup",
        "labkeeper cluster level",
        "labkeeper cluster time",
        "labkeeper history",
        "labkeeper oidc",
        "labkeeper site",
        "labkeeper tree",
    ];
    /// The commands that take a file or a tag in the place of a verb.
    const NEED_AN_ARGUMENT: &[&str] = &["labkeeper backup", "labkeeper history"];

    /// Returns the full name of each command below `command` that has verbs.
    fn nouns(command: &Command, full_name: &str) -> Vec<String> {
        let mut found = vec![];
        for child in command.get_subcommands() {
            let full_name = format!("{full_name} {}", child.get_name());
            if child.has_subcommands() {
                found.extend(nouns(child, &full_name));
                found.push(full_name);
            }
        }
        found
    }

    fn parsed(line: &str) -> String {
        match parse(line.split(' ').map(Into::into)) {
            Ok(Some(arguments)) => format!("{:?}", arguments.command),
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn every_noun_works_without_a_verb_and_with_ls_and_list() {
        let nouns = nouns(&definition(), "labkeeper");
        assert!(nouns.len() > 20, "{nouns:?}");

        for noun in &nouns {
            if !NEED_AN_ARGUMENT.contains(&noun.as_str()) {
                parsed(noun);
                parsed(&format!("{noun} --json"));
            }
            if !WITHOUT_LIST.contains(&noun.as_str()) {
                // If either word were taken for an argument, the results would differ.
                assert_eq!(
                    parsed(&format!("{noun} ls")),
                    parsed(&format!("{noun} list"))
                );
            }
        }
    }

    #[test]
    fn other_names_mean_the_same() {
        for (other, name) in [
            ("presets", "preset"),
            ("alarm list --all", "alarms ls --all"),
            ("ls", "tags"),
            ("user delete bob", "user rm bob"),
            ("runs rm 3", "runs delete 3"),
            ("history a/b/c --since 2h", "history a/b/c --from 2h"),
        ] {
            assert_eq!(
                parsed(&format!("labkeeper {other}")),
                parsed(&format!("labkeeper {name}"))
            );
        }
    }
}
