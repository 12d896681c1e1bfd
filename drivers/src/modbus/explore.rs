//! Reads a range of registers, and suggests a tag for each usual encoding of each register. A user
//! who knows the value on the device's display can then identify the encoding.

use super::codec::TagCodec;
use super::{Framing, LinkOptions, ModbusClient, RawData, Span, UnitTarget};
use crate::bus::BusHandle;
use crate::driver::{DriverError, Reading};
use crate::explore::{Exploration, REQUEST_PAUSE};
use crate::variable::{Catalog, Variable};
use labkeeper_model::site::{Register, RegisterSource, TagSpec, ValueType, WordOrder};
use std::collections::BTreeMap;

const RANGE_DEFAULT: &str = "holding:0..9";
/// The most registers of one range. If the device rejects all of them, isolating them takes 47
/// requests and five seconds.
const RANGE_MAX: u16 = 24;
/// The encodings of a number: its type, its word order and its byte order.
const ENCODINGS: [(ValueType, WordOrder, WordOrder); 10] = {
    use WordOrder::{Big, Little};
    [
        (ValueType::U16, Big, Big),
        (ValueType::I16, Big, Big),
        (ValueType::F32, Big, Big),
        (ValueType::F32, Little, Big),
        (ValueType::F32, Big, Little),
        (ValueType::F32, Little, Little),
        (ValueType::U32, Big, Big),
        (ValueType::U32, Little, Big),
        (ValueType::I32, Big, Big),
        (ValueType::I32, Little, Big),
    ]
};

/// The value of each register or bit that the device has returned, by address.
type Cells = BTreeMap<u16, u16>;

enum Connection<'a> {
    /// The running bus of the device's owner.
    OwnerBus(&'a BusHandle),
    /// A connection that is opened only for this exploration.
    Temporary(Box<ModbusClient>),
}

pub(super) async fn explore(request: &Exploration) -> Result<Catalog, DriverError> {
    let device = &request.device;
    let query = if request.query.is_empty() {
        RANGE_DEFAULT
    } else {
        &request.query
    };
    let range = parse_range(query)?;

    let mut connection = match request.owner_bus()? {
        Some(bus) => Connection::OwnerBus(bus),
        None => {
            let mut client = ModbusClient::new(
                request.link(),
                LinkOptions::of(Framing::of(device.driver), std::iter::once(device)),
            );
            client.connect().await?;
            Connection::Temporary(Box::new(client))
        }
    };

    let mut catalog = Catalog::default();
    let target = UnitTarget {
        unit_id: device.unit_id,
        timeout: device.timeout,
    };
    let cells = read_range(&mut connection, target, range, &mut catalog).await;

    // Close the connection in order even if the read has failed.
    if let Connection::Temporary(client) = &mut connection {
        client.shut_down().await;
    }

    catalog.variables = suggestions(range.first, &cells?);
    Ok(catalog)
}

/// Parses an inclusive range such as `holding:0..9`. A single register includes the next one, which
/// a 32-bit number needs.
fn parse_range(text: &str) -> Result<Span, DriverError> {
    let parse = || {
        let (table, addresses) = text.trim().split_once(':')?;
        let register = |address: &str| Register::parse(&format!("{table}:{address}"));
        let (first, last) = match addresses.split_once("..") {
            Some((first, last)) => (register(first)?, register(last)?.address),
            None => {
                let only = register(addresses)?;
                (only, only.address.saturating_add(1))
            }
        };

        let distance = last.checked_sub(first.address)?;
        if distance >= RANGE_MAX {
            return None;
        }
        Some(Span {
            first,
            count: distance + 1,
        })
    };

    let remedy = "write it like holding:0..9, input:100..119 or coil:0..7; 40001 in a manual is holding:0, and 30001 is input:0";
    parse().ok_or_else(|| {
        DriverError::permanent(format!(
            "{text:?} is not a range of 1 to {RANGE_MAX} registers; {remedy}"
        ))
    })
}

