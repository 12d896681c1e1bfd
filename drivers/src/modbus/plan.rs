//! Combines tags into as few read requests as the device allows.
//!
//! A request covers tags that are adjacent or overlap in one table, up to the device's limit. It
//! spans a gap only up to the device's `gap` setting, for two reasons. Reading an address may have
//! a side effect, such as clearing a counter or acknowledging a latch. And one forbidden address
//! makes a device refuse the whole request. A tag is never split across requests, because its
//! registers could then come from two different moments.
//!
//! A range that the device refuses is halved. One bad address among 64 tags is found with 12
//! further requests, and leaves 6 requests in each poll.
//!
//! This module does not depend on time, connections or values.

use crate::driver::ReadRequest;
use labkeeper_model::site::{ModbusOptions, Register, Table};

/// A range of consecutive addresses in one table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    /// The first address.
    pub first: Register,
    /// The number of bits or registers, at least 1.
    pub count: u16,
}

impl Span {
    /// Returns the address after the last one, which may be 65,536.
    const fn end(self) -> u32 {
        self.first.address as u32 + self.count as u32
    }

    /// Returns the shortest span that covers this one and `other`, which must be in the same table.
    pub(super) fn covering(self, other: Self) -> Self {
        let first = Register {
            address: self.first.address.min(other.first.address),
            ..self.first
        };
        Self {
            first,
            count: u16::try_from(self.end().max(other.end()) - u32::from(first.address))
                .unwrap_or(u16::MAX),
        }
    }
}

/// Returns the maximum number of bits or registers in one read. They fill 250 of the 253 bytes of a
/// protocol data unit (Modbus V1.1b3, 6.1 to 6.4).
pub const fn read_count_max(table: Table) -> u16 {
    if table.is_bits() {
        ModbusOptions::BITS_MAX
    } else {
        ModbusOptions::REGISTERS_MAX
    }
}

/// Plans the requests for tags, each given by its span and its index. The requests are sorted by
/// table and address.
pub(super) fn plan(
    mut tags: Vec<(Span, usize)>,
    options: &ModbusOptions,
) -> Vec<ReadRequest<Span>> {
    tags.sort_unstable();

    let mut requests: Vec<ReadRequest<Span>> = vec![];
    for (span, tag) in tags {
        let count_max = if span.first.table.is_bits() {
            options.bits_max
        } else {
            options.registers_max
        };
        let joins = |last: Span| {
            let is_within_gap = last.first.table == span.first.table
                && u32::from(span.first.address) <= last.end() + u32::from(options.gap);
            is_within_gap && last.covering(span).count <= count_max
        };

        match requests.last_mut() {
            Some(last) if joins(last.query) => {
                last.query = last.query.covering(span);
                last.tags.push(tag);
            }
            _ => requests.push(ReadRequest {
                query: span,
                tags: vec![tag],
            }),
        }
    }

    requests
}

/// Splits the tags of one request into two halves, and plans each. Returns `None` if all tags have
/// the same span, as the bits of one register do.
pub(super) fn halve(
    mut tags: Vec<(Span, usize)>,
    options: &ModbusOptions,
) -> Option<Vec<ReadRequest<Span>>> {
    let boundaries: Vec<usize> = (1..tags.len())
        .filter(|i| tags[i - 1].0 != tags[*i].0)
        .collect();
    let upper = tags.split_off(*boundaries.get(boundaries.len() / 2)?);
    Some([plan(tags, options), plan(upper, options)].concat())
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
