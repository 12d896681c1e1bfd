//! Generates the JSON Schema of `site.toml` from the declared keys. It is draft 7, the newest that
//! all common TOML editors support.
//!
//! The schema checks each key by itself. Rules that compare keys are left to `site check`.

use super::write::{self, table::value};
use labkeeper_model::NAME_LEN_MAX;
use labkeeper_model::site::keys::{self, Case, Format, Key, Keys, Setting};
use labkeeper_model::site::{AlarmKind, DriverKind, ElementType, SafeRamp};
use serde_json::{Map, Value, json};

const VALUE_TYPES: [&str; 11] = [
    "bool", "i16", "u16", "i32", "u32", "i64", "u64", "f32", "f64", "bcd16", "bcd32",
];
const REGISTER: &str = "(coil|discrete|input|holding):([0-9]+|0x[0-9a-fA-F]+)";

/// Returns the JSON Schema of a site file.
pub fn site_schema() -> Value {
    let mut definitions = Map::new();
    let mut define = |name: String, schema: Value| {
        definitions.insert(name.clone(), schema);
        reference(&name)
    };

    let mut devices = vec![];
    for driver in DriverKind::ALL {
        let mut device = object(
            &keys::DEVICE.keys,
            &Case {
                driver: Some(driver),
                ..Case::default()
            },
            Required::Yes,
        );
        select(&mut device, "driver", driver.as_str());
        let mut condition = has_keyword("driver", driver.as_str());
        condition["not"] = json!({ "required": ["profile"] });
        devices.push((
            condition,
            define(format!("device-{}", driver.as_str()), device),
        ));
    }

    let profile = define(
        "profile".to_owned(),
        object(&keys::DEVICE.keys, &Case::default(), Required::No),
    );
    let with_profile = json!({ "title": "device with a profile", "allOf": [profile], "required": ["segment", "profile"] });
    devices.push((json!({ "required": ["profile"] }), with_profile));

    let alarms = AlarmKind::KEYWORDS.map(|keyword| {
        let mut alarm = object(
            &keys::ALARM.keys,
            &Case {
                type_name: keyword.to_owned(),
                ..Case::default()
            },
            Required::Yes,
        );
        select(&mut alarm, "type", keyword);
        (
            has_keyword("type", keyword),
            define(format!("alarm-{keyword}"), alarm),
        )
    });

    let publish = [("publish-mqtt", false), ("publish-epics", true)].map(|(name, is_epics)| {
        define(
            name.to_owned(),
            object(
                &keys::PUBLISH.keys,
                &Case {
                    is_epics,
                    ..Case::default()
                },
                Required::Yes,
            ),
        )
    });

    define("device".to_owned(), choice(&devices));
    define("alarm".to_owned(), choice(&alarms));
    define("publish".to_owned(), json!({ "anyOf": publish }));

    let mut schema = object(&keys::FILE.keys, &Case::default(), Required::Yes);
    schema["properties"]["profiles"]["additionalProperties"] = profile;
    schema["$schema"] = json!("http://json-schema.org/draft-07/schema#");
    schema["title"] = json!("Labkeeper site.toml");
    schema["definitions"] = definitions.into();
    schema
}

/// Whether required keys must be present. They need not be in a profile or in a device that uses
/// one, because the two are merged.
#[derive(Clone, Copy, PartialEq)]
enum Required {
    Yes,
    No,
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/definitions/{name}") })
}

fn has_keyword(key: &str, keyword: &str) -> Value {
    json!({ "required": [key], "properties": { key: { "const": keyword } } })
}

/// Checks a table against the alternative whose condition it meets, so that a validator reports
/// only that alternative's errors.
fn choice(alternatives: &[(Value, Value)]) -> Value {
    let (conditions, mut schemas): (Vec<Value>, Vec<Value>) = alternatives.iter().cloned().unzip();
    let mut rules: Vec<Value> = alternatives
        .iter()
        .map(|(condition, schema)| json!({ "if": condition, "then": schema }))
        .collect();
    rules.push(json!({ "if": { "anyOf": conditions }, "else": { "anyOf": schemas } }));

    // Taplo takes its completions only from `anyOf`. The empty schema keeps that list from
    // reporting errors.
    schemas.push(json!({}));
    json!({ "allOf": rules, "anyOf": schemas })
}

/// Marks a table as the alternative for one value of a key.
fn select(table: &mut Value, key: &str, keyword: &str) {
    table["title"] = json!(keyword);
    table["properties"][key]["enum"] = json!([keyword]);
}

