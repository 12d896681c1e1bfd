//! Parses one value of `site.toml` in its declared format. Each error includes a remedy.

use super::{display, source};
use crate::values::{self, InvalidValue};
use labkeeper_model::site::keys::{Case, Format, Keys, Setting};
use labkeeper_model::site::{
    ArraySpec, DriverKind, Fencing, Hours, Network, PythonLink, RegisterSource, SafeRamp, ValueType,
};
use labkeeper_model::{TagPath, Value};
use std::collections::BTreeSet;
use toml::de::{DeTable, DeValue};

pub(super) const FENCE_REMEDY: &str = "write \"lease_only\", \"single_connection\", \"device_lock\", { register = \"holding:100\" } or { gate = \"host:port\" }";

type Parsed = Result<Setting, InvalidValue>;

/// Parses a value. Tables with declared keys are read by [`super::table`], so that each of their
/// keys gets its own error.
pub(super) fn parse(format: &Format, value: &DeValue<'_>, case: &Case) -> Parsed {
    let list =
        |item: &Format| values::list(|value| parse(item, value, case))(value).map(Setting::List);
    let flag = value.as_bool().map(Setting::Flag);
    match format {
        Format::Flag => values::flag(value).map(Setting::Flag),
        Format::Integer(range) => values::integer_in(range.clone())(value).map(Setting::Integer),
        Format::Number => values::number(value).map(Setting::Number),
        Format::Text => values::text(value).map(Setting::Text),
        Format::Name => values::name(value).map(Setting::word),
        Format::TagPath => tag_path(value),
        Format::Duration => values::duration(value).map(Setting::Duration),
        Format::Secret => values::secret(value).map(Setting::Secret),
        Format::Value => any_value(value).map(Setting::Value),
        Format::Keyword(keywords) => keyword(value, "value", keywords),
        Format::List(item) => list(item),
        Format::Or(first, second) => {
            parse(if value.is_table() { second } else { first }, value, case)
        }
        Format::Table(_) | Format::Group(_) | Format::Named(_) => {
            Err(InvalidValue::wrong_type("a table", value))
        }

        Format::Address => address(value),
        Format::Driver => keyword(value, "driver", &DriverKind::ALL.map(DriverKind::as_str)),
        Format::Disabled(_) | Format::Poll if value.as_bool() == Some(false) => {
            Ok(Setting::Flag(false))
        }
        Format::Disabled(keys) => Err(InvalidValue::wrong_type("a table", value)
            .with_remedy(format!("write {}, or false", example(keys)))),
        Format::Poll => parse(&Format::Duration, value, case),
        Format::Failback if value.as_str() == Some("off") => Ok(Setting::word("off")),
        Format::Failback => parse(&Format::Duration, value, case)
            .map_err(|error| error.with_remedy("write it like \"30s\", or \"off\"")),
        Format::SafeRamp if value.as_str().is_some() => {
            keyword(value, "value", &[SafeRamp::IMMEDIATE])
                .map_err(|error| error.with_remedy("write a number like 0.5, or \"immediate\""))
        }
        Format::SafeRamp => parse(&Format::Number, value, case)
            .map_err(|error| error.with_remedy("write it like 0.5, or \"immediate\"")),
        Format::Select | Format::NoValueCodes | Format::Writes if let Some(flag) = flag => Ok(flag),
        Format::Select => parse(&Format::Duration, value, case)
            .map_err(|error| error.with_remedy("write it like \"30s\", or true")),
        Format::NoValueCodes => values::list(code_or_word)(value)
            .map(Setting::List)
            .map_err(|error| error.with_remedy("write it like [0x7FFF], or true")),
        Format::Writes => parse(&Format::Secret, value, case),
        Format::FenceKeyword => fence_keyword(value),
        Format::FormerName(keys) => value
            .as_table()
            .map_or_else(|| tag_path(value), |table| former_name(table, keys)),
        Format::Headers => entries(value, header),
        Format::Texts => entries(value, |_, value| parse(&Format::Text, value, case)),
        Format::PythonSettings => entries(value, |_, value| parse(&Format::Value, value, case)),
        Format::Hours => word(
            value,
            Hours::parse,
            "a time range",
            "write it like \"18:00-08:00\" or \"Mon-Fri 18:00-08:00; Sat-Sun\"",
        ),
        Format::Ipv4Address => crate::listen::ipv4_address(value).map(Setting::word),
        Format::Labels => labels(value),
        Format::BoolLabels => display::bool_labels(value),
        Format::Link => {
            let remedy = "write \"tcp://HOST:PORT\", \"visa://ADDRESS\", \"serial://PORT\", \"host://HOST:PORT\", \"own\" if the class \
                          opens it, or \"none\" for a program";
            word(value, link, "a valid link", remedy)
        }
        Format::Network => {
            let remedy = "write one host like \"10.2.0.7\", or a network with its first address like \"10.2.0.0/24\"";
            word(value, Network::parse, "an IPv4 address or network", remedy)
        }
        Format::Quirks if let Some(one) = value.as_str() => {
            Ok(Setting::List(vec![Setting::word(one)]))
        }
        Format::Quirks => list(&Format::Text),
        Format::Register => register(
            source::whole_register(&values::text(value)?).map(RegisterSource::at)?,
            0,
        ),
        Format::RegisterWithBase => register(
            source::whole_register(&values::text(value)?).map(RegisterSource::at)?,
            case.base,
        ),
        Format::RegisterWithBits => {
            register(source::parse_location(&values::text(value)?)?, case.base)
        }
        Format::TagType
            if let Some(text) = value.as_str().filter(|text| text.starts_with("array")) =>
        {
            array_type(text)
        }
        Format::TagType | Format::ValueType => value_type(value),
        Format::TimeZone => display::timezone(value).map(Setting::Text),
        Format::Values => match value.as_array() {
            None => parse(&Format::Value, value, case),
            Some(items) if items.is_empty() => {
                Err(InvalidValue::new("is empty", "give at least one value"))
            }
            Some(_) => list(&Format::Value),
        },
    }
}

