//! Tests the logbook: versions, retries, limits, the alarm that asks for an export, and pruning.

use labkeeper_machine::logbook::{
    LOGBOOK_ALARM_BYTES, LOGBOOK_BYTES_MAX, Logbook, LogbookOp, NOTE_TEXT_BYTES_MAX,
    NOTE_VERSIONS_MAX, Note, NoteContent, NoteVersion,
};
use labkeeper_machine::{
    Dump, EntryStamp, FeatureLevel, LogCommand, Machine, Operation, RequestOrigin,
};
use labkeeper_model::site::{DeviceSpec, SegmentSpec, SiteSpec};
use labkeeper_model::{AlarmId, CommandId, ErrorCode, Name, Timestamp};
use std::sync::Arc;

const NOW_MS: i64 = 1_772_366_400_000;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

/// Returns the state of a site with the device `cryo/chiller`.
fn site_dump() -> Dump {
    let site = SiteSpec {
        name: "Lab".into(),
        segments: [(name("cryo"), SegmentSpec::default())].into(),
        devices: [(
            name("chiller"),
            DeviceSpec {
                segment: name("cryo"),
                ..DeviceSpec::default()
            },
        )]
        .into(),
        ..SiteSpec::default()
    };
    Dump {
        feature_level: FeatureLevel::Three,
        site_id: Some([1; 16]),
        site: Arc::new(site),
        ..Dump::default()
    }
}

/// Returns a site whose logbook has one pinned note and one old note, which together leave
/// `free_bytes` below `limit`.
fn nearly_at(limit: usize, free_bytes: usize) -> Machine {
    let note = |number: u64, text: String| {
        let current = NoteVersion {
            content: NoteContent {
                at_ms: Some(1),
                ..content(&text)
            },
            ..NoteVersion::default()
        };
        Note {
            number,
            request_id: CommandId([0; 16]),
            earlier: vec![],
            current,
            pinned: number == 1,
            log_index: 0,
        }
    };
    let overhead = 2 * note(1, String::new()).bytes();
    let notes = vec![
        note(1, "x".into()),
        note(2, "x".repeat(limit - free_bytes - overhead - 1)),
    ];
    Machine::restore(Dump {
        logbook: Logbook::restore(notes, 2),
        ..site_dump()
    })
}

fn content(text: &str) -> NoteContent {
    NoteContent {
        text: text.into(),
        about: vec!["cryo/chiller".into()],
        ..NoteContent::default()
    }
}

fn add(content: NoteContent) -> LogbookOp {
    LogbookOp::Add {
        request_id: CommandId([7; 16]),
        content,
        pinned: false,
    }
}

fn edit(number: u64, text: &str, expected_revision: u32) -> LogbookOp {
    LogbookOp::Edit {
        number,
        content: Some(content(text)),
        expected_revision,
        pinned: None,
    }
}

fn pin(number: u64, pinned: bool) -> LogbookOp {
    LogbookOp::Edit {
        number,
        content: None,
        expected_revision: 0,
        pinned: Some(pinned),
    }
}

fn apply_command(machine: &mut Machine, command: LogCommand) -> Result<(), ErrorCode> {
    let stamp = EntryStamp {
        index: machine.applied() + 1,
        time: Timestamp::from_millis(NOW_MS),
        term: 1,
    };
    machine
        .apply(stamp, command)
        .reply
        .map(drop)
        .map_err(|rejection| rejection.code)
}

fn apply(machine: &mut Machine, actor: &str, op: LogbookOp) -> Result<(), ErrorCode> {
    apply_command(
        machine,
        Operation::Logbook(op).into_command(RequestOrigin::new(actor, "")),
    )
}

fn numbers(machine: &Machine) -> Vec<u64> {
    machine.logbook().notes().map(|note| note.number).collect()
}

fn is_alarm_active(machine: &Machine) -> bool {
    machine
        .alarm(&AlarmId::parse("system/logbook-full/site").expect("an alarm id"))
        .is_some_and(|alarm| alarm.condition.is_active())
}

#[test]
fn edit_keeps_the_old_text_and_a_stale_edit_is_refused() {
    let mut machine = Machine::restore(site_dump());
    apply(
        &mut machine,
        "ann",
        add(NoteContent {
            about: vec!["chiller".into(), "cryo/chiller".into()],
            ..content("refilled")
        }),
    )
    .expect("a note");
    let copy = machine.logbook().clone();
    apply(&mut machine, "bob", edit(1, "refilled LN2", 1)).expect("an edit");
    assert_eq!(
        apply(&mut machine, "ann", edit(1, "refilled LHe", 1)),
        Err(ErrorCode::NoteConflict)
    );
    assert_eq!(
        apply(&mut machine, "ann", edit(2, "refilled LHe", 0)),
        Err(ErrorCode::UnknownNote)
    );

    let note = machine.logbook().note(1).expect("the note");
    assert_eq!(
        (note.author(), note.current.author.as_str(), note.revision()),
        ("ann", "bob", 2)
    );
    assert_eq!(
        note.earlier[0].content,
        NoteContent {
            at_ms: Some(NOW_MS),
            ..content("refilled")
        }
    );
    assert_eq!(note.current.content.text, "refilled LN2");
    assert_eq!(
        copy.note(1).map(Note::revision),
        Some(1),
        "a reader's copy does not change"
    );
    let audit: Vec<_> = machine
        .audit()
        .filter(|entry| entry.refused.is_none())
        .map(|entry| (&*entry.detail, &*entry.after))
        .collect();
    assert_eq!(
        audit,
        [
            ("note 1 added", "refilled"),
            ("note 1 edited", "refilled LN2")
        ]
    );
}

