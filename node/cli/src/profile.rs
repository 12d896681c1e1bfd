//! `labkeeper profile`: the profiles that come with the program. No node is asked.

use super::error::CliError;
use super::output::{Form, Output, row};
use super::site_sheet::replace;
use labkeeper_config::{ConfigError, Profile, read_text};
use labkeeper_model::ErrorCode;
use serde_json::json;
use std::path::{Path, PathBuf};

/// List the profiles of instruments that come with the program, and copy one into a site file
#[derive(Debug, clap::Subcommand)]
pub(super) enum ProfileCommand {
    /// Say which there are, and how far each was tried
    List {
        /// Print JSON with stable keys
        #[arg(long)]
        json: bool,
    },
    /// Copy one to the end of a site file, to be read and changed there
    Add {
        /// Which
        #[arg(value_parser = named)]
        name: Profile,
        /// The site file
        #[arg(default_value = "site.toml")]
        file: PathBuf,
        /// Print JSON with stable keys
        #[arg(long)]
        json: bool,
    },
}

fn named(name: &str) -> Result<Profile, String> {
    let known = || Profile::ALL.iter().map(|profile| profile.name).collect::<Vec<_>>().join(", ");
    Profile::ALL.iter().copied().find(|profile| profile.name == name).ok_or_else(|| format!("there are {}", known()))
}

/// Runs the command.
///
/// # Errors
/// The file cannot be read or written, or has that profile: then it is as it was.
pub(super) fn run(command: ProfileCommand) -> Result<(), CliError> {
    match command {
        ProfileCommand::List { json } => list(Output { json }),
        ProfileCommand::Add { name, file, json } => add(name, &file, Output { json }),
    }
}

/// The keys are a promise.
fn to_json(profile: &Profile) -> serde_json::Value {
    json!({ "name": profile.name, "about": profile.about(), "proof": profile.proof() })
}

fn list(output: Output) -> Result<(), CliError> {
    if output.json {
        return output.json(&Profile::ALL.iter().map(to_json).collect::<Vec<_>>(), Form::Document);
    }
    let rows = Profile::ALL.iter().map(|profile| row([profile.name, profile.about(), profile.proof()]));
    output.table(&std::iter::once(row(["PROFILE", "FOR", "PROOF"])).chain(rows).collect::<Vec<_>>())
}

fn add(profile: Profile, path: &Path, output: Output) -> Result<(), CliError> {
    let file = path.display().to_string();
    let text = profile.added_to(&read_text(path, ErrorCode::SiteUnreadable)?, &file)?;
    replace(path, &text).map_err(|error| ConfigError::unreadable(ErrorCode::SiteUnreadable, &file, &error.to_string()))?;
    if output.json {
        return output.json(&to_json(&profile), Form::Document);
    }
    output.line(format!("{file}: added [profiles.{}]. {}.", profile.name, profile.proof()))?;
    output.line(format!("A device uses it with profile = \"{}\", beside its segment and address.", profile.name))
}
