//! API for screens and presets as TOML documents. `screens` offers screens as typed messages.
//!
//! Every read takes a reference to the whole store under the state's lock, and does its work after
//! the lock is released.

mod references;
pub(crate) mod renames;
mod rescaled;
pub mod screens;

pub(crate) use references::broken_by;
pub(crate) use rescaled::rescaled_presets;

use crate::auth::caller;
use crate::commit::{Proposals, commit_and_wait, with_request_id};
use crate::error::ApiError;
use labkeeper_config::documents::image::{ImageType, UNKNOWN_TYPE};
use labkeeper_config::documents::screen::needs_level_four;
use labkeeper_host::clock;
use labkeeper_machine::documents::{
    Content, DocumentChange, DocumentKind, DocumentRevision, Documents, Images, check_name, hash,
};
use labkeeper_machine::{FeatureLevel, Machine, Operation, RequestOrigin};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_raft::run_blocking;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum size of a request that saves a document. It fits the text and eight images of the
/// largest size in base64.
pub const REQUEST_BYTES_MAX: usize = 6 << 20;
/// Maximum number of a document's errors in one message. More would not fit into a gRPC status.
const ERRORS_MAX: usize = 10;

/// Returns this node's copy of the store.
pub fn local(cluster: &Proposals) -> Arc<Documents> {
    cluster.read(|machine| Arc::clone(machine.documents()))
}

/// Returns the store. If `linearizable` is set, it contains everything that was committed before
/// the call.
///
/// # Errors
/// Fails if a linearizable read finds no leader.
pub(crate) async fn read(
    cluster: &Proposals,
    linearizable: bool,
) -> Result<Arc<Documents>, ApiError> {
    if linearizable {
        let no_leader = |_| {
            ApiError::new(
                ErrorCode::NoLeader,
                "this node cannot reach a leader, and its screens and presets may be outdated",
            )
        };
        cluster.auth().catch_up().await.map_err(no_leader)?;
    }
    Ok(local(cluster))
}

/// Commits a change, and returns a store that contains it.
///
/// # Errors
/// Fails if the change is invalid or conflicts with another one, or if it is not committed and
/// applied in time.
pub(crate) async fn commit_change(
    cluster: &Proposals,
    change: DocumentChange,
    id: &str,
    origin: RequestOrigin,
) -> Result<Arc<Documents>, ApiError> {
    change.check()?;
    require_level(
        cluster,
        FeatureLevel::Three,
        "screens and presets need feature level 3",
    )
    .await?;

    let has_new_keys = change.kind == DocumentKind::Screen
        && change
            .content
            .as_ref()
            .is_some_and(|content| run_blocking(|| needs_level_four(&content.text)));
    if has_new_keys {
        require_level(
            cluster,
            FeatureLevel::Four,
            "the keys operate, states and on_above of a drawing need feature level 4",
        )
        .await?;
    }

    authorize_below_level_four(cluster, &change).await?;
    let index = commit_and_wait(
        cluster,
        with_request_id(id, Operation::ChangeDocument(change).into_command(origin))?,
    )
    .await?;

    if cluster.read(Machine::applied) < index {
        return Err(ApiError::new(
            ErrorCode::CommitTimedOut,
            "the change is saved, but this node has not applied it yet",
        ));
    }
    Ok(local(cluster))
}

/// Fails with `message` if the site is below a feature level. This node may be behind, so it
/// catches up before it refuses.
async fn require_level(
    cluster: &Proposals,
    level: FeatureLevel,
    message: &str,
) -> Result<(), ApiError> {
    if cluster.read(Machine::feature_level) < level {
        read(cluster, true).await?;
        if cluster.read(Machine::feature_level) < level {
            return Err(ApiError::new(ErrorCode::LevelNeeded, message));
        }
    }
    Ok(())
}

