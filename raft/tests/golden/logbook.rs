//! Golden-file tests for the logbook: the commands that change it, and its notes in a snapshot.

use crate::file;
use labkeeper_machine::logbook::{Logbook, LogbookOp, Note, NoteContent, NoteVersion};
use labkeeper_machine::{Dump, FeatureLevel, Operation, RequestOrigin};
use labkeeper_model::CommandId;
use labkeeper_raft::codec::{command, snapshot};

const REQUEST_ID: CommandId = CommandId([1; 16]);

fn content(text: &str) -> NoteContent {
    NoteContent {
        text: text.into(),
        at_ms: Some(1),
        end_ms: Some(2),
        about: vec!["cryo/chiller".into()],
        trend: "window=1h".into(),
    }
}

#[test]
fn changes_match_golden_bytes() {
    let edit = LogbookOp::Edit {
        number: 3,
        content: Some(content("new")),
        expected_revision: 1,
        pinned: Some(false),
    };
    let changes = [
        (
            "command-add-note.v6",
            LogbookOp::Add {
                request_id: REQUEST_ID,
                content: content("old"),
                pinned: true,
            },
            "",
        ),
        ("command-edit-note.v6", edit, ""),
        (
            "command-prune-logbook.v6",
            LogbookOp::Prune {
                before_ms: 4,
                exported: 5,
            },
            "full",
        ),
    ];
    for (name, op, reason) in changes {
        let request = Operation::Logbook(op).into_command(RequestOrigin::new("ann", reason));
        let decode = |bytes: Vec<u8>| command::decode(&bytes).expect("a command");
        file::check(
            name,
            &request,
            |request| command::encode(request).to_vec(),
            decode,
        );
    }
}

#[test]
fn notes_are_read_from_snapshots() {
    let version = |text: &str, author: &str, written_ms| NoteVersion {
        content: content(text),
        author: author.into(),
        written_ms,
    };
    let earlier = vec![version("old", "ann", 4)];
    let note = Note {
        number: 3,
        request_id: REQUEST_ID,
        earlier,
        current: version("new", "bob", 5),
        pinned: true,
        log_index: 6,
    };
    let dump = Dump {
        feature_level: FeatureLevel::Three,
        logbook: Logbook::restore(vec![note], 7),
        ..Dump::default()
    };
    let fresh = snapshot::encode(&dump).to_vec();
    for bytes in [file::golden("snapshot-logbook.v6", || fresh.clone()), fresh] {
        assert_eq!(
            snapshot::decode(&bytes).expect("a snapshot").logbook,
            dump.logbook
        );
    }
}
