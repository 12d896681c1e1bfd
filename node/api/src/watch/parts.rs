//! Splits live socket messages into parts that a slow link carries between two heartbeats. Does no
//! I/O.
//!
//! The web UI treats 700 ms without a message as a lost connection, and a browser delivers a
//! message only when it is complete. A snapshot of 10,000 tags has two megabytes, which takes 4 s
//! at 4 Mbit/s.

use labkeeper_proto::v1;
use labkeeper_proto::v1::live_response::Kind;
use prost::Message as _;
use std::ops::Range;

/// Maximum size of a part, unless a single tag is larger. Sending a full part takes 260 ms at 1
/// Mbit/s.
pub const PART_BYTES_MAX: usize = 32 * 1024;
/// Maximum bytes of a non-text sample in a frame: its id, value, time and quality.
const SAMPLE_BYTES_MAX: usize = 5 + 8 + 5 + 1;

/// Builds a snapshot, split into parts if the client can reassemble them. `header` has all fields
/// except the tags.
pub fn snapshot(
    header: &v1::LiveSnapshot,
    mut tags: Vec<v1::TagReading>,
    in_parts: bool,
) -> Vec<Kind> {
    let ranges = if in_parts {
        ranges(tags.iter().map(v1::TagReading::encoded_len))
    } else {
        vec![]
    };
    if ranges.len() < 2 {
        return vec![Kind::Snapshot(v1::LiveSnapshot {
            tags,
            ..header.clone()
        })];
    }

    let total = to_u32(tags.len());
    let make_part = |range: Range<usize>| {
        let part = tags.drain(..range.len()).collect();
        Kind::Snapshot(v1::LiveSnapshot {
            tags: part,
            first: to_u32(range.start),
            total,
            ..header.clone()
        })
    };
    ranges.into_iter().map(make_part).collect()
}

/// Splits metadata changes into parts.
pub fn changes(term: u64, generation: u32, changed: &[(u32, v1::TagReading)]) -> Vec<Kind> {
    let make_part = |range: Range<usize>| {
        let (ids, tags) = changed[range].iter().cloned().unzip();
        Kind::Changes(v1::LiveChanges {
            term,
            generation,
            ids,
            tags,
        })
    };
    ranges(changed.iter().map(|(_, tag)| tag.encoded_len()))
        .into_iter()
        .map(make_part)
        .collect()
}

/// Splits a frame of samples into parts. Each is a complete frame, so every client accepts them.
pub(super) fn frame(mut frame: v1::LiveFrame) -> Vec<v1::LiveFrame> {
    let ranges = ranges(
        frame
            .ids
            .iter()
            .map(|id| SAMPLE_BYTES_MAX + frame.texts.get(id).map_or(0, String::len)),
    );
    if ranges.len() < 2 {
        return vec![frame];
    }

    let make_part = |range: Range<usize>| {
        let ids = frame.ids[range.clone()].to_vec();
        v1::LiveFrame {
            values: frame.values[range.clone()].to_vec(),
            dt_ms: frame.dt_ms[range.clone()].to_vec(),
            qualities: frame.qualities[range].to_vec(),
            texts: ids
                .iter()
                .filter_map(|id| frame.texts.remove_entry(id))
                .collect(),
            ids,
            ..frame
        }
    };
    ranges.into_iter().map(make_part).collect()
}

/// Divides a list of item sizes into ranges that each fit into one part.
fn ranges(sizes: impl Iterator<Item = usize>) -> Vec<Range<usize>> {
    let mut ranges: Vec<Range<usize>> = vec![];
    let mut bytes = 0;

    for (index, size) in sizes.enumerate() {
        match ranges.last_mut() {
            Some(last) if bytes + size <= PART_BYTES_MAX => last.end = index + 1,
            _ => {
                ranges.push(index..index + 1);
                bytes = 0;
            }
        }
        bytes += size;
    }

    ranges
}

fn to_u32(position: usize) -> u32 {
    u32::try_from(position).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags() -> Vec<v1::TagReading> {
        (0..2_000)
            .map(|n| v1::TagReading {
                tag: format!("cryo/device/{n}"),
                description: "x".repeat(100),
                ..Default::default()
            })
            .collect()
    }

    fn assert_split_within_limit(kinds: &[Kind]) {
        assert!(kinds.len() > 2);
        for kind in kinds {
            let bytes = v1::LiveResponse {
                kind: Some(kind.clone()),
            }
            .encoded_len();
            // Allow for the fields' keys and length prefixes.
            assert!(bytes < PART_BYTES_MAX * 11 / 10, "{bytes} bytes");
        }
    }

    #[test]
    fn snapshot_is_split_only_for_clients_that_accept_parts() {
        let header = v1::LiveSnapshot {
            term: 3,
            generation: 7,
            name: "near".into(),
            ..Default::default()
        };
        let parts = snapshot(&header, tags(), true);
        assert_split_within_limit(&parts);
        let mut joined = vec![];
        for part in parts {
            let Kind::Snapshot(part) = part else {
                unreachable!("only snapshots")
            };
            assert_eq!(
                (
                    part.first as usize,
                    part.total,
                    part.generation,
                    part.name.as_str()
                ),
                (joined.len(), 2_000, 7, "near")
            );
            joined.extend(part.tags);
        }
        assert_eq!(joined, tags());
        for (tags, in_parts) in [(tags(), false), (vec![], true)] {
            let whole = v1::LiveSnapshot {
                tags: tags.clone(),
                ..header.clone()
            };
            assert_eq!(snapshot(&header, tags, in_parts), [Kind::Snapshot(whole)]);
        }
    }

    #[test]
    fn split_frames_and_changes_keep_their_columns_aligned() {
        let ids: Vec<u32> = (0..5_000).rev().collect();
        let whole = v1::LiveFrame {
            values: ids.iter().map(|id| f64::from(*id)).collect(),
            dt_ms: vec![-1; ids.len()],
            qualities: vec![1; ids.len()],
            texts: [(17, "SN-7".to_owned())].into(),
            ids,
            skipped: 9,
            ..Default::default()
        };
        let parts = frame(whole);
        assert_split_within_limit(&parts.iter().cloned().map(Kind::Frame).collect::<Vec<_>>());
        let mut seen = 0;
        for part in parts {
            assert!(
                part.ids
                    .iter()
                    .zip(&part.values)
                    .all(|(id, value)| f64::from(*id) == *value)
            );
            assert_eq!(
                (part.dt_ms.len(), part.qualities.len(), part.skipped),
                (part.ids.len(), part.ids.len(), 9)
            );
            assert_eq!(part.texts.contains_key(&17), part.ids.contains(&17));
            seen += part.ids.len();
        }
        assert_eq!(seen, 5_000);
        let changed: Vec<_> = (0u32..).zip(tags()).collect();
        assert_split_within_limit(&changes(3, 7, &changed));
        assert_eq!(changes(3, 7, &[]), []);
    }
}
