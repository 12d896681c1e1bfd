//! The configuration of Modbus devices: how values are laid out in registers, and how a device
//! deviates from the standard.

use super::check::modbus::PAUSE_MAX;
use super::keys::kinds::*;
use super::{Register, Table, ValueType, WordOrder};
use std::fmt;
use std::time::Duration;

/// The location and layout of a tag in a Modbus device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegisterSource {
    /// The first register or coil.
    pub first: Register,
    /// The order of the registers in a multi-register number.
    pub word_order: WordOrder,
    /// The order of the bytes in each register. Also applies to strings.
    pub byte_order: WordOrder,
    /// The bit field that holds the tag. `None` means the whole number.
    pub bits: Option<Bits>,
    /// A register with a signed decimal exponent: value = raw x 10^exponent + offset. It must be in
    /// the same table and close enough to be read in the same request. Such a tag is read-only.
    pub exponent: Option<Register>,
    /// Whether bits are written by reading the register and writing it back, instead of with
    /// function 22.
    pub read_modify_write: bool,
    /// Whether the spaces before and after a string are dropped when it is read.
    pub trim: bool,
    /// Whether a string is encoded in Latin-1 instead of UTF-8.
    pub is_latin1: bool,
}

impl RegisterSource {
    /// Returns a source of whole registers or coils that starts at `first`, in the standard's
    /// big-endian order.
    pub const fn at(first: Register) -> Self {
        Self {
            first,
            word_order: WordOrder::Big,
            byte_order: WordOrder::Big,
            bits: None,
            exponent: None,
            read_modify_write: false,
            trim: false,
            is_latin1: false,
        }
    }

    /// Returns the type that the registers hold: the tag's type, or the type of the number that
    /// contains its bit field.
    pub fn stored_type(&self, value_type: ValueType) -> ValueType {
        self.bits.map_or(value_type, |bits| bits.of)
    }
}

impl fmt::Display for RegisterSource {
    /// Formats as `holding:12`, `holding:12.3` or `input:31.8-15`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.first.fmt(f)?;
        match self.bits {
            None => Ok(()),
            Some(Bits {
                first, count: 1, ..
            }) => write!(f, ".{first}"),
            Some(Bits { first, count, .. }) => write!(
                f,
                ".{first}-{}",
                first.saturating_add(count).saturating_sub(1)
            ),
        }
    }
}

/// A bit field within a number: one bit for a `bool`, or several that form an unsigned integer.
/// Only the bits of a `u16` can be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bits {
    /// The lowest bit, where 0 is the least significant.
    pub first: u8,
    pub count: u8,
    /// The type of the containing number. For a float, the bits are those of its integer value, not
    /// of its IEEE 754 encoding.
    pub of: ValueType,
}

impl Bits {
    /// Returns the mask of the field within its number.
    pub fn mask(self) -> u64 {
        self.max_value().checked_shl(self.first.into()).unwrap_or(0)
    }

    /// Returns the largest value that the field can hold.
    pub fn max_value(self) -> u64 {
        1_u64
            .checked_shl(self.count.into())
            .map_or(u64::MAX, |beyond| beyond - 1)
    }
}

/// The Modbus function codes that a device accepts for writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WriteFunctions {
    /// 5 or 6 for a single coil or register, otherwise 15 or 16. If the device rejects one, the
    /// other is tried.
    #[default]
    Auto,
    /// Only 5 and 6.
    Single,
    /// Only 15 and 16.
    Multiple,
}

impl WriteFunctions {
    /// All variants with their keywords in a site file.
    pub const KEYWORDS: &[(Self, &str)] = &[
        (Self::Auto, "auto"),
        (Self::Single, "single"),
        (Self::Multiple, "multiple"),
    ];

    /// Returns the keyword in a site file.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Single => "single",
            Self::Multiple => "multiple",
        }
    }
}

keys! {
    /// A device's deviations from the Modbus standard. If several devices share an address, the
    /// longest of their pauses applies. The default is a device that follows the standard.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct ModbusOptions in MODBUS_OPTIONS {
        /// Accepts responses with a wrong unit id (`unit`) or a wrong transaction number
        /// (`transaction`, not for RTU).
        pub loose_transaction: bool => "loose": custom(
            Format::List(Box::new(Format::Keyword(LOOSE.into()))),
            |it: &ModbusOptions| Setting::of_flags(LOOSE, [it.loose_transaction, it.loose_unit]),
            |it, list| [it.loose_transaction, it.loose_unit] = list.flags(LOOSE),
        ),
        /// The maximum number of registers in one request.
        pub registers_max: u16 = Self::REGISTERS_MAX => "registers_max": integer(1..=ModbusOptions::REGISTERS_MAX),
        /// The maximum number of coils or discrete inputs in one request.
        pub bits_max: u16 = Self::BITS_MAX => "bits_max": integer(1..=ModbusOptions::BITS_MAX),
        /// The number of unconfigured addresses that one request may read between two tags.
        pub gap: u16 => "gap": integer(0..=ModbusOptions::BITS_MAX),
        /// The write functions. `single` uses 5 and 6. `multiple` uses 15 and 16. `auto` uses 5 or
        /// 6 for one address and otherwise 15 or 16, and switches if the device refuses.
        pub write: WriteFunctions = WriteFunctions::Auto => "write": keyword(WriteFunctions::KEYWORDS),
        /// The delay between a response and the next request. Default: 0; 10 ms for RTU
        pub pause: Option<Duration> => "pause": duration().at_most(PAUSE_MAX),
        /// The delay between connecting and the first request.
        pub after_connect: Duration => "after_connect": duration().at_most(PAUSE_MAX),
        /// The pause after a request times out, before the next request is sent to that address.
        /// Default: 1 s if several units share the address. For RTU, twice `timeout`, and at least
        /// 1 s
        pub after_timeout: Option<Duration> => "after_timeout": duration().at_most(PAUSE_MAX),
        /// Whether a response may have a different unit id than its request.
        pub loose_unit: bool,
    }
}

