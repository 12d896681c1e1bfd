use super::*;
use labkeeper_model::{Quality, Sample, Value};

/// A picture over tags that one device has, its watchers, and the time.
struct Lab {
    picture: Picture,
    now_ms: i64,
}

fn path(tag: usize) -> TagPath {
    TagPath::parse(&format!("cryo/bank/t{tag}")).expect("a path")
}

fn declared(tag: usize) -> Declared {
    let reading = v1::TagReading { tag: path(tag).to_string(), owner: "lab-a".into(), ..Default::default() };
    Declared { poll: Duration::from_millis(100), is_readable: true, reading }
}

impl Lab {
    fn new(tags: usize) -> Self {
        let mut lab = Self { picture: Picture::default(), now_ms: 1_000_000 };
        lab.picture.begin(Timestamp(0));
        lab.declare(0..tags);
        lab.measure(&(0..tags).map(|tag| (tag, 0.0)).collect::<Vec<_>>());
        lab
    }

    fn declare(&mut self, tags: impl IntoIterator<Item = usize>) {
        self.picture.declare(tags.into_iter().map(|tag| (path(tag), tag)).collect(), |_, tag| declared(tag), |_| None);
    }

    fn measure(&mut self, values: &[(usize, f64)]) {
        let time = Timestamp::from_millis(self.now_ms);
        let measured =
            |value| Measured { origin: 1, sample: Sample { time, value: Some(Value::F64(value)), quality: Quality::Good }, why: None };
        let fresh = values.iter().map(|(tag, value)| (u32::try_from(*tag).expect("few tags"), measured(*value))).collect();
        self.judge(fresh, false);
    }

    fn judge(&mut self, fresh: Vec<(u32, Measured)>, judges_all: bool) {
        let now = Timestamp::from_millis(self.now_ms);
        let at = |_: &TagPath, poll| Circumstances { owner: Some(1), owner_is_heard: true, is_quarantined: false, poll, now };
        self.picture.measure(fresh, |id| Some(path(id as usize)), 0, judges_all, at);
    }

    /// A step 100 ms later.
    fn step(&mut self, values: &[(usize, f64)]) {
        self.now_ms += 100;
        self.picture.begin(Timestamp(0));
        self.measure(values);
    }
}

/// What a client makes of its messages.
#[derive(Default)]
struct Client {
    seen: Seen,
    skipped: u64,
    values: BTreeMap<String, v1::Sample>,
}

impl Client {
    /// Takes what there is; the tags of the samples in it.
    fn take(&mut self, picture: &mut Picture) -> Vec<String> {
        let Some(told) = picture.tell(&mut self.seen, Form::Messages(0)) else { return vec![] };
        self.skipped = told.skipped;
        let mut samples = vec![];
        for message in told.messages.iter() {
            let message = v1::WatchTagsResponse::decode(message.clone()).expect("a message");
            message.removed.iter().for_each(|tag| drop(self.values.remove(tag)));
            self.values.extend(message.readings.into_iter().filter_map(|reading| Some((reading.tag, reading.sample?))));
            samples.extend(message.samples.iter().map(|sample| sample.tag.clone()));
            self.values.extend(message.samples.into_iter().filter_map(|sample| Some((sample.tag, sample.sample?))));
        }
        samples
    }
}

#[test]
fn a_devices_words_are_told_once_and_go_with_what_they_explain() {
    let mut lab = Lab::new(2);
    let (order, _) = lab.picture.snapshot(&mut Seen::default());
    let mut told = |origin| {
        let since = lab.picture.step();
        lab.step(&[]);
        lab.picture.amend(&path(1), declared(1).reading);
        let sample = Sample { time: Timestamp(0), value: None, quality: Quality::Bad(labkeeper_model::BadReason::DeviceError) };
        lab.judge(vec![(1, Measured { origin, sample, why: Some("overload".into()) })], false);
        lab.picture.changes(since, order).expect("the same order").into_iter().map(|(_, reading)| reading.why).collect::<Vec<_>>()
    };
    assert_eq!(told(1), ["overload"]);
    assert_eq!(told(1), [""; 0]);
    assert_eq!(told(2), [""], "the words of somebody who is not the owner");
}

#[test]
fn watchers_who_keep_up_share_the_encoded_bytes() {
    let mut lab = Lab::new(3);
    let (mut one, mut other) = (Seen::default(), Seen::default());
    for step in 0..3 {
        let [a, b] = [&mut one, &mut other].map(|seen| lab.picture.tell(seen, Form::Messages(0)).expect("something new").messages);
        assert!(!a[0].is_empty() && a[0].as_ptr() == b[0].as_ptr(), "encoded twice in step {step}");
        lab.step(&[(0, f64::from(step) + 1.0)]);
    }
}

