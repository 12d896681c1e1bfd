//! Describes the items that a plan adds. The plan's own lines only name them.

use labkeeper_config::to_toml;
use labkeeper_model::site::SiteSpec;
use std::collections::BTreeMap;
use toml_edit::{DocumentMut, TableLike, Value};

/// The values of each table of a site file, by its path in a plan. Defaults are left out.
#[derive(Debug, Default)]
pub(super) struct AddedValues {
    tables: BTreeMap<String, String>,
}

impl AddedValues {
    pub(super) fn of(site: &SiteSpec) -> Self {
        let mut values = Self::default();
        if let Ok(document) = to_toml(site).parse::<DocumentMut>() {
            for (key, item) in document.iter() {
                if let Some(table) = item.as_table() {
                    values.collect(key, table);
                }
            }
        }
        values
    }

    /// Returns the lines that follow a line of the plan: one for an added item, and one for each
    /// table inside it.
    pub(super) fn lines_after(&self, change: &str) -> Vec<String> {
        let Some(path) = change.strip_prefix("+ ") else {
            return Vec::new();
        };

        let mut lines = Vec::new();
        if let Some(values) = self.tables.get(path) {
            lines.push(format!("    {values}"));
        }

        let prefix = format!("{path}.");
        for (inner, values) in self.tables.range(prefix.clone()..) {
            let Some(name) = inner.strip_prefix(&prefix) else {
                break;
            };
            lines.push(format!("    {name}: {values}"));
        }
        lines
    }

    fn collect(&mut self, path: &str, table: &dyn TableLike) {
        let mut values = Vec::new();

        for (key, item) in table.iter() {
            if let Some(inner) = item.as_table() {
                self.collect(&format!("{path}.{key}"), inner);
            } else if key == "alarms" && path.starts_with("devices.") {
                let alarms = item.as_array().into_iter().flatten();
                for alarm in alarms.filter_map(Value::as_inline_table) {
                    let name = alarm.get("name").and_then(Value::as_str).unwrap_or("");
                    self.collect(&format!("{path}.alarms.{name}"), alarm);
                }
            } else {
                let value = item.to_string();
                values.push(format!("{key} = {}", value.trim()));
            }
        }

        if !values.is_empty() {
            self.tables.insert(path.to_owned(), values.join(", "));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_config::SiteFile;

    const SITE: &str = r#"
[site]
name = "lab"

[segments.hall]

[devices.oven]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:502"

[devices.oven.tags.power]
register = "holding:10"
type = "f32"
access = "rw"
scale = 0.1
limits = { min = 0.0, max = 40.0 }
safe = 0.0
alarms = [{ name = "high", type = "hi", limit = 30.0, priority = "high" }]

[conditions.cold]
expr = "hall/oven/power < 5"
"#;

    fn lines_after(change: &str) -> Vec<String> {
        let file = SiteFile::parse(SITE, "site.toml").expect("a valid file");
        AddedValues::of(&file.site).lines_after(change)
    }

    #[test]
    fn added_item_shows_its_values() {
        let tag = lines_after("+ devices.oven.tags.power");
        for value in ["holding:10", "scale = 0.1", "max = 40.0", "safe = 0.0"] {
            assert!(tag[0].contains(value), "{tag:?}");
        }

        let alarm = lines_after("+ devices.oven.tags.power.alarms.high");
        assert!(alarm[0].contains("limit = 30.0"), "{alarm:?}");

        assert_eq!(
            lines_after("+ conditions.cold"),
            ["    expr = \"hall/oven/power < 5\""]
        );
    }

    #[test]
    fn added_device_shows_its_tags_and_alarms() {
        let lines = lines_after("+ devices.oven");

        assert_eq!(lines.len(), 3, "{lines:?}");
        assert!(lines[1].starts_with("    tags.power: register"));
        assert!(lines[2].starts_with("    tags.power.alarms.high: "));
        assert!(lines_after("- devices.oven").is_empty());
    }
}
