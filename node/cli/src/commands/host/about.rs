//! Information about the program itself: build details, manual pages and shell completions.

use crate::error::CliError;
use crate::output::{JsonLayout, Output};
use labkeeper_model::ErrorCode;
use serde::Serialize;
use std::path::PathBuf;

/// The output of `--version --json`. Its keys are stable.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Build {
    /// The Labkeeper version.
    pub version: &'static str,
    /// The source commit. Set only for packages that are built from a git checkout.
    pub commit: Option<&'static str>,
    /// The target platform.
    pub target: &'static str,
    /// The compiler version, as `rustc --version` prints it.
    pub compiler: &'static str,
    /// The newest feature level that this build supports.
    pub level: u32,
    /// The newest on-disk formats that this build writes. It reads all earlier ones too.
    pub formats: Formats,
}

/// Version numbers of the on-disk formats.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Formats {
    /// The format version of the data directory.
    pub data_directory: u32,
    /// The format version of snapshots.
    pub snapshot: u32,
}

/// Print a shell completion script
#[derive(Debug, clap::Args)]
pub(crate) struct CompletionsArgs {
    /// Shell to generate the script for
    shell: clap_complete::Shell,
}

/// Write a manual page for each command
#[derive(Debug, clap::Args)]
pub(crate) struct ManArgs {
    /// Output directory
    dir: PathBuf,
}

/// Runs `version`.
pub(crate) fn version(build: &Build, json: bool) -> Result<(), CliError> {
    let output = Output { json };
    if json {
        return output.json(build, JsonLayout::Document);
    }
    output.line(format!("labkeeper {}", build.version))
}

/// Runs `completions`.
pub(crate) fn completions(
    args: &CompletionsArgs,
    mut definition: clap::Command,
) -> Result<(), CliError> {
    // Generate into a buffer, because `clap_complete` panics on a write error.
    let mut script = vec![];
    clap_complete::generate(args.shell, &mut definition, "labkeeper", &mut script);
    Output { json: false }.text(&String::from_utf8_lossy(&script))
}

/// Runs `man`.
pub(crate) fn man(ManArgs { dir }: &ManArgs, definition: clap::Command) -> Result<(), CliError> {
    let written =
        std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(definition, dir));
    written.map_err(|error| {
        CliError::failed_with(
            ErrorCode::BadRequest,
            format!("{}: {error}", dir.display()),
            "specify another directory",
        )
    })
}
