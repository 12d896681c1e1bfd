//! `labkeeper profile`: lists the built-in instrument profiles, and copies them into a site file. It
//! contacts no node.

use crate::atomic_file;
use crate::error::CliError;
use crate::output::{JsonLayout, Output, note, prompt, row};
use labkeeper_config::{ChosenLimits, ConfigError, LabLimit, Profile, UpdatedCopy, read_text};
use labkeeper_model::ErrorCode;
use labkeeper_model::site::Limits;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The start of a site file that `profile add` creates.
const NEW_SITE: &str = "[site]\nname = \"My lab\"\n\n[segments.hall]\n";

/// The subcommands of `profile`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ProfileCommand {
    /// List the profiles and how each was tested
    List {
        /// Print JSON with stable keys
        #[arg(long)]
        json: bool,
    },
    /// Append a profile to a site file, where you can review and edit it
    ///
    /// Creates the file if there is none. Asks for the limits that only the lab can know, or warns
    /// about them without a terminal.
    Add(ProfileInFile),
    /// Replace a site file's copy of a profile with the built-in one
    ///
    /// Keeps the copy's limits, lists what else it changes, and saves the previous file as
    /// FILE.NAME.bak. Refuses if the copy has keys of your own, such as a ramp or an alarm.
    Update(ProfileInFile),
}

#[derive(Debug, clap::Args)]
pub(crate) struct ProfileInFile {
    /// Name of the profile
    #[arg(value_parser = parse_profile)]
    name: Profile,
    /// Site file
    #[arg(default_value = "site.toml")]
    file: PathBuf,
    /// Print JSON with stable keys
    #[arg(long)]
    json: bool,
}

fn parse_profile(name: &str) -> Result<Profile, String> {
    let known = || {
        Profile::ALL
            .iter()
            .map(|profile| profile.name)
            .collect::<Vec<_>>()
            .join(", ")
    };
    Profile::ALL
        .iter()
        .copied()
        .find(|profile| profile.name == name)
        .ok_or_else(|| format!("available profiles: {}", known()))
}

/// Runs the command.
pub(crate) fn run(command: ProfileCommand) -> Result<(), CliError> {
    match command {
        ProfileCommand::List { json } => list(Output { json }),
        ProfileCommand::Add(ProfileInFile { name, file, json }) => {
            add(name, &file, Output { json })
        }
        ProfileCommand::Update(ProfileInFile { name, file, json }) => {
            update(name, &file, Output { json })
        }
    }
}

/// Returns a profile as JSON. Its keys are stable.
fn to_json(profile: &Profile) -> serde_json::Value {
    json!({ "name": profile.name, "about": profile.description(), "proof": profile.test_status() })
}

fn list(output: Output) -> Result<(), CliError> {
    if output.json {
        return output.json(
            &Profile::ALL.iter().map(to_json).collect::<Vec<_>>(),
            JsonLayout::Document,
        );
    }

    let rows = Profile::ALL
        .iter()
        .map(|profile| row([profile.name, profile.description(), profile.test_status()]));
    output.table(
        &std::iter::once(row(["PROFILE", "INSTRUMENT", "TESTING"]))
            .chain(rows)
            .collect::<Vec<_>>(),
    )
}

