//! Naming, merge policy and retention policy for files of samples and of hourly rollups.
//!
//! ```text
//!   samples/cryo.2026-12-17.42.parquet      segment, UTC day, and a number that is local to this node
//!   hours/cryo.2026-12-06.7.parquet         named after the first day of a 32-day period
//! ```
//!
//! Each file's footer describes its contents. There is no separate index that could disagree with
//! the files.

use crate::import::base_segment;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

/// A day, in milliseconds.
pub const DAY_MS: i64 = 86_400_000;
/// Target size of a merged file. A node holds this much in memory while it merges, and a slow disk
/// needs a tenth of a second to open such a file.
const FULL_BYTES: u64 = 32 * 1024 * 1024;
/// The files of a day are merged this long after its end, so that late data has arrived.
const MERGE_DELAY_MS: i64 = 3_600_000;

/// The parsed name of a history file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileName {
    pub segment: String,
    /// Days since 1970. The file may also contain the last second of the previous day.
    pub day: i64,
    /// Distinguishes files of the same segment and day.
    pub number: u64,
}

/// File names with their sizes in bytes.
pub type Files = BTreeMap<FileName, u64>;

/// The resolution of a file. It determines how many days one file can cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// Raw samples, at most one day per file.
    Samples,
    /// Hourly rollups, at most 32 days per file.
    Hours,
}

impl Tier {
    const fn days(self) -> i64 {
        match self {
            Self::Samples => 1,
            Self::Hours => 32,
        }
    }

    /// Returns the days that a file named after `day` covers.
    pub const fn period(self, day: i64) -> Range<i64> {
        day..day + self.days()
    }

    /// Returns the first day of the period that contains `day`. Files are named after it.
    pub const fn period_start(self, day: i64) -> i64 {
        day - day.rem_euclid(self.days())
    }
}

/// Returns the UTC day of a timestamp, in days since 1970.
pub fn day_of(time_ms: i64) -> i64 {
    time_ms.div_euclid(DAY_MS)
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since = Duration::from_secs(u64::try_from(self.day).unwrap_or(0) * 86_400);
        let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + since).to_string();
        write!(
            f,
            "{}.{}.{}.parquet",
            self.segment,
            time.split('T').next().unwrap_or_default(),
            self.number
        )
    }
}

impl FileName {
    /// Parses a file name. Returns `None` if it is not the name of a history file.
    pub fn parse(text: &str) -> Option<Self> {
        let (rest, number) = text.strip_suffix(".parquet")?.rsplit_once('.')?;
        let (segment, day) = rest.rsplit_once('.')?;
        let time = humantime::parse_rfc3339(&format!("{day}T00:00:00Z")).ok()?;
        let day = i64::try_from(time.duration_since(UNIX_EPOCH).ok()?.as_secs() / 86_400).ok()?;

        let name = Self {
            segment: segment.to_owned(),
            day,
            number: number.parse().ok()?,
        };
        (name.to_string() == text).then_some(name)
    }
}

/// A set of (segment, day) pairs.
pub type SegmentDays = BTreeSet<(String, i64)>;

/// Returns whether `day` ended long enough ago for late data to have arrived.
pub const fn is_day_closed(day: i64, now_ms: i64) -> bool {
    now_ms >= (day + 1) * DAY_MS + MERGE_DELAY_MS
}

/// Returns the first of [`groups_to_merge`].
pub fn files_to_merge(
    files: &Files,
    tier: Tier,
    now_ms: i64,
    importing: &SegmentDays,
) -> Option<Vec<FileName>> {
    groups_to_merge(files, tier, now_ms, importing).next()
}

/// Returns the next group of small files to merge, for each segment and period. A group is due
/// when the period is closed and no import into it is in progress, or when the files add up to the
/// target size.
pub fn groups_to_merge(
    files: &Files,
    tier: Tier,
    now_ms: i64,
    importing: &SegmentDays,
) -> impl Iterator<Item = Vec<FileName>> {
    let mut days: BTreeMap<(&str, i64), Vec<(&FileName, u64)>> = BTreeMap::new();
    for (name, bytes) in files.iter().filter(|(_, bytes)| **bytes < FULL_BYTES / 2) {
        days.entry((&name.segment, name.day))
            .or_default()
            .push((name, *bytes));
    }

    days.into_iter().filter_map(move |((segment, day), small)| {
        let is_closed = is_day_closed(day + tier.days() - 1, now_ms)
            && !importing.contains(&(segment.to_owned(), day));

        let mut bytes = 0;
        let mut fits = |(_, size): &(&FileName, u64)| {
            let fits = bytes < FULL_BYTES;
            bytes += if fits { *size } else { 0 };
            fits
        };
        let group: Vec<FileName> = small
            .into_iter()
            .take_while(&mut fits)
            .map(|(name, _)| name.clone())
            .collect();

        (group.len() > 1 && (is_closed || bytes >= FULL_BYTES)).then_some(group)
    })
}

/// Returns the oldest day within the retention period.
pub fn oldest_retained_day(now_ms: i64, retention: Duration) -> i64 {
    day_of(now_ms.saturating_sub(i64::try_from(retention.as_millis()).unwrap_or(i64::MAX)))
}