/// Authorizes the rows of a preset at the levels at which the commit does not do that.
async fn authorize_below_level_four(
    cluster: &Proposals,
    change: &DocumentChange,
) -> Result<(), ApiError> {
    if change.kind != DocumentKind::Preset
        || cluster.read(Machine::feature_level) >= FeatureLevel::Four
    {
        return Ok(());
    }
    let Some(identity) = caller().log_identity() else {
        return Ok(());
    };

    read(cluster, true).await?;
    let now = clock::now();
    Ok(cluster.read(|machine| {
        machine
            .identify(&identity.authentication, now)
            .and_then(|user| machine.authorize_preset_rows(&user, change))
    })?)
}

/// Returns the number of the newest revision that has this content. Another save may have followed
/// it already.
pub(crate) fn revision_of(
    store: &Documents,
    kind: DocumentKind,
    name: &str,
    content: &Content,
) -> u64 {
    store
        .history(kind, name)
        .iter()
        .rfind(|revision| revision.content.as_ref() == Some(content))
        .map_or(0, |revision| revision.number)
}

pub(crate) fn revision_to_wire(revision: &DocumentRevision) -> v1::DocumentRevision {
    v1::DocumentRevision {
        revision: revision.number,
        author: revision.author.clone(),
        time_unix_ns: revision.time.0,
        deleted: revision.content.is_none(),
    }
}

fn revisions_to_wire(
    store: &Documents,
    kind: DocumentKind,
    name: &str,
) -> Vec<v1::DocumentRevision> {
    store
        .history(kind, name)
        .iter()
        .rev()
        .map(|revision| revision_to_wire(revision))
        .collect()
}

/// Returns a revision of a document; the last one for the number 0. It may be a deletion.
fn find<'a>(
    store: &'a Documents,
    kind: DocumentKind,
    name: &str,
    number: u64,
) -> Result<&'a DocumentRevision, ApiError> {
    check_name(kind, name)
        .map_err(|rejection| ApiError::new(ErrorCode::UnknownDocument, rejection.message))?;

    let history = store.history(kind, name);
    history
        .iter()
        .rfind(|revision| number == 0 || revision.number == number)
        .map(Arc::as_ref)
        .ok_or_else(|| {
            let problem = if history.is_empty() {
                "does not exist".to_owned()
            } else {
                format!("has no stored revision {number}")
            };
            ApiError::new(
                ErrorCode::UnknownDocument,
                format!("{kind} {name} {problem}"),
            )
        })
}

fn parse_kind(text: &str) -> Result<DocumentKind, ApiError> {
    DocumentKind::parse(text).ok_or_else(|| {
        ApiError::new(
            ErrorCode::BadRequest,
            "kind: must be \"screen\" or \"preset\"",
        )
    })
}

/// Joins a document's errors into one message.
fn invalid(code: ErrorCode, errors: impl ExactSizeIterator<Item = String>) -> ApiError {
    let omitted = errors.len().saturating_sub(ERRORS_MAX);
    let lines: Vec<String> = errors
        .take(ERRORS_MAX)
        .chain((omitted > 0).then(|| format!("and {omitted} more errors")))
        .collect();
    ApiError::new(code, lines.join("\n"))
}

fn image_type(file: &str, bytes: &[u8]) -> Result<ImageType, ApiError> {
    ImageType::of(bytes).ok_or_else(|| {
        ApiError::new(
            ErrorCode::DocumentInvalid,
            format!("image {file} {UNKNOWN_TYPE}"),
        )
    })
}

/// Lists the documents of one kind.
///
/// # Errors
/// Fails if the kind is unknown, or if a linearizable read finds no leader.
pub async fn list(
    cluster: &Proposals,
    request: v1::ListDocumentsRequest,
) -> Result<v1::ListDocumentsResponse, ApiError> {
    let kind = parse_kind(&request.kind)?;
    let store = read(cluster, request.linearizable).await?;
    let documents = store
        .list(kind)
        .map(|(name, revision, _)| (name.to_owned(), revision_to_wire(revision)))
        .collect();
    Ok(v1::ListDocumentsResponse { documents })
}

