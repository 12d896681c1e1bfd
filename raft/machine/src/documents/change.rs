//! Applies a change to the document store: compare-and-set, the limits, and the retention of
//! earlier revisions and their images.

use super::{
    DELETED_MAX, DOCUMENT_IMAGES_MAX, DOCUMENTS_MAX, DocumentChange, DocumentKind,
    DocumentRevision, Documents, EARLIER_BYTES_MAX, IMAGE_BYTES_MAX, IMAGES_BYTES_MAX,
    NAME_BYTES_MAX, REVISIONS_MAX, TEXT_BYTES_MAX,
};
use crate::audit::{AuditEvent, AuditLog};
use crate::context::Context;
use crate::reply::{Rejection, Reply};
use crate::text::{ACTOR_LEN_MAX, REASON_LEN_MAX, check_len, quoted, truncate};
use crate::{FeatureLevel, Machine};
use labkeeper_model::message::Argument;
use labkeeper_model::{ErrorCode, msg};
use sha2::{Digest as _, Sha256};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the SHA-256 hash of some bytes, in hexadecimal.
pub fn hash(bytes: &[u8]) -> String {
    let digest: [u8; 32] = Sha256::digest(bytes).into();
    digest
        .into_iter()
        .flat_map(|byte| [byte >> 4, byte & 0x0F])
        .filter_map(|digit| char::from_digit(u32::from(digit), 16))
        .collect()
}

/// Checks the name of a document. It must be usable in a URL, and as a file name on a file system
/// that ignores case.
///
/// # Errors
/// Fails if the name is empty, is too long or has another character.
pub fn check_name(kind: DocumentKind, name: &str) -> Result<(), Rejection> {
    let is_allowed = |(at, c): (usize, char)| {
        c.is_ascii_lowercase() || c.is_ascii_digit() || (at > 0 && matches!(c, '-' | '_'))
    };
    if !name.is_empty() && name.len() <= NAME_BYTES_MAX && name.char_indices().all(is_allowed) {
        return Ok(());
    }

    let name = quoted(&truncate(name.to_owned(), 2 * NAME_BYTES_MAX));
    let rule = msg!(document_name_rule, NAME_BYTES_MAX);
    Err(Rejection::new(
        ErrorCode::DocumentInvalid,
        msg!(invalid_document_name, name, kind, rule),
    ))
}

fn check_limit(
    subject: impl Argument,
    amount: usize,
    unit: &str,
    limit: usize,
) -> Result<(), Rejection> {
    if amount <= limit {
        return Ok(());
    }
    Err(Rejection::new(
        ErrorCode::DocumentLimit,
        msg!(document_limit, subject, amount, unit, limit),
    ))
}

fn image_hashes(revision: &DocumentRevision) -> impl Iterator<Item = &str> {
    revision
        .content
        .iter()
        .flat_map(|content| content.images.values().map(String::as_str))
}

fn text_bytes(revision: &DocumentRevision) -> usize {
    revision
        .content
        .as_ref()
        .map_or(0, |content| content.text.len())
}

impl DocumentChange {
    /// Checks the name and the sizes, which do not depend on the state.
    ///
    /// # Errors
    /// Fails if the name is invalid or a limit is exceeded.
    pub fn check(&self) -> Result<(), Rejection> {
        check_name(self.kind, &self.name)?;
        let Some(content) = &self.content else {
            return Ok(());
        };

        check_limit(self.target(), content.text.len(), "bytes", TEXT_BYTES_MAX)?;
        check_limit(
            self.target(),
            content.images.len(),
            "images",
            DOCUMENT_IMAGES_MAX,
        )?;

        for (file, hash) in &content.images {
            check_len("an image's file name", file, NAME_BYTES_MAX)?;
            let bytes = self.new_images.get(hash).map_or(0, |image| image.len());
            check_limit(msg!(image_named, file), bytes, "bytes", IMAGE_BYTES_MAX)?;
        }
        Ok(())
    }

    /// Names the document in messages and in the audit log.
    pub(crate) fn target(&self) -> String {
        format!("{} {}", self.kind, self.name)
    }

