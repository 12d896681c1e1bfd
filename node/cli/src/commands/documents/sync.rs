//! `pull`, `diff`, `push` and `check` for a directory of screens or presets.
//!
//! Each document has three versions: the file, the site's, and the base from the lock file. The
//! base shows which side has changed. A command that would overwrite a change on the other side
//! does nothing at all, unless it is forced.

use super::folder::{Folder, digest, remove_file, write_file};
use super::line_diff::changed_lines;
use super::remote::Remote;
use crate::client::{Client, ClientArgs};
use crate::commands::site::json::ProblemJson;
use crate::error::CliError;
use crate::output::{JsonLayout, Output, note};
use labkeeper_config::documents::image::is_file_name;
use labkeeper_machine::documents::{Content, DocumentKind, check_name};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use serde::Serialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(crate) struct DirArgs {
    /// Directory with the TOML files
    pub(crate) dir: PathBuf,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct PullArgs {
    /// Directory for the TOML files; created if it is missing
    dir: PathBuf,
    /// Overwrite files that have changed since the last pull or push
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct PushArgs {
    /// Directory with the TOML files
    dir: PathBuf,
    /// Overwrite changes that were made in the site since the last pull or push
    #[arg(long)]
    force: bool,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// The side on which a document has changed since the last pull or push.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Changed {
    /// The file and the site agree.
    Neither,
    File,
    Site,
    Both,
}

impl Changed {
    /// Compares three digests, each of which is `None` if the document does not exist there.
    fn of(file: Option<&str>, base: Option<&str>, site: Option<&str>) -> Self {
        if file == site {
            Self::Neither
        } else if site == base {
            Self::File
        } else if file == base {
            Self::Site
        } else {
            Self::Both
        }
    }
}

/// One document in the directory, in the site, or in both.
struct Comparison {
    name: String,
    changed: Changed,
    has_file: bool,
    site: Option<(v1::DocumentRevision, Content)>,
}

impl Comparison {
    fn describe_site_change(&self) -> String {
        match &self.site {
            Some((saved, _)) => format!(
                "{} (revision {} by {})",
                self.name, saved.revision, saved.author
            ),
            None => format!("{} (deleted)", self.name),
        }
    }
}

/// The result for one document as JSON. Its keys are stable.
#[derive(Debug, Serialize)]
struct ResultJson {
    name: String,
    /// "written", "removed", "kept", "saved", "no_file" or "unchanged".
    result: &'static str,
    warnings: Vec<String>,
}

async fn compare(remote: Remote<'_>, folder: &Folder) -> Result<Vec<Comparison>, CliError> {
    let mut in_site: BTreeMap<String, (v1::DocumentRevision, Content)> = BTreeMap::new();
    for name in remote.list().await?.into_keys() {
        let v1::GetDocumentResponse {
            text,
            images,
            revision,
            ..
        } = remote.get(&name, 0).await?;
        // These names become paths, so they must not lead out of the directory.
        if check_name(remote.kind, &name).is_err() || !images.keys().all(|file| is_file_name(file))
        {
            return Err(CliError::internal(format!(
                "the node returned an invalid file name for {name:?}"
            )));
        }

        in_site.extend(revision.filter(|saved| !saved.deleted).map(|saved| {
            (
                name,
                (
                    saved,
                    Content {
                        text: text.into(),
                        images,
                    },
                ),
            )
        }));
    }

    let names: BTreeSet<String> = in_site
        .keys()
        .chain(folder.documents.keys())
        .chain(folder.bases.keys())
        .cloned()
        .collect();
    let comparisons = names.into_iter().map(|name| {
        let site = in_site.remove(&name);
        // An invalid file has an empty digest, which differs from every other.
        let file = folder.documents.get(&name).map(|file| {
            file.as_ref()
                .map(|valid| digest(&valid.content))
                .unwrap_or_default()
        });
        let site_digest = site.as_ref().map(|(_, content)| digest(content));
        let changed = Changed::of(
            file.as_deref(),
            folder.bases.get(&name).map(String::as_str),
            site_digest.as_deref(),
        );
        Comparison {
            name,
            changed,
            has_file: file.is_some(),
            site,
        }
    });
    Ok(comparisons.collect())
}

/// Records in the lock file's entries that the directory has the site's version of a document.
fn set_base(folder: &mut Folder, document: &Comparison) {
    match &document.site {
        Some((_, content)) => folder.bases.insert(document.name.clone(), digest(content)),
        None => folder.bases.remove(&document.name),
    };
}

fn report(kind: DocumentKind, output: Output, results: &[ResultJson]) -> Result<(), CliError> {
    if output.json {
        return output.json(&results, JsonLayout::Document);
    }

    for ResultJson {
        name,
        result,
        warnings,
    } in results.iter().filter(|entry| entry.result != "unchanged")
    {
        output.line(match *result {
            "kept" => format!("{name}: kept, because the file has changes that are not pushed"),
            "no_file" => format!("{name}: has no file, and stays in the site; `labkeeper {kind} rm {name}` deletes it"),
            other => format!("{name}: {other}"),
        })?;
        warnings
            .iter()
            .for_each(|warning| note(format!("warning: {name}: {warning}")));
    }

    output.line(format!(
        "{} of {} {kind}s unchanged",
        results
            .iter()
            .filter(|entry| entry.result == "unchanged")
            .count(),
        results.len()
    ))
}

/// Writes the site's documents into a directory, and removes the files of deleted documents.
///
/// # Errors
/// Fails if a document has changed on both sides, a file cannot be written, or no node responds.
pub(crate) async fn pull(kind: DocumentKind, args: &PullArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let remote = Remote {
        client: &client,
        kind,
    };
    let mut folder = Folder::open(kind, &args.dir, true)?;
    let documents = compare(remote, &folder).await?;

    let conflicts: Vec<String> = documents
        .iter()
        .filter(|entry| entry.has_file && entry.changed == Changed::Both)
        .map(Comparison::describe_site_change)
        .collect();
    if !args.force && !conflicts.is_empty() {
        let message = format!(
            "nothing was pulled, because these {kind}s have changed in the files and in the site: {}",
            conflicts.join(", ")
        );
        return Err(CliError::failed_with(
            ErrorCode::DocumentConflict,
            message,
            "commit your files, pull with --force, and merge in git",
        ));
    }

    // A file that was never pushed is kept even with `--force`, because the site has no other
    // version of it.
    let is_taken = |entry: &&Comparison| match entry.changed {
        Changed::Site | Changed::Both => true,
        Changed::Neither | Changed::File => entry.site.is_some() && (args.force || !entry.has_file),
    };
    let (taken, kept): (Vec<&Comparison>, Vec<&Comparison>) = documents.iter().partition(is_taken);
    write_documents(remote, &folder, &taken, &kept).await?;

    let mut results = vec![];
    for document in &documents {
        let result = match (is_taken(&document), document.changed) {
            (_, Changed::Neither) => "unchanged",
            (true, _) if document.site.is_some() => "written",
            (true, _) => "removed",
            (false, _) => "kept",
        };
        set_base(&mut folder, document);
        if document.has_file || document.site.is_some() {
            results.push(ResultJson {
                name: document.name.clone(),
                result,
                warnings: vec![],
            });
        }
    }

    folder.write_lock()?;
    report(kind, args.client.output(), &results)
}

/// Replaces the files and images of the `taken` documents by the site's. It downloads all images
/// before it changes a file.
async fn write_documents(
    remote: Remote<'_>,
    folder: &Folder,
    taken: &[&Comparison],
    kept: &[&Comparison],
) -> Result<(), CliError> {
    let mut images: BTreeMap<&String, Vec<u8>> = BTreeMap::new();
    let hashes: BTreeSet<&String> = taken
        .iter()
        .filter_map(|entry| entry.site.as_ref())
        .flat_map(|site| site.1.images.values())
        .collect();
    for hash in hashes {
        images.insert(hash, remote.image(hash).await?);
    }

    let image_paths = |documents: &[&Comparison]| -> BTreeSet<PathBuf> {
        documents
            .iter()
            .filter_map(|entry| folder.valid(&entry.name))
            .flat_map(|local| local.image_paths.iter().cloned())
            .collect()
    };
    for path in image_paths(taken).difference(&image_paths(kept)) {
        remove_file(path)?;
    }

    for document in taken {
        let path = folder.path(&document.name);
        let Some((_, content)) = &document.site else {
            remove_file(&path)?;
            continue;
        };
        for (file, hash) in &content.images {
            folder.write_image(&document.name, file, &images[hash])?;
        }
        write_file(&path, content.text.as_bytes())?;
    }
    Ok(())
}

/// Saves the changed files of a directory in the site. It never deletes a document.
///
/// # Errors
/// Fails if a file is invalid, the site has changed since the pull, the cluster rejects a document,
/// or no node responds.
pub(crate) async fn push(kind: DocumentKind, args: &PushArgs) -> Result<(), CliError> {
    let mut folder = Folder::open(kind, &args.dir, false)?;
    if let Some(error) = folder.errors() {
        return Err(error.into());
    }

    let client = Client::new(&args.client)?;
    let remote = Remote {
        client: &client,
        kind,
    };
    let documents = compare(remote, &folder).await?;

    let is_conflict = |entry: &&Comparison| {
        entry.has_file && matches!(entry.changed, Changed::Site | Changed::Both)
    };
    let conflicts: Vec<String> = documents
        .iter()
        .filter(is_conflict)
        .map(Comparison::describe_site_change)
        .collect();
    if !args.force && !conflicts.is_empty() {
        let message = format!(
            "nothing was pushed, because these {kind}s have changed in the site since the pull: {}",
            conflicts.join(", ")
        );
        let remedy = format!(
            "compare with `labkeeper {kind} diff DIR/`; then pull to take the site's version, or push with --force to keep the files, \
             as after `git revert`"
        );
        return Err(CliError::failed_with(
            ErrorCode::DocumentConflict,
            message,
            &remedy,
        ));
    }

    // The lock file is written after each document, and a directory that cannot be written fails
    // before the first one.
    for document in documents
        .iter()
        .filter(|entry| entry.changed == Changed::Neither)
    {
        set_base(&mut folder, document);
    }
    folder.write_lock()?;

    let mut results: Vec<ResultJson> = vec![];
    for Comparison {
        name,
        changed,
        site,
        ..
    } in documents
    {
        let (result, warnings) = match folder.valid(&name) {
            None if site.is_none() => continue,
            None => ("no_file", vec![]),
            Some(_) if changed == Changed::Neither => ("unchanged", vec![]),
            Some(local) => {
                let request = v1::SaveDocumentRequest {
                    name: name.clone(),
                    text: local.content.text.to_string(),
                    images: local
                        .content
                        .images
                        .iter()
                        .map(|(file, hash)| (file.clone(), local.images[hash].to_vec()))
                        .collect(),
                    expected_revision: Some(site.map_or(0, |(saved, _)| saved.revision)),
                    actor: args.client.actor(),
                    reason: args.reason.clone(),
                    ..Default::default()
                };

                let images = local.content.images.clone();
                let before = results.len();
                let saved = remote.save(request).await.inspect_err(|_| {
                    note(format!("stopped at {name}, after {before} other {kind}s"))
                })?;
                folder.bases.insert(
                    name.clone(),
                    digest(&Content {
                        text: saved.text.into(),
                        images,
                    }),
                );
                folder.write_lock()?;
                ("saved", saved.warnings)
            }
        };

        results.push(ResultJson {
            name,
            result,
            warnings,
        });
    }

    // This runs after all saves, because a screen may link to another screen of the same push.
    for entry in results.iter_mut().filter(|entry| entry.result == "saved") {
        if let Some(local) = folder.valid(&entry.name) {
            let found = super::warnings::find(remote, &entry.name, &local.content.text).await;
            entry.warnings.extend(found);
        }
    }

    report(kind, args.client.output(), &results)
}

/// Shows how the files of a directory differ from the site's documents.
pub(crate) async fn diff(kind: DocumentKind, args: &DirArgs) -> Result<(), CliError> {
    let folder = Folder::open(kind, &args.dir, false)?;
    if let Some(error) = folder.errors() {
        return Err(error.into());
    }

    let client = Client::new(&args.client)?;
    let documents = compare(
        Remote {
            client: &client,
            kind,
        },
        &folder,
    )
    .await?;

    let with_images = |content: &Content| {
        let images = content
            .images
            .iter()
            .map(|(file, hash)| format!("# image {file}: SHA-256 {hash}\n"));
        std::iter::once(content.text.to_string())
            .chain(images)
            .collect::<String>()
    };
    let output = args.client.output();

    let mut differences = vec![];
    for document in documents
        .iter()
        .filter(|entry| entry.changed != Changed::Neither)
    {
        let old = document
            .site
            .as_ref()
            .map(|(_, content)| with_images(content))
            .unwrap_or_default();
        let new = folder
            .valid(&document.name)
            .map(|local| with_images(&local.content))
            .unwrap_or_default();
        let lines = changed_lines(&old, &new);

        if !output.json {
            let side = match document.changed {
                Changed::File => "the file has changed",
                Changed::Site => "the site has changed",
                Changed::Both | Changed::Neither => "the file and the site have changed",
            };
            let in_site = if document.site.is_some() {
                document.describe_site_change()
            } else {
                format!("{} (missing)", document.name)
            };
            output.lines(format!(
                "--- site: {in_site}\n+++ {}: {side}\n{}\n",
                folder.path(&document.name).display(),
                lines.join("\n")
            ))?;
        }

        differences
            .push(json!({ "name": document.name, "changed": document.changed, "lines": lines }));
    }

    if output.json {
        return output.json(&differences, JsonLayout::Document);
    }
    if differences.is_empty() {
        output.line("no differences")
    } else {
        Ok(())
    }
}

/// Checks the files of a directory and their images, without a node.
pub(crate) fn check(kind: DocumentKind, args: &DirArgs) -> Result<(), CliError> {
    let folder = Folder::open(kind, &args.dir, false)?;
    if folder.documents.is_empty() {
        let message = format!("{} has no {kind} files", args.dir.display());
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            message,
            "give the directory that contains the TOML files",
        ));
    }

    if kind == DocumentKind::Preset {
        note(
            "units and limits are not checked without a node; `labkeeper preset push` warns of them",
        );
    }

    let output = args.client.output();
    if output.json {
        let files = folder.documents.iter().map(|(name, document)| {
            let problems: Vec<ProblemJson> =
                document.as_ref().err().iter().flat_map(|error| &error.findings).map(ProblemJson::from).collect();
            json!({ "name": name, "file": folder.path(name).display().to_string(), "ok": document.is_ok(), "problems": problems })
        });
        output.json(&files.collect::<Vec<_>>(), JsonLayout::Document)?;
    }

    match folder.errors() {
        Some(error) => Err(error.into()),
        None if output.json => Ok(()),
        None => output.line(format!(
            "{}: all {kind} files are valid ({})",
            args.dir.display(),
            folder.documents.len()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base_shows_which_side_has_changed() {
        let a = Some("a");
        let b = Some("b");
        let c = Some("c");
        let cases = [
            ([b, a, b], Changed::Neither),
            ([b, a, a], Changed::File),
            ([a, None, None], Changed::File),
            ([a, a, b], Changed::Site),
            ([a, a, None], Changed::Site),
            ([b, a, c], Changed::Both),
            ([a, None, b], Changed::Both),
        ];
        for ([file, base, site], expected) in cases {
            assert_eq!(
                Changed::of(file, base, site),
                expected,
                "{file:?} {base:?} {site:?}"
            );
        }
    }
}
