use super::*;
use labkeeper_disk::Directory;
use tempfile::TempDir;

fn open(dir: &TempDir) -> io::Result<LogJournal> {
    LogJournal::open(Box::new(Directory::open(dir.path().to_owned())?), 7)
}

/// Writes a journal with eleven rounds of one entry each, three per file.
fn example_journal() -> TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    let journal = LogJournal::create(
        Box::new(Directory::open(dir.path().to_owned()).expect("the write succeeds")),
        7,
    )
    .expect("the write succeeds");
    for index in 0..11 {
        journal
            .write(&[JournalRecord::Entry(index, vec![1; 4_000].into())])
            .expect("the write succeeds");
    }
    dir
}

fn indexes(journal: &LogJournal) -> Vec<u64> {
    journal
        .entries(0, u64::MAX)
        .expect("readable")
        .into_iter()
        .map(|(index, _)| index)
        .collect()
}

fn files(dir: &TempDir) -> Vec<std::path::PathBuf> {
    let mut files: Vec<_> = std::fs::read_dir(dir.path())
        .expect("a directory")
        .map(|entry| entry.expect("readable").path())
        .collect();
    files.sort();
    files
}

fn flip(path: &std::path::Path, at: usize) {
    let mut bytes = std::fs::read(path).expect("readable");
    bytes[at] ^= 0x10;
    std::fs::write(path, bytes).expect("the write succeeds");
}

#[test]
fn corruption_before_an_intact_round_is_not_treated_as_torn() {
    let count = files(&example_journal()).len();
    assert!(count > 1);
    for file in 0..count {
        // Offsets in the length, checksum, round, kind, index and payload of the file's first
        // record. An intact round follows that record.
        for at in [0, 3, 5, 9, 16, 20, 1_000] {
            let dir = example_journal();
            flip(&files(&dir)[file], at);
            let error = open(&dir).err().unwrap_or_else(|| {
                panic!("file {file}, byte {at}: the corruption was not detected")
            });
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
        }
    }
}

#[test]
fn missing_file_is_detected() {
    let dir = example_journal();
    std::fs::remove_file(&files(&dir)[1]).expect("the file exists");
    assert_eq!(
        open(&dir).err().map(|e| e.kind()),
        Some(io::ErrorKind::InvalidData)
    );
    files(&dir)
        .iter()
        .for_each(|path| std::fs::remove_file(path).expect("the file exists"));
    assert_eq!(
        open(&dir).err().map(|e| e.kind()),
        Some(io::ErrorKind::InvalidData)
    );
}

#[test]
fn entry_corrupted_after_opening_fails_to_read() {
    let dir = example_journal();
    let journal = open(&dir).expect("intact");
    flip(&files(&dir)[0], 2_000);
    assert_eq!(
        journal.entries(0, 1).err().map(|e| e.kind()),
        Some(io::ErrorKind::InvalidData)
    );
    assert_eq!(
        journal
            .entries(1, 2)
            .expect("the next entry is intact")
            .len(),
        1
    );
}

#[test]
fn purge_deletes_whole_files() {
    let dir = example_journal();
    let journal = open(&dir).expect("intact");
    let before = files(&dir).len();
    journal.purge(10).expect("the removal succeeds");
    assert_eq!(indexes(&journal), [10]);
    assert!(files(&dir).len() < before);
    // Purge beyond the end, as after a snapshot from a leader that is ahead.
    journal.purge(50).expect("the removal succeeds");
    journal
        .write(&[JournalRecord::Entry(50, "first".into())])
        .expect("the write succeeds");
    assert_eq!(indexes(&journal), [50]);
    drop(journal);
    assert_eq!(indexes(&open(&dir).expect("intact")), [50]);
}

#[test]
fn payload_that_looks_like_a_record_is_not_mistaken_for_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let folder = || Box::new(Directory::open(dir.path().to_owned()).expect("the write succeeds"));
    let journal = LogJournal::create(folder(), 7).expect("the write succeeds");
    let mut record = vec![];
    // A record forged by a client, which does not know the journal's id.
    record::write(8, 5, true, &JournalRecord::Truncate(0), &mut record);
    journal
        .write(&[JournalRecord::Entry(0, "kept".into())])
        .expect("the write succeeds");
    journal
        .write(&[JournalRecord::Entry(1, record.into())])
        .expect("the write succeeds");
    drop(journal);
    // Tear the newest round: its header is destroyed, but its payload remains.
    flip(&files(&dir)[0], HEADER_BYTES + 4 + 8);
    assert_eq!(
        indexes(&LogJournal::open(folder(), 7).expect("a torn end is not corruption")),
        [0]
    );
}
