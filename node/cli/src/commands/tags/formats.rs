//! The digits and labels of tags, for tables whose own response lacks them.

use super::get;
use crate::client::Client;
use crate::output::reading::Reading;
use crate::output::terminal;
use labkeeper_model::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A request accepts this many selectors. For more tags, all tags are fetched.
const SELECTORS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct TagFormats(BTreeMap<String, Reading>);

impl TagFormats {
    /// Returns no formats unless the output is a terminal. A table is also printed if they cannot be
    /// fetched, as for a tag that has been removed.
    pub(crate) async fn fetch(client: &Client, tags: BTreeSet<&str>) -> Self {
        if tags.is_empty() || !terminal::is_terminal() {
            return Self::default();
        }

        let mut selectors: Vec<String> = tags.into_iter().map(str::to_owned).collect();
        if selectors.len() > SELECTORS_MAX {
            selectors.clear();
        }
        let readings = get::fetch(client, &selectors, false).await;

        let by_tag = |reading: Reading| (reading.tag.clone(), reading);
        Self(readings.into_iter().flatten().map(by_tag).collect())
    }

    /// Returns `None` if the tag declares neither digits nor a label for the value.
    pub(crate) fn text(&self, tag: &str, value: &Value) -> Option<String> {
        self.0.get(tag)?.declared_text(value)
    }
}
