//! Converts a ramp to its protobuf message.

use labkeeper_host::clock;
use labkeeper_machine::outage::Work;
use labkeeper_machine::{Machine, Ramp, RampState};
use labkeeper_model::{TagPath, Timestamp};
use labkeeper_proto::v1;
use labkeeper_raft::codec::ramp_state_to_wire;

/// Converts a ramp. The time to the target is omitted while a write hold blocks it or its segment
/// has no owner, because the ramp does not move then. A ramp that is paused after an outage is
/// shown as held.
pub fn to_wire(machine: &Machine, tag: &TagPath, ramp: &Ramp) -> v1::Ramp {
    let is_paused = machine.is_paused_by_outage(&Work::Ramp(tag.clone()));
    let is_moving = !is_paused
        && !machine.is_ramp_held(tag)
        && machine.ownership(tag.segment()).owner.is_some();

    v1::Ramp {
        state: ramp_state_to_wire(if is_paused {
            RampState::Paused
        } else {
            ramp.state
        })
        .into(),
        target: Some((&ramp.target).into()),
        rate_per_s: ramp.rate_per_s,
        start: ramp.start.as_ref().map(|(value, _)| value.into()),
        at: ramp.position.as_ref().map(Into::into),
        time_to_target_s: time_to_target_s(ramp, clock::now()).filter(|_| is_moving),
        since_unix_ms: ramp.since.as_millis(),
        by: if is_paused {
            "an outage".to_owned()
        } else {
            ramp.by.clone()
        },
    }
}

/// Returns the time until the ramp reaches its target, rounded up to whole seconds. That is precise
/// enough for users, and watchers get at most one update per second.
fn time_to_target_s(ramp: &Ramp, now: Timestamp) -> Option<f64> {
    ramp.arrival()
        .map(|arrival| arrival.saturating_since(now).as_secs_f64().ceil())
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Revision;
    use labkeeper_model::{CommandId, Value};

    #[test]
    fn time_to_target_counts_down_only_while_ramping() {
        let start = Timestamp::from_millis(10_000);
        let ramping = Ramp {
            command: CommandId([1; 16]),
            revision: Revision(1),
            target: Value::F64(22.0),
            rate_per_s: 0.5,
            start: Some((Value::F64(20.0), start)),
            position: None,
            state: RampState::Ramping,
            since: start,
            by: String::new(),
            reason: String::new(),
        };
        let at = |ms| time_to_target_s(&ramping, Timestamp::from_millis(ms));
        assert_eq!(
            [at(10_000), at(11_500), at(14_000), at(60_000)],
            [Some(4.0), Some(3.0), Some(0.0), Some(0.0)]
        );
        let others = [
            RampState::Paused,
            RampState::Stopping,
            RampState::Stopped,
            RampState::Done,
        ];
        for state in others {
            assert_eq!(
                time_to_target_s(
                    &Ramp {
                        state,
                        ..ramping.clone()
                    },
                    start
                ),
                None,
                "{state:?}"
            );
        }
        let unstarted = Ramp {
            start: None,
            ..ramping
        };
        assert_eq!(
            time_to_target_s(&unstarted, start),
            None,
            "the ramp has not started"
        );
    }
}
