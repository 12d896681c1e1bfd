use super::*;
use labkeeper_model::site::{Access, Register, Table, ValueType};
use labkeeper_model::{BadReason, CommandId, Revision, Timestamp};

const DESIRED: f64 = 20.0;
const SAFE: f64 = 5.0;

fn name() -> Name {
    Name::new("setpoint").expect("a name")
}

fn tag(takeover: Takeover) -> TagSpec {
    TagSpec {
        source: Register {
            table: Table::Holding,
            address: 0,
        }
        .into(),
        value_type: ValueType::F64,
        access: Access::ReadWrite,
        unit: "degC".into(),
        takeover,
        safe: Some(Value::F64(SAFE)),
        ..TagSpec::default()
    }
}

fn setpoint(state: CommandState) -> Setpoint {
    let id = CommandId([1; 16]);
    Setpoint {
        value: Value::F64(DESIRED),
        revision: Revision(3),
        command_id: id,
        actor: "ann".into(),
        reason: String::new(),
        state,
        time: None,
    }
}

fn readings(value: f64) -> BTreeMap<Name, Sample> {
    let sample = Sample {
        time: Timestamp::default(),
        value: Some(Value::F64(value)),
        quality: Quality::Good,
    };
    [(name(), sample)].into()
}

/// Returns the outcome and the value to write for a verified setpoint.
fn check(policy: Takeover, reading: f64) -> (ReconcileOutcome, Option<Value>) {
    let decision = reconcile(
        &name(),
        &tag(policy),
        &setpoint(CommandState::Verified),
        PolicyOverride::Free,
        &readings(reading),
    )
    .expect("a decision");
    (decision.outcome, decision.write)
}

fn actual(value: f64) -> Value {
    Value::F64(value)
}

#[test]
fn device_that_has_the_setpoint_matches() {
    for policy in [Takeover::Adopt, Takeover::Reassert] {
        assert_eq!(check(policy, DESIRED), (ReconcileOutcome::Matches, None));
    }
}

#[test]
fn each_policy_handles_a_differing_value() {
    let actual = || actual(12.0);
    assert_eq!(
        check(Takeover::Adopt, 12.0),
        (ReconcileOutcome::Adopted { actual: actual() }, None)
    );
    assert_eq!(
        check(Takeover::Reassert, 12.0),
        (
            ReconcileOutcome::Reasserted { actual: actual() },
            Some(Value::F64(DESIRED))
        )
    );
    assert_eq!(
        check(Takeover::Safe, 12.0),
        (
            ReconcileOutcome::DrivenSafe { actual: actual() },
            Some(Value::F64(SAFE))
        )
    );
    assert_eq!(
        check(Takeover::Hold, 12.0),
        (ReconcileOutcome::Held { actual: actual() }, None)
    );
}

#[test]
fn safe_and_hold_act_even_where_the_device_has_the_setpoint() {
    assert_eq!(
        check(Takeover::Safe, DESIRED),
        (
            ReconcileOutcome::DrivenSafe {
                actual: actual(DESIRED)
            },
            Some(Value::F64(SAFE))
        )
    );
    assert_eq!(
        check(Takeover::Safe, SAFE),
        (
            ReconcileOutcome::DrivenSafe {
                actual: actual(SAFE)
            },
            Some(Value::F64(SAFE))
        ),
        "an output that was set to another value is written, although it reads safe"
    );
    assert_eq!(
        check(Takeover::Hold, DESIRED),
        (
            ReconcileOutcome::Held {
                actual: actual(DESIRED)
            },
            None
        )
    );
    let safe_setpoint = Setpoint {
        value: Value::F64(SAFE),
        ..setpoint(CommandState::Verified)
    };
    let decision = reconcile(
        &name(),
        &tag(Takeover::Safe),
        &safe_setpoint,
        PolicyOverride::Free,
        &readings(SAFE),
    )
    .expect("a decision");
    assert_eq!(
        decision,
        Decision {
            outcome: ReconcileOutcome::Matches,
            write: None
        }
    );
}

#[test]
fn without_a_good_reading_only_a_safe_value_is_written() {
    let bad = Sample {
        quality: Quality::Bad(BadReason::Timeout),
        ..readings(12.0)[&name()].clone()
    };
    let empty = Sample {
        value: None,
        ..readings(12.0)[&name()].clone()
    };
    for policy in [
        Takeover::Adopt,
        Takeover::Reassert,
        Takeover::Safe,
        Takeover::Hold,
    ] {
        for unusable_readings in [
            BTreeMap::new(),
            [(name(), bad.clone())].into(),
            [(name(), empty.clone())].into(),
        ] {
            let decision = reconcile(
                &name(),
                &tag(policy),
                &setpoint(CommandState::Verified),
                PolicyOverride::Free,
                &unusable_readings,
            );
            let write = (policy == Takeover::Safe).then(|| tag(policy).safe.expect("a safe value"));
            assert_eq!(
                decision,
                Some(Decision {
                    outcome: ReconcileOutcome::Unreadable,
                    write
                }),
                "{policy:?}"
            );
        }
    }
}