/// Returns the text of a revision, and the list of all stored revisions.
///
/// # Errors
/// Fails if the document or the revision is not stored, or if a linearizable read finds no leader.
pub async fn get(
    cluster: &Proposals,
    request: v1::GetDocumentRequest,
) -> Result<v1::GetDocumentResponse, ApiError> {
    let kind = parse_kind(&request.kind)?;
    let store = read(cluster, request.linearizable).await?;
    let revision = find(&store, kind, &request.name, request.revision)?;
    let Content { text, images } = revision.content.clone().unwrap_or_default();
    let revisions = revisions_to_wire(&store, kind, &request.name);

    Ok(v1::GetDocumentResponse {
        text: text.to_string(),
        images,
        revision: Some(revision_to_wire(revision)),
        revisions,
    })
}

/// Checks a text and saves its canonical form.
///
/// # Errors
/// Fails if the text or an image is invalid. See also [`commit_change`].
pub async fn save(
    cluster: &Proposals,
    request: v1::SaveDocumentRequest,
) -> Result<v1::SaveDocumentResponse, ApiError> {
    let v1::SaveDocumentRequest {
        kind,
        name,
        text,
        images,
        expected_revision,
        id,
        actor,
        reason,
    } = request;
    let kind = parse_kind(&kind)?;
    check_name(kind, &name)?;

    let checked = run_blocking(|| {
        labkeeper_config::documents::check(kind.as_str(), &format!("{name}.toml"), &text)
    })
    .map_err(|error| invalid(error.code, error.findings.iter().map(ToString::to_string)))?;

    let needs_stored_image = checked.images.iter().any(|file| !images.contains_key(file));
    let store = read(cluster, needs_stored_image).await?;
    let stored = store
        .current(kind, &name)
        .map(|(_, content)| &content.images);
    let (hashes, new_images) =
        run_blocking(|| attach_images(checked.images.iter(), images, stored))?;

    let content = Content {
        text: checked.text.as_str().into(),
        images: hashes,
    };
    let change = DocumentChange {
        kind,
        name: name.clone(),
        expected_revision,
        content: Some(content.clone()),
        new_images,
    };
    let saved = commit_change(cluster, change, &id, RequestOrigin::new(actor, reason)).await?;

    let site = cluster.read(|machine| machine.site().clone());
    let warnings = run_blocking(|| references::warnings(&checked, &site));
    Ok(v1::SaveDocumentResponse {
        text: checked.text,
        revision: revision_of(&saved, kind, &name, &content),
        warnings,
    })
}

/// Finds each named image in the request or in the current revision. Returns the hashes by file
/// name, and the images of the request.
fn attach_images<'a>(
    files: impl Iterator<Item = &'a String>,
    mut sent: BTreeMap<String, Vec<u8>>,
    stored: Option<&BTreeMap<String, String>>,
) -> Result<(BTreeMap<String, String>, Images), ApiError> {
    let mut hashes = BTreeMap::new();
    let mut new_images = Images::new();

    for file in files {
        let image_hash = if let Some(bytes) = sent.remove(file) {
            image_type(file, &bytes)?;
            let image_hash = hash(&bytes);
            new_images.insert(image_hash.clone(), bytes.into());
            image_hash
        } else {
            let missing = || {
                ApiError::new(
                    ErrorCode::DocumentInvalid,
                    format!("image {file} is missing; send it with the text"),
                )
            };
            stored
                .and_then(|images| images.get(file))
                .cloned()
                .ok_or_else(missing)?
        };
        hashes.insert(file.clone(), image_hash);
    }

    Ok((hashes, new_images))
}

/// Deletes a document.
///
/// # Errors
/// Fails if the document does not exist. See also [`commit_change`].
pub async fn delete(
    cluster: &Proposals,
    request: v1::DeleteDocumentRequest,
) -> Result<v1::DeleteDocumentResponse, ApiError> {
    let v1::DeleteDocumentRequest {
        kind,
        name,
        expected_revision,
        id,
        actor,
        reason,
    } = request;
    let change = DocumentChange {
        kind: parse_kind(&kind)?,
        name,
        expected_revision,
        content: None,
        new_images: Images::new(),
    };

    let store = commit_change(cluster, change, &id, RequestOrigin::new(actor, reason)).await?;
    Ok(v1::DeleteDocumentResponse {
        version: store.version,
    })
}
