//! Tests which form of a message the state stores at each feature level.

use crate::generate::{self, StampedCommand, plain_node};
use crate::script::{arguments, interpreter::Interpreter};
use crate::steps::debug_text;
use labkeeper_machine::{
    EntryStamp, FeatureLevel, LogCommand, Machine, Operation, Reply, RequestOrigin,
    SetpointRequest, chain,
};
use labkeeper_model::message::{Wording, catalog};
use labkeeper_model::{CommandId, Message, NodeId, TagPath, Timestamp, Value};
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

/// The parts of the current templates that are long enough to occur in no name or generated text.
static PHRASES: LazyLock<BTreeSet<&str>> = LazyLock::new(|| {
    let parts = catalog::entries().flat_map(|entry| entry.template.split(['{', '}', '"', '\n']));
    parts
        .map(str::trim)
        .filter(|part| part.split(' ').count() >= 3)
        .collect()
});

/// Returns a phrase of the current wording that the state stores, if there is one. A state without
/// any cannot depend on that wording.
fn stored_phrase(machine: &Machine) -> Option<&'static str> {
    let mut dump = machine.dump();
    // The reason of a hold has the pinned wording, which may equal the current one.
    dump.audit
        .iter_mut()
        .filter(|entry| entry.action == "hold")
        .for_each(|entry| Arc::make_mut(entry).reason.clear());
    let state = debug_text(&dump);
    PHRASES
        .iter()
        .copied()
        .find(|phrase| state.contains(phrase))
}

fn at_level(level: FeatureLevel) -> Machine {
    let mut machine = Machine::new();
    apply(
        &mut machine,
        LogCommand::InitializeSite {
            site_id: [1; 16],
            node: plain_node(1),
            level,
        },
    );
    machine
}

fn apply(machine: &mut Machine, command: LogCommand) -> Option<Reply> {
    machine
        .apply(
            EntryStamp {
                index: machine.applied() + 1,
                time: Timestamp(0),
                term: 1,
            },
            command,
        )
        .reply
        .ok()
}

/// Requests an operation whose refusal has been reworded, and returns the detail of its audit
/// entry.
fn refuse_operation(machine: &mut Machine) -> Message {
    let operation = Operation::ApplySite {
        site: Default::default(),
        expected_version: Some(7),
    };
    assert_eq!(
        apply(
            machine,
            operation.into_command(RequestOrigin::new("ann", ""))
        ),
        None
    );
    machine
        .audit()
        .next_back()
        .expect("an entry")
        .detail
        .clone()
}

#[test]
fn chain_has_old_sentences_below_level_4_and_ids_from_then_on() {
    let mut machine = at_level(FeatureLevel::Three);
    assert_eq!(
        refuse_operation(&mut machine),
        Message::from("apply: version 0 of the site is in force, not 7")
    );
    let raise = Operation::RaiseFeatureLevel {
        level: FeatureLevel::Four,
        members: [NodeId(1)].into(),
    };
    assert_eq!(
        apply(
            &mut machine,
            raise.into_command(RequestOrigin::new("ann", ""))
        ),
        Some(Reply::Done)
    );
    let detail = refuse_operation(&mut machine);
    assert_eq!(
        (detail.has_id(), detail.as_stored()),
        (
            true,
            r#"concat("apply", ": ", site_version_conflict("0", "7"))"#
        )
    );

    // A client gets each detail as a sentence, and knows no ids.
    let mut entries: Vec<_> = machine.audit().map(|entry| (**entry).clone()).collect();
    let newest = chain::verify(chain::GENESIS, &entries).expect("an intact chain");
    entries
        .iter_mut()
        .for_each(|entry| entry.detail = entry.detail.worded(Wording::Pinned).into());
    assert_eq!(
        entries.last().expect("an entry").detail,
        "apply: the site's current version is 0, not 7"
    );
    assert_eq!(chain::verify(chain::GENESIS, &entries), Ok(newest));
}

