//! Encodes and decodes a large protobuf message in pieces, so that it is never in memory as one
//! generated type (ADR 0073).
//!
//! Concatenated messages decode as one message. Pieces in the order of their field numbers give the
//! bytes of the generated code.

use super::CodecError;
use labkeeper_proto::convert::ConvertError;
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};

/// Receives the pieces of a message in order.
pub(crate) type Sink<'s> = dyn FnMut(&[u8]) + 's;

/// Writes a field for each message.
pub(super) fn write_repeated(
    sink: &mut Sink<'_>,
    number: u32,
    messages: impl Iterator<Item = impl Message>,
) {
    let mut buffer: Vec<u8> = Vec::new();
    for message in messages {
        buffer.clear();
        prost::encoding::message::encode(number, &message, &mut buffer);
        sink(&buffer);
    }
}

/// Writes a field whose message is itself written in pieces. `write` runs twice, because the length
/// comes first.
pub(super) fn write_nested(sink: &mut Sink<'_>, number: u32, write: impl Fn(&mut Sink<'_>)) {
    let mut length = 0;
    write(&mut |piece: &[u8]| length += piece.len());
    sink(&field_header(number, length));
    write(sink);
}

/// Returns the bytes that precede the payload of a length-delimited field.
pub(crate) fn field_header(number: u32, length: usize) -> Vec<u8> {
    let mut header: Vec<u8> = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut header);
    encode_varint(length as u64, &mut header);
    header
}

/// Removes the leading fields with lower numbers from an encoded message, and returns them.
pub(crate) fn take_fields_below<'m>(message: &mut &'m [u8], number: u32) -> &'m [u8] {
    let whole = *message;
    let mut rest = whole;
    while let Some((_, _, after)) = split_first_field(rest).filter(|field| field.0 < number) {
        rest = after;
    }
    *message = rest;
    &whole[..whole.len() - rest.len()]
}

/// Decodes a message without the length-delimited fields that have these numbers. Returns their
/// payloads beside it, still encoded.
pub(crate) fn decode_except<M: Message + Default, const N: usize>(
    mut bytes: &[u8],
    numbers: [u32; N],
) -> Result<(M, [Payloads<'_>; N]), CodecError> {
    let mut message = M::default();
    let mut payloads = numbers.map(|_| Payloads::new());
    while !bytes.is_empty() {
        let (number, payload, after) = split_first_field(bytes)
            .ok_or_else(|| ConvertError::new("message", "a field is truncated or malformed"))?;
        match numbers
            .iter()
            .position(|excepted| *excepted == number)
            .zip(payload)
        {
            Some((position, payload)) => payloads[position].push(payload),
            None => message.merge(&bytes[..bytes.len() - after.len()])?,
        }
        bytes = after;
    }
    Ok((message, payloads))
}

/// The payload of each occurrence of a field.
type Payloads<'m> = Vec<&'m [u8]>;

/// The number of a field, its payload if it is length-delimited, and the bytes after it.
type SplitField<'m> = (u32, Option<&'m [u8]>, &'m [u8]);

pub(super) fn split_first_field(mut bytes: &[u8]) -> Option<SplitField<'_>> {
    let (number, wire_type) = decode_key(&mut bytes).ok()?;
    let length = match wire_type {
        WireType::Varint => decode_varint(&mut bytes).ok().map(|_| 0)?,
        WireType::LengthDelimited => usize::try_from(decode_varint(&mut bytes).ok()?).ok()?,
        WireType::SixtyFourBit => 8,
        WireType::ThirtyTwoBit => 4,
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    let (payload, after) = bytes.split_at_checked(length)?;
    Some((
        number,
        matches!(wire_type, WireType::LengthDelimited).then_some(payload),
        after,
    ))
}
