//! Serializes a site configuration as `site.toml`, for `labkeeper site show`. The output can be edited and applied again.
//!
//! Keys with default values are omitted. Parsing the output gives the same configuration, which a round-trip test verifies.

pub(crate) mod alarm;
pub(crate) mod driver;
pub(crate) mod sections;

use super::read::fence::ON_LEASE_LOSS;
use super::read::source::WORD_ORDER;
use super::read::tag::{ACCESS, TAKEOVER};
use humantime::format_duration;
use labkeeper_model as model;
use labkeeper_model::Name;
use labkeeper_model::site::{
    ActionSpec, Alive, ArraySpec, DeviceSpec, Done, Fencing, FormerName, Heartbeat, Labels, Limits, NoValueCodes, Recording, SegmentSpec,
    SiteSpec, TagDisplay, TagSpec, Verify,
};
use std::collections::BTreeMap;
use std::time::Duration;
use toml_edit::{Array, DocumentMut, InlineTable, Item, Table, Value, value};

/// Serializes `site` as the text of a site file.
#[must_use]
pub fn to_toml(site: &SiteSpec) -> String {
    let SiteSpec {
        name,
        failback,
        timezone,
        phone_writes,
        resume_within,
        resume_unattended,
        segments,
        devices,
        groups,
        conditions,
        interlocks,
        classes,
        routes,
        mail,
        sinks,
        publish,
    } = site;
    let mut document = DocumentMut::new();
    let mut site_table = Table::from_iter([("name", name.as_str())]);
    if *failback != Some(SiteSpec::FAILBACK_DEFAULT) {
        site_table["failback"] = value(failback.map_or_else(|| "off".to_owned(), duration));
    }
    set_text(&mut site_table, "timezone", timezone);
    if *resume_within != SiteSpec::RESUME_WITHIN_DEFAULT {
        site_table["resume_within"] = value(duration(*resume_within));
    }
    if *resume_unattended {
        site_table["resume_unattended"] = value(true);
    }
    if *phone_writes {
        site_table["phone_writes"] = value(true);
    }
    document["site"] = Item::Table(site_table);
    let mut segment_tables = implicit_table();
    for (name, SegmentSpec { description, home }) in segments {
        let mut table = Table::new();
        set_text(&mut table, "description", description);
        if let Some(home) = home {
            table["home"] = value(home.as_str());
        }
        segment_tables[name.as_str()] = Item::Table(table);
    }
    let mut device_tables = implicit_table();
    for (name, device) in devices {
        device_tables[name.as_str()] = Item::Table(device_table(device));
    }
    let mut section_tables = vec![("segments", segment_tables), ("devices", device_tables)];
    section_tables.push(("groups", named_tables(groups, |devices| sections::group(devices))));
    section_tables.push(("conditions", named_tables(conditions, sections::condition)));
    section_tables.push(("interlocks", named_tables(interlocks, sections::interlock)));
    section_tables.push(("classes", named_tables(classes, alarm::class)));
    section_tables.push(("notify", named_tables(routes, sections::route)));
    for (key, table) in section_tables {
        if !table.is_empty() {
            document[key] = Item::Table(table);
        }
    }
    if let Some(mail) = mail {
        document["mail"] = Item::Table(sections::mail(mail));
    }
    for (key, table) in [("sinks", named_tables(sinks, sections::sink)), ("publish", named_tables(publish, driver::publish))] {
        if !table.is_empty() {
            document[key] = Item::Table(table);
        }
    }
    document.to_string()
}

fn named_tables<T>(items: &BTreeMap<Name, T>, table: impl Fn(&T) -> Table) -> Table {
    let mut tables = implicit_table();
    for (name, item) in items {
        tables[name.as_str()] = Item::Table(table(item));
    }
    tables
}

/// Returns a table that only contains other tables. Its own header is not printed.
fn implicit_table() -> Table {
    let mut table = Table::new();
    table.set_implicit(true);
    table
}

