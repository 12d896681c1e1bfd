//! Replaces the former names of tags when a screen or a preset is read. The stored text does not
//! change (ADR 0069). Does no I/O.

use labkeeper_config::PresetRow;
use labkeeper_model::site::{Renames, SiteSpec};
use labkeeper_model::{Selector, TagPath, Value};
use labkeeper_proto::v1;
use std::collections::BTreeSet;

/// Multiplies without the rounding error in the last digits, which an integer tag would refuse.
fn convert(number: f64, factor: f64) -> f64 {
    format!("{:.14e}", number * factor)
        .parse()
        .unwrap_or(number * factor)
}

/// Gives rows their current tags and units. A row keeps its former name if the tag has another row,
/// so the review refuses it.
pub(crate) fn follow_in_rows(site: &SiteSpec, rows: &mut [PresetRow]) {
    if rows.iter().all(|row| site.tag(&row.tag).is_some()) {
        return;
    }

    let renames = site.renames();
    let mut tags: BTreeSet<TagPath> = rows.iter().map(|row| row.tag.clone()).collect();
    for row in rows {
        let Some(rename) = renames
            .get(&row.tag)
            .filter(|rename| tags.insert(rename.tag.clone()))
        else {
            continue;
        };

        row.tag.clone_from(&rename.tag);
        if let (Some(factor), Some(number), Some((_, spec))) =
            (rename.factor, row.value.as_f64(), site.tag(&row.tag))
        {
            row.value = Value::F64(convert(number, factor));
            row.unit.clone_from(&spec.unit);
        }
    }
}

/// Gives a screen the current names of its tags, and converts its ranges and thresholds.
pub(super) fn follow_in_screen(site: &SiteSpec, mut screen: v1::Screen) -> v1::Screen {
    let renames = site.renames();
    for card in &mut screen.cards {
        rename(&renames, &mut card.tag);
        rename(&renames, &mut card.readback);
        card.tags = card
            .tags
            .iter()
            .flat_map(|text| follow_selector(site, &renames, text))
            .collect();

        for trace in &mut card.traces {
            if let Some(factor) = rename(&renames, &mut trace.tag) {
                (trace.min, trace.max) = convert_range(trace.min, trace.max, factor);
            }
        }

        for item in &mut card.items {
            rename(&renames, &mut item.operate);
            let former = item.tag.clone();
            let Some(factor) = rename(&renames, &mut item.tag) else {
                continue;
            };

            if !item.states.is_empty() || (factor < 0.0 && item.symbol != "value") {
                // The symbol would show a wrong state, so it shows an unknown tag instead.
                item.tag = former;
            } else {
                (item.min, item.max) = convert_range(item.min, item.max, factor);
                item.on_above = item.on_above.map(|threshold| convert(threshold, factor));
            }
        }
    }

    screen
}

/// Replaces a former name. Returns the factor of its values, if it has one.
fn rename(renames: &Renames, tag: &mut String) -> Option<f64> {
    let current = renames.get(&TagPath::parse(tag).ok()?)?;
    *tag = current.tag.to_string();
    current.factor
}

fn convert_range(min: Option<f64>, max: Option<f64>, factor: f64) -> (Option<f64>, Option<f64>) {
    let [min, max] = [min, max].map(|end| end.map(|end| convert(end, factor)));
    if factor < 0.0 { (max, min) } else { (min, max) }
}