/// Returns the files to delete: those older than the retention period, and then the oldest until
/// the rest fits into `bytes_max`.
pub fn files_to_delete(
    files: &Files,
    now_ms: i64,
    retention: Duration,
    bytes_max: u64,
) -> Vec<FileName> {
    let oldest_day = oldest_retained_day(now_ms, retention);
    let mut bytes: u64 = files.values().sum();
    let mut by_day: Vec<(&FileName, u64)> =
        files.iter().map(|(name, bytes)| (name, *bytes)).collect();
    // A day's corrections must outlive the samples that they correct.
    let is_imported = |name: &FileName| base_segment(&name.segment) != name.segment;
    by_day.sort_by_key(|(name, _)| (name.day, is_imported(name), name.number));

    let should_delete = |(name, size): &(&FileName, u64)| {
        let should_delete = name.day < oldest_day || bytes > bytes_max;
        bytes -= if should_delete { *size } else { 0 };
        should_delete
    };
    let mut deleted: Vec<FileName> = by_day
        .into_iter()
        .take_while(should_delete)
        .map(|(name, _)| name.clone())
        .collect();

    // The rollups of a day's recording include its corrections, which would then count twice.
    let last_day = deleted.last().map(|last| last.day);
    let of_last_day = || files.keys().filter(|name| Some(name.day) == last_day);
    let is_recording_deleted = |segment: &str| {
        let mut recorded = of_last_day()
            .filter(|name| name.segment == segment)
            .peekable();
        recorded.peek().is_some() && recorded.all(|name| deleted.contains(name))
    };
    let imports: Vec<FileName> = of_last_day()
        .filter(|name| is_imported(name) && !deleted.contains(name))
        .filter(|name| is_recording_deleted(base_segment(&name.segment)))
        .cloned()
        .collect();

    deleted.extend(imports);
    deleted
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(segment: &str, day: i64, number: u64) -> FileName {
        FileName {
            segment: segment.to_owned(),
            day,
            number,
        }
    }

    #[test]
    fn file_name_round_trips_and_foreign_names_are_ignored() {
        let name = name("hall-2.north_west", 20_804, 7);
        assert_eq!(name.to_string(), "hall-2.north_west.2026-12-17.7.parquet");
        assert_eq!(FileName::parse(&name.to_string()), Some(name));
        for other in [
            "export.parquet",
            "cryo.2026-12-17.07.parquet",
            "cryo.2026-13-17.7.parquet",
            "cryo.2026-12-17.7.parquet.tmp",
            ".parquet",
        ] {
            assert_eq!(FileName::parse(other), None, "{other}");
        }
    }

    #[test]
    fn files_are_merged_when_the_day_is_closed_or_they_are_large() {
        let files: Files = (0..40)
            .map(|number| (name("cryo", 9, number), 1_000_000))
            .chain([(name("hall", 9, 1), 5)])
            .collect();
        let end_of_day = 10 * DAY_MS - 1;
        let no_imports = SegmentDays::new();
        let importing = SegmentDays::from([("cryo".into(), 9)]);
        assert_eq!(
            files_to_merge(&files, Tier::Samples, end_of_day, &no_imports).map(|group| group.len()),
            Some(34),
            "enough files to reach 32 MiB"
        );
        let few: Files = files
            .into_iter()
            .filter(|(name, _)| name.number < 5)
            .collect();
        assert_eq!(
            files_to_merge(&few, Tier::Samples, end_of_day, &no_imports),
            None
        );
        assert_eq!(
            files_to_merge(
                &few,
                Tier::Samples,
                10 * DAY_MS + MERGE_DELAY_MS,
                &no_imports
            )
            .map(|group| group.len()),
            Some(5)
        );
        assert_eq!(
            files_to_merge(
                &few,
                Tier::Samples,
                10 * DAY_MS + MERGE_DELAY_MS,
                &importing
            ),
            None,
            "an import into that day is in progress"
        );
        assert_eq!(
            files_to_merge(&few, Tier::Hours, 10 * DAY_MS + MERGE_DELAY_MS, &no_imports),
            None,
            "the 32-day period has not ended"
        );
        let one = Files::from([
            (name("cryo", 9, 41), 5_000_000),
            (name("cryo", 9, 42), FULL_BYTES),
        ]);
        assert_eq!(
            files_to_merge(&one, Tier::Samples, i64::MAX, &no_imports),
            None,
            "a large file is not merged with a single small one"
        );
    }

    #[test]
    fn oldest_files_are_deleted_first_across_segments() {
        let files = Files::from([
            (name("cryo", 5, 1), 10),
            (name("cryo", 8, 2), 10),
            (name("hall", 6, 1), 10),
            (name("hall", 9, 2), 10),
        ]);
        let deleted = |keep_days: u64, bytes| {
            files_to_delete(
                &files,
                10 * DAY_MS,
                Duration::from_secs(keep_days * 86_400),
                bytes,
            )
        };
        assert_eq!(deleted(4, 100), [name("cryo", 5, 1)]);
        assert_eq!(deleted(400, 25), [name("cryo", 5, 1), name("hall", 6, 1)]);
        assert_eq!(deleted(400, 40), []);
    }
}
