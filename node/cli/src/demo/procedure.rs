//! Adds a procedure to the demo, if Python and the package `labkeeper` are available. It runs
//! `labkeeper driver`, as a user would.

use super::dir::{DRIVERS_DIR, DemoDir, PROCEDURE_DIR};
use crate::commands::site::driver::check_python_package;
use crate::output::note;
use labkeeper_drivers::python::InstalledDrivers;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::process::Command;

/// The variable that names the directory of installed drivers.
pub(super) const DRIVERS_ENV: &str = "LABKEEPER_DRIVERS";

/// The name and text of each file of the procedure.
const FILES: [(&str, &str); 2] = [
    (
        "pyproject.toml",
        include_str!("../../../../deploy/demo/procedure/pyproject.toml"),
    ),
    (
        "step_response.py",
        include_str!("../../../../deploy/demo/procedure/step_response.py"),
    ),
];

/// Returns the directory of drivers for the demo's nodes, unless they use their default. The
/// procedure needs its own if the user has chosen none and has installed no drivers, because only
/// root can create the default directory.
pub(super) fn own_drivers_dir(dir: &DemoDir) -> Option<PathBuf> {
    let has_drivers = || {
        InstalledDrivers::at(None)
            .digests()
            .is_ok_and(|digests| !digests.is_empty())
    };
    if !dir.file(PROCEDURE_DIR).exists() || std::env::var_os(DRIVERS_ENV).is_some() || has_drivers()
    {
        return None;
    }
    std::path::absolute(dir.file(DRIVERS_DIR)).ok()
}

/// Installs the procedure, and adds it to the site file of a new demo. The demo also works without
/// it, so a failure is only a note.
pub(super) async fn add(dir: &DemoDir) {
    // Most first demos have no Python package. That is no error.
    if check_python_package().is_err() {
        note(
            "hint: the demo starts without its Python program. To add it, install the Python \
             package (docs/start/python.md) and pass --fresh.",
        );
        return;
    }

    if let Err(reason) = install_and_configure(dir).await {
        // Without these files, a resumed demo does not look for the procedure.
        let _ = std::fs::remove_dir_all(dir.file(PROCEDURE_DIR));
        note(format!(
            "the demo starts without its Python program: {reason}"
        ));
    }
}

/// Installs the procedure of a resumed demo again, because the user may have chosen another
/// directory of drivers since.
pub(super) async fn reinstall(dir: &DemoDir) {
    if dir.file(PROCEDURE_DIR).exists()
        && let Err(reason) = run_driver_command(dir, &["install"]).await
    {
        note(format!(
            "warning: the program was not installed again; if the segment cryo gets no owner, pass --fresh: {reason}"
        ));
    }
}

async fn install_and_configure(dir: &DemoDir) -> Result<(), String> {
    write_files(&dir.file(PROCEDURE_DIR)).map_err(|error| error.to_string())?;
    run_driver_command(dir, &["install"]).await?;

    let site = dir.file("site.toml").display().to_string();
    run_driver_command(
        dir,
        &[
            "tags",
            "--site",
            &site,
            "--segment",
            "cryo",
            "--device",
            "step-response",
        ],
    )
    .await
}

fn write_files(folder: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(folder)?;
    FILES
        .iter()
        .try_for_each(|(name, text)| std::fs::write(folder.join(name), text))
}

/// Runs `labkeeper driver` on the procedure. Returns the last line of its error if it fails.
async fn run_driver_command(dir: &DemoDir, arguments: &[&str]) -> Result<(), String> {
    let mut command = Command::new(std::env::current_exe().map_err(|error| error.to_string())?);
    command
        .arg("driver")
        .args(arguments)
        .arg(dir.file(PROCEDURE_DIR))
        .stdin(Stdio::null())
        .kill_on_drop(true);
    command.envs(own_drivers_dir(dir).map(|drivers| (DRIVERS_ENV, drivers)));

    let output = command.output().await.map_err(|error| error.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&output.stderr)
        .trim()
        .lines()
        .next_back()
        .unwrap_or_default()
        .trim()
        .to_owned())
}
