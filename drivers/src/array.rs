//! The reading of an array tag, and the summary that is the tag's sample. Does no I/O.

use labkeeper_model::site::ElementType;
use std::fmt;

/// The maximum size of an array. It fits an image of 4,096 x 4,096 pixels of 16 bits.
pub const ARRAY_BYTES_MAX: usize = 32 << 20;
/// The maximum number of dimensions. A stack of colour images has four.
const DIMENSIONS_MAX: usize = 4;

/// An array of numbers. The elements are little-endian and in row-major order.
#[derive(Clone, PartialEq, Eq)]
pub struct Array {
    element: ElementType,
    shape: Vec<u32>,
    data: Vec<u8>,
    checksum: u32,
}

impl Array {
    /// Creates an array. It computes a checksum over all data, so call it on a blocking thread.
    ///
    /// # Errors
    /// Fails if the array exceeds a limit, or if the data does not match the shape.
    pub fn new(element: ElementType, shape: Vec<u32>, data: Vec<u8>) -> Result<Self, String> {
        if !(1..=DIMENSIONS_MAX).contains(&shape.len()) {
            return Err(format!(
                "the array has {} dimensions, but must have 1 to {DIMENSIONS_MAX}",
                shape.len()
            ));
        }
        if data.len() > ARRAY_BYTES_MAX {
            return Err(too_large());
        }
        if shape.iter().fold(element.size(), |bytes, length| {
            bytes.saturating_mul(*length as usize)
        }) != data.len()
        {
            return Err(format!(
                "{} bytes do not match the type {} and the shape {shape:?}",
                data.len(),
                element.as_str()
            ));
        }
        Ok(Self {
            element,
            shape,
            checksum: crc32fast::hash(&data),
            data,
        })
    }

    pub const fn element(&self) -> ElementType {
        self.element
    }

    /// Returns the length of each dimension, outermost first.
    pub fn shape(&self) -> &[u32] {
        &self.shape
    }

    pub fn data(&self) -> &[u8] {
        &self.data
    }

    /// Returns the element type, the shape and the CRC-32 of the data: `u16[480x640] crc 1a2b3c4d`.
    pub fn summary(&self) -> String {
        let shape: Vec<String> = self.shape.iter().map(u32::to_string).collect();
        format!(
            "{}[{}] crc {:08x}",
            self.element.as_str(),
            shape.join("x"),
            self.checksum
        )
    }
}

impl fmt::Debug for Array {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary())
    }
}

/// Returns the message for an array that exceeds [`ARRAY_BYTES_MAX`].
pub(crate) fn too_large() -> String {
    format!(
        "the array is larger than the limit of {} MiB; read fewer points, or use a smaller element type",
        ARRAY_BYTES_MAX >> 20
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_has_the_type_the_shape_and_a_checksum_of_the_data() {
        let summary = |data: &[u8]| {
            Array::new(ElementType::U8, vec![3, 3], data.to_vec())
                .unwrap()
                .summary()
        };
        assert_eq!(summary(b"123456789"), "u8[3x3] crc cbf43926");
        assert_ne!(summary(b"123456780"), summary(b"123456789"));
    }

    #[test]
    fn data_must_match_the_shape_and_the_limits() {
        for (shape, bytes) in [
            (vec![], 2),
            (vec![1; 5], 2),
            (vec![3], 4),
            (vec![u32::MAX; 4], 0),
            (vec![(16 << 20) + 1], (32 << 20) + 2),
        ] {
            assert!(
                Array::new(ElementType::U16, shape.clone(), vec![0; bytes]).is_err(),
                "{shape:?}"
            );
        }
        assert!(Array::new(ElementType::U16, vec![0], vec![]).is_ok());
    }
}
