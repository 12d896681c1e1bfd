//! A workload that runs actions on devices that count their writes. Each action has a unique value,
//! and is retried under the same request id at each node in turn until it has an outcome. If a
//! device executed an action twice, its log shows the value twice.
//!
//! | outcome | executions at the device |
//! |---|---|
//! | written | one |
//! | failed, expired, rejected, cancelled | none |
//! | unknown | none or one; allowed only if the owner was faulty, the leader was cut off, or the quorum was lost at that time |

use super::{call_with_retry, pause_and_continue};
use crate::Client;
use crate::chaos::faults::Faults;
use anyhow::Context as _;
use futures::future::try_join_all;
use labkeeper_proto::v1::{self, CommandState};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::watch;

/// The segments. Each has a counting device.
pub const SEGMENTS: [&str; 3] = ["cryo", "furnace", "vacuum"];
/// Clients per device. With two, one client's action queues behind the other's at the device.
const CLIENTS_PER_DEVICE: u64 = 2;
/// The pause after an outcome.
const PAUSE: Duration = Duration::from_millis(40);
/// How long a client waits for one node's response before it tries the next node.
const WAIT_MS: u32 = 700;
/// The deadlines of actions. A short fault can outlast the first, and no fault outlasts the second.
const DEADLINES: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(10)];
/// How long after a fault an owner can still lose its lease because of it. This covers a lease, the
/// guard interval and a worst-case election.
const FAULT_EFFECT_NS: i64 = 4_000_000_000;

/// An action and the outcome that its client received.
#[derive(Clone, Debug)]
pub struct ActionRecord {
    /// The value that the action writes.
    pub number: u32,
    /// The command in its final state.
    pub command: v1::Command,
}

/// Returns the name of a segment's counting device.
pub fn device(segment: &str) -> String {
    format!("plc-{segment}")
}

/// Runs actions on every device until `done` is set. Their values start at `first_value`.
pub async fn run(
    nodes: &[Client],
    done: &watch::Receiver<bool>,
    first_value: u32,
) -> anyhow::Result<Vec<ActionRecord>> {
    let clients = (0..CLIENTS_PER_DEVICE)
        .flat_map(|client| SEGMENTS.into_iter().map(move |segment| (client, segment)));
    let numbered = (0_u32..).zip(clients);
    let tasks = numbered.map(|(n, (_, segment))| {
        run_client(nodes, done.clone(), segment, first_value + n * 10_000, n)
    });
    Ok(try_join_all(tasks).await?.into_iter().flatten().collect())
}

async fn run_client(
    nodes: &[Client],
    mut done: watch::Receiver<bool>,
    segment: &str,
    first_value: u32,
    client_number: u32,
) -> anyhow::Result<Vec<ActionRecord>> {
    let mut records = Vec::new();
    for number in first_value.. {
        let deadline =
            SystemTime::now().duration_since(UNIX_EPOCH)? + DEADLINES[number as usize % 2];
        let request = v1::RunActionRequest {
            id: uuid::Uuid::now_v7().to_string(),
            tag: format!("{segment}/{}/do", device(segment)),
            value: Some(v1::Value {
                kind: Some(v1::value::Kind::Number(number.into())),
            }),
            deadline_unix_ms: i64::try_from(deadline.as_millis())?,
            actor: format!("person-{client_number}"),
            wait: v1::WaitLevel::Written.into(),
            wait_ms_max: WAIT_MS,
            ..Default::default()
        };
        let response = call_with_retry(nodes, (client_number + number) as usize, |node| {
            outcome(node, request.clone())
        })
        .await;
        let command = response
            .with_context(|| format!("action {number} of {segment}, {}", request.id))?
            .result?;
        records.push(ActionRecord { number, command });
        if !pause_and_continue(&mut done, PAUSE).await {
            break;
        }
    }
    Ok(records)
}

/// Sends the action to one node. An action without an outcome is returned as a retryable error.
async fn outcome(
    node: Client,
    request: v1::RunActionRequest,
) -> Result<v1::Command, tonic::Status> {
    let response = node.commands().run_action(request).await?.into_inner();
    let finished = response
        .command
        .filter(|command| command.state() >= CommandState::Written);
    finished.ok_or_else(|| tonic::Status::unavailable("the action has no outcome yet"))
}

/// The owners of each segment, keyed by the start of their ownership in Unix nanoseconds.
pub type Owners = BTreeMap<String, BTreeMap<i64, String>>;

