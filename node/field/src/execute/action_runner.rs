//! Executes an action, which is a command that is sent at most once. The job waits for the
//! replicated state twice. It waits for its intent to be committed before the frame is sent (A16),
//! and for the outcome before the job ends.
//!
//! The second wait is for planned handovers. A successor that finds an intent without an outcome
//! cannot know whether the action was sent. That uncertainty should arise only after a fault.

use super::runner::{Attempt, Runner, sleep_unless_zero};
use labkeeper_host::clock;
use labkeeper_machine::state::TagCommand;
use labkeeper_machine::{CommandReport, Machine};
use labkeeper_model::site::ActionSpec;
use labkeeper_model::{CommandState, Epoch, ErrorCode, Name, Value};
use labkeeper_ownership::action::{ActionJob, CallEnd, Next, uncounted_before};
use labkeeper_ownership::job::Event;
use labkeeper_ownership::report::state_report;
use std::mem::discriminant;
use std::time::Duration;
use tokio::time::timeout;

/// How long the job waits for its outcome to be applied before it ends anyway. This equals the time
/// that a handover waits for commands in flight, and is five times the length of an election. The
/// segment's next owner resolves a missing outcome.
const OUTCOME_APPLY_TIMEOUT: Duration = Duration::from_millis(1_500);

/// An action, with the tags that show whether it was executed.
pub struct ActionRun {
    /// The state machine of the action. It does no I/O.
    pub action: ActionJob,
    /// The tag of the device's own execution counter.
    pub probe: Option<Name>,
    /// A tag whose value verifies the action afterwards.
    pub readback: Option<Name>,
}

impl Runner {
    /// Runs an action until it ends, or until this node may not execute it any more.
    pub async fn run_action(&self, action_run: ActionRun) {
        let ActionRun {
            mut action,
            probe,
            readback,
        } = action_run;
        let now = self.now_for(&mut action);
        let mut next = action.start(now);
        let mut may_be_sent = self.record.state() == CommandState::Dispatched;
        let mut attempt = Attempt::First;
        let mut logged = None;

        loop {
            // A step is repeated up to ten times a second, so only a new kind of step is logged.
            let kind = discriminant(&next);
            if logged.replace(kind) != Some(kind) {
                tracing::debug!(tag = %self.record.tag, step = ?next, may_be_sent, "an action takes its next step");
            }

            let is_finished = next == Next::End;
            // The loop runs once more, so that the failure of an unsent action is still reported.
            if !is_finished && !self.should_continue() {
                tracing::debug!(
                    tag = %self.record.tag,
                    is_device_stopping = self.must_end(),
                    may_be_sent,
                    "this node stops executing an action"
                );
                action.handle_withdrawn(clock::now());
                next = Next::End;
                continue;
            }

            let is_queued = self.send_reports(action.take_reports(), is_finished).await;
            if !is_queued || is_finished {
                return;
            }

            may_be_sent |= matches!(next, Next::Write(_));
            next = match next {
                Next::End => return,
                Next::CommitIntent { mark } => {
                    if self.commit_intent(mark).await {
                        action.handle_intent_committed()
                    } else {
                        action.handle_withdrawn(clock::now());
                        Next::End
                    }
                }
                Next::Probe(pause) => {
                    // The counter of an action that is in doubt can be watched for minutes.
                    if may_be_sent {
                        self.allow_passing();
                    }

                    sleep_unless_zero(pause).await;
                    action.handle_probing(clock::boot(), || self.uncounted_actions(probe.as_ref()));
                    self.read_after(&mut action, probe.as_ref(), Duration::ZERO)
                        .await
                }
                Next::Verify(pause) => self.read_after(&mut action, readback.as_ref(), pause).await,
                Next::Write(pause) => {
                    sleep_unless_zero(pause).await;
                    let next = self.send_action(&mut action, attempt).await;
                    attempt = Attempt::Retry;
                    next
                }
            };
        }
    }

    /// Sends an action, and returns the job's next step. No frame has been sent in this phase, so a
    /// safe action or a requested stop can still prevent it.
    async fn send_action(&self, action: &mut ActionJob, attempt: Attempt) -> Next {
        if let Some(user) = self.stop_requested_by() {
            return action.handle_call_end(CallEnd::Prevented(user), clock::now());
        }
        if let Some(reason) = self.reason_to_cancel(attempt) {
            return action.handle(Event::Refused(ErrorCode::Cancelled, reason), clock::now());
        }
        if self.has_action_results() {
            return self.call_method(action).await;
        }

        let written = self.write_once(action.wanted().clone()).await;
        let now = self.now_for(action);
        action.handle(written, now)
    }

