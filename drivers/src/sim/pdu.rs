//! The server-side codec for protocol data units: Modbus V1.1b3, sections 6.1 to 6.6, 6.11, 6.12,
//! 6.16 and 7.
//!
//! Parsing never panics. Any input gives either a request or the exception to respond with.
//!
//! This module does not depend on connections, units or frame headers.

use crate::modbus::Exception;
use crate::modbus::RawData;
use crate::modbus::plan::read_count_max;
use labkeeper_model::site::{Register, Table};

/// The maximum number of coils, and of registers, in one write (6.11 and 6.12).
const WRITE_BITS_MAX: u16 = 1_968;
const WRITE_WORDS_MAX: u16 = 123;

/// A request from a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    Read {
        function: u8,
        first: Register,
        count: u16,
    },
    Write {
        function: u8,
        first: Register,
        data: RawData,
    },
    Mask {
        first: Register,
        and: u16,
        or: u16,
    },
}

/// An exception response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ExceptionResponse {
    pub(super) function: u8,
    pub(super) exception: Exception,
}

impl Request {
    /// Parses a protocol data unit.
    pub(super) fn parse(pdu: &[u8]) -> Result<Self, ExceptionResponse> {
        let Some((&function, body)) = pdu.split_first() else {
            return Err(ExceptionResponse {
                function: 0,
                exception: Exception::IllegalFunction,
            });
        };
        let refused = |exception| ExceptionResponse {
            function,
            exception,
        };
        let table = match function {
            1 | 5 | 15 => Table::Coil,
            2 => Table::Discrete,
            3 | 6 | 16 | 22 => Table::Holding,
            4 => Table::Input,
            _ => return Err(refused(Exception::IllegalFunction)),
        };
        let [a0, a1, b0, b1, rest @ ..] = body else {
            return Err(refused(Exception::IllegalDataValue));
        };
        let first = Register {
            table,
            address: u16::from_be_bytes([*a0, *a1]),
        };
        let second_field = u16::from_be_bytes([*b0, *b1]);
        match function {
            1..=4 => parse_read(function, first, second_field, rest),
            5 | 6 => parse_write_single(function, first, second_field, rest),
            22 => rest.try_into().ok().map(|or| Self::Mask {
                first,
                and: second_field,
                or: u16::from_be_bytes(or),
            }),
            _ => parse_write_multiple(function, first, second_field, rest),
        }
        .ok_or(refused(Exception::IllegalDataValue))
    }
}

fn parse_read(function: u8, first: Register, count: u16, rest: &[u8]) -> Option<Request> {
    let allowed = rest.is_empty() && (1..=read_count_max(first.table)).contains(&count);
    allowed.then_some(Request::Read {
        function,
        first,
        count,
    })
}

fn parse_write_single(function: u8, first: Register, value: u16, rest: &[u8]) -> Option<Request> {
    let data = match (function, value) {
        _ if !rest.is_empty() => return None,
        (5, 0xff00) => RawData::Bits(vec![true]),
        (5, 0x0000) => RawData::Bits(vec![false]),
        (5, _) => return None,
        _ => RawData::Words(vec![value]),
    };
    Some(Request::Write {
        function,
        first,
        data,
    })
}

fn parse_write_multiple(function: u8, first: Register, count: u16, rest: &[u8]) -> Option<Request> {
    let (&byte_count, payload) = rest.split_first()?;
    let expected_len = if first.table.is_bits() {
        usize::from(count).div_ceil(8)
    } else {
        usize::from(count) * 2
    };
    let count_max = if first.table.is_bits() {
        WRITE_BITS_MAX
    } else {
        WRITE_WORDS_MAX
    };
    if payload.len() != expected_len
        || usize::from(byte_count) != expected_len
        || !(1..=count_max).contains(&count)
    {
        return None;
    }
    let data = if first.table.is_bits() {
        RawData::Bits(
            (0..usize::from(count))
                .map(|i| payload[i / 8] >> (i % 8) & 1 == 1)
                .collect(),
        )
    } else {
        RawData::Words(
            payload
                .as_chunks()
                .0
                .iter()
                .copied()
                .map(u16::from_be_bytes)
                .collect(),
        )
    };
    Some(Request::Write {
        function,
        first,
        data,
    })
}

/// Encodes the response to a read. The data must be within the limit of a request, so that its byte
/// count fits into one byte.
pub(super) fn read_response(function: u8, data: &RawData) -> Vec<u8> {
    let payload: Vec<u8> = match data {
        RawData::Bits(bits) => {
            let pack = |chunk: &[bool]| {
                chunk
                    .iter()
                    .enumerate()
                    .fold(0u8, |byte, (i, bit)| byte | u8::from(*bit) << i)
            };
            bits.chunks(8).map(pack).collect()
        }
        RawData::Words(words) => words.iter().flat_map(|word| word.to_be_bytes()).collect(),
    };
    let mut pdu = vec![function, u8::try_from(payload.len()).unwrap_or(u8::MAX)];
    pdu.extend(payload);
    pdu
}

