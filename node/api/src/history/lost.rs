//! Tags that have a past, and that the site does not declare: it has lost them, or samples were brought in of something that it never had.
//!
//! Only the history has their names.

use super::{History, impossible};
use crate::choice::Choice;
use crate::error::ApiError;
use labkeeper_history::files::day_of;
use labkeeper_history::series::{Series, split};
use labkeeper_model::{Selector, TagPath};
use tokio::task::spawn_blocking;

impl History {
    /// The first of some globs that stands for no tag, neither of the site nor of those that were found.
    pub(crate) fn named_in_vain<'t>(&self, texts: &'t [String], found: &[Series]) -> Option<&'t str> {
        let declared = self.tags.cluster.read(|machine| machine.site().clone());
        let is_in_vain = |text: &&String| {
            let glob = Selector::parse(split(text).0);
            let names = |tag: &TagPath| glob.as_ref().is_ok_and(|glob| glob.matches(tag));
            !declared.tags().any(|(path, ..)| names(&path)) && !found.iter().any(|series| names(&series.tag))
        };
        texts.iter().find(is_in_vain).map(String::as_str)
    }

    /// What some globs stand for among the tags that the site does not declare, and of which there is a past since a time. One that has another name
    /// now is told under that.
    pub(super) async fn lost(&self, texts: &[String], from_ms: i64) -> Result<Vec<Series>, ApiError> {
        let (choice, recorder) = (Choice::parse(texts)?, self.recorder.clone());
        let thread = self.threads.clone().acquire_owned().await.map_err(impossible)?;
        let named = spawn_blocking(move || {
            let _thread = thread;
            recorder.names(day_of(from_ms))
        });
        let named = named.await.map_err(impossible)?.map_err(impossible)?;
        let declared = self.tags.cluster.read(|machine| machine.site().clone());
        let is_former = |series: &Series| declared.tags().any(|(_, _, tag)| tag.was.iter().any(|former| former.tag == series.tag));
        let series = named.iter().filter_map(|name| Series::parse(name).ok());
        Ok(series.filter(|series| choice.has(series) && declared.tag(&series.tag).is_none() && !is_former(series)).collect())
    }
}
