//! Parses the seven-byte MBAP header of Modbus TCP frames, and validates headers as they arrive.
//!
//! | bytes | field | must be |
//! |---|---|---|
//! | 0, 1 | transaction | anything |
//! | 2, 3 | protocol | 0 |
//! | 4, 5 | length of the unit and the protocol data unit | 2 to 254 |
//! | 6 | unit | anything |
//!
//! This module does not depend on function codes, values or sockets.

/// The length of the header in bytes, including the unit.
pub const HEADER_LEN: usize = 7;
/// The maximum length of a protocol data unit: the 256 bytes of a serial frame, minus address and
/// checksum (Modbus V1.1b3, 4.1).
pub const PDU_LEN_MAX: usize = 253;

/// A valid MBAP header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The number that matches a response to its request.
    pub transaction: u16,
    /// The unit that the frame is sent to or comes from.
    pub unit: u8,
    /// The number of bytes after the header, from 1 to [`PDU_LEN_MAX`].
    pub pdu_len: usize,
}

impl Header {
    /// Parses a header. Returns `None` if it is invalid.
    pub fn parse(bytes: &[u8; HEADER_LEN]) -> Option<Self> {
        let length = usize::from(u16::from_be_bytes([bytes[4], bytes[5]]));
        let plausible = bytes[2] == 0 && bytes[3] == 0 && (2..=PDU_LEN_MAX + 1).contains(&length);
        plausible.then(|| Self {
            transaction: u16::from_be_bytes([bytes[0], bytes[1]]),
            unit: bytes[6],
            pdu_len: length - 1,
        })
    }

    /// Serializes the header.
    pub fn to_bytes(self) -> [u8; HEADER_LEN] {
        let [t0, t1] = self.transaction.to_be_bytes();
        let [l0, l1] = u16::try_from(self.pdu_len + 1)
            .unwrap_or(u16::MAX)
            .to_be_bytes();
        [t0, t1, 0, 0, l0, l1, self.unit]
    }
}

/// Tracks the frame boundaries in a byte stream, and detects the first invalid header.
#[derive(Debug, Default)]
pub(super) struct HeaderValidator {
    header: [u8; HEADER_LEN],
    /// The number of header bytes that have arrived.
    header_len: usize,
    /// The number of bytes of the current frame that have not arrived yet.
    remaining: usize,
}

impl HeaderValidator {
    /// Processes the next bytes. Returns `false` at an invalid header.
    pub(super) fn feed(&mut self, mut bytes: &[u8]) -> bool {
        while !bytes.is_empty() {
            if self.remaining > 0 {
                let skipped = self.remaining.min(bytes.len());
                self.remaining -= skipped;
                bytes = &bytes[skipped..];
                continue;
            }

            let taken = (HEADER_LEN - self.header_len).min(bytes.len());
            self.header[self.header_len..self.header_len + taken].copy_from_slice(&bytes[..taken]);
            self.header_len += taken;
            bytes = &bytes[taken..];

            if self.header_len == HEADER_LEN {
                let Some(header) = Header::parse(&self.header) else {
                    return false;
                };
                self.remaining = header.pdu_len;
                self.header_len = 0;
            }
        }

        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn header_round_trips_and_invalid_headers_are_rejected() {
        let header = Header {
            transaction: 0x1234,
            unit: 9,
            pdu_len: 5,
        };
        assert_eq!(header.to_bytes(), [0x12, 0x34, 0, 0, 0, 6, 9]);
        assert_eq!(Header::parse(&header.to_bytes()), Some(header));
        assert_eq!(
            Header::parse(&[0, 0, 1, 0, 0, 6, 1]),
            None,
            "wrong protocol identifier"
        );
        assert_eq!(
            Header::parse(&[0, 0, 0, 0, 0, 1, 1]),
            None,
            "no function code"
        );
        assert_eq!(
            Header::parse(&[0, 0, 0, 0, 0, 255, 1]),
            None,
            "longer than a frame can be"
        );
        assert_eq!(Header::parse(b"HTTP/1."), None);
    }

    proptest! {
        #[test]
        fn valid_frames_pass_in_chunks_of_any_size(lens in prop::collection::vec(1usize..=PDU_LEN_MAX, 1..8), chunk_len in 1usize..300) {
            let mut stream = vec![];
            for pdu_len in lens {
                stream.extend(Header { transaction: 7, unit: 1, pdu_len }.to_bytes());
                stream.extend(vec![0xff; pdu_len]);
            }
            let mut validator = HeaderValidator::default();
            prop_assert!(stream.chunks(chunk_len).all(|chunk| validator.feed(chunk)));
            prop_assert!(!validator.feed(&[0, 0, 0xff, 0, 0, 6, 1]), "the next invalid header must be detected");
        }
    }
}
