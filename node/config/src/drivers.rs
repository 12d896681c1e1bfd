//! Parses `[drivers]` in `node.toml`: where Python drivers are installed on this host, and how
//! their processes are started.

use super::source::Table;
use super::values;
use std::path::{Path, PathBuf};

/// Settings for Python drivers. Relative paths are resolved against the directory of `node.toml`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DriversConfig {
    /// The directory that `labkeeper driver install` installs into, if it is not the default.
    pub dir: Option<PathBuf>,
    /// The socket of `labkeeper-drivers`. If `None`, the node starts the processes itself, as its
    /// own user.
    pub launcher: Option<PathBuf>,
    /// The file with a token whose grants the Python programs without `operates` have.
    pub token_file: Option<PathBuf>,
}

impl DriversConfig {
    pub(super) fn read(root: &Table<'_>) -> Self {
        let read = |table: &Table<'_>| {
            let [dir, launcher, token_file] = ["dir", "launcher", "token_file"]
                .map(|key| table.get(key, values::text).map(PathBuf::from));
            Some(Self {
                dir,
                launcher,
                token_file,
            })
        };
        root.read_table("drivers", read).unwrap_or_default()
    }

    pub(super) fn resolve_paths(&mut self, folder: &Path) {
        for path in [&mut self.dir, &mut self.launcher, &mut self.token_file]
            .into_iter()
            .flatten()
        {
            *path = folder.join(&path);
        }
    }
}