/// Parses a string that `parse` must accept. `expected` names its syntax, with an article.
fn word<T>(
    value: &DeValue<'_>,
    parse: fn(&str) -> Option<T>,
    expected: &str,
    remedy: &str,
) -> Parsed {
    let text = values::text(value)?;
    parse(&text).ok_or_else(|| InvalidValue::new(format!("{text:?} is not {expected}"), remedy))?;
    Ok(Setting::Word(text))
}

fn keyword(value: &DeValue<'_>, noun: &str, keywords: &[&str]) -> Parsed {
    let text = values::text(value)?;
    if keywords.contains(&text.as_str()) {
        return Ok(Setting::Word(text));
    }

    let known: Vec<String> = keywords
        .iter()
        .map(|keyword| format!("{keyword:?}"))
        .collect();
    Err(InvalidValue::new(
        format!("unknown {noun} {text:?}"),
        format!("choose one of {}", known.join(", ")),
    ))
}

/// Parses a table whose keys the user chooses.
fn entries(value: &DeValue<'_>, item: impl Fn(&str, &DeValue<'_>) -> Parsed) -> Parsed {
    let table = value
        .as_table()
        .ok_or_else(|| InvalidValue::wrong_type("a table", value))?;
    let entries = table.iter().map(|(key, value)| {
        Ok((
            key.get_ref().to_string(),
            item(key.get_ref(), value.get_ref())?,
        ))
    });
    entries.collect::<Result<_, _>>().map(Setting::Map)
}

/// Returns an inline table with the examples of the required keys.
fn example(keys: &Keys) -> String {
    let pairs: Vec<String> = keys
        .list
        .iter()
        .filter_map(|key| Some(format!("{} = {}", key.name, key.example?)))
        .collect();
    format!("{{ {} }}", pairs.join(", "))
}

/// Parses a tag value of any scalar type. Whether the tag accepts it is checked later, with the
/// whole site.
fn any_value(value: &DeValue<'_>) -> Result<Value, InvalidValue> {
    match value {
        DeValue::Boolean(flag) => Ok(Value::Bool(*flag)),
        DeValue::Integer(_) => values::integer_in(i64::MIN..=i64::MAX)(value).map(Value::I64),
        DeValue::Float(_) => values::number(value).map(Value::F64),
        DeValue::String(text) => Ok(Value::Text(text.clone().into_owned())),
        other => Err(InvalidValue::wrong_type(
            "a number, a string, true or false",
            other,
        )),
    }
}

fn code_or_word(value: &DeValue<'_>) -> Parsed {
    match value.as_str() {
        Some(word) => Ok(Setting::Text(word.to_owned())),
        None => values::number(value).map(Setting::Number),
    }
}

fn tag_path(value: &DeValue<'_>) -> Parsed {
    let text = values::text(value)?;
    let invalid = |reason| {
        InvalidValue::new(
            format!("{text:?}: {reason}"),
            "write it like \"cryo/chiller-1/flow\"",
        )
    };
    TagPath::parse(&text).map(Setting::word).map_err(invalid)
}

