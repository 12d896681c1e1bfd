//! Reads the history of the tags with `rate` and `stale` alarms, so that a takeover does not restart
//! their windows.

use super::past_window::Lookback;
use crate::segment::Segment;
use labkeeper_detect::{Now, PastWindow};
use labkeeper_history::query::{QueryContext, QueryResult};
use labkeeper_history::series::Series;
use labkeeper_host::task::spawn_blocking;
use labkeeper_model::AlarmId;
use labkeeper_model::site::SiteSpec;
use labkeeper_recorder::{QueryOptions, Recorder};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The row limit allows for a day at 20 Hz, and takes 35 MB during the query.
const OPTIONS: QueryOptions = QueryOptions {
    rows_max: 2_000_000,
    interval_ms: 0,
};
/// One segment is read at a time, so that a takeover leaves the other cores to control.
static READER: Semaphore = Semaphore::const_new(1);

/// Returns the windows of a segment's alarms up to `start`.
pub(super) async fn read(segment: Arc<Segment>, start: Now) -> Vec<(AlarmId, PastWindow)> {
    let groups = lookbacks_by_length(&segment.site, &segment.name);
    if groups.is_empty() {
        return vec![];
    }

    let recorder = Arc::clone(&segment.context.recorder);
    let _reader = READER.acquire().await;
    let reading = spawn_blocking(move || query(&recorder, &groups, start));
    reading.await.unwrap_or_default()
}

/// Groups a segment's alarms by the length of their windows, in milliseconds. The alarms of a group
/// share one pass over the files.
fn lookbacks_by_length(site: &SiteSpec, segment: &str) -> BTreeMap<i64, Vec<Lookback>> {
    let mut groups: BTreeMap<i64, Vec<Lookback>> = BTreeMap::new();
    for (path, device, tag) in site.tags_of(segment) {
        for alarm in &tag.alarms {
            if let Some(lookback) = Lookback::of(&path, device, tag, alarm) {
                groups.entry(lookback.length_ms).or_default().push(lookback);
            }
        }
    }
    groups
}

fn query(
    recorder: &Recorder,
    groups: &BTreeMap<i64, Vec<Lookback>>,
    start: Now,
) -> Vec<(AlarmId, PastWindow)> {
    let to_ms = start.time.as_millis();
    // A context without an owner makes the time since the last record a gap.
    let context = QueryContext {
        now_ms: to_ms,
        ..QueryContext::default()
    };

    let mut windows = vec![];
    for (length_ms, group) in groups {
        let from_ms = to_ms.saturating_sub(*length_ms);
        let series: Vec<Series> = group
            .iter()
            .map(|lookback| Series::readings(lookback.tag.clone()))
            .collect();

        let mut lookbacks = group.iter();
        let reduce = |history: QueryResult| {
            let lookback = lookbacks.next()?;
            Some((lookback.alarm.clone(), lookback.window(&history, start)))
        };

        match recorder.query_many(&series, from_ms, to_ms, &context, OPTIONS, reduce) {
            Ok(found) => windows.extend(found.into_iter().flatten()),
            Err(_) => tracing::warn!("some alarms have too many samples to refill their windows"),
        }
    }
    windows
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Name;
    use labkeeper_model::site::{AlarmKind, AlarmSpec, DeviceSpec, TagSpec};
    use std::time::Duration;

    fn stale_after(seconds: u64) -> TagSpec {
        let after = Duration::from_secs(seconds);
        let alarm = AlarmSpec {
            kind: AlarmKind::Stale { after },
            ..AlarmSpec::default()
        };
        TagSpec {
            alarms: vec![alarm],
            ..TagSpec::default()
        }
    }

    #[test]
    fn recorded_tags_of_the_segment_share_a_query_for_each_window() {
        let name = |text: &str| Name::new(text).unwrap();
        let unrecorded = TagSpec {
            record: None,
            ..stale_after(60)
        };
        let tags = [
            (name("a"), stale_after(60)),
            (name("b"), stale_after(600)),
            (name("c"), stale_after(60)),
            (name("d"), unrecorded),
        ];
        let device = DeviceSpec {
            segment: name("hall"),
            tags: tags.into_iter().collect(),
            ..DeviceSpec::default()
        };
        let site = SiteSpec {
            devices: [(name("oven"), device)].into(),
            ..SiteSpec::default()
        };

        let groups = lookbacks_by_length(&site, "hall");
        let sizes: Vec<usize> = groups.values().map(Vec::len).collect();
        assert_eq!(sizes, [2, 1]);
        assert!(lookbacks_by_length(&site, "other").is_empty());
    }
}
