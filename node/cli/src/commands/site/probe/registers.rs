//! Reads Modbus registers and prints each in every plausible encoding. A user who knows the value
//! on the device's display can then identify the encoding.

use super::{ProbeArgs, ProbeConnection, ProbeRequest, limits, usage_error};
use crate::error::CliError;
use crate::output::{JsonLayout, note, row};
use labkeeper_drivers::modbus::Span;
use labkeeper_model::ErrorCode;
use labkeeper_model::site::{DriverKind, Register};
use serde::Serialize;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// The number of registers per request. It is small, because some devices do not respond to longer
/// requests.
const REGISTERS_PER_REQUEST: u16 = 16;
/// The maximum number of registers in one range. Reading them takes 13 s if all exist, and 7
/// minutes if each is rejected.
const RANGE_MAX: u16 = 2_000;
/// The interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The value of each register, or the error text if the device rejected it.
type RegisterValues = BTreeMap<Register, Result<u16, String>>;

/// One register as JSON. Its keys are stable.
#[derive(Debug, Default, Serialize)]
struct RegisterJson {
    register: String,
    u16: Option<u16>,
    i16: Option<i16>,
    /// The value of this and the next register as a float, for each byte order: ABCD, BADC, CDAB,
    /// DCBA.
    f32: BTreeMap<&'static str, f32>,
    text: Option<String>,
    refused: Option<String>,
}

/// Reads and prints the ranges.
pub(super) async fn run(args: &ProbeArgs) -> Result<(), CliError> {
    if args.address.driver == DriverKind::ModbusRtu && args.unit == Some(0) {
        return Err(usage_error(
            "--unit 0 is the broadcast address, which gets no response",
            "specify a unit from 1 to 247",
        ));
    }

    let ranges = args
        .what
        .iter()
        .map(|text| parse_range(text))
        .collect::<Result<Vec<_>, _>>()?;
    let ranges = if ranges.is_empty() {
        vec![parse_range("holding:0..9")?]
    } else {
        ranges
    };

    let mut connection = ProbeConnection::open(args).await?;
    if args.limits {
        return limits::run(
            args,
            ProbeRequest::Registers(Span {
                count: 1,
                ..ranges[0]
            }),
        )
        .await;
    }

    let mut values = RegisterValues::new();
    let result = read(&mut connection, &ranges, &mut values).await;
    // The registers that were read before a failure are still printed.
    if !values.is_empty() {
        print(args, &values)?;
    }
    result?;

    let remedy = "try input: instead of holding:, or another --unit; 40001 in a manual is holding:0, and 30001 is input:0";
    if values.values().any(Result::is_ok) {
        Ok(())
    } else {
        Err(CliError::failed_with(
            ErrorCode::DeviceRefused,
            "the device rejected every register",
            remedy,
        ))
    }
}

/// Parses an inclusive range such as `holding:0..20`, or a single register such as `holding:7`.
fn parse_range(text: &str) -> Result<Span, CliError> {
    let parse = || {
        let (table, addresses) = text.split_once(':')?;
        let (first, last) = addresses.split_once("..").unwrap_or((addresses, addresses));
        let [first, last] =
            [first, last].map(|address| Register::parse(&format!("{table}:{address}")));
        Some(Span {
            first: first?,
            count: last?
                .address
                .checked_sub(first?.address)
                .filter(|extra| *extra < RANGE_MAX)?
                + 1,
        })
    };

    let remedy = "use a range such as holding:0..20, input:0x100, coil:0..7 or discrete:3; for an instrument, start the address with scpi://";
    parse().ok_or_else(|| {
        usage_error(
            format!("{text:?} is not a range of 1 to {RANGE_MAX} registers"),
            remedy,
        )
    })
}

fn split(span: Span, count: u16) -> [Span; 2] {
    [
        Span { count, ..span },
        Span {
            first: Register {
                address: span.first.address + count,
                ..span.first
            },
            count: span.count - count,
        },
    ]
}

/// Reads the ranges. A rejected request is split in half repeatedly, until the registers that do
/// not exist are isolated.
async fn read(
    connection: &mut ProbeConnection<'_>,
    ranges: &[Span],
    values: &mut RegisterValues,
) -> Result<(), CliError> {
    let mut pending = VecDeque::from_iter(ranges.iter().copied());
    let mut reported_at = Instant::now();
    while let Some(span) = pending.pop_front() {
        if reported_at.elapsed() > PROGRESS_INTERVAL {
            note(format!(
                "{} of {} registers",
                values.len(),
                ranges
                    .iter()
                    .map(|range| usize::from(range.count))
                    .sum::<usize>()
            ));
            reported_at = Instant::now();
        }

        let response = if span.count > REGISTERS_PER_REQUEST {
            None
        } else {
            Some(connection.send(ProbeRequest::Registers(span)).await?)
        };
        match response {
            Some(Ok(readings)) => {
                let registers = (span.first.address..=u16::MAX).map(|address| Register {
                    address,
                    ..span.first
                });
                values.extend(
                    registers.zip(
                        readings
                            .into_iter()
                            .map(|text| text.parse().map_err(|_| text)),
                    ),
                );
            }
            Some(Err(message)) if span.count == 1 => drop(values.insert(span.first, Err(message))),
            _ => split(span, REGISTERS_PER_REQUEST.min(span.count / 2))
                .into_iter()
                .rev()
                .for_each(|part| pending.push_front(part)),
        }
    }

    Ok(())
}

