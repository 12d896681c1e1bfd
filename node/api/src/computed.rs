//! Computed tags in the API: their explanation, and the measurement of their inputs before they are
//! measured themselves.

use crate::error::ApiError;
use crate::tags::Tags;
use futures::future::BoxFuture;
use labkeeper_field::computed::inputs_of;
use labkeeper_machine::commands::explain::{Explanation, Impact};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{BadReason, ErrorCode, Quality, Sample, TagPath};
use labkeeper_proto::v1;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often the relay is checked for a measured input. It is a fifth of the relay's flush
/// interval.
const RELAY_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Returns the expression of a computed tag as a note for `labkeeper why`.
pub(crate) fn explanation(site: &SiteSpec, tag: &TagPath) -> Option<Explanation> {
    let expression = site.tag(tag)?.1.source.expression()?;
    Some(Explanation {
        impact: Impact::Informs,
        topic: "tag",
        code: None,
        message: format!("{tag} is computed: {expression}"),
    })
}

/// Returns the tags that must be measured before `tags`, which are in one segment. A computed input
/// of the same segment is replaced with its own inputs. The owner of another segment measures the
/// inputs of its computed tags itself.
fn inputs_to_measure(site: &SiteSpec, tags: &[String]) -> BTreeSet<TagPath> {
    let mut pending: Vec<TagPath> = tags
        .iter()
        .filter_map(|tag| TagPath::parse(tag).ok())
        .collect();
    let mut visited = BTreeSet::new();
    let mut inputs = BTreeSet::new();

    while let Some(tag) = pending.pop() {
        for input in inputs_of(site, &tag) {
            let is_computed = site
                .tag(&input)
                .is_some_and(|(_, spec)| spec.source.expression().is_some());
            if !is_computed || input.segment() != tag.segment() {
                inputs.insert(input);
            } else if visited.insert(input.clone()) {
                pending.push(input);
            }
        }
    }

    inputs
}

impl Tags {
    /// Measures the inputs of the computed tags among `tags`, and waits until this node has the
    /// results. The future is boxed because the measurement can lead back to this function.
    pub(crate) fn measure_inputs<'a>(
        &'a self,
        site: &'a SiteSpec,
        tags: &'a [String],
        until: Instant,
    ) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async move {
            let inputs = inputs_to_measure(site, tags);
            let Some(segment) = tags.first().and_then(|tag| tag.split('/').next()) else {
                return Ok(());
            };

            let mut readings: Vec<v1::TagReading> = vec![];
            for input in &inputs {
                readings.extend(self.readings(&crate::tags::selectors(&[input.to_string()])?));
            }
            self.measure_readings(&mut readings, until).await?;

            for reading in readings {
                let Ok(path) = TagPath::parse(&reading.tag) else {
                    continue;
                };
                let Some(measured) = reading
                    .sample
                    .and_then(|sample| Sample::try_from(sample).ok())
                else {
                    continue;
                };

                // A bus of this segment has stored a usable reading before it responded.
                let is_stored =
                    path.segment() == segment && !matches!(measured.quality, Quality::Bad(_));
                while !is_stored && self.has_outdated_sample(&path, &measured) {
                    if Instant::now() >= until {
                        return Err(ApiError::new(
                            ErrorCode::NodeUnreachable,
                            format!("the input {path} was not measured in time"),
                        ));
                    }
                    sleep(RELAY_CHECK_INTERVAL).await;
                }
            }

            Ok(())
        })
    }

    /// Returns whether an evaluation would use an older sample that differs from the measured one.
    fn has_outdated_sample(&self, path: &TagPath, measured: &Sample) -> bool {
        let is_bad = |quality| matches!(quality, Quality::Bad(_));
        if measured.quality == Quality::Bad(BadReason::Quarantined) {
            return false;
        }

        self.latest
            .get(path)
            .map_or(!is_bad(measured.quality), |latest| {
                latest.sample.time < measured.time
                    && !(is_bad(latest.sample.quality) && is_bad(measured.quality))
            })
    }
}