fn device_table(device: &DeviceSpec) -> Table {
    // `driver::set_options` writes the fields that are ignored here.
    let DeviceSpec {
        segment,
        description,
        driver,
        address,
        unit_id,
        poll,
        timeout,
        fencing,
        watchdog,
        on_lease_loss,
        simulate,
        tags,
        exclusive,
        setpoint_alarm,
        comm_priority,
        effect,
        max_age: _,
        heartbeat,
        alive,
        modbus: _,
        line,
        mqtt: _,
        server: _,
        python: _,
        quirks,
    } = device;
    let mut table = Table::new();
    table["segment"] = value(segment.as_str());
    set_text(&mut table, "description", description);
    table["driver"] = value(driver.as_str());
    table["address"] = value(address.as_str());
    table["unit_id"] = value(i64::from(*unit_id));
    table["poll"] = value(duration(*poll));
    table["timeout"] = value(duration(*timeout));
    set_duration(&mut table, "effect", *effect);
    match fencing {
        default if *default == driver.fencing_default(line) => {}
        Fencing::DeviceToken { register } => table["fence"] = value(InlineTable::from_iter([("register", register.to_string())])),
        Fencing::Gate { address } => table["fence"] = value(InlineTable::from_iter([("gate", address.as_str())])),
        other => table["fence"] = value(other.as_str()),
    }
    if let Some(watchdog) = *watchdog {
        table["watchdog"] = value(duration(watchdog));
    }
    if let Some(Heartbeat { tag, every }) = heartbeat {
        table["heartbeat"] = value(InlineTable::from_iter([("tag", tag.to_string()), ("every", duration(*every))]));
    }
    if let Some(alive) = alive {
        table["alive"] = alive_item(alive);
    }
    set_keyword(&mut table, "on_lease_loss", *on_lease_loss, ON_LEASE_LOSS);
    if let Some(model) = simulate {
        table["simulate"] = value(model.as_str());
    }
    driver::set_list(&mut table, "quirk", quirks);
    if !setpoint_alarm {
        table["setpoint_alarm"] = value(false);
    }
    if *exclusive {
        table["exclusive"] = value(true);
    }
    sections::set_priority(&mut table, "comm_priority", *comm_priority);
    driver::set_options(&mut table, device);
    let mut tag_tables = implicit_table();
    for (name, tag) in tags {
        tag_tables[name.as_str()] = Item::Table(tag_table(tag));
    }
    if !tag_tables.is_empty() {
        table["tags"] = Item::Table(tag_tables);
    }
    table
}

fn alive_item(Alive { tag, equals, changes_within }: &Alive) -> Item {
    let mut inline = InlineTable::from_iter([("tag", tag.as_str())]);
    inline.extend(equals.as_ref().map(|equals| ("equals", any_value(equals))));
    inline.extend(changes_within.map(|within| ("changes_within", duration(within))));
    if inline.len() == 1 { value(tag.as_str()) } else { value(inline) }
}

