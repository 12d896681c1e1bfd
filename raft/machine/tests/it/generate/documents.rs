//! Generates saves and deletions of a few documents, which share a few images.

use super::{actor, text};
use labkeeper_machine::documents::{Content, DocumentChange, DocumentKind, Images};
use labkeeper_machine::{LogCommand, Operation, RequestOrigin};
use proptest::option;
use proptest::prelude::*;
use std::sync::Arc;

pub(crate) fn command() -> BoxedStrategy<LogCommand> {
    let kind = prop_oneof![6 => Just(DocumentKind::Screen), 1 => Just(DocumentKind::Preset)];
    let name = prop_oneof![12 => Just("a".to_owned()), 2 => Just("b".to_owned()), 1 => text()];
    let content = (text(), option::of(0..30u8)).prop_map(|(text, image)| Content {
        text: text.into(),
        images: image
            .map(|hash| ("a.png".to_owned(), hash.to_string()))
            .into_iter()
            .collect(),
    });
    (
        kind,
        name,
        option::weighted(0.2, 0..4u64),
        option::weighted(0.9, content),
        0..30u8,
        actor(),
    )
        .prop_map(|(kind, name, expected_revision, content, omitted, actor)| {
            let sent = (0..30u8).filter(|hash| *hash != omitted);
            let new_images: Images = sent
                .map(|hash| (hash.to_string(), Arc::from(vec![hash])))
                .collect();
            let change = DocumentChange {
                kind,
                name,
                expected_revision,
                content,
                new_images,
            };
            Operation::ChangeDocument(change).into_command(RequestOrigin::new(actor, ""))
        })
        .boxed()
}
