//! A directory of documents: `NAME.toml` for each one, the images beside them, and a lock file.
//!
//! The lock file has the hash of each document as it was last pulled or pushed. It is committed
//! with the other files. Any clone can therefore detect a change in the site after the last pull.
//! If two documents use one file name for different images, the second image is in a subdirectory
//! with the name of its document.

use crate::atomic_file;
use crate::error::CliError;
use labkeeper_config::documents::image::{ImageType, UNKNOWN_TYPE};
use labkeeper_config::{ConfigError, read_text};
use labkeeper_machine::documents::{
    Content, DocumentChange, DocumentKind, Images, check_name, hash,
};
use labkeeper_model::ErrorCode;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// A valid document in a directory.
pub(super) struct LocalDocument {
    pub(super) content: Content,
    /// The bytes of its images.
    pub(super) images: Images,
    /// The files of its images.
    pub(super) image_paths: Vec<PathBuf>,
}

/// The documents of one kind in a directory.
pub(super) struct Folder {
    kind: DocumentKind,
    dir: PathBuf,
    pub(super) documents: BTreeMap<String, Result<LocalDocument, ConfigError>>,
    /// The entries of the lock file: the [`digest`] of each document at the last pull or push.
    pub(super) bases: BTreeMap<String, String>,
}

/// Identifies a content, including its images. 64 bits make an accidental match impossible in
/// practice.
pub(super) fn digest(content: &Content) -> String {
    let images: Vec<&str> = content.images.values().map(String::as_str).collect();
    hash(format!("{}{}", content.text, images.concat()).as_bytes())[..16].to_owned()
}

fn io_error(path: &Path, error: &std::io::Error) -> CliError {
    CliError::usage(
        ErrorCode::BadRequest,
        format!("{}: {error}", path.display()),
        "check the path and its permissions",
    )
}

/// Writes a file, unless it already has these bytes. An interruption leaves no partial file.
pub(super) fn write_file(path: &Path, bytes: &[u8]) -> Result<(), CliError> {
    if std::fs::read(path).is_ok_and(|old| old == bytes) {
        return Ok(());
    }

    let created = path.parent().map_or(Ok(()), std::fs::create_dir_all);
    let written = created.and_then(|()| atomic_file::write(path, bytes));
    written.map_err(|error| io_error(path, &error))
}

pub(super) fn remove_file(path: &Path) -> Result<(), CliError> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(io_error(path, &error)),
        _ => Ok(()),
    }
}

impl Folder {
    /// Reads a directory. With `create`, a missing directory is created.
    pub(super) fn open(kind: DocumentKind, dir: &Path, create: bool) -> Result<Self, CliError> {
        if create {
            std::fs::create_dir_all(dir).map_err(|error| io_error(dir, &error))?;
        }

        let mut folder = Self {
            kind,
            dir: dir.to_owned(),
            documents: BTreeMap::new(),
            bases: BTreeMap::new(),
        };
        for entry in std::fs::read_dir(dir).map_err(|error| io_error(dir, &error))? {
            let file = entry
                .map_err(|error| io_error(dir, &error))?
                .file_name()
                .to_string_lossy()
                .into_owned();
            // Editors and macOS leave hidden files with the same extension.
            if let Some(name) = file
                .strip_suffix(".toml")
                .filter(|name| !name.starts_with('.'))
            {
                let document = folder.read_document(name);
                folder.documents.insert(name.to_owned(), document);
            }
        }

        let lock = folder.lock_path();
        if lock.exists() {
            folder.bases = toml::from_str(&read_text(&lock, ErrorCode::DocumentInvalid)?).map_err(
                |error: toml::de::Error| {
                    let message = format!("{}: {}", lock.display(), error.message());
                    CliError::usage(
                        ErrorCode::DocumentInvalid,
                        message,
                        "resolve its merge conflict, or delete it and pull again",
                    )
                },
            )?;
        }

        Ok(folder)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}.toml"))
    }

    fn lock_path(&self) -> PathBuf {
        self.dir.join(format!("{}s.lock", self.kind))
    }

    fn read_document(&self, name: &str) -> Result<LocalDocument, ConfigError> {
        let path = self.path(name);
        let file = path.display().to_string();
        let invalid =
            |code: ErrorCode, message: &str| ConfigError::unreadable(code, &file, message);

        check_name(self.kind, name)
            .map_err(|rejection| invalid(rejection.code, &rejection.message))?;
        let checked = labkeeper_config::documents::check(
            self.kind.as_str(),
            &file,
            &read_text(&path, ErrorCode::DocumentInvalid)?,
        )?;

        let mut content = Content {
            text: checked.text.into(),
            images: BTreeMap::new(),
        };
        let mut images = Images::new();
        let mut image_paths = vec![];
        for image in checked.images {
            // The document's subdirectory comes first. A file of the same name beside the documents
            // may be the image of another document.
            let own = self.dir.join(name).join(&image);
            let image_path = if own.exists() {
                own
            } else {
                self.dir.join(&image)
            };

            let image_error = |problem: &str| {
                invalid(
                    ErrorCode::DocumentInvalid,
                    &format!("image {} {problem}", image_path.display()),
                )
            };
            let bytes = std::fs::read(&image_path)
                .map_err(|error| image_error(&format!("cannot be read: {error}")))?;
            ImageType::of(&bytes).ok_or_else(|| image_error(UNKNOWN_TYPE))?;

            let image_hash = hash(&bytes);
            images.insert(image_hash.clone(), bytes.into());
            content.images.insert(image, image_hash);
            image_paths.push(image_path);
        }

        let change = DocumentChange {
            kind: self.kind,
            name: name.to_owned(),
            expected_revision: None,
            content: Some(content.clone()),
            new_images: images,
        };
        change
            .check()
            .map_err(|rejection| invalid(rejection.code, &rejection.message))?;

        Ok(LocalDocument {
            content,
            images: change.new_images,
            image_paths,
        })
    }

    /// Returns the errors of all invalid files as one error.
    pub(super) fn errors(&self) -> Option<ConfigError> {
        let errors = self
            .documents
            .values()
            .filter_map(|document| document.as_ref().err())
            .cloned();
        errors.reduce(|mut all, error| {
            all.findings.extend(error.findings);
            all
        })
    }

    /// Returns a document, if its file exists and is valid.
    pub(super) fn valid(&self, name: &str) -> Option<&LocalDocument> {
        self.documents.get(name)?.as_ref().ok()
    }

    /// Writes an image of a document. It never replaces a different image that is beside the
    /// documents.
    pub(super) fn write_image(&self, name: &str, file: &str, bytes: &[u8]) -> Result<(), CliError> {
        let own = self.dir.join(name).join(file);
        let shared = self.dir.join(file);
        let is_taken = std::fs::read(&shared).is_ok_and(|other| other != bytes);

        // An existing file in the subdirectory must be updated, because `read_document` prefers it.
        let needs_subdirectory = own.exists() || is_taken;
        let path = if needs_subdirectory { &own } else { &shared };
        write_file(path, bytes)
    }

    /// Writes the lock file. The empty lines let git merge changes to neighbouring entries.
    pub(super) fn write_lock(&self) -> Result<(), CliError> {
        let head = format!(
            "# Written by `labkeeper {} pull` and `push`. Commit it with the other files.\n",
            self.kind
        );
        let entries = self
            .bases
            .iter()
            .map(|(name, base)| format!("{name} = \"{base}\"\n"));
        let lines: Vec<String> = std::iter::once(head).chain(entries).collect();

        write_file(&self.lock_path(), lines.join("\n").as_bytes())
    }
}
