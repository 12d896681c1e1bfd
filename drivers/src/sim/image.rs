//! The register image of a simulated device: its four Modbus tables, as a client sees them.
//!
//! This module does not depend on physics, frames or sockets.

use crate::modbus::Exception;
use crate::modbus::RawData;
use crate::modbus::register::Layout;
use crate::scale::Scale;
use labkeeper_model::Value;
use labkeeper_model::site::{Register, Table, ValueType, WordOrder};
use std::collections::BTreeMap;

/// The address and the layout of one value in a device.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Field {
    /// The start address.
    pub first: Register,
    pub layout: Layout,
}

impl Field {
    /// Creates an unscaled field with the most significant register first.
    pub const fn new(table: Table, address: u16, value_type: ValueType) -> Self {
        let layout = Layout {
            value_type,
            word_order: WordOrder::Big,
            scale: Scale::new(1.0, 0.0),
        };
        Self {
            first: Register { table, address },
            layout,
        }
    }

    /// Creates the field of a coil or discrete input.
    pub const fn bit(table: Table, address: u16) -> Self {
        Self::new(table, address, ValueType::Bool)
    }

    /// Puts the least significant register first.
    #[must_use]
    pub const fn little(mut self) -> Self {
        self.layout.word_order = WordOrder::Little;
        self
    }

    /// Sets the scale: value = raw x `scale`.
    #[must_use]
    pub const fn scaled(mut self, scale: f64) -> Self {
        self.layout.scale = Scale::new(scale, 0.0);
        self
    }
}

/// The four Modbus tables. Only addresses that were defined exist, unless the image was created
/// with [`Image::full`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image {
    bits: BTreeMap<(Table, u16), bool>,
    words: BTreeMap<(Table, u16), u16>,
    is_full: bool,
}

impl Image {
    /// Creates an image without any addresses.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an image with all 65,536 addresses of each table, which are zero until written. Only
    /// written addresses use memory.
    pub fn full() -> Self {
        Self {
            is_full: true,
            ..Self::default()
        }
    }

    /// Defines a field and sets its value.
    #[must_use]
    pub fn with(mut self, field: Field, value: Value) -> Self {
        let count = usize::from(field.layout.value_type.cells());
        let zeros = if field.first.table.is_bits() {
            RawData::Bits(vec![false; count])
        } else {
            RawData::Words(vec![0; count])
        };
        self.set(field.first, &zeros);
        self.put(field, value);
        self
    }

    /// Sets a field. A number that does not fit leaves the registers unchanged, like an instrument
    /// at the end of its range.
    pub fn put(&mut self, field: Field, value: Value) {
        if let (true, Value::Bool(bit)) = (field.first.table.is_bits(), &value) {
            self.set(field.first, &RawData::Bits(vec![*bit]));
        } else if let Ok(words) = field.layout.encode(&value) {
            self.set(field.first, &RawData::Words(words));
        }
    }

    /// Returns the value of a field, if the field exists and can be decoded.
    pub fn get(&self, field: Field) -> Option<Value> {
        let data = self
            .read(field.first, field.layout.value_type.cells())
            .ok()?;
        field.layout.decode(&data, 0).ok()
    }

    /// Returns the value of a numeric field, if the field exists and is finite.
    pub fn number(&self, field: Field) -> Option<f64> {
        self.get(field)?.as_f64()
    }

    /// Returns whether a bit is set. A bit that does not exist is off.
    pub fn is_on(&self, field: Field) -> bool {
        self.get(field) == Some(Value::Bool(true))
    }

    /// Reads `count` bits or registers.
    ///
    /// # Errors
    /// Returns [`Exception::IllegalDataAddress`] if one of them does not exist.
    pub fn read(&self, first: Register, count: u16) -> Result<RawData, Exception> {
        let addresses = addresses(first, usize::from(count))?;
        if first.table.is_bits() {
            let bit = |address| {
                self.bits
                    .get(&(first.table, address))
                    .copied()
                    .or(self.is_full.then_some(false))
            };
            addresses.map(bit).collect::<Option<_>>().map(RawData::Bits)
        } else {
            let word = |address| {
                self.words
                    .get(&(first.table, address))
                    .copied()
                    .or(self.is_full.then_some(0))
            };
            addresses
                .map(word)
                .collect::<Option<_>>()
                .map(RawData::Words)
        }
        .ok_or(Exception::IllegalDataAddress)
    }

