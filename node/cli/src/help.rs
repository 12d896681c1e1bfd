//! Adds command headings and examples to `--help`.
//!
//! clap has no headings for subcommands. The top-level help therefore uses a template with the
//! descriptions from clap's definition. `--help` lists [`EVERYDAY`], and `help --all` lists
//! [`HEADINGS`]. All commands stay visible to completions and manual pages.

use clap::Command;
use std::ffi::OsString;

/// Headings with their top-level commands, in the order of the help.
type Headings = &'static [(&'static str, &'static [&'static str])];

/// The commands of a day in the lab.
const EVERYDAY: Headings = &[
    ("Getting started", &["demo", "dev", "setup", "login"]),
    ("Values and history", &["tags", "get", "watch", "history"]),
    (
        "Setpoints and actions",
        &["set", "call", "stop", "ramp", "preset"],
    ),
    (
        "Runs, alarms and the logbook",
        &["runs", "alarms", "ack", "note", "logbook"],
    ),
    ("The site", &["site", "status", "doctor"]),
];

/// All commands. Each heading is also a page of the reference.
pub(super) const HEADINGS: Headings = &[
    ("Getting started", &["dev", "demo", "sim", "setup"]),
    (
        "Values and history",
        &["tags", "get", "watch", "history", "export"],
    ),
    (
        "Setpoints and actions",
        &[
            "set",
            "call",
            "stop",
            "ramp",
            "preset",
            "cancel",
            "select",
            "countersign",
            "commands",
            "control",
            "why",
            "run",
        ],
    ),
    (
        "Alarms and interlocks",
        &["alarms", "ack", "interlocks", "outage", "notify"],
    ),
    ("Runs", &["runs", "programs"]),
    ("Logbook", &["note", "logbook"]),
    (
        "Site configuration and devices",
        &["site", "screen", "profile", "device", "driver"],
    ),
    (
        "Cluster and nodes",
        &[
            "cluster", "node", "gate", "restart", "rejoin", "backup", "restore",
        ],
    ),
    (
        "Diagnostics",
        &["status", "health", "doctor", "tree", "support", "version"],
    ),
    (
        "Authentication and audit",
        &[
            "login", "logout", "whoami", "user", "token", "secret", "oidc", "access", "audit",
        ],
    ),
    ("Shell integration", &["completions", "man"]),
];

/// A description and a command line.
type Example = (&'static str, &'static str);

