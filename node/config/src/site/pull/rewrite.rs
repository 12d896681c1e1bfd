//! Changes the text of a site file until it describes another configuration. Comments, order and
//! spelling stay wherever a key stays.
//!
//! A file can say the same thing in several ways, for example through a profile. Each step below
//! changes more of its text than the previous one. The result is read back after each step, and the
//! first correct one is returned.
//!
//! 1. Set or remove the keys that differ.
//! 2. Write out each tag that is still wrong, and exclude it from the device's profile.
//! 3. Write out each device that is still wrong, without its profile.

use crate::site::read::SiteFile;
use crate::site::write::to_document;
use crate::spreadsheet::document;
use labkeeper_model::site::{Register, SiteSpec};
use toml::Value as Tree;
use toml_edit::{Array, DocumentMut, InlineTable, Item, Table, TableLike, Value};

/// Returns the new text, or `None` if no step gives the target. `before` is the configuration that
/// `text` describes.
pub(super) fn rewrite(text: &str, before: &SiteSpec, target: &SiteSpec) -> Option<String> {
    if before == target {
        return Some(text.to_owned());
    }

    let mut document: DocumentMut = text.parse().ok()?;
    let print = |document: &DocumentMut| {
        let printed = document.to_string();
        if text.contains("\r\n") {
            printed.replace("\r\n", "\n").replace('\n', "\r\n")
        } else {
            printed
        }
    };
    let read = |document: &DocumentMut| {
        SiteFile::parse(&print(document), "")
            .ok()
            .map(|file| file.site)
    };

    let [old, new] = [before, target].map(|site| in_file_numbering(site, &document));
    update(
        document.as_item_mut(),
        tree_of(&old).as_ref(),
        (&tree_of(&new)?, new.as_item()),
    );

    let mut result = read(&document);
    if result.as_ref() != Some(target) {
        write_out_tags(
            &mut document,
            result.as_ref().unwrap_or(before),
            target,
            &new,
        )?;
        result = read(&document);
    }

    if result.as_ref() != Some(target) {
        let wrong = result.as_ref().unwrap_or(before);
        let new = to_document(target);
        let trees = [tree_of(&document)?, tree_of(&new)?];
        for (name, _) in target
            .devices
            .iter()
            .filter(|(name, device)| wrong.devices.get(*name) != Some(*device))
        {
            write_out(&mut document, &trees, &new, &["devices", name.as_str()]);
        }
        result = read(&document);
    }

    (result.as_ref() == Some(target)).then(|| print(&document))
}

fn tree_of(document: &DocumentMut) -> Option<Tree> {
    document.to_string().parse().ok().map(Tree::Table)
}

/// Writes a configuration with the register numbers of the file, in which a device may count from
/// its `base`.
fn in_file_numbering(site: &SiteSpec, file: &DocumentMut) -> DocumentMut {
    let mut written = to_document(site);
    for name in site.devices.keys() {
        let device = file
            .get("devices")
            .and_then(|devices| devices.get(name.as_str()));
        let base = device.and_then(|device| {
            device
                .get("base")
                .or_else(|| profile(file, device)?.get("base"))?
                .as_integer()
        });
        if let Some(base) = base.and_then(|base| u16::try_from(base).ok()) {
            subtract_base(&mut written["devices"][name.as_str()]["tags"], base);
        }
    }

    written
}

fn subtract_base(table: &mut Item, base: u16) {
    for (key, item) in table
        .as_table_like_mut()
        .into_iter()
        .flat_map(TableLike::iter_mut)
    {
        let Some(text) = item.as_str().filter(|_| key.get() == "register") else {
            subtract_base(item, base);
            continue;
        };
        let (register, bits) = text.split_at(text.find('.').unwrap_or(text.len()));
        if let Some(Register { table, address }) =
            Register::parse(register).filter(|register| register.address >= base)
        {
            *item = toml_edit::value(format!("{}:{}{bits}", table.as_str(), address - base));
        }
    }
}

fn profile<'d>(file: &'d DocumentMut, device: &Item) -> Option<&'d Item> {
    file.get("profiles")?.get(device.get("profile")?.as_str()?)
}

/// Writes out the tags in which `wrong` differs from `target`.
fn write_out_tags(
    document: &mut DocumentMut,
    wrong: &SiteSpec,
    target: &SiteSpec,
    new: &DocumentMut,
) -> Option<()> {
    let trees = [tree_of(document)?, tree_of(new)?];
    for (name, device) in &target.devices {
        let Some(wrong) = wrong.devices.get(name) else {
            continue;
        };

        for tag in wrong.tags.keys().chain(
            device
                .tags
                .keys()
                .filter(|tag| !wrong.tags.contains_key(*tag)),
        ) {
            if wrong.tags.get(tag) == device.tags.get(tag) {
                continue;
            }

            let inherited = profile(document, document.get("devices")?.get(name.as_str())?)
                .and_then(|profile| profile.get("tags"));
            if inherited.is_some_and(|tags| tags.get(tag.as_str()).is_some()) {
                let table = document["devices"][name.as_str()].as_table_like_mut()?;
                let without = table
                    .entry("without")
                    .or_insert(toml_edit::value(Array::new()))
                    .as_array_mut()?;
                if !without
                    .iter()
                    .any(|listed| listed.as_str() == Some(tag.as_str()))
                {
                    without.push(tag.as_str());
                }
            }

            write_out(
                document,
                &trees,
                new,
                &["devices", name.as_str(), "tags", tag.as_str()],
            );
        }
    }

    Some(())
}

