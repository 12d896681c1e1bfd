//! Adds the variables of an EPICS, OPC UA or SECoP server to a site file as tags. Existing tags and
//! comments are preserved.

use super::document;
use super::import::{ImportResult, parse_site_file};
use crate::site::write::tag_table;
use crate::{ConfigError, SiteFile};
use labkeeper_model::foreign_name::name_from_text;
use labkeeper_model::site::{TagSpec, VariableSource};
use labkeeper_model::{NAME_LEN_MAX, Name, TagPath};
use std::collections::{BTreeMap, BTreeSet};

/// The room that a tag name leaves for a suffix that makes it unique. A site has at most 100,000
/// tags.
const SUFFIX_LEN_MAX: usize = 7;

/// Adds tags to a device of a site file. Each tag comes with a suggested name, which is made valid
/// and unique. The keys that name other tags hold suggested names. A tag is skipped if the device
/// already has its variable.
pub fn import_variables(
    (text, file): (&str, &str),
    device: &Name,
    tags: Vec<(String, TagSpec)>,
) -> Result<ImportResult, ConfigError> {
    let (before, mut document) = parse_site_file(text, file)?;
    if let Some(spec) = before.devices.get(device) {
        let key = |source: &VariableSource| {
            (
                source.texts().map(|(_, text)| text.clone()),
                source.index,
                source.bit,
            )
        };
        let existing: BTreeMap<_, _> = spec
            .tags
            .iter()
            .filter_map(|(name, tag)| Some((key(tag.source.variable()?), name)))
            .collect();

        let mut names = UniqueNames {
            taken: spec.tags.keys().cloned().collect(),
            last_suffix: BTreeMap::new(),
        };
        let mut renamed = BTreeMap::new();
        let mut added = vec![];
        for (suggestion, tag) in tags {
            let known = tag
                .source
                .variable()
                .and_then(|source| existing.get(&key(source)));
            let name = known.map_or_else(|| names.take(&suggestion), |name| (*name).clone());
            renamed.entry(suggestion).or_insert_with(|| name.clone());
            added.extend(known.is_none().then_some((name, tag)));
        }

        for (name, mut tag) in added {
            let readback = tag.verify.iter_mut().map(|verify| &mut verify.readback);
            for other in readback
                .chain(tag.done.iter_mut().map(|done| &mut done.tag))
                .chain(&mut tag.stop)
                .chain(&mut tag.position)
            {
                if let Some(name) = renamed.get(other.as_str()) {
                    other.clone_from(name);
                }
            }
            // An earlier import may have added the variable as a read-only tag.
            if let Some(stop) = &tag.stop
                && let Some(known) = spec.tags.get(stop)
                && known.stop_value().is_none()
            {
                tag.stop = None;
            }

            document::add_tag(
                &mut document,
                &TagPath::new(&spec.segment, device, &name),
                tag_table(&tag),
            );
        }
    }

    let text = document.to_string();
    Ok(ImportResult {
        after: SiteFile::parse(&text, file)?,
        text,
        before,
    })
}

struct UniqueNames {
    taken: BTreeSet<Name>,
    /// The last number that was appended to each stem.
    last_suffix: BTreeMap<String, u32>,
}

impl UniqueNames {
    /// Converts a suggestion to a free name in lower case. A name that is too long keeps its end,
    /// which is the most specific part.
    fn take(&mut self, suggestion: &str) -> Name {
        let joined = name_from_text(suggestion, "_");
        let stem = joined[joined.len().saturating_sub(NAME_LEN_MAX - SUFFIX_LEN_MAX)..]
            .trim_start_matches('_');
        let stem = if stem.is_empty() { "tag" } else { stem };

        let suffix = self.last_suffix.entry(stem.to_owned()).or_default();
        loop {
            *suffix += 1;
            let text = if *suffix == 1 {
                stem.to_owned()
            } else {
                format!("{stem}_{suffix}")
            };
            let name = Name::new(&text)
                .expect("it has only letters, digits and inner underscores, and is short enough");
            if self.taken.insert(name.clone()) {
                return name;
            }
        }
    }
}

/// Returns the distinct PV names of a list, such as the output of `dbl`. White space, commas and
/// semicolons separate the names. A line that starts with `#` is a comment, and so is the rest of a
/// line from a separate `#`.
pub fn parse_names(text: &str) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let words = text.lines().flat_map(|line| {
        let words = line
            .split(|c: char| c.is_whitespace() || c == ',' || c == ';')
            .map(|word| word.trim_matches(['"', '\'', '\u{feff}']));
        words.take_while(|word| !word.starts_with('#'))
    });
    words
        .filter(|word| !word.is_empty() && seen.insert(*word))
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::ValueType;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    const SITE: &str = "[site]\nname = \"Lab\"\n[segments.hall]\n[devices.ioc]\nsegment = \"hall\"\ndriver = \"epics\"\n\
                        address = \"ioc:5064\"\n# By hand\ntags.e = { pv = \"BL:E\", type = \"f64\" }\n";

    fn import(names: &[&str]) -> ImportResult {
        let tag = |pv: &&str| {
            let source = VariableSource {
                pv: Some(format!("BL:{pv}")),
                ..VariableSource::default()
            };
            (
                (*pv).to_owned(),
                TagSpec {
                    source: source.into(),
                    value_type: ValueType::F64,
                    ..TagSpec::default()
                },
            )
        };
        import_variables(
            (SITE, "site.toml"),
            &Name::new("ioc").unwrap(),
            names.iter().map(tag).collect(),
        )
        .unwrap()
    }

    #[test]
    fn import_skips_known_variables_and_makes_names_unique() {
        let imported = import(&["E", "e", "E.RBV", "E:RBV", "{}"]);
        let tags: Vec<_> = imported
            .after
            .site
            .tags()
            .map(|(path, _, tag)| format!("{} {}", path.tag(), tag.source))
            .collect();
        assert_eq!(
            tags,
            [
                "e BL:E",
                "e_2 BL:e",
                "e_rbv BL:E.RBV",
                "e_rbv_2 BL:E:RBV",
                "tag BL:{}"
            ]
        );
        assert!(imported.text.contains("# By hand"));
    }

    #[test]
    fn imported_names_keep_accented_letters() {
        let imported = import(&["Kühlwasser", "Débit"]);
        let tags = &imported.after.site.devices["ioc"].tags;

        assert!(
            tags.contains_key("kuehlwasser") && tags.contains_key("debit"),
            "{:?}",
            tags.keys()
        );
    }

    #[test]
    fn names_are_read_from_lists_of_any_usual_shape() {
        let text = "# From dbl\r\nA:x\r\n\r\n  \"A:y\", A:z;A:x\tB#1 # a comment\n";
        assert_eq!(parse_names(text), ["A:x", "A:y", "A:z", "B#1"]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn every_listed_name_becomes_one_tag(text in "([a-bé_:.\"#]{1,70}[ ,\n]){0,8}") {
            let names = parse_names(&text);
            let imported = import(&names.iter().map(String::as_str).collect::<Vec<_>>());
            prop_assert_eq!(imported.after.site.tags().count(), names.len() + 1);
        }
    }
}