#[test]
fn tag_with_a_write_hold_is_only_read() {
    for policy in [Takeover::Adopt, Takeover::Reassert, Takeover::Safe] {
        let decision = reconcile(
            &name(),
            &tag(policy),
            &setpoint(CommandState::Verified),
            PolicyOverride::Held,
            &readings(12.0),
        );
        assert_eq!(
            decision,
            Some(Decision {
                outcome: ReconcileOutcome::Held {
                    actual: actual(12.0)
                },
                write: None
            }),
            "{policy:?}"
        );
    }
}

/// An interlock and its effects outlast a change of owner. The previous setpoint must not be
/// restored.
#[test]
fn tag_forced_by_an_interlock_is_not_restored() {
    let decide = |policy, readings| {
        reconcile(
            &name(),
            &tag(policy),
            &setpoint(CommandState::Verified),
            PolicyOverride::Forced,
            &readings,
        )
    };
    for policy in [
        Takeover::Adopt,
        Takeover::Reassert,
        Takeover::Safe,
        Takeover::Hold,
    ] {
        for reading in [SAFE, 12.0, DESIRED] {
            let wanted = Decision {
                outcome: ReconcileOutcome::DrivenSafe {
                    actual: actual(reading),
                },
                write: None,
            };
            assert_eq!(
                decide(policy, readings(reading)),
                Some(wanted),
                "{policy:?}"
            );
        }
        assert_eq!(
            decide(policy, BTreeMap::new()),
            None,
            "the record of the forcing must be kept: {policy:?}"
        );
    }
}

#[test]
fn only_setpoints_that_may_have_reached_the_device_are_reconciled() {
    use CommandState::{
        Cancelled, Committed, Dispatched, Expired, Failed, Unknown, VerifyFailed, Written,
    };
    for state in [Committed, Dispatched, Written, Expired, Failed, Cancelled] {
        assert_eq!(
            reconcile(
                &name(),
                &tag(Takeover::Reassert),
                &setpoint(state),
                PolicyOverride::Free,
                &readings(12.0)
            ),
            None,
            "{state}"
        );
    }
    for state in [VerifyFailed, Unknown] {
        let decision = reconcile(
            &name(),
            &tag(Takeover::Reassert),
            &setpoint(state),
            PolicyOverride::Free,
            &readings(12.0),
        );
        assert_eq!(
            decision,
            Some(Decision {
                outcome: ReconcileOutcome::Adopted {
                    actual: actual(12.0)
                },
                write: None
            }),
            "{state}"
        );
    }
}

#[test]
fn write_only_tag_gets_its_safe_value_unless_it_is_held() {
    for (policy, policy_override, write) in [
        (
            Takeover::Safe,
            PolicyOverride::Free,
            tag(Takeover::Safe).safe,
        ),
        (Takeover::Safe, PolicyOverride::Held, None),
        (Takeover::Reassert, PolicyOverride::Free, None),
    ] {
        let write_only = TagSpec {
            access: Access::Write,
            ..tag(policy)
        };
        let decision = reconcile(
            &name(),
            &write_only,
            &setpoint(CommandState::Written),
            policy_override,
            &readings(12.0),
        );
        assert_eq!(
            decision,
            Some(Decision {
                outcome: ReconcileOutcome::Unreadable,
                write
            })
        );
    }
}

#[test]
fn policy_safe_also_applies_after_a_stop() {
    let decision = reconcile(
        &name(),
        &tag(Takeover::Safe),
        &setpoint(CommandState::Cancelled),
        PolicyOverride::Free,
        &readings(12.0),
    );
    assert_eq!(
        decision.and_then(|decision| decision.write),
        Some(Value::F64(SAFE))
    );
}

#[test]
fn policy_safe_also_applies_after_a_setpoint_that_never_arrived() {
    use CommandState::{Dispatched, Expired, Failed, Written};
    for state in [Failed, Expired, Dispatched, Written] {
        let decision = reconcile(
            &name(),
            &tag(Takeover::Safe),
            &setpoint(state),
            PolicyOverride::Free,
            &readings(12.0),
        );
        assert_eq!(
            decision.and_then(|decision| decision.write),
            Some(Value::F64(SAFE)),
            "{state}"
        );
    }
}