fn object(keys: &Keys, case: &Case, required: Required) -> Value {
    let cases = if keys.name == "TAG" {
        tag_cases(case)
    } else {
        vec![case.clone()]
    };
    let mut allowed = vec![];
    collect(
        keys,
        &cases,
        case.driver.is_none() && keys.name == "DEVICE",
        &mut allowed,
    );

    let mut properties = Map::new();
    let mut order = vec![];
    let mut required_names = vec![];
    for key in allowed {
        let schema = property(key, case, required);
        match properties.get_mut(key.name) {
            Some(first) if *first != schema => *first = json!({ "anyOf": [first.take(), schema] }),
            Some(_) => {}
            None => {
                properties.insert(key.name.to_owned(), schema);
                order.push(key.name);
            }
        }

        if required == Required::Yes
            && key.example.is_some()
            && cases.iter().all(|case| key.is_known(case))
        {
            required_names.push(key.name);
        }
    }

    json!({ "type": "object", "properties": properties, "required": required_names, "additionalProperties": false, "x-order": order })
}

/// Returns the cases that a tag of this device can be.
fn tag_cases(device: &Case) -> Vec<Case> {
    let may_be = |is: fn(DriverKind) -> bool| device.driver.is_none_or(is);
    let mut cases = Vec::from(["bool", "f64", "array"].map(|name| Case {
        type_name: name.to_owned(),
        ..device.clone()
    }));
    cases.push(Case {
        has_exponent: may_be(DriverKind::is_modbus),
        ..device.clone()
    });
    cases.push(Case {
        has_default_type: may_be(|driver| driver == DriverKind::Computed),
        ..device.clone()
    });
    cases
}

/// Collects the keys that any of the cases allows, including the keys of groups.
fn collect<'k>(keys: &'k Keys, cases: &[Case], has_any_driver: bool, allowed: &mut Vec<&'k Key>) {
    for key in keys.list.iter().filter(|key| {
        cases.iter().any(|case| key.is_allowed(case)) || (has_any_driver && !key.is_refused)
    }) {
        match key.format {
            Format::Group(inner) => collect(inner, cases, has_any_driver, allowed),
            _ => allowed.push(key),
        }
    }
}

fn property(key: &Key, case: &Case, required: Required) -> Value {
    let mut schema = format(&key.format, case, required);
    if schema.get("$ref").is_some() {
        // Draft 7 ignores all keywords beside a reference.
        schema = json!({ "allOf": [schema] });
    }

    let mut description = without_links(key.description);
    if let Some(limits) = &key.limits {
        let min = write::duration(*limits.start());
        let max = write::duration(*limits.end());
        description = format!("{description} From {min} to {max}.");
        schema["x-minimum-ms"] = json!(limits.start().as_millis());
        schema["x-maximum-ms"] = json!(limits.end().as_millis());
    }

    if key.is_not_negative {
        schema["minimum"] = json!(0);
    }
    match key.default_text {
        Some(text) => description = format!("{description} Default: {}.", without_links(text)),
        None if let Some(default) = default(key) => schema["default"] = default,
        None => {}
    }

    schema["description"] = json!(description);
    schema
}

fn default(key: &Key) -> Option<Value> {
    match &key.default {
        Setting::Flag(flag) => Some(json!(flag)),
        Setting::Integer(integer) => Some(json!(integer)),
        Setting::Number(number) => Some(json!(number)),
        Setting::List(_) => Some(json!([])),
        other => Some(json!(value(key, other, &Case::default())?.as_str()?)),
    }
}

/// Replaces each Markdown link with its text, because the links are relative to the manual.
fn without_links(markdown: &str) -> String {
    let link = markdown
        .split_once("](")
        .and_then(|(before, after)| Some((before.rsplit_once('[')?, after.split_once(')')?.1)));
    link.map_or_else(
        || markdown.to_owned(),
        |((before, text), after)| format!("{before}{text}{}", without_links(after)),
    )
}

