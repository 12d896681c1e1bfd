//! Gaps in the history and their reasons. A gap is a period without samples. A bad sample is not a
//! gap, because its quality gives the reason.

use labkeeper_proto::v1;
use std::fmt;

/// Why a period has no samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GapReason {
    NoOwner,
    NotHere,
    Lost,
    Overload,
    Disk,
    Clock,
    Expired,
    NotRecorded,
}

impl GapReason {
    /// Every reason with its wire value, its stable keyword and its description.
    pub const TABLE: [(Self, v1::HistoryGapReason, &'static str, &'static str); 8] = [
        (
            Self::NoOwner,
            v1::HistoryGapReason::NoOwner,
            "no_owner",
            "no node controlled the segment",
        ),
        (
            Self::NotHere,
            v1::HistoryGapReason::NotHere,
            "not_here",
            "another node has the data, which will be fetched",
        ),
        (
            Self::Lost,
            v1::HistoryGapReason::Lost,
            "lost",
            "the data was recorded but has been lost",
        ),
        (
            Self::Overload,
            v1::HistoryGapReason::Overload,
            "overload",
            "samples arrived faster than they could be written",
        ),
        (
            Self::Disk,
            v1::HistoryGapReason::Disk,
            "disk",
            "the disk was full or failed",
        ),
        (
            Self::Clock,
            v1::HistoryGapReason::Clock,
            "clock",
            "the owner's clock was set",
        ),
        (
            Self::Expired,
            v1::HistoryGapReason::Expired,
            "expired",
            "no data is retained for this period",
        ),
        (
            Self::NotRecorded,
            v1::HistoryGapReason::NotRecorded,
            "not_recorded",
            "the tag did not exist or was not recorded",
        ),
    ];

    /// Returns the stable keyword.
    pub fn as_str(self) -> &'static str {
        Self::TABLE
            .iter()
            .find(|row| row.0 == self)
            .map_or("", |row| row.2)
    }

    /// Parses a keyword. An unknown keyword, written by a later version, is treated as `Lost`.
    pub fn from_keyword(keyword: &str) -> Self {
        Self::TABLE
            .iter()
            .find(|row| row.2 == keyword)
            .map_or(Self::Lost, |row| row.0)
    }

    /// Returns the human-readable description.
    pub fn describe(self) -> &'static str {
        Self::TABLE
            .iter()
            .find(|row| row.0 == self)
            .map_or("", |row| row.3)
    }
}

impl From<GapReason> for v1::HistoryGapReason {
    fn from(reason: GapReason) -> Self {
        GapReason::TABLE
            .iter()
            .find(|row| row.0 == reason)
            .map_or(Self::Unspecified, |row| row.1)
    }
}

impl From<v1::HistoryGapReason> for GapReason {
    /// An unknown reason, sent by a later version, is treated as `Lost`.
    fn from(wire: v1::HistoryGapReason) -> Self {
        Self::TABLE
            .iter()
            .find(|row| row.1 == wire)
            .map_or(Self::Lost, |row| row.0)
    }
}

/// What is known about a gap besides its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GapDetail {
    None,
    /// Only the queried tag has lost samples. Holds their number, or 0 if that is not known.
    TagSamples(u64),
    /// This node has the missing data.
    AtNode(String),
    /// An explanation for users.
    Text(String),
}

impl GapDetail {
    /// Returns the detail for an explanation that may be empty.
    pub fn text(text: &str) -> Self {
        if text.is_empty() {
            Self::None
        } else {
            Self::Text(text.to_owned())
        }
    }
}

/// A period without samples.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// Start: UTC, milliseconds.
    pub from_ms: i64,
    /// End, exclusive: UTC, milliseconds.
    pub to_ms: i64,
    pub reason: GapReason,
    pub detail: GapDetail,
}

impl Gap {
    /// Returns whether only the queried tag has lost samples. Such a gap can contain the samples
    /// that were kept.
    pub fn is_loss_of_one_tag(&self) -> bool {
        matches!(self.detail, GapDetail::TagSamples(_))
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.reason.describe())?;

        match &self.detail {
            GapDetail::TagSamples(0) => f.write_str(": an unknown number of samples of this tag"),
            GapDetail::TagSamples(count) => write!(f, ": {count} samples of this tag"),
            GapDetail::AtNode(node) => write!(f, ": from {node}"),
            GapDetail::Text(text) => write!(f, ": {text}"),
            GapDetail::None => Ok(()),
        }
    }
}

/// Sorts gaps, clips them to the time range, and joins touching gaps that have the same reason and
/// detail.
pub fn normalize_gaps(mut gaps: Vec<Gap>, from_ms: i64, to_ms: i64) -> Vec<Gap> {
    gaps.sort_by_key(|gap| (gap.from_ms, gap.to_ms));

    let mut joined: Vec<Gap> = vec![];
    for gap in gaps {
        let gap = Gap {
            from_ms: gap.from_ms.max(from_ms),
            to_ms: gap.to_ms.min(to_ms),
            ..gap
        };
        match joined.last_mut() {
            _ if gap.from_ms >= gap.to_ms => {}
            Some(last)
                if last.reason == gap.reason
                    && last.detail == gap.detail
                    && last.to_ms >= gap.from_ms =>
            {
                last.to_ms = last.to_ms.max(gap.to_ms);
            }
            _ => joined.push(gap),
        }
    }

    joined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_round_trips_through_wire_value_and_keyword() {
        for (reason, wire, ..) in GapReason::TABLE {
            assert_eq!(
                (v1::HistoryGapReason::from(reason), GapReason::from(wire)),
                (wire, reason)
            );
            assert_eq!(GapReason::from_keyword(reason.as_str()), reason);
        }
    }

    #[test]
    fn gaps_are_clipped_and_joined() {
        let gap = |from_ms, to_ms, reason| Gap {
            from_ms,
            to_ms,
            reason,
            detail: GapDetail::None,
        };
        let gaps = vec![
            gap(50, 60, GapReason::Disk),
            gap(0, 10, GapReason::NoOwner),
            gap(10, 20, GapReason::NoOwner),
            gap(90, 99, GapReason::Clock),
        ];
        assert_eq!(
            normalize_gaps(gaps, 5, 80),
            [gap(5, 20, GapReason::NoOwner), gap(50, 60, GapReason::Disk)]
        );
    }

    #[test]
    fn scope_of_a_gap_does_not_depend_on_its_text() {
        let gap = |detail| Gap {
            from_ms: 0,
            to_ms: 1,
            reason: GapReason::Overload,
            detail,
        };
        let of_tag = gap(GapDetail::TagSamples(7));
        let of_segment = gap(GapDetail::text("7 samples of this tag"));

        assert_eq!(of_tag.to_string(), of_segment.to_string());
        assert!(of_tag.is_loss_of_one_tag());
        assert!(!of_segment.is_loss_of_one_tag());
    }
}