/// Reads a range. A rejected request is split in half repeatedly, until the registers that do not
/// exist are isolated.
async fn read_range(
    connection: &mut Connection<'_>,
    target: UnitTarget,
    range: Span,
    catalog: &mut Catalog,
) -> Result<Cells, DriverError> {
    let mut cells = Cells::new();
    let mut pending = vec![range];

    while let Some(span) = pending.pop() {
        tokio::time::sleep(REQUEST_PAUSE).await;
        let addresses = span.first.address..=u16::MAX;
        match read(connection, target, span).await {
            Ok(RawData::Words(words)) => cells.extend(addresses.zip(words)),
            Ok(RawData::Bits(bits)) => cells.extend(addresses.zip(bits.into_iter().map(u16::from))),
            Err(error) if !error.device_responded() => return Err(error),
            Err(rejection) if span.count == 1 => catalog
                .skipped
                .push((span.first.to_string(), rejection.to_string())),
            Err(_) => {
                let lower = Span {
                    count: span.count / 2,
                    ..span
                };
                let upper = Span {
                    first: Register {
                        address: span.first.address + lower.count,
                        ..span.first
                    },
                    count: span.count - lower.count,
                };

                // `pending` is a stack, so the lower half is read first.
                pending.push(upper);
                pending.push(lower);
            }
        }
    }

    Ok(cells)
}

async fn read(
    connection: &mut Connection<'_>,
    target: UnitTarget,
    span: Span,
) -> Result<RawData, DriverError> {
    match connection {
        Connection::Temporary(client) => client.read(target, span).await,
        Connection::OwnerBus(bus) => {
            let response = bus
                .probe(target.unit_id, &format!("{}+{}", span.first, span.count))
                .await?;
            serde_json::from_str(&response)
                .map_err(|error| DriverError::protocol(error.to_string()))
        }
    }
}

/// Decodes the cells as the configured tags would.
fn suggestions(start: Register, cells: &Cells) -> Vec<Variable> {
    let encodings: &[_] = if start.table.is_bits() {
        &[(ValueType::Bool, WordOrder::Big, WordOrder::Big)]
    } else {
        &ENCODINGS
    };

    let mut variables = vec![];
    for (&address, &cell) in cells {
        let first = Register { address, ..start };

        // A 32-bit encoding also needs the next register, which the device may not have returned.
        let mut words = vec![cell];
        if let Some(next_address) = address.checked_add(1)
            && let Some(&next_cell) = cells.get(&next_address)
        {
            words.push(next_cell);
        }
        let word_count = words.len();
        let data = if start.table.is_bits() {
            RawData::Bits(vec![cell != 0])
        } else {
            RawData::Words(words)
        };

        for &(value_type, word_order, byte_order) in encodings {
            if usize::from(value_type.cells()) > word_count {
                continue;
            }

            let source = RegisterSource {
                word_order,
                byte_order,
                ..RegisterSource::at(first)
            };
            let tag = TagSpec {
                source: source.into(),
                value_type,
                ..TagSpec::default()
            };

            let reading = TagCodec::of(&tag).map(|codec| match codec.decode(&data, address) {
                Ok(value) => Reading::Value(value),
                Err(error) => Reading::Bad(error.reason(), error.to_string()),
            });
            variables.push(Variable {
                name: first.to_string(),
                tag,
                reading,
            });
        }
    }

    variables
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Value;

    #[test]
    fn range_is_inclusive_and_limited() {
        let read = |text| {
            parse_range(text)
                .map(|span| (span.first.address, span.count))
                .ok()
        };
        let valid = [
            "holding:0..9",
            " input:0x10..0x1f ",
            "holding:7",
            "coil:65535",
        ]
        .map(read);
        assert_eq!(
            valid,
            [
                Some((0, 10)),
                Some((16, 16)),
                Some((7, 2)),
                Some((65_535, 1))
            ]
        );
        assert_eq!(
            [
                "40001",
                "holding:5..4",
                "holding:0..24",
                "holding:1..",
                "*IDN?"
            ]
            .map(read),
            [None; 5]
        );
    }

    #[test]
    fn float_is_found_with_its_word_order_and_not_across_a_gap() {
        let start = Register::parse("input:4").expect("a register");
        let variables = suggestions(start, &[(4, 0xE979), (5, 0x42F6), (7, 1)].into());
        let found: Vec<_> = variables
            .iter()
            .filter(|it| it.reading == Some(Reading::Value(Value::F64(123.456))))
            .collect();
        let source = RegisterSource {
            word_order: WordOrder::Little,
            ..RegisterSource::at(start)
        };
        assert_eq!(
            found
                .iter()
                .map(|it| it.tag.source.register())
                .collect::<Vec<_>>(),
            [Some(&source)]
        );
        assert_eq!(
            variables.iter().filter(|it| it.name == "input:5").count(),
            2,
            "only 16-bit numbers"
        );
    }
}
