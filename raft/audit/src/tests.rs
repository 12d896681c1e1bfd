//! Tests the archive with power cuts, full disks, damaged files, forked chains and wrong clocks.

use crate::{Archive, Block, Store, View, file};
use labkeeper_disk::Folder as _;
use labkeeper_disk::simulated::{CrashMode, SimulatedDisk};
use labkeeper_machine::chain::{GENESIS, hash_of};
use labkeeper_machine::{AuditEntry, Dump, Machine};
use labkeeper_model::Timestamp;
use std::io;
use std::sync::Arc;

const TIME_MS: i64 = 1_800_000_000_000;

fn chain_with(first: u64, last: u64, change: impl Fn(&mut AuditEntry)) -> Block {
    let mut before = GENESIS;
    let entries = (first..=last).map(|number| {
        let record = labkeeper_proto::v1::AuditRecord {
            number,
            action: "setpoint".into(),
            target: "a/d/sp".into(),
            ..Default::default()
        };
        let mut entry = AuditEntry {
            time: Timestamp::from_millis(TIME_MS),
            ..crate::record::from_wire(record).unwrap()
        };
        change(&mut entry);
        before = hash_of(&before, &entry);
        Arc::new(AuditEntry {
            hash: Some(before),
            ..entry
        })
    });
    Block {
        hash_before: GENESIS,
        entries: entries.collect(),
    }
}

fn chain(first: u64, last: u64) -> Block {
    chain_with(first, last, |_| {})
}

/// Returns a chain of 40 entries that differs from the usual one from entry 25 on.
fn forked_chain() -> Block {
    chain_with(1, 40, |entry| {
        entry.log_index = u64::from(entry.number >= 25)
    })
}

/// Stores a chain in files of ten entries.
fn store_of(block: &Block) -> (SimulatedDisk, Store) {
    let disk = SimulatedDisk::default();
    let store = Store::open(disk.clone()).unwrap();
    for first in (block.first()..=block.last()).step_by(10) {
        store.add(&block.slice(first, first + 9)).unwrap();
    }
    (disk, store)
}

fn stored(store: &Store) -> Vec<Arc<AuditEntry>> {
    store
        .index()
        .headers()
        .flat_map(|header| store.read_verified(header).unwrap().entries)
        .collect()
}

fn listed(view: &View) -> Vec<Arc<AuditEntry>> {
    view.parts
        .iter()
        .flat_map(|part| part.load().unwrap().entries.clone())
        .collect()
}

/// Another program wrote this file from the documented format.
#[test]
fn golden_file_remains_readable() {
    assert_eq!(
        file::decode(include_bytes!("../../tests/golden/audit.v1")).unwrap(),
        chain(1, 2)
    );
}

#[test]
fn changed_or_truncated_file_never_gives_other_entries() {
    let block = chain(1, 3);
    let bytes = file::encode(&block).unwrap();
    assert_eq!(file::decode(&bytes).unwrap(), block);
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 1 << (at % 8);
        // A few bytes of the gzip header have no meaning.
        assert!(
            file::decode(&changed)
                .ok()
                .is_none_or(|decoded| decoded == block),
            "at {at}"
        );
        assert!(file::decode(&bytes[..at]).is_err(), "at {at}");
    }
}

#[test]
fn power_cut_at_any_step_loses_no_stored_entry() {
    let all = chain(951, 1_040);
    // The third range fills a gap, overlaps both neighbours and needs two files.
    let run = |disk: &SimulatedDisk, durable: &mut Vec<(u64, u64)>| -> io::Result<()> {
        let store = Store::open(disk.clone())?;
        for (first, last, start) in [
            (951, 970, 0),
            (1_011, 1_030, 0),
            (961, 1_020, 971),
            (1_031, 1_040, 1_001),
        ] {
            store.add(&all.slice(first, last))?;
            durable.push((first, last));
            store.delete_before(start)?;
        }
        Ok(())
    };
    let whole = SimulatedDisk::default();
    run(&whole, &mut Vec::new()).unwrap();
    for step in 0..=whole.steps() {
        let disk = SimulatedDisk::cut_at(step);
        let mut durable = Vec::new();
        assert_eq!(run(&disk, &mut durable).is_ok(), step == whole.steps());
        for mode in [CrashMode::Lost, CrashMode::Kept]
            .into_iter()
            .chain((1..=6).map(CrashMode::Mixed))
        {
            let disk = disk.after_crash(mode);
            let store = Store::open(disk.clone()).unwrap();
            assert!(
                durable
                    .iter()
                    .all(|(first, last)| store.index().missing(*first, *last).is_empty()),
                "step {step}, {mode:?}"
            );
            assert!(
                stored(&store)
                    .iter()
                    .all(|entry| all.entries.contains(entry)),
                "step {step}, {mode:?}"
            );
            run(&disk, &mut Vec::new()).unwrap();
            assert_eq!(
                stored(&Store::open(disk).unwrap()),
                all.slice(1_001, 1_040).entries,
                "step {step}, {mode:?}"
            );
        }
    }
}

