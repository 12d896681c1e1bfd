//! The demo directory: creates it, resumes it, or deletes exactly the files that a demo writes.
//!
//! ```text
//! DIR/labkeeper-demo.json   the marker: identifies a demo directory and stores its plan
//! DIR/site.toml             DIR/sim.log  DIR/writes.jsonl  DIR/history.pb (the simulated hour)
//! DIR/lab-a.toml            DIR/lab-a.log            DIR/lab-a/ (data), and so on for each node
//! DIR/procedure-source/     DIR/procedure-installed/
//! ```
//!
//! Nothing is deleted without the marker, so that `--dir $HOME --fresh` is safe.

use super::plan::{NODES_MAX, Plan};
use crate::error::CliError;
use labkeeper_model::ErrorCode;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

const MARKER: &str = "labkeeper-demo.json";
/// The file in which the simulator leaves the simulated history.
pub(super) const HISTORY_FILE: &str = "history.pb";
/// The source code of the demo's procedure.
pub(super) const PROCEDURE_DIR: &str = "procedure-source";
/// The directory into which the procedure is installed, unless the user has one for drivers.
pub(super) const DRIVERS_DIR: &str = "procedure-installed";

/// A demo directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DemoDir {
    path: PathBuf,
}

/// The contents of the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DirContents {
    /// The directory is empty or does not exist.
    Empty,
    /// An earlier demo, with its plan.
    Demo(Plan),
}

impl DemoDir {
    /// Wraps a path, which need not exist.
    pub(super) fn new(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
        }
    }

    /// Returns the path of a file in the directory.
    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Inspects the directory.
    ///
    /// # Errors
    /// Fails if the directory contains something other than a demo, or cannot be read.
    pub(super) fn contents(&self) -> Result<DirContents, CliError> {
        match std::fs::read_to_string(self.file(MARKER)) {
            Ok(text) => serde_json::from_str(&text)
                .map(DirContents::Demo)
                .map_err(|error| self.not_a_demo_error(&format!("{MARKER}: {error}"))),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                match std::fs::read_dir(&self.path).map(|mut entries| entries.next()) {
                    Ok(Some(_)) => {
                        Err(self.not_a_demo_error("it contains other files and no demo marker"))
                    }
                    Ok(None) => Ok(DirContents::Empty),
                    Err(error) if error.kind() == ErrorKind::NotFound => Ok(DirContents::Empty),
                    Err(error) => Err(self.io_error(&error)),
                }
            }
            Err(error) => Err(self.io_error(&error)),
        }
    }

    /// Creates the directory and writes all files of a new demo.
    pub(super) fn create(&self, plan: Plan) -> Result<(), CliError> {
        let write = |name: &str, text: &str| {
            std::fs::write(self.file(name), text).map_err(|error| self.io_error(&error))
        };

        std::fs::create_dir_all(&self.path).map_err(|error| self.io_error(&error))?;
        // Write the marker first, so that the directory can be wiped and recreated after any later
        // failure.
        write(
            MARKER,
            &serde_json::to_string(&plan).map_err(|error| CliError::internal(error.to_string()))?,
        )?;
        write("site.toml", &plan.site_toml()?)?;
        plan.nodes()
            .iter()
            .try_for_each(|node| write(&format!("{}.toml", node.name), &plan.node_toml(node)))
    }

    /// Deletes the files that a demo writes, and nothing else.
    ///
    /// # Errors
    /// Fails if this is not a demo directory, or if a file cannot be deleted.
    pub(super) fn wipe(&self) -> Result<(), CliError> {
        let DirContents::Demo(plan) = self.contents()? else {
            return Ok(());
        };

        let ignore_missing = |result: std::io::Result<()>| match result {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.io_error(&error)),
            _ => Ok(()),
        };

        // Cover every possible node name, because a larger demo may have been only partly wiped.
        for node in (Plan {
            nodes: NODES_MAX,
            ..plan
        })
        .nodes()
        {
            ignore_missing(std::fs::remove_dir_all(self.file(&node.name)))?;
            ignore_missing(std::fs::remove_file(
                self.file(&format!("{}.toml", node.name)),
            ))?;
            ignore_missing(std::fs::remove_file(
                self.file(&format!("{}.log", node.name)),
            ))?;
        }
        for folder in [PROCEDURE_DIR, DRIVERS_DIR] {
            ignore_missing(std::fs::remove_dir_all(self.file(folder)))?;
        }

        // Delete the marker last, so that an interrupted wipe can be repeated.
        ["site.toml", "sim.log", "writes.jsonl", HISTORY_FILE, MARKER]
            .iter()
            .try_for_each(|name| ignore_missing(std::fs::remove_file(self.file(name))))
    }

    fn not_a_demo_error(&self, reason: &str) -> CliError {
        let message = format!("{} is not a demo directory: {reason}", self.path.display());
        CliError::usage(
            ErrorCode::DataDirUnusable,
            message,
            "specify an empty directory with --dir",
        )
    }

    fn io_error(&self, error: &std::io::Error) -> CliError {
        CliError::failed(
            ErrorCode::DataDirUnusable,
            format!("{}: {error}", self.path.display()),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(nodes: u16) -> Plan {
        Plan::new(nodes, 7600).expect("a plan")
    }

    #[test]
    fn created_demo_is_recognized() {
        let temp = tempfile::tempdir().expect("a directory");
        let dir = DemoDir::new(&temp.path().join("demo"));
        assert_eq!(dir.contents().ok(), Some(DirContents::Empty));
        dir.create(plan(5)).expect("the demo is created");
        assert_eq!(dir.contents().ok(), Some(DirContents::Demo(plan(5))));
    }

    #[test]
    fn wipe_deletes_only_demo_files() {
        let temp = tempfile::tempdir().expect("a directory");
        let dir = DemoDir::new(temp.path());
        dir.create(plan(3)).expect("the demo is created");
        std::fs::create_dir(dir.file("lab-a")).expect("a data directory");
        std::fs::write(dir.file("lab-a").join("log"), "x").expect("data");
        std::fs::write(dir.file("notes.txt"), "mine").expect("an unrelated file");
        dir.wipe().expect("the demo is wiped");
        let left: Vec<_> = std::fs::read_dir(temp.path())
            .expect("the directory")
            .map(|e| e.expect("an entry").file_name())
            .collect();
        assert_eq!(left, ["notes.txt"]);
    }

    #[test]
    fn non_demo_directory_is_neither_used_nor_wiped() {
        let temp = tempfile::tempdir().expect("a directory");
        let dir = DemoDir::new(temp.path());
        std::fs::create_dir(dir.file("lab-a")).expect("an unrelated directory named lab-a");
        assert!(
            dir.contents()
                .expect_err("an error")
                .to_string()
                .contains("is not a demo directory")
        );
        assert!(dir.wipe().is_err());
        assert!(dir.file("lab-a").exists());
        std::fs::write(dir.file(MARKER), "not JSON").expect("an invalid marker");
        assert!(dir.wipe().is_err(), "an invalid marker does not count");
    }
}
