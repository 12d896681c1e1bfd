//! Translates the names, types, tables, access modes, units, scale factors and labels used in
//! manuals into the terms of a site file.

use crate::site::read::format::code;
use crate::spreadsheet::cell::{DecimalSeparator, UNICODE_MINUS, flag, number};
use crate::values::InvalidValue;
use labkeeper_model::Name;
use labkeeper_model::foreign_name::name_from_text;
use labkeeper_model::name::NAME_LEN_MAX;
use labkeeper_model::site::{Table, ValueType};
use toml_edit::InlineTable;

/// Keeps only letters and digits, in lower case. `Read / Write` becomes `readwrite`.
pub(super) fn normalize(cell: &str) -> String {
    cell.to_lowercase()
        .chars()
        .filter(|c| c.is_alphanumeric())
        .collect()
}

/// Derives a tag name. `Outlet temp. (T1)` becomes `outlet_temp_t1`.
pub(super) fn name(cell: &str) -> Result<Name, InvalidValue> {
    let mut name = name_from_text(cell, "_");
    name.truncate(NAME_LEN_MAX);
    Name::new(&name).map_err(|_| {
        InvalidValue::new(
            format!("{cell:?} cannot be converted to a tag name"),
            "use Latin letters",
        )
    })
}

/// Parses a type name from C, IEC 61131-3 or plain English.
pub(super) fn value_type(cell: &str) -> Result<ValueType, InvalidValue> {
    let normalized = normalize(cell);
    let length = ["string", "ascii", "char"]
        .iter()
        .find_map(|text| normalized.strip_prefix(text));
    let known = match normalized.as_str() {
        "bit" | "boolean" => Some(ValueType::Bool),
        "int16" | "sint16" | "s16" | "int" | "short" | "signed16" | "16bitsigned"
        | "signed16bit" => Some(ValueType::I16),
        "uint16" | "uint" | "ushort" | "word" | "unsigned16" | "16bitunsigned"
        | "unsigned16bit" | "enum16" => Some(ValueType::U16),
        "int32" | "sint32" | "s32" | "dint" | "long" | "signed32" | "32bitsigned"
        | "signed32bit" => Some(ValueType::I32),
        "uint32" | "udint" | "ulong" | "dword" | "unsigned32" | "32bitunsigned"
        | "unsigned32bit" => Some(ValueType::U32),
        "int64" | "s64" | "lint" => Some(ValueType::I64),
        "uint64" | "ulint" => Some(ValueType::U64),
        "float" | "float32" | "real" | "single" | "32bitfloat" => Some(ValueType::F32),
        "double" | "float64" | "lreal" | "64bitfloat" => Some(ValueType::F64),
        other => {
            ValueType::parse(other).or_else(|| ValueType::parse(&format!("string({})", length?)))
        }
    };

    known.ok_or_else(|| {
        InvalidValue::new(
            format!("{cell:?} is not a known type"),
            "write one like UINT16, INT32, FLOAT, BOOL, or STRING(16) in bytes",
        )
    })
}

/// Parses a table name. A bare 3 or 4 is ambiguous and is rejected: function 3 reads the 4x table,
/// and function 4 reads the 3x table.
pub(super) fn table(cell: &str) -> Result<Table, InvalidValue> {
    match normalize(cell)
        .trim_end_matches('s')
        .trim_end_matches("register")
    {
        "coil" | "0x" | "fc1" | "fc01" => Ok(Table::Coil),
        "discrete" | "discreteinput" | "di" | "1x" | "fc2" | "fc02" => Ok(Table::Discrete),
        "input" | "ir" | "3x" | "fc4" | "fc04" => Ok(Table::Input),
        "holding" | "hr" | "4x" | "fc3" | "fc03" => Ok(Table::Holding),
        _ => Err(InvalidValue::new(
            format!("{cell:?} is not a register table"),
            "write coil, discrete, input or holding",
        )),
    }
}