fn add(profile: Profile, path: &Path, output: Output) -> Result<(), CliError> {
    let file = path.display().to_string();
    let is_new =
        fs::symlink_metadata(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
    let read = || {
        if is_new {
            Ok(NEW_SITE.to_owned())
        } else {
            read_text(path, ErrorCode::SiteUnreadable)
        }
    };

    let mut limits = ChosenLimits::new();
    if output.is_interactive() && prompt::can_prompt() {
        // A refusal must come before the questions.
        profile.append_to(&read()?, &file)?;
        limits = ask_for_limits(profile)?;
    }

    // The user may have edited the file during the questions.
    let text = profile.append_with_limits(&read()?, &file, &limits)?;
    atomic_file::update(path, text.as_bytes()).map_err(|error| write_error(path, &error))?;
    let open_limits = warn_of_open_limits(profile, &limits);

    if output.json {
        let mut json = to_json(&profile);
        json["created"] = is_new.into();
        json["open_limits"] = open_limits.into();
        return output.json(&json, JsonLayout::Document);
    }

    if is_new {
        output.line(format!("{file}: created, with the segment \"hall\"."))?;
    }
    output.line(format!(
        "{file}: added [profiles.{}]. {}.",
        profile.name,
        profile.test_status()
    ))?;
    output.line(format!(
        "To use it, set profile = \"{}\" on a device, next to its segment and address.",
        profile.name
    ))?;
    if is_new {
        output.lines(format!(
            "\n[devices.NAME]\nsegment = \"hall\"\naddress = \"HOST:PORT\"\nprofile = \"{}\"",
            profile.name
        ))?;
    }
    Ok(())
}

fn update(profile: Profile, path: &Path, output: Output) -> Result<(), CliError> {
    let file = path.display().to_string();
    let name = profile.name;
    let mut json = to_json(&profile);
    let Some(updated) = profile.update_in(&read_text(path, ErrorCode::SiteUnreadable)?, &file)?
    else {
        if output.json {
            json["updated"] = false.into();
            return output.json(&json, JsonLayout::Document);
        }
        return output.line(format!(
            "{file}: [profiles.{name}] is already based on the current revision."
        ));
    };

    let backup = unused_backup_path(path, name);
    fs::copy(path, &backup).map_err(|error| write_error(&backup, &error))?;
    atomic_file::update(path, updated.text.as_bytes())
        .map_err(|error| write_error(path, &error))?;

    warn_of_changes(&updated, &backup);
    let open_limits = warn_of_open_limits(profile, &updated.kept_limits);

    if output.json {
        json["updated"] = true.into();
        json["backup"] = backup.display().to_string().into();
        json["replaced_keys"] = updated.replaced_keys.into();
        json["added_keys"] = updated.added_keys.into();
        json["removed_comment_lines"] = updated.removed_comment_lines.into();
        json["open_limits"] = open_limits.into();
        return output.json(&json, JsonLayout::Document);
    }

    output.line(format!(
        "{file}: updated [profiles.{name}]. The previous file is {}.",
        backup.display()
    ))?;
    output.line("Review the changes with `labkeeper site plan`.")
}

/// An earlier backup may have the only copy of the lab's edits, so it is never overwritten.
fn unused_backup_path(path: &Path, profile: &str) -> PathBuf {
    let mut backup = path.with_added_extension(format!("{profile}.bak"));
    let mut number = 1;

    while backup.exists() {
        number += 1;
        backup = path.with_added_extension(format!("{profile}.{number}.bak"));
    }
    backup
}

/// Names everything that may have been an edit of the lab.
fn warn_of_changes(updated: &UpdatedCopy, backup: &Path) {
    if !updated.replaced_keys.is_empty() {
        note(format!(
            "warning: these keys of the old copy were changed: {}; if any was your own, add it to your devices",
            updated.replaced_keys.join(", ")
        ));
    }

    if !updated.added_keys.is_empty() {
        note(format!(
            "warning: these keys were added: {}; if you had deleted any, delete it again",
            updated.added_keys.join(", ")
        ));
    }

    if !updated.removed_comment_lines.is_empty() {
        let lines = updated.removed_comment_lines.iter().map(usize::to_string);
        note(format!(
            "warning: the comments in these lines of {} were removed: {}; copy back any that was your own",
            backup.display(),
            lines.collect::<Vec<_>>().join(", ")
        ));
    }
}

fn write_error(path: &Path, error: &io::Error) -> ConfigError {
    let file = path.display().to_string();
    ConfigError::unreadable(ErrorCode::SiteUnreadable, &file, &error.to_string())
}

fn ask_for_limits(profile: Profile) -> Result<ChosenLimits, CliError> {
    let setpoints = profile.lab_limits();
    if !setpoints.is_empty() {
        note(
            "Type the lowest and the highest value that your equipment tolerates, or press Enter to skip.",
        );
    }

    let mut chosen = ChosenLimits::new();
    for setpoint in setpoints {
        if let Some(limits) = ask_for_limit(&setpoint)? {
            chosen.insert(setpoint.tag, limits);
        }
    }
    Ok(chosen)
}

fn ask_for_limit(setpoint: &LabLimit) -> Result<Option<Limits>, CliError> {
    let range = setpoint
        .range
        .map(|Limits { min, max }| format!(" [{min} {max}]"))
        .unwrap_or_default();
    let question = format!("Limits of {}{range}:", with_unit(setpoint));

    loop {
        let answer = prompt::ask_line(&question)?;
        if answer.is_empty() {
            return Ok(None);
        }
        match setpoint.parse(&answer) {
            Ok(limits) => return Ok(Some(limits)),
            Err(problem) => note(problem),
        }
    }
}

/// Warns of the setpoints that lack the lab's limits, and returns their names.
fn warn_of_open_limits(profile: Profile, chosen: &ChosenLimits) -> Vec<String> {
    let mut open = profile.lab_limits();
    open.retain(|setpoint| !chosen.contains_key(&setpoint.tag));

    for setpoint in &open {
        let problem = match setpoint.range {
            Some(Limits { min, max }) => {
                format!("has only the instrument's limits, {min} to {max}")
            }
            None => "has no limits, so any value is sent".to_owned(),
        };
        note(format!(
            "warning: {} {problem}; add `tags.{}.limits = {{ min = ..., max = ... }}` to each device",
            with_unit(setpoint),
            setpoint.tag
        ));
    }
    open.into_iter().map(|setpoint| setpoint.tag).collect()
}

fn with_unit(setpoint: &LabLimit) -> String {
    if setpoint.unit.is_empty() {
        return setpoint.tag.clone();
    }
    format!("{} ({})", setpoint.tag, setpoint.unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn update_keeps_every_earlier_backup() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("site.toml");
        let profile = parse_profile("scpi-supply").unwrap();

        for (driver, backup) in [("line", "scpi-supply.bak"), ("scpi", "scpi-supply.2.bak")] {
            let text = format!("[profiles.scpi-supply]\ndriver = '{driver}'\n");
            fs::write(&path, &text).unwrap();
            update(profile, &path, Output { json: true }).unwrap();

            let saved = fs::read_to_string(path.with_added_extension(backup)).unwrap();
            assert_eq!(saved, text);
        }
    }
}