    /// Writes bits or registers. After an error, nothing is written.
    ///
    /// # Errors
    /// Returns [`Exception::IllegalDataAddress`] if one of them does not exist, and
    /// [`Exception::IllegalDataValue`] if the data is of the wrong kind for the table.
    pub fn write(&mut self, first: Register, data: &RawData) -> Result<(), Exception> {
        let count = u16::try_from(data.len()).map_err(|_| Exception::IllegalDataAddress)?;
        if !data.fits(first.table) {
            return Err(Exception::IllegalDataValue);
        }
        self.read(first, count)?;
        self.set(first, data);
        Ok(())
    }

    /// Returns every stored bit or register of a table, with its address.
    pub(super) fn content(&self, table: Table) -> Vec<(u16, RawData)> {
        let address_in_table = move |(t, address): &(Table, u16)| (*t == table).then_some(*address);
        let bits = self
            .bits
            .iter()
            .filter_map(|(key, bit)| Some((address_in_table(key)?, RawData::Bits(vec![*bit]))));
        let words = self
            .words
            .iter()
            .filter_map(|(key, word)| Some((address_in_table(key)?, RawData::Words(vec![*word]))));
        bits.chain(words).collect()
    }

    /// Sets bits or registers, and creates those that do not exist. Data past the end of the table
    /// is ignored.
    pub(super) fn set(&mut self, first: Register, data: &RawData) {
        match data {
            RawData::Bits(bits) => {
                self.bits.extend(
                    (first.address..=u16::MAX)
                        .zip(bits)
                        .map(|(address, bit)| ((first.table, address), *bit)),
                );
            }
            RawData::Words(words) => {
                self.words.extend(
                    (first.address..=u16::MAX)
                        .zip(words)
                        .map(|(address, word)| ((first.table, address), *word)),
                );
            }
        }
    }
}

fn addresses(first: Register, count: usize) -> Result<impl Iterator<Item = u16>, Exception> {
    let exceeds_address_space = usize::from(first.address) + count > usize::from(u16::MAX) + 1;
    if exceeds_address_space {
        Err(Exception::IllegalDataAddress)
    } else {
        Ok((first.address..=u16::MAX).take(count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEMPERATURE: Field = Field::new(Table::Input, 10, ValueType::F32);

    #[test]
    fn only_defined_addresses_exist() {
        let image = Image::new().with(TEMPERATURE, Value::F64(1.5));
        assert_eq!(image.number(TEMPERATURE), Some(1.5));
        let at = |address| Register {
            table: Table::Input,
            address,
        };
        assert!(image.read(at(10), 2).is_ok());
        assert_eq!(image.read(at(10), 3), Err(Exception::IllegalDataAddress));
        assert_eq!(image.read(at(9), 1), Err(Exception::IllegalDataAddress));
    }

    #[test]
    fn full_image_ends_at_65535() {
        let mut image = Image::full();
        let last = Register {
            table: Table::Holding,
            address: 65_535,
        };
        assert!(image.write(last, &RawData::Words(vec![7])).is_ok());
        assert_eq!(image.read(last, 1), Ok(RawData::Words(vec![7])));
        assert_eq!(
            image.write(last, &RawData::Words(vec![1, 2])),
            Err(Exception::IllegalDataAddress)
        );
        assert_eq!(
            image.write(last, &RawData::Bits(vec![true])),
            Err(Exception::IllegalDataValue)
        );
        assert_eq!(
            image.read(last, 1),
            Ok(RawData::Words(vec![7])),
            "a refused write changes nothing"
        );
    }
}
