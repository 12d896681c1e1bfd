//! Finds the node that `labkeeper dev` runs for the current directory or one of its parents.
//!
//! `dev` writes the node's port into a file, and locks that file for as long as it runs. The Python
//! client applies the same rules.

use super::ENDPOINT_DEFAULT;
use std::fs::{File, TryLockError};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::LazyLock;

const PORT_FILE: &str = ".labkeeper/port";

/// Returns the endpoint to use if the user has named none.
pub(super) fn default_endpoint() -> &'static str {
    static ENDPOINT: LazyLock<Option<String>> = LazyLock::new(|| {
        let port = std::env::current_dir()
            .ok()?
            .ancestors()
            .find_map(running_port)?;
        Some(format!("127.0.0.1:{port}"))
    });
    ENDPOINT.as_deref().unwrap_or(ENDPOINT_DEFAULT)
}

fn running_port(directory: &Path) -> Option<u16> {
    let path = directory.join(PORT_FILE);
    // Another user's file in a shared parent directory must not redirect this user's commands.
    if path.symlink_metadata().ok()?.uid() != rustix::process::geteuid().as_raw() {
        return None;
    }
    let file = File::open(path).ok()?;
    if !matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
        return None;
    }
    std::io::read_to_string(file).ok()?.trim().parse().ok()
}
