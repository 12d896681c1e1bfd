use super::*;
use crate::fixture::{TestNode, record_seconds};
use labkeeper_disk::Folder as _;
use labkeeper_disk::simulated::SimulatedDisk;

/// Records three samples under each epoch, 100 s apart, and writes the files of all but the last
/// epoch.
fn node_with_files(disk: &SimulatedDisk, epochs: std::ops::Range<u64>) -> TestNode {
    let mut node = TestNode::start(disk, 100 * epochs.start).expect("a process");
    for epoch in epochs {
        let recording = node.record(epoch, 100 * epoch);
        record_seconds(&mut node, &recording, 100 * epoch..100 * epoch + 3);
    }
    node.compact(disk, 5_000).expect("files");
    node
}

fn copies(dir: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(dir.join("samples")).expect("a directory");
    entries
        .map(|entry| {
            entry
                .expect("an entry")
                .file_name()
                .to_string_lossy()
                .into_owned()
        })
        .collect()
}

#[test]
fn only_new_files_are_copied_and_merged_file_replaces_its_parts() {
    let disk = SimulatedDisk::default();
    let dir = tempfile::tempdir().expect("a directory");
    let node = node_with_files(&disk, 1..4);
    assert!(
        !node
            .recorder
            .copy_files(dir.path(), || true)
            .expect("a pause")
    );
    assert!(
        node.recorder
            .copy_files(dir.path(), || false)
            .expect("copies")
    );
    let parts = copies(dir.path());
    assert_eq!(parts.len(), 2);
    assert!(
        node.recorder
            .copy_files(dir.path(), || panic!("a file is copied twice"))
            .expect("nothing to do")
    );

    node.compact(&disk, 2 * 86_400).expect("a merged file");
    assert!(
        node.recorder
            .copy_files(dir.path(), || false)
            .expect("copies")
    );
    let merged = copies(dir.path());
    assert!(
        merged.len() == 1 && merged.is_disjoint(&parts),
        "{merged:?}"
    );
}

#[test]
fn copies_survive_the_loss_of_the_source_and_can_be_restored() {
    let dir = tempfile::tempdir().expect("a directory");
    node_with_files(&SimulatedDisk::default(), 1..3)
        .recorder
        .copy_files(dir.path(), || false)
        .expect("copies");
    // On an empty disk the file numbers start again, and the day is merged without the lost chunk.
    let empty = SimulatedDisk::default();
    let node = node_with_files(&empty, 3..6);
    node.recorder
        .copy_files(dir.path(), || false)
        .expect("copies");
    node.compact(&empty, 2 * 86_400).expect("a merged file");
    node.recorder
        .copy_files(dir.path(), || false)
        .expect("copies");

    let disk = SimulatedDisk::default();
    for name in copies(dir.path()) {
        disk.open(&name)
            .and_then(|file| file.write(&fs::read(dir.path().join("samples").join(&name))?, 0))
            .expect("disk space");
    }
    let restored = TestNode::start(&disk, 6_000).expect("a process");
    restored.compact(&disk, 6_000).expect("files");
    let seconds: Vec<i64> = restored
        .history()
        .0
        .into_iter()
        .map(|(second, _)| second)
        .collect();
    assert_eq!(
        seconds,
        [100, 101, 102, 300, 301, 302, 400, 401, 402, 500, 501, 502]
    );
}

#[test]
fn corrupt_file_is_reported_and_not_copied() {
    let disk = SimulatedDisk::default();
    let dir = tempfile::tempdir().expect("a directory");
    let node = node_with_files(&disk, 1..4);
    disk.open("cryo.1970-01-01.1.parquet")
        .and_then(|file| file.write(&[0xff; 20], 8))
        .expect("disk space");
    let error = node
        .recorder
        .copy_files(dir.path(), || false)
        .expect_err("a corruption error");
    assert!(
        error.to_string().starts_with("cryo.1970-01-01.1.parquet: "),
        "{error}"
    );
    assert!(
        node.recorder
            .copy_files(dir.path(), || false)
            .expect("the other file")
    );
    assert_eq!(copies(dir.path()).len(), 1);
}
