//! The configuration of an array tag, such as a spectrum, a trace or an image.
//!
//! The samples of an array tag are strings that summarize the array. The array itself stays in the
//! owner's memory, so [`crate::Value`] has no variant for it.

use super::keys::kinds::*;
use super::{DriverKind, ValueType, WordOrder};
use crate::Name;

/// The type of an array's elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElementType {
    U8,
    I8,
    U16,
    I16,
    U32,
    I32,
    U64,
    I64,
    F32,
    F64,
}

impl ElementType {
    pub const ALL: [Self; 10] = [
        Self::U8,
        Self::I8,
        Self::U16,
        Self::I16,
        Self::U32,
        Self::I32,
        Self::U64,
        Self::I64,
        Self::F32,
        Self::F64,
    ];

    /// Returns the name that site files and the API use.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::U8 => "u8",
            Self::I8 => "i8",
            Self::U16 => "u16",
            Self::I16 => "i16",
            Self::U32 => "u32",
            Self::I32 => "i32",
            Self::U64 => "u64",
            Self::I64 => "i64",
            Self::F32 => "f32",
            Self::F64 => "f64",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|element| element.as_str() == text)
    }

    /// Returns the size of one element in bytes.
    pub const fn size(self) -> usize {
        match self {
            Self::U8 | Self::I8 => 1,
            Self::U16 | Self::I16 => 2,
            Self::U32 | Self::I32 | Self::F32 => 4,
            Self::U64 | Self::I64 | Self::F64 => 8,
        }
    }
}

keys! {
    /// Marks a tag as an array.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ArraySpec in pub(super) ARRAY {
        /// The array tag of the same device that holds the x values.
        pub x: Option<Name> => "x": name().suits(&[TagKind::Array]).python("str"),
        /// For a line instrument, the byte order of its binary block: `big` or `little`. Without
        /// it, the response is a comma-separated list.
        pub block: Option<WordOrder> => "block": keyword(WordOrder::KEYWORDS).valid_for(DriverKind::is_line)
            .suits(&[TagKind::Array]),
        /// `None` lets a Python driver choose the type with each reading.
        pub element: Option<ElementType>,
    }
}

impl ArraySpec {
    /// The type of an array tag's samples. It fits the summary of an array with four dimensions of
    /// ten digits each.
    pub const SUMMARY_TYPE: ValueType = ValueType::Text(64);

    /// Returns the tag's `type` in a site file: `array`, or `array(u16)`.
    pub fn type_name(&self) -> String {
        self.element.map_or_else(
            || "array".to_owned(),
            |element| format!("array({})", element.as_str()),
        )
    }

    /// Parses the result of [`Self::type_name`].
    pub fn parse_type(text: &str) -> Option<Self> {
        let element = match text.strip_prefix("array")? {
            "" => None,
            rest => Some(ElementType::parse(
                rest.strip_prefix('(')?.strip_suffix(')')?,
            )?),
        };
        Some(Self {
            element,
            ..Self::default()
        })
    }
}
