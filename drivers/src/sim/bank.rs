//! The `bank` model: plain memory that returns the values that were written to it.
//!
//! | table | addresses | content |
//! |---|---|---|
//! | coil | 0 to 65535 | as written |
//! | holding | 0 to 65535 | as written |
//! | discrete | 0 to 65535 | the coil of the same address |
//! | input | 0 to 65535 | the holding register of the same address |
//!
//! Every type in every word order can therefore be written, and read back through all four tables.

use super::image::Image;
use super::model::Model;
use crate::modbus::Exception;
use labkeeper_model::site::{Register, Table};

/// A memory without physics. All of its state is in the image.
#[derive(Clone, Copy, Debug, Default)]
pub struct Bank;

impl Model for Bank {
    fn image(&self) -> Image {
        Image::full()
    }

    fn apply_write(&mut self, _image: &Image) -> Result<(), Exception> {
        Ok(())
    }

    fn step(&mut self, _dt: f64) {}

    fn publish(&self, image: &mut Image) {
        for (written, mirror) in [
            (Table::Coil, Table::Discrete),
            (Table::Holding, Table::Input),
        ] {
            for (address, data) in image.content(written) {
                image.set(
                    Register {
                        table: mirror,
                        address,
                    },
                    &data,
                );
            }
        }
    }
}
