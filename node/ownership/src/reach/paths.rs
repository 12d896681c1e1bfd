//! Decides when a node reports the single instruments to which it has no path. It uses the same
//! checks as the count of instruments.

use super::{Answer, Answers, CONFIRM_AFTER, Checks, Instrument, RETRY_AFTER};
use crate::Moment;
use labkeeper_machine::PathView;
use labkeeper_model::Name;
use std::collections::BTreeSet;

#[derive(Clone, Debug, Default)]
pub(super) struct Paths {
    /// The answers that have not been evaluated yet.
    pub(super) answers: Option<Answers>,
    /// The instruments that only this node has lost as the owner, each with its answer. Without
    /// this, a firewall's refusal would look like a device that is busy with the next owner.
    lost_as_owner: Answers,
    /// The result of this standby's previous check.
    previous: Option<BTreeSet<Name>>,
    was_requested: bool,
    is_urgent: bool,
    next_report: Moment,
}

impl Paths {
    pub(super) fn start_epoch(&mut self) {
        *self = Self {
            lost_as_owner: std::mem::take(&mut self.lost_as_owner),
            ..Self::default()
        };
    }

    /// Returns whether a check must test the instruments' ports, and not only their hosts.
    pub(super) fn needs_full_check(&self) -> bool {
        self.is_urgent || !self.lost_as_owner.is_empty()
    }

    pub(super) fn update_owner(
        &mut self,
        view: &PathView,
        lost: Answers,
        checks: &mut Checks,
        now: Moment,
    ) -> Option<BTreeSet<Name>> {
        // The owner must notice before the standbys that a device was switched on.
        let answers = self.answers.take();
        if answers.is_some() && view.is_urgent {
            checks.bring_forward(now.saturating_add(RETRY_AFTER));
        }

        let missed: BTreeSet<Name> = lost.keys().cloned().collect();
        self.lost_as_owner = lost;

        let is_stored = missed == view.missed && (view.is_current || missed.is_empty());
        if is_stored || now < self.next_report {
            return None;
        }

        self.next_report = now.saturating_add(RETRY_AFTER);
        Some(missed)
    }

    pub(super) fn update_standby(
        &mut self,
        view: &PathView,
        instruments: &[Instrument],
        checks: &mut Checks,
        now: Moment,
    ) -> Option<BTreeSet<Name>> {
        let is_requested = view.is_urgent && !view.is_current;
        let is_new_request = is_requested && !self.was_requested;
        self.was_requested = is_requested;
        self.is_urgent = view.is_urgent;

        if is_new_request {
            // An earlier check may be from before the device was switched off.
            self.answers = None;
            self.previous = None;
            checks.schedule(Some(now));
        }

        let answers = self.answers.take()?;
        self.lost_as_owner.retain(|name, before| {
            let is_still_lost = answers.get(name).is_some_and(|answer| *answer <= *before);
            is_still_lost && !view.missed_by_owner.contains(name)
        });

        let missed = self.missed_by_standby(view, instruments, &answers);
        let is_confirmed = missed == *self.previous.as_ref().unwrap_or(&view.missed);
        self.previous = Some(missed.clone());
        if missed == view.missed && !is_requested {
            return None;
        }

        // The next check confirms the change, or repeats a report that was lost.
        checks.bring_forward(now.saturating_add(CONFIRM_AFTER));
        is_confirmed.then_some(missed)
    }

    fn missed_by_standby(
        &self,
        view: &PathView,
        instruments: &[Instrument],
        answers: &Answers,
    ) -> BTreeSet<Name> {
        let mut missed = BTreeSet::new();

        for Instrument { name, .. } in instruments {
            let is_missed = match answers.get(name) {
                Some(Answer::Accepted) => false,
                Some(Answer::Missing) => true,
                // A device with one socket refuses the check while the owner is connected. Neither
                // that nor an impossible check proves a path that is in doubt.
                Some(Answer::Refused) | None => {
                    view.missed_by_owner.contains(name) || self.lost_as_owner.contains_key(name)
                }
            };
            if is_missed {
                missed.insert(name.clone());
            }
        }
        missed
    }
}
