use super::*;
use crate::telemetry::change_log::CHANGES_MAX;
use crate::telemetry::relay_encoding::{StreamWriter, read_names, take_samples};
use labkeeper_model::{Quality, Sample, TagPath, Timestamp, Value};
use labkeeper_proto::v1;
use std::collections::HashMap;

fn path(tag: &str) -> TagPath {
    TagPath::parse(&format!("s/d/{tag}")).expect("a path")
}

/// Node 1, whose tag `input` is read by another segment.
struct Origin {
    latest: LatestSamples,
    rounds: RelayRounds,
    now: Instant,
}

/// Both ends of a stream.
struct Stream {
    position: Position,
    writer: StreamWriter,
    names: HashMap<u32, String>,
    /// The messages of the last read.
    messages: Vec<v1::WatchOwnedResponse>,
}

fn stream(accepts_encoded: bool) -> Stream {
    Stream {
        position: Position::default(),
        writer: StreamWriter::new(accepts_encoded),
        names: HashMap::new(),
        messages: vec![],
    }
}

impl Origin {
    fn new() -> Self {
        let latest = LatestSamples::default();
        let now = Instant::now();
        latest.set_remote_inputs(&[path("input")].into());
        Self {
            rounds: RelayRounds::new(&latest, NodeId(1), now),
            latest,
            now,
        }
    }

    fn publish(&self, node: u64, tag: &str, number: i32) {
        let sample = Sample {
            time: Timestamp(number.into()),
            value: Some(Value::F64(number.into())),
            quality: Quality::Good,
        };
        self.latest
            .publish(self.latest.id(&path(tag)), NodeId(node), sample, None);
    }

    /// Publishes samples, and makes the next round due.
    fn advance(&mut self, tags: &[&str], number: i32) {
        for tag in tags {
            self.publish(1, tag, number);
        }
        self.now += FLUSH_INTERVAL;
    }

    /// Returns the samples that the stream delivers next.
    fn read(&mut self, stream: &mut Stream) -> Vec<String> {
        let batch = self
            .rounds
            .read(&self.latest, &mut stream.position, self.now);
        stream.messages = (0..)
            .map_while(|index| stream.writer.message(&self.latest, &batch, index))
            .collect();
        let mut delivered = vec![];
        for mut message in stream.messages.clone() {
            read_names(&message, &mut stream.names, |name| name.replace("s/d/", ""));
            for owned in take_samples(&mut message).expect("samples") {
                let sample =
                    Sample::try_from(owned.sample.expect("a sample")).expect("a valid sample");
                delivered.push(format!("{} {}", stream.names[&owned.id], sample.time.0));
            }
        }
        delivered
    }
}

#[test]
fn streams_share_one_encoding_and_an_older_version_gets_its_own_format() {
    let mut origin = Origin::new();
    let mut streams = [true, true, false].map(stream);
    for (tag, number) in [("a", 1), ("input", 2), ("a", 3)] {
        origin.advance(&[tag], number);
        for stream in &mut streams {
            assert_eq!(origin.read(stream), [format!("{tag} {number}")]);
        }
    }
    let [one, other, old] = streams.map(|mut stream| stream.messages.remove(0));
    assert!(!one.encoded.is_empty() && one.names.is_empty());
    assert_eq!(one.encoded.as_ptr(), other.encoded.as_ptr());
    assert!(old.encoded.is_empty() && old.samples[0].id == 0);
}

#[test]
fn slow_stream_gets_each_change_once_and_then_shares_again() {
    let mut origin = Origin::new();
    let mut fast = stream(true);
    let mut slow = stream(true);
    origin.advance(&["constant"], 1);
    assert_eq!(origin.read(&mut fast), origin.read(&mut slow));
    for number in [2, 3] {
        origin.advance(&["a", "input"], number);
        origin.read(&mut fast);
    }
    origin.publish(1, "input", 4);
    assert_eq!(
        origin.read(&mut slow),
        ["input 2", "input 3", "input 4", "a 3"]
    );
    origin.advance(&["input"], 5);
    assert_eq!(origin.read(&mut slow), ["input 5"]);
    assert_eq!(origin.read(&mut fast), ["input 4", "input 5"]);
    origin.advance(&["input"], 6);
    assert_eq!(origin.read(&mut fast), origin.read(&mut slow));
    assert_eq!(
        fast.messages[0].encoded.as_ptr(),
        slow.messages[0].encoded.as_ptr()
    );
}

#[test]
fn reopened_stream_continues_the_changes_and_omits_tags_of_a_new_owner() {
    let mut origin = Origin::new();
    let mut failed = stream(true);
    let mut reopened = stream(true);
    origin.advance(&["input", "kept", "moved"], 1);
    origin.read(&mut failed);
    origin.publish(2, "moved", 2);
    origin.advance(&["input"], 2);
    origin.advance(&["input"], 3);
    reopened.position.next_change = failed.messages[0].next_change;
    assert_eq!(origin.read(&mut reopened), ["input 2", "input 3", "kept 1"]);
}

#[test]
fn discarded_changes_are_named_and_only_the_last_message_advances_the_receiver() {
    let mut origin = Origin::new();
    let mut stream = stream(true);
    assert!(
        origin.read(&mut stream).is_empty() && stream.messages.len() == 1,
        "a keepalive"
    );
    (1..)
        .take(CHANGES_MAX + 1)
        .for_each(|number| origin.advance(&["input"], number));
    assert_eq!(origin.read(&mut stream).len(), CHANGES_MAX);
    assert_eq!(stream.messages[0].missed, ["s/d/input"]);
    assert_eq!(
        stream
            .messages
            .iter()
            .position(|message| message.next_change.is_some()),
        Some(stream.messages.len() - 1)
    );
}

#[test]
fn only_a_change_of_an_interlock_input_starts_a_round_early_and_at_a_limited_rate() {
    let mut origin = Origin::new();
    let mut stream = stream(true);
    origin.latest.set_urgent_inputs(&[path("input")].into());
    origin.read(&mut stream);

    origin.publish(1, "a", 1);
    assert!(origin.read(&mut stream).is_empty());
    origin.publish(1, "input", 2);
    assert_eq!(origin.read(&mut stream), ["input 2", "a 1"]);

    origin.publish(1, "input", 3);
    origin.read(&mut stream);
    assert_eq!(origin.rounds.round, 2);
    origin.now += URGENT_INTERVAL;
    origin.read(&mut stream);
    assert_eq!(origin.rounds.round, 3);
}