/// Rejects a serial port with a specific remedy. The `host:port` form is checked later, with the
/// whole site.
fn address(value: &DeValue<'_>) -> Parsed {
    let text = values::text(value)?;
    if (text.starts_with("/dev/") || text.starts_with("COM")) && !values::is_host_port(&text) {
        let remedy = "run `labkeeper gate --serial` on the host with the port, and use the gate's host:port as address and as fence.gate";
        return Err(InvalidValue::new(
            format!("{text:?} is a serial port, and nodes do not open serial ports"),
            remedy,
        ));
    }

    Ok(Setting::Text(text))
}

fn link(text: &str) -> Option<PythonLink> {
    let (link, address, _) = PythonLink::split(text)?;
    let is_valid = match link {
        PythonLink::Tcp | PythonLink::Host => values::is_host_port(address),
        PythonLink::Visa | PythonLink::Serial => !address.is_empty(),
        PythonLink::Own | PythonLink::None => address.is_empty(),
    };
    is_valid.then_some(link)
}

fn fence_keyword(value: &DeValue<'_>) -> Parsed {
    let keyword = value.as_str().ok_or_else(|| {
        InvalidValue::wrong_type("a string or a table", value).with_remedy(FENCE_REMEDY)
    })?;
    Fencing::parse(keyword)
        .map(Setting::word)
        .ok_or_else(|| InvalidValue::new(format!("unknown fence {keyword:?}"), FENCE_REMEDY))
}

fn former_name(table: &DeTable<'_>, keys: &Keys) -> Parsed {
    if !table.contains_key("tag")
        || table
            .keys()
            .any(|name| keys.list.iter().all(|key| key.name != name.get_ref()))
    {
        let remedy = "write it like { tag = \"cryo/old/name\", factor = 0.001 }";
        return Err(InvalidValue::new(
            "has a table that is not a valid former name",
            remedy,
        ));
    }

    let settings = keys.list.iter().map(|key| match table.get(key.name) {
        Some(value) => parse(&key.format, value.get_ref(), &Case::default()),
        None => Ok(Setting::Absent),
    });
    settings.collect::<Result<_, _>>().map(Setting::Table)
}

fn header(name: &str, value: &DeValue<'_>) -> Parsed {
    let parsed = parse(
        if value.is_table() {
            &Format::Secret
        } else {
            &Format::Text
        },
        value,
        &Case::default(),
    );
    parsed.map_err(|invalid| {
        InvalidValue::new(format!("{name:?} {}", invalid.message), invalid.remedy)
    })
}

/// Parses `{ 0 = "off", 0x10 = "fault" }`.
fn labels(value: &DeValue<'_>) -> Parsed {
    const REMEDY: &str = "write it like { 0 = \"off\", 1 = \"on\" }";
    let table = value
        .as_table()
        .ok_or_else(|| InvalidValue::wrong_type("a table", value).with_remedy(REMEDY))?;

    let mut labels = vec![];
    let mut codes = BTreeSet::new();
    for (key, label) in table {
        let code = code(key.get_ref()).ok_or_else(|| {
            InvalidValue::new(format!("{:?} is not an integer", key.get_ref()), REMEDY)
        })?;
        labels.push((
            code.to_string(),
            Setting::Text(values::text(label.get_ref())?),
        ));
        if !codes.insert(code) {
            return Err(InvalidValue::new(
                format!("{code} appears twice"),
                "keep one of them",
            ));
        }
    }

    Ok(Setting::Map(labels))
}

/// Parses a decimal or hexadecimal integer.
pub(crate) fn code(text: &str) -> Option<i64> {
    text.strip_prefix("0x")
        .map_or_else(|| text.parse(), |digits| i64::from_str_radix(digits, 16))
        .ok()
}

fn register(location: RegisterSource, base: u16) -> Parsed {
    Ok(Setting::Register(RegisterSource {
        first: source::add_base(location.first, base)?,
        ..location
    }))
}

fn array_type(text: &str) -> Parsed {
    let remedy =
        "write it like \"array(f32)\", with u8, i8, u16, i16, u32, i32, u64, i64, f32 or f64";
    ArraySpec::parse_type(text)
        .map(|_| Setting::word(text))
        .ok_or_else(|| InvalidValue::new(format!("unknown type {text:?}"), remedy))
}

fn value_type(value: &DeValue<'_>) -> Parsed {
    let text = values::text(value)?;
    ValueType::parse(&text).map(Setting::word).ok_or_else(|| {
        let known = format!(
            "bool, i16, u16, i32, u32, i64, u64, f32, f64, bcd16, bcd32 or string(1) to string({})",
            ValueType::TEXT_LEN_MAX
        );
        InvalidValue::new(
            format!("unknown type {text:?}"),
            format!("choose one of {known}"),
        )
    })
}
