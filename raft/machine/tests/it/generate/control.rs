//! Generates control lock and interlock commands. A few users compete for the same few scopes.

use super::ownership::{node, number, segment};
use super::{extreme_time, tag, text, value};
use labkeeper_machine::interlocks::Verdict;
use labkeeper_machine::interlocks::{SwitchOff, SwitchOffCause};
use labkeeper_machine::{
    ControlOp, InterlockCommand, InterlockOp, LogCommand, Operation, RequestOrigin,
};
use labkeeper_model::{Epoch, Name, Scope, Timestamp};
use proptest::collection::vec;
use proptest::prelude::*;
use std::time::Duration;

pub(crate) fn command() -> BoxedStrategy<LogCommand> {
    prop_oneof![3 => control_lock(), 2 => interlock()].boxed()
}

fn control_lock() -> BoxedStrategy<LogCommand> {
    prop_oneof![
        8 => (scope(), user(), client(), text(), lock_duration()).prop_map(|(scope, actor, client, reason, duration)| {
            Operation::Control(scope, ControlOp::Take { duration }).into_command(RequestOrigin::new(actor, reason).with_client(client))
        }),
        3 => (scope(), user(), client()).prop_map(|(scope, actor, client)| Operation::Control(scope, ControlOp::Renew).into_command(RequestOrigin::new(actor, "").with_client(client))),
        1 => (scope(), user()).prop_map(|(scope, actor)| Operation::Control(scope, ControlOp::Give).into_command(RequestOrigin::new(actor, ""))),
        3 => (scope(), user(), text()).prop_map(|(scope, actor, reason)| Operation::Control(scope, ControlOp::Ask).into_command(RequestOrigin::new(actor, reason))),
        1 => (scope(), user(), text()).prop_map(|(scope, actor, reason)| Operation::Control(scope, ControlOp::Break).into_command(RequestOrigin::new(actor, reason))),
    ]
    .boxed()
}

fn interlock() -> BoxedStrategy<LogCommand> {
    let states = || vec((interlock_name(), verdict()), 0..3);
    let until = prop_oneof![8 => (-1..90_000i64).prop_map(|s| Timestamp::from_millis(s * 1_000)), 1 => extreme_time()];
    prop_oneof![
        12 => (node(), segment(), number(), states(), vec((interlock_name(), tag()), 0..3), vec(tag(), 0..2)).prop_map(|(node, segment, epoch, states, forced, finished)| {
            let found_on = finished.clone();
            let switch_off = |(interlock, tag)| SwitchOff { interlock, tag, cause: SwitchOffCause::Trip, at: Timestamp(0) };
            let switched_off = forced.iter().cloned().map(switch_off).collect();
            LogCommand::Interlock(InterlockCommand::Report { node, segment, epoch: Epoch(epoch), states, forced, finished, found_on, switched_off })
        }),
        3 => (interlock_name(), user(), text()).prop_map(|(interlock, actor, reason)| Operation::Interlock(interlock, InterlockOp::Reset).into_command(RequestOrigin::new(actor, reason))),
        2 => (interlock_name(), until, user(), text()).prop_map(|(interlock, until, actor, reason)| {
            Operation::Interlock(interlock, InterlockOp::Defeat { until }).into_command(RequestOrigin::new(actor, reason))
        }),
        1 => (interlock_name(), user(), text()).prop_map(|(interlock, actor, reason)| Operation::Interlock(interlock, InterlockOp::EndDefeat).into_command(RequestOrigin::new(actor, reason))),
    ]
    .boxed()
}

fn interlock_name() -> BoxedStrategy<Name> {
    prop::sample::select(vec!["lid", "lid", "quench", "quench", "ghost"])
        .prop_map(|name| Name::new(name).expect("a name"))
        .boxed()
}

fn verdict() -> BoxedStrategy<Verdict> {
    prop_oneof![3 => Just(Verdict::Healthy), 2 => text().prop_map(|reason| Verdict::Tripped { reason })].boxed()
}

fn scope() -> BoxedStrategy<Scope> {
    let scopes = [
        "device/d1",
        "device/d1",
        "device/d2",
        "segment/cryo",
        "group/both",
        "segment/hall",
        "device/ghost",
    ];
    prop::sample::select(scopes.to_vec())
        .prop_map(|scope| Scope::parse(scope).expect("a scope"))
        .boxed()
}

/// Generates the name of a user who takes control or writes.
pub(crate) fn user() -> BoxedStrategy<String> {
    prop_oneof![12 => prop::sample::select(vec!["ann", "ann", "ann", "bob"]).prop_map(str::to_owned), 1 => text()].boxed()
}

fn client() -> BoxedStrategy<String> {
    prop_oneof![9 => Just(String::new()), 1 => value().prop_map(|value| value.to_string())].boxed()
}

fn lock_duration() -> BoxedStrategy<Duration> {
    prop_oneof![12 => (5..=600u64).prop_map(Duration::from_secs), 1 => any::<u64>().prop_map(Duration::from_nanos)].boxed()
}
