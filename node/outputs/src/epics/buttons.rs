//! Recognizes the release of a button, which writes 1 when it is pressed and 0 when it is released.
//! Does no I/O.
//!
//! A release looks like any other 0, and its press may have gone to another node. A 0 therefore
//! runs only if the log has no such press, and if no server has failed that could have lost one.

use labkeeper_epics::name::Role;
use labkeeper_machine::Machine;
use labkeeper_model::site::{TagSpec, ValueType};
use labkeeper_model::{LogIndex, NodeId, SessionId, TagPath, Timestamp, Value};
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;
use tokio::time::Instant;

/// The longest time for which a button is held. It covers a client that waits for the completion of
/// its press, for up to pyepics' 30 s.
const PRESS_MAX: Duration = Duration::from_secs(60);

/// The meaning of a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    Command,
    /// The release of a flag or a stop.
    Release,
    /// A 0 that runs nothing, although the client may expect that.
    Ignored,
    /// A 0 that is a command, unless the client has pressed at another node since this time.
    Unknown(Instant),
}

/// A client's last put to a PV at this node.
struct LastPut {
    at: Instant,
    is_press: bool,
    /// The client's commands up to this log entry are accounted for.
    handled: LogIndex,
}

/// The recent puts, and the failures in which a put may have been lost.
#[derive(Default)]
pub(super) struct Buttons {
    /// By PV and client.
    puts: HashMap<(String, String), LastPut>,
    /// The nodes that listen, each with its session.
    servers: BTreeSet<(NodeId, SessionId)>,
    stalls: u64,
    /// When a server last left, or this one stood still.
    failed_at: Option<Instant>,
}

impl Buttons {
    /// Records a put, and returns its meaning.
    pub(super) fn put(
        &mut self,
        (pv, client): (&str, &str),
        role: Role,
        tag: &TagSpec,
        value: &Value,
        now: Instant,
    ) -> Meaning {
        if role != Role::Stop && !tag.is_trigger() {
            return Meaning::Command;
        }

        self.puts
            .retain(|_, last| now.duration_since(last.at) < PRESS_MAX);
        let number = if let Value::Bool(flag) = value {
            Some(f64::from(*flag))
        } else {
            value.as_f64()
        };

        let none = LastPut {
            at: now - PRESS_MAX,
            is_press: false,
            handled: 0,
        };
        let last = self
            .puts
            .entry((pv.to_owned(), client.to_owned()))
            .or_insert(none);
        let since = std::mem::replace(&mut last.at, now);
        let was_pressed = std::mem::replace(&mut last.is_press, number == Some(1.0));

        let is_flag = role == Role::Stop || tag.value_type == ValueType::Bool;
        match (number == Some(0.0), was_pressed, is_flag) {
            (false, ..) => Meaning::Command,
            (true, true, true) => Meaning::Release,
            (true, false, false) => Meaning::Unknown(since),
            _ => Meaning::Ignored,
        }
    }

    /// Records that a put has accounted for the client's commands up to a log entry, and for the
    /// failures until now. Returns whether that entry is new.
    pub(super) fn handle(
        &mut self,
        (pv, client): (&str, &str),
        index: LogIndex,
        now: Instant,
    ) -> bool {
        let Some(last) = self.puts.get_mut(&(pv.to_owned(), client.to_owned())) else {
            return true;
        };
        let is_new = index > last.handled;
        last.at = now;
        last.handled = last.handled.max(index);
        is_new
    }

    /// Records the servers that listen now, and the number of this process's stalls.
    pub(super) fn observe(
        &mut self,
        servers: BTreeSet<(NodeId, SessionId)>,
        stalls: u64,
        now: Instant,
    ) {
        if stalls != self.stalls || !self.servers.is_subset(&servers) {
            self.failed_at = Some(now);
        }
        self.servers = servers;
        self.stalls = stalls;
    }

    pub(super) fn has_failed_since(&self, since: Instant) -> bool {
        self.failed_at.is_some_and(|at| at > since)
    }

    pub(super) fn servers(&self) -> impl Iterator<Item = NodeId> {
        self.servers.iter().map(|(node, _)| *node)
    }
}