impl ModbusOptions {
    /// Maximum number of registers in one read request, according to the standard.
    pub const REGISTERS_MAX: u16 = 125;
    /// Maximum number of bits in one read request, according to the standard.
    pub const BITS_MAX: u16 = 2000;
}

keys! {
    pub(super) MODBUS_DEVICE: ModbusOptions = ModbusOptions::default();
    /// An offset that is added to the addresses of all tags. A fence register belongs to the unit,
    /// so `base` does not move it. Default: `0`
    "base": custom(Format::Integer(0..=u16::MAX.into()), |_| Setting::Absent, |_, _| {}),
    /// The options for [non-standard devices](../behaviour/modbus.md#non-standard-devices).
    "modbus" => self: table(&MODBUS_OPTIONS).with_header(),
}

const LOOSE: [&str; 2] = ["transaction", "unit"];

keys! {
    pub(super) MODBUS_TAG: RegisterSource = RegisterSource::at(Register { table: Table::Input, address: 0 });
    /// The table (`coil`, `discrete`, `input` or `holding`) and a zero-based address, as in
    /// `"holding:10"` or `"input:0x100"`. `"holding:12.3"` selects a bit, and `"input:31.8-15"`
    /// selects several.
    "register": custom(Format::RegisterWithBits, |it| Setting::Register(*it), RegisterSource::set_location).required("\"holding:10\""),
    /// `big` if the most significant register comes first, otherwise `little`.
    "word_order" => self.word_order: keyword(WordOrder::KEYWORDS),
    /// The order of the bytes in each register. It also applies to strings.
    "byte_order" => self.byte_order: keyword(WordOrder::KEYWORDS),
    /// Selects one bit. Use either this key or a bit in `register`.
    "bit": custom(Format::Integer(0..=63), |_| Setting::Absent, RegisterSource::set_bit)
        .suits(&[TagKind::Switch]),
    /// The type of the number from which the bits are taken. For a float, they are the bits of its
    /// integer value. Only the bits of a `u16` are writable. Default: `"u16"`
    "of": custom(Format::ValueType, RegisterSource::of_setting, RegisterSource::set_of),
    /// Writes bits by reading the register and writing it back, instead of with function 22.
    "read_modify_write" => self.read_modify_write: flag().for_writing(),
    /// Drops the spaces before and after a string when it is read. A string always ends at its
    /// first zero byte.
    "trim" => self.trim: flag().suits(&[TagKind::Text]),
    /// The encoding of a string.
    "encoding" => self.is_latin1: keyword(&[(false, "utf-8"), (true, "latin-1")])
        .suits(&[TagKind::Text]),
    /// Instead of a number: a table that names the register with the scale's exponent, as in
    /// `scale = { exponent = "holding:84" }`.
    "scale" => self.exponent: table(&EXPONENT).when(|case| case.has_exponent)
        .suits(TagKind::QUANTITIES),
}

keys! {
    EXPONENT: Register = Register { table: Table::Input, address: 0 };
    /// The register that holds a signed power of ten, so that value = raw x 10^exponent + offset.
    /// It must be in the tag's table, and fit into the same request. The tag must be read-only.
    "exponent" => self: register().format(Format::RegisterWithBase).required("\"holding:84\""),
}

impl RegisterSource {
    fn set_location(&mut self, setting: Setting) {
        if let Setting::Register(location) = setting {
            self.first = location.first;
            self.bits = location.bits;
        }
    }

    fn set_bit(&mut self, setting: Setting) {
        if let (Setting::Integer(bit), None) = (setting, self.bits) {
            self.bits = u8::try_from(bit).ok().map(|first| Bits {
                first,
                count: 1,
                of: ValueType::U16,
            });
        }
    }

    fn of_setting(&self) -> Setting {
        self.bits
            .filter(|bits| bits.of != ValueType::U16)
            .map_or(Setting::Absent, |bits| Setting::word(bits.of))
    }

    fn set_of(&mut self, setting: Setting) {
        if let (Some(of), Some(bits)) = (
            setting.into_string().as_deref().and_then(ValueType::parse),
            &mut self.bits,
        ) {
            bits.of = of;
        }
    }
}