/// Encodes the response to a write: the value for a single write, and the count for a multiple
/// write.
pub(super) fn write_response(function: u8, first: Register, data: &RawData) -> Vec<u8> {
    let second_field = match (function, data) {
        (5, RawData::Bits(bits)) if bits.first() == Some(&true) => 0xff00,
        (5, _) => 0,
        (6, RawData::Words(words)) => words.first().copied().unwrap_or(0),
        _ => u16::try_from(data.len()).unwrap_or(u16::MAX),
    };
    let [a0, a1] = first.address.to_be_bytes();
    let [b0, b1] = second_field.to_be_bytes();
    vec![function, a0, a1, b0, b1]
}

/// Encodes an exception response.
pub(super) fn exception_response(refusal: ExceptionResponse) -> Vec<u8> {
    vec![refusal.function | 0x80, refusal.exception.code()]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn examples_from_the_specification_are_handled() {
        // 6.1: read 19 coils from address 19; the bits of the response are CD 6B 05.
        let read = Request::parse(&[1, 0, 0x13, 0, 0x13]).unwrap();
        let first = Register {
            table: Table::Coil,
            address: 0x13,
        };
        assert_eq!(
            read,
            Request::Read {
                function: 1,
                first,
                count: 0x13
            }
        );
        let bits = [1, 0, 1, 1, 0, 0, 1, 1, 1, 1, 0, 1, 0, 1, 1, 0, 1, 0, 1]
            .map(|bit| bit == 1)
            .to_vec();
        assert_eq!(
            read_response(1, &RawData::Bits(bits)),
            [1, 3, 0xcd, 0x6b, 0x05]
        );
        // 6.3: read 3 holding registers from 107; 6.6: write 3 to register 1; 6.12: write 000A and
        // 0102 from register 1.
        assert_eq!(
            read_response(3, &RawData::Words(vec![0x022b, 0, 0x64])),
            [3, 6, 2, 0x2b, 0, 0, 0, 0x64]
        );
        let register_1 = Register {
            table: Table::Holding,
            address: 1,
        };
        let write = Request::parse(&[6, 0, 1, 0, 3]).unwrap();
        assert_eq!(
            write,
            Request::Write {
                function: 6,
                first: register_1,
                data: RawData::Words(vec![3])
            }
        );
        let several = Request::parse(&[16, 0, 1, 0, 2, 4, 0, 0x0a, 1, 2]).unwrap();
        assert_eq!(
            several,
            Request::Write {
                function: 16,
                first: register_1,
                data: RawData::Words(vec![0x0a, 0x0102])
            }
        );
        assert_eq!(
            write_response(16, register_1, &RawData::Words(vec![0x0a, 0x0102])),
            [16, 0, 1, 0, 2]
        );
        // 6.11: write ten coils from address 19: CD 01.
        let coils = Request::parse(&[15, 0, 0x13, 0, 10, 2, 0xcd, 1]).unwrap();
        let bits = [1, 0, 1, 1, 0, 0, 1, 1, 1, 0].map(|bit| bit == 1).to_vec();
        assert_eq!(
            coils,
            Request::Write {
                function: 15,
                first,
                data: RawData::Bits(bits)
            }
        );
    }

    #[test]
    fn invalid_requests_are_refused_with_the_specified_code() {
        let code = |pdu: &[u8]| Request::parse(pdu).map_err(|refusal| refusal.exception);
        assert_eq!(code(&[]), Err(Exception::IllegalFunction));
        assert_eq!(code(&[0x2b, 14, 1, 0]), Err(Exception::IllegalFunction));
        for pdu in [
            &[3, 0, 0, 0, 0][..],
            &[3, 0, 0, 0, 126],
            &[3, 0, 0, 0],
            &[1, 0, 0, 0x07, 0xd1],
            &[5, 0, 0, 0x12, 0x34],
            &[15, 0, 0, 0, 100, 1, 0xff],
            &[16, 0, 0, 0xff, 0xff, 0xfe],
            &[16, 0, 0, 0, 1, 2, 0, 0, 0],
        ] {
            assert_eq!(code(pdu), Err(Exception::IllegalDataValue), "{pdu:?}");
        }
    }

    proptest! {
        #[test]
        fn parse_never_panics_on_arbitrary_bytes(
            // Prefer supported functions and valid counts, but also generate arbitrary ones.
            function in prop_oneof![1u8..=6, 15u8..=16, any::<u8>()],
            count in prop_oneof![0u16..2_001, any::<u16>()],
            rest in prop::collection::vec(any::<u8>(), 0..256),
            cut in prop_oneof![Just(260usize), 0usize..10],
        ) {
            let head = [function, 0, 7].into_iter().chain(count.to_be_bytes());
            let pdu: Vec<u8> = head.chain(rest).take(cut).collect();
            if let Ok(Request::Write { function, first, data }) = Request::parse(&pdu) {
                prop_assert!(data.fits(first.table));
                prop_assert_eq!(write_response(function, first, &data).len(), 5);
            }
        }
    }
}
