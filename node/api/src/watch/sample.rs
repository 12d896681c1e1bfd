//! Encodes a `TagSample` in one pass. Does no I/O.
//!
//! The generated code computes the length of each nested message before it writes it, three times
//! for the innermost, and writes byte by byte. That is a third of the cost of a watcher at 100,000
//! samples per second. Except for text values, samples are so short that each length takes one
//! byte. This encoder fills in that byte afterwards.

use labkeeper_proto::v1::{self, value::Kind};
use prost::Message as _;

/// The protobuf field keys of `TagSample`, `Sample` and `Value`.
const TAG: u8 = 0x0a;
const SAMPLE: u8 = 0x12;
const TIME: u8 = 0x08;
const VALUE: u8 = 0x12;
const QUALITY: u8 = 0x18;
const BOOLEAN: u8 = 0x08;
const INTEGER: u8 = 0x10;
const UNSIGNED: u8 = 0x18;
const NUMBER: u8 = 0x21;

/// Appends the same bytes that the generated code would produce.
pub(super) fn encode(message: &v1::TagSample, out: &mut Vec<u8>) {
    let v1::TagSample { tag, sample } = message;
    let (Ok(tag_bytes @ 1..0x80), Some(short)) = (
        u8::try_from(tag.len()),
        sample.as_ref().and_then(ShortSample::encode),
    ) else {
        return message.encode_raw(out);
    };

    out.extend_from_slice(&[TAG, tag_bytes]);
    out.extend_from_slice(tag.as_bytes());
    out.extend_from_slice(&[SAMPLE, short.length as u8]);
    out.extend_from_slice(&short.bytes[..short.length]);
}

/// An encoded sample: at most 10 bytes for the time, 13 for the value and 6 for the quality.
#[derive(Default)]
struct ShortSample {
    bytes: [u8; 32],
    length: usize,
}

impl ShortSample {
    fn encode(sample: &v1::Sample) -> Option<Self> {
        let v1::Sample {
            time_unix_ns: time @ 1..,
            value: Some(v1::Value { kind }),
            quality: quality @ 1..,
            refined_quality: 0,
        } = sample
        else {
            return None;
        };

        let mut short = Self::default();
        short.put_varint(TIME, time.cast_unsigned());
        // The length of the value is not known yet, and is filled in below.
        short.put([VALUE, 0]);
        let value_from = short.length;
        match *kind.as_ref()? {
            Kind::Boolean(value) => short.put_varint(BOOLEAN, value.into()),
            Kind::Integer(value) => {
                short.put_varint(INTEGER, ((value << 1) ^ (value >> 63)).cast_unsigned())
            }
            Kind::Unsigned(value) => short.put_varint(UNSIGNED, value),
            Kind::Number(value) => {
                short.put([NUMBER]);
                short.put(value.to_le_bytes());
            }
            Kind::Text(_) => return None,
        }

        short.bytes[value_from - 1] = (short.length - value_from) as u8;
        short.put_varint(QUALITY, quality.cast_unsigned().into());
        Some(short)
    }

    fn put<const N: usize>(&mut self, bytes: [u8; N]) {
        self.bytes[self.length..][..N].copy_from_slice(&bytes);
        self.length += N;
    }

    fn put_varint(&mut self, key: u8, mut value: u64) {
        self.put([key]);
        while value >= 0x80 {
            self.put([value as u8 | 0x80]);
            value >>= 7;
        }
        self.put([value as u8]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_matches_generated_code_at_all_boundaries() {
        let of_each_kind = |n: i64| {
            [
                Kind::Boolean(n > 0),
                Kind::Integer(n),
                Kind::Unsigned(n as u64),
                Kind::Number(n as f64),
                Kind::Text(n.to_string()),
            ]
        };
        let times = [
            i64::MIN,
            -1,
            0,
            127,
            128,
            1_798_000_000_123_456_789,
            i64::MAX,
        ];
        let kinds: Vec<_> = times
            .into_iter()
            .flat_map(of_each_kind)
            .map(Some)
            .chain([None])
            .collect();
        for (kind, time_unix_ns) in kinds.iter().flat_map(|kind| times.map(|time| (kind, time))) {
            for (name_bytes, quality) in [0, 1, 127, 128]
                .into_iter()
                .flat_map(|name| [-1, 0, 1, i32::MAX].map(|quality| (name, quality)))
            {
                let sample = v1::Sample {
                    time_unix_ns,
                    value: Some(v1::Value { kind: kind.clone() }),
                    quality,
                    ..Default::default()
                };
                let message = v1::TagSample {
                    tag: "t".repeat(name_bytes),
                    sample: Some(sample),
                };
                let mut bytes = vec![];
                encode(&message, &mut bytes);
                assert_eq!(bytes, message.encode_to_vec(), "{message:?}");
            }
        }
    }
}
