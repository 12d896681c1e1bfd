//! The framing of Channel Access: a header of 16 or 24 bytes, and a payload that is padded to a
//! multiple of 8. Numbers are big-endian.

use crate::session::Malformed;

/// The minor protocol version.
pub const MINOR_VERSION: u16 = 13;
/// The length of a header without the extension for large messages.
pub const HEADER_BYTES: usize = 16;
/// In the size field, this value announces the extension.
const EXTENDED: u16 = 0xFFFF;

/// The command numbers.
pub mod command {
    pub const VERSION: u16 = 0;
    pub const EVENT_ADD: u16 = 1;
    pub const EVENT_CANCEL: u16 = 2;
    pub const WRITE: u16 = 4;
    pub const SEARCH: u16 = 6;
    pub const EVENTS_OFF: u16 = 8;
    pub const EVENTS_ON: u16 = 9;
    pub const READ_SYNC: u16 = 10;
    pub const ERROR: u16 = 11;
    pub const CLEAR_CHANNEL: u16 = 12;
    pub const BEACON: u16 = 13;
    pub const READ_NOTIFY: u16 = 15;
    pub const CREATE_CHANNEL: u16 = 18;
    pub const WRITE_NOTIFY: u16 = 19;
    pub const CLIENT_NAME: u16 = 20;
    pub const HOST_NAME: u16 = 21;
    pub const ACCESS_RIGHTS: u16 = 22;
    pub const ECHO: u16 = 23;
    pub const CREATE_CHANNEL_FAILED: u16 = 26;
    pub const SERVER_DISCONNECT: u16 = 27;
}

/// The status codes, from `caerr.h` of EPICS base.
pub mod status {
    pub const NORMAL: u32 = 1;
    pub const TOO_LARGE: u32 = 72;
    pub const INTERNAL: u32 = 142;
    pub const GET_FAILED: u32 = 152;
    pub const PUT_FAILED: u32 = 160;
    pub const ADD_FAILED: u32 = 168;
    pub const BAD_COUNT: u32 = 176;
    pub const NO_READ_ACCESS: u32 = 368;
    pub const NO_WRITE_ACCESS: u32 = 376;
    pub const BAD_CHANNEL: u32 = 410;
}

/// The bits of a monitor's mask.
pub mod mask {
    pub const VALUE: u16 = 1;
    pub const ARCHIVE: u16 = 2;
    pub const ALARM: u16 = 4;
    pub const PROPERTY: u16 = 8;
}

/// The bits of an access rights message.
pub const MAY_READ: u32 = 1;
pub const MAY_WRITE: u32 = 2;

/// The header of a message. The meaning of each field depends on the command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Header {
    pub command: u16,
    pub data_type: u16,
    pub count: u32,
    pub first: u32,
    pub second: u32,
}

impl Header {
    /// Creates a header without a type and a count.
    pub const fn new(command: u16, first: u32, second: u32) -> Self {
        Self {
            command,
            data_type: 0,
            count: 0,
            first,
            second,
        }
    }

    /// Creates the message with which each side starts.
    pub const fn version() -> Self {
        Self {
            count: MINOR_VERSION as u32,
            ..Self::new(command::VERSION, 0, 0)
        }
    }

    /// Appends a message without a payload.
    pub fn put(self, out: &mut Vec<u8>) {
        self.put_with(0, out, |_| {});
    }

    /// Appends a message whose payload is a text with its terminator.
    pub fn put_text(self, text: &str, out: &mut Vec<u8>) {
        self.put_with(text.len() + 1, out, |out| {
            out.extend_from_slice(text.as_bytes())
        });
    }

    /// Appends a message with a payload of `length` bytes. `payload` appends its start, and the
    /// rest is filled with zeros.
    pub fn put_with(self, length: usize, out: &mut Vec<u8>, payload: impl FnOnce(&mut Vec<u8>)) {
        let padded = length.next_multiple_of(8);
        let short = u16::try_from(padded).ok().zip(
            u16::try_from(self.count)
                .ok()
                .filter(|count| *count != EXTENDED),
        );
        let (size, count) = short.unwrap_or((EXTENDED, 0));

        [self.command, size, self.data_type, count]
            .iter()
            .for_each(|field| out.extend_from_slice(&field.to_be_bytes()));

        let words = [
            self.first,
            self.second,
            u32::try_from(padded).unwrap_or(u32::MAX),
            self.count,
        ];
        words[..if short.is_some() { 2 } else { 4 }]
            .iter()
            .for_each(|field| out.extend_from_slice(&field.to_be_bytes()));

        let end = out.len() + padded;
        payload(out);
        out.resize(end, 0);
    }

    /// Parses a header. Also returns its own length and that of its payload. Returns `None` if it
    /// is incomplete.
    pub fn parse(bytes: &[u8]) -> Option<(Self, usize, usize)> {
        let fixed: &[u8; HEADER_BYTES] = bytes.first_chunk()?;
        let short = |at: usize| u16::from_be_bytes([fixed[at], fixed[at + 1]]);
        let long = |at: usize| Some(u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?));

        let (length, size, count) = if short(2) == EXTENDED {
            (HEADER_BYTES + 8, long(16)?, long(20)?)
        } else {
            (HEADER_BYTES, short(2).into(), short(6).into())
        };

        Some((
            Self {
                command: short(0),
                data_type: short(4),
                count,
                first: long(8)?,
                second: long(12)?,
            },
            length,
            size as usize,
        ))
    }
}

/// One received message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'b> {
    pub header: Header,
    pub payload: &'b [u8],
    /// The length of the whole message.
    pub length: usize,
}

impl<'b> Message<'b> {
    /// Parses the first message of `bytes`. Returns `None` if it is incomplete.
    ///
    /// # Errors
    /// Fails as soon as the header announces more than `payload_max` bytes.
    pub fn parse(bytes: &'b [u8], payload_max: usize) -> Result<Option<Self>, Malformed> {
        let Some((header, start, size)) = Header::parse(bytes) else {
            return Ok(None);
        };

        if size > payload_max {
            return Err(Malformed("a message is too large"));
        }

        Ok(bytes.get(start..start + size).map(|payload| Self {
            header,
            payload,
            length: start + size,
        }))
    }

    /// Iterates over the complete messages of a datagram.
    pub fn all(mut datagram: &'b [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let message = Self::parse(datagram, datagram.len()).ok()??;
            datagram = &datagram[message.length..];
            Some(message)
        })
    }

    /// Returns the request and the text of an ERROR message. The header of a large request may lack
    /// its extension.
    pub fn error(&self) -> Option<(Header, String)> {
        let (request, length, _) = Header::parse(self.payload)?;
        Some((request, text(&self.payload[length..])))
    }
}

/// Decodes a text that ends at its terminator or with its field. EPICS defines no encoding, and
/// older IOCs use Latin-1 for `°` and `µ`.
pub fn text(field: &[u8]) -> String {
    let bytes = field.split(|byte| *byte == 0).next().unwrap_or_default();
    std::str::from_utf8(bytes).map_or_else(
        |_| bytes.iter().copied().map(char::from).collect(),
        str::to_owned,
    )
}