#[test]
fn full_disk_leaves_no_partial_file() {
    let (disk, store) = store_of(&chain(1, 10));
    disk.set_full(true);
    assert!(store.add(&chain(1, 90)).is_err());
    disk.set_full(false);
    store.add(&chain(1, 20)).unwrap();
    assert_eq!(stored(&Store::open(disk).unwrap()), chain(1, 20).entries);
}

#[test]
fn damaged_oldest_file_is_missing_after_a_restart_and_is_repaired() {
    let all = chain(1, 30);
    let (disk, store) = store_of(&all);
    let header = store.index().newest_in(1, 1).unwrap();
    disk.open(&file::name(&header))
        .unwrap()
        .write(b"damage", 400)
        .unwrap();
    assert!(
        store
            .verify_up_to(&all.slice(25, 30))
            .unwrap_err()
            .to_string()
            .starts_with("000000000001-000000000010.lka: ")
    );
    assert!(!store.check(&header).unwrap());
    let store = Store::open(disk).unwrap();
    assert_eq!(
        (
            store.index().expected_from(),
            store.index().missing(1, 30).pop()
        ),
        (Some(1), Some(1..=10))
    );
    let store = Arc::new(store);
    let has_gap = || View::new(Some(Arc::clone(&store)), Vec::new(), all.slice(25, 30)).has_gap();
    assert!(has_gap());
    store.import(&store_of(&all).1).unwrap();
    assert!(!has_gap());
    assert_eq!(
        store.verify_up_to(&all.slice(15, 30)).unwrap(),
        Some(1..=30)
    );
    assert_eq!(stored(&store), all.entries);
    assert_eq!(
        store.verify_up_to(&all.slice(25, 30)).unwrap(),
        Some(1..=30)
    );
}

#[test]
fn entries_of_another_chain_are_refused() {
    let (_, store) = store_of(&chain(1, 40).slice(31, 40));
    assert!(store.add(&forked_chain().slice(21, 30)).is_err());
    let mut forged = chain(1, 30);
    Arc::make_mut(&mut forged.entries[4]).actor.push('x');
    assert!(store.add(&forged).is_err());
    store.import(&store_of(&forked_chain()).1).unwrap();
    assert_eq!(stored(&store).len(), 10);
}

#[test]
fn restored_site_imports_only_the_entries_before_the_fork() {
    let (_, store) = store_of(&chain(1, 20).slice(15, 20));
    store.import(&store_of(&forked_chain()).1).unwrap();
    assert_eq!(stored(&store), chain(1, 20).entries);
}

#[test]
fn committed_entries_replace_those_of_a_diverged_replica() {
    let (_, store) = store_of(&forked_chain());
    store.add_committed(&chain(1, 30)).unwrap();
    assert_eq!(stored(&store), chain(1, 30).entries);
}

#[test]
fn wrong_times_do_not_expire_a_file() {
    let times = [0, TIME_MS, TIME_MS + 9, TIME_MS];
    let (_, store) = store_of(&chain_with(1, 40, |entry| {
        entry.time = Timestamp::from_millis(times[(entry.number as usize - 1) / 10])
    }));
    assert_eq!(
        [TIME_MS, TIME_MS + 1, TIME_MS + 10].map(|cutoff| store.index().start_for_age(cutoff)),
        [0, 21, 41]
    );
}

#[test]
fn files_beyond_the_budget_are_deleted_and_not_fetched_again() {
    let (disk, store) = store_of(&chain(1, 30));
    let index = store.index();
    assert_eq!(index.start_for_budget(index.bytes()), 0);
    store
        .delete_before(index.start_for_budget(index.bytes() - 1))
        .unwrap();
    let store = Store::open(disk).unwrap();
    store.add(&chain(1, 30)).unwrap();
    assert_eq!(stored(&store), chain(1, 30).slice(11, 30).entries);
    assert!(store.index().missing(1, 30).is_empty());
}