#[test]
fn retry_adds_no_second_note() {
    let mut machine = Machine::restore(site_dump());
    let command =
        Operation::Logbook(add(content("refilled"))).into_command(RequestOrigin::new("ann", ""));
    for _ in 0..2 {
        apply_command(
            &mut machine,
            command.clone().with_request_id(CommandId([7; 16])),
        )
        .expect("a note");
    }
    assert_eq!(numbers(&machine), [1]);
}

#[test]
fn invalid_note_changes_nothing() {
    let mut machine = Machine::restore(site_dump());
    let cases = [
        (content(" \n"), ErrorCode::BadRequest),
        (
            content(&"x".repeat(NOTE_TEXT_BYTES_MAX + 1)),
            ErrorCode::BadRequest,
        ),
        (
            NoteContent {
                end_ms: Some(NOW_MS - 1),
                ..content("x")
            },
            ErrorCode::BadRequest,
        ),
        (
            NoteContent {
                at_ms: Some(i64::MAX),
                ..content("x")
            },
            ErrorCode::BadRequest,
        ),
        (
            NoteContent {
                about: vec!["hall/chiller".into()],
                ..content("x")
            },
            ErrorCode::UnknownTag,
        ),
        (
            NoteContent {
                about: vec!["cryo/chiller/flow".into()],
                ..content("x")
            },
            ErrorCode::UnknownTag,
        ),
    ];
    for (content, code) in cases {
        assert_eq!(
            apply(&mut machine, "ann", add(content.clone())),
            Err(code),
            "{content:?}"
        );
    }
    assert_eq!(machine.logbook(), &Logbook::default());
    apply(
        &mut machine,
        "ann",
        add(NoteContent {
            about: vec![],
            ..content(&"x".repeat(NOTE_TEXT_BYTES_MAX))
        }),
    )
    .expect("the longest note");
    assert_eq!(
        apply(&mut machine, "ann", pin(1, true)),
        Err(ErrorCode::BadRequest),
        "it has no device to appear on"
    );
}

#[test]
fn notes_need_feature_level_3() {
    let mut machine = Machine::restore(Dump {
        feature_level: FeatureLevel::Two,
        ..site_dump()
    });
    assert_eq!(
        apply(&mut machine, "ann", add(content("refilled"))),
        Err(ErrorCode::LevelNeeded)
    );
}

#[test]
fn note_with_the_most_versions_can_still_be_pinned() {
    let mut machine = Machine::restore(site_dump());
    apply(&mut machine, "ann", add(content("0"))).expect("a note");
    for version in 1..NOTE_VERSIONS_MAX {
        apply(&mut machine, "ann", edit(1, &version.to_string(), 0)).expect("an edit");
    }
    assert_eq!(
        apply(&mut machine, "ann", edit(1, "one more", 0)),
        Err(ErrorCode::BadRequest)
    );
    apply(&mut machine, "ann", pin(1, true)).expect("a pin");
}

#[test]
fn alarm_asks_for_an_export_until_notes_are_pruned() {
    let mut machine = nearly_at(LOGBOOK_ALARM_BYTES, 500);
    apply(&mut machine, "ann", add(content("fits"))).expect("a note");
    assert!(!is_alarm_active(&machine));
    apply(&mut machine, "ann", add(content("crosses the threshold"))).expect("a note");
    assert!(is_alarm_active(&machine));
    apply(
        &mut machine,
        "ann",
        LogbookOp::Prune {
            before_ms: 2,
            exported: 2,
        },
    )
    .expect("a prune");
    assert_eq!(numbers(&machine), [1, 3, 4]);
    assert!(!is_alarm_active(&machine));
}

#[test]
fn full_logbook_refuses_text_but_allows_unpinning() {
    let mut machine = nearly_at(LOGBOOK_BYTES_MAX, 100);
    assert_eq!(
        apply(&mut machine, "ann", add(content("refilled"))),
        Err(ErrorCode::LogbookFull)
    );
    assert_eq!(
        apply(&mut machine, "ann", edit(1, "refilled", 0)),
        Err(ErrorCode::LogbookFull)
    );
    apply(&mut machine, "ann", pin(1, false)).expect("an unpin");
}

#[test]
fn prune_keeps_notes_that_the_export_cannot_contain() {
    let mut machine = Machine::restore(site_dump());
    let old = |end_ms| {
        add(NoteContent {
            at_ms: Some(1),
            end_ms,
            ..content("old")
        })
    };
    for op in [old(None), old(None), old(Some(10)), old(None), pin(4, true)] {
        apply(&mut machine, "ann", op).expect("a change");
    }
    let exported = machine.applied();
    apply(&mut machine, "bob", edit(2, "edited after the export", 0)).expect("an edit");
    apply(&mut machine, "bob", old(None)).expect("a note about an earlier time");
    apply(
        &mut machine,
        "ann",
        LogbookOp::Prune {
            before_ms: 10,
            exported,
        },
    )
    .expect("a prune");
    assert_eq!(numbers(&machine), [2, 3, 4, 5]);
    assert_eq!(
        machine.logbook().bytes(),
        machine.logbook().notes().map(Note::bytes).sum::<usize>()
    );
}
