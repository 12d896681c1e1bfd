//! File summaries that nodes compare, so that each node can fetch the files that it lacks.

use crate::files::FileName;
use labkeeper_model::Epoch;
use std::collections::BTreeMap;

/// For each chunk, keyed by epoch and first record, the record number at which a copy of it ends.
pub type ChunkEnds = BTreeMap<(Epoch, u64), u64>;

/// A file and the chunks that it contains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredFile {
    /// The file's name on the node that has it.
    pub name: FileName,
    /// The file size.
    pub bytes: u64,
    pub chunks: ChunkEnds,
}

/// A digest of the contents of all files of one segment and day.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DayDigest {
    pub segment: String,
    /// Days since 1970.
    pub day: i64,
    /// Checksum of the chunk keys and their ends.
    pub crc32: u32,
}

/// Returns one digest per segment and day.
pub fn day_digests(files: &[StoredFile]) -> Vec<DayDigest> {
    let mut all: BTreeMap<(&str, i64), ChunkEnds> = BTreeMap::new();
    for file in files {
        merge_longest(
            all.entry((&file.name.segment, file.name.day)).or_default(),
            &file.chunks,
        );
    }

    all.into_iter()
        .map(|((segment, day), chunks)| DayDigest {
            segment: segment.to_owned(),
            day,
            crc32: chunks_crc32(&chunks),
        })
        .collect()
}

/// Returns a checksum of the chunk keys and their ends.
pub fn chunks_crc32(chunks: &ChunkEnds) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    for ((epoch, first), next) in chunks {
        for number in [epoch.0, *first, *next] {
            hasher.update(&number.to_le_bytes());
        }
    }
    hasher.finalize()
}

/// Returns the files of the days whose digests differ from another node's, newest first.
pub fn differing_files(local: Vec<StoredFile>, peer_digests: &[DayDigest]) -> Vec<StoredFile> {
    let differing_days: Vec<DayDigest> = day_digests(&local)
        .into_iter()
        .filter(|day| !peer_digests.contains(day))
        .collect();
    let is_on_differing_day = |file: &StoredFile| {
        differing_days
            .iter()
            .any(|day| day.segment == file.name.segment && day.day == file.name.day)
    };

    let mut files: Vec<StoredFile> = local.into_iter().filter(is_on_differing_day).collect();
    files.sort_by_key(|file| std::cmp::Reverse(file.name.day));
    files
}

/// Adds `more` to `all`, keeping the longest copy of each chunk.
pub fn merge_longest(all: &mut ChunkEnds, more: &ChunkEnds) {
    for (key, next) in more {
        let longest = all.entry(*key).or_default();
        *longest = (*longest).max(*next);
    }
}

/// Returns whether `file` has a chunk that is absent from `known` or shorter there.
pub fn has_new_records(file: &StoredFile, known: &ChunkEnds) -> bool {
    file.chunks
        .iter()
        .any(|(key, next)| known.get(key).is_none_or(|known_next| known_next < next))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(day: i64, number: u64, chunks: &[(Epoch, u64, u64)]) -> StoredFile {
        let name = FileName {
            segment: "cryo".into(),
            day,
            number,
        };
        StoredFile {
            name,
            bytes: 1,
            chunks: chunks
                .iter()
                .map(|(epoch, first, next)| ((*epoch, *first), *next))
                .collect(),
        }
    }

    #[test]
    fn day_digest_does_not_depend_on_the_split_into_files() {
        let merged = [stored(5, 9, &[(Epoch(7), 0, 3), (Epoch(7), 3, 8)])];
        let parts = vec![
            stored(5, 1, &[(Epoch(7), 0, 3)]),
            stored(5, 2, &[(Epoch(7), 3, 6)]),
            stored(5, 3, &[(Epoch(7), 3, 8)]),
        ];
        assert_eq!(day_digests(&merged), day_digests(&parts));
        assert_eq!(differing_files(parts.clone(), &day_digests(&merged)), []);
        let newer = [parts, vec![stored(6, 4, &[(Epoch(8), 0, 1)])]].concat();
        assert_eq!(
            differing_files(newer.clone(), &day_digests(&merged))
                .iter()
                .map(|file| file.name.number)
                .collect::<Vec<_>>(),
            [4]
        );
        assert_eq!(
            differing_files(newer, &[])
                .first()
                .map(|file| file.name.day),
            Some(6),
            "the newest file comes first"
        );
    }

    #[test]
    fn file_is_fetched_only_if_it_has_new_records() {
        let local = ChunkEnds::from([((Epoch(7), 0), 3), ((Epoch(7), 3), 6)]);
        let is_needed =
            |chunks: &[(Epoch, u64, u64)]| has_new_records(&stored(5, 1, chunks), &local);
        assert_eq!(
            [
                is_needed(&[(Epoch(7), 0, 3), (Epoch(7), 3, 5)]),
                is_needed(&[(Epoch(7), 3, 8)]),
                is_needed(&[(Epoch(7), 0, 3), (Epoch(9), 0, 1)])
            ],
            [false, true, true]
        );
    }
}
