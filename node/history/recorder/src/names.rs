//! Lists the tags that have history, and finds where their history starts. It reads only file
//! footers, not samples.

use crate::recorder::Recorder;
use labkeeper_history::files::{Tier, day_of};
use labkeeper_history::import::base_segment;
use std::collections::BTreeSet;
use std::io;

impl Recorder {
    /// Returns the series that have samples or rollups from `first_day` on, as "segment/device/tag"
    /// with an optional "@setpoint".
    pub fn series_names(&self, first_day: i64) -> io::Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        let mut add = |storage_name: &str, tag: &str| {
            _ = names.insert(format!("{}/{tag}", base_segment(storage_name)))
        };

        let in_memory: Vec<_> = self
            .head
            .read()
            .segments()
            .map(|(segment, chunks)| (segment.to_owned(), chunks.clone()))
            .collect();
        for (segment, chunks) in &in_memory {
            let recent = chunks
                .values()
                .filter(|chunk| day_of(chunk.span.to_ms) >= first_day);
            recent
                .flat_map(|chunk| chunk.table.header.tags.iter())
                .for_each(|tag| add(segment, &tag.tag));
        }

        for store in [Tier::Samples, Tier::Hours]
            .into_iter()
            .filter_map(|tier| self.store(tier))
        {
            let mut seen = BTreeSet::new();
            loop {
                // Files may be merged in the meantime under a new name, so repeat until no new file
                // appears.
                let files: Vec<_> = store
                    .files()
                    .into_keys()
                    .filter(|name| seen.insert(name.clone()))
                    .collect();
                if files.is_empty() {
                    break;
                }

                for name in files
                    .iter()
                    .filter(|name| name.day >= store.tier.period_start(first_day))
                {
                    let Some(file) = store.read(name)? else {
                        continue;
                    };
                    let recent = file
                        .footer()
                        .chunks
                        .iter()
                        .filter(|(_, span)| day_of(span.to_ms) >= first_day);
                    let tables: BTreeSet<usize> = recent.map(|(table, _)| *table).collect();
                    let tags = file
                        .footer()
                        .tags()
                        .filter(|tag| tag.tables().any(|table| tables.contains(&table)));
                    tags.for_each(|tag| add(&name.segment, tag.tag));
                }
            }
        }

        Ok(names)
    }

    /// Returns the start of the first chunk that lists "device/tag", or of any chunk.
    /// `storage_name` is a segment or its imports.
    pub(crate) fn first_chunk_ms(&self, storage_name: &str, tag: Option<&str>) -> Option<i64> {
        let in_memory = self.head.read().chunks(storage_name).and_then(|chunks| {
            let listing = chunks
                .values()
                .filter(|chunk| tag.is_none_or(|tag| chunk.tag_header(tag).is_some()));
            listing.map(|chunk| chunk.span.from_ms).min()
        });

        let mut first_ms = in_memory;
        for store in [Tier::Hours, Tier::Samples]
            .into_iter()
            .filter_map(|tier| self.store(tier))
        {
            for name in store.files_for_days(storage_name, i64::MIN, i64::MAX) {
                // A chunk is stored under the day on which it ends.
                if first_ms.is_some_and(|first_ms| name.day > day_of(first_ms) + 1) {
                    break;
                }
                let Ok(Some(file)) = store.read(&name) else {
                    continue;
                };

                let lines: Vec<_> = file
                    .footer()
                    .tags()
                    .filter(|line| Some(line.tag) == tag)
                    .collect();
                let listing = file.footer().chunks.iter().filter(|(table, _)| {
                    tag.is_none() || lines.iter().any(|line| line.is_in(*table))
                });
                first_ms = listing.map(|(_, span)| span.from_ms).chain(first_ms).min();
            }
        }

        first_ms
    }
}