#[test]
fn queued_entries_are_listed_while_the_directory_is_unusable_and_are_written_later() {
    let dir = tempfile::tempdir().unwrap();
    let obstacle = dir.path().join(crate::copies::dir_name([1; 16]));
    std::fs::write(&obstacle, "").unwrap();
    let archive = Archive::default();
    archive.enable(dir.path().to_owned());
    let all = chain(981, 2_010);
    // The last state comes from a snapshot, after a gap.
    for (first, last) in [(981, 990), (985, 1_010), (1_991, 2_010)] {
        let Block {
            hash_before: audit_anchor,
            entries: audit,
        } = all.slice(first, last);
        archive.record(&Machine::restore(Dump {
            audit,
            audit_anchor,
            site_id: Some([1; 16]),
            ..Dump::default()
        }));
    }
    let expected = [
        all.slice(981, 1_010).entries,
        all.slice(1_991, 2_010).entries,
    ]
    .concat();
    assert!(archive.flush().is_err());
    assert_eq!(listed(&archive.view(all.slice(1_995, 2_010))), expected);
    std::fs::remove_file(obstacle).unwrap();
    archive.flush().unwrap();
    assert_eq!(listed(&archive.view(all.slice(1_995, 2_010))), expected);
    assert_eq!(
        archive.store().unwrap().index().missing(1, 2_000),
        [1..=980, 1_011..=1_990]
    );
}

#[test]
fn entries_survive_a_restart_although_the_directory_was_unusable() {
    let dir = tempfile::tempdir().unwrap();
    let obstacle = dir.path().join(crate::copies::dir_name([1; 16]));
    std::fs::write(&obstacle, "").unwrap();
    let all = chain(981, 2_000);
    let start_with_entries_from = |first| {
        let Block {
            hash_before: audit_anchor,
            entries: audit,
        } = all.slice(first, 2_000);
        let archive = Archive::default();
        archive.enable(dir.path().to_owned());
        archive.record(&Machine::restore(Dump {
            audit,
            audit_anchor,
            site_id: Some([1; 16]),
            ..Dump::default()
        }));
        archive
    };
    assert!(
        start_with_entries_from(981).flush().is_err(),
        "the failure must raise the alarm"
    );
    std::fs::remove_file(obstacle).unwrap();
    let archive = start_with_entries_from(1_991);
    archive.flush().unwrap();
    let store = archive.store().unwrap();
    assert!(store.import_all(dir.path()).is_empty());
    assert!(stored(&store) == all.entries);
}

#[test]
fn archive_that_was_deleted_while_the_node_was_stopped_is_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let expected_after_start = |site, first| {
        let Block {
            hash_before: audit_anchor,
            entries: audit,
        } = chain(981, 1_000).slice(first, 1_000);
        let archive = Archive::default();
        archive.enable(dir.path().to_owned());
        archive.record(&Machine::restore(Dump {
            audit,
            audit_anchor,
            site_id: Some([site; 16]),
            ..Dump::default()
        }));
        archive
            .flush()
            .and_then(|()| archive.save_first_entry())
            .unwrap();
        archive.store().unwrap().index().expected_from()
    };
    assert_eq!(expected_after_start(1, 981), Some(981));
    std::fs::remove_dir_all(dir.path().join(crate::copies::dir_name([1; 16]))).unwrap();
    assert_eq!(expected_after_start(1, 991), Some(981));
    assert_eq!(
        expected_after_start(2, 991),
        Some(991),
        "another site has its own archive"
    );
}

#[test]
fn samples_find_the_damage_in_a_copy() {
    let all = chain(1, 30);
    let (disk, copy) = store_of(&all);
    copy.index().headers().for_each(|header| {
        disk.open(&file::name(header))
            .unwrap()
            .write(b"damage", 400)
            .unwrap()
    });
    copy.check_sample(1, 4).unwrap();
    assert_eq!(copy.index().missing(1, 30).pop(), Some(11..=20));
    copy.check_sample(2, 5).unwrap();
    copy.copy_from(&store_of(&all).1, u64::MAX).unwrap();
    assert_eq!(stored(&copy), all.entries);
}

#[test]
fn complete_part_of_an_archive_ends_at_an_inner_gap() {
    let (_disk, store) = store_of(&chain(1, 40));
    let mut index = crate::Index::clone(&store.index());
    assert_eq!(index.complete_from(31), 1);

    index.files.remove(&11);
    assert_eq!(index.complete_from(31), 21);
    assert_eq!(index.complete_from(1), 1);
}