/// Serializes a tag as a table.
pub(crate) fn tag_table(tag: &TagSpec) -> Table {
    let TagSpec {
        description,
        source,
        value_type,
        access,
        unit,
        scale,
        offset,
        deadband,
        limits,
        verify,
        stop,
        done,
        takeover,
        safe,
        dangerous,
        measure_needs_operate,
        setpoint_alarm,
        alarms,
        action,
        select,
        two_person,
        ramp_per_s,
        record,
        was,
        poll,
        on_request,
        max_age,
        array,
        labels,
        display,
        valid,
        invalid,
    } = tag;
    let mut table = Table::new();
    set_text(&mut table, "description", description);
    driver::set_source(&mut table, source);
    table["type"] = value(array.as_ref().map_or_else(|| value_type.to_string(), ArraySpec::type_name));
    if let Some(ArraySpec { element: _, x, block }) = array {
        set_text(&mut table, "x", x.as_ref().map_or("", Name::as_str));
        set_text(&mut table, "block", block.map_or("", |order| keyword_of(order, WORD_ORDER)));
    }
    if let Some(source) = source.register() {
        driver::set_layout(&mut table, source);
    }
    set_keyword(&mut table, "access", *access, ACCESS);
    set_text(&mut table, "unit", unit);
    for (key, number, default) in [("scale", *scale, 1.0), ("offset", *offset, 0.0), ("deadband", *deadband, 0.0)] {
        if number.to_bits() != f64::to_bits(default) {
            table[key] = value(number);
        }
    }
    set_duration(&mut table, "poll", *poll);
    if *on_request {
        table["poll"] = value(false);
    }
    set_duration(&mut table, "max_age", *max_age);
    set_display(&mut table, display);
    set_labels_and_validity(&mut table, labels, *valid, invalid);
    if let Some(Limits { min, max }) = *limits {
        table["limits"] = value(InlineTable::from_iter([("min", min), ("max", max)]));
    }
    set_verification(&mut table, verify.as_ref(), done.as_ref());
    set_text(&mut table, "stop", stop.as_ref().map_or("", Name::as_str));
    set_keyword(&mut table, "takeover", *takeover, TAKEOVER);
    if let Some(safe) = safe {
        table["safe"] = Item::Value(any_value(safe));
    }
    if !setpoint_alarm {
        table["setpoint_alarm"] = value(false);
    }
    if *measure_needs_operate {
        table["measure_needs_operate"] = value(true);
    }
    if *dangerous {
        table["dangerous"] = value(true);
    }
    if let Some(action) = action {
        table["action"] = action_item(action);
    }
    set_duration(&mut table, "select", *select);
    if *two_person {
        table["two_person"] = value(true);
    }
    if let Some(ramp) = *ramp_per_s {
        table["ramp"] = value(ramp);
    }
    set_recording(&mut table, *record);
    if !was.is_empty() {
        table["was"] = value(was.iter().map(former_name).collect::<Array>());
    }
    if !alarms.is_empty() {
        table["alarms"] = value(alarm::alarms(alarms));
    }
    table
}

fn set_verification(table: &mut Table, verify: Option<&Verify>, done: Option<&Done>) {
    if let Some(Verify { readback, tolerance, relative, timeout }) = verify {
        let mut inline = InlineTable::new();
        inline.insert("readback", readback.as_str().into());
        inline.insert("tolerance", (*tolerance).into());
        if *relative != 0.0 {
            inline.insert("relative", (*relative).into());
        }
        inline.insert("timeout", duration(*timeout).into());
        table["verify"] = value(inline);
    }
    if let Some(Done { tag, equals }) = done {
        let with = |equals: Value| value(InlineTable::from_iter([("tag", Value::from(tag.as_str())), ("equals", equals)]));
        table["done"] = match &equals[..] {
            [] => value(tag.as_str()),
            [one] => with(any_value(one)),
            several => with(several.iter().map(any_value).collect::<Array>().into()),
        };
    }
}

fn set_recording(table: &mut Table, record: Option<Recording>) {
    match record {
        None => table["record"] = value(false),
        Some(record) if record == Recording::default() => {}
        Some(Recording { every, deadband }) => {
            let mut inline = InlineTable::new();
            inline.insert("every", duration(every).into());
            inline.insert("deadband", deadband.into());
            table["record"] = value(inline);
        }
    }
}

fn set_display(table: &mut Table, display: &TagDisplay) {
    let TagDisplay { title, digits, decimals, min, max, log, bool_labels } = display;
    set_text(table, "title", title);
    for (key, count) in [("digits", *digits), ("decimals", *decimals)] {
        if let Some(count) = count {
            table[key] = value(i64::from(count));
        }
    }
    let scale = [("min", min.map(Value::from)), ("max", max.map(Value::from)), ("log", log.then(|| Value::from(true)))];
    let scale: InlineTable = scale.into_iter().filter_map(|(key, setting)| Some((key, setting?))).collect();
    if !scale.is_empty() {
        table["display"] = value(scale);
    }
    if let Some([when_false, when_true]) = bool_labels {
        table["labels"] = value(InlineTable::from_iter([("false", when_false.as_str()), ("true", when_true.as_str())]));
    }
}

