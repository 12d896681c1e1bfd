//! Encodes samples in columns for the live socket. Does no I/O.

use labkeeper_proto::v1;
use labkeeper_proto::v1::value::Kind;

/// Builds a frame from samples and their tags' indexes. Times are relative to `base_unix_ms`.
pub(super) fn frame<'s>(
    base_unix_ms: i64,
    samples: impl Iterator<Item = (u32, &'s v1::Sample)>,
) -> v1::LiveFrame {
    let mut frame = v1::LiveFrame {
        base_unix_ms,
        ..Default::default()
    };

    for (index, sample) in samples {
        let number = match sample.value.as_ref().and_then(|value| value.kind.as_ref()) {
            Some(Kind::Boolean(value)) => f64::from(u8::from(*value)),
            // JavaScript numbers are f64 anyway.
            Some(Kind::Integer(value)) => *value as f64,
            Some(Kind::Unsigned(value)) => *value as f64,
            Some(Kind::Number(value)) => *value,
            Some(Kind::Text(text)) => {
                frame.texts.insert(index, text.clone());
                f64::NAN
            }
            None => f64::NAN,
        };

        frame.ids.push(index);
        frame.values.push(number);
        frame.dt_ms.push(
            i32::try_from(
                sample
                    .time_unix_ns
                    .div_euclid(1_000_000)
                    .saturating_sub(base_unix_ms),
            )
            .unwrap_or(i32::MIN),
        );
        frame.qualities.push(sample.exact_quality().into());
    }

    frame
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_become_columns() {
        let sample = |kind| v1::Sample {
            time_unix_ns: 900_000_000,
            value: kind,
            quality: v1::Quality::Good.into(),
            ..Default::default()
        };
        let value = |kind| Some(v1::Value { kind: Some(kind) });
        let samples = [
            (3, sample(value(Kind::Boolean(true)))),
            (5, sample(value(Kind::Text("SN-7".into())))),
            (6, sample(None)),
        ];
        let frame = frame(
            1_000,
            samples.iter().map(|(index, sample)| (*index, sample)),
        );
        assert_eq!(
            (frame.ids.as_slice(), frame.dt_ms.as_slice()),
            ([3, 5, 6].as_slice(), [-100, -100, -100].as_slice())
        );
        assert_eq!(frame.values[0], 1.0);
        assert!(frame.values[1].is_nan() && frame.values[2].is_nan());
        assert_eq!(frame.texts[&5], "SN-7");
    }
}
