//! Tests the decisions about a run's files against a model that looks at one row at a time.

use super::*;
use proptest::prelude::*;

const RUN: RunKey = RunKey { id: 42, nonce: 7 };

fn rows(attempt: u32, first: u64, end: u64) -> RunFile {
    RunFile::new(
        RUN,
        Content::Rows {
            attempt,
            first,
            end,
        },
        usize::try_from(end - first).expect("a few rows") * 100,
        b"",
    )
}

/// Returns each row with the attempt that supplies it.
fn sources(files: &[RunFile]) -> Vec<(u64, Option<u32>)> {
    pieces(files)
        .iter()
        .flat_map(|piece| piece.rows.clone().map(|row| (row, piece.file.attempt())))
        .collect()
}

fn any_files() -> impl Strategy<Value = Vec<RunFile>> {
    prop::collection::vec(
        (1_u32..4, 0_u64..12, 0_u64..6)
            .prop_map(|(attempt, first, count)| rows(attempt, first, first + count)),
        0..10,
    )
}

#[test]
fn names_stay_readable() {
    let document = RunFile::new(
        RUN,
        Content::Document {
            name: "settings".into(),
            version: 2,
        },
        2,
        b"{}",
    );
    let names = [
        "0000042-00000007-rows-1-5-8-300-00000000.parquet",
        "0000042-00000007-settings-2-2-a3a6bf43.json",
    ];
    assert_eq!(
        names.map(RunFile::parse),
        [Some(rows(1, 5, 8)), Some(document)]
    );
}

#[test]
fn unacknowledged_rows_of_a_node_that_returns_are_replaced() {
    let before_the_first_row = [rows(1, 0, 2), rows(1, 2, 5), rows(2, 2, 2)];
    assert_eq!(sources(&before_the_first_row), [(0, Some(1)), (1, Some(1))]);
    assert_eq!(
        sources(&[rows(1, 0, 5), rows(2, 2, 3)]),
        [(0, Some(1)), (1, Some(1)), (2, Some(2))]
    );
}

#[test]
fn reader_uses_no_file_that_a_merge_has_replaced() {
    assert_eq!(
        last_rows(&[rows(1, 0, 1), rows(1, 0, 2), rows(1, 1, 2)]),
        Some(&rows(1, 0, 2))
    );
}

#[test]
fn running_run_does_not_rewrite_a_large_file() {
    let files: Vec<RunFile> = [rows(1, 0, 1_000)]
        .into_iter()
        .chain((1_000..1_040).map(|row| rows(1, row, row + 1)))
        .collect();
    let first_rows = |files: &[RunFile], has_ended| {
        merges(files, has_ended)
            .iter()
            .map(|group| group[0].rows.start)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        [
            first_rows(&files[..9], false),
            first_rows(&files, false),
            first_rows(&files, true)
        ],
        [vec![], vec![1_000], vec![0]]
    );
}

proptest! {
    #[test]
    fn each_row_comes_once_from_the_highest_attempt_that_has_it(files in any_files()) {
        let highest = |row: u64| files.iter().filter(|file| file.rows().contains(&row)).map(RunFile::attempt).max();
        let expected: Vec<_> = (0..last_rows(&files).map_or(0, |last| last.rows().end)).filter_map(|row| Some((row, highest(row)?))).collect();
        prop_assert_eq!(sources(&files), expected);
    }

    #[test]
    fn merged_files_leave_nothing_to_fetch_or_to_merge(files in any_files()) {
        let mut all = files.clone();
        for group in merges(&files, true) {
            all.push(rows(group[0].file.attempt().expect("rows"), group[0].rows.start, group[group.len() - 1].rows.end));
        }
        let kept = Vec::from_iter(essential(&all));
        prop_assert!(files.iter().all(|file| covers(&kept, file)));
        prop_assert!(merges(&kept, true).is_empty());
    }

    #[test]
    fn only_canonical_names_are_parsed(name in "0000042-0000000[7G]-(rows|a|\\.\\.|a/b)(-[0-9+]{1,2}){2,4}-0000000a\\.(json|parquet)") {
        prop_assert!(RunFile::parse(&name).is_none_or(|file| file.to_string() == name && !name.contains('/')));
    }
}
