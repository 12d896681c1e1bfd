//! The framing of PVAccess, and the encoding of its numbers, sizes and texts. Decoding is strict:
//! missing bytes are an error.

use crate::session::{Malformed, REQUEST_BYTES_MAX};

const MAGIC: u8 = 0xCA;
const VERSION: u8 = 2;
const HEADER_BYTES: usize = 8;
/// The flags of a header.
const CONTROL: u8 = 0x01;
const SEGMENT: u8 = 0x30;
const FROM_SERVER: u8 = 0x40;
const BIG_ENDIAN: u8 = 0x80;
/// As a size or a type, this byte means "none". As a status, it means success.
pub(super) const NULL: u8 = 0xFF;
/// This byte announces a size of 32 bits.
const LONG_SIZE: u8 = 0xFE;
const STATUS_ERROR: u8 = 2;

/// The numbers of application messages.
pub(super) mod command {
    pub(crate) const BEACON: u8 = 0;
    pub(crate) const VALIDATION: u8 = 1;
    pub(crate) const ECHO: u8 = 2;
    pub(crate) const SEARCH: u8 = 3;
    pub(crate) const SEARCH_RESPONSE: u8 = 4;
    pub(crate) const CREATE_CHANNEL: u8 = 7;
    pub(crate) const DESTROY_CHANNEL: u8 = 8;
    pub(crate) const VALIDATED: u8 = 9;
    pub(crate) const GET: u8 = 10;
    pub(crate) const PUT: u8 = 11;
    pub(crate) const PUT_GET: u8 = 12;
    pub(crate) const MONITOR: u8 = 13;
    pub(crate) const ARRAY: u8 = 14;
    pub(crate) const DESTROY_REQUEST: u8 = 15;
    pub(crate) const PROCESS: u8 = 16;
    pub(crate) const GET_FIELD: u8 = 17;
    pub(crate) const RPC: u8 = 20;
    pub(crate) const CANCEL_REQUEST: u8 = 21;
    pub(crate) const ORIGIN_TAG: u8 = 22;
}

/// The numbers of control messages.
pub(super) mod control {
    pub(crate) const SET_BYTE_ORDER: u8 = 2;
    pub(crate) const ECHO_REQUEST: u8 = 3;
    pub(crate) const ECHO_RESPONSE: u8 = 4;
}

/// One received message, or one segment of it.
#[derive(Debug)]
pub(super) struct Message<'b> {
    pub command: u8,
    /// For a control message, the number that takes the place of the size.
    pub control: Option<u32>,
    /// Whether more segments follow.
    pub is_continued: bool,
    pub payload: Reader<'b>,
    pub length: usize,
}

impl<'b> Message<'b> {
    /// Parses the first message of `bytes`. Returns `None` if it is incomplete.
    pub(super) fn parse(bytes: &'b [u8]) -> Result<Option<Self>, Malformed> {
        let Some((&[magic, _, flags, command], rest)) = bytes
            .split_first_chunk()
            .filter(|_| bytes.len() >= HEADER_BYTES)
        else {
            return Ok(None);
        };

        if magic != MAGIC {
            return Err(Malformed("a message does not start with the magic byte"));
        }

        let mut reader = Reader {
            bytes: rest,
            is_big_endian: flags & BIG_ENDIAN != 0,
        };
        let number = reader.u32()?;

        let (control, size) = if flags & CONTROL == 0 {
            (None, number as usize)
        } else {
            (Some(number), 0)
        };
        if size > REQUEST_BYTES_MAX {
            return Err(Malformed("a message is too large"));
        }

        let is_continued = matches!(flags & SEGMENT, 0x10 | 0x30);
        let message = |bytes| Self {
            command,
            control,
            is_continued,
            payload: Reader { bytes, ..reader },
            length: HEADER_BYTES + size,
        };
        Ok(reader.bytes.get(..size).map(message))
    }
}

/// The unread part of a payload.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reader<'b> {
    pub bytes: &'b [u8],
    pub is_big_endian: bool,
}