fn set_labels_and_validity(table: &mut Table, labels: &Labels, valid: Option<Limits>, invalid: &NoValueCodes) {
    if !labels.is_empty() {
        table["labels"] = value(labels.0.iter().map(|(code, label)| (code.to_string(), label)).collect::<InlineTable>());
    }
    if let Some(Limits { min, max }) = valid {
        table["valid"] = value(InlineTable::from_iter([("min", min), ("max", max)]));
    }
    let to_number = |code: &f64| code.to_string().parse::<i64>().map_or_else(|_| Value::from(*code), Value::from);
    match invalid {
        NoValueCodes::Never => {}
        NoValueCodes::TypeDefault => table["invalid"] = value(true),
        NoValueCodes::Codes(codes) => driver::set_list(table, "invalid", codes.iter().map(to_number)),
    }
}

fn former_name(former: &FormerName) -> Value {
    let FormerName { tag, factor } = former;
    let tag = tag.to_string();
    match *factor {
        None => tag.into(),
        Some(factor) => InlineTable::from_iter([("tag", Value::from(tag)), ("factor", factor.into())]).into(),
    }
}

/// Converts a tag value to a TOML value.
pub(crate) fn any_value(value: &model::Value) -> Value {
    match value {
        model::Value::Bool(flag) => (*flag).into(),
        model::Value::I64(integer) => (*integer).into(),
        // Validation rejects a site configuration with a value above `i64::MAX`.
        model::Value::U64(integer) => i64::try_from(*integer).unwrap_or(i64::MAX).into(),
        model::Value::F64(number) => (*number).into(),
        model::Value::Text(text) => text.as_str().into(),
    }
}

pub(crate) fn set_text(table: &mut Table, key: &str, text: &str) {
    if !text.is_empty() {
        table[key] = value(text);
    }
}

/// Sets a key to the keyword of `variant`, unless that is the default.
pub(crate) fn set_keyword<T: Copy + PartialEq + Default>(table: &mut Table, key: &str, variant: T, keywords: &[(T, &'static str)]) {
    if variant != T::default() {
        table[key] = value(keyword_of(variant, keywords));
    }
}

fn keyword_of<T: PartialEq>(variant: T, keywords: &[(T, &'static str)]) -> &'static str {
    // Each keyword table lists every variant. The round-trip test covers all of them.
    keywords.iter().find(|(known, _)| *known == variant).map_or("", |(_, keyword)| keyword)
}

/// Sets a key to a duration, unless it is `None`.
pub(crate) fn set_duration(table: &mut Table, key: &str, time: Option<Duration>) {
    if let Some(time) = time {
        table[key] = value(duration(time));
    }
}

pub(crate) fn duration(duration: Duration) -> String {
    format_duration(duration).to_string()
}

/// Returns `true` for an action without settings, and otherwise the table of its settings.
fn action_item(action: &ActionSpec) -> Item {
    let ActionSpec { probe, within, timeout, parameters, needs_value } = action;
    let texts = [("probe", probe.as_ref().map(Name::to_string)), ("within", within.map(duration)), ("timeout", timeout.map(duration))];
    let mut table: InlineTable = texts.into_iter().filter_map(|(key, text)| Some((key, text?))).collect();
    if !parameters.is_empty() {
        table.insert("parameters", Value::Array(parameters.iter().map(String::as_str).collect::<Array>()));
    }
    if *needs_value {
        table.insert("needs_value", Value::from(true));
    }
    if table.is_empty() { value(true) } else { value(table) }
}

#[cfg(test)]
#[path = "write_tests.rs"]
mod tests;
