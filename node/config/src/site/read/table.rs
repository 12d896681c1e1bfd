//! Reads the declared keys of a table. Each invalid, missing or unknown key is recorded as an
//! error.

use super::format;
use crate::source::Table;
use crate::values::InvalidValue;
use humantime::format_duration;
use labkeeper_model::site::keys::{Case, Format, Key, Keys, Section, Setting};

/// The values of libpq's `sslmode`.
const SSL_MODES: [&str; 6] = [
    "disable",
    "allow",
    "prefer",
    "require",
    "verify-ca",
    "verify-full",
];

/// Reads a whole table. Returns `None` if a required key is missing or invalid.
pub(super) fn read<T>(table: Table<'_>, section: &Section<T>) -> Option<T> {
    Some(section.set(
        (section.defaults)(),
        whole_table(table, &section.keys, &Case::default())?,
    ))
}

fn whole_table(table: Table<'_>, keys: &Keys, case: &Case) -> Option<Vec<Setting>> {
    let (settings, is_complete) = read_keys(&table, keys, &mut case.clone());
    table.finish();
    is_complete.then_some(settings)
}

/// Returns one setting for each key, and whether all required keys are valid. The setting of an
/// invalid key is absent.
pub(super) fn read_keys(table: &Table<'_>, keys: &Keys, case: &mut Case) -> (Vec<Setting>, bool) {
    let mut settings = Vec::with_capacity(keys.list.len());
    let mut is_complete = true;

    for key in &keys.list {
        let setting = match &key.format {
            _ if !key.is_known(case) => Some(Setting::Absent),
            _ if key.is_external => {
                table.mark_known(&[key.name]);
                Some(Setting::Absent)
            }
            Format::Group(inner) => {
                let (inner, is_complete) = read_keys(table, inner, case);
                is_complete.then_some(Setting::Table(inner))
            }
            format => read_value(table, key, format, case)
                .or(key.example.is_none().then_some(Setting::Absent)),
        };

        is_complete &= setting.is_some();
        let setting = setting.unwrap_or(Setting::Absent);
        case.note(key, &setting);
        check_limits(table, key, &setting);
        settings.push(setting);
    }

    check_combinations(table, keys, &settings);
    (settings, is_complete)
}

fn read_value(table: &Table<'_>, key: &Key, format: &Format, case: &Case) -> Option<Setting> {
    match format {
        Format::Or(first, second) => read_value(
            table,
            key,
            if table.has_table(key.name) {
                second
            } else {
                first
            },
            case,
        ),
        Format::Table(keys) => whole_table(table.table(key.name)?, keys, case).map(Setting::Table),
        Format::List(item) if let Format::Table(keys) = **item => {
            let items = table
                .list_of_tables(key.name)
                .into_iter()
                .filter_map(|item| whole_table(item, keys, case));
            Some(Setting::List(items.map(Setting::Table).collect()))
        }
        _ => match key.example {
            Some(example) => table.require(key.name, example, |value| {
                format::parse(format, value, case)
            }),
            None => table.get(key.name, |value| format::parse(format, value, case)),
        },
    }
}

/// Enforces a key's declared limits. A rule in the model's `check` can explain them better, so its
/// error takes precedence.
fn check_limits(table: &Table<'_>, key: &Key, setting: &Setting) {
    if let (Some(limits), Setting::Duration(time)) = (&key.limits, setting)
        && !limits.contains(time)
    {
        let [time, min, max] =
            [time, limits.start(), limits.end()].map(|time| format_duration(*time));
        table.fallback_error(
            key.name,
            InvalidValue::new(
                format!("{time} is not between {min} and {max}"),
                "choose a time in that range",
            ),
        );
    }
}

/// Reports the errors that the site configuration cannot show afterwards, or that nodes must keep
/// accepting.
fn check_combinations(table: &Table<'_>, keys: &Keys, settings: &[Setting]) {
    let error =
        |key, message: &str, remedy: &str| table.error(key, InvalidValue::new(message, remedy));
    match keys.name {
        "MODBUS_TAG" if let Setting::Register(location) = keys.find("register", settings) => {
            if location.bits.is_some() && table.has("bit") {
                error(
                    "bit",
                    "is already part of the register address",
                    "keep one of them",
                );
            } else if location.bits.is_none()
                && !table.has("bit")
                && *keys.find("of", settings) != Setting::Absent
            {
                error(
                    "of",
                    "has no effect without a bit",
                    "add bit = 0, or remove it",
                );
            }
        }
        "FENCE" if table.has("register") && table.has("gate") => error(
            "gate",
            "cannot be combined with register",
            "keep one of them",
        ),
        "FENCE" if !table.has("register") && !table.has("gate") => error(
            "register",
            "is missing, and so is gate",
            format::FENCE_REMEDY,
        ),
        "SINK" if let Setting::Text(url) = keys.find("postgres", settings) => {
            let parameters = url
                .split_once('?')
                .map_or("", |(_, query)| query)
                .split('&');
            if let Some(mode) = parameters
                .filter_map(|it| it.strip_prefix("sslmode="))
                .find(|mode| !SSL_MODES.contains(mode))
            {
                error(
                    "postgres",
                    &format!("sslmode={mode:?} is unknown"),
                    &format!("use one of {}", SSL_MODES.join(", ")),
                );
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::TomlSource;
    use labkeeper_model::site::keys::CLASS;

    fn errors(text: &str) -> Vec<String> {
        let source = TomlSource::parse("f.toml", text);
        read(source.root(), &CLASS);
        source
            .into_findings()
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn declared_limits_are_enforced_unless_there_is_another_error() {
        assert!(errors("max_shelve = '24h'").is_empty());
        assert_eq!(
            errors("\nmax_shelve = '25h'"),
            [
                "f.toml:2: max_shelve: 1day 1h is not between 0s and 1day; choose a time in that range"
            ]
        );
        assert_eq!(
            errors("latching = 1\nmax_shelve = '25h'"),
            ["f.toml:1: latching: takes true or false, not an integer; write true or false"]
        );
    }
}