/// Returns the log entry of a client's last command for an action, if it is a recent press. A put's
/// `reason` identifies its client at every node.
pub(super) fn committed_press(
    machine: &Machine,
    tag: &TagPath,
    reason: &str,
    now: Timestamp,
) -> Option<LogIndex> {
    let mut recent = machine.recent_actions().take_while(|action| {
        action
            .steps
            .first()
            .is_some_and(|(_, at)| now.saturating_since(*at) < PRESS_MAX)
    });
    let last = recent.find(|action| action.tag == *tag && action.reason == reason)?;
    (last.requested.as_f64() == Some(1.0)).then_some(last.log_index)
}

/// Returns the last failure that the log shows. A server that has just started has not observed it.
pub(super) fn logged_failure(machine: &Machine, segment: &str, me: NodeId) -> Option<Timestamp> {
    let takeover = machine
        .takeovers()
        .rfind(|takeover| takeover.segment == segment && takeover.from.is_some());
    let own_start = machine
        .session(me)
        .map(|session| session.opened)
        .filter(|opened| *opened > machine.ownership(segment).since);
    let ends = machine
        .sessions()
        .values()
        .filter_map(|session| session.ended);

    ends.chain(takeover.map(|takeover| takeover.assigned))
        .chain(own_start)
        .max()
}

#[cfg(test)]
mod tests {
    use super::Meaning::{Command, Ignored, Release, Unknown};
    use super::*;
    use labkeeper_model::site::{ActionSpec, Labels};

    /// Each put has its client, its value and its time in seconds.
    fn meanings<const N: usize>(
        value_type: ValueType,
        needs_value: bool,
        puts: [(&str, i64, u64); N],
    ) -> [Meaning; N] {
        let tag = TagSpec {
            value_type,
            action: Some(Box::new(ActionSpec {
                needs_value,
                ..ActionSpec::default()
            })),
            ..TagSpec::default()
        };
        let mut buttons = Buttons::default();
        let start = Instant::now();
        puts.map(|(client, value, s)| {
            buttons.put(
                ("pv", client),
                Role::Setpoint,
                &tag,
                &Value::I64(value),
                start + Duration::from_secs(s),
            )
        })
    }

    #[test]
    fn release_runs_nothing_unless_the_action_needs_a_value() {
        let puts = [("a", 1, 0), ("a", 0, 1), ("a", 0, 2)];
        assert_eq!(
            meanings(ValueType::Bool, false, puts),
            [Command, Release, Ignored]
        );
        assert!(matches!(
            meanings(ValueType::U16, false, puts),
            [Command, Ignored, Unknown(_)]
        ));
        assert_eq!(meanings(ValueType::U16, true, puts), [Command; 3]);
        assert_eq!(meanings(ValueType::Bool, true, puts), [Command; 3]);
    }

    #[test]
    fn labelled_or_safe_zero_is_no_release() {
        let tag = || TagSpec {
            value_type: ValueType::U16,
            action: Some(Box::default()),
            ..TagSpec::default()
        };
        assert!(
            !TagSpec {
                labels: Labels([(0, "close".to_owned())].into()),
                ..tag()
            }
            .is_trigger()
        );
        assert!(
            !TagSpec {
                safe: Some(Value::U64(0)),
                ..tag()
            }
            .is_trigger()
        );
    }

    #[test]
    fn log_decides_about_a_zero_that_is_late_or_from_another_client() {
        assert!(matches!(
            meanings(
                ValueType::U16,
                false,
                [("a", 1, 0), ("b", 0, 1), ("a", 0, 60)]
            ),
            [Command, Unknown(_), Unknown(_)]
        ));
    }

    #[test]
    fn stall_and_lost_session_are_failures_and_a_new_server_is_none() {
        let mut buttons = Buttons::default();
        let start = Instant::now();
        let first = (NodeId(1), SessionId(1));
        let second = (NodeId(2), SessionId(2));
        let restarted = (NodeId(2), SessionId(3));
        let steps = [
            (vec![first], 0),
            (vec![first, second], 0),
            (vec![first, restarted], 0),
            (vec![first, restarted], 1),
        ];
        let mut now = start;
        let has_failed = steps.map(|(servers, stalls)| {
            let before = now;
            now += Duration::from_secs(1);
            buttons.observe(servers.into_iter().collect(), stalls, now);
            buttons.has_failed_since(before)
        });
        assert_eq!(has_failed, [false, false, true, true]);
    }
}
