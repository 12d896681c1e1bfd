//! Parses the addresses of Modbus registers, in `site.toml` and in CSV files.

use crate::spreadsheet::register_map::address::parse_modicon;
use crate::values::InvalidValue;
use labkeeper_model::site::{Bits, Register, RegisterSource, ValueType};

pub(super) fn whole_register(text: &str) -> Result<Register, InvalidValue> {
    Register::parse(text).ok_or_else(|| {
        let remedy = match from_modicon(text) {
            Some(register) => format!("write \"{register}\", which most manuals call {text}"),
            None => "write coil, discrete, input or holding with a zero-based address, like \"holding:10\"".to_owned(),
        };
        InvalidValue::new(format!("{text:?} is not a register"), remedy)
    })
}

/// Returns the register that a number such as 40001 usually means.
fn from_modicon(text: &str) -> Option<Register> {
    let (table, number) = parse_modicon(text)?;
    Some(Register {
        table,
        address: number.checked_sub(1)?.try_into().ok()?,
    })
}

/// Parses a register address with optional bits: `holding:12`, `holding:12.3`, `input:31.8-15`.
pub(crate) fn parse_location(text: &str) -> Result<RegisterSource, InvalidValue> {
    let Some((register, bit_range)) = text.split_once('.') else {
        return whole_register(text).map(RegisterSource::at);
    };
    Ok(RegisterSource {
        bits: Some(bits(bit_range)?),
        ..RegisterSource::at(whole_register(register)?)
    })
}

/// Parses a bit such as `3` or a range such as `8-15`. The range may be in either order, because
/// manuals use both.
pub(crate) fn bits(text: &str) -> Result<Bits, InvalidValue> {
    let bit = |digits: &str| digits.trim().parse::<u8>().ok().filter(|bit| *bit < 64);
    let (a, b) = text.split_once('-').unwrap_or((text, text));
    let invalid = || {
        InvalidValue::new(
            format!("{text:?} is not a bit or a bit range"),
            "write a bit like \"holding:12.3\", or a range like \"holding:12.8-15\"",
        )
    };

    let (a, b) = bit(a).zip(bit(b)).ok_or_else(invalid)?;
    Ok(Bits {
        first: a.min(b),
        count: a.abs_diff(b) + 1,
        of: ValueType::U16,
    })
}

/// Adds the device's base to a register address.
pub(crate) fn add_base(register: Register, base: u16) -> Result<Register, InvalidValue> {
    let out_of_range = || {
        InvalidValue::new(
            format!("{register} plus the base {base} exceeds 65535"),
            "correct the address or the device's base",
        )
    };
    Ok(Register {
        address: register
            .address
            .checked_add(base)
            .ok_or_else(out_of_range)?,
        ..register
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn parsed_location_round_trips_through_display(text in "(holding|coil|é):(0x)?[0-9a+]{0,5}(\\.[0-9]{0,3}(-[0-9]{0,2})?)?") {
            if let Ok(read) = parse_location(&text) {
                prop_assert_eq!(parse_location(&read.to_string()), Ok(read));
            }
        }
    }
}
