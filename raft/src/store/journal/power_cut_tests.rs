//! Cuts the power at every step of the journal: each write, each sync and each directory change.
//! Unsynced data then survives completely, not at all, or in some sectors.

use super::disk::{JournaledDisk, migrate_entries};
use super::*;
use crate::store::disk::{Disk, DiskOp};
use crate::store::layout::PART_BYTES_0_1;
use crate::store::sled::{SledDisk, SyncMode};
use labkeeper_disk::simulated::{CrashMode, SimulatedDisk};
use labkeeper_model::NodeId;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;

type Entries = BTreeMap<u64, Bytes>;

/// Runs a random workload of entries of all sizes, with occasional truncations and purges. Returns
/// the entries after the last completed round, the entries if the interrupted round had completed,
/// and the purge index.
fn run_workload(journal: &LogJournal, seed: u64) -> (Entries, Entries, u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut durable = Entries::new();
    let mut purged = 0;
    for round in 0..40_u8 {
        let mut next = durable.clone();
        let mut records = vec![];
        let end = durable
            .last_key_value()
            .map_or(purged, |(last, _)| last + 1);
        let mut from = end;
        if round > 0 && rng.random_range(0..8) == 0 {
            from = end.saturating_sub(rng.random_range(0..3)).max(purged);
            next.retain(|index, _| *index < from);
            records.push(JournalRecord::Truncate(from));
        }
        for index in from..from + rng.random_range(1..4) {
            let bytes = Bytes::from(vec![round + 1; rng.random_range(0..3_000)]);
            next.insert(index, bytes.clone());
            records.push(JournalRecord::Entry(index, bytes));
        }
        if journal.write(&records).is_err() {
            return (durable, next, purged);
        }
        durable = next;
        if rng.random_range(0..6) == 0 {
            purged = from;
            durable.retain(|index, _| *index >= purged);
            if journal.purge(purged).is_err() {
                break;
            }
        }
    }
    (durable.clone(), durable, purged)
}

fn entries(journal: &LogJournal, from: u64) -> Entries {
    journal
        .entries(from, u64::MAX)
        .expect("readable")
        .into_iter()
        .collect()
}

#[test]
fn power_cut_at_any_step_keeps_durable_entries_and_a_writable_log() {
    let mut cuts = 0;
    let mut files = 0;
    for seed in 0..6 {
        let uninterrupted = SimulatedDisk::default();
        let journal =
            LogJournal::create(Box::new(uninterrupted.clone()), 7).expect("the power is on");
        run_workload(&journal, seed);
        files += uninterrupted.files();
        for step in 3..uninterrupted.steps() {
            let disk = SimulatedDisk::cut_at(step);
            let journal = LogJournal::create(Box::new(disk.clone()), 7)
                .expect("the power is cut only after the journal is created");
            let (durable, next, purged) = run_workload(&journal, seed);
            for crash_mode in [
                CrashMode::Lost,
                CrashMode::Kept,
                CrashMode::Mixed(1),
                CrashMode::Mixed(2),
            ] {
                let disk = disk.after_crash(crash_mode);
                let context = format!("seed {seed}, step {step}, {crash_mode:?}");
                let journal = LogJournal::open(Box::new(disk.clone()), 7)
                    .unwrap_or_else(|e| panic!("{context}: {e}"));
                let found = entries(&journal, purged);
                assert!(
                    found == durable || found == next,
                    "{context}: {:?}, not {:?}",
                    found.keys(),
                    durable.keys()
                );
                let end = found.last_key_value().map_or(purged, |(last, _)| last + 1);
                journal
                    .write(&[JournalRecord::Entry(end, "goes on".into())])
                    .expect("the power is on");
                drop(journal);
                let journal = LogJournal::open(Box::new(disk), 7)
                    .unwrap_or_else(|e| panic!("{context}, a second time: {e}"));
                assert_eq!(
                    entries(&journal, purged).len(),
                    found.len() + 1,
                    "{context}"
                );
                cuts += 1;
            }
        }
    }
    println!("{cuts} power cuts, {files} files");
    assert!(files > 12, "the workload must span several files");
}

#[test]
fn power_cut_during_migration_from_sled_loses_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let write_sled_log = |path: &std::path::Path| {
        let old =
            SledDisk::open_with(path, SyncMode::AllSynced, PART_BYTES_0_1).expect("a database");
        let entry = |index| {
            let log_id = crate::types::LogId {
                leader_id: crate::types::LeaderId {
                    term: 1,
                    node_id: NodeId(1),
                },
                index,
            };
            let size = if index == 90 { 2 * PART_BYTES_0_1 } else { 100 };
            let payload =
                crate::types::Payload::Normal(crate::types::EncodedBatch(vec![1; size].into()));
            DiskOp::Append(
                index,
                crate::codec::log::encode_entry(&crate::types::Entry { log_id, payload }).into(),
            )
        };
        old.commit((0..200).map(entry).collect())
            .expect("the write succeeds");
        old.entries(0, u64::MAX).expect("intact")
    };
    let mut completed_at_step = None;
    for step in 0.. {
        for crash_mode in [CrashMode::Lost, CrashMode::Kept, CrashMode::Mixed(1)] {
            let path = dir.path().join(format!("{step}-{crash_mode:?}"));
            let expected = write_sled_log(&path);
            let disk = SimulatedDisk::cut_at(step);
            let sled = SledDisk::open(&path).expect("intact");
            let is_migrated = migrate_entries(&sled, Box::new(disk.clone()), 7).is_ok();
            let disk = disk.after_crash(crash_mode);
            if is_migrated {
                completed_at_step = Some(step);
            } else {
                assert_eq!(
                    sled.entries(0, u64::MAX).expect("intact"),
                    expected,
                    "the old log must stay complete until the new one is"
                );
                migrate_entries(&sled, Box::new(disk.clone()), 8).expect("the power is on");
            }
            assert_eq!(
                sled.entries(0, u64::MAX).expect("intact"),
                [],
                "no entries may remain in sled"
            );
            let journaled = JournaledDisk::open_migrated(sled, Box::new(disk)).expect("intact");
            assert_eq!(
                journaled.entries(0, u64::MAX).expect("intact"),
                expected,
                "step {step}, {crash_mode:?}"
            );
        }
        if completed_at_step.is_some() {
            break;
        }
    }
    assert!(completed_at_step > Some(8), "{completed_at_step:?} steps");
}

#[test]
fn journal_without_its_mark_in_sled_is_corruption() {
    let dir = tempfile::tempdir().expect("a directory");
    let sled = || SledDisk::open(&dir.path().join("log")).expect("a database");
    let entries = dir.path().join("entries");
    drop(JournaledDisk::open(sled(), &entries).expect("a new log"));
    drop(JournaledDisk::open(sled(), &entries).expect("the same log"));
    std::fs::remove_dir_all(dir.path().join("log")).expect("the removal succeeds");
    assert_eq!(
        JournaledDisk::open(sled(), &entries)
            .err()
            .map(|e| e.kind()),
        Some(io::ErrorKind::InvalidData)
    );
}
