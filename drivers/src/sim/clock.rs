//! The `clock` model: a device whose registers contain the current time. A test can compute the
//! value of any register at any moment, without recording it.
//!
//! The most significant register comes first.
//!
//! | register | type | access | unit | meaning |
//! |---|---|---|---|---|
//! | input:0, input:2, ... input:65534 | u32 | r | ms | low 32 bits of the Unix time at the read; each is 10 s ahead of the previous |
//!
//! A value therefore identifies both its register and the time of the read, within 49 days.

use super::image::Image;
use super::model::Model;
use crate::modbus::Exception;
use crate::modbus::RawData;
use labkeeper_model::Timestamp;
use labkeeper_model::site::{Register, Table};

/// The offset between consecutive values in milliseconds. It is longer than any reading takes to be
/// recorded.
const VALUE_OFFSET_MS: i64 = 10_000;

/// A stateless device whose registers are computed from the time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock;

impl Model for Clock {
    fn image(&self) -> Image {
        Image::new()
    }

    fn apply_write(&mut self, _image: &Image) -> Result<(), Exception> {
        Ok(())
    }

    fn step(&mut self, _dt: f64) {}

    fn publish(&self, _image: &mut Image) {}

    fn read_at(&self, now: Timestamp, first: Register, count: u16) -> Option<RawData> {
        let last = first.address.checked_add(count.checked_sub(1)?)?;
        let word = |address: u16| {
            let [high, low] = value_registers(now, address / 2);
            if address.is_multiple_of(2) { high } else { low }
        };
        (first.table == Table::Input)
            .then(|| RawData::Words((first.address..=last).map(word).collect()))
    }
}

/// Returns the two registers of the n-th value at `now`.
fn value_registers(now: Timestamp, n: u16) -> [u16; 2] {
    let ms = now.as_millis().wrapping_add(i64::from(n) * VALUE_OFFSET_MS);
    let [.., a, b, c, d] = ms.to_be_bytes();
    [u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d])]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_is_the_time_plus_ten_seconds_per_position() {
        let now = Timestamp(5 * 0x1_0000_0000 * 1_000_000 + 65_536_000_000);
        let at = |table, address, count| Clock.read_at(now, Register { table, address }, count);
        assert_eq!(
            at(Table::Input, 0, 5),
            Some(RawData::Words(vec![1, 0, 1, 10_000, 1]))
        );
        assert_eq!(at(Table::Input, 3, 1), Some(RawData::Words(vec![10_000])));
        assert_eq!(
            at(Table::Input, u16::MAX, 2),
            None,
            "there is no register after the last one"
        );
        assert_eq!(at(Table::Holding, 0, 1), None);
    }
}
