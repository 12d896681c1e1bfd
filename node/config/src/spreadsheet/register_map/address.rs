//! Parses register addresses in the notations that manuals use. An ambiguous address is an error,
//! because the value of a neighbouring register would look plausible.

use crate::site::read::source::{bits, parse_location};
use crate::values::InvalidValue;
use labkeeper_model::site::{Register, RegisterSource, Table};

/// The user's options for interpreting a manual's addresses.
#[derive(Clone, Copy, Debug, Default)]
pub struct Numbering {
    /// The number of the first register in each table, 0 or 1. Required for plain numbers. Prefixed
    /// numbers such as 40001 default to 1.
    pub base: Option<u8>,
    /// The table for rows that name none. If it is set, all numbers are treated as plain,
    /// including 40001.
    pub table: Option<Table>,
}

/// Parses `40001`, `400001`, `4x0001`, `17`, `0x11`, `11h`, `40001-40002`, `40013.3` or the site
/// file's notation. `table` is the Modbus table that the row specifies, if any.
pub(super) fn read(
    cell: &str,
    table: Option<Table>,
    numbering: Numbering,
) -> Result<RegisterSource, InvalidValue> {
    let text = cell
        .to_ascii_lowercase()
        .replace("..", "-")
        .replace(['–', '~'], "-");
    if text.contains(':') {
        return parse_location(&text);
    }

    let invalid =
        |message: &str, remedy: &str| InvalidValue::new(format!("{cell:?} {message}"), remedy);
    let (number, bits) = match text.split_once('.') {
        Some((_, rest)) if rest.len() == 3 && !rest.contains('-') => {
            return Err(invalid(
                "has a point that may separate thousands or a bit",
                "write 40001, or 40001.3",
            ));
        }
        Some((number, bit_range)) => (number, Some(bits(bit_range)?)),
        None => (text.split('-').next().unwrap_or_default().trim(), None),
    };

    let prefixed = parse_modicon(number).filter(|(prefix_table, _)| {
        numbering.table.is_none() && table.is_none_or(|table| table == *prefix_table)
    });
    let (table, number, base) = match prefixed {
        Some((table, number)) => (table, number, numbering.base.unwrap_or(1)),
        None => {
            let number = parse_plain(number).ok_or_else(|| {
                invalid(
                    "is not an unambiguous address",
                    "write it like 40001, 17, 0x0011 or holding:16",
                )
            })?;
            let no_table = || {
                invalid(
                    "does not specify a register table",
                    "add --table holding, or a column \"table\"; the first coil is 00001",
                )
            };
            let no_base = || {
                invalid(
                    "may count from 0 or from 1",
                    "add --base 0 if the manual lists protocol addresses, otherwise --base 1",
                )
            };
            (
                table.or(numbering.table).ok_or_else(no_table)?,
                number,
                numbering.base.ok_or_else(no_base)?,
            )
        }
    };

    let address = number
        .checked_sub(base.into())
        .ok_or_else(|| invalid("is before the first register", "use --base 0"))?;
    let address = address
        .try_into()
        .map_err(|_| invalid("is beyond the last register", "correct it"))?;

    Ok(RegisterSource {
        bits,
        ..RegisterSource::at(Register { table, address })
    })
}

/// Parses a number in Modicon notation, where the first digit selects the table.
pub(crate) fn parse_modicon(text: &str) -> Option<(Table, u32)> {
    let (first, rest) = text.split_at_checked(1)?;
    let table = match first {
        "0" => Table::Coil,
        "1" => Table::Discrete,
        "3" => Table::Input,
        "4" => Table::Holding,
        _ => return None,
    };

    // `0x` starts a hexadecimal number far more often than a coil address.
    let digits = rest
        .strip_prefix('x')
        .filter(|_| table != Table::Coil)
        .or(matches!(rest.len(), 4 | 5).then_some(rest))?;
    Some((table, digits.parse().ok()?))
}

/// Parses a decimal number, or one that is marked as hexadecimal. Rejects `0010`, because manuals
/// pad both kinds with zeros.
fn parse_plain(text: &str) -> Option<u32> {
    match text.strip_prefix("0x").or(text.strip_suffix('h')) {
        Some(digits) => u32::from_str_radix(digits, 16).ok(),
        None => text
            .parse()
            .ok()
            .filter(|number| *number < 10 || !text.starts_with('0')),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn parse_to_string(cell: &str, base: Option<u8>, table: Option<Table>) -> String {
        read(cell, None, Numbering { base, table })
            .map_or_else(|invalid| invalid.message, |location| location.to_string())
    }

    #[test]
    fn first_digit_selects_the_table_unless_one_is_specified() {
        let cells = [
            "40001",
            "30001",
            "10003",
            "00001",
            "465536",
            "4x0011",
            "30007 - 30008",
            "40013.3",
            "40013.15..8",
            "Holding:5",
        ];
        let locations = "holding:0 input:0 discrete:2 coil:0 holding:65535 holding:10 input:6 holding:12.3 holding:12.8-15 holding:5";
        assert_eq!(
            cells
                .map(|cell| parse_to_string(cell, None, None))
                .join(" "),
            locations
        );
        let plain = ["40001", "0x11", "0011H"]
            .map(|cell| parse_to_string(cell, Some(1), Some(Table::Input)));
        assert_eq!(plain, ["input:40000", "input:16", "input:16"]);
    }

    #[test]
    fn ambiguous_address_is_rejected() {
        let holding = Some(Table::Holding);
        assert_eq!(
            parse_to_string("17", None, holding),
            "\"17\" may count from 0 or from 1"
        );
        assert_eq!(
            parse_to_string("17", Some(1), None),
            "\"17\" does not specify a register table"
        );
        assert_eq!(
            parse_to_string("0010", Some(0), holding),
            "\"0010\" is not an unambiguous address"
        );
        assert_eq!(
            parse_to_string("40.001", Some(0), holding),
            "\"40.001\" has a point that may separate thousands or a bit"
        );
        assert_eq!(
            parse_to_string("40000", None, None),
            "\"40000\" is before the first register"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn all_address_notations_parse_to_the_same_register(address: u16, base in 0..2_u8) {
            let number = u32::from(address) + u32::from(base);
            let table = Some(Table::Holding);
            for (cell, table) in [(format!("4{number:05}"), None), (format!("{number}"), table), (format!("{number:#06X}"), table)] {
                prop_assert_eq!(parse_to_string(&cell, Some(base), table), format!("holding:{address}"));
            }
        }

        #[test]
        fn any_accepted_address_is_valid_in_a_site_file(cell in "[0-4xhé.–: -]{0,9}") {
            if let Ok(read) = read(&cell, None, Numbering::default()) {
                prop_assert_eq!(parse_location(&read.to_string()), Ok(read));
            }
        }
    }
}
