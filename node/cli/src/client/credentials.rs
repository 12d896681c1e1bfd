//! Reads and writes `credentials.toml`: the sites that this user trusts, and the token for each.
//! Other clients read the file too, so its keys are stable.
//!
//! ```toml
//! [[site]]
//! id = "0199c2f4-..."
//! endpoints = ["cryo-a:7600"]
//! ca = "-----BEGIN CERTIFICATE-----..."
//! user = "ann"
//! token = "lk_s_..."
//! ```

use crate::atomic_file;
use crate::error::CliError;
use labkeeper_keys::Ca;
use labkeeper_model::ErrorCode;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

/// The stored credentials for one site. It does not implement `Debug`, which would print the token.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct SiteCredentials {
    pub(crate) id: String,
    /// The addresses at which the site was contacted. Its other nodes are recognized by their
    /// certificates.
    #[serde(default)]
    pub(crate) endpoints: Vec<String>,
    /// The site's CA certificate, in PEM format.
    pub(crate) ca: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) user: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) token: String,
}

#[derive(Deserialize, Serialize)]
struct CredentialsFile {
    #[serde(default)]
    site: Vec<SiteCredentials>,
}

/// Returns an environment variable, or `None` if it is unset or empty.
pub(crate) fn env_var(name: &str) -> Option<std::ffi::OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}

fn path() -> Option<PathBuf> {
    let config = || {
        env_var("XDG_CONFIG_HOME")
            .map(PathBuf::from)
            .or_else(|| Some(std::env::home_dir()?.join(".config")))
    };
    env_var("LABKEEPER_CREDENTIALS")
        .map(PathBuf::from)
        .or_else(|| Some(config()?.join("labkeeper/credentials.toml")))
}

/// Returns the sites in this user's credentials file. A missing file counts as empty.
///
/// # Errors
/// Fails if the file is malformed or accessible to other users.
pub(crate) fn sites() -> Result<Vec<SiteCredentials>, CliError> {
    path().map_or(Ok(Vec::new()), |path| read(&path))
}

/// Saves a site's credentials, replacing any earlier entry for it. Returns the path of the file.
pub(crate) fn save(site: SiteCredentials) -> Result<PathBuf, CliError> {
    update(|sites| upsert(sites, site))
}

/// Checks that the file is writable. Call this before creating a token that would otherwise be
/// lost.
pub(crate) fn check_writable() -> Result<(), CliError> {
    update(|_| ()).map(drop)
}

/// Edits the file atomically and returns its path.
pub(crate) fn update(edit: impl FnOnce(&mut Vec<SiteCredentials>)) -> Result<PathBuf, CliError> {
    let path = path().ok_or_else(|| {
        credentials_error(
            "credentials.toml",
            "this user has no home directory",
            "set LABKEEPER_CREDENTIALS to a file path",
        )
    })?;
    update_at(&path, edit).map(|()| path)
}

/// Inserts or replaces a site. Each address belongs to the site that was most recently contacted
/// there.
fn upsert(sites: &mut Vec<SiteCredentials>, mut site: SiteCredentials) {
    site.endpoints
        .retain(|endpoint| !crate::client::connection::is_socket(endpoint));
    for known in sites.iter_mut() {
        known
            .endpoints
            .retain(|endpoint| !site.endpoints.contains(endpoint));
    }

    let before: Vec<SiteCredentials> = sites.extract_if(.., |known| known.id == site.id).collect();
    site.endpoints
        .extend(before.into_iter().flat_map(|known| known.endpoints));
    sites.push(site);
}

fn read(path: &Path) -> Result<Vec<SiteCredentials>, CliError> {
    const REMEDY: &str = "fix the file, or delete it and run `labkeeper login`";
    let file = path.display();
    // The metadata is also unavailable if the user cannot access the home directory, as after `su`.
    // That must not stop a command that needs no credentials.
    let Ok(metadata) = fs::metadata(path) else {
        return Ok(Vec::new());
    };

    let mode = metadata.permissions().mode() & 0o777;
    if !metadata.is_file() {
        return Err(credentials_error(
            file,
            "is not a regular file",
            "set LABKEEPER_CREDENTIALS to a file path",
        ));
    }
    if mode & 0o077 != 0 {
        return Err(credentials_error(
            file,
            format!("is accessible to other users (mode {mode:03o})"),
            "run chmod 600 on it, and revoke the tokens that it contains",
        ));
    }

    let text = fs::read_to_string(path).map_err(|error| credentials_error(&file, error, REMEDY))?;
    // Do not use the parser's message. It quotes the offending line, which may contain the token.
    let content: CredentialsFile = toml::from_str(&text).map_err(|error| {
        let line = text
            .bytes()
            .take(error.span().map_or(0, |span| span.start))
            .filter(|byte| *byte == b'\n')
            .count()
            + 1;
        credentials_error(
            format!("{file}:{line}"),
            "expected a [[site]] table with id and ca",
            REMEDY,
        )
    })?;

    match content
        .site
        .iter()
        .find(|site| Ca::from_pem(&site.ca).is_err())
    {
        Some(site) => Err(credentials_error(
            file,
            format!("the ca of site {} is not a valid certificate", site.id),
            REMEDY,
        )),
        None => Ok(content.site),
    }
}

