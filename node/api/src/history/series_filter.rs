//! Selects the series that a history request refers to.

use crate::error::ApiError;
use crate::tags::selectors;
use labkeeper_history::series::{Series, split_setpoint_suffix};
use labkeeper_model::Selector;

/// Globs over tags. A glob with the suffix "@setpoint" matches setpoint series instead. An empty
/// filter matches all tags and no setpoints.
pub(crate) struct SeriesFilter(Vec<(Selector, bool)>);

impl SeriesFilter {
    /// # Errors
    /// See [`selectors`].
    pub(crate) fn parse(texts: &[String]) -> Result<Self, ApiError> {
        let (globs, setpoint_flags): (Vec<String>, Vec<bool>) = texts
            .iter()
            .map(|text| split_setpoint_suffix(text))
            .map(|(glob, is_setpoint)| (glob.to_owned(), is_setpoint))
            .unzip();
        Ok(Self(
            selectors(&globs)?.into_iter().zip(setpoint_flags).collect(),
        ))
    }

    pub(crate) fn globs(&self) -> Vec<Selector> {
        self.0.iter().map(|(glob, _)| glob.clone()).collect()
    }

    pub(crate) fn may_match_in(&self, segment: &str) -> bool {
        self.0.is_empty() || self.0.iter().any(|(glob, _)| glob.may_match_in(segment))
    }

    /// Returns the globs that could match in a segment. `texts` are the globs from which this
    /// filter was parsed.
    pub(crate) fn texts_for(&self, texts: &[String], segment: &str) -> Vec<String> {
        texts
            .iter()
            .zip(&self.0)
            .filter(|(_, (glob, _))| glob.may_match_in(segment))
            .map(|(text, _)| text.clone())
            .collect()
    }

    pub(crate) fn matches(&self, series: &Series) -> bool {
        let is_match = |(glob, is_setpoint): &(Selector, bool)| {
            *is_setpoint == series.is_setpoint && glob.matches(&series.tag)
        };
        (self.0.is_empty() && !series.is_setpoint) || self.0.iter().any(is_match)
    }
}
