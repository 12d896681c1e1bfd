//! Golden-file tests for screens and presets: the command that changes one, and the store in a
//! snapshot.

use crate::file;
use labkeeper_machine::documents::{
    Content, DocumentChange, DocumentKind, DocumentRevision, Documents, Images,
};
use labkeeper_machine::{Dump, FeatureLevel, Operation, RequestOrigin};
use labkeeper_model::Timestamp;
use labkeeper_raft::codec::{command, snapshot};
use std::sync::Arc;

fn content() -> Content {
    Content {
        text: "start = true\n".into(),
        images: [("a.png".to_owned(), "ab".to_owned())].into(),
    }
}

fn images() -> Images {
    [("ab".to_owned(), Arc::from(vec![1_u8, 2]))].into()
}

#[test]
fn change_matches_golden_bytes() {
    let (kind, name) = (DocumentKind::Screen, "stand".to_owned());
    let change = DocumentChange {
        kind,
        name,
        expected_revision: Some(0),
        content: Some(content()),
        new_images: images(),
    };
    let request = Operation::ChangeDocument(change).into_command(RequestOrigin::new("ann", "why"));
    let decode = |bytes: Vec<u8>| command::decode(&bytes).expect("a command");
    file::check(
        "command-change-document.v6",
        &request,
        |request| command::encode(request).to_vec(),
        decode,
    );
}

#[test]
fn documents_are_read_from_snapshots() {
    let saved = DocumentRevision {
        number: 1,
        version: 2,
        author: "ann".into(),
        time: Timestamp(3),
        content: Some(content()),
    };
    let deleted = DocumentRevision {
        number: 2,
        version: 4,
        author: "bob".into(),
        time: Timestamp(5),
        content: None,
    };
    let revisions = [(
        (DocumentKind::Preset, "night".to_owned()),
        vec![Arc::new(saved), Arc::new(deleted)],
    )]
    .into();
    let documents = Arc::new(Documents {
        version: 4,
        revisions,
        images: images(),
    });
    let dump = Dump {
        feature_level: FeatureLevel::Three,
        documents,
        ..Dump::default()
    };
    let fresh = snapshot::encode(&dump).to_vec();
    for bytes in [
        file::golden("snapshot-documents.v6", || fresh.clone()),
        fresh,
    ] {
        assert_eq!(
            snapshot::decode(&bytes).expect("a snapshot").documents,
            dump.documents
        );
    }
}