fn update_at(path: &Path, edit: impl FnOnce(&mut Vec<SiteCredentials>)) -> Result<(), CliError> {
    let unwritable = |error: io::Error| {
        credentials_error(
            path.display(),
            error,
            "check its directory, or set LABKEEPER_CREDENTIALS to another path",
        )
    };

    let folder = path
        .parent()
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)
        .map_err(unwritable)?;
    let folder = File::open(folder).map_err(unwritable)?;
    // The lock serializes concurrent logins. NFS cannot lock a directory, so there the last writer
    // wins.
    let _ = folder.lock();

    let mut site = read(path)?;
    edit(&mut site);
    replace(path, &CredentialsFile { site }).map_err(unwritable)
}

fn replace(path: &Path, content: &CredentialsFile) -> io::Result<()> {
    let text =
        toml::to_string(content).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
    atomic_file::write_private(path, text.as_bytes())
}

/// Builds the error for an invalid credentials file or environment variable.
pub(crate) fn credentials_error(
    source: impl Display,
    message: impl Display,
    remedy: &str,
) -> CliError {
    CliError::usage(
        ErrorCode::ConfigUnreadable,
        format!("{source}: {message}"),
        remedy,
    )
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns credentials for a site with its own new CA.
    pub(crate) fn site(id: &str, endpoints: &[&str]) -> SiteCredentials {
        let ca = rcgen::generate_simple_self_signed([id.to_owned()])
            .expect("a certificate")
            .cert
            .pem();
        let endpoints = endpoints.iter().map(ToString::to_string).collect();
        SiteCredentials {
            id: id.into(),
            endpoints,
            ca,
            user: "ann".into(),
            token: format!("lk_s_{id}"),
        }
    }

    #[test]
    fn address_belongs_to_the_most_recently_contacted_site() {
        let mut sites = vec![site("one", &["a:1", "b:1"]), site("two", &["c:1"])];
        upsert(&mut sites, site("two", &["b:1", "data/admin.sock"]));
        let remaining: Vec<_> = sites
            .iter()
            .map(|site| format!("{} {}", site.id, site.endpoints.join(",")))
            .collect();
        assert_eq!(remaining, ["one a:1", "two b:1,c:1"]);
    }

    #[test]
    fn concurrent_logins_lose_no_entry() {
        let home = tempfile::tempdir().expect("a directory");
        let path = &home.path().join("labkeeper/credentials.toml");
        std::thread::scope(|threads| {
            for n in 0..8 {
                threads.spawn(move || {
                    update_at(path, |sites| upsert(sites, site(&format!("s{n}"), &[])))
                        .expect("written")
                });
            }
        });
        assert_eq!(read(path).map(|sites| sites.len()), Ok(8));
    }

    #[test]
    fn invalid_or_exposed_file_is_rejected_unchanged_and_not_quoted() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        for (text, mode, expected) in [
            (
                "[[site]]\ntoken = lk_s_secret\n",
                0o600,
                ":2: expected a [[site]]",
            ),
            (
                "[[site]]\nid = 'a'\nca = 'lk_s_secret'\n",
                0o600,
                "is not a valid certificate",
            ),
            ("", 0o640, "mode 640"),
        ] {
            fs::write(&file, text)
                .and_then(|()| fs::set_permissions(&file, fs::Permissions::from_mode(mode)))
                .expect("written");
            let error = update_at(file.path(), Vec::clear)
                .expect_err("an error")
                .to_string();
            assert!(
                error.contains(expected) && !error.contains("lk_s_"),
                "{error}"
            );
            assert_eq!(
                fs::read_to_string(&file).expect("the file still exists"),
                text
            );
        }
    }
}