/// Converts an access mode to its cell in a tags file. The cell is empty for a read-only tag.
pub(super) fn access(cell: &str) -> Result<&'static str, InvalidValue> {
    match normalize(cell).as_str() {
        "r" | "ro" | "read" | "readonly" => Ok(""),
        "rw" | "readwrite" => Ok("rw"),
        "w" | "wo" | "write" | "writeonly" => Ok("w"),
        _ => Err(InvalidValue::new(
            format!("{cell:?} is not an access mode"),
            "write R, R/W or W",
        )),
    }
}

/// Like [`access`], for a column that says whether a register is writable.
pub(super) fn writable(cell: &str) -> Result<&'static str, InvalidValue> {
    match normalize(cell).as_str() {
        "yes" | "y" => Ok("rw"),
        "no" | "n" => Ok(""),
        _ => flag(cell)
            .map(|is_writable| if is_writable { "rw" } else { "" })
            .or_else(|_| access(cell))
            .map_err(|_| {
                InvalidValue::new(format!("{cell:?} is neither yes nor no"), "write yes or no")
            }),
    }
}

/// Converts a unit to the spelling that expressions use. Rejects a unit that contains a factor,
/// because every reading would be off by that factor.
pub(super) fn unit(cell: &str) -> Result<String, InvalidValue> {
    let is_reciprocal = cell
        .strip_prefix("1/")
        .is_some_and(|rest| rest.starts_with(char::is_alphabetic));
    if cell
        .trim_start_matches(['x', '×', ' '])
        .starts_with(|c: char| c.is_ascii_digit())
        && !is_reciprocal
        && cell != "1"
    {
        return Err(InvalidValue::new(
            format!("{cell:?} contains a factor"),
            "move the factor to a column \"scale\", and keep only the unit here",
        ));
    }

    Ok(cell
        .replace("°C", "degC")
        .replace('℃', "degC")
        .replace("°F", "degF"))
}

/// Converts notations such as `x0.1` and `1/10` to a plain number. Other text is passed on to the
/// number parser.
pub(super) fn scale(cell: &str) -> String {
    let divisor = cell
        .strip_prefix("1/")
        .or(cell.strip_prefix(['/', '÷']))
        .and_then(|divisor| divisor.trim().parse::<u32>().ok());
    divisor.map_or_else(
        || {
            cell.trim_start_matches(['x', 'X', '×', '*', ' '])
                .to_owned()
        },
        |divisor| (1.0 / f64::from(divisor)).to_string(),
    )
}

/// Converts a divisor to the scale that has the same effect. `1,000` and `1.000` are rejected,
/// because they may be one or a thousand.
pub(super) fn divisor(cell: &str) -> Result<String, InvalidValue> {
    let decimals = if cell.contains(',') {
        DecimalSeparator::detect(std::iter::once(cell))
    } else {
        DecimalSeparator::Comma
    };

    let scale = number(cell, decimals)
        .ok()
        .map(f64::recip)
        .filter(|scale| scale.is_finite());
    let scale = scale.ok_or_else(|| {
        InvalidValue::new(
            format!("{cell:?} is zero, ambiguous or not a number"),
            "write it like 1000 or 0.1",
        )
    })?;

    // A number with an exponent cannot be mistaken for one with a thousands separator.
    Ok(if scale == 1.0 {
        "1".to_owned()
    } else {
        format!("{scale:e}")
    })
}

/// Converts labels such as `0 = off, 1 = on` to a TOML table. Also accepts colons, semicolons and
/// one label per line.
pub(super) fn labels(cell: &str) -> Result<String, InvalidValue> {
    let mut labels = InlineTable::new();
    for part in cell
        .split([',', ';', '\n'])
        .map(str::trim)
        .filter(|part| !part.is_empty())
    {
        let pair = part.split_once(['=', ':']).and_then(|(number, label)| {
            Some((
                code(&number.trim().replace(UNICODE_MINUS, "-"))?,
                label.trim(),
            ))
        });
        if pair.is_none_or(|(code, label)| labels.insert(code.to_string(), label.into()).is_some())
        {
            return Err(InvalidValue::new(
                format!("{part:?} is not a unique code with a label"),
                "write them like 0 = off, 1 = on",
            ));
        }
    }

    Ok(labels.to_string())
}