    /// Replaces the text by its hash and drops the images. The result still identifies the request.
    pub(crate) fn reduce_to_hashes(&mut self) {
        self.new_images.clear();
        if let Some(content) = &mut self.content {
            content.text = hash(content.text.as_bytes()).into();
        }
    }
}

impl Documents {
    /// Saves or deletes a document. Saving the current content again succeeds and changes nothing.
    /// It takes the `Arc`, so that a rejected change does not copy a store that readers share.
    pub(crate) fn apply(
        self: &mut Arc<Self>,
        context: &Context,
        change: DocumentChange,
        actor: &str,
        reason: &str,
        audit: &mut AuditLog,
    ) -> Result<Reply, Rejection> {
        if context.feature_level < FeatureLevel::Three {
            return Err(Rejection::new(
                ErrorCode::LevelNeeded,
                msg!(documents_need_level_3),
            ));
        }

        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        change.check()?;

        let target = change.target();
        let current = self
            .current(change.kind, &change.name)
            .map(|(_, content)| content);
        let verb = match (current, change.content.as_ref()) {
            (None, None) => {
                return Err(Rejection::new(
                    ErrorCode::UnknownDocument,
                    msg!(unknown_document, target),
                ));
            }
            (Some(old), Some(new)) if old == new => return Ok(Reply::Done),
            (None, Some(_)) => msg!(document_created),
            (Some(_), Some(_)) => msg!(document_saved),
            (Some(_), None) => msg!(document_deleted),
        };

        self.check_revision(&change)?;
        self.check_capacity(&change)?;

        let DocumentChange {
            kind,
            name,
            content,
            new_images,
            ..
        } = change;
        let documents = Arc::make_mut(self);
        // Both numbers saturate only after 2^64 changes.
        documents.version = documents.version.saturating_add(1);
        let version = documents.version;

        let revisions = documents.revisions.entry((kind, name)).or_default();
        let number = revisions
            .last()
            .map_or(0, |last| last.number)
            .saturating_add(1);
        revisions.push(Arc::new(DocumentRevision {
            number,
            version,
            author: actor.to_owned(),
            time: context.time,
            content,
        }));

        for (hash, image) in new_images {
            documents.images.entry(hash).or_insert(image);
        }
        documents.apply_retention();

        let event = AuditEvent {
            actor,
            action: kind.as_str(),
            target: &target,
            detail: msg!(document_revision, verb, number),
            reason,
        };
        audit.write(context, event);
        Ok(Reply::Done)
    }

    /// Rejects a change that was made to another revision than the current one.
    fn check_revision(&self, change: &DocumentChange) -> Result<(), Rejection> {
        // Revision 0 stands for a document that does not exist.
        let current = self
            .current(change.kind, &change.name)
            .map_or(0, |(revision, _)| revision.number);
        let Some(expected) = change.expected_revision else {
            return Ok(());
        };
        if expected == current {
            return Ok(());
        }

        let target = change.target();
        let message = match self.history(change.kind, &change.name).last() {
            None => msg!(unknown_document, target),
            Some(last) if last.content.is_none() => msg!(document_was_deleted, target, last.author),
            Some(last) if expected == 0 => msg!(document_exists, target, last.author, current),
            Some(last) => msg!(document_was_changed, target, last.author, current, expected),
        };
        Err(Rejection::new(ErrorCode::DocumentConflict, message))
    }

    /// Rejects a change after which the current documents would exceed a limit. Earlier revisions
    /// do not count, because they are dropped.
    fn check_capacity(&self, change: &DocumentChange) -> Result<(), Rejection> {
        let Some(content) = &change.content else {
            return Ok(());
        };

        let others = self
            .list(change.kind)
            .filter(|(name, ..)| *name != change.name)
            .count();
        check_limit(
            msg!(the_site),
            others.saturating_add(1),
            &format!("{}s", change.kind),
            DOCUMENTS_MAX,
        )?;

        let image = |hash: &str| {
            self.images
                .get(hash)
                .or_else(|| change.new_images.get(hash))
        };
        let missing = content
            .images
            .iter()
            .find(|(_, hash)| image(hash.as_str()).is_none());
        if let Some((file, _)) = missing {
            return Err(Rejection::new(
                ErrorCode::DocumentInvalid,
                msg!(image_missing, file),
            ));
        }

        let mut used: BTreeSet<&str> = content.images.values().map(String::as_str).collect();
        for ((kind, name), revisions) in &self.revisions {
            let is_replaced = *kind == change.kind && *name == change.name;
            if !is_replaced && let Some(last) = revisions.last() {
                used.extend(image_hashes(last));
            }
        }

        let bytes: usize = used
            .into_iter()
            .map(|hash| image(hash).map_or(0, |data| data.len()))
            .sum();
        check_limit(msg!(images_of_site), bytes, "bytes", IMAGES_BYTES_MAX)
    }