/// The examples of each command, by its full name.
const EXAMPLES: &[(&str, &[Example])] = &[
    (
        "labkeeper",
        &[
            (
                "Start a simulated lab and a cluster on this host",
                "labkeeper demo",
            ),
            ("Show the values of a segment", "labkeeper get 'cryo/**'"),
            (
                "Write a setpoint",
                "labkeeper set cryo/chiller-1/temperature_setpoint 12.5",
            ),
        ],
    ),
    (
        "labkeeper get",
        &[
            (
                "Show one tag",
                "labkeeper get cryo/chiller-1/outlet_temperature",
            ),
            (
                "Show all tags of a segment as JSON",
                "labkeeper get 'cryo/**' --json",
            ),
            (
                "Read a device now",
                "labkeeper get --fresh furnace/psu-1/voltage",
            ),
        ],
    ),
    (
        "labkeeper watch",
        &[(
            "Watch all temperatures until Ctrl-C",
            "labkeeper watch '*/*/*temperature*'",
        )],
    ),
    (
        "labkeeper history",
        &[
            (
                "Show the last hour",
                "labkeeper history cryo/chiller-1/outlet_temperature",
            ),
            (
                "Show last night, in this computer's time zone",
                "labkeeper history cryo/chiller-1/outlet_temperature --from yesterday 18:00 --to 8:00",
            ),
            (
                "Print the last week as CSV",
                "labkeeper history cryo/chiller-1/outlet_temperature --from -7d --csv",
            ),
            (
                "Print CSV with a column per tag",
                "labkeeper history 'cryo/chiller-1/*' --wide --every 10s",
            ),
        ],
    ),
    (
        "labkeeper export",
        &[(
            "Export the last week of a segment",
            "labkeeper export 'cryo/**' --from -7d --out cryo-week",
        )],
    ),
    (
        "labkeeper set",
        &[
            (
                "Write a setpoint, and wait until it has been read back from the device",
                "labkeeper set cryo/chiller-1/temperature_setpoint 12.5 --wait verified --reason cooldown",
            ),
            (
                "Ramp to a value at 0.5 of the tag's unit per minute",
                "labkeeper set cryo/chiller-1/temperature_setpoint 20 --ramp 0.5/min",
            ),
        ],
    ),
    (
        "labkeeper preset",
        &[
            (
                "Save the setpoints of a segment",
                "labkeeper preset save night 'cryo/**'",
            ),
            ("Compare them with the lab", "labkeeper preset diff night"),
            (
                "Review and write them",
                "labkeeper preset restore night --reason evening",
            ),
            ("Write back the earlier values", "labkeeper preset undo"),
        ],
    ),
    (
        "labkeeper stop",
        &[
            (
                "Stop a ramp or a move",
                "labkeeper stop cryo/magnet-1/current_setpoint",
            ),
            (
                "Stop everything that a device is doing",
                "labkeeper stop magnet-1",
            ),
            (
                "Stop run 12, which then executes its cleanup",
                "labkeeper stop 12",
            ),
        ],
    ),
    (
        "labkeeper call",
        &[
            (
                "Call an action",
                "labkeeper call vacuum/pump/start --reason pumpdown",
            ),
            (
                "Select the action first, and confirm it at a prompt",
                "labkeeper call vacuum/pump/vent --select",
            ),
        ],
    ),
    (
        "labkeeper alarms",
        &[
            ("List the current alarms", "labkeeper alarms"),
            (
                "Acknowledge an alarm",
                "labkeeper alarms ack cryo/chiller-1/temperature/high",
            ),
        ],
    ),
    (
        "labkeeper alarms shelve",
        &[(
            "Shelve an alarm for two hours",
            "labkeeper alarms shelve cryo/chiller-1/temperature/high --for 2h --reason calibration",
        )],
    ),
    (
        "labkeeper site apply",
        &[
            (
                "Show the changes, and apply them after confirmation",
                "labkeeper site apply site.toml",
            ),
            (
                "Apply without confirmation",
                "labkeeper site apply site.toml --yes --reason commissioning",
            ),
        ],
    ),
    (
        "labkeeper note",
        &[(
            "Write a note about a device",
            "labkeeper note refilled --about cryo/chiller-1",
        )],
    ),
    (
        "labkeeper logbook",
        &[(
            "Search the last month",
            "labkeeper logbook search leak --from -30d",
        )],
    ),
    (
        "labkeeper cluster status",
        &[(
            "Explain the choice of each segment's owner",
            "labkeeper cluster status --why",
        )],
    ),
    (
        "labkeeper cluster drain",
        &[(
            "Move a node's segments to other nodes before maintenance",
            "labkeeper cluster drain lab-b --reason upgrade",
        )],
    ),
    (
        "labkeeper backup",
        &[
            ("Create a backup", "labkeeper backup site.backup"),
            ("Verify a backup", "labkeeper backup verify site.backup"),
        ],
    ),
    (
        "labkeeper restore",
        &[(
            "Rehearse a restore, without contacting any device",
            "labkeeper restore site.backup --rehearsal",
        )],
    ),
    (
        "labkeeper login",
        &[(
            "Log in as the user ann",
            "labkeeper login ann --endpoint lab-a:7600",
        )],
    ),
    (
        "labkeeper user add",
        &[(
            "Add a user who can operate one segment",
            "labkeeper user add bob operator@segment/cryo",
        )],
    ),
    (
        "labkeeper token create",
        &[(
            "Create a read-only token that belongs to the site",
            "labkeeper token create prometheus viewer --site",
        )],
    ),
];

/// Groups the everyday commands under headings, and adds the examples.
pub(super) fn add_headings_and_examples(root: Command) -> Command {
    let advice = "Run `labkeeper help --all` for all commands, and `labkeeper help COMMAND` for the options of one.";
    let template = template(&root, EVERYDAY, advice);
    add_examples(root.help_template(template), "")
}

/// Makes the top-level help list every command.
pub(super) fn list_all_commands(root: Command) -> Command {
    let advice = "Run `labkeeper help COMMAND` for the options of a command.";
    let template = template(&root, HEADINGS, advice);
    root.help_template(template)
}

/// Recognizes `help --all` and `--help --all`. clap's own `help` command takes no options.
pub(super) fn asks_for_all_commands(words: &[OsString]) -> bool {
    let has = |names: &[&str]| {
        words
            .iter()
            .any(|word| names.iter().any(|name| word == *name))
    };
    if !has(&["help", "--help", "-h"]) || !has(&["--all", "-a"]) {
        return false;
    }

    // In `alarms --all --help`, both words belong to that command.
    crate::unknown_command::command_path(&crate::definition(), words).len() == 1
}

/// Returns the template of the top-level help. See [`Command::help_template`] for its placeholders.
fn template(root: &Command, headings: Headings, advice: &str) -> String {
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let width = headings
        .iter()
        .flat_map(|(_, names)| names.iter().map(|name| name.len()))
        .max()
        .unwrap_or(0);

    let mut lines = vec!["{about-with-newline}\n{usage-heading} {usage}".to_owned()];
    for (heading, names) in headings {
        lines.push(format!("\n{header}{heading}:{header:#}"));
        for name in *names {
            let about = root
                .find_subcommand(name)
                .and_then(Command::get_about)
                .map(ToString::to_string)
                .unwrap_or_default();
            lines.push(format!("  {literal}{name:width$}{literal:#}  {about}"));
        }
    }

    lines.push(format!("\n{advice}"));
    lines.push(format!(
        "\n{header}Options:{header:#}\n{{options}}{{after-help}}"
    ));
    lines.join("\n")
}

