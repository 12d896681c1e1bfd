use super::*;
use crate::record::TagSample;
use crate::stored_value::StoredValue;
use labkeeper_model::{Quality, Value};

/// Returns a head with two segments whose chunks alternate. Each chunk has ten samples.
fn head_with_chunks(chunks: u64) -> Head {
    let mut head = Head::default();
    for at in 0..chunks {
        let stream = StreamId {
            segment: if at % 2 == 0 { "cryo" } else { "hall" }.into(),
            epoch: Epoch(1 + at / 2),
        };
        let until_ms = i64::try_from(at).expect("in range") * 1_000;
        let stored = StoredValue::new(Some(&Value::Bool(true)), Quality::Good);
        let samples = (0..10)
            .map(|n| TagSample {
                tag: 0,
                time_ms: until_ms + n,
                value: stored.clone(),
            })
            .collect();
        for (number, body) in [
            (0, RecordBody::Chunk(ChunkHeader::default())),
            (1, RecordBody::Samples(samples)),
        ] {
            let record = Record {
                stream: stream.clone(),
                number,
                until_ms,
                body,
            };
            assert_eq!(
                head.append(
                    record,
                    RecordLocation {
                        file: at,
                        offset: 0,
                        length: 9
                    }
                ),
                RecordOrder::Next
            );
        }
    }
    head
}

#[test]
fn oldest_chunks_are_evicted_first_and_not_fetched_again() {
    let mut head = head_with_chunks(8);
    let chunk_weight = head.weight / 8;
    let finished: Vec<_> = head
        .chunks_to_flush(60_000)
        .map(|(segment, chunk)| (segment.to_owned(), chunk.span.clone()))
        .collect();
    finished
        .iter()
        .for_each(|(segment, span)| head.mark_flushed(segment, span));
    head.evict(3 * chunk_weight);
    assert_eq!(
        (head.weight, head.oldest_file()),
        (3 * chunk_weight, Some(5))
    );
    assert_eq!(
        (head.available_positions().count(), head.expected().len()),
        (3, 8)
    );
    head.evict(0);
    assert_eq!(
        head.available_positions().count(),
        2,
        "the newest chunk of each segment stays"
    );
    let old = StreamId {
        segment: "cryo".into(),
        epoch: Epoch(1),
    };
    assert_eq!(
        (head.locations(&old, 0).count(), head.expected()[&old]),
        (0, 2)
    );
}

#[test]
fn unflushed_chunks_are_evicted_last() {
    let mut head = head_with_chunks(8);
    let chunk_weight = head.weight / 8;
    let newest = head.segments["cryo"][&(Epoch(4), 0)].span.clone();
    head.mark_flushed("cryo", &head.segments["cryo"][&(Epoch(3), 0)].span.clone());
    head.evict(7 * chunk_weight);
    assert_eq!(
        head.segments["cryo"]
            .keys()
            .map(|key| key.0)
            .collect::<Vec<_>>(),
        [1, 2, 4].map(Epoch)
    );
    head.evict(6 * chunk_weight);
    assert_eq!(
        head.weight,
        7 * chunk_weight,
        "a small excess does not evict unflushed chunks"
    );
    head.evict(4 * chunk_weight);
    assert_eq!(head.weight, 5 * chunk_weight, "no files can be written");
    assert!(head.segments["cryo"].contains_key(&newest.key()));
}

