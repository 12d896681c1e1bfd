//! Finds and decodes the array in a response. Does no I/O.
//!
//! ```text
//!   IEEE 488.2 definite-length block:   [header text] # 4 1000 <1000 bytes>      "4" is the number of digits of the length
//!   list:                               1.5,2.5,-3E-1
//! ```

use super::quoted;
use crate::array::{ARRAY_BYTES_MAX, Array, too_large};
use crate::driver::Reading;
use labkeeper_model::BadReason;
use labkeeper_model::site::{ArraySpec, ElementType, WordOrder};
use std::ops::Range;
use std::sync::Arc;

/// The maximum length of the text before a block. Oscilloscopes repeat the command there, as in
/// `:WAVEFORM:DATA #800001000`.
const HEADER_BYTES_MAX: usize = 64;
/// The number of bytes of a response that are decoded for an error message. It is more than a
/// message quotes.
const QUOTED_BYTES_MAX: usize = 200;

/// Returns the range of a block's data, which may not have arrived yet. Returns `None` if the
/// response is no block, or if the block's length has not arrived yet. A block never starts after
/// the terminator `end`.
pub(super) fn block_range(response: &[u8], end: &[u8]) -> Option<Range<usize>> {
    let hash = response
        .iter()
        .take(HEADER_BYTES_MAX)
        .position(|byte| *byte == b'#')?;
    if !end.is_empty()
        && response[..hash]
            .windows(end.len())
            .any(|window| window == end)
    {
        return None;
    }

    let digit_count = char::from(*response.get(hash + 1)?)
        .to_digit(10)
        .filter(|count| *count > 0)? as usize;
    let start = hash + 2 + digit_count;
    let digits = response.get(hash + 2..start)?;
    let length = digits.iter().try_fold(0_usize, |length, digit| {
        Some(length * 10 + char::from(*digit).to_digit(10)? as usize)
    })?;

    Some(start..start + length)
}

/// Decodes the reading of an array tag from the response to `query`.
pub(super) fn decode(spec: &ArraySpec, query: &str, response: &[u8]) -> Reading {
    match to_array(spec, response) {
        Ok(array) => Reading::Array(Arc::new(array)),
        Err(reason) => Reading::Bad(
            BadReason::Protocol,
            format!("the response to `{query}` is invalid: {reason}"),
        ),
    }
}

fn to_array(spec: &ArraySpec, response: &[u8]) -> Result<Array, String> {
    let element = spec.element.unwrap_or(ElementType::F64);
    let data = match (
        spec.block,
        block_range(response, b"").and_then(|range| response.get(range)),
    ) {
        (Some(_), Some(block)) if !block.len().is_multiple_of(element.size()) => {
            return Err(format!(
                "its {} bytes are not a whole number of {} elements; correct `type`",
                block.len(),
                element.as_str()
            ));
        }
        (Some(order), Some(block)) => swap_bytes(block.to_vec(), element, order),
        (Some(_), None) => {
            return Err(format!(
                "{} is not a definite-length block; select a binary format in `start`, or remove `block`",
                quote(response)
            ));
        }
        (None, Some(_)) => {
            return Err("it is a binary block; add block = \"big\" or block = \"little\"".into());
        }
        (None, None) => parse_list(element, response)?,
    };

    Array::new(
        element,
        vec![u32::try_from(data.len() / element.size()).unwrap_or(u32::MAX)],
        data,
    )
}

/// Converts elements between little-endian and `order`.
fn swap_bytes(mut data: Vec<u8>, element: ElementType, order: WordOrder) -> Vec<u8> {
    if order == WordOrder::Big {
        data.chunks_exact_mut(element.size())
            .for_each(<[u8]>::reverse);
    }
    data
}

fn quote(bytes: &[u8]) -> String {
    quoted(&String::from_utf8_lossy(
        &bytes[..bytes.len().min(QUOTED_BYTES_MAX)],
    ))
}

/// Parses comma-separated numbers into little-endian elements. The list may end in a comma.
pub(super) fn parse_list(element: ElementType, line: &[u8]) -> Result<Vec<u8>, String> {
    let line = line.trim_ascii();
    let mut data = vec![];
    for (index, item) in line
        .strip_suffix(b",")
        .unwrap_or(line)
        .split(|byte| *byte == b',')
        .enumerate()
    {
        let Some(bytes) = std::str::from_utf8(item)
            .ok()
            .and_then(|text| parse_element(element, text.trim()))
        else {
            let problem = format!(
                "item {} is {}, which is not a valid {}",
                index + 1,
                quote(item),
                element.as_str()
            );
            return Err(format!(
                "{problem}; correct `type`, or turn off the instrument's response headers"
            ));
        };

        if data.len() >= ARRAY_BYTES_MAX {
            return Err(too_large());
        }
        data.extend_from_slice(&bytes[..element.size()]);
    }

    Ok(data)
}

