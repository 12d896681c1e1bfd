//! Decides which instruments the owner has lost. A missing response only starts a check, because a
//! device that hangs would be no better off at another node.
//!
//! | answer to the check | the instrument is lost |
//! |---|---|
//! | missing | at once |
//! | refused | if the owner has not been able to connect for [`REFUSED_MAX`] |
//! | accepted | if the owner's login has failed for [`LOGIN_FAILURE_MAX`] |
//! | no check is possible | if one more request has had time to succeed |

use super::{
    Answer, Answers, CHECK_EVERY, Checks, Contact, Coverage, Instrument, RETRY_AFTER, ReachCount,
};
use crate::Moment;
use labkeeper_model::Name;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long an instrument may fail to respond before it is checked. The bus retries after at most
/// 0.2 s, and usually succeeds.
const SUSPECT_AFTER: Duration = Duration::from_millis(300);
/// How long connections may be refused. It takes a second check, so a server that restarts at once
/// keeps its owner.
const REFUSED_MAX: Duration = Duration::from_secs(1);
/// How long logins may fail. The bus makes at least four attempts in this time.
const LOGIN_FAILURE_MAX: Duration = Duration::from_secs(3);
/// The time for a login after a server has come back: the bus's longest backoff of 10 s, and 5 s
/// for the slowest handshake.
const RECONNECT_MAX: Duration = Duration::from_secs(15);

/// The findings about one instrument.
#[derive(Clone, Debug, Default)]
struct Findings {
    /// Since when the instrument has not responded.
    failing_since: Option<Moment>,
    /// Whether that has lasted for [`SUSPECT_AFTER`].
    is_suspect: bool,
    answer: Option<Answer>,
    /// Failed logins do not count before this time.
    reconnect_by: Moment,
    is_path_lost: bool,
    /// Whether the instrument fails in a way that a check does not show.
    is_unusable: bool,
}

impl Findings {
    const fn is_lost(&self) -> bool {
        self.is_path_lost || self.is_unusable
    }

    fn failing_for(&self, now: Moment) -> Duration {
        self.failing_since
            .map_or(Duration::ZERO, |since| now.saturating_since(since))
    }

    /// Returns whether the instrument has just become suspect.
    fn handle_contact(&mut self, instrument: &Instrument, now: Moment) -> bool {
        if instrument.contact == Contact::Responding {
            if self.failing_since.is_some() {
                *self = Self::default();
            }
            return false;
        }

        let failing_for = now.saturating_since(*self.failing_since.get_or_insert(now));
        self.is_unusable |= match instrument.coverage {
            Coverage::Complete => false,
            Coverage::WithoutLogin => {
                instrument.contact == Contact::Disconnected
                    && failing_for >= LOGIN_FAILURE_MAX
                    && now >= self.reconnect_by
            }
            Coverage::Nothing => {
                instrument.contact >= Contact::Silent
                    && failing_for >= SUSPECT_AFTER + instrument.timeout.max(RETRY_AFTER)
            }
        };

        let has_become_suspect = failing_for >= SUSPECT_AFTER && !self.is_suspect;
        self.is_suspect |= has_become_suspect;
        has_become_suspect
    }

    fn handle_answer(&mut self, answer: Answer, contact: Contact, now: Moment) {
        // A server with one socket refuses the check because the owner is still connected.
        let is_busy = answer == Answer::Refused
            && contact == Contact::Silent
            && self.failing_for(now) >= LOGIN_FAILURE_MAX;
        let answer = if is_busy { Answer::Accepted } else { answer };

        self.answer = Some(answer);
        self.is_path_lost = match answer {
            // This includes an instrument whose next poll is not due yet.
            Answer::Missing => true,
            Answer::Refused => {
                contact == Contact::Disconnected && self.failing_for(now) >= REFUSED_MAX
            }
            Answer::Accepted => false,
        };

        if answer != Answer::Accepted {
            self.reconnect_by = now.saturating_add(RECONNECT_MAX);
            self.is_unusable = false;
        }
    }
}

/// The owner's findings under one epoch.
#[derive(Clone, Debug, Default)]
pub(super) struct OwnerReach {
    /// Empty while all instruments respond.
    findings: BTreeMap<Name, Findings>,
    is_check_pending: bool,
    next_report: Moment,
}

impl OwnerReach {
    /// Schedules the checks, and returns the owner's reach. Returns `None` while that is not known.
    pub(super) fn update(
        &mut self,
        instruments: &[Instrument],
        checks: &mut Checks,
        now: Moment,
    ) -> Option<ReachCount> {
        if instruments
            .iter()
            .all(|instrument| instrument.contact == Contact::Responding)
        {
            self.findings.clear();
            self.is_check_pending = false;
            checks.schedule(None);
            return Some(ReachCount::of(instruments, |_| true));
        }

        let answers = checks.answers.take();
        let mut has_new_suspect = false;
        for instrument in instruments {
            let findings = self.findings.entry(instrument.name.clone()).or_default();
            if let Some(answer) = answers
                .as_ref()
                .and_then(|answers| answers.get(&instrument.name))
            {
                findings.handle_answer(*answer, instrument.contact, now);
            }
            has_new_suspect |= findings.handle_contact(instrument, now);
        }

        let count = |is_reached: fn(&Findings) -> bool| {
            ReachCount::of(instruments, |instrument| {
                self.findings.get(&instrument.name).is_some_and(is_reached)
            })
        };
        let at_most = count(|findings| !findings.is_lost());
        let at_least = count(|findings| {
            !findings.is_lost()
                && (findings.failing_since.is_none() || findings.answer == Some(Answer::Accepted))
        });

        if answers.is_some() {
            self.is_check_pending = false;
            let pause = if at_least.is_poor() {
                RETRY_AFTER
            } else {
                CHECK_EVERY
            };
            checks.schedule(Some(now.saturating_add(pause)));
        }
        if has_new_suspect && !self.is_check_pending {
            self.is_check_pending = true;
            checks.schedule(Some(now));
        }

        let is_known = at_most.is_poor() == at_least.is_poor();
        is_known.then_some(at_least)
    }

    /// Returns the lost instruments, each with its last answer.
    pub(super) fn lost(&self) -> BTreeMap<Name, Option<Answer>> {
        self.findings
            .iter()
            .filter(|(_, findings)| findings.is_lost())
            .map(|(name, findings)| (name.clone(), findings.answer))
            .collect()
    }

    /// Returns the instruments that fail both their requests and the check, each with its answer.
    pub(super) fn without_path(&self) -> Answers {
        self.findings
            .iter()
            .filter(|(_, findings)| findings.is_suspect && findings.is_path_lost)
            .filter_map(|(name, findings)| Some((name.clone(), findings.answer?)))
            .collect()
    }

    /// Returns whether the previous report has had time to be committed. If so, the caller must
    /// send the next one.
    pub(super) fn take_report_slot(&mut self, now: Moment) -> bool {
        let is_free = now >= self.next_report;
        if is_free {
            self.next_report = now.saturating_add(RETRY_AFTER);
        }
        is_free
    }
}