fn format(format: &Format, case: &Case, required: Required) -> Value {
    let of = |format: &Format| self::format(format, case, required);
    // A list is never merged with a profile's list, so its tables are complete.
    let list = |item: &Format| json!({ "type": "array", "items": self::format(item, case, Required::Yes) });
    let either = |first: Value, second: Value| json!({ "anyOf": [first, second] });
    let string = |pattern: &str| json!({ "type": "string", "pattern": format!("^({pattern})$") });
    let keywords = |keywords: &[&str]| json!({ "type": "string", "enum": keywords });
    let map = |names: Value, item: Value| json!({ "type": "object", "propertyNames": names, "additionalProperties": item });
    let name = format!("[a-zA-Z0-9][a-zA-Z0-9_.-]{{0,{}}}", NAME_LEN_MAX - 1);

    match format {
        Format::Flag => json!({ "type": "boolean" }),
        Format::Integer(range) => {
            json!({ "type": "integer", "minimum": range.start(), "maximum": range.end() })
        }
        Format::Number => json!({ "type": "number" }),
        Format::Text | Format::Address | Format::TimeZone => json!({ "type": "string" }),
        Format::Name => string(&name),
        Format::TagPath => string(&format!("{name}/{name}/{name}")),
        Format::Duration => {
            json!({ "type": "string", "format": "labkeeper-duration", "pattern": "^(0|\\s*([0-9][0-9. ]*[a-zA-Zµ]+\\s*)+)$" })
        }
        Format::Secret => {
            json!({ "type": "object", "properties": { "secret": of(&Format::Name) }, "required": ["secret"], "additionalProperties": false })
        }
        Format::Value => json!({ "type": ["number", "boolean", "string"] }),
        Format::Keyword(known) => keywords(known),
        Format::List(item) => list(item),
        Format::Or(first, second) => either(of(first), of(second)),
        Format::Table(keys) if keys.name == "ALARM" => reference("alarm"),
        Format::Table(keys) | Format::Group(keys) => object(keys, case, required),
        Format::Named(keys) if matches!(keys.name, "DEVICE" | "PUBLISH") => {
            map(of(&Format::Name), reference(&keys.name.to_lowercase()))
        }
        Format::Named(keys) => map(of(&Format::Name), object(keys, case, required)),

        Format::Driver => keywords(&DriverKind::ALL.map(DriverKind::as_str)),
        Format::Disabled(_) => json!({ "type": "boolean", "const": false }),
        Format::Failback => either(of(&Format::Duration), keywords(&["off"])),
        Format::FenceKeyword => keywords(&["lease_only", "single_connection", "device_lock"]),
        Format::FormerName(keys) => either(of(&Format::TagPath), object(keys, case, required)),
        Format::Headers => map(json!({}), either(of(&Format::Text), of(&Format::Secret))),
        Format::Texts => map(json!({}), of(&Format::Text)),
        Format::Hours => {
            let days = "[A-Za-z]{3}( *(,|-) *[A-Za-z]{3})*";
            let range = "[0-9]+:[0-9]+ *- *[0-9]+:[0-9]+";
            let period = format!(" *({days}|({days} *)?{range}) *");
            string(&format!("{period}(;{period})*"))
        }
        Format::Ipv4Address => string("[0-9]+(\\.[0-9]+){3}"),
        Format::Labels => map(string("[+-]?[0-9]+|0x[0-9a-fA-F]+"), of(&Format::Text)),
        Format::BoolLabels => map(keywords(&["false", "true", "0", "1"]), of(&Format::Text)),
        Format::Link => string("none|own|(tcp|host)://.+:[0-9]+(\\?.*)?|(visa|serial)://.+"),
        Format::Network => string("[0-9]+(\\.[0-9]+){3}(/[0-9]+)?"),
        Format::NoValueCodes => either(
            of(&Format::Flag),
            json!({ "type": "array", "items": { "type": ["number", "string"] } }),
        ),
        Format::Poll => either(
            of(&Format::Duration),
            json!({ "type": "boolean", "const": false }),
        ),
        Format::PythonSettings => map(json!({}), of(&Format::Value)),
        Format::Quirks => either(of(&Format::Text), list(&Format::Text)),
        Format::Register | Format::RegisterWithBase => string(REGISTER),
        Format::RegisterWithBits => string(&format!("{REGISTER}(\\.[0-9 ]+(-[0-9 ]+)?)?")),
        Format::SafeRamp => either(of(&Format::Number), keywords(&[SafeRamp::IMMEDIATE])),
        Format::Select => either(of(&Format::Flag), of(&Format::Duration)),
        Format::TagType => {
            let arrays = ElementType::ALL.map(|element| format!("array({})", element.as_str()));
            let known: Vec<&str> = VALUE_TYPES
                .into_iter()
                .chain(["array"])
                .chain(arrays.iter().map(String::as_str))
                .collect();
            either(keywords(&known), string("string\\([0-9]+\\)"))
        }
        Format::Values => either(of(&Format::Value), list(&Format::Value)),
        Format::ValueType => keywords(&VALUE_TYPES),
        Format::Writes => either(of(&Format::Flag), of(&Format::Secret)),
    }
}
