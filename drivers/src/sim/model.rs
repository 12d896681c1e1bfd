//! The interface of a device model, and the list of available models.
//!
//! A model does no I/O and reads no clock. It advances by the time that it is given, and interacts
//! with the outside only through a register image.

use super::bank::Bank;
use super::chiller::Chiller;
use super::clock::Clock;
use super::furnace::Furnace;
use super::image::Image;
use super::plc::Plc;
use super::vacuum::VacuumStand;
use crate::modbus::Exception;
use crate::modbus::RawData;
use labkeeper_model::Timestamp;
use labkeeper_model::site::Register;

/// The physics of one device.
pub trait Model: Send {
    /// Returns an image with all of the device's addresses and their power-on values.
    fn image(&self) -> Image;
    /// Applies the values that a client wrote to the image. After a refusal, the caller restores
    /// the image.
    fn apply_write(&mut self, image: &Image) -> Result<(), Exception>;
    /// Advances by `dt` seconds.
    fn step(&mut self, dt: f64);
    /// Writes the current state to the image.
    fn publish(&self, image: &mut Image);
    /// Computes registers that change between two steps, at the time of a read. `None` means that
    /// the image is read instead.
    fn read_at(&self, _now: Timestamp, _first: Register, _count: u16) -> Option<RawData> {
        None
    }
}

/// The valid values of a device's `simulate` key.
pub const MODELS: &[&str] = &["bank", "chiller", "clock", "furnace", "plc", "vacuum"];

/// Creates the model with this name, or `bank` if no name is given. `serial` distinguishes devices
/// of the same model. Returns `None` for an unknown name.
pub fn model(name: Option<&str>, serial: &str) -> Option<Box<dyn Model>> {
    Some(match name.unwrap_or("bank") {
        "bank" => Box::new(Bank),
        "chiller" => Box::new(Chiller::new(serial)),
        "clock" => Box::new(Clock),
        "furnace" => Box::new(Furnace::new(serial)),
        "plc" => Box::new(Plc::default()),
        "vacuum" => Box::new(VacuumStand::new(serial)),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_model_exists_and_accepts_its_own_image() {
        for name in MODELS {
            let mut model = model(Some(name), "SN-1").expect(name);
            let image = model.image();
            assert_eq!(model.apply_write(&image), Ok(()), "{name}");
            let mut published = image.clone();
            model.publish(&mut published);
            for table in [
                labkeeper_model::site::Table::Input,
                labkeeper_model::site::Table::Discrete,
            ] {
                let addresses = |i: &Image| {
                    i.content(table)
                        .into_iter()
                        .map(|(address, _)| address)
                        .collect::<Vec<_>>()
                };
                assert_eq!(
                    addresses(&published),
                    addresses(&image),
                    "{name} publishes addresses that its image does not define"
                );
            }
        }
        assert!(model(Some("teapot"), "SN-1").is_none());
        assert!(model(None, "SN-1").is_some());
    }
}
