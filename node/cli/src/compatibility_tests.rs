//! Checks that the flags, arguments and values of every release are still accepted.
//! `tests/released/VERSION/promises/flags.txt` lists them, generated from clap's definition. No
//! line may disappear, and no existing command may gain a required argument.
//!
//! With `LABKEEPER_PIN=DIR`, the test instead writes the current lines to DIR, for the next
//! release.

use super::*;
use clap::{Arg, Command};
use std::collections::BTreeSet;
use std::path::Path;

type Lines = BTreeSet<String>;

fn collect_command(command: &Command, prefix: &str, lines: &mut Lines) {
    let name = format!("{prefix}{}", command.get_name());
    lines.insert(name.clone());
    // clap's generated `help` is not part of the stable interface.
    let is_stable = |name: &str| name != "help";
    command
        .get_arguments()
        .filter(|arg| !arg.is_hide_set() && is_stable(arg.get_id().as_str()))
        .for_each(|arg| collect_argument(arg, &name, lines));
    let prefix = format!("{name} ");
    command
        .get_subcommands()
        .filter(|command| is_stable(command.get_name()))
        .for_each(|command| collect_command(command, &prefix, lines));
}

fn collect_argument(arg: &Arg, command: &str, lines: &mut Lines) {
    let name = match (arg.get_long(), arg.get_index()) {
        (Some(long), _) => format!("--{long}"),
        (None, index) => format!("<{}>", index.unwrap_or_default()),
    };
    let values = if arg.get_action().takes_values() {
        arg.get_num_args().map(|n| format!(" takes {n}"))
    } else {
        None
    };
    lines.insert(format!("{command} {name}{}", values.unwrap_or_default()));
    // An argument that took one value may be extended to take several.
    if arg
        .get_num_args()
        .is_some_and(|range| (range.min_values()..=range.max_values()).contains(&1))
    {
        lines.insert(format!("{command} {name} takes 1"));
    }
    let short = arg.get_short().map(|short| format!("is -{short}"));
    let possible = arg
        .get_possible_values()
        .into_iter()
        .map(|value| format!("may be {}", value.get_name()));
    let default = arg
        .get_default_values()
        .iter()
        .filter(|value| *value != "false");
    let default = default.map(|value| format!("is {} unless said", value.display()));
    lines.extend(
        short
            .into_iter()
            .chain(possible)
            .chain(default)
            .map(|property| format!("{command} {name} {property}")),
    );
    if arg.is_required_set() {
        lines.insert(format!("{command} needs {name}"));
    }
}

#[test]
fn released_flags_remain_and_no_required_argument_is_added() {
    let mut definition = Arguments::command();
    definition.build();
    let mut current = Lines::new();
    collect_command(&definition, "", &mut current);
    if let Some(dir) = std::env::var_os("LABKEEPER_PIN") {
        let text: String = current.iter().map(|line| format!("{line}\n")).collect();
        std::fs::write(Path::new(&dir).join("flags.txt"), text).expect("a file");
        return;
    }
    let crate_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    let releases = crate_dir
        .ancestors()
        .map(|dir| dir.join("tests/released"))
        .find(|dir| dir.exists())
        .expect("the releases");
    for release in std::fs::read_dir(releases).expect("a directory") {
        let Ok(text) =
            std::fs::read_to_string(release.expect("an entry").path().join("promises/flags.txt"))
        else {
            continue;
        };
        let released: Lines = text.lines().map(str::to_owned).collect();
        let removed: Vec<_> = released
            .difference(&current)
            .filter(|line| !line.contains(" needs "))
            .collect();
        assert!(
            removed.is_empty(),
            "released flags are missing; scripts depend on them, so keep them: {removed:#?}"
        );
        let is_required_by_released_command = |line: &&String| {
            line.split_once(" needs ")
                .is_some_and(|(command, _)| released.contains(command))
        };
        let newly_required: Vec<_> = current
            .difference(&released)
            .filter(is_required_by_released_command)
            .collect();
        assert!(
            newly_required.is_empty(),
            "these arguments became required; existing scripts omit them, so make them optional: {newly_required:#?}"
        );
    }
}