impl<'b> Reader<'b> {
    pub(super) fn take(&mut self, length: usize) -> Result<&'b [u8], Malformed> {
        self.bytes
            .split_off(..length)
            .ok_or(Malformed("a message ends too early"))
    }

    /// Reads an unsigned number of at most 8 bytes.
    pub(super) fn unsigned(&mut self, length: usize) -> Result<u64, Malformed> {
        let bytes = self.take(length)?.iter();
        let append = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
        Ok(if self.is_big_endian {
            bytes.fold(0, append)
        } else {
            bytes.rev().fold(0, append)
        })
    }

    pub(super) fn u8(&mut self) -> Result<u8, Malformed> {
        Ok(self.unsigned(1)? as u8)
    }

    pub(super) fn u16(&mut self) -> Result<u16, Malformed> {
        Ok(self.unsigned(2)? as u16)
    }

    pub(super) fn u32(&mut self) -> Result<u32, Malformed> {
        Ok(self.unsigned(4)? as u32)
    }

    pub(super) fn size(&mut self) -> Result<usize, Malformed> {
        Ok(match self.u8()? {
            NULL => 0,
            LONG_SIZE => self.u32()? as usize,
            size => size.into(),
        })
    }

    pub(super) fn text(&mut self) -> Result<&'b str, Malformed> {
        let length = self.size()?;
        std::str::from_utf8(self.take(length)?).map_err(|_| Malformed("a text is not UTF-8"))
    }

    /// Reads a bit set, and returns its first 64 bits. Its bytes come in words of 64 bits, and the
    /// rest come one by one.
    pub(super) fn bits(&mut self) -> Result<u64, Malformed> {
        let length = self.size()?;
        Self {
            bytes: self.take(length)?,
            is_big_endian: self.is_big_endian && length >= 8,
        }
        .unsigned(length.min(8))
    }
}

/// Appends an application message, whose payload `body` appends.
pub(super) fn put_message(command: u8, out: &mut Vec<u8>, body: impl FnOnce(&mut Vec<u8>)) {
    out.extend_from_slice(&[MAGIC, VERSION, FROM_SERVER, command, 0, 0, 0, 0]);
    let start = out.len();
    body(out);

    // The size is known only after the payload has been appended.
    let size = (out.len() - start) as u32;
    out[start - 4..start].copy_from_slice(&size.to_le_bytes());
}

pub(super) fn put_control(command: u8, number: u32, out: &mut Vec<u8>) {
    out.extend_from_slice(&[MAGIC, VERSION, FROM_SERVER | CONTROL, command]);
    put_u32(number, out);
}

pub(super) fn put_u32(number: u32, out: &mut Vec<u8>) {
    out.extend_from_slice(&number.to_le_bytes());
}

pub(super) fn put_size(size: usize, out: &mut Vec<u8>) {
    match u8::try_from(size) {
        Ok(short) if short < LONG_SIZE => out.push(short),
        _ => {
            out.push(LONG_SIZE);
            put_u32(size as u32, out);
        }
    }
}

pub(super) fn put_text(text: &str, out: &mut Vec<u8>) {
    put_size(text.len(), out);
    out.extend_from_slice(text.as_bytes());
}

pub(super) fn put_texts(texts: &[impl AsRef<str>], out: &mut Vec<u8>) {
    put_size(texts.len(), out);
    texts.iter().for_each(|text| put_text(text.as_ref(), out));
}

pub(super) fn put_bits(bits: u64, out: &mut Vec<u8>) {
    let length = 8 - bits.leading_zeros() as usize / 8;
    put_size(length, out);
    out.extend_from_slice(&bits.to_le_bytes()[..length]);
}

pub(super) fn put_status(outcome: Result<(), &str>, out: &mut Vec<u8>) {
    let Err(message) = outcome else {
        return out.push(NULL);
    };

    out.push(STATUS_ERROR);
    put_text(message, out);
    // The stack trace is empty.
    put_text("", out);
}
