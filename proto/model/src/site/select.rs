//! Finds the tags that selectors match. Device and tag names without wildcards are looked up, so
//! their cost does not grow with the site.

use super::{DeviceSpec, SiteSpec, TagSpec};
use crate::{Name, Selector, TagPath};
use std::collections::{BTreeMap, btree_map};
use std::ops::Bound;

impl SiteSpec {
    /// Returns the tags that match any of the selectors, or all tags if there is no selector. They
    /// are sorted by path.
    pub fn select(&self, selectors: &[Selector]) -> Vec<(TagPath, (&DeviceSpec, &TagSpec))> {
        if selectors.is_empty() {
            return self.select(&[Selector::all()]);
        }
        let mut selected = Vec::new();
        for (position, selector) in selectors.iter().enumerate() {
            self.visit_candidates(selector, |(device_name, device), (tag_name, tag)| {
                let names = [
                    device.segment.as_str(),
                    device_name.as_str(),
                    tag_name.as_str(),
                ];
                // The search for a duplicate ends at the previous match, so a tag is compared with
                // each selector at most twice.
                if selector.matches_names(names)
                    && !selectors[..position]
                        .iter()
                        .rev()
                        .any(|earlier| earlier.matches_names(names))
                {
                    selected.push((
                        TagPath::new(&device.segment, device_name, tag_name),
                        (device, tag),
                    ));
                }
            });
        }
        selected.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        selected
    }

    /// Visits the tags that have the selector's literal names.
    fn visit_candidates<'s>(
        &'s self,
        selector: &Selector,
        mut visit: impl FnMut((&'s Name, &'s DeviceSpec), (&'s Name, &'s TagSpec)),
    ) {
        let [segment_name, device_name, tag_name] = selector.literal_names();
        for (name, device) in entries(&self.devices, device_name) {
            if segment_name.is_none_or(|segment| segment == device.segment.as_str()) {
                entries(&device.tags, tag_name).for_each(|tag| visit((name, device), tag));
            }
        }
    }
}

/// Returns the entry with this name, or all entries if no name is given.
fn entries<'m, T>(map: &'m BTreeMap<Name, T>, name: Option<&str>) -> btree_map::Range<'m, Name, T> {
    let bound = name.map_or(Bound::Unbounded, Bound::Included);
    map.range::<str, _>((bound, bound))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The order of the paths differs from that of the device names.
    fn site() -> SiteSpec {
        let name = |text: &str| Name::new(text).expect("a name");
        let device = |(segment, device): (&str, &str)| {
            let tags = ["a", "b"].map(|tag| (name(tag), TagSpec::default())).into();
            (
                name(device),
                DeviceSpec {
                    segment: name(segment),
                    tags,
                    ..DeviceSpec::default()
                },
            )
        };
        SiteSpec {
            devices: [("b", "a"), ("a", "b"), ("a", "b-1")].map(device).into(),
            ..SiteSpec::default()
        }
    }

    #[test]
    fn selection_equals_a_scan_of_all_tags() {
        let site = site();
        let parts = ["a", "b", "x", "b*", "**"];
        let mut texts = ["a", "a/b", "**/a", "a/**/b/a", "a/b/a/**", "a/b/a/b"]
            .map(str::to_owned)
            .to_vec();
        texts.extend((0..125).map(|n| [parts[n / 25], parts[n / 5 % 5], parts[n % 5]].join("/")));
        for first in &texts {
            for second in &texts {
                let pair = [first, second].map(|text| Selector::parse(text).expect("a selector"));
                let mut scanned: Vec<TagPath> = site.tags().map(|(path, ..)| path).collect();
                scanned.retain(|path| pair.iter().any(|selector| selector.matches(path)));
                scanned.sort();
                let selected: Vec<TagPath> = site
                    .select(&pair)
                    .into_iter()
                    .map(|(path, _)| path)
                    .collect();
                assert_eq!(selected, scanned, "{first} and {second}");
            }
        }
        assert_eq!(site.select(&[]).len(), 6);
    }

    #[test]
    fn tags_without_the_literal_names_are_not_visited() {
        for (text, expected) in [
            ("a/b/a", 1),
            ("a/b/*", 2),
            ("*/b", 2),
            ("*/*/a", 3),
            ("a", 4),
            ("b/b/a", 0),
        ] {
            let mut visited = 0;
            site().visit_candidates(&Selector::parse(text).expect("a selector"), |_, _| {
                visited += 1
            });
            assert_eq!(visited, expected, "{text}");
        }
    }
}