/// Returns selectors that also match the tags which a selector has lost through a rename. The glob
/// of a renamed device stays one glob.
fn follow_selector(site: &SiteSpec, renames: &Renames, text: &str) -> Vec<String> {
    let Ok(glob) = Selector::parse(text) else {
        return vec![text.to_owned()];
    };

    let lost: Vec<_> = renames
        .iter()
        .filter(|(former, rename)| glob.matches(former) && !glob.matches(&rename.tag))
        .collect();
    let Some((former, first)) = lost.first() else {
        return vec![text.to_owned()];
    };

    let is_still_used =
        glob.literal().is_none() && site.tags().any(|(path, ..)| glob.matches(&path));
    let parts = text.split('/').zip(
        former
            .as_str()
            .split('/')
            .zip(first.tag.as_str().split('/')),
    );
    let renamed = parts
        .map(|(part, (old, new))| if part == old { new } else { part })
        .collect::<Vec<_>>()
        .join("/");

    if !is_still_used
        && Selector::parse(&renamed)
            .is_ok_and(|glob| lost.iter().all(|(_, rename)| glob.matches(&rename.tag)))
    {
        return vec![renamed];
    }

    let tags: BTreeSet<String> = lost
        .iter()
        .map(|(_, rename)| rename.tag.to_string())
        .collect();
    is_still_used
        .then(|| text.to_owned())
        .into_iter()
        .chain(tags)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Name;
    use labkeeper_model::site::{DeviceSpec, FormerName, TagSpec};

    fn path(text: &str) -> TagPath {
        TagPath::parse(text).expect("a path")
    }

    /// The device `old` is now `psu`, and its `u` in V is now `voltage` in mV. Two tags claim one
    /// former name.
    fn site() -> SiteSpec {
        let name = |text: &str| Name::new(text).expect("a name");
        let tags = [
            ("voltage", "a/old/u", Some(1e3)),
            ("x", "a/old/both", None),
            ("y", "a/old/both", None),
            ("z", "a/psu/x", None),
        ];
        let tags = tags.into_iter().map(|(tag, former, factor)| {
            (
                name(tag),
                TagSpec {
                    unit: "mV".into(),
                    was: vec![FormerName {
                        tag: path(former),
                        factor,
                    }],
                    ..TagSpec::default()
                },
            )
        });
        let psu = DeviceSpec {
            segment: name("a"),
            tags: tags.collect(),
            ..DeviceSpec::default()
        };
        SiteSpec {
            devices: [(name("psu"), psu)].into(),
            ..SiteSpec::default()
        }
    }

    #[test]
    fn rows_follow_only_an_unambiguous_rename() {
        let row = |tag: &str, value, unit: &str| PresetRow {
            tag: path(tag),
            value: Value::F64(value),
            unit: unit.into(),
            wait: true,
        };
        let mut rows = [
            row("a/old/u", 1.005, "V"),
            row("a/old/both", 1.0, ""),
            row("a/psu/x", 1.0, ""),
        ];
        follow_in_rows(&site(), &mut rows);
        assert_eq!(
            rows,
            [
                row("a/psu/voltage", 1005.0, "mV"),
                row("a/old/both", 1.0, ""),
                row("a/psu/x", 1.0, "")
            ]
        );
        let mut both_names = [row("a/old/u", 1.0, "V"), row("a/psu/voltage", 2.0, "mV")];
        follow_in_rows(&site(), &mut both_names);
        assert_eq!(both_names[0].tag, path("a/old/u"));
    }

    #[test]
    fn screens_follow_in_tags_globs_and_ranges() {
        let screen = |tag: &str, globs: [&str; 3], max: f64| {
            let traces = vec![v1::Trace {
                tag: tag.into(),
                max: Some(max),
                ..Default::default()
            }];
            let items = vec![v1::DrawingItem {
                tag: tag.into(),
                operate: tag.into(),
                on_above: Some(max),
                ..Default::default()
            }];
            let tags = globs.map(str::to_owned).to_vec();
            let card = v1::Card {
                tag: tag.into(),
                readback: tag.into(),
                tags,
                traces,
                items,
                ..Default::default()
            };
            v1::Screen {
                cards: vec![card],
                ..Default::default()
            }
        };
        let followed = follow_in_screen(
            &site(),
            screen("a/old/u", ["a/old/*", "a/**", "a/*/u*"], 5.0),
        );
        assert_eq!(
            followed,
            screen("a/psu/voltage", ["a/psu/*", "a/**", "a/psu/voltage"], 5e3)
        );
    }
}
