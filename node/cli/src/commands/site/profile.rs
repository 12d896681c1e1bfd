//! `labkeeper profile`: lists and copies the built-in instrument profiles. It contacts no node.

use super::csv::replace_file;
use crate::error::CliError;
use crate::output::{JsonLayout, Output, row};
use labkeeper_config::{ConfigError, Profile, read_text};
use labkeeper_model::ErrorCode;
use serde_json::json;
use std::path::{Path, PathBuf};

/// List the built-in instrument profiles, or add one to a site file
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ProfileCommand {
    /// List the profiles and how each was tested
    List {
        /// Print JSON with stable keys
        #[arg(long)]
        json: bool,
    },
    /// Append a profile to a site file, where you can review and edit it
    Add {
        /// Name of the profile
        #[arg(value_parser = parse_profile)]
        name: Profile,
        /// Site file
        #[arg(default_value = "site.toml")]
        file: PathBuf,
        /// Print JSON with stable keys
        #[arg(long)]
        json: bool,
    },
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
///
/// # Errors
/// Fails if the file cannot be read or written, or already contains the profile. The file is then
/// unchanged.
pub(crate) fn run(command: ProfileCommand) -> Result<(), CliError> {
    match command {
        ProfileCommand::List { json } => list(Output { json }),
        ProfileCommand::Add { name, file, json } => add(name, &file, Output { json }),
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
    let text = profile.append_to(&read_text(path, ErrorCode::SiteUnreadable)?, &file)?;
    replace_file(path, &text).map_err(|error| {
        ConfigError::unreadable(ErrorCode::SiteUnreadable, &file, &error.to_string())
    })?;
    if output.json {
        return output.json(&to_json(&profile), JsonLayout::Document);
    }
    output.line(format!(
        "{file}: added [profiles.{}]. {}.",
        profile.name,
        profile.test_status()
    ))?;
    output.line(format!(
        "To use it, set profile = \"{}\" on a device, next to its segment and address.",
        profile.name
    ))
}
