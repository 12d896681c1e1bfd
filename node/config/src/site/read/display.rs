//! Parses the keys of `site.toml` that determine how tags and times are shown.

use crate::values::{self, InvalidValue};
use labkeeper_model::site::keys::Setting;
use toml::de::DeValue;

/// Parses `labels = { false = "closed", true = "open" }`. The keys may also be 0 and 1.
pub(super) fn bool_labels(value: &DeValue<'_>) -> Result<Setting, InvalidValue> {
    let invalid = || {
        InvalidValue::new(
            "a bool takes one label for false and one for true",
            "write it like { false = \"closed\", true = \"open\" }",
        )
    };
    let table = value
        .as_table()
        .filter(|table| table.len() == 2)
        .ok_or_else(invalid)?;

    let label = |word: &str, code: &str| -> Result<(String, Setting), InvalidValue> {
        let label = values::text(
            table
                .get(word)
                .or_else(|| table.get(code))
                .ok_or_else(invalid)?
                .get_ref(),
        )?;
        Ok((word.to_owned(), Setting::Text(label)))
    };

    Ok(Setting::Map(vec![
        label("false", "0")?,
        label("true", "1")?,
    ]))
}

/// Parses the site's `timezone`. Only this parser consults the host's time zone database, and it
/// accepts any name if there is none.
pub(super) fn timezone(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    let name = values::text(value)?;
    let database = jiff::tz::db();
    if database.is_definitively_empty() || database.get(&name).is_ok() {
        return Ok(name);
    }

    let remedy =
        "write an IANA name like \"Europe/Berlin\"; `timedatectl list-timezones` lists them";
    Err(InvalidValue::new(
        format!("{name:?} is not in this computer's time zone database"),
        remedy,
    ))
}

#[cfg(test)]
mod tests {
    use crate::SiteFile;
    use crate::site::write::to_toml;
    use labkeeper_model::Value;
    use labkeeper_model::site::SiteSpec;

    fn parse(site_keys: &str, tag_keys: &str) -> Result<SiteSpec, String> {
        let text = format!(
            "[site]\nname = 'Lab'\n{site_keys}\n[segments.cryo]\n[devices.plc]\nsegment = 'cryo'\ndriver = 'modbus-tcp'\naddress = 'plc:502'\n\
             tags.t = {{ {tag_keys} }}\n"
        );
        SiteFile::parse(&text, "site.toml")
            .map(|file| file.site)
            .map_err(|error| error.to_string())
    }

    const NUMBER: &str = "register = 'input:0', type = 'f32'";
    const VALVE: &str = "register = 'coil:0', type = 'bool', access = 'rw'";

    #[test]
    fn display_keys_round_trip() {
        let gauge = format!(
            "{NUMBER}, title = 'Gauge', digits = 3, display = {{ min = 1e-9, max = 1000, log = true }}"
        );
        let valve = format!("{VALVE}, labels = {{ 0 = 'closed', true = 'open' }}, safe = 'closed'");
        let [gauge, valve, plain] = [gauge, valve, format!("{NUMBER}, decimals = 0")].map(|keys| {
            let site = parse("timezone = 'UTC'\nphone_writes = true", &keys).expect("a valid file");
            assert_eq!(
                SiteFile::parse(&to_toml(&site), "site.toml")
                    .expect("the output is valid")
                    .site,
                site
            );
            assert_eq!((site.timezone.as_str(), site.phone_writes), ("UTC", true));
            site.devices["plc"].tags["t"].clone()
        });
        assert_eq!(
            (
                gauge.display.title.as_str(),
                gauge.display.digits,
                gauge.display.log
            ),
            ("Gauge", Some(3), true)
        );
        assert_eq!(
            (valve.display.label(&Value::Bool(true)), &valve.safe),
            (Some("open"), &Some(Value::Bool(false)))
        );
        assert_eq!(plain.display.decimals, Some(0));
    }

    #[test]
    fn invalid_display_keys_are_refused() {
        for (tag, keys, expected) in [
            (NUMBER, "digits = 0", "0 is not between 1 and 15"),
            (
                NUMBER,
                "digits = 3, decimals = 1",
                "both digits and decimals",
            ),
            (
                NUMBER,
                "display = { min = 2, max = 1 }",
                "are not a valid range",
            ),
            (
                NUMBER,
                "display = { min = 0, log = true }",
                "cannot reach zero",
            ),
            (NUMBER, "title = ' Gauge'", "must be one line"),
            (VALVE, "digits = 3", "applies only to a number"),
            (
                VALVE,
                "labels = { true = 'open' }",
                "one label for false and one for true",
            ),
            (
                VALVE,
                "labels = { false = 'Open', true = 'open' }",
                "two different labels",
            ),
            (
                VALVE,
                "labels = { false = 'on', true = 'off' }",
                "could be mistaken for another value",
            ),
        ] {
            let error = parse("", &format!("{tag}, {keys}")).expect_err(keys);
            assert!(error.contains(expected), "{error}");
        }
        assert!(
            parse("timezone = 'Central Europe'", NUMBER)
                .expect_err("not a zone")
                .contains("site.timezone")
        );
    }
}
