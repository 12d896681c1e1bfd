use super::*;
use labkeeper_model::{NodeId, Quality, Sample, Value};

/// A watch state over the tags of one device, with a simulated clock.
struct Fixture {
    state: WatchState,
    now_ms: i64,
}

fn path(tag: usize) -> TagPath {
    TagPath::parse(&format!("cryo/bank/t{tag}")).expect("a path")
}

fn metadata(tag: usize) -> TagMetadata {
    let reading = v1::TagReading {
        tag: path(tag).to_string(),
        owner: "lab-a".into(),
        ..Default::default()
    };
    TagMetadata {
        poll: Duration::from_millis(100),
        is_readable: true,
        reading,
    }
}

impl Fixture {
    fn new(tags: usize) -> Self {
        let mut fixture = Self {
            state: WatchState::default(),
            now_ms: 1_000_000,
        };
        fixture.state.begin_step(Timestamp(0));
        fixture.set_tags(0..tags);
        fixture.measure(&(0..tags).map(|tag| (tag, 0.0)).collect::<Vec<_>>());
        fixture
    }

    fn set_tags(&mut self, tags: impl IntoIterator<Item = usize>) {
        self.state.set_tags(
            tags.into_iter().map(|tag| (path(tag), tag)).collect(),
            |_, tag| metadata(tag),
            |_| None,
        );
    }

    fn measure(&mut self, values: &[(usize, f64)]) {
        let time = Timestamp::from_millis(self.now_ms);
        let measured = |value| MeasuredSample {
            origin: NodeId(1),
            sample: Sample {
                time,
                value: Some(Value::F64(value)),
                quality: Quality::Good,
            },
            is_unreliable: false,
            quality_message: None,
        };
        let new_samples = values
            .iter()
            .map(|(tag, value)| (u32::try_from(*tag).expect("few tags"), measured(*value)))
            .collect();
        self.update_samples(new_samples, false);
    }

    fn update_samples(&mut self, new_samples: Vec<(u32, MeasuredSample)>, recheck_all: bool) {
        let now = Timestamp::from_millis(self.now_ms);
        let context_of = |_: &TagPath, poll| QualityContext {
            owner: Some(NodeId(1)),
            owner_is_reachable: true,
            is_quarantined: false,
            poll,
            now,
        };
        self.state.update_samples(
            new_samples,
            |id| Some(path(id as usize)),
            0,
            recheck_all,
            context_of,
        );
    }

    /// Runs a step 100 ms later.
    fn step(&mut self, values: &[(usize, f64)]) {
        self.now_ms += 100;
        self.state.begin_step(Timestamp(0));
        self.measure(values);
    }
}

/// A client that decodes and applies its updates.
#[derive(Default)]
struct Client {
    position: WatcherPosition,
    skipped: u64,
    values: BTreeMap<String, v1::Sample>,
}

impl Client {
    /// Applies the next update, if any. Returns the tags of its samples.
    fn receive(&mut self, state: &mut WatchState) -> Vec<String> {
        let Some(update) = state.next_update(&mut self.position, UpdateFormat::Messages(0)) else {
            return vec![];
        };
        self.skipped = update.skipped;
        let mut samples = vec![];
        for message in update.messages.iter() {
            let message = v1::WatchTagsResponse::decode(message.clone()).expect("a message");
            message
                .removed
                .iter()
                .for_each(|tag| drop(self.values.remove(tag)));
            self.values.extend(
                message
                    .readings
                    .into_iter()
                    .filter_map(|reading| Some((reading.tag, reading.sample?))),
            );
            samples.extend(message.samples.iter().map(|sample| sample.tag.clone()));
            self.values.extend(
                message
                    .samples
                    .into_iter()
                    .filter_map(|sample| Some((sample.tag, sample.sample?))),
            );
        }
        samples
    }
}

#[test]
fn device_error_text_is_sent_once_and_cleared_with_its_sample() {
    let mut fixture = Fixture::new(2);
    let (layout, _) = fixture.state.snapshot(&mut WatcherPosition::default());
    let mut sent_texts = |origin| {
        let since = fixture.state.step();
        fixture.step(&[]);
        fixture.state.update_metadata(&path(1), metadata(1).reading);
        let sample = Sample {
            time: Timestamp(0),
            value: None,
            quality: Quality::Bad(labkeeper_model::BadReason::DeviceError),
        };
        fixture.update_samples(
            vec![(
                1,
                MeasuredSample {
                    origin,
                    sample,
                    is_unreliable: false,
                    quality_message: Some("overload".into()),
                },
            )],
            false,
        );
        fixture
            .state
            .metadata_changes(since, layout)
            .expect("the same layout")
            .into_iter()
            .map(|(_, reading)| reading.why)
            .collect::<Vec<_>>()
    };
    assert_eq!(sent_texts(NodeId(1)), ["overload"]);
    assert_eq!(sent_texts(NodeId(1)), [""; 0]);
    assert_eq!(
        sent_texts(NodeId(2)),
        [""],
        "an error text from a node that is not the owner is dropped"
    );
}

#[test]
fn up_to_date_watchers_share_the_encoded_bytes() {
    let mut fixture = Fixture::new(3);
    let mut one = WatcherPosition::default();
    let mut other = WatcherPosition::default();
    for step in 0..3 {
        let [a, b] = [&mut one, &mut other].map(|position| {
            fixture
                .state
                .next_update(position, UpdateFormat::Messages(0))
                .expect("something new")
                .messages
        });
        assert!(
            !a[0].is_empty() && a[0].as_ptr() == b[0].as_ptr(),
            "encoded twice in step {step}"
        );
        fixture.step(&[(0, f64::from(step) + 1.0)]);
    }
}

