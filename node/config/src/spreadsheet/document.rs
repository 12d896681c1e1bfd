//! Edits single keys of a site file, and preserves the order, whitespace and comments of everything
//! else.
//!
//! This module only knows about tables and keys, and that a tag's alarms are a list of named
//! tables.

use labkeeper_model::TagPath;
use toml_edit::{Array, DocumentMut, InlineTable, Item, RawString, Table, TableLike, Value};

/// Returns the table of a tag.
pub(super) fn tag<'d>(
    document: &'d mut DocumentMut,
    tag: &TagPath,
) -> Option<&'d mut dyn TableLike> {
    let mut item = document.get_mut("devices")?;
    for key in [tag.device(), "tags", tag.tag()] {
        item = item.as_table_like_mut()?.get_mut(key)?;
    }
    item.as_table_like_mut()
}

/// Appends a tag to its device, in the style of the existing tags: as a table with its own header,
/// or as an inline table.
pub(super) fn add_tag(document: &mut DocumentMut, tag: &TagPath, table: Table) {
    let device = document
        .get_mut("devices")
        .and_then(|devices| devices.as_table_like_mut()?.get_mut(tag.device()));
    let Some(device) = device else { return };

    let is_inline = device
        .get("tags")
        .map_or(device.is_inline_table(), Item::is_inline_table);
    let empty_tags_table = || {
        if is_inline {
            Item::Value(InlineTable::new().into())
        } else {
            Item::Table(implicit_table())
        }
    };
    let tags = device.as_table_like_mut().and_then(|device| {
        device
            .entry("tags")
            .or_insert_with(empty_tags_table)
            .as_table_like_mut()
    });
    let Some(tags) = tags else { return };

    tags.insert(
        tag.tag(),
        if is_inline {
            Item::Value(table.into_inline_table().into())
        } else {
            Item::Table(table)
        },
    );
}

/// Returns a table that only contains other tables and has no header of its own.
fn implicit_table() -> Table {
    let mut table = Table::new();
    table.set_implicit(true);
    table
}

/// Returns the table of one of a tag's alarms.
pub(super) fn alarm<'d>(tag: &'d mut dyn TableLike, name: &str) -> Option<&'d mut dyn TableLike> {
    match tag.get_mut("alarms")? {
        Item::Value(Value::Array(list)) => {
            let table = list
                .iter_mut()
                .filter_map(Value::as_inline_table_mut)
                .find(|table| is_named(*table, name));
            table.map(|table| table as &mut dyn TableLike)
        }
        Item::ArrayOfTables(list) => list
            .iter_mut()
            .find(|table| is_named(*table, name))
            .map(|table| table as &mut dyn TableLike),
        _ => None,
    }
}

/// Returns the index of an alarm in its tag's list.
pub(crate) fn alarm_index(tag: &mut dyn TableLike, name: &str) -> Option<usize> {
    match tag.get("alarms")? {
        Item::Value(Value::Array(list)) => list.iter().position(|value| {
            value
                .as_inline_table()
                .is_some_and(|table| is_named(table, name))
        }),
        Item::ArrayOfTables(list) => list.iter().position(|table| is_named(table, name)),
        _ => None,
    }
}

/// Appends an alarm to a tag's list.
pub(crate) fn add_alarm(tag: &mut dyn TableLike, alarm: InlineTable) {
    if let Some(Item::ArrayOfTables(list)) = tag.get_mut("alarms") {
        return list.push(alarm.into_table());
    }

    let list = tag
        .entry("alarms")
        .or_insert_with(|| Item::Value(Array::new().into()));
    let Some(list) = list.as_array_mut() else {
        return;
    };

    let mut element = Value::InlineTable(alarm);
    match list.iter().last() {
        Some(previous) => {
            // Take the indentation of the previous alarm, but not the comment above it.
            let before = previous
                .decor()
                .prefix()
                .and_then(RawString::as_str)
                .unwrap_or(" ");
            let indentation = before.rfind('\n').map_or(" ", |at| &before[at..]);

            // A comment beside the previous alarm is stored as the end of the list, and must stay
            // on its line.
            let trailing = list.trailing().as_str().unwrap_or_default().to_owned();
            let (comment, end) = trailing.split_at(
                trailing
                    .find('\n')
                    .filter(|_| indentation != " ")
                    .unwrap_or(0),
            );

            element
                .decor_mut()
                .set_prefix(format!("{}{indentation}", comment.trim_end_matches('\r')));
            list.set_trailing(end);
        }
        None => {
            element.decor_mut().set_prefix("\n  ");
            list.set_trailing("\n");
            list.set_trailing_comma(true);
        }
    }

    list.push_formatted(element);
}

/// Removes an alarm, and removes the list if it becomes empty.
pub(crate) fn remove_alarm(tag: &mut dyn TableLike, name: &str) {
    let Some(index) = alarm_index(tag, name) else {
        return;
    };

    let is_empty = match tag.get_mut("alarms") {
        Some(Item::Value(Value::Array(list))) => {
            let removed = list.remove(index);
            keep_comment(list, index, &removed);
            list.is_empty()
        }
        Some(Item::ArrayOfTables(list)) => {
            list.remove(index);
            list.is_empty()
        }
        _ => false,
    };

    if is_empty {
        tag.remove("alarms");
    }
}

/// Preserves a comment that precedes a removed alarm. It may be a trailing comment of the previous
/// alarm.
fn keep_comment(list: &mut Array, index: usize, removed: &Value) {
    let before = removed
        .decor()
        .prefix()
        .and_then(RawString::as_str)
        .unwrap_or("")
        .trim_end();
    if !before.contains('#') {
        return;
    }

    let joined = |after: Option<&str>| format!("{before}{}", after.unwrap_or("\n"));
    if let Some(next) = list.get_mut(index) {
        let prefix = joined(next.decor().prefix().and_then(RawString::as_str));
        next.decor_mut().set_prefix(prefix);
    } else {
        let trailing = joined(list.trailing().as_str());
        list.set_trailing(trailing);
    }
}

/// Sets the value at a key path. `None` removes the key, and also removes nested tables that become
/// empty.
pub(super) fn set(table: &mut dyn TableLike, path: &[&str], value: Option<Value>) {
    match (path, value) {
        ([], _) => {}
        ([key], None) => drop(table.remove(key)),
        ([key], Some(mut value)) => match table.get_mut(key).and_then(Item::as_value_mut) {
            Some(old) => {
                *value.decor_mut() = old.decor().clone();
                *old = value;
            }
            None => drop(table.insert(key, Item::Value(value))),
        },
        ([key, rest @ ..], value) => {
            if value.is_none() && table.get(key).is_none() {
                return;
            }

            let inner = table
                .entry(key)
                .or_insert_with(|| Item::Value(InlineTable::new().into()));
            let Some(inner) = inner.as_table_like_mut() else {
                return;
            };
            set(inner, rest, value);
            if inner.is_empty() {
                table.remove(key);
            }
        }
    }
}

fn is_named(table: &dyn TableLike, name: &str) -> bool {
    table.get("name").and_then(Item::as_str) == Some(name)
}