/// Parses one number. The element is at the start of the result.
fn parse_element(element: ElementType, text: &str) -> Option<[u8; 16]> {
    let real = || text.parse::<f64>().ok().map(replace_scpi_codes);
    let bits = 8 * element.size();
    let range: Range<i128> = match element {
        ElementType::F32 => return Some(u128::from((real()? as f32).to_bits()).to_le_bytes()),
        ElementType::F64 => return Some(u128::from(real()?.to_bits()).to_le_bytes()),
        ElementType::U8 | ElementType::U16 | ElementType::U32 | ElementType::U64 => {
            0..(1_i128 << bits)
        }
        ElementType::I8 | ElementType::I16 | ElementType::I32 | ElementType::I64 => {
            -(1_i128 << (bits - 1))..(1_i128 << (bits - 1))
        }
    };

    // Instruments also send integers in the form `+1.00000E+01`.
    let whole = text.parse::<i128>().ok().or_else(|| {
        real()
            .filter(|real| real.fract() == 0.0)
            .map(|real| real as i128)
    })?;
    range.contains(&whole).then_some(whole.to_le_bytes())
}

/// Replaces SCPI's codes for infinity (9.9e37) and NaN (9.91e37), with a margin for
/// single-precision rounding.
fn replace_scpi_codes(number: f64) -> f64 {
    match number.abs() {
        9.899e37..9.905e37 => f64::INFINITY.copysign(number),
        9.905e37..9.911e37 => f64::NAN,
        _ => number,
    }
}

/// Encodes a list as the block that an instrument sends for this tag. Returns `None` if the tag has
/// no block, or if the list is invalid.
pub(crate) fn list_to_block(spec: &ArraySpec, list: &str) -> Option<Vec<u8>> {
    let (element, order) = spec.element.zip(spec.block)?;
    let data = swap_bytes(parse_list(element, list.as_bytes()).ok()?, element, order);
    let length = data.len().to_string();
    Some([format!("#{}{length}", length.len()).into_bytes(), data].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn spec(element: ElementType, block: Option<WordOrder>) -> ArraySpec {
        ArraySpec {
            element: Some(element),
            x: None,
            block,
        }
    }

    fn data(
        element: ElementType,
        block: Option<WordOrder>,
        response: &[u8],
    ) -> Result<Vec<u8>, String> {
        to_array(&spec(element, block), response).map(|array| array.data().to_vec())
    }

    #[test]
    fn block_is_decoded_in_its_byte_order_after_a_header() {
        assert_eq!(
            data(
                ElementType::I16,
                Some(WordOrder::Big),
                b":CURVE #14\x01\n#\xff"
            ),
            Ok(b"\n\x01\xff#".to_vec())
        );
        assert_eq!(
            data(
                ElementType::I16,
                Some(WordOrder::Little),
                b"#3004\x01\n#\xff"
            ),
            Ok(b"\x01\n#\xff".to_vec())
        );
        assert_eq!(
            data(ElementType::I16, Some(WordOrder::Big), b"#10"),
            Ok(vec![])
        );
        assert_eq!(
            block_range(b"1,2\n#14", b"\n"),
            None,
            "the block belongs to another response"
        );
    }

    #[test]
    fn list_accepts_scpi_numbers() {
        assert_eq!(
            data(ElementType::I8, None, b" +1.00000E+01, -128,127,\r"),
            Ok(vec![10, 128, 127])
        );
        let expected = [1.5, f32::NEG_INFINITY, f32::NAN]
            .map(f32::to_le_bytes)
            .concat();
        assert_eq!(
            data(ElementType::F32, None, b"1.5,-9.9E37,9.91E+37"),
            Ok(expected)
        );
    }

    #[test]
    fn invalid_responses_are_explained() {
        for (block, response, expected) in [
            (None, "1,65536", "item 2 is `65536`"),
            (None, "-1", "item 1"),
            (None, "0.5", "item 1"),
            (None, "", "item 1"),
            (None, "#12ab", "add block"),
            (Some(WordOrder::Big), "1,2", "not a definite-length block"),
            (Some(WordOrder::Big), "#0ab", "not a definite-length block"),
            (Some(WordOrder::Big), "#13abc", "correct `type`"),
        ] {
            let error = data(ElementType::U16, block, response.as_bytes()).unwrap_err();
            assert!(error.contains(expected), "{response}: {error}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn list_and_block_give_the_same_numbers(numbers in prop::collection::vec(any::<i32>(), 1..300), is_big in any::<bool>()) {
            let order = Some(if is_big { WordOrder::Big } else { WordOrder::Little });
            let list = numbers.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
            let expected: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
            let block = list_to_block(&spec(ElementType::I32, order), &list).unwrap();
            prop_assert_eq!(data(ElementType::I32, None, list.as_bytes()), Ok(expected.clone()));
            prop_assert_eq!(data(ElementType::I32, order, &block), Ok(expected));
            for received in 0..block.len() {
                let range = block_range(&block[..received], b"\n");
                prop_assert!(range.is_none_or(|range| range.end == block.len()), "a partial block has a wrong length");
            }
        }

        #[test]
        fn decoding_never_panics(response in "[#0-9,.eE+\\-\né]{0,24}", element in prop::sample::select(ElementType::ALL.to_vec())) {
            for block in [None, Some(WordOrder::Big)] {
                if let Ok(array) = to_array(&spec(element, block), response.as_bytes()) {
                    prop_assert_eq!(array.data().len(), array.shape()[0] as usize * element.size());
                }
            }
        }
    }
}
