//! What the door has seen and the log has not: refusals, tokens that were used or shown around, and who comes unproven. Pure, and bounded
//! whatever comes.

use super::Knock;
use labkeeper_machine::access::{AccessCommand, Refused};
use labkeeper_model::Timestamp;
use labkeeper_model::access::CredentialId;
use labkeeper_proto::v1;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::Instant;

/// Sums that a node proposes in a minute, of strangers and of the proven each: as many as the audit takes.
const SUMS_A_MINUTE: usize = 6;
const MINUTE: Duration = Duration::from_secs(60);
/// Sums that wait, two minutes' worth; what comes beyond them is added to the last.
const SUMS_MAX: usize = 12;
/// What stands in a sum for names, addresses or calls that differ.
const SEVERAL: &str = "several";
/// Tokens that one entry says were used: 2 kB.
const SEEN_MAX: usize = 256;
/// Programs that are remembered: four on each of 64 machines, in 50 kB. The one that was away longest makes room.
const STRANGERS_MAX: usize = 256;
/// As much of a program's name as tells browsers apart.
const PROGRAM_LEN_MAX: usize = 120;

#[derive(Default)]
pub(super) struct Notebook {
    of_strangers: Sums,
    of_proven: Sums,
    seen: BTreeSet<CredentialId>,
    exposed: BTreeMap<CredentialId, String>,
    strangers: BTreeMap<(Option<IpAddr>, String), v1::Stranger>,
}

#[derive(Default)]
struct Sums {
    waiting: VecDeque<Refused>,
    /// When those of the last minute were taken.
    taken: Vec<Instant>,
}

impl Notebook {
    pub(super) fn refused(&mut self, refused: Refused) {
        if refused.proof.is_empty() { self.of_strangers.add(refused) } else { self.of_proven.add(refused) }
    }

    pub(super) fn seen(&mut self, id: CredentialId) {
        self.seen.insert(id);
    }

    pub(super) fn exposed(&mut self, id: CredentialId, from: String) {
        self.exposed.insert(id, from);
    }

    pub(super) fn stranger(&mut self, knock: &Knock, call: &str, now: Timestamp) {
        // ASCII, so it can be cut anywhere.
        let program = knock.program.as_ref().and_then(|program| program.to_str().ok()).unwrap_or_default();
        let program = &program[..program.len().min(PROGRAM_LEN_MAX)];
        let new = || v1::Stranger { address: knock.from(), program: program.to_owned(), ..Default::default() };
        let stranger = self.strangers.entry((knock.address, program.to_owned())).or_insert_with(new);
        call.clone_into(&mut stranger.call);
        (stranger.last_unix_ms, stranger.unproven, stranger.in_clear) = (now.as_millis(), knock.token.is_none(), !knock.is_private);
        stranger.calls += 1;
        if self.strangers.len() > STRANGERS_MAX
            && let Some(oldest) = self.strangers.iter().min_by_key(|(_, stranger)| stranger.last_unix_ms).map(|(key, _)| key.clone())
        {
            self.strangers.remove(&oldest);
        }
    }

    pub(super) fn strangers(&self) -> Vec<v1::Stranger> {
        self.strangers.values().cloned().collect()
    }

    /// Whether nothing waits for the log.
    pub(super) fn is_told(&self) -> bool {
        self.seen.is_empty() && self.exposed.is_empty() && self.of_strangers.waiting.is_empty() && self.of_proven.waiting.is_empty()
    }

    /// What goes into the log now.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<AccessCommand> {
        let seen: Vec<_> = std::mem::take(&mut self.seen).into_iter().collect();
        let seen = seen.chunks(SEEN_MAX).map(|ids| AccessCommand::Seen { ids: ids.to_vec() });
        let exposed = std::mem::take(&mut self.exposed).into_iter().map(|(id, from)| AccessCommand::Exposed { id, from });
        let refused = self.of_proven.take_due(now).chain(self.of_strangers.take_due(now));
        seen.chain(exposed).chain(refused.map(AccessCommand::Refused)).collect()
    }
}

impl Sums {
    fn add(&mut self, new: Refused) {
        let is_alike = |sum: &Refused| {
            (&sum.actor, &sum.proof, &sum.from, &sum.call, sum.code) == (&new.actor, &new.proof, &new.from, &new.call, new.code)
        };
        let at = self.waiting.iter().position(is_alike).unwrap_or(SUMS_MAX - 1);
        let Some(sum) = self.waiting.get_mut(at) else { return self.waiting.push_back(new) };
        sum.count += new.count;
        for (kept, new) in [(&mut sum.actor, new.actor), (&mut sum.proof, new.proof), (&mut sum.from, new.from), (&mut sum.call, new.call)]
        {
            if *kept != new {
                SEVERAL.clone_into(kept);
            }
        }
    }

    fn take_due(&mut self, now: Instant) -> impl Iterator<Item = Refused> {
        self.taken.retain(|taken| now - *taken < MINUTE);
        let count = self.waiting.len().min(SUMS_A_MINUTE - self.taken.len());
        self.taken.extend(std::iter::repeat_n(now, count));
        self.waiting.drain(..count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::ErrorCode;

    fn refusal(proof: &str, from: u64) -> Refused {
        let (proof, from) = (proof.to_owned(), from.to_string());
        Refused { actor: String::new(), proof, from, call: "Login".into(), code: ErrorCode::LoginFailed, count: 1 }
    }

    #[test]
    fn a_flood_of_strangers_is_a_few_entries_that_count_all_and_hide_nobody_who_is_proven() {
        let (mut notebook, start, mut sums) = (Notebook::default(), Instant::now(), vec![]);
        for second in 0..300 {
            (0..100).filter(|_| second < 100).for_each(|from| notebook.refused(refusal("", second * 100 + from)));
            if second == 30 {
                notebook.refused(refusal("password", 7));
            }
            for due in notebook.take_due(start + Duration::from_secs(second)) {
                let AccessCommand::Refused(sum) = due else { unreachable!("nothing else was noted") };
                sums.push((second, sum));
            }
        }
        assert!(notebook.is_told());
        assert_eq!(sums.iter().map(|(_, sum)| sum.count).sum::<u64>(), 10_001);
        assert_eq!(sums.iter().filter(|(second, _)| *second < 60).count(), 6 + 1);
        assert!(sums.contains(&(30, refusal("password", 7))));
    }
}
