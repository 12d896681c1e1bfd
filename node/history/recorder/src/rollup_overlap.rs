//! Decides whether a query must read samples instead of rollups, because an import overlaps them.

use labkeeper_history::query::TagPart;
use labkeeper_history::rows::Rows;

/// Where rows come from. Only rows of different origins can correct each other.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Recorded,
    /// The imported part with this index.
    Import(usize),
}

/// Returns whether an import overlaps other data and either of them was read as rollups. Such a
/// rollup would still include the samples that the import corrects.
pub(crate) fn import_overlaps_rollups([imported, recorded]: &[Vec<TagPart<'_>>; 2]) -> bool {
    if imported.is_empty() {
        return false;
    }

    let mut pieces = vec![];
    for (index, part) in imported.iter().enumerate() {
        for piece in &part.pieces {
            pieces.push((Origin::Import(index), piece.rows.as_ref()));
        }
    }
    for piece in recorded.iter().flat_map(|part| &part.pieces) {
        pieces.push((Origin::Recorded, piece.rows.as_ref()));
    }

    any_neighbours(pieces, is_conflict)
}

type Piece<'a> = (Origin, &'a Rows);

fn is_conflict((origin, rows): Piece<'_>, (other_origin, other): Piece<'_>) -> bool {
    let has_rollups = || rows.max_rollup_interval_ms() + other.max_rollup_interval_ms() > 0;
    origin != other_origin && rows.overlaps(other) && has_rollups()
}

/// Returns whether `test` holds for any two pieces whose periods intersect. Years of imports have
/// thousands of pieces, so it does not compare every pair.
fn any_neighbours(
    mut pieces: Vec<Piece<'_>>,
    mut test: impl FnMut(Piece<'_>, Piece<'_>) -> bool,
) -> bool {
    pieces.sort_by_key(|(_, rows)| rows.time_range().start);

    for (index, piece) in pieces.iter().enumerate() {
        let end_ms = piece.1.time_range().end;
        let mut neighbours = pieces[index + 1..]
            .iter()
            .take_while(|(_, rows)| rows.time_range().start < end_ms);
        if neighbours.any(|other| test(*piece, *other)) {
            return true;
        }
    }

    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    fn rows_at(time_ms: Vec<i64>) -> Rows {
        Rows {
            time_ms,
            ..Rows::default()
        }
    }

    fn as_imports(rows: &[Rows]) -> Vec<Piece<'_>> {
        (0..).map(Origin::Import).zip(rows).collect()
    }

    #[test]
    fn neighbours_include_every_overlapping_pair() {
        for seed in 0..200 {
            let mut rng = StdRng::seed_from_u64(seed);
            let mut random_rows = |_| {
                let start = rng.random_range(0..300);
                let count = rng.random_range(0..4);
                let step = rng.random_range(1..30);
                rows_at((0..count).map(|row| start + row * step).collect())
            };
            let rows: Vec<Rows> = (0..12).map(&mut random_rows).collect();

            let mut expected = 0;
            for (index, first) in rows.iter().enumerate() {
                let later = rows[index + 1..].iter();
                expected += later.filter(|second| first.overlaps(second)).count();
            }

            let mut found = 0;
            any_neighbours(as_imports(&rows), |(_, first), (_, second)| {
                found += usize::from(first.overlaps(second));
                false
            });
            assert_eq!(found, expected, "seed {seed}");
        }
    }

    #[test]
    fn each_day_is_compared_only_with_the_next() {
        let days: Vec<Rows> = (0..1_000)
            .map(|day| rows_at(vec![day * 24, (day + 1) * 24]))
            .collect();

        let mut comparisons = 0;
        any_neighbours(as_imports(&days), |_, _| {
            comparisons += 1;
            false
        });
        assert_eq!(comparisons, 999);
    }
}