/// Returns every violation among the recorded actions. `executions` holds how often the devices
/// executed each value.
pub fn find_violations(
    sent: &[ActionRecord],
    executions: &BTreeMap<u32, usize>,
    owners: &Owners,
    faults: &Faults,
    nodes: usize,
) -> Vec<String> {
    let mut violations = Vec::new();
    for ActionRecord { number, command } in sent {
        let execution_count = executions.get(number).copied().unwrap_or(0);
        let state = command.state();
        let allowed = match state {
            CommandState::Written | CommandState::Verified | CommandState::VerifyFailed => 1..=1,
            CommandState::Unknown => 0..=1,
            _ => 0..=0,
        };
        if !allowed.contains(&execution_count) {
            violations.push(format!("action {number} was executed {execution_count} times and ended as {state:?}: {command:?}"));
        }
        if state == CommandState::Unknown {
            violations.extend(unexplained(command, owners, faults, nodes).map(|reason| {
                format!("action {number} has an unknown outcome, {reason}: {command:?}")
            }));
        }
    }
    let requested: BTreeSet<u32> = sent.iter().map(|sent| sent.number).collect();
    violations.extend(
        executions
            .keys()
            .filter(|number| !requested.contains(number))
            .map(|number| format!("action {number} was executed but never requested")),
    );
    violations
}

/// Returns why no fault explains an unknown outcome, or `None` if one does.
fn unexplained(
    command: &v1::Command,
    owners: &Owners,
    faults: &Faults,
    nodes: usize,
) -> Option<String> {
    let time_of = |state| crate::harness::client::state_time_ns(command, state);
    let (Some(dispatched), Some(ended)) = (
        time_of(CommandState::Dispatched),
        time_of(CommandState::Unknown),
    ) else {
        return Some("although it was never dispatched".into());
    };
    let segment = command.tag.split('/').next().unwrap_or_default();
    let Some(owner) = owners
        .get(segment)
        .and_then(|owners| owners.range(..=dispatched).next_back())
        .map(|(_, owner)| owner)
    else {
        return Some("and the segment had no owner when it was dispatched".into());
    };
    let span = || dispatched - FAULT_EFFECT_NS..=ended;
    let is_explained = faults.of_node(owner, span()).next().is_some()
        || faults.lost_quorum(nodes, span())
        || faults.impaired_leader(span());
    (!is_explained).then(|| format!("and {owner}, which dispatched it, had no fault"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::faults::FaultKind;

    const S: i64 = 1_000_000_000;

    fn record(number: u32, state: CommandState) -> ActionRecord {
        let step = |state: CommandState, s: i64| v1::CommandStep {
            state: state.into(),
            time_unix_ns: s * S,
        };
        let steps = vec![
            step(CommandState::Committed, 100),
            step(CommandState::Dispatched, 101),
            step(state, 104),
        ];
        ActionRecord {
            number,
            command: v1::Command {
                tag: "cryo/plc-cryo/do".into(),
                state: state.into(),
                steps,
                ..v1::Command::default()
            },
        }
    }

    fn count_violations(
        records: &[ActionRecord],
        executions: &[(u32, usize)],
        faulty: &[(&str, i64)],
    ) -> usize {
        let owners = [(
            "cryo".to_owned(),
            [(90 * S, "a".to_owned()), (102 * S, "b".to_owned())].into(),
        )]
        .into();
        let mut faults = Faults::default();
        for (node, s) in faulty {
            faults.begin(node, FaultKind::Frozen, s * S);
            faults.end(FaultKind::Frozen, (s + 1) * S);
        }
        find_violations(
            records,
            &executions.iter().copied().collect(),
            &owners,
            &faults,
            3,
        )
        .len()
    }

    #[test]
    fn executions_must_match_the_reported_outcome() {
        use CommandState::{Expired, Failed, Written};
        assert_eq!(
            count_violations(
                &[record(1, Written), record(2, Failed), record(3, Expired)],
                &[(1, 1)],
                &[]
            ),
            0
        );
        for (state, execution_count) in [(Written, 0), (Written, 2), (Failed, 1), (Expired, 1)] {
            assert_eq!(
                count_violations(&[record(1, state)], &[(1, execution_count)], &[]),
                1,
                "{state:?} {execution_count}"
            );
        }
        assert_eq!(
            count_violations(&[record(1, Written)], &[(1, 1), (9, 1)], &[]),
            1,
            "an action that was never requested"
        );
    }

    #[test]
    fn unknown_outcome_must_be_explained_by_a_fault() {
        let unknown = [record(1, CommandState::Unknown)];
        for (faulty, executions, expected) in [
            (&[("a", 102)][..], 1, 0),
            (&[("a", 102)], 0, 0),
            (&[("a", 98)], 1, 0),
            (&[("a", 102)], 2, 1),
            (&[("b", 102)], 1, 1),
            (&[("a", 90)], 1, 1),
            (&[("a", 105)], 1, 1),
            (&[("b", 102), ("c", 102)], 1, 0),
            (&[("b", 102), ("c", 104)], 1, 1),
            (&[], 1, 1),
        ] {
            assert_eq!(
                count_violations(&unknown, &[(1, executions)], faulty),
                expected,
                "{faulty:?} {executions}"
            );
        }
    }
}