#[test]
fn unchanged_samples_are_sent_only_once_a_second() {
    let mut fixture = Fixture::new(3);
    let mut client = Client::default();
    assert_eq!(
        client.receive(&mut fixture.state).len(),
        3,
        "the first update has all tags"
    );
    for _ in 0..9 {
        fixture.step(&[(0, 0.0), (1, 0.0), (2, 0.0)]);
        assert!(
            client.receive(&mut fixture.state).is_empty(),
            "nothing has changed"
        );
    }
    fixture.step(&[(0, 0.0), (1, 7.0)]);
    assert_eq!(
        client.receive(&mut fixture.state),
        ["cryo/bank/t0", "cryo/bank/t1"],
        "one periodic repeat and one change"
    );
    assert_eq!(client.skipped, 0);
}

#[test]
fn slow_watcher_gets_latest_values_and_converges() {
    let mut fixture = Fixture::new(4);
    let mut fast = Client::default();
    let mut slow = Client::default();
    fast.receive(&mut fixture.state);
    slow.receive(&mut fixture.state);
    for step in 1..=50 {
        fixture.step(&[
            (0, f64::from(step)),
            (1 + step as usize % 2, f64::from(step)),
        ]);
        fast.receive(&mut fixture.state);
    }
    assert_eq!(
        slow.receive(&mut fixture.state),
        ["cryo/bank/t0", "cryo/bank/t1", "cryo/bank/t2"],
        "each once"
    );
    assert_eq!(
        (fast.skipped, slow.skipped),
        (0, 97),
        "of a hundred samples"
    );
    assert_eq!(fast.values, slow.values);
    let mut late = Client::default();
    late.receive(&mut fixture.state);
    assert_eq!((late.values, late.skipped), (fast.values, 0));
    assert!(slow.receive(&mut fixture.state).is_empty());
}

#[test]
fn silent_tags_go_stale_and_removed_tags_are_reported() {
    let mut fixture = Fixture::new(3);
    let mut client = Client::default();
    client.receive(&mut fixture.state);
    fixture.now_ms += 2_001;
    fixture.state.begin_step(Timestamp(0));
    fixture.update_samples(vec![], true);
    assert_eq!(client.receive(&mut fixture.state).len(), 3);
    assert!(
        client
            .values
            .values()
            .all(|sample| sample.quality() == v1::Quality::UncertainStale),
        "{:?}",
        client.values
    );

    fixture.state.begin_step(Timestamp(0));
    fixture.set_tags([0, 2, 3]);
    fixture.update_samples(vec![], true);
    client.receive(&mut fixture.state);
    assert_eq!(
        client.values.into_keys().collect::<Vec<_>>(),
        ["cryo/bank/t0", "cryo/bank/t2", "cryo/bank/t3"]
    );
    fixture.step(&[(2, 5.0)]);
    let mut late = Client::default();
    late.receive(&mut fixture.state);
    assert_eq!(
        late.values["cryo/bank/t2"].value,
        Some(v1::Value {
            kind: Some(v1::value::Kind::Number(5.0))
        }),
        "rows have moved"
    );
}

#[test]
fn empty_selection_sends_one_empty_message() {
    let mut fixture = Fixture::new(0);
    let mut position = WatcherPosition::default();
    assert_eq!(
        fixture
            .state
            .next_update(&mut position, UpdateFormat::Messages(0))
            .expect("an empty message")
            .messages
            .len(),
        1
    );
    fixture.step(&[]);
    assert!(
        fixture
            .state
            .next_update(&mut position, UpdateFormat::Messages(0))
            .is_none()
    );
}

#[test]
fn live_frames_use_the_indexes_of_the_snapshot() {
    let mut fixture = Fixture::new(3);
    let mut client = WatcherPosition::default();
    let mut other = WatcherPosition::default();
    let (layout, tags) = fixture.state.snapshot(&mut client);
    fixture.state.snapshot(&mut other);
    assert_eq!(
        (tags.len(), tags[1].tag.as_str(), tags[1].owner.as_str()),
        (3, "cryo/bank/t1", "lab-a")
    );
    assert!(
        fixture
            .state
            .next_update(&mut client, UpdateFormat::Columns(layout))
            .is_none(),
        "nothing since the snapshot"
    );
    fixture.step(&[(1, 7.0)]);
    fixture.step(&[(1, 8.0), (2, 0.0)]);
    let update = fixture
        .state
        .next_update(&mut client, UpdateFormat::Columns(layout))
        .expect("a frame");
    let frame = v1::LiveFrame::decode(update.messages[0].clone()).expect("columns");
    assert_eq!(
        (frame.ids, frame.values, update.skipped),
        (vec![1], vec![8.0], 1)
    );
    let same = fixture
        .state
        .next_update(&mut other, UpdateFormat::Columns(layout))
        .expect("a frame")
        .messages;
    assert_eq!(
        same[0].as_ptr(),
        update.messages[0].as_ptr(),
        "encoded twice"
    );

    let since = fixture.state.step();
    assert_eq!(fixture.state.metadata_changes(since, layout), Some(vec![]));
    fixture.step(&[]);
    let new_owner = v1::TagReading {
        owner: "lab-b".into(),
        ..metadata(2).reading
    };
    fixture.state.update_metadata(&path(2), new_owner.clone());
    assert_eq!(
        fixture.state.metadata_changes(since, layout),
        Some(vec![(2, new_owner)])
    );
    fixture.set_tags([1, 2]);
    assert_eq!(fixture.state.metadata_changes(since, layout), None);
    fixture.step(&[(1, 9.0)]);
    assert!(
        fixture
            .state
            .next_update(&mut client, UpdateFormat::Columns(layout))
            .is_none(),
        "the client needs a new snapshot first"
    );
}
