//! Tests the store of screens and presets: compare-and-set, retries, limits, and the retention of
//! revisions and images.

use labkeeper_machine::documents::DocumentKind::{Preset, Screen};
use labkeeper_machine::documents::{
    Content, DELETED_MAX, DOCUMENTS_MAX, DocumentChange, EARLIER_BYTES_MAX, IMAGE_BYTES_MAX,
    IMAGES_BYTES_MAX, Images, REVISIONS_MAX, TEXT_BYTES_MAX,
};
use labkeeper_machine::reply::Rejection;
use labkeeper_machine::{
    Dump, EntryStamp, FeatureLevel, LogCommand, Machine, Operation, RequestOrigin,
};
use labkeeper_model::{CommandId, ErrorCode, Timestamp};
use std::sync::Arc;

fn deletion(name: &str) -> DocumentChange {
    DocumentChange {
        kind: Screen,
        name: name.into(),
        expected_revision: None,
        content: None,
        new_images: Images::new(),
    }
}

fn save(name: &str, text: &str) -> DocumentChange {
    DocumentChange {
        content: Some(Content {
            text: text.into(),
            ..Content::default()
        }),
        ..deletion(name)
    }
}

fn edit(name: &str, text: &str, revision: u64) -> DocumentChange {
    DocumentChange {
        expected_revision: Some(revision),
        ..save(name, text)
    }
}

/// Returns a save with one image of the largest size. The state machine does not verify hashes, so
/// any text identifies an image.
fn with_image(name: &str, hash: &str) -> DocumentChange {
    let content = Content {
        text: "".into(),
        images: [("a.png".to_owned(), hash.to_owned())].into(),
    };
    DocumentChange {
        content: Some(content),
        new_images: [(hash.to_owned(), Arc::from(vec![0_u8; IMAGE_BYTES_MAX]))].into(),
        ..deletion(name)
    }
}

fn command(change: DocumentChange, actor: &str) -> LogCommand {
    Operation::ChangeDocument(change).into_command(RequestOrigin::new(actor, ""))
}

struct Site(Machine);

impl Site {
    fn new(feature_level: FeatureLevel) -> Self {
        Self(Machine::restore(Dump {
            feature_level,
            site_id: Some([1; 16]),
            ..Dump::default()
        }))
    }

    /// Applies a command, and checks that a rejected one leaves the store unchanged.
    fn apply(&mut self, command: LogCommand) -> Result<(), Rejection> {
        let before = Arc::clone(self.0.documents());
        let stamp = EntryStamp {
            index: self.0.applied() + 1,
            time: Timestamp::from_millis(1_772_366_400_000),
            term: 1,
        };
        let reply = self.0.apply(stamp, command).reply.map(drop);
        assert!(reply.is_ok() || Arc::ptr_eq(&before, self.0.documents()));
        reply
    }

    fn change(&mut self, change: DocumentChange) -> Result<(), ErrorCode> {
        self.apply(command(change, "ann"))
            .map_err(|rejection| rejection.code)
    }

    fn numbers(&self, name: &str) -> Vec<u64> {
        self.0
            .documents()
            .history(Screen, name)
            .iter()
            .map(|revision| revision.number)
            .collect()
    }
}

#[test]
fn documents_need_feature_level_three() {
    assert_eq!(
        Site::new(FeatureLevel::Two).change(save("a", "1")),
        Err(ErrorCode::LevelNeeded)
    );
}

#[test]
fn save_over_another_revision_is_rejected_with_its_author() {
    let mut site = Site::new(FeatureLevel::Three);
    let mut attempt = |change: DocumentChange, actor: &str| {
        site.apply(command(change, actor))
            .map_err(|rejection| rejection.message.to_string())
    };
    assert_eq!(attempt(edit("a", "1", 0), "ann"), Ok(()));
    assert_eq!(
        attempt(edit("a", "2", 0), "bob"),
        Err("screen a already exists: ann saved revision 1".to_owned())
    );
    assert_eq!(attempt(edit("a", "2", 1), "bob"), Ok(()));
    assert_eq!(
        attempt(edit("a", "3", 1), "ann"),
        Err("screen a was changed by bob: it has revision 2, and you edited revision 1".to_owned())
    );
    assert_eq!(
        attempt(edit("a", "2", 1), "ann"),
        Ok(()),
        "the same content is no conflict, and no new revision"
    );
    assert_eq!(attempt(deletion("a"), "cy"), Ok(()));
    assert_eq!(
        attempt(edit("a", "3", 2), "ann"),
        Err("screen a was deleted by cy".to_owned())
    );
    assert_eq!(attempt(edit("a", "3", 0), "ann"), Ok(()));
    assert_eq!(site.numbers("a"), [1, 2, 3, 4]);
    let audited = site
        .0
        .audit()
        .filter(|entry| entry.target == "screen a" && entry.refused.is_none());
    let details: Vec<&str> = audited.map(|entry| entry.detail.as_str()).collect();
    assert_eq!(
        details,
        [
            "created: revision 1",
            "saved: revision 2",
            "deleted: revision 3",
            "created: revision 4"
        ]
    );
}

