//! Encodes and decodes screens, presets and their images, for the log and for snapshots.

use super::pieces::Sink;
use labkeeper_machine::documents::{
    Content, DocumentChange, DocumentKind, DocumentRevision, Documents, Images,
};
use labkeeper_machine::{LogCommand, Operation, RequestOrigin};
use labkeeper_model::Timestamp;
use labkeeper_proto::convert::ConvertError;
use labkeeper_proto::v1;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn change_to_wire(
    change: &DocumentChange,
    actor: String,
    reason: String,
) -> v1::DocumentChangeRecord {
    v1::DocumentChangeRecord {
        kind: change.kind.as_str().to_owned(),
        name: change.name.clone(),
        expected_revision: change.expected_revision,
        content: change.content.as_ref().map(content_to_wire),
        new_images: images_to_wire(&change.new_images),
        actor,
        reason,
    }
}

pub(super) fn change_from_wire(
    record: v1::DocumentChangeRecord,
) -> Result<LogCommand, ConvertError> {
    let v1::DocumentChangeRecord {
        kind,
        name,
        expected_revision,
        content,
        new_images,
        actor,
        reason,
    } = record;
    let kind = kind_from_wire(&kind)?;
    let content = content.map(content_from_wire);
    let new_images = images_from_wire(new_images);
    let change = DocumentChange {
        kind,
        name,
        expected_revision,
        content,
        new_images,
    };
    Ok(Operation::ChangeDocument(change).into_command(RequestOrigin::new(actor, reason)))
}

/// Writes a `v1::DocumentStoreRecord`, one document or image at a time.
pub(super) fn write_state(store: &Documents, sink: &mut Sink<'_>) {
    sink(
        &v1::DocumentStoreRecord {
            version: store.version,
            ..Default::default()
        }
        .encode_to_vec(),
    );
    for ((kind, name), revisions) in &store.revisions {
        let revisions = revisions
            .iter()
            .map(|revision| revision_to_wire(revision))
            .collect();
        let document = v1::DocumentRecord {
            kind: kind.as_str().to_owned(),
            name: name.clone(),
            revisions,
        };
        sink(
            &v1::DocumentStoreRecord {
                documents: vec![document],
                ..Default::default()
            }
            .encode_to_vec(),
        );
    }
    for (hash, image) in &store.images {
        sink(
            &v1::DocumentStoreRecord {
                images: [(hash.clone(), image.to_vec())].into(),
                ..Default::default()
            }
            .encode_to_vec(),
        );
    }
}

pub(super) fn state_from_wire(
    record: Option<v1::DocumentStoreRecord>,
) -> Result<Arc<Documents>, ConvertError> {
    let v1::DocumentStoreRecord {
        version,
        documents,
        images,
    } = record.unwrap_or_default();
    let mut store = Documents {
        version,
        revisions: BTreeMap::new(),
        images: images_from_wire(images),
    };
    for v1::DocumentRecord {
        kind,
        name,
        revisions,
    } in documents
    {
        store.revisions.insert(
            (kind_from_wire(&kind)?, name),
            revisions.into_iter().map(revision_from_wire).collect(),
        );
    }
    Ok(Arc::new(store))
}

fn kind_from_wire(text: &str) -> Result<DocumentKind, ConvertError> {
    DocumentKind::parse(text)
        .ok_or_else(|| ConvertError::new("document.kind", "it must be screen or preset"))
}

fn revision_to_wire(revision: &DocumentRevision) -> v1::DocumentRevisionRecord {
    v1::DocumentRevisionRecord {
        number: revision.number,
        version: revision.version,
        author: revision.author.clone(),
        time_unix_ns: revision.time.0,
        content: revision.content.as_ref().map(content_to_wire),
    }
}

fn revision_from_wire(record: v1::DocumentRevisionRecord) -> Arc<DocumentRevision> {
    let v1::DocumentRevisionRecord {
        number,
        version,
        author,
        time_unix_ns,
        content,
    } = record;
    Arc::new(DocumentRevision {
        number,
        version,
        author,
        time: Timestamp(time_unix_ns),
        content: content.map(content_from_wire),
    })
}

fn content_to_wire(content: &Content) -> v1::DocumentContentRecord {
    v1::DocumentContentRecord {
        text: content.text.to_string(),
        images: content.images.clone(),
    }
}

fn content_from_wire(record: v1::DocumentContentRecord) -> Content {
    Content {
        text: record.text.into(),
        images: record.images,
    }
}

fn images_to_wire(images: &Images) -> BTreeMap<String, Vec<u8>> {
    images
        .iter()
        .map(|(hash, image)| (hash.clone(), image.to_vec()))
        .collect()
}

fn images_from_wire(images: BTreeMap<String, Vec<u8>>) -> Images {
    images
        .into_iter()
        .map(|(hash, image)| (hash, Arc::from(image)))
        .collect()
}
