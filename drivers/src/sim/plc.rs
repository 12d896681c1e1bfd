//! The `plc` model: a PLC with counters that show whether a command was executed once, twice or not
//! at all.
//!
//! All values have the most significant register first.
//!
//! | register | type | access | unit | meaning |
//! |---|---|---|---|---|
//! | input:0 | u32 | r | | steps taken since power-on |
//! | input:2 | u32 | r | | writes accepted since power-on, excluding claims of the fence |
//! | input:4 | u32 | r | s | running time |
//! | holding:0 | f32 | rw | | a setpoint, only stored |
//! | holding:2 | f32 | rw | | a second setpoint, only stored |
//! | coil:0 | bool | rw | | writing "on" takes one step, and the coil resets; this write is not idempotent |
//! | coil:1 | bool | rw | | an output, only stored |
//! | discrete:0 | bool | r | | readback of the output |

use super::image::{Field, Image};
use super::model::Model;
use crate::modbus::Exception;
use labkeeper_model::Value;
use labkeeper_model::site::{Table, ValueType};

const STEPS: Field = Field::new(Table::Input, 0, ValueType::U32);
const WRITES: Field = Field::new(Table::Input, 2, ValueType::U32);
const RUNNING_TIME: Field = Field::new(Table::Input, 4, ValueType::U32);
const SETPOINTS: [Field; 2] = [
    Field::new(Table::Holding, 0, ValueType::F32),
    Field::new(Table::Holding, 2, ValueType::F32),
];
const STEP: Field = Field::bit(Table::Coil, 0);
const OUTPUT: Field = Field::bit(Table::Coil, 1);
const OUTPUT_READBACK: Field = Field::bit(Table::Discrete, 0);

/// The state of a simulated PLC. The default is its power-on state.
#[derive(Clone, Copy, Debug, Default)]
pub struct Plc {
    steps: u32,
    writes: u32,
    output: bool,
    running_s: f64,
}

impl Model for Plc {
    fn image(&self) -> Image {
        let with_counters = [STEPS, WRITES, RUNNING_TIME]
            .into_iter()
            .fold(Image::new(), |image, field| {
                image.with(field, Value::U64(0))
            });
        let with_setpoints = SETPOINTS.into_iter().fold(with_counters, |image, field| {
            image.with(field, Value::F64(0.0))
        });
        let mut image = [STEP, OUTPUT, OUTPUT_READBACK]
            .into_iter()
            .fold(with_setpoints, |image, bit| {
                image.with(bit, Value::Bool(false))
            });
        self.publish(&mut image);
        image
    }

    fn apply_write(&mut self, image: &Image) -> Result<(), Exception> {
        if SETPOINTS
            .into_iter()
            .any(|field| image.number(field).is_none())
        {
            return Err(Exception::IllegalDataValue);
        }
        self.writes = self.writes.wrapping_add(1);
        self.steps = self.steps.wrapping_add(u32::from(image.is_on(STEP)));
        self.output = image.is_on(OUTPUT);
        Ok(())
    }

    fn step(&mut self, dt: f64) {
        self.running_s += dt.max(0.0);
    }

    fn publish(&self, image: &mut Image) {
        image.put(STEPS, Value::U64(self.steps.into()));
        image.put(WRITES, Value::U64(self.writes.into()));
        image.put(RUNNING_TIME, Value::U64(self.running_s as u64));
        image.put(STEP, Value::Bool(false));
        image.put(OUTPUT_READBACK, Value::Bool(self.output));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(
        plc: &mut Plc,
        image: &mut Image,
        field: Field,
        value: Value,
    ) -> Result<(), Exception> {
        image.put(field, value);
        plc.apply_write(image)?;
        plc.publish(image);
        Ok(())
    }

    #[test]
    fn each_command_takes_one_step_and_resets_the_coil() {
        let mut plc = Plc::default();
        let mut image = Plc::default().image();
        for _ in 0..3 {
            write(&mut plc, &mut image, STEP, Value::Bool(true)).unwrap();
            assert!(!image.is_on(STEP));
        }
        write(&mut plc, &mut image, STEP, Value::Bool(false)).unwrap();
        write(&mut plc, &mut image, SETPOINTS[0], Value::F64(1.5)).unwrap();
        assert_eq!(
            (
                image.number(STEPS),
                image.number(WRITES),
                image.number(SETPOINTS[0])
            ),
            (Some(3.0), Some(5.0), Some(1.5))
        );
    }

    #[test]
    fn nan_is_refused_and_not_counted() {
        let mut plc = Plc::default();
        let mut image = Plc::default().image();
        image.set(
            SETPOINTS[1].first,
            &crate::modbus::RawData::Words(vec![0x7fc0, 0]),
        );
        assert_eq!(plc.apply_write(&image), Err(Exception::IllegalDataValue));
        assert_eq!(plc.writes, 0);
    }
}
