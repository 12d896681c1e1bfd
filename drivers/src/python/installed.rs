//! The driver code that is installed on this host, and the commands that run it.

use labkeeper_model::site::PythonOptions;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::time::SystemTime;
use tokio::process::Command;

/// The fork server's module in an installed environment.
const FORK_SERVER_FILE: &str = "runtime/labkeeper/driver/_fork_server.py";

/// One installation of a digest. `driver install --again` replaces the runtime, and keeps the
/// digest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Installation {
    pub(super) digest: String,
    written_at: SystemTime,
}

/// The directory into which `labkeeper driver install` installs code. It has one environment for
/// each digest.
#[derive(Clone, Debug)]
pub struct InstalledDrivers(PathBuf);

impl InstalledDrivers {
    /// Uses `dir` if it is given, then `LABKEEPER_DRIVERS`, and then the default directory.
    pub fn at(dir: Option<PathBuf>) -> Self {
        Self(
            dir.or_else(|| std::env::var_os("LABKEEPER_DRIVERS").map(PathBuf::from))
                .unwrap_or_else(|| "/opt/labkeeper/drivers".into()),
        )
    }

    /// Returns the directory's path.
    pub fn dir(&self) -> &std::path::Path {
        &self.0
    }

    /// Lists the digests of all installed code. Reads the disk.
    pub fn digests(&self) -> io::Result<BTreeSet<String>> {
        let entries = match std::fs::read_dir(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
            entries => entries?,
        };
        Ok(entries
            .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
            .filter(|name| self.python(name).is_some())
            .collect())
    }

    fn python(&self, digest: &str) -> Option<PathBuf> {
        PythonOptions::is_digest(digest)
            .then(|| self.0.join(digest).join("bin/python"))
            .filter(|python| python.exists())
    }

    /// Identifies the installation of this code, if its runtime has a fork server. Older runtimes
    /// have none. Neither has the environment of `labkeeper dev`, which may run any code at its
    /// start. Reads the disk.
    pub(super) fn forking_installation(&self, digest: &str) -> Option<Installation> {
        self.python(digest)?;
        let module = self.0.join(digest).join(FORK_SERVER_FILE);
        let metadata = std::fs::metadata(module).ok()?;

        Some(Installation {
            digest: digest.to_owned(),
            written_at: metadata.modified().ok()?,
        })
    }

    /// Builds a command that runs a module in the environment of this digest. Python gets none of
    /// the caller's `PYTHON*` variables, and does not import from the working directory.
    ///
    /// # Errors
    /// Fails if the code is not installed.
    pub fn command(&self, digest: &str, module: &str) -> io::Result<Command> {
        let missing = || {
            format!(
                "the code {digest} is not in {}; run `labkeeper driver install` on this machine",
                self.0.display()
            )
        };

        let mut command = Command::new(
            self.python(digest)
                .ok_or_else(|| io::Error::other(missing()))?,
        );
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"PYTHON") {
                command.env_remove(name);
            }
        }

        // A replay must get the items of a set in the same order. Python's isolated mode would
        // ignore the seed.
        command
            .env("PYTHONHASHSEED", "0")
            .args(["-P", "-u", "-m", module])
            .arg(self.0.join(digest).join("code"))
            .env_remove("NOTIFY_SOCKET")
            .kill_on_drop(true);
        Ok(command)
    }
}