impl RegisterJson {
    fn decode(at: Register, values: &RegisterValues) -> Self {
        let plain = Self {
            register: at.to_string(),
            u16: values[&at].clone().ok(),
            refused: values[&at].clone().err(),
            ..Self::default()
        };
        let Some(word) = plain.u16.filter(|_| !at.table.is_bits()) else {
            return plain;
        };

        let next = at
            .address
            .checked_add(1)
            .and_then(|address| values.get(&Register { address, ..at })?.clone().ok());
        let [a, b] = word.to_be_bytes();
        let orders = |[c, d]: [u8; 2]| {
            [
                ("ABCD", [a, b, c, d]),
                ("BADC", [b, a, d, c]),
                ("CDAB", [c, d, a, b]),
                ("DCBA", [d, c, b, a]),
            ]
        };
        let f32 = next
            .map(u16::to_be_bytes)
            .into_iter()
            .flat_map(orders)
            .map(|(order, bytes)| (order, f32::from_be_bytes(bytes)))
            .collect();

        let text = [a, b].map(|byte| {
            if (b' '..=b'~').contains(&byte) {
                char::from(byte)
            } else {
                '.'
            }
        });

        Self {
            i16: Some(word.cast_signed()),
            f32,
            text: Some(String::from_iter(text)),
            ..plain
        }
    }

    fn row(self) -> Vec<String> {
        let Some(word) = self.u16 else {
            return vec![self.register, "rejected".into()];
        };

        let format_float = |value: f32| {
            if value == 0.0 || (1e-3..1e7).contains(&value.abs()) {
                value.to_string()
            } else {
                format!("{value:.2e}")
            }
        };
        let float_cells = self
            .f32
            .into_values()
            .map(format_float)
            .chain(std::iter::repeat(String::new()))
            .take(4);
        let integer_cells = [
            self.register,
            format!("0x{word:04X}"),
            word.to_string(),
            self.i16
                .map(|signed| signed.to_string())
                .unwrap_or_default(),
        ];

        integer_cells
            .into_iter()
            .chain(float_cells)
            .chain(self.text)
            .collect()
    }
}

fn print(args: &ProbeArgs, values: &RegisterValues) -> Result<(), CliError> {
    let output = args.output();
    let registers = values.keys().map(|at| RegisterJson::decode(*at, values));
    if output.json {
        return output.json(&registers.collect::<Vec<_>>(), JsonLayout::Document);
    }

    let header = row([
        "REGISTER", "HEX", "U16", "I16", "F32 ABCD", "F32 BADC", "F32 CDAB", "F32 DCBA", "TEXT",
    ]);
    output.table(
        &[header]
            .into_iter()
            .chain(registers.map(RegisterJson::row))
            .collect::<Vec<_>>(),
    )?;

    note(
        "an f32 spans this register and the next; BADC is byte_order = \"little\", CDAB is word_order = \"little\", DCBA is both",
    );
    if let Some(message) = values.values().find_map(|value| value.as_ref().err()) {
        note(format!("first rejection: {message}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn register_range_is_inclusive() {
        let read = |text| {
            parse_range(text)
                .map(|span| (span.first.address, span.count))
                .ok()
        };
        assert_eq!(
            ["holding:0..20", "input:0x10..0x1f", "coil:65535"].map(read),
            [Some((0, 21)), Some((16, 16)), Some((65_535, 1))]
        );
        assert_eq!(
            [
                "40001",
                "holding:5..4",
                "holding:0..65535",
                "holding:1..",
                "*IDN?"
            ]
            .map(read),
            [None; 5]
        );
    }

    #[test]
    fn float_appears_in_the_column_of_its_byte_order() {
        let at = |address| Register {
            address,
            ..parse_range("input:0").unwrap().first
        };
        for (column, words) in [
            [0x42F6, 0xE979],
            [0xF642, 0x79E9],
            [0xE979, 0x42F6],
            [0x79E9, 0xF642],
        ]
        .into_iter()
        .enumerate()
        {
            let row = RegisterJson::decode(
                at(0),
                &[(at(0), Ok(words[0])), (at(1), Ok(words[1]))].into(),
            )
            .row();
            assert_eq!(
                row.iter().position(|cell| cell == "123.456"),
                Some(4 + column),
                "{row:?}"
            );
        }
        let json =
            serde_json::to_string(&RegisterJson::decode(at(0), &[(at(0), Ok(0xFF41))].into()))
                .unwrap();
        assert_eq!(
            json,
            r#"{"register":"input:0","u16":65345,"i16":-191,"f32":{},"text":".A","refused":null}"#
        );
    }
}
