//! Writes the declared keys of a table.

use super::duration;
use labkeeper_model as model;
use labkeeper_model::site::keys::{Case, Format, Key, Keys, Setting, Written};
use toml_edit::{Array, InlineTable, Item, Table, Value};

/// The tables whose keys are written in another order than they are read. Users keep the output
/// under version control, so the order is stable. A key that is not listed follows the listed ones.
/// `exponent` stands for a `scale` that is a table.
const ORDERS: [(&str, &str); 9] = [
    (
        "SITE",
        "name failback timezone resume_within resume_unattended phone_writes",
    ),
    (
        "DEVICE",
        "segment description driver address attached_to unit_id poll timeout effect fence watchdog heartbeat alive requirements on_lease_loss \
         simulate quirk setpoint_alarm exclusive comm_priority code digest class link settings operates max_age fingerprint user equipment_id security \
         certificate password tls online request partial",
    ),
    (
        "TAG",
        "description register ask write parse pv node method parameter command topic json time publish payload reply example field \
         status index bit monitor expr pushed type x block of word_order byte_order exponent read_modify_write trim encoding access unit \
         scale offset deadband poll max_age title digits decimals display labels valid invalid limits verify done stop takeover safe \
         setpoint_alarm measure_needs_operate dangerous action select two_person ramp record was alarms",
    ),
    (
        "ALARM",
        "name type limit from lolo lo hi hihi per_s over value tolerance settle after expr deadband on_delay off_delay re_alarm \
         response_time priority",
    ),
    ("VERIFY", "readback tolerance relative timeout"),
    (
        "MODBUS_OPTIONS",
        "registers_max bits_max gap write pause after_connect after_timeout loose",
    ),
    (
        "LINE_OPTIONS",
        "ends silence pause enquiry checksum identify errors lock settle start",
    ),
    ("REPLY", "topic"),
    ("SINK", "postgres nats stream subject password"),
];

/// Returns a table with one setting for each key. `defaults` replaces the declared defaults.
pub(super) fn write_keys(
    keys: &Keys,
    settings: &[Setting],
    defaults: Option<&[Setting]>,
    mut case: Case,
) -> Table {
    let mut items = vec![];
    collect(keys, settings, defaults, &mut case, &mut items);

    let order = ORDERS
        .iter()
        .find(|(name, _)| *name == keys.name)
        .map_or("", |(_, order)| order);
    items.sort_by_cached_key(|(name, item)| {
        let name = if *name == "scale" && item.is_inline_table() {
            "exponent"
        } else {
            name
        };
        order
            .split(' ')
            .position(|listed| listed == name)
            .unwrap_or(usize::MAX)
    });

    items.into_iter().collect()
}

fn collect(
    keys: &Keys,
    settings: &[Setting],
    defaults: Option<&[Setting]>,
    case: &mut Case,
    items: &mut Vec<(&'static str, Item)>,
) {
    for (index, (key, setting)) in keys.list.iter().zip(settings).enumerate() {
        if !key.is_known(case) || key.is_refused {
            continue;
        }

        case.note(key, setting);
        let default = defaults.map_or(&key.default, |defaults| &defaults[index]);
        match (&key.format, setting) {
            (Format::Group(inner), Setting::Table(settings)) => {
                collect(inner, settings, default.as_table(), case, items)
            }
            _ if !is_written(key, setting, default) => {}
            (Format::Table(inner), Setting::Table(settings)) if key.has_header => {
                items.push((
                    key.name,
                    Item::Table(write_keys(
                        inner,
                        settings,
                        default.as_table(),
                        case.clone(),
                    )),
                ));
            }
            _ => {
                items.extend(value(key, setting, case).map(|value| (key.name, Item::Value(value))))
            }
        }
    }
}

fn is_written(key: &Key, setting: &Setting, default: &Setting) -> bool {
    match (key.written, setting, default) {
        (Written::Always, ..) => true,
        (Written::UnlessZero, Setting::Number(number), _) => *number != 0.0,
        (_, Setting::Number(number), Setting::Number(default)) => {
            number.to_bits() != default.to_bits()
        }
        (_, Setting::List(items), _) => !items.is_empty(),
        _ => setting != default,
    }
}

/// Converts a setting of a key to TOML. Returns `None` if it is absent.
pub(crate) fn value(key: &Key, setting: &Setting, case: &Case) -> Option<Value> {
    Some(match setting {
        Setting::Absent => return None,
        Setting::Flag(flag) | Setting::Value(model::Value::Bool(flag)) => (*flag).into(),
        Setting::Integer(integer) | Setting::Value(model::Value::I64(integer)) => (*integer).into(),
        // Validation rejects a site configuration with a value above `i64::MAX`.
        Setting::Value(model::Value::U64(integer)) => {
            i64::try_from(*integer).unwrap_or(i64::MAX).into()
        }
        Setting::Number(number) | Setting::Value(model::Value::F64(number)) => (*number).into(),
        Setting::Text(end) if matches!(key.name, "ends" | "send" | "receive") => escaped(end),
        Setting::Text(text) | Setting::Word(text) | Setting::Value(model::Value::Text(text)) => {
            text.into()
        }
        Setting::Duration(time) => duration(*time).into(),
        Setting::Secret(name) => InlineTable::from_iter([("secret", name.as_str())]).into(),
        Setting::Register(source) => source.to_string().into(),
        Setting::List(items) => {
            let list: Array = items
                .iter()
                .filter_map(|item| value(key, item, case))
                .collect();
            if key.name == "alarms" {
                one_item_per_line(list)
            } else {
                list
            }
            .into()
        }
        Setting::Map(entries) => entries
            .iter()
            .filter_map(|(name, item)| Some((name, value(key, item, case)?)))
            .collect(),
        Setting::Table(settings) => write_keys(key.format.keys()?, settings, None, case.clone())
            .into_inline_table()
            .into(),
    })
}

/// Writes a line terminator with escapes, such as `"\r\n"`. A literal line break would be
/// invisible, and an editor could change it. Falls back to the library's quoting if Rust's escapes
/// are not valid TOML.
fn escaped(end: &str) -> Value {
    format!("{end:?}").parse().unwrap_or_else(|_| end.into())
}

fn one_item_per_line(mut list: Array) -> Array {
    list.iter_mut()
        .for_each(|item| item.decor_mut().set_prefix("\n  "));
    list.set_trailing("\n");
    list.set_trailing_comma(true);
    list
}