#[test]
fn late_retry_does_not_undo_a_newer_save() {
    let mut site = Site::new(FeatureLevel::Three);
    let with_id = |text: &str| command(save("a", text), "ann").with_request_id(CommandId([7; 16]));
    site.apply(with_id("1")).expect("a save");
    site.change(save("a", "2")).expect("a save");
    site.apply(with_id("1")).expect("a retry");
    assert_eq!(
        site.apply(with_id("3")).expect_err("another request").code,
        ErrorCode::CommandIdReused
    );
    assert_eq!(site.numbers("a"), [1, 2]);
}

#[test]
fn each_kind_has_its_own_limit_and_only_the_last_deletions_are_retained() {
    let mut site = Site::new(FeatureLevel::Three);
    for n in 0..DOCUMENTS_MAX {
        site.change(save(&format!("s{n}"), "")).expect("a save");
    }
    assert_eq!(site.change(save("more", "")), Err(ErrorCode::DocumentLimit));
    assert_eq!(site.change(save("s0", "edited")), Ok(()));
    assert_eq!(
        site.change(DocumentChange {
            kind: Preset,
            ..save("more", "")
        }),
        Ok(())
    );
    for n in 0..=DELETED_MAX {
        site.change(deletion(&format!("s{n}"))).expect("a deletion");
    }
    assert_eq!(
        (site.numbers("s0"), site.numbers("s1")),
        (vec![], vec![1, 2])
    );
    assert_eq!(site.change(deletion("s1")), Err(ErrorCode::UnknownDocument));
    assert_eq!(site.change(save("more", "")), Ok(()));
}

#[test]
fn oldest_revisions_are_dropped_by_count_and_by_size() {
    let mut site = Site::new(FeatureLevel::Three);
    let largest = |n: usize| format!("{n:08}").repeat(TEXT_BYTES_MAX / 8);
    assert_eq!(
        site.change(save("a", &format!("{}x", largest(0)))),
        Err(ErrorCode::DocumentLimit)
    );
    for n in 0..10 * 25 {
        site.change(save(&format!("s{}", n / 25), &largest(n)))
            .expect("a save");
    }
    assert_eq!(site.numbers("s9").len(), REVISIONS_MAX);
    assert_eq!(
        site.numbers("s0"),
        [25],
        "a current revision is never dropped"
    );
    let earlier: usize = (0..10)
        .map(|n| site.numbers(&format!("s{n}")).len() - 1)
        .sum();
    assert_eq!(earlier, EARLIER_BYTES_MAX / TEXT_BYTES_MAX);
}

#[test]
fn images_are_stored_once_and_earlier_revisions_make_room_for_new_ones() {
    let mut site = Site::new(FeatureLevel::Three);
    let capacity = IMAGES_BYTES_MAX / IMAGE_BYTES_MAX;
    assert_eq!(
        site.change(DocumentChange {
            new_images: Images::new(),
            ..with_image("a", "0")
        }),
        Err(ErrorCode::DocumentInvalid)
    );
    for n in 0..capacity {
        site.change(with_image(&format!("s{n}"), &n.to_string()))
            .expect("a save");
    }
    assert_eq!(site.change(with_image("copy", "0")), Ok(()));
    assert_eq!(
        site.change(with_image("more", "new")),
        Err(ErrorCode::DocumentLimit)
    );
    site.change(save("s1", "without its image"))
        .expect("a save");
    assert!(
        site.0.documents().images.contains_key("1"),
        "the earlier revision still has its image"
    );
    assert_eq!(site.change(with_image("more", "new")), Ok(()));
    assert_eq!(site.numbers("s1"), [2]);
    let images = &site.0.documents().images;
    assert_eq!((images.len(), images.contains_key("1")), (capacity, false));
    assert!(Machine::restore(site.0.dump()).documents() == site.0.documents());
}
