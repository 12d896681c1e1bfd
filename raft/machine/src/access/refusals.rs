//! Those who were turned away, in the audit: a few entries a minute and a count of the rest, so that knocking does not flush it.

use crate::Machine;
use crate::audit::{Note, SELF, TARGET_LEN_MAX, Witness};
use crate::text::cut;
use labkeeper_model::{ErrorCode, Timestamp};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);
/// Refusals a minute that have entries of their own. With the sum of the rest that is 6, so 10,000 entries take 27 hours.
const WRITTEN_MAX: u32 = 5;

/// Somebody was turned away, perhaps often.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// Who, proven or claimed.
    pub actor: String,
    /// How that was proven; empty if it was not.
    pub proof: String,
    /// From which address.
    pub from: String,
    /// At which call.
    pub call: String,
    /// Why.
    pub code: ErrorCode,
    /// How often.
    pub count: u64,
}

/// The refusals of the minute that began with one, site-wide.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// When it began.
    pub since: Timestamp,
    /// How many entries they have had.
    pub written: u32,
    /// How many have had none.
    pub untold: u64,
}

impl Tally {
    /// When the sum is to be written.
    pub(super) fn due(&self) -> Option<Timestamp> {
        (self.untold > 0).then(|| self.since.saturating_add(MINUTE))
    }

    /// Ends a minute that is over; how many of it are untold.
    fn close(&mut self, now: Timestamp) -> u64 {
        if now >= self.since.saturating_add(MINUTE) { std::mem::take(self).untold } else { 0 }
    }

    /// Whether these get an entry.
    fn admit(&mut self, count: u64, now: Timestamp) -> bool {
        if self.written >= WRITTEN_MAX {
            self.untold = self.untold.saturating_add(count);
            return false;
        }
        if self.written == 0 {
            self.since = now;
        }
        self.written += 1;
        true
    }
}

impl Machine {
    pub(crate) fn count_refusal(&mut self, Refused { actor, proof, from, call, code, count }: &Refused) {
        self.sum_up_refusals();
        let tally = if proof.is_empty() { &mut self.access.strangers } else { &mut self.access.proven };
        if tally.admit(*count, self.time) {
            let witness = Witness::new(actor, proof, from);
            let (actor, target) = (witness.actor.clone(), cut(call.clone(), TARGET_LEN_MAX));
            let detail = if *count > 1 { format!("{}, {count} times", code.name()) } else { code.name().to_owned() };
            let note = Note { actor: &actor, action: "refusal", target: &target, detail, reason: "" };
            self.witnessed(witness, |machine| machine.note_refusal(note, *code));
        }
    }

    pub(super) fn sum_up_refusals(&mut self) {
        let strangers = (self.access.strangers.close(self.time), "strangers", ErrorCode::ProofNeeded);
        let proven = (self.access.proven.close(self.time), "proven names", ErrorCode::Forbidden);
        for (untold, whom, code) in [strangers, proven] {
            if untold > 0 {
                let detail = format!("further refusals of {whom} within a minute: {untold}");
                self.note_refusal(Note { actor: SELF, action: "refusal", target: "site", detail, reason: "" }, code);
            }
        }
    }
}
