//! Embeds the web UI in the crate, as a table of files.
//!
//! It uses the first of these that is available:
//!
//! 1. the folder in `LABKEEPER_UI_DIST`, for packagers who build the UI elsewhere;
//! 2. `ui/dist`, which `make ui` writes;
//! 3. a build with npm in `OUT_DIR`, so that plain `cargo run` and `cargo install` include the UI.
//!    This downloads the UI's packages;
//! 4. a placeholder that explains how to build the UI. Cargo then shows a warning, or fails if the
//!    feature `require-ui` is set.

#[path = "embed/pack.rs"]
mod pack;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs, io};

const DIST_VARIABLE: &str = "LABKEEPER_UI_DIST";
/// The inputs of the npm build, relative to the repository.
const SOURCES: [&str; 3] = ["ui", "proto/labkeeper", "proto/rights.json"];
/// Folders that npm writes.
const GENERATED: [&str; 3] = ["node_modules", "dist", "gen"];

fn main() -> Result<(), Box<dyn Error>> {
    let crate_dir = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?);
    let out = PathBuf::from(env::var("OUT_DIR")?);
    println!("cargo::rerun-if-env-changed={DIST_VARIABLE}");
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=embed");

    let dist = match env::var_os(DIST_VARIABLE) {
        Some(dist) => prebuilt(dist.into()),
        None if crate_dir.join("dist/index.html").is_file() => prebuilt(crate_dir.join("dist")),
        None => build_with_npm(&crate_dir.join(".."), &out.join("sources")),
    };
    if let Err(problem) = &dist {
        let message = format!(
            "the web UI is not included: {problem}. Install Node 26 or later with npm, and run `make ui`."
        );
        if env::var_os("CARGO_FEATURE_REQUIRE_UI").is_some() {
            return Err(message.into());
        }
        println!("cargo::warning={message} The API and the command line work without it.");
    }
    let files = pack::files_below(dist.as_ref().unwrap_or(&crate_dir.join("embed/absent")))?;
    fs::write(out.join("assets.rs"), pack::table(dist.is_ok(), &files)?)?;
    Ok(())
}

fn prebuilt(dist: PathBuf) -> Result<PathBuf, String> {
    println!("cargo::rerun-if-changed={}", dist.display());
    if dist.join("index.html").is_file() {
        Ok(dist)
    } else {
        Err(format!("{} has no index.html", dist.display()))
    }
}

/// Builds a copy of the sources in `build_dir`, because a build script must not write to the source
/// tree.
fn build_with_npm(repository: &Path, build_dir: &Path) -> Result<PathBuf, String> {
    // The folder may not exist yet.
    let _ = fs::remove_dir_all(build_dir);
    for source in SOURCES {
        println!("cargo::rerun-if-changed=../{source}");
        copy(&repository.join(source), &build_dir.join(source))
            .map_err(|error| format!("cannot copy {source}: {error}"))?;
    }
    let ui = build_dir.join("ui");
    npm(&ui, &["ci", "--include=dev", "--no-audit", "--no-fund"])?;
    npm(&ui, &["run", "build"])?;
    // The packages take over 100 MB, and the next build installs them again.
    let _ = fs::remove_dir_all(ui.join("node_modules"));
    Ok(ui.join("dist"))
}

fn npm(dir: &Path, args: &[&str]) -> Result<(), String> {
    let output = Command::new("npm")
        .args(args)
        .current_dir(dir)
        .stdin(Stdio::null())
        .output();
    let output = output.map_err(|error| format!("cannot run npm: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    Err(format!(
        "`npm {}` failed: {}",
        args.join(" "),
        errors.lines().take(5).collect::<Vec<_>>().join(" ")
    ))
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if from.is_file() {
        fs::create_dir_all(to.parent().unwrap_or(to))?;
        return fs::copy(from, to).map(drop);
    }
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        if !GENERATED.iter().any(|generated| name == *generated) {
            copy(&from.join(&name), &to.join(&name))?;
        }
    }
    Ok(())
}