/// Gives the table at a path exactly the keys that it has in `new`. `trees` holds the values of
/// both documents.
fn write_out(
    document: &mut DocumentMut,
    trees: &[Tree; 2],
    new: &DocumentMut,
    path: &[&str],
) -> Option<()> {
    let [old_tree, new_tree] = trees
        .each_ref()
        .map(|tree| path.iter().try_fold(tree, |tree, key| tree.get(*key)));
    let new_tree = new_tree?;

    let mut source = new.as_item();
    let mut item = document.as_item_mut();
    for key in path {
        source = source.get(*key)?;
        item = table_at(item, key, source)?;
    }

    update(item, old_tree, (new_tree, source));
    Some(())
}

/// Changes the keys of a table that differ between `old` and `new`. `source` is `new` in the usual
/// layout.
fn update(table: &mut Item, old: Option<&Tree>, (new, source): (&Tree, &Item)) -> Option<()> {
    let keys_before = key_names(table.as_table_like()?);
    for key in old
        .and_then(Tree::as_table)
        .into_iter()
        .flat_map(toml::Table::keys)
        .filter(|key| new.get(key.as_str()).is_none())
    {
        table.as_table_like_mut()?.remove(key);
    }

    for (key, source) in source.as_table_like()?.iter() {
        let (old, Some(new)) = (old.and_then(|old| old.get(key)), new.get(key)) else {
            continue;
        };
        if old == Some(new) {
            continue;
        }

        let existing = table.get(key);
        if new.is_table() && existing.map_or(old.is_some(), Item::is_table_like) {
            update(table_at(table, key, source)?, old, (new, source));
        } else if key == "alarms" && existing.is_some() && new.is_array() {
            update_alarms(table.as_table_like_mut()?, old, (new, source));
        } else {
            put(table, key, source.clone());
        }
    }

    if let Some(inline) = table
        .as_inline_table_mut()
        .filter(|inline| key_names(&**inline) != keys_before)
    {
        respace(inline);
    }

    Some(())
}

fn key_names(table: &dyn TableLike) -> Vec<String> {
    table.iter().map(|(key, _)| key.to_owned()).collect()
}

/// Restores the spaces between the keys of an inline table. A table of several lines is left alone,
/// because it may have comments.
fn respace(table: &mut InlineTable) {
    let mut bare = table.clone();
    bare.decor_mut().clear();
    if !bare.to_string().contains('\n') {
        table.fmt();
    }
}

fn update_alarms(
    tag: &mut dyn TableLike,
    old: Option<&Tree>,
    (new, source): (&Tree, &Item),
) -> Option<()> {
    use crate::site::edit::{child, item_name};
    for name in old
        .and_then(Tree::as_array)
        .into_iter()
        .flatten()
        .filter_map(item_name)
        .filter(|name| child(new, name).is_none())
    {
        document::remove_alarm(tag, name);
    }

    for (new, source) in new.as_array()?.iter().zip(source.as_array()?) {
        let name = item_name(new)?;
        let old = old.and_then(|old| child(old, name));
        let Some(index) = document::alarm_index(tag, name) else {
            document::add_alarm(tag, source.as_inline_table()?.clone());
            continue;
        };
        if old == Some(new) {
            continue;
        }

        let source = Item::Value(source.clone());
        match tag.get_mut("alarms")? {
            Item::ArrayOfTables(list) => {
                let mut alarm = Item::Table(list.get(index)?.clone());
                update(&mut alarm, old, (new, &source));
                *list.get_mut(index)? = alarm.into_table().ok()?;
            }
            list => {
                let slot = list.as_array_mut()?.get_mut(index)?;
                let mut alarm = Item::Value(slot.clone());
                update(&mut alarm, old, (new, &source));
                *slot = alarm.as_value()?.clone();
            }
        }
    }

    Some(())
}

/// Returns a table of a table. If it is missing, it is added without keys, in the layout of
/// `source`.
fn table_at<'t>(parent: &'t mut Item, key: &str, source: &Item) -> Option<&'t mut Item> {
    if parent.get(key).is_none() {
        let mut table = Table::new();
        table.set_implicit(true);
        put(
            parent,
            key,
            if source.is_table() {
                Item::Table(table)
            } else {
                toml_edit::value(InlineTable::new())
            },
        );
    }

    parent.as_table_like_mut()?.get_mut(key)
}

/// Sets a key. A value keeps the comment beside it. A new table is inline if the tables beside it
/// are.
fn put(parent: &mut Item, key: &str, item: Item) -> Option<()> {
    let is_parent_inline = parent.is_inline_table();
    let table = parent.as_table_like_mut()?;
    let is_inline = is_parent_inline
        || !table.is_empty() && table.iter().all(|(_, sibling)| sibling.is_inline_table());

    if let Some(old) = table.get_mut(key).and_then(Item::as_value_mut) {
        let mut value: Value = item.into_value().ok()?;
        *value.decor_mut() = old.decor().clone();
        *old = value;
    } else {
        table.insert(
            key,
            if is_inline {
                Item::Value(item.into_value().ok()?)
            } else {
                item
            },
        );
    }

    Some(())
}
