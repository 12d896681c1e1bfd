//! Random commands about control and interlocks: few people who want the same few things.

use super::tenure::{node, number, segment};
use super::{extreme_time, tag, text, value};
use labkeeper_machine::interlocks::Verdict;
use labkeeper_machine::{Command, ControlDeed, Deed, InterlockCommand, InterlockDeed, Origin};
use labkeeper_model::{Name, Scope, Timestamp};
use proptest::collection::vec;
use proptest::prelude::*;
use std::time::Duration;

pub(crate) fn command() -> BoxedStrategy<Command> {
    prop_oneof![3 => authority(), 2 => interlock()].boxed()
}

fn authority() -> BoxedStrategy<Command> {
    prop_oneof![
        8 => (scope(), person(), client(), text(), hold()).prop_map(|(scope, actor, client, reason, hold)| {
            Deed::Control(scope, ControlDeed::Take { hold }).of(Origin::new(actor, reason).through(client))
        }),
        3 => (scope(), person(), client()).prop_map(|(scope, actor, client)| Deed::Control(scope, ControlDeed::Renew).of(Origin::new(actor, "").through(client))),
        1 => (scope(), person()).prop_map(|(scope, actor)| Deed::Control(scope, ControlDeed::Give).of(Origin::new(actor, ""))),
        3 => (scope(), person(), text()).prop_map(|(scope, actor, reason)| Deed::Control(scope, ControlDeed::Ask).of(Origin::new(actor, reason))),
        1 => (scope(), person(), text()).prop_map(|(scope, actor, reason)| Deed::Control(scope, ControlDeed::Break).of(Origin::new(actor, reason))),
    ]
    .boxed()
}

fn interlock() -> BoxedStrategy<Command> {
    let states = || vec((lock(), verdict()), 0..3);
    let until = prop_oneof![8 => (-1..90_000i64).prop_map(|s| Timestamp::from_millis(s * 1_000)), 1 => extreme_time()];
    prop_oneof![
        12 => (node(), segment(), number(), states(), vec((lock(), tag()), 0..3)).prop_map(|(node, segment, epoch, states, forced)| {
            Command::Interlock(InterlockCommand::Report { node, segment, epoch, states, forced })
        }),
        3 => (lock(), person(), text()).prop_map(|(interlock, actor, reason)| Deed::Interlock(interlock, InterlockDeed::Reset).of(Origin::new(actor, reason))),
        2 => (lock(), until, person(), text()).prop_map(|(interlock, until, actor, reason)| {
            Deed::Interlock(interlock, InterlockDeed::Defeat { until }).of(Origin::new(actor, reason))
        }),
        1 => (lock(), person(), text()).prop_map(|(interlock, actor, reason)| Deed::Interlock(interlock, InterlockDeed::EndDefeat).of(Origin::new(actor, reason))),
    ]
    .boxed()
}

fn lock() -> BoxedStrategy<Name> {
    prop::sample::select(vec!["lid", "lid", "quench", "quench", "ghost"]).prop_map(|name| Name::new(name).expect("a name")).boxed()
}

fn verdict() -> BoxedStrategy<Verdict> {
    prop_oneof![3 => Just(Verdict::Healthy), 2 => text().prop_map(|why| Verdict::Tripped { why })].boxed()
}

fn scope() -> BoxedStrategy<Scope> {
    let scopes = ["device/d1", "device/d1", "device/d2", "segment/cryo", "group/both", "segment/hall", "device/ghost"];
    prop::sample::select(scopes.to_vec()).prop_map(|scope| Scope::parse(scope).expect("a scope")).boxed()
}

/// Somebody who takes control or writes.
pub(crate) fn person() -> BoxedStrategy<String> {
    prop_oneof![12 => prop::sample::select(vec!["ann", "ann", "ann", "bob"]).prop_map(str::to_owned), 1 => text()].boxed()
}

fn client() -> BoxedStrategy<String> {
    prop_oneof![9 => Just(String::new()), 1 => value().prop_map(|value| value.to_string())].boxed()
}

fn hold() -> BoxedStrategy<Duration> {
    prop_oneof![12 => (5..=600u64).prop_map(Duration::from_secs), 1 => any::<u64>().prop_map(Duration::from_nanos)].boxed()
}