/// Adds the examples to a command and its subcommands. `parent` is the parent's full name, and is
/// empty for the root.
fn add_examples(mut command: Command, parent: &str) -> Command {
    let full_name = format!("{parent} {}", command.get_name())
        .trim_start()
        .to_owned();
    let header = *command.get_styles().get_header();
    let blocks = example_blocks(&full_name, "  ");
    if !blocks.is_empty() {
        command = command.after_help(format!("{header}Examples:{header:#}\n{blocks}"));
    }

    command.mut_subcommands(|subcommand| add_examples(subcommand, &full_name))
}

/// Returns a command's examples as shell text, with `indent` before each line. The text is empty if
/// the command has no examples.
pub(super) fn example_blocks(full_name: &str, indent: &str) -> String {
    let examples = EXAMPLES
        .iter()
        .filter(|(name, _)| *name == full_name)
        .flat_map(|(_, examples)| examples.iter());
    examples
        .map(|(description, line)| format!("{indent}# {description}\n{indent}{line}"))
        .collect::<Vec<_>>()
        .join("\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{definition, full_definition, parse};

    /// Returns the help that a command line prints.
    fn help(line: &str) -> String {
        let help = definition()
            .try_get_matches_from(line.split(' '))
            .expect_err("the help");
        assert_eq!(
            help.kind(),
            clap::error::ErrorKind::DisplayHelp,
            "{line}: {help}"
        );
        help.render().to_string()
    }

    #[test]
    fn every_command_has_exactly_one_heading() {
        let root = definition();
        let mut visible: Vec<&str> = root.get_subcommands().map(Command::get_name).collect();
        let mut listed: Vec<&str> = HEADINGS
            .iter()
            .flat_map(|(_, names)| names.iter().copied())
            .collect();
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, visible, "list each command once in HEADINGS");
    }

    #[test]
    fn top_level_help_has_only_the_everyday_commands_and_the_options() {
        let root = definition();
        let everyday: Vec<&str> = EVERYDAY
            .iter()
            .flat_map(|(_, names)| names.iter().copied())
            .collect();
        assert!(everyday.len() <= 22, "move a command out of EVERYDAY");

        for line in ["labkeeper -h", "labkeeper --help", "labkeeper help"] {
            let text = help(line);
            for (heading, names) in EVERYDAY {
                assert!(
                    text.contains(&format!("\n{heading}:\n  {} ", names[0])),
                    "{heading}: {text}"
                );
            }
            for command in root.get_subcommands() {
                let about = command.get_about().expect("a description");
                assert_eq!(
                    text.contains(&format!("  {about}\n")),
                    everyday.contains(&command.get_name()),
                    "{about}: {text}"
                );
            }
            for expected in ["--endpoint <HOST:PORT>", "--version", "help --all"] {
                assert!(text.contains(expected), "{text}");
            }
        }
    }

    #[test]
    fn full_help_has_every_command() {
        let asks = |line: &str| {
            let words: Vec<OsString> = line.split(' ').map(Into::into).collect();
            asks_for_all_commands(&words)
        };
        assert!(asks("labkeeper help --all") && asks("labkeeper --as ann --help --all"));
        assert!(!asks("labkeeper alarms --all --help") && !asks("labkeeper help"));

        let text = list_all_commands(definition()).render_help().to_string();
        for command in definition().get_subcommands() {
            let about = command.get_about().expect("a description");
            assert!(text.contains(&format!("  {about}\n")), "{about}: {text}");
        }
    }

    #[test]
    fn older_names_have_manual_pages_but_are_not_in_the_help() {
        let folder = tempfile::tempdir().expect("a folder");
        clap_mangen::generate_to(full_definition(), folder.path()).expect("pages");

        for (parent, name) in [
            ("labkeeper", "run"),
            ("labkeeper ramp", "hold"),
            ("labkeeper preset", "cancel"),
            ("labkeeper outage", "end"),
        ] {
            let page = format!("{}-{name}.1", parent.replace(' ', "-"));
            assert!(folder.path().join(&page).exists(), "{page}");
            let text = help(&format!("{parent} --help"));
            assert!(!text.contains(&format!("\n  {name} ")), "{text}");
        }
    }

    #[test]
    fn every_example_parses_and_ends_the_help_of_its_command() {
        for (name, examples) in EXAMPLES {
            for flag in ["-h", "--help"] {
                let text = help(&format!("{name} {flag}"));
                assert!(
                    text.trim_end()
                        .ends_with(&format!("Examples:\n{}", example_blocks(name, "  "))),
                    "{name}: {text}"
                );
            }
            for (_, line) in *examples {
                assert!(
                    line.starts_with(*name),
                    "{line} is not an example of {name}"
                );
                // No quoted argument contains a space.
                let parsed = parse(
                    line.split(' ')
                        .map(|word| std::ffi::OsString::from(word.trim_matches('\''))),
                );
                assert!(matches!(parsed, Ok(Some(_))), "{line}: {parsed:?}");
            }
        }
    }
}
