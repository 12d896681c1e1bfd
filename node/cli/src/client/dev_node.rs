//! Finds the node that `labkeeper dev` runs for the current directory or one of its parents.
//!
//! `dev` writes the node's port into a file, and locks that file for as long as it runs. The Python
//! client applies the same rules. `dev` also binds an abstract socket that is named after its port,
//! which shows in every directory that the port is that of a `dev`.

use super::ENDPOINT_DEFAULT;
use std::fs::{File, TryLockError};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::sync::{LazyLock, OnceLock};

const PORT_FILE: &str = ".labkeeper/port";

/// Takes the place of the default endpoint if that would lead to another directory's instruments.
pub(super) const STOPPED: &str = "(labkeeper dev is stopped)";

/// The endpoint of the node that is installed on this host, once it has been chosen.
static INSTALLED: OnceLock<String> = OnceLock::new();

/// Makes an installed node the default, and returns whether that changes the default. The node of
/// `labkeeper dev` comes first.
pub(crate) fn prefer_installed(find: impl FnOnce() -> Option<String>) -> bool {
    if default_endpoint() != ENDPOINT_DEFAULT {
        return false;
    }

    let endpoint = find().filter(|endpoint| endpoint != ENDPOINT_DEFAULT);
    endpoint.is_some_and(|endpoint| INSTALLED.set(endpoint).is_ok())
}

/// Returns the endpoint to use if the user has named none.
pub(super) fn default_endpoint() -> &'static str {
    static ENDPOINT: LazyLock<String> = LazyLock::new(|| match std::env::current_dir() {
        Ok(directory) => endpoint_for(&directory, ENDPOINT_DEFAULT),
        Err(_) => ENDPOINT_DEFAULT.to_owned(),
    });
    INSTALLED.get().unwrap_or(&ENDPOINT)
}

fn endpoint_for(directory: &Path, fallback: &str) -> String {
    if let Some(port) = directory.ancestors().find_map(running_port) {
        return format!("127.0.0.1:{port}");
    }

    // A real site may be at the fallback address, and is then the right choice.
    if directory.ancestors().any(has_port_file) && is_dev(fallback) {
        return STOPPED.to_owned();
    }
    fallback.to_owned()
}

fn is_dev(endpoint: &str) -> bool {
    let connect = || -> std::io::Result<()> {
        let name = SocketAddr::from_abstract_name(format!("labkeeper-dev-{endpoint}"))?;
        UnixDatagram::unbound()?.connect_addr(&name)
    };
    connect().is_ok()
}

/// Another user's file in a shared parent directory must not redirect this user's commands.
fn has_port_file(directory: &Path) -> bool {
    let metadata = directory.join(PORT_FILE).symlink_metadata();
    metadata.is_ok_and(|metadata| metadata.uid() == rustix::process::geteuid().as_raw())
}

fn running_port(directory: &Path) -> Option<u16> {
    if !has_port_file(directory) {
        return None;
    }

    let file = File::open(directory.join(PORT_FILE)).ok()?;
    // A running `labkeeper dev` holds the lock. A file without a lock is stale.
    if !matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
        return None;
    }
    std::io::read_to_string(file).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_whose_dev_is_stopped_does_not_reach_another_dev() {
        let directory = tempfile::tempdir().unwrap();
        let bench = directory.path().join("bench");
        std::fs::create_dir_all(bench.join(".labkeeper")).unwrap();
        std::fs::write(bench.join(PORT_FILE), "7601\n").unwrap();
        let fallback = format!("test-{}:7600", std::process::id());
        assert_eq!(endpoint_for(&bench, &fallback), fallback);

        let name = SocketAddr::from_abstract_name(format!("labkeeper-dev-{fallback}")).unwrap();
        let _other_dev = UnixDatagram::bind_addr(&name).unwrap();
        assert_eq!(endpoint_for(&bench, &fallback), STOPPED);
        assert_eq!(endpoint_for(directory.path(), &fallback), fallback);

        let port_file = File::open(bench.join(PORT_FILE)).unwrap();
        port_file.lock().unwrap();
        assert_eq!(endpoint_for(&bench, &fallback), "127.0.0.1:7601");
    }
}
