//! Decodes the body of a response, and reads each text that is not UTF-8 as Latin-1. Does no I/O.
//!
//! OPC UA requires UTF-8, but PLCs pass on the bytes of their programs' strings. The library
//! rejects a whole message for one such byte.

use opcua::core::{Message as _, ResponseMessage};
use opcua::types::{BinaryDecodable as _, Context, Error, NodeId};
use std::io::{self, Read};
use std::ops::Range;

/// The most bytes that are decoded again for one message, because each repair starts over. It takes
/// some milliseconds, and allows for 50 repairs among 1,000 values. A read that needs more is
/// split.
const REPEATED_BYTES_MAX: usize = 1 << 20;

/// Remembers the bytes that were read last. The library reads a text with one call, and fails
/// directly afterwards if it is not UTF-8.
struct TrackedReader<'b> {
    body: &'b [u8],
    last: Range<usize>,
}

impl Read for TrackedReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = (&self.body[self.last.end..]).read(buffer)?;
        self.last = self.last.end..self.last.end + count;
        Ok(count)
    }
}

pub(super) fn response(mut body: Vec<u8>, context: &Context<'_>) -> Result<ResponseMessage, Error> {
    // The library would shift each DateTime by the difference between the clocks. Only the secure
    // channel needs that.
    let unshifted = context.with_zero_offset();
    let context: &Context<'_> = &unshifted;

    let mut repeated = 0;
    loop {
        let mut reader = TrackedReader {
            body: &body,
            last: 0..0,
        };
        let kind = NodeId::decode(&mut reader, context)?
            .as_object_id()
            .map_err(|_| Error::decoding("the type of message is unknown"))?;
        let decoded = ResponseMessage::decode_by_object_id(&mut reader, kind, context);
        let last = reader.last;

        let is_about_text = decoded
            .as_ref()
            .is_err_and(|error| error.to_string().contains("UTF-8"));
        if !is_about_text
            || repeated > REPEATED_BYTES_MAX
            || convert_text(&mut body, last).is_none()
        {
            return decoded;
        }

        repeated += body.len();
    }
}

/// Converts a text from Latin-1, and corrects the length before it. The library does not use the
/// length of an enclosing structure.
fn convert_text(body: &mut Vec<u8>, text: Range<usize>) -> Option<()> {
    let length = i32::try_from(text.len()).ok()?.to_le_bytes();
    let start = body[..text.start].strip_suffix(&length)?.len();
    let converted: String = body[text.clone()].iter().copied().map(char::from).collect();
    body.splice(
        start..text.end,
        i32::try_from(converted.len())
            .ok()?
            .to_le_bytes()
            .into_iter()
            .chain(converted.bytes()),
    );
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use opcua::types::{
        BinaryEncodable as _, ContextOwned, DataValue, DateTime, ObjectId, ReadResponse, Variant,
    };

    #[test]
    fn texts_in_latin_1_are_converted_and_other_values_are_unchanged() {
        let values = |texts: [&str; 3]| {
            Some(
                texts
                    .map(Variant::from)
                    .into_iter()
                    .chain([1.5.into()])
                    .map(DataValue::value_only)
                    .collect(),
            )
        };
        let context = ContextOwned::default();
        let mut body = vec![];
        let context = context.context();
        NodeId::from(ObjectId::ReadResponse_Encoding_DefaultBinary)
            .encode(&mut body, &context)
            .unwrap();
        ReadResponse {
            results: values(["90 ~C", "µ", "~~"]),
            ..ReadResponse::default()
        }
        .encode(&mut body, &context)
        .unwrap();
        body.iter_mut()
            .filter(|byte| **byte == b'~')
            .for_each(|byte| *byte = 0xB0);
        let Ok(ResponseMessage::Read(read)) = response(body.clone(), &context) else {
            panic!("the response was not decoded")
        };
        assert_eq!(read.results, values(["90 °C", "µ", "°°"]));
        assert!((0..body.len()).all(|length| response(body[..length].to_vec(), &context).is_err()));
    }

    #[test]
    fn date_is_not_shifted_by_the_error_of_the_servers_clock() {
        let noon = DateTime::ymd_hms(2030, 5, 1, 12, 0, 0);
        let mut context = ContextOwned::default();
        let mut body = vec![];
        let results = Some(vec![DataValue::value_only(Variant::from(noon))]);
        NodeId::from(ObjectId::ReadResponse_Encoding_DefaultBinary)
            .encode(&mut body, &context.context())
            .unwrap();
        ReadResponse {
            results: results.clone(),
            ..ReadResponse::default()
        }
        .encode(&mut body, &context.context())
        .unwrap();
        context.options_mut().client_offset = DateTime::ymd_hms(2030, 5, 1, 14, 0, 0) - noon;
        let Ok(ResponseMessage::Read(read)) = response(body, &context.context()) else {
            panic!("the response was not decoded")
        };
        assert_eq!(read.results, results);
    }
}
