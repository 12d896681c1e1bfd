use super::*;
use crate::fixture::{TestNode, at, offer, offer_from_block, record_seconds, site, stream};
use labkeeper_disk::simulated::SimulatedDisk;
use labkeeper_model::{Quality, Sample, TagPath, Value};

const DAY: u64 = 86_400;

fn all_tags(_: &str) -> bool {
    true
}

/// Consumes all available batches. Returns the seconds of the samples in the order received, and
/// the number of batches.
fn follow(node: &TestNode, positions: &mut Positions) -> (Vec<i64>, usize) {
    let mut seconds = vec![];
    let mut count = 0;
    loop {
        let batches = node.recorder.next_batches(positions).expect("readable");
        if batches.is_empty() {
            return (seconds, count);
        }
        for batch in batches {
            node.recorder
                .read_batch(&batch, all_tags, |info, samples| {
                    assert_eq!((info.tag, info.unit), ("cryo/bank/level", "mm"));
                    assert!(samples.iter().all(|(time, _)| *time <= batch.until_ms));
                    seconds.extend(samples.iter().map(|(time, _)| time / 1_000));
                    Ok(())
                })
                .expect("readable");
            assert_eq!(batch.positions.len(), 1, "each batch advances one stream");
            positions.extend(batch.positions);
            count += 1;
        }
    }
}

#[test]
fn consumer_receives_every_sample_once_from_memory_and_files() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let mut late_consumer = Positions::new();
    let mut live_consumer = Positions::new();
    let mut followed = vec![];
    for (epoch, from) in [(7, 0), (8, 40), (9, DAY), (10, DAY + 50)] {
        let recording = node.record(epoch, from);
        record_seconds(&mut node, &recording, from..from + 3);
        followed.extend(follow(&node, &mut live_consumer).0);
        record_seconds(&mut node, &recording, from + 3..from + 5);
        drop(recording);
        node.round(from + 6);
    }
    followed.extend(follow(&node, &mut live_consumer).0);
    let expected: Vec<i64> = [0, 40, 86_400, 86_450]
        .into_iter()
        .flat_map(|from| from..from + 5)
        .collect();
    assert_eq!(followed, expected);
    assert_eq!(follow(&node, &mut live_consumer), (vec![], 0));
    // A consumer that starts a day later reads the first two streams from a merged file, and the
    // others from memory.
    node.compact(&disk, DAY + 4_000).expect("disk space");
    node.recorder.head.write().evict(0);
    let (mut seconds, _) = follow(&node, &mut late_consumer);
    seconds.sort_unstable();
    assert_eq!(seconds, expected);
    assert_eq!(late_consumer, live_consumer);
    // A consumer that has part of an evicted chunk receives that whole chunk again, and nothing
    // else.
    let mut partial_consumer = live_consumer.clone();
    partial_consumer.insert(stream(7), 3);
    assert_eq!(
        follow(&node, &mut partial_consumer).0,
        (0..5).collect::<Vec<_>>()
    );
}

#[test]
fn file_removed_after_listing_is_not_skipped() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    for (epoch, from) in [(7, 0), (8, DAY), (9, 2 * DAY)] {
        let recording = node.record(epoch, from);
        record_seconds(&mut node, &recording, from..from + 5);
        drop(recording);
        node.round(from + 6);
    }
    node.compact(&disk, 2 * DAY + 4_000).expect("disk space");
    let store = node.recorder.store(Tier::Samples).expect("files");
    let listed = || store.files().into_keys().collect::<Vec<_>>();
    let count = |names: Vec<_>| {
        next_batch::unsent_in_files(&store, names.into_iter(), |_| true)
            .expect("readable")
            .map(|chunks| chunks.len())
    };
    let before = listed();
    assert_eq!(count(before.clone()), Some(2));
    store.delete(&before[..1]).expect("the file exists");
    assert_eq!(count(before), None);
    assert_eq!(count(listed()), Some(1));
}

#[tokio::test]
async fn superseded_samples_of_a_former_owner_are_not_sent() {
    let disks = [SimulatedDisk::default(), SimulatedDisk::default()];
    let mut partitioned = TestNode::start(&disks[0], 0).expect("disk space");
    let former = partitioned.record(7, 0);
    record_seconds(&mut partitioned, &former, 0..9);
    let mut node = TestNode::start(&disks[1], 0).expect("disk space");
    let recording = node.record(8, 5);
    record_seconds(&mut node, &recording, 5..7);
    let mut positions = Positions::new();
    assert_eq!(follow(&node, &mut positions).0, [5, 6]);
    let records = partitioned
        .recorder
        .records(&stream(7), 0, usize::MAX)
        .expect("readable");
    assert!(node.replicate(records).await);
    assert_eq!(follow(&node, &mut positions).0, (0..5).collect::<Vec<_>>());
}

