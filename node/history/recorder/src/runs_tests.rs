//! Tests the store of runs on a real directory: merging, damage, retention and backups.

use super::*;
use labkeeper_history::runs::files::pieces;
use labkeeper_history::runs::table::Column;

const RUN: RunKey = RunKey { id: 1, nonce: 7 };

/// Returns a store with one file for each row. The value of a row is its number.
fn store_with_rows(path: &Path, rows: u8) -> RunStore {
    let store = RunStore::open(path.to_owned(), 0).expect("a folder");
    for row in 0..rows {
        let column = Column {
            name: "x".into(),
            element: "u8".into(),
            lengths: vec![1],
            data: vec![row],
            ..Column::default()
        };
        store
            .put_rows(
                RUN,
                1,
                row.into(),
                &Table::new(vec![column]).expect("a table"),
                &row.to_string(),
            )
            .expect("disk space");
    }
    store
}

/// Returns the values and the position of each file that a new process finds.
fn contents(path: &Path) -> Vec<(Vec<u8>, String)> {
    let store = store_with_rows(path, 0);
    assert_eq!(
        pieces(&store.files(RUN)).len(),
        store.files(RUN).len(),
        "no file is redundant"
    );
    let read = |piece: &Piece| {
        let reader = RunReader::open(store.read(&piece.file).expect("a file")).expect("a footer");
        (
            reader.read(&reader.header).expect("rows").columns()[0]
                .data
                .clone(),
            reader.position,
        )
    };
    pieces(&store.files(RUN)).iter().map(read).collect()
}

#[test]
fn ended_run_becomes_one_file_also_in_the_backup_which_outlasts_its_deletion() {
    let dir = tempfile::tempdir().expect("a directory");
    let backup = tempfile::tempdir().expect("a directory");
    let store = store_with_rows(dir.path(), 3);
    assert!(store.copy_files(backup.path(), || false).expect("copies"));
    assert_eq!(contents(backup.path()).len(), 3);
    while store.compact(RUN, true).expect("disk space") {}
    assert_eq!(contents(dir.path()), [(vec![0, 1, 2], "2".to_owned())]);
    assert!(store.copy_files(backup.path(), || false).expect("copies"));
    for deleted in [vec![], vec![RUN]] {
        store
            .apply_retention("cluster-a", &deleted, &[])
            .expect("a folder");
    }
    assert!(store.copy_files(backup.path(), || false).expect("copies"));
    assert!(contents(dir.path()).is_empty() && !dir.path().join(UNLISTED_FOLDER).exists());
    assert_eq!(contents(backup.path()), [(vec![0, 1, 2], "2".to_owned())]);
}

#[test]
fn restore_of_an_older_backup_deletes_no_rows() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = store_with_rows(dir.path(), 1);
    store
        .apply_retention("cluster-a", &[], &[])
        .expect("a folder");
    store
        .apply_retention("restored", &[RUN], &[])
        .expect("a folder");
    assert_eq!(
        (
            store.runs(),
            contents(&dir.path().join(UNLISTED_FOLDER)).len()
        ),
        (vec![], 1)
    );
}

#[test]
fn damaged_file_is_set_aside_and_counts_as_missing() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = store_with_rows(dir.path(), 2);
    let file = pieces(&store.files(RUN))[0].file.clone();
    fs::write(store.path_of(&file), b"PAR1").expect("disk space");
    assert_eq!(
        store.compact(RUN, true).map_err(|error| error.kind()),
        Err(io::ErrorKind::InvalidData)
    );
    assert_eq!(
        (store.losses(), covers(&store.files(RUN), &file)),
        (1, false)
    );
    assert!(
        store.put(&file, b"PAR1").is_err(),
        "a damaged copy is not accepted"
    );
}

#[test]
fn failed_write_is_reported() {
    let dir = tempfile::tempdir().expect("a folder");
    let store = store_with_rows(dir.path(), 1);
    assert_eq!(store.recent_failure(), None);

    let file = store.files(RUN).remove(0);
    let bytes = store.read(&file).expect("a file");
    fs::create_dir(store.path_of(&file).with_extension("tmp")).expect("a folder");

    let error = store
        .put(&file, &bytes)
        .expect_err("a folder is in the way");
    assert_eq!(store.recent_failure(), Some(error.to_string()));
}
