//! Loads passwords and tokens from the site's encrypted secrets, or from a local file that only its
//! owner can read. They are loaded at each use, so they can be changed without a restart.

use labkeeper_drivers::mqtt;
use labkeeper_host::task::spawn_blocking;
use labkeeper_model::Name;
use labkeeper_raft::Cluster;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The permission bits of the group and of others.
const GROUP_AND_OTHERS: u32 = 0o077;
/// The permission bits of others.
const OTHERS: u32 = 0o007;

/// The maximum password length in bytes. In base64 and with a user name, it stays far below the
/// 12,288 bytes of an SMTP AUTH line (RFC 4954, 4.3), and below the 4,096 bytes of a NATS protocol
/// line.
const PASSWORD_LEN_MAX: u64 = 1_024;

/// Decrypts one of the site's secrets.
///
/// # Errors
/// Returns a message with the remedy if the secret is missing or unusable.
pub(crate) fn decrypt(cluster: &Cluster, name: &Name) -> Result<String, String> {
    let unusable = |reason: &str| {
        format!("the secret {name}: {reason}; set it with `labkeeper secret set {name}`")
    };

    let secret = cluster
        .read(|machine| machine.access().secrets.get(name).cloned())
        .ok_or_else(|| unusable("it does not exist"))?;
    let bytes = cluster
        .keyring()
        .decrypt_secret(name.as_str(), &secret.encrypted)
        .map_err(|error| unusable(&error.message))?;
    String::from_utf8(bytes).map_err(|_| unusable("it is not UTF-8 text"))
}

/// Returns the password provider for MQTT brokers. It uses the secret that the site configuration
/// names, or else this node's password file, or else no password.
pub fn mqtt_password(cluster: Cluster, file: Option<PathBuf>) -> mqtt::PasswordSource {
    Arc::new(move |name| {
        let cluster = cluster.clone();
        let file = file.clone();
        Box::pin(async move {
            match (name, file) {
                (Some(name), _) => decrypt(&cluster, &name),
                (None, Some(file)) => run_blocking(&file, read_password)
                    .await
                    .map_err(|reason| format!("node.mqtt_password_file: {reason}")),
                (None, None) => Ok(String::new()),
            }
        })
    })
}

/// Runs `read` on a blocking thread, so that a hung disk does not stall the node. `read` also
/// receives systemd's credentials directory, if there is one.
///
/// # Errors
/// Returns the error from `read`, prefixed with the file name.
pub async fn run_blocking<T: Send + 'static>(
    file: &Path,
    read: fn(&Path, Option<&Path>) -> Result<T, String>,
) -> Result<T, String> {
    let path = file.to_owned();
    let credentials_dir = std::env::var_os("CREDENTIALS_DIRECTORY");
    let read = spawn_blocking(move || read(&path, credentials_dir.as_deref().map(Path::new))).await;
    read.unwrap_or_else(|error| Err(error.to_string()))
        .map_err(|reason| format!("{}: {reason}", file.display()))
}

/// Reads a file that contains only a password, and strips the line ending.
///
/// # Errors
/// Returns a message with the remedy if the file is unusable or is not a single line of text.
pub fn read_password(path: &Path, credentials_dir: Option<&Path>) -> Result<String, String> {
    let text = read_private_file(path, credentials_dir, PASSWORD_LEN_MAX)?;
    let line = text
        .as_deref()
        .map(|text| text.strip_suffix('\n').unwrap_or(text))
        .map(|text| text.strip_suffix('\r').unwrap_or(text));

    match line {
        Some(line) if !line.is_empty() && !line.contains(char::is_control) => Ok(line.to_owned()),
        _ => Err(format!(
            "it is not one line of text of 1 to {PASSWORD_LEN_MAX} bytes; the file must contain only the password"
        )),
    }
}

/// Reads a private file. Returns `None` if it is not UTF-8 or is longer than `bytes_max`.
///
/// `credentials_dir` is where systemd places a service's credentials (systemd.exec(5),
/// `LoadCredential`). It grants access through an ACL, which appears as a group permission, so
/// group permissions are allowed in that directory.
///
/// # Errors
/// Returns a message with the remedy if the path is unreadable, is not a regular file, or is
/// accessible to other users.
pub(crate) fn read_private_file(
    path: &Path,
    credentials_dir: Option<&Path>,
    bytes_max: u64,
) -> Result<Option<String>, String> {
    let unreadable = |error: std::io::Error| format!("{error}; check the path and its permissions");
    // Check the file type before opening, because opening a pipe blocks until it has a writer.
    if !std::fs::metadata(path).map_err(unreadable)?.is_file() {
        return Err("it is not a regular file; write the password into a file".to_owned());
    }

    let file = File::open(path).map_err(unreadable)?;
    let mode = file.metadata().map_err(unreadable)?.permissions().mode();
    let forbidden = if credentials_dir.is_some() && path.parent() == credentials_dir {
        OTHERS
    } else {
        GROUP_AND_OTHERS
    };
    if mode & forbidden != 0 {
        let mode = mode & 0o777;
        return Err(format!(
            "it is accessible to other users (mode {mode:03o}); restrict it to its owner (chmod 600)"
        ));
    }

    let mut bytes = Vec::new();
    file.take(bytes_max + 1)
        .read_to_end(&mut bytes)
        .map_err(unreadable)?;
    Ok(String::from_utf8(bytes)
        .ok()
        .filter(|text| text.len() as u64 <= bytes_max))
}