#[test]
fn chunk_is_flushed_after_a_successor_starts_and_records_stop() {
    let mut head = head_with_chunks(4);
    assert_eq!(
        head.chunks_to_flush(5_000)
            .next()
            .map(|(segment, _)| segment),
        None,
        "more records of the former owner may arrive"
    );
    let (segment, chunk) = head
        .chunks_to_flush(20_000)
        .next()
        .expect("the first owner's chunk");
    let segment = segment.to_owned();
    let span = chunk.span.clone();
    assert_eq!((segment.as_str(), span.epoch), ("cryo", Epoch(1)));
    head.mark_flushed(&segment, &span);
    assert_eq!(
        head.chunks_to_flush(20_000)
            .next()
            .map(|(segment, _)| segment),
        Some("hall")
    );
    // A late record of that chunk arrives.
    let record = Record {
        stream: StreamId {
            segment,
            epoch: Epoch(1),
        },
        number: 2,
        until_ms: 900,
        body: RecordBody::Samples(vec![]),
    };
    assert_eq!(
        head.append(
            record,
            RecordLocation {
                file: 9,
                offset: 0,
                length: 1
            }
        ),
        RecordOrder::Next
    );
    assert_eq!(
        head.chunks_to_flush(20_000)
            .next()
            .map(|(_, chunk)| chunk.span.next),
        Some(3)
    );
}

/// Starts a chunk in epoch 9 of a segment, at the given time and in the given journal file.
fn begin_chunk(head: &mut Head, segment: &str, number: u64, until_ms: i64, file: u64) {
    let record = Record {
        stream: StreamId {
            segment: segment.into(),
            epoch: Epoch(9),
        },
        number,
        until_ms,
        body: RecordBody::Chunk(ChunkHeader::default()),
    };
    assert_eq!(
        head.append(
            record,
            RecordLocation {
                file,
                offset: 0,
                length: 9
            }
        ),
        RecordOrder::Next
    );
}

#[test]
fn abandoned_segment_is_flushed_and_releases_the_journal() {
    let mut head = head_with_chunks(1);
    let later_ms = 600_001;
    head.set_time(later_ms);
    begin_chunk(&mut head, "hall", 0, later_ms, 9);
    assert_eq!(
        head.chunks_to_flush(later_ms - 1).count(),
        0,
        "a large import fills the journal in seconds"
    );
    head.evict(0);
    let span = head
        .chunks_to_flush(later_ms)
        .next()
        .expect("the chunk stays until it is flushed")
        .1
        .span
        .clone();
    head.mark_flushed("cryo", &span);
    head.evict(0);
    assert_eq!(
        (head.oldest_file(), head.complete_since("cryo")),
        (Some(9), None)
    );
    let late_record = Record {
        stream: StreamId {
            segment: "cryo".into(),
            epoch: Epoch(1),
        },
        number: 2,
        until_ms: 900,
        body: RecordBody::Samples(vec![]),
    };
    assert!(
        head.detect_holes(&late_record),
        "other nodes may have the complete chunk"
    );
}

#[test]
fn recent_import_of_old_samples_survives_eviction_at_startup() {
    let mut head = head_with_chunks(8);
    let weight_max = head.weight / 2;
    (0..2).for_each(|number| begin_chunk(&mut head, "cryo+imported", number, -1, 8));
    head.evict(weight_max);
    assert_eq!(head.segments["cryo+imported"].len(), 2);
}

#[test]
fn chunk_dated_in_the_future_is_flushed_and_evicted_first() {
    let mut head = Head::default();
    head.set_time(60_000);
    for (epoch, until_ms) in [(1, 9_000_000), (2, 1_000), (3, 2_000)] {
        let record = Record {
            stream: StreamId {
                segment: "cryo".into(),
                epoch: Epoch(epoch),
            },
            number: 0,
            until_ms,
            body: RecordBody::Chunk(ChunkHeader::default()),
        };
        head.append(
            record,
            RecordLocation {
                file: epoch,
                offset: 0,
                length: 9,
            },
        );
    }
    let finished: Vec<_> = head
        .chunks_to_flush(60_000)
        .map(|(_, chunk)| chunk.span.clone())
        .collect();
    assert_eq!(finished.len(), 2);
    finished
        .iter()
        .for_each(|span| head.mark_flushed("cryo", span));
    head.evict(head.weight - 1);
    assert_eq!(head.oldest_file(), Some(2));
}
