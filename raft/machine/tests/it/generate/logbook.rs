//! Generates changes to the logbook. There are few note numbers and revisions, so that edits often
//! meet a stored note.

use super::{actor, tag, text};
use labkeeper_machine::logbook::{LogbookOp, NoteContent};
use labkeeper_machine::{LogCommand, Operation, RequestOrigin};
use labkeeper_model::CommandId;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

pub(crate) fn command() -> BoxedStrategy<LogCommand> {
    let add = (any::<[u8; 16]>(), content(), prop::bool::weighted(0.3)).prop_map(
        |(id, content, pinned)| LogbookOp::Add {
            request_id: CommandId(id),
            content,
            pinned,
        },
    );
    let edit = (
        0..5u64,
        option::weighted(0.7, content()),
        0..3u32,
        option::of(any::<bool>()),
    )
        .prop_map(
            |(number, content, expected_revision, pinned)| LogbookOp::Edit {
                number,
                content,
                expected_revision,
                pinned,
            },
        );
    let prune = (time_ms(), 0..60u64).prop_map(|(before_ms, exported)| LogbookOp::Prune {
        before_ms,
        exported,
    });
    (prop_oneof![5 => add, 5 => edit, 1 => prune], actor())
        .prop_map(|(op, actor)| Operation::Logbook(op).into_command(RequestOrigin::new(actor, "")))
        .boxed()
}

fn time_ms() -> BoxedStrategy<i64> {
    prop_oneof![12 => 0..100i64, 1 => Just(i64::MAX), 1 => any::<i64>()].boxed()
}

fn content() -> BoxedStrategy<NoteContent> {
    let subject = prop_oneof![4 => tag().prop_map(|tag| tag.to_string()), 4 => tag().prop_map(|tag| tag.device().to_owned()), 1 => text()];
    let words = prop_oneof![3 => Just("refilled".to_owned()), 1 => text()];
    (
        words,
        option::of(time_ms()),
        option::weighted(0.2, time_ms()),
        vec(subject, 0..3),
    )
        .prop_map(|(text, at_ms, end_ms, about)| NoteContent {
            text,
            at_ms,
            end_ms,
            about,
            trend: String::new(),
        })
        .boxed()
}
