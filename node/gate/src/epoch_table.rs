//! Tracks the newest epoch that has been claimed for each segment. It does no I/O;
//! [`super::state_file`] stores it in this format:
//!
//! ```text
//! labkeeper-gate 1
//! segment=cryo epoch=42 node=lab-a
//! ```

use super::claim::Claim;
use labkeeper_model::{Epoch, Name};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The first line of the state file.
const HEADER: &str = "labkeeper-gate 1";
/// Maximum number of segments. A device belongs to one segment, but may have been moved a few
/// times. More segments than this indicate a faulty or hostile client.
const SEGMENTS_MAX: usize = 64;

/// The newest claim of each segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct EpochTable {
    newest: BTreeMap<Name, Claim>,
}

/// The decision about a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ClaimVerdict {
    /// The epoch is newer than any known one. Save it, then admit the connection.
    Newer,
    /// The epoch and the node match the newest known claim. Admit the connection.
    Known,
    /// A newer epoch is known.
    Stale { newest: Epoch },
    /// Another node has the same epoch, or there are too many segments. Both indicate a serious
    /// fault.
    Refused(&'static str),
}

impl EpochTable {
    /// Decides whether to admit a claim, without changing the table.
    pub(super) fn evaluate(&self, claim: &Claim) -> ClaimVerdict {
        match self.newest.get(&claim.segment) {
            Some(known) if claim.epoch < known.epoch => ClaimVerdict::Stale {
                newest: known.epoch,
            },
            Some(known) if claim.epoch > known.epoch => ClaimVerdict::Newer,
            Some(known) if claim.node == known.node => ClaimVerdict::Known,
            Some(_) => ClaimVerdict::Refused("another node has this epoch"),
            None if self.newest.len() >= SEGMENTS_MAX => ClaimVerdict::Refused("too many segments"),
            None => ClaimVerdict::Newer,
        }
    }

    /// Returns a copy of the table that includes the claim.
    pub(super) fn with(&self, claim: &Claim) -> Self {
        let mut updated = self.clone();
        updated.newest.insert(claim.segment.clone(), claim.clone());
        updated
    }

    /// Iterates over the newest claims, ordered by segment.
    pub(super) fn claims(&self) -> impl Iterator<Item = &Claim> {
        self.newest.values()
    }

    /// Returns the content of the state file.
    pub(super) fn to_text(&self) -> String {
        let mut text = format!("{HEADER}\n");
        for claim in self.claims() {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "{claim}");
        }
        text
    }

    /// Parses the content of the state file.
    ///
    /// # Errors
    /// Returns a message that names the invalid line.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut lines = text.lines();
        if lines.next() != Some(HEADER) {
            return Err(format!("line 1 is not {HEADER:?}"));
        }

        let mut epochs = Self::default();
        for (n, line) in lines.enumerate() {
            let claim =
                Claim::parse_fields(line).map_err(|reason| format!("line {}: {reason}", n + 2))?;
            epochs.newest.insert(claim.segment.clone(), claim);
        }

        Ok(epochs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(segment: &str, epoch: Epoch, node: &str) -> Claim {
        Claim::parse_fields(&format!("segment={segment} epoch={epoch} node={node}"))
            .expect("a claim")
    }

    #[test]
    fn epochs_only_increase_and_belong_to_one_node() {
        let epochs = EpochTable::default().with(&claim("cryo", Epoch(7), "a"));
        assert_eq!(
            epochs.evaluate(&claim("cryo", Epoch(8), "b")),
            ClaimVerdict::Newer
        );
        assert_eq!(
            epochs.evaluate(&claim("cryo", Epoch(7), "a")),
            ClaimVerdict::Known
        );
        assert_eq!(
            epochs.evaluate(&claim("cryo", Epoch(6), "a")),
            ClaimVerdict::Stale { newest: Epoch(7) }
        );
        assert!(matches!(
            epochs.evaluate(&claim("cryo", Epoch(7), "b")),
            ClaimVerdict::Refused(_)
        ));
        assert_eq!(
            epochs.evaluate(&claim("hall", Epoch(1), "b")),
            ClaimVerdict::Newer,
            "each segment has its own epochs"
        );
    }

    #[test]
    fn number_of_segments_is_limited() {
        let full = (0..64).fold(EpochTable::default(), |epochs, n| {
            epochs.with(&claim(&format!("s{n}"), Epoch(1), "a"))
        });
        assert!(matches!(
            full.evaluate(&claim("s64", Epoch(1), "a")),
            ClaimVerdict::Refused(_)
        ));
        assert_eq!(
            full.evaluate(&claim("s63", Epoch(2), "a")),
            ClaimVerdict::Newer
        );
    }

    #[test]
    fn table_round_trips_and_corruption_is_detected() {
        let epochs = EpochTable::default()
            .with(&claim("cryo", Epoch(7), "a"))
            .with(&claim("hall", Epoch::MAX, "b"));
        assert_eq!(
            epochs.to_text(),
            "labkeeper-gate 1\nsegment=cryo epoch=7 node=a\nsegment=hall epoch=18446744073709551615 node=b\n"
        );
        assert_eq!(EpochTable::parse(&epochs.to_text()), Ok(epochs));
        assert_eq!(
            EpochTable::parse(""),
            Err("line 1 is not \"labkeeper-gate 1\"".into())
        );
        assert_eq!(
            EpochTable::parse("labkeeper-gate 1\nsegment=cryo epoch=x node=a\n"),
            Err("line 2: no epoch".into())
        );
    }
}
