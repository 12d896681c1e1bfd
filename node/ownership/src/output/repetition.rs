//! Decides whether a long setter is called again after its process or its connection has ended.
//!
//! ```text
//!   verifying ──► interrupted ── repeatable, and in time ────────► called again ──► verifying
//!                     ├── a run or a restore waits ──► paused ── resumed ──┘
//!                     └── otherwise ──► given up ◄── ended ──┘
//! ```

use super::{Facts, Operation, OutputSpec, Request, Response, Suspension};
use crate::Moment;
use crate::arrival::Motion;
use crate::job::{Event, WRITES_MAX};
use labkeeper_machine::TagCommand;
use labkeeper_model::site::OnLeaseLoss;
use labkeeper_model::{CommandState, Epoch, TagPath, Value};
use std::time::Duration;

/// How often a waiting setter checks whether it may continue. It is the pause between its steps.
const WAIT_INTERVAL: Duration = Duration::from_millis(100);
/// How long a driver may need to become ready, in addition to its `open_timeout`. It covers several
/// starts with the longest backoff of a bus.
const READY_WITHIN: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Repetition {
    tag: TagPath,
    target: Value,
    /// Whether the previous owner or the device's watchdog may have stopped the move on purpose.
    may_be_stopped: bool,
    ready_within: Duration,
    /// When the setter was last known to run, or else when this owner took the command over.
    seen_at: Option<Moment>,
    /// The calls that this owner knows of, including the interrupted one.
    calls: u32,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    /// The driver has not responded yet.
    Starting,
    Verifying,
    Interrupted {
        is_repeatable: bool,
    },
    PauseRequested,
    Paused,
    Resumed(Moment),
    /// The verification fails the command.
    GivenUp,
}

#[derive(Debug)]
pub(super) enum Decision {
    /// The verification handles this response.
    Verify(Response),
    /// The setter was called again, so its verification starts anew.
    Called,
    Perform(Request),
}

impl Repetition {
    pub(super) fn new(spec: &OutputSpec, record: &TagCommand, target: Value, epoch: Epoch) -> Self {
        let has_new_owner = record
            .dispatched_epoch
            .is_some_and(|earlier| earlier != epoch);
        let may_be_stopped = has_new_owner && spec.device().on_lease_loss != OnLeaseLoss::Hold;
        let state = if record.state() == CommandState::Written {
            State::Starting
        } else {
            State::Verifying
        };

        Self {
            tag: spec.path().clone(),
            may_be_stopped: may_be_stopped && !spec.tag().is_safe(&target),
            target,
            ready_within: READY_WITHIN.saturating_add(spec.open_time),
            seen_at: None,
            calls: 1,
            state,
        }
    }

    /// Returns whether this owner has called the setter again.
    pub(super) fn has_called(&self) -> bool {
        self.calls > 1
    }

    /// Ends all attempts, because the output has been forced.
    pub(super) fn give_up(&mut self) {
        self.state = State::GivenUp;
    }

    /// Handles each response after the device has accepted the command.
    pub(super) fn handle(&mut self, response: Response, facts: &Facts) -> Decision {
        let seen_at = *self.seen_at.get_or_insert(facts.now);
        let unseen_for = facts.now.saturating_since(seen_at);

        if self.state == State::GivenUp {
            // The verification must not take a repeated write for its own.
            let is_evidence = matches!(response, Response::Evidence(..));
            return Decision::Verify(if is_evidence {
                response
            } else {
                Response::Waited
            });
        }

        match response {
            Response::Evidence(Motion::Interrupted { is_repeatable, .. }, _) => {
                self.state = State::Interrupted { is_repeatable };
            }
            // The command's deadline has usually passed, so a failed read would end it.
            Response::Evidence(Motion::Unreadable(_), _)
                if self.state == State::Starting && unseen_for < self.ready_within =>
            {
                return Decision::Perform(Operation::ReadEvidence(None).after(WAIT_INTERVAL));
            }
            Response::Evidence(ref motion, _) => {
                if matches!(motion, Motion::Moving(_)) {
                    self.seen_at = Some(facts.now);
                }
                self.state = State::Verifying;
                return Decision::Verify(response);
            }
            Response::Write(Event::NotSent(_) | Event::Busy(_)) => return wait(),
            Response::Write(Event::Refused(..)) | Response::NotPaused(_) => self.give_up(),
            Response::Write(_) | Response::Forwarded => {
                self.calls += 1;
                self.seen_at = Some(facts.now);
                self.may_be_stopped = false;
                self.state = State::Verifying;
                return Decision::Called;
            }
            _ => {}
        }
        self.advance(unseen_for, facts)
    }

    fn advance(&mut self, unseen_for: Duration, facts: &Facts) -> Decision {
        let is_paused = facts.suspension == Suspension::Paused;

        match self.state {
            State::Starting | State::Verifying | State::GivenUp => {
                Decision::Verify(Response::Waited)
            }
            // A pause for another reason does not tell the user about the setter. Its end thus
            // allows only a call that the driver declares safe.
            State::PauseRequested
            | State::Interrupted {
                is_repeatable: true,
            } if is_paused => {
                self.state = State::Paused;
                wait()
            }
            State::Paused | State::Resumed(_) if !facts.has_waiting_sender => self.fail(),
            _ if facts.suspension != Suspension::None => wait(),
            State::Paused => {
                self.state = State::Resumed(facts.now);
                self.call()
            }
            State::Resumed(at) if facts.now.saturating_since(at) < self.ready_within => self.call(),
            State::Interrupted {
                is_repeatable: true,
            } if self.may_repeat(unseen_for, facts) => self.call(),
            _ if facts.has_waiting_sender => self.pause(),
            _ => self.fail(),
        }
    }

    fn may_repeat(&self, unseen_for: Duration, facts: &Facts) -> bool {
        !self.may_be_stopped && self.calls < WRITES_MAX && unseen_for < facts.repeat_within
    }

    fn call(&self) -> Decision {
        Decision::Perform(Operation::Write(self.target.clone()).into())
    }

    fn pause(&mut self) -> Decision {
        self.state = State::PauseRequested;

        let problem = format!(
            "the setter of {} was interrupted on its way to {}; check the instrument, because resuming calls the setter again",
            self.tag, self.target
        );
        Decision::Perform(Operation::Pause(problem).after(WAIT_INTERVAL))
    }

    fn fail(&mut self) -> Decision {
        self.give_up();
        Decision::Verify(Response::Waited)
    }
}

fn wait() -> Decision {
    Decision::Perform(Operation::Wait.after(WAIT_INTERVAL))
}
