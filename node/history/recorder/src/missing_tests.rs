use crate::fixture::{ALL, TestNode, at, level, record_seconds, stream};
use labkeeper_disk::simulated::SimulatedDisk;
use labkeeper_history::files::Tier;
use labkeeper_history::query::QueryContext;
use labkeeper_history::sources::Positions;
use labkeeper_model::Epoch;
use std::time::Duration;
use tokio::time::timeout;

/// Queries from second `from` on, as a client would. Returns the number of samples and the gap
/// descriptions.
fn query_from(node: &TestNode, from: u64) -> (usize, Vec<String>) {
    let peers_may_have_more = !node.recorder.is_complete();
    let context = QueryContext {
        now_ms: at(1_300).1.as_millis(),
        epoch: Epoch(7),
        owner: "lab-a".into(),
        peers_may_have_more,
        ..QueryContext::default()
    };
    let result = node
        .recorder
        .query(&level(), at(from).1.as_millis(), i64::MAX, &context, ALL)
        .expect("within the row limit");
    let rows = result.runs.iter().map(|run| run.rows.len()).sum();
    (
        rows,
        result
            .gaps
            .iter()
            .map(|gap| format!("{} to {}: {gap}", gap.from_ms / 1_000, gap.to_ms / 1_000))
            .collect(),
    )
}

/// Consumes all available batches of the level tag. Returns the seconds of the samples.
fn follow(node: &TestNode, positions: &mut Positions) -> Vec<i64> {
    let mut seconds = vec![];
    loop {
        let batches = node.recorder.next_batches(positions).expect("readable");
        if batches.is_empty() {
            return seconds;
        }
        for batch in batches {
            let consume = |_: crate::SeriesInfo<'_>, samples: Vec<crate::TimedValue>| {
                seconds.extend(samples.iter().map(|(time, _)| time / 1_000));
                Ok(())
            };
            node.recorder
                .read_batch(&batch, |tag| tag == "cryo/bank/level", consume)
                .expect("readable");
            positions.extend(batch.positions);
        }
    }
}

/// Returns whether the node wants to compare files now.
async fn wants_comparison(node: &TestNode) -> bool {
    timeout(
        Duration::from_millis(1),
        node.recorder.wait_for_missing_data(),
    )
    .await
    .is_ok()
}

/// Returns an owner with 1,300 s of samples, of which seconds 3 to 1,198 are only in files, and a
/// node that was partitioned during that time.
async fn partitioned_pair(disks: &[SimulatedDisk; 2]) -> [TestNode; 2] {
    let [mut owner, mut other] = disks
        .each_ref()
        .map(|disk| TestNode::start(disk, 0).expect("disk space"));
    let recording = owner.record(7, 0);
    record_seconds(&mut owner, &recording, 0..3);
    assert!(
        other
            .replicate(
                owner
                    .recorder
                    .records(&stream(7), 0, usize::MAX)
                    .expect("readable")
            )
            .await
    );
    other.compact(&disks[1], 4).expect("disk space");
    other.recorder.set_complete(true);
    record_seconds(&mut owner, &recording, 3..1_300);
    owner.compact(&disks[0], 1_300).expect("disk space");
    owner.recorder.head.write().evict(0);
    let next = other.recorder.positions()[&stream(7)];
    assert!(
        other
            .replicate(
                owner
                    .recorder
                    .records(&stream(7), next, usize::MAX)
                    .expect("readable")
            )
            .await
    );
    drop(recording);
    [owner, other]
}

fn fetch(from: &TestNode, to: &TestNode) {
    for file in from
        .recorder
        .stored_files(Tier::Samples, 0..1)
        .expect("readable")
    {
        if to
            .recorder
            .needs_file(Tier::Samples, &file)
            .expect("readable")
        {
            let bytes = from
                .recorder
                .read_file_range(Tier::Samples, &file.name, 0, usize::MAX)
                .expect("readable")
                .expect("the file exists");
            to.recorder
                .store_file(Tier::Samples, "cryo", file.name.day, bytes.to_vec())
                .expect("an intact file");
        }
    }
}

