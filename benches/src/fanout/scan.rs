//! Counts the samples in a stream of gRPC messages as the bytes arrive, and decodes only one sample
//! per message. Fifty subscribers that decoded everything would overload the host.

/// The number of the field `samples` in `WatchTagsResponse`.
const SAMPLES_FIELD: u8 = 2;

/// The parser's position within a message.
#[derive(Clone, Copy, Debug)]
enum ParseState {
    /// In the five-byte gRPC message header, with this many bytes read.
    Header(u8),
    Key,
    /// In a field's varint value.
    Varint,
    /// In a field's length, with this many bits read.
    Length(u32),
    /// In a length-delimited field, with this many bytes remaining.
    Entry(usize),
}

/// An incremental parser that counts samples.
pub(super) struct SampleCounter {
    state: ParseState,
    /// The remaining bytes of the message, and the field length that is being decoded.
    remaining: usize,
    length: usize,
    field: u8,
    pub samples: u64,
    /// Collects the encoded first sample of the current message.
    first: Vec<u8>,
    is_first: bool,
}

impl SampleCounter {
    pub(super) const fn new() -> Self {
        Self {
            state: ParseState::Header(0),
            remaining: 0,
            length: 0,
            field: 0,
            samples: 0,
            first: vec![],
            is_first: true,
        }
    }

    /// Parses the next bytes. Calls `on_first` with the first sample of each message.
    pub(super) fn feed(&mut self, mut bytes: &[u8], mut on_first: impl FnMut(&[u8])) {
        while let Some(byte) = bytes.first().copied() {
            let mut consumed = 1;
            self.state = match self.state {
                ParseState::Header(read) => {
                    // The first header byte is the compression flag. No message is compressed.
                    self.remaining = if read == 0 {
                        0
                    } else {
                        self.remaining << 8 | usize::from(byte)
                    };
                    self.is_first = true;
                    bytes = &bytes[1..];
                    self.state = if read < 4 {
                        ParseState::Header(read + 1)
                    } else {
                        self.state_after_field()
                    };
                    continue;
                }
                ParseState::Key => {
                    self.field = byte >> 3;
                    self.length = 0;
                    if byte & 7 == 0 {
                        ParseState::Varint
                    } else {
                        ParseState::Length(0)
                    }
                }
                ParseState::Varint if byte < 0x80 => ParseState::Key,
                ParseState::Varint => ParseState::Varint,
                ParseState::Length(bits) => {
                    self.length |= usize::from(byte & 0x7f) << bits;
                    if byte < 0x80 {
                        ParseState::Entry(self.length)
                    } else {
                        ParseState::Length(bits + 7)
                    }
                }
                ParseState::Entry(pending) => {
                    consumed = pending.min(bytes.len());
                    let should_capture = self.field == SAMPLES_FIELD && self.is_first;
                    if should_capture {
                        self.first.extend_from_slice(&bytes[..consumed]);
                    }
                    if consumed < pending {
                        ParseState::Entry(pending - consumed)
                    } else {
                        self.samples += u64::from(self.field == SAMPLES_FIELD);
                        if should_capture {
                            on_first(&self.first);
                            self.first.clear();
                            self.is_first = false;
                        }
                        ParseState::Key
                    }
                }
            };
            bytes = &bytes[consumed..];
            self.remaining -= consumed;
            if matches!(self.state, ParseState::Key) {
                self.state = self.state_after_field();
            }
        }
    }

    const fn state_after_field(&self) -> ParseState {
        if self.remaining == 0 {
            ParseState::Header(0)
        } else {
            ParseState::Key
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_proto::v1::{TagReading, TagSample, WatchTagsResponse};
    use prost::Message as _;

    #[test]
    fn samples_are_counted_for_any_chunk_size() {
        let sample = |n: usize| TagSample {
            tag: format!("s/d/{}", "x".repeat(n)),
            sample: None,
        };
        let readings = vec![TagReading {
            tag: "s/d/a".into(),
            description: "y".repeat(300),
            ..Default::default()
        }];
        let first = WatchTagsResponse {
            readings,
            samples: (0..200).map(sample).collect(),
            skipped: 300,
            ..Default::default()
        };
        let second = WatchTagsResponse {
            samples: vec![sample(7)],
            ..Default::default()
        };
        let mut stream = vec![];
        for message in [first, WatchTagsResponse::default(), second] {
            stream.push(0);
            stream.extend(u32::try_from(message.encoded_len()).unwrap().to_be_bytes());
            stream.extend(message.encode_to_vec());
        }
        for size in [1, 2, 3, 7, 100, stream.len()] {
            let mut counter = SampleCounter::new();
            let mut first_samples = vec![];
            stream.chunks(size).for_each(|bytes| {
                counter.feed(bytes, |sample| {
                    first_samples.push(TagSample::decode(sample).unwrap())
                })
            });
            assert_eq!(
                (counter.samples, first_samples),
                (201, vec![sample(0), sample(7)]),
                "chunk size {size}"
            );
        }
    }
}
