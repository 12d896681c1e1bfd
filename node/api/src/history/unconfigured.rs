//! Finds tags that have history but are not in the site configuration. They were either removed
//! from the site, or imported without ever being configured.
//!
//! Their names exist only in the history.

use super::threads::on_thread;
use super::{History, internal_error};
use crate::error::ApiError;
use crate::history::series_filter::SeriesFilter;
use labkeeper_history::files::day_of;
use labkeeper_history::series::{Series, split_setpoint_suffix};
use labkeeper_model::{Selector, TagPath};

impl History {
    /// Returns the first glob that matches neither a configured tag nor one of the series in
    /// `found`.
    pub(crate) fn first_unmatched_glob<'t>(
        &self,
        texts: &'t [String],
        found: &[Series],
    ) -> Option<&'t str> {
        let site = self.tags.cluster.read(|machine| machine.site().clone());
        let is_unmatched = |text: &&String| {
            let glob = Selector::parse(split_setpoint_suffix(text).0);
            let is_match = |tag: &TagPath| glob.as_ref().is_ok_and(|glob| glob.matches(tag));
            !found.iter().any(|series| is_match(&series.tag))
                && !site.tags().any(|(path, ..)| is_match(&path))
        };
        texts.iter().find(is_unmatched).map(String::as_str)
    }

    /// Returns the unconfigured series that match the globs and have history since `from_ms`. A
    /// renamed tag is left out, because it is returned under its current name.
    pub(super) async fn unconfigured_series(
        &self,
        texts: &[String],
        from_ms: i64,
    ) -> Result<Vec<Series>, ApiError> {
        let filter = SeriesFilter::parse(texts)?;
        let recorder = self.recorder.clone();

        let names = on_thread(&self.threads, move || {
            recorder.series_names(day_of(from_ms))
        });
        let names = names.await?.map_err(internal_error)?;

        let site = self.tags.cluster.read(|machine| machine.site().clone());
        let is_former = |series: &Series| {
            site.tags()
                .any(|(_, _, tag)| tag.was.iter().any(|former| former.tag == series.tag))
        };

        let series = names.iter().filter_map(|name| Series::parse(name).ok());
        Ok(series
            .filter(|series| {
                filter.matches(series) && site.tag(&series.tag).is_none() && !is_former(series)
            })
            .collect())
    }
}
