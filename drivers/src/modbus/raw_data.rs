//! The uninterpreted content of a Modbus table: bits or 16-bit words.
//!
//! Types, scales and word order are handled in [`crate::modbus::register`].

use labkeeper_model::site::Table;
use serde::{Deserialize, Serialize};

/// Consecutive bits or registers of one table. In JSON it is a plain list of booleans or numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum RawData {
    /// Coils or discrete inputs.
    Bits(Vec<bool>),
    /// Holding or input registers.
    Words(Vec<u16>),
}

impl RawData {
    /// Returns the number of bits or registers.
    pub const fn len(&self) -> usize {
        match self {
            Self::Bits(bits) => bits.len(),
            Self::Words(words) => words.len(),
        }
    }

    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns whether `table` holds this kind of data.
    pub const fn fits(&self, table: Table) -> bool {
        matches!(self, Self::Bits(_)) == table.is_bits()
    }

    /// Returns the bit at `offset`, or `None` if the data is not bits or is too short.
    pub fn bit(&self, offset: usize) -> Option<bool> {
        match self {
            Self::Bits(bits) => bits.get(offset).copied(),
            Self::Words(_) => None,
        }
    }

    /// Returns `count` words from `offset`, or `None` if the data is not words or is too short.
    pub fn words(&self, offset: usize, count: usize) -> Option<&[u16]> {
        match self {
            Self::Words(words) => words.get(offset..offset.checked_add(count)?),
            Self::Bits(_) => None,
        }
    }
}