#[tokio::test]
async fn partitioned_node_reports_and_fetches_the_data_it_missed() {
    let disks = [SimulatedDisk::default(), SimulatedDisk::default()];
    let [owner, other] = partitioned_pair(&disks).await;
    let (rows, gaps) = query_from(&other, 0);
    assert!(rows < 120, "{rows}");
    assert_eq!(
        gaps,
        ["3 to 1198: another node has the data, which will be fetched: from lab-a"]
    );
    assert!(wants_comparison(&other).await);
    // One of the other nodes is unreachable and may have the data.
    other.recorder.set_complete(false);
    assert_eq!(query_from(&other, 0).1, gaps);
    fetch(&owner, &other);
    other.recorder.set_complete(true);
    for from in [0, 2, 100, 700, 1_250] {
        assert_eq!(
            query_from(&other, from),
            query_from(&owner, from),
            "from {from}"
        );
    }
    assert_eq!(query_from(&other, 100).0, 1_201);
    assert!(!wants_comparison(&other).await);
    // The result is the same after a restart.
    let restarted = TestNode::start(&disks[1], 1_300).expect("disk space");
    restarted.compact(&disks[1], 1_300).expect("disk space");
    assert_eq!(query_from(&restarted, 100).0, 1_201);
}

#[tokio::test]
async fn consumer_waits_for_the_data_that_a_partitioned_node_missed() {
    let disks = [SimulatedDisk::default(), SimulatedDisk::default()];
    let [owner, other] = partitioned_pair(&disks).await;
    let mut from_the_beginning = Positions::new();
    assert_eq!(follow(&other, &mut from_the_beginning), [0, 1, 2]);
    let known = other.recorder.end_positions();
    assert_eq!(
        known[&stream(7)].1 / 1_000,
        3,
        "a query that continues by following ends at the hole"
    );
    let mut end_positions: Positions = known
        .into_iter()
        .map(|(stream, (next, _))| (stream, next))
        .collect();
    assert_eq!(follow(&other, &mut end_positions), [0_i64; 0]);
    assert!(wants_comparison(&other).await);
    fetch(&owner, &other);
    for positions in [&mut from_the_beginning, &mut end_positions] {
        let mut seconds = follow(&other, positions);
        // A chunk that is read from a file is sent again in full.
        seconds.retain(|second| *second > 2);
        assert!(
            seconds.iter().copied().eq(3..1_300),
            "{} samples",
            seconds.len()
        );
    }
    other.recorder.set_complete(true);
    assert_eq!(
        other.recorder.end_positions()[&stream(7)].0,
        end_positions[&stream(7)]
    );
}

#[tokio::test]
async fn consumer_does_not_wait_for_data_that_no_node_has() {
    let disks = [SimulatedDisk::default(), SimulatedDisk::default()];
    let [_, other] = partitioned_pair(&disks).await;
    let mut positions = Positions::new();
    assert_eq!(follow(&other, &mut positions).len(), 3);
    assert!(wants_comparison(&other).await);
    other.recorder.set_complete(true);
    assert!(follow(&other, &mut positions).len() > 90);
    assert_eq!(
        query_from(&other, 0).1,
        ["3 to 1198: the data was recorded but has been lost"]
    );
}

#[tokio::test]
async fn comparison_started_before_a_new_hole_is_ignored() {
    let disks = [SimulatedDisk::default(), SimulatedDisk::default()];
    let [_, other] = partitioned_pair(&disks).await;
    // This comparison was already running when the hole was detected.
    other.recorder.set_complete(true);
    assert!(!other.recorder.is_complete() && wants_comparison(&other).await);
    other.recorder.set_complete(true);
    assert!(other.recorder.is_complete());
}