#[test]
fn reply_has_the_id_of_a_refusal_that_is_stored_without_it() {
    let mut machine = at_level(FeatureLevel::Three);
    let id = CommandId([1; 16]);
    let tag = TagPath::parse("a/b/c").expect("a path");
    let request = SetpointRequest {
        id,
        tag,
        value: Value::I64(1),
        expected_revision: None,
        deadline: Timestamp(1),
        ramp_per_s: None,
    };
    let reply = apply(
        &mut machine,
        Operation::Setpoint(request).into_command(RequestOrigin::default()),
    );
    let Some(Reply::Command(replied)) = reply else {
        panic!("{reply:?}")
    };
    let stored = machine.command(&id).expect("a command");
    let [replied, stored] =
        [&replied, stored].map(|command| command.error.as_ref().expect("a refusal").1.as_stored());
    assert_eq!(
        (replied, stored),
        (r#"unknown_tag("a/b/c")"#, "the site has no tag a/b/c")
    );
}

/// The scripts reach most messages. Their expected output is the stored wording of the levels that
/// they were written for.
#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "the test reads script files; the state machine does no I/O"
)]
fn rewording_changes_no_state_of_a_script_at_level_4() {
    for path in crate::scripts::scripts() {
        let script = std::fs::read_to_string(&path).expect("a readable script");
        let blocks = script
            .split("\n\n")
            .filter_map(|block| Some(block.split_once("----")?.0));
        let lines: Vec<String> = blocks
            .flat_map(str::lines)
            .filter(|line| !line.starts_with('#'))
            .map(str::to_owned)
            .collect();
        // A script about the rules of a later level keeps that level.
        let level = FeatureLevel::ALL
            .into_iter()
            .filter(|level| *level > FeatureLevel::Four)
            .find(|level| script.contains(&format!("found a level={level}")))
            .unwrap_or(FeatureLevel::Four);

        let mut interpreter = Interpreter::default();
        for command in arguments::join_indented(&lines) {
            let command = if command.starts_with("found ") && level == FeatureLevel::Four {
                command.replacen("found ", "found level=4 ", 1)
            } else {
                command
            };
            // Some commands do not apply at this level, such as a report with an epoch of level 1.
            drop(interpreter.run(&command));
            let machine = interpreter.machine();
            assert!(
                machine.nodes().is_empty() || machine.feature_level() == level,
                "{}",
                path.display()
            );
        }
        assert_eq!(
            stored_phrase(interpreter.machine()),
            None,
            "{}",
            path.display()
        );
    }
}

fn any_history() -> impl Strategy<Value = Vec<StampedCommand>> {
    prop_oneof![
        generate::ownership_history(),
        generate::control_history(),
        generate::operate_history(),
        generate::alarm_history(),
        generate::restore_history(),
        generate::document_history(),
        generate::logbook_history(),
    ]
}

/// Applies a history to a site that stays at one level.
fn run_at(level: FeatureLevel, history: &[StampedCommand]) -> Machine {
    let mut machine = Machine::new();
    for (stamp, mut command) in history.iter().cloned() {
        if let LogCommand::InitializeSite { level: own, .. }
        | LogCommand::AdmitNode { level: own, .. } = &mut command
        {
            *own = level;
        }
        if !matches!(
            command.operation(),
            Some(Operation::RaiseFeatureLevel { .. })
        ) {
            machine.apply(stamp, command);
        }
    }
    machine
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn state_has_no_current_wording_at_level_4_and_no_id_below_it(history in any_history()) {
        prop_assert_eq!(stored_phrase(&run_at(FeatureLevel::Four, &history)), None);
        let state = debug_text(&run_at(FeatureLevel::Three, &history).dump());
        let is_stored = |id: &&str| state.contains(&format!("\"{id}("));
        prop_assert_eq!(catalog::entries().map(|entry| entry.id).chain(["concat"]).find(is_stored), None);
    }
}