    /// Drops the documents that were deleted longest ago, the earlier revisions that exceed a
    /// limit, and the images that are then unused.
    fn apply_retention(&mut self) {
        let latest_revisions = self
            .revisions
            .values()
            .filter_map(|revisions| revisions.last());
        // A revision without content records a deletion.
        let mut deletions: Vec<u64> = latest_revisions
            .filter(|last| last.content.is_none())
            .map(|last| last.version)
            .collect();
        deletions.sort_unstable_by_key(|version| Reverse(*version));
        let expired: BTreeSet<u64> = deletions.into_iter().skip(DELETED_MAX).collect();
        self.revisions.retain(|_, revisions| {
            revisions
                .last()
                .is_some_and(|last| !expired.contains(&last.version))
        });

        let (dropped, used) = self.select_revisions();
        for revisions in self.revisions.values_mut() {
            revisions.retain(|revision| !dropped.contains(&revision.version));
        }
        self.images.retain(|hash, _| used.contains(hash));
    }

    /// Returns the versions of the earlier revisions to drop, and the images of all other
    /// revisions. Newer revisions take precedence.
    fn select_revisions(&self) -> (BTreeSet<u64>, BTreeSet<String>) {
        let size_of_image = |hash: &&str| self.images.get(*hash).map_or(0, |image| image.len());
        let mut used = BTreeSet::<&str>::new();
        let mut dropped = BTreeSet::<u64>::new();
        let mut earlier: Vec<&DocumentRevision> = Vec::new();

        // Current revisions always stay. Earlier ones share the room that is left.
        for revisions in self.revisions.values() {
            for (age, revision) in revisions.iter().rev().enumerate() {
                if age == 0 {
                    used.extend(image_hashes(revision));
                } else if age < REVISIONS_MAX {
                    earlier.push(revision);
                } else {
                    dropped.insert(revision.version);
                }
            }
        }

        earlier.sort_unstable_by_key(|revision| Reverse(revision.version));
        let mut image_room = IMAGES_BYTES_MAX.saturating_sub(used.iter().map(size_of_image).sum());
        let mut text_room = EARLIER_BYTES_MAX;
        for revision in earlier {
            let added: BTreeSet<&str> = image_hashes(revision)
                .filter(|hash| !used.contains(hash))
                .collect();
            let image_bytes: usize = added.iter().map(size_of_image).sum();
            let text_size = text_bytes(revision);

            if image_bytes <= image_room && text_size <= text_room {
                image_room -= image_bytes;
                text_room -= text_size;
                used.extend(added);
            } else {
                dropped.insert(revision.version);
            }
        }

        (dropped, used.into_iter().map(str::to_owned).collect())
    }

    /// Names a limit that the store exceeds, for the check of the invariants.
    pub(crate) fn exceeded_limit(&self) -> Option<&'static str> {
        let (dropped, used) = self.select_revisions();
        let image_bytes: usize = self.images.values().map(|image| image.len()).sum();
        let are_images_valid =
            image_bytes <= IMAGES_BYTES_MAX && used.iter().eq(self.images.keys());
        let is_count_valid = DocumentKind::ALL
            .into_iter()
            .all(|kind| self.list(kind).count() <= DOCUMENTS_MAX);

        let checks = [
            (dropped.is_empty(), "revisions"),
            (are_images_valid, "images"),
            (is_count_valid, "count"),
        ];
        checks
            .into_iter()
            .find(|(is_valid, _)| !is_valid)
            .map(|(_, limit)| limit)
    }
}

impl Machine {
    /// Returns the screens and presets. Clone the `Arc` to work on them outside the state's lock.
    pub fn documents(&self) -> &Arc<Documents> {
        &self.documents
    }
}