#[test]
fn all_samples_of_one_millisecond_are_sent() {
    let mut node = TestNode::start(&SimulatedDisk::default(), 0).expect("disk space");
    let recording = node.record(7, 0);
    [1.0, 2.0]
        .into_iter()
        .for_each(|value| offer(&recording, 0, value));
    node.round(1);
    let batches = node
        .recorder
        .next_batches(&Positions::new())
        .expect("readable");
    let mut sent = vec![];
    let consume = |_: SeriesInfo<'_>, samples: Vec<TimedValue>| {
        sent.extend(samples.into_iter().map(|(_, stored)| stored.number));
        Ok(())
    };
    node.recorder
        .read_batch(&batches[0], all_tags, consume)
        .expect("readable");
    assert_eq!(sent, [1.0, 2.0]);
}

#[test]
fn consumer_that_resumes_from_a_file_receives_late_blocks_exactly_once() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let recording = node.record(7, 0);
    // Each block is three seconds late, and a new chunk starts after 600 s.
    let mut consumers = vec![];
    for second in 590..605 {
        offer_from_block(&recording, second);
        node.round(u64::from(second) + 3);
        consumers.push((i64::from(second), node.recorder.end_positions()[&stream(7)]));
    }
    drop(recording);
    node.round(608);
    let _successor = node.record(8, DAY);
    node.round(DAY + 1);
    node.compact(&disk, DAY + 4_000).expect("disk space");
    node.recorder.head.write().evict(0);
    for (last, (next, position_ms)) in consumers {
        let seconds = resume(
            &node,
            (Positions::from([(stream(7), next)]), Some(position_ms)),
        );
        assert_eq!(seconds, (last + 1..605).collect::<Vec<_>>());
    }
}

/// Consumes all available batches, as a client does. Returns the seconds of the level's samples.
fn resume(node: &TestNode, (mut positions, mut position_ms): (Positions, Option<i64>)) -> Vec<i64> {
    let mut seconds = vec![];
    while let Some(batch) = node
        .recorder
        .next_batches(&positions)
        .expect("readable")
        .pop()
    {
        let consume = |_: SeriesInfo<'_>, samples: Vec<TimedValue>, sent: usize| {
            seconds.extend(samples[sent..].iter().map(|(time, _)| time / 1_000));
            Ok(())
        };
        node.recorder
            .read_resumed(
                &batch,
                position_ms,
                &site(),
                |tag| tag.ends_with("level"),
                consume,
            )
            .expect("readable");
        position_ms = Some(batch.until_ms);
        positions.extend(batch.positions);
    }
    seconds
}

#[test]
fn consumer_that_resumes_from_a_file_receives_the_row_before_a_step_exactly_once() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let recording = node.record(7, 589);
    let supply = recording
        .input(&TagPath::parse("cryo/bank/supply").expect("a tag"))
        .expect("an input")
        .clone();
    let mut consumers = vec![];
    for second in 590..1_200_u32 {
        // The level steps every four seconds. The other tag adds a record to every round.
        offer(&recording, second.into(), f64::from(second / 4));
        let (moment, time) = at(second.into());
        supply.offer(
            &Sample {
                time,
                value: Some(Value::F64(second.into())),
                quality: Quality::Good,
            },
            moment,
        );
        node.round(u64::from(second) + 1);
        // A new chunk starts at 1,189 s, while the level is unchanged.
        if second >= 1_180 {
            consumers.push((
                resume(&node, Default::default()),
                node.recorder.end_positions()[&stream(7)],
            ));
        }
    }
    let all = resume(&node, Default::default());
    assert!(
        all.ends_with(&[1_187, 1_188, 1_191, 1_192, 1_195, 1_196]),
        "{all:?}"
    );
    drop(recording);
    node.round(1_201);
    let _successor = node.record(8, DAY);
    node.round(DAY + 1);
    node.compact(&disk, DAY + 4_000).expect("disk space");
    node.recorder.head.write().evict(0);
    for (received, (next, position_ms)) in consumers {
        let mut rest = resume(
            &node,
            (Positions::from([(stream(7), next)]), Some(position_ms)),
        );
        rest.retain(|second| *second < 1_200);
        assert_eq!(rest, all[received.len()..], "from {position_ms} ms");
    }
}
