use super::*;
use labkeeper_history::stored_value::StoredValue;
use labkeeper_model::{BadReason, Epoch, Quality, Value};

const SUBJECT: &str = "history.cryo.a.t";

fn stream(epoch: u64) -> StreamId {
    StreamId {
        segment: "cryo".into(),
        epoch: Epoch(epoch),
    }
}

fn origin(epoch: u64, checkpoint_sequence: u64) -> BatchOrigin {
    BatchOrigin {
        stream: stream(epoch),
        checkpoint_sequence,
        overlaps_checkpoint: false,
        is_imported: false,
    }
}

fn samples(times: &[i64]) -> Vec<TimedValue> {
    times
        .iter()
        .map(|time| {
            (
                *time,
                StoredValue::new(Some(&Value::Bool(true)), Quality::Good),
            )
        })
        .collect()
}

/// Submits samples with these timestamps, in milliseconds, and returns the timestamps that are
/// sent.
fn sent(
    published: &mut PublishedMessages,
    batch_origin: &BatchOrigin,
    times: &[i64],
) -> Vec<usize> {
    let known = published
        .count_sent(batch_origin, SUBJECT, &samples(times))
        .unwrap_or(0);
    let messages = published
        .build_messages(batch_origin, SUBJECT, &samples(&times[known..]), 10_000)
        .expect("the samples fit");
    let samples = messages.iter().flat_map(|message| {
        serde_json::from_str::<Vec<serde_json::Value>>(&message.payload)
            .expect("JSON")
            .into_iter()
            .map(|sample| sample["time"].to_string())
    });
    samples
        .map(|time| {
            time.trim_matches(['"', 'Z'])
                .rsplit('.')
                .next()
                .expect("a fraction")
                .parse()
                .expect("a number")
        })
        .collect()
}

#[test]
fn payload_format_is_stable() {
    let values = [
        StoredValue::new(Some(&Value::F64(-0.5)), Quality::Good),
        StoredValue::new(None, Quality::Bad(BadReason::Timeout)),
        StoredValue::new(Some(&Value::Text("\"on\"\n".into())), Quality::Good),
        StoredValue::new(Some(&Value::U64(u64::MAX)), Quality::Good),
        StoredValue::new(Some(&Value::F64(f64::NEG_INFINITY)), Quality::Good),
    ];
    let messages = PublishedMessages::default()
        .build_messages(
            &origin(7, 0),
            SUBJECT,
            &values.map(|value| (1_767_225_599_001, value)),
            10_000,
        )
        .expect("the samples fit");
    let payload = [
        r#""value":-0.5,"quality":"good""#,
        r#""quality":"bad:timeout""#,
        r#""text":"\"on\"\n","quality":"good""#,
        r#""text":"18446744073709551615","quality":"good""#,
        r#""text":"-Infinity","quality":"good""#,
    ];
    let payload = payload
        .map(|rest| format!("{{\"time\":\"2025-12-31T23:59:59.001Z\",{rest}}}"))
        .join(",");
    let expected = Message {
        subject: SUBJECT.into(),
        payload: format!("[{payload}]"),
        marker: "cryo/7/1767225599001".into(),
        sequence: 1,
    };
    assert_eq!(messages, [expected]);
}

#[test]
fn tag_path_maps_to_three_subject_tokens() {
    assert_eq!(
        subject("lab.history", "cryo/chiller-1/t"),
        "lab.history.cryo.chiller-1.t"
    );
    assert_eq!(subject("h", "cryo/ai.0/t.1"), "h.cryo.ai//0.t//1");
}

#[test]
fn resumed_sink_sends_only_missing_samples() {
    let mut published = PublishedMessages::default();
    assert_eq!(sent(&mut published, &origin(7, 0), &[1, 2, 3]), [1, 2, 3]);
    // No checkpoint covers these samples yet.
    assert_eq!(sent(&mut published, &origin(7, 0), &[1, 2, 3, 4]), [4]);
    assert_eq!(
        sent(&mut published, &origin(8, 0), &[4, 5]),
        [4, 5],
        "samples of another owner"
    );
    assert_eq!(
        sent(&mut published, &origin(7, 2), &[3, 5]),
        [3, 5],
        "the first owner's last samples arrive late"
    );
    // The owner's clock was set back.
    assert_eq!(sent(&mut published, &origin(7, 4), &[2, 3]), [2, 3]);
}

#[test]
fn samples_read_again_from_a_file_are_not_resent() {
    let mut published = PublishedMessages::default();
    let from_file = || BatchOrigin {
        overlaps_checkpoint: true,
        ..origin(7, 9)
    };
    assert_eq!(sent(&mut published, &origin(7, 0), &[1, 2, 5]), [1, 2, 5]);
    assert_eq!(
        sent(&mut published, &from_file(), &[1, 2, 5, 6, 8]),
        [6, 8],
        "6 was recorded only when 8 was read"
    );
    assert_eq!(sent(&mut published, &origin(8, 1), &[9]), [9]);
    assert_eq!(
        published.count_sent(&from_file(), SUBJECT, &samples(&[1, 2, 5, 6, 8, 10])),
        None,
        "the recorder's count applies"
    );
    let imported = BatchOrigin {
        is_imported: true,
        ..from_file()
    };
    assert_eq!(sent(&mut published, &imported, &[1, 20]), [1, 20]);
}

#[test]
fn message_never_exceeds_the_server_limit() {
    let mut published = PublishedMessages::default();
    let samples = samples(&(0..10).collect::<Vec<_>>());
    let messages = published
        .build_messages(&origin(7, 0), SUBJECT, &samples, 200)
        .expect("single samples fit");
    assert!(
        messages.len() > 3 && messages.iter().all(|message| message.payload.len() <= 200),
        "{messages:?}"
    );
    assert_eq!(
        messages
            .iter()
            .map(|message| message.sequence)
            .collect::<Vec<_>>(),
        (1..=messages.len() as u64).collect::<Vec<_>>()
    );
    let reason = published
        .build_messages(&origin(8, 0), SUBJECT, &samples, 50)
        .expect_err("too small");
    assert!(reason.starts_with("a sample for history.cryo.a.t takes 64 bytes, but the message limit is 50; raise max_payload"), "{reason}");
}