    /// Ends an action without committing an intent, so that no owner can send it.
    pub(super) async fn cancel_action(&self, mut action: ActionJob, reason: String) {
        action.refuse(clock::now(), ErrorCode::Cancelled, reason);
        self.send_reports(action.take_reports(), true).await;
    }

    /// Returns how many earlier actions on the same counter had not been counted yet when this one
    /// started.
    fn uncounted_actions(&self, probe: Option<&Name>) -> f64 {
        let Some((device, _)) = self.segment.site.tag(&self.record.tag) else {
            return 0.0;
        };
        let action_with_probe = |tag: &str| {
            device
                .tags
                .get(tag)?
                .action
                .as_deref()
                .filter(|action| action.probe.as_ref() == probe)
        };

        let within = device
            .tags
            .keys()
            .filter_map(|tag| action_with_probe(tag.as_str()))
            .map(ActionSpec::within_or_default)
            .max()
            .unwrap_or_default();

        self.segment.context.cluster.read(|machine| {
            let mut records = machine
                .recent_actions()
                .map(|record| &**record)
                .skip_while(|record| record.id != self.record.id);
            let Some(action) = records.next() else {
                return 0.0;
            };

            let earlier = records.filter(|record| {
                record.tag.device() == action.tag.device()
                    && action_with_probe(record.tag.tag()).is_some()
            });
            uncounted_before(action, earlier, within)
        })
    }

    async fn read_after(
        &self,
        action: &mut ActionJob,
        tag: Option<&Name>,
        pause: Duration,
    ) -> Next {
        sleep_unless_zero(pause).await;
        let reading = self.read(tag).await;
        let now = self.now_for(action);
        action.handle(reading, now)
    }

    /// Reports this owner's intent to send the action, and waits until the intent is in the
    /// replicated state. Returns `false` if this node may not execute the action any more.
    async fn commit_intent(&self, probe_before: Option<Value>) -> bool {
        let id = self.record.id;
        let epoch = self.segment.epoch;
        let intent = CommandReport {
            probe_before,
            ..state_report(id, epoch, CommandState::Dispatched, clock::now())
        };

        if !self.report(intent).await {
            return false;
        }
        self.wait_until(|record| has_committed_intent(record, epoch))
            .await
    }

    /// Queues the reports. A finished job also waits until the last one is applied. Returns `false`
    /// if the queue is closed.
    async fn send_reports(&self, reports: Vec<CommandReport>, is_finished: bool) -> bool {
        let last = reports.last().map(|report| report.state);
        for report in reports {
            if !self.report(report).await {
                return false;
            }
        }

        if is_finished && let Some(last) = last {
            let is_applied =
                |record: &TagCommand| record.state() == last || record.state().is_terminal();
            // The job ends even if the outcome is not applied in time.
            let _ = timeout(OUTCOME_APPLY_TIMEOUT, self.wait_until(is_applied)).await;
        }
        true
    }

    /// Waits until the command's record satisfies `condition`. Returns `false` if the command has
    /// ended or this node has lost the segment.
    async fn wait_until(&self, condition: impl Fn(&TagCommand) -> bool) -> bool {
        let cluster = &self.segment.context.cluster;
        let mut applied = cluster.applied();
        loop {
            // The change is marked as seen before the state is read, so an entry that is applied in
            // between still ends the wait.
            applied.borrow_and_update();
            let record = cluster.read(|machine| machine.command(&self.record.id).cloned());
            if record.is_some_and(|record| condition(&record)) {
                return true;
            }

            if !self.is_owned() || applied.changed().await.is_err() {
                return false;
            }
        }
    }

    /// Sends the action's only write. In addition to the usual fencing checks, the intent must be
    /// committed under this epoch at the moment of the write.
    async fn write_once(&self, value: Value) -> Event {
        let epoch = self.segment.epoch;
        let may_send = move |machine: &Machine, record: &TagCommand| {
            has_committed_intent(record, epoch)
                && record.call.stop_requested_by.is_none()
                && !machine.is_sender_waiting(record)
        };

        self.write_if(None, value, Some(self.deadline()), may_send)
            .await
    }
}

pub(super) fn has_committed_intent(record: &TagCommand, epoch: Epoch) -> bool {
    record.state() == CommandState::Dispatched && record.dispatched_epoch == Some(epoch)
}