#[test]
fn what_has_not_changed_is_not_sent_but_once_a_second() {
    let mut lab = Lab::new(3);
    let mut client = Client::default();
    assert_eq!(client.take(&mut lab.picture).len(), 3, "everything at first");
    for _ in 0..9 {
        lab.step(&[(0, 0.0), (1, 0.0), (2, 0.0)]);
        assert!(client.take(&mut lab.picture).is_empty(), "nothing has changed");
    }
    lab.step(&[(0, 0.0), (1, 7.0)]);
    assert_eq!(client.take(&mut lab.picture), ["cryo/bank/t0", "cryo/bank/t1"], "a sign of life, and a change");
    assert_eq!(client.skipped, 0);
}

#[test]
fn a_slow_watcher_gets_the_latest_of_each_tag_and_ends_with_what_the_others_have() {
    let mut lab = Lab::new(4);
    let (mut quick, mut slow) = (Client::default(), Client::default());
    quick.take(&mut lab.picture);
    slow.take(&mut lab.picture);
    for step in 1..=50 {
        lab.step(&[(0, f64::from(step)), (1 + step as usize % 2, f64::from(step))]);
        quick.take(&mut lab.picture);
    }
    assert_eq!(slow.take(&mut lab.picture), ["cryo/bank/t0", "cryo/bank/t1", "cryo/bank/t2"], "each once");
    assert_eq!((quick.skipped, slow.skipped), (0, 97), "of a hundred samples");
    assert_eq!(quick.values, slow.values);
    let mut late = Client::default();
    late.take(&mut lab.picture);
    assert_eq!((late.values, late.skipped), (quick.values, 0));
    assert!(slow.take(&mut lab.picture).is_empty());
}

#[test]
fn a_silent_tag_goes_stale_and_a_tag_that_is_gone_is_told_of() {
    let mut lab = Lab::new(3);
    let mut client = Client::default();
    client.take(&mut lab.picture);
    lab.now_ms += 2_001;
    lab.picture.begin(Timestamp(0));
    lab.judge(vec![], true);
    assert_eq!(client.take(&mut lab.picture).len(), 3);
    assert!(client.values.values().all(|sample| sample.quality() == v1::Quality::UncertainStale), "{:?}", client.values);

    lab.picture.begin(Timestamp(0));
    lab.declare([0, 2, 3]);
    lab.judge(vec![], true);
    client.take(&mut lab.picture);
    assert_eq!(client.values.into_keys().collect::<Vec<_>>(), ["cryo/bank/t0", "cryo/bank/t2", "cryo/bank/t3"]);
    lab.step(&[(2, 5.0)]);
    let mut late = Client::default();
    late.take(&mut lab.picture);
    assert_eq!(late.values["cryo/bank/t2"].value, Some(v1::Value { kind: Some(v1::value::Kind::Number(5.0)) }), "rows have moved");
}

#[test]
fn a_selection_of_nothing_is_told_once() {
    let mut lab = Lab::new(0);
    let mut seen = Seen::default();
    assert_eq!(lab.picture.tell(&mut seen, Form::Messages(0)).expect("an empty message").messages.len(), 1);
    lab.step(&[]);
    assert!(lab.picture.tell(&mut seen, Form::Messages(0)).is_none());
}

#[test]
fn a_page_gets_columns_by_the_places_of_its_snapshot() {
    let mut lab = Lab::new(3);
    let (mut page, mut other) = (Seen::default(), Seen::default());
    let (order, tags) = lab.picture.snapshot(&mut page);
    lab.picture.snapshot(&mut other);
    assert_eq!((tags.len(), tags[1].tag.as_str(), tags[1].owner.as_str()), (3, "cryo/bank/t1", "lab-a"));
    assert!(lab.picture.tell(&mut page, Form::Columns(order)).is_none(), "nothing since the snapshot");
    lab.step(&[(1, 7.0)]);
    lab.step(&[(1, 8.0), (2, 0.0)]);
    let told = lab.picture.tell(&mut page, Form::Columns(order)).expect("a frame");
    let frame = v1::LiveFrame::decode(told.messages[0].clone()).expect("columns");
    assert_eq!((frame.ids, frame.values, told.skipped), (vec![1], vec![8.0], 1));
    let same = lab.picture.tell(&mut other, Form::Columns(order)).expect("a frame").messages;
    assert_eq!(same[0].as_ptr(), told.messages[0].as_ptr(), "encoded twice");

    let since = lab.picture.step();
    assert_eq!(lab.picture.changes(since, order), Some(vec![]));
    lab.step(&[]);
    let held = v1::TagReading { owner: "lab-b".into(), ..declared(2).reading };
    lab.picture.amend(&path(2), held.clone());
    assert_eq!(lab.picture.changes(since, order), Some(vec![(2, held)]));
    lab.declare([1, 2]);
    assert_eq!(lab.picture.changes(since, order), None);
    lab.step(&[(1, 9.0)]);
    assert!(lab.picture.tell(&mut page, Form::Columns(order)).is_none(), "the page must have the new places first");
}
