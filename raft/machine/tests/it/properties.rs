//! Property tests of the state machine's guarantees, on random command histories of a small lab
//! (see `generate`).
//!
//! A failing case prints the shrunk history and a seed that reproduces it. Set
//! `PROPTEST_CASES=10000` to run more cases.

use crate::generate::{
    self, StampedCommand, alarm_history, control_history, corruption, dedup_history, history,
    hostile_history, operate_history, ownership_history, restore_history, run_history,
};
use crate::steps;
use labkeeper_alarm::Transition;
use labkeeper_machine::commands::control_lock::LockLossCause;
use labkeeper_machine::interlocks::InterlockStatus;
use labkeeper_machine::runs::Run;
use labkeeper_machine::{
    Dump, EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation, Reply, RequestOrigin,
    TakeoverCause,
};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{
    AlarmId, CommandId, CommandState, ErrorCode, NodeId, Revision, TagPath, Timestamp,
};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use std::collections::{BTreeMap, BTreeSet};
use steps::{check_step, debug_text};

/// Maximum time step that keeps every command of a history (62 entries) younger than 24 h: 62 x 20
/// min = 20.7 h.
const MILLIS_STEP_NO_EVICTION: i64 = 20 * 60 * 1000;
/// Maximum time step that lets some commands of a history be evicted: 62 x 2 h is about five days.
const MILLIS_STEP_WITH_EVICTION: i64 = 2 * 3_600 * 1000;

/// Applies a history. After each entry, checks all invariants and calls `extra_check`.
fn check_history(
    entries: Vec<StampedCommand>,
    mut extra_check: impl FnMut(&mut Machine, &LogCommand) -> Result<(), TestCaseError>,
) -> Result<(), TestCaseError> {
    let mut machine = Machine::new();
    for (stamp, command) in entries {
        let before = machine.dump();
        let applied = machine.apply(stamp, command.clone());
        prop_assert_eq!(machine.violations(), vec![]);
        prop_assert!(machine.violation_log().is_empty());
        check_step(&before, &command, &applied, &machine)?;
        extra_check(&mut machine, &command)?;
    }
    Ok(())
}

/// Checks a run journal against its state before the last entry.
fn check_run(previous: Option<&Run>, run: &Run) -> Result<(), TestCaseError> {
    prop_assert!(
        run.steps
            .iter()
            .enumerate()
            .all(|(index, step)| step.number as usize == index)
    );
    prop_assert_eq!(
        run.bytes,
        run.steps.iter().map(|step| step.bytes()).sum::<usize>()
    );
    let Some(previous) = previous else {
        return Ok(());
    };
    let has_same_writer =
        run.attempt == previous.attempt && run.writer == previous.writer && run.id == previous.id;
    prop_assert!(has_same_writer || run.attempt == previous.attempt + 1);
    if run.id != previous.id {
        return Ok(());
    }
    prop_assert!(run.steps.len() >= previous.steps.len());
    prop_assert!(
        previous.end.is_none() || (run.end == previous.end && run.steps == previous.steps)
    );
    for (old, new) in previous.steps.iter().zip(&run.steps) {
        let has_ended = old.ended.is_none()
            && new.ended.is_some()
            && new.repeats == old.repeats
            && new.deadline == old.deadline;
        prop_assert!(
            new == old || has_ended || new.repeats > old.repeats,
            "{:?} after {:?}",
            new,
            old
        );
    }
    Ok(())
}

proptest! {
    /// `apply` is total, and all invariants hold after every entry. (In this build, `apply` itself
    /// panics if a step breaks an invariant.)
    #[test]
    fn hostile_history_keeps_every_invariant(entries in hostile_history()) {
        check_history(entries, |_, _| Ok(()))?;
    }

    /// All invariants hold in a history in which more commands succeed.
    #[test]
    fn ordinary_history_keeps_every_invariant(entries in history(MILLIS_STEP_WITH_EVICTION)) {
        check_history(entries, |_, _| Ok(()))?;
    }

    /// All invariants hold while sessions open and end, and nodes compete for segments.
    #[test]
    fn ownership_history_keeps_every_invariant(entries in ownership_history()) {
        check_history(entries, |_, _| Ok(()))?;
    }

    /// All invariants hold while users take control locks from each other.
    #[test]
    fn control_lock_history_keeps_every_invariant(entries in control_history()) {
        check_history(entries, |_, _| Ok(()))?;
    }

    /// All invariants hold while users pause, resume and stop ramps, and use select-before-operate.
    #[test]
    fn ramp_and_selection_history_keeps_every_invariant(entries in operate_history()) {
        check_history(entries, |_, _| Ok(()))?;
    }

    /// All invariants hold with many alarms. Each occurrence is raised once and in order, and
    /// firing the timers a second time has no effect.
    #[test]
    fn alarm_history_keeps_every_invariant(entries in alarm_history()) {
        let mut raised: BTreeMap<AlarmId, u64> = BTreeMap::new();
        let mut last_row = 0;
        check_history(entries, |machine, command| {
            for row in machine.alarm_journal().filter(|row| row.number > last_row && row.transition == Transition::Raised) {
                let last = raised.insert(row.alarm.clone(), row.occurrence).unwrap_or(0);
                // An alarm that is removed from the configuration loses its occurrence counter.
                prop_assert!(row.occurrence == last + 1 || row.occurrence == 1, "{:?} after {}", row, last);
            }
            last_row = machine.alarm_journal().next_back().map_or(last_row, |row| row.number);
            if *command == LogCommand::FireTimers {
                prop_assert!(machine.next_timer().is_none_or(|due| due > machine.time()), "{:?}", machine.next_timer());
                let fired = machine.dump();
                let stamp = EntryStamp { index: fired.applied, time: fired.time, term: fired.term };
                let repeated = machine.apply(stamp, LogCommand::FireTimers);
                prop_assert_eq!((debug_text(&fired), vec![]), (debug_text(&machine.dump()), repeated.effects));
            }
            Ok(())
        })?;
    }

    /// All invariants hold while notes are written and pruned. A note never loses a version, and a
    /// pinned note is never deleted.
    #[test]
    fn logbook_history_keeps_every_version(entries in generate::logbook_history()) {
        let mut previous = labkeeper_machine::logbook::Logbook::default();
        check_history(entries, |machine, _| {
            let logbook = machine.logbook();
            prop_assert_eq!(logbook.bytes(), logbook.notes().map(labkeeper_machine::logbook::Note::bytes).sum::<usize>());
            for old in previous.notes() {
                match logbook.note(old.number) {
                    Some(new) => {
                        prop_assert!(new.earlier.starts_with(&old.earlier));
                        prop_assert_eq!(new.earlier.get(old.earlier.len()).unwrap_or(&new.current), &old.current);
                    }
                    None => prop_assert!(!old.pinned),
                }
            }
            previous = logbook.clone();
            Ok(())
        })?;
    }

    /// All invariants hold while processes compete for a run journal. It has no gaps, and its steps
    /// only move forward.
    #[test]
    fn run_history_keeps_every_invariant(entries in run_history()) {
        let mut previous: Option<Run> = None;
        check_history(entries, |machine, _| {
            let current = machine.program_run(&generate::runs::program()).cloned();
            if let Some(run) = &current {
                check_run(previous.as_ref(), run)?;
            }
            previous = current;
            Ok(())
        })?;
    }

    /// All invariants hold while documents change. The store has exactly the images that its
    /// revisions use.
    #[test]
    fn document_history_keeps_every_invariant(entries in generate::document_history()) {
        check_history(entries, |_, _| Ok(()))?;
    }

    /// All invariants hold while presets are restored. Each row waits for the one before, and no
    /// restore is stuck (`steps/restores.rs`).
    #[test]
    fn restore_history_keeps_every_invariant(entries in restore_history()) {
        check_history(entries, |_, _| Ok(()))?;
    }

    /// All invariants hold while client requests are repeated many times.
    #[test]
    fn repeated_request_history_keeps_every_invariant(entries in dedup_history()) {
        check_history(entries, |_, _| Ok(()))?;
    }

    /// Recovery from any state gives a valid state. After recovery from a backup or an old log, the
    /// site writes nothing on its own.
    #[test]
    fn recovery_from_any_state_gives_a_valid_site(
        entries in prop_oneof![history(MILLIS_STEP_WITH_EVICTION), ownership_history(), control_history(), alarm_history(), operate_history()],
        from_backup in any::<bool>(),
        minutes in 59_u64..63,
    ) {
        use labkeeper_machine::{FeatureLevel, Recovery, RecoverySource};
        let mut machine = Machine::new();
        entries.into_iter().for_each(|(stamp, command)| drop(machine.apply(stamp, command)));
        let before = machine.dump();
        let Some(node) = before.nodes.values().next().cloned() else { return Ok(()) };
        let time = before.time.saturating_add(std::time::Duration::from_secs(60 * minutes));
        let source = if from_backup { RecoverySource::Backup } else { RecoverySource::Log };
        let recovery = Recovery { source, site_id: [0xee; 16], node, level: FeatureLevel::NEWEST, actor: "ann".into() };
        machine.recover(EntryStamp { index: before.applied + 1, time, term: before.term + 1 }, recovery, None);
        let after = machine.dump();
        prop_assert_eq!((machine.violations(), machine.audit_chain_violation()), (vec![], None));
        prop_assert_eq!((machine.first_site_id(), after.nodes.len(), after.sessions.len()), (before.site_id, 1, 0));
        prop_assert!(before.ownerships.iter().all(|(segment, old)| after.ownerships[segment].epoch.0 > old.epoch.0 + 5_000_000));

        // An unfinished forcing would write on its own.
        let mut interlocks = before.interlocks.clone();
        if from_backup || minutes > 60 {
            interlocks.unfinished.clear();
        }
        prop_assert_eq!((&interlocks, before.dedup_table.len()), (&after.interlocks, after.dedup_table.len()));
        if from_backup || minutes > 60 {
            for (tag, old) in &before.setpoints {
                let is_writable = after.site.tag(tag).is_some_and(|(_, spec)| spec.access.is_writable());
                prop_assert_eq!(
                    (machine.has_restore_hold(tag), after.setpoints[tag].revision),
                    (is_writable, Revision(old.revision.0 + 1_000))
                );
            }
            for (id, old) in before.alarms.records().iter().filter(|(id, old)| id.area() != "system" && old.occurrence > 0) {
                prop_assert_eq!(after.alarms.records()[id].occurrence, old.occurrence + 1_000);
            }
            prop_assert!(after.site.segments.keys().all(|segment| machine.outstanding(segment.as_str()).next().is_none()));
            prop_assert!(after.control_locks.held.is_empty() && after.operate.ramps.is_empty());
        } else {
            prop_assert_eq!((&before.setpoints, &before.operate), (&after.setpoints, &after.operate));
        }
    }

    /// `apply` is deterministic. Restoring a snapshot at any point, even between two commands of
    /// one entry, does not change later results.
    #[test]
    fn restored_machine_behaves_like_one_that_never_stopped(
        entries in prop_oneof![
            history(MILLIS_STEP_WITH_EVICTION), ownership_history(), control_history(), alarm_history(), operate_history(), dedup_history(),
            generate::logbook_history(),
            run_history(), restore_history()
        ],
        cut in any::<prop::sample::Index>(),
    ) {
        let cut = cut.index(entries.len() + 1);
        let mut uninterrupted = Machine::new();
        let mut restored = Machine::new();
        for (n, (stamp, command)) in entries.into_iter().enumerate() {
            if n == cut {
                restored = Machine::restore(restored.dump());
                prop_assert!(restored.violation_log().is_empty());
            }
            prop_assert_eq!(debug_text(&uninterrupted.apply(stamp, command.clone())), debug_text(&restored.apply(stamp, command)));
        }
        let shuffled = Dump { commands: restored.dump().commands.into_iter().rev().collect(), ..restored.dump() };
        prop_assert_eq!(debug_text(&uninterrupted.dump()), debug_text(&restored.dump()));
        prop_assert_eq!(debug_text(&uninterrupted), debug_text(&Machine::restore(shuffled)), "the indexes must be equal too");
    }

    /// A setpoint that was acknowledged as committed stays the desired value until a newer one is
    /// committed. Its command stays stored.
    #[test]
    fn an_acknowledged_setpoint_is_not_lost(entries in history(MILLIS_STEP_NO_EVICTION)) {
        let mut machine = Machine::new();
        let mut latest: BTreeMap<TagPath, (Revision, CommandId)> = BTreeMap::new();
        let mut ids = Vec::new();
        for (stamp, command) in entries {
            let old_site = std::sync::Arc::clone(machine.site());
            let applied = machine.apply(stamp, command);
            if let Ok(Reply::Command(record)) = applied.reply
                && record.state() == CommandState::Committed
                && !ids.contains(&record.id)
            {
                ids.push(record.id);
                latest.insert(record.tag.clone(), (record.revision, record.id));
            }
            latest.retain(|tag, _| machine.site().tag(tag).is_some());
            for (tag, acknowledged) in &mut latest {
                let setpoint = machine.setpoint(tag).map(|setpoint| (setpoint.revision, setpoint.command_id));

                // An edit of the tag may convert or end its setpoint, which takes one revision.
                let old_spec = old_site.tag(tag).map(|(_, spec)| spec);
                let is_edited = old_spec != machine.site().tag(tag).map(|(_, spec)| spec);
                let carried = (acknowledged.0.next(), acknowledged.1);
                if is_edited && setpoint == Some(carried) {
                    *acknowledged = carried;
                }
                prop_assert_eq!(setpoint, Some(*acknowledged), "{}", tag);
            }
            for id in &ids {
                let record = machine.command(id);
                prop_assert!(record.is_some_and(|record| record.accepted.is_some() && record.revision > Revision(0)), "{}", id);
            }
        }
    }

    /// Any client may retry an answered request at any time and any number of times. The retry
    /// returns the same command and does not change the state.
    #[test]
    fn retried_setpoint_returns_the_same_command_and_changes_nothing(
        entries in history(MILLIS_STEP_NO_EVICTION),
        picks in prop::collection::vec(any::<prop::sample::Index>(), 62),
    ) {
        let mut machine = Machine::new();
        let mut answered = Vec::new();
        for ((stamp, command), pick) in entries.into_iter().zip(picks) {
            let applied = machine.apply(stamp, command.clone());
            if let (Some(Operation::Setpoint(request)), Ok(Reply::Command(_))) = (command.operation(), applied.reply) {
                answered.push(request.clone());
            }
            if answered.is_empty() {
                continue;
            }
            let mut repeat = pick.get(&answered).clone();
            repeat.deadline = Timestamp(0);
            let before = machine.dump();
            let repeated = machine.apply(stamp, Operation::Setpoint(repeat.clone()).into_command(RequestOrigin::new("somebody else", "")));
            prop_assert_eq!(debug_text(&machine.dump()), debug_text(&before));
            prop_assert_eq!(repeated.effects, vec![]);
            let Ok(Reply::Command(record)) = repeated.reply else { return Err(TestCaseError::fail(format!("{:?}", repeated.reply))) };
            prop_assert_eq!(debug_text(&Some(&record)), debug_text(&machine.command(&repeat.id)));
        }
    }

    /// After any history, running placement twice has the same effect as running it once. If only
    /// time passes and owners release segments on request, placement converges, and no segment
    /// returns to a previous owner.
    #[test]
    fn placement_is_idempotent_and_converges(entries in prop_oneof![history(MILLIS_STEP_WITH_EVICTION), ownership_history()]) {
        let mut machine = Machine::new();
        for (stamp, command) in entries {
            machine.apply(stamp, command);
        }
        renew_live_sessions(&mut machine);

        let mut owners: BTreeMap<String, Vec<Option<u64>>> = BTreeMap::new();
        let mut round = 0;
        while run_placement_round(&mut machine, &mut owners)? {
            round += 1;
            prop_assert!(round < 10, "{owners:?}");
        }
        for (segment, owners) in owners {
            let distinct: BTreeSet<_> = owners.iter().collect();
            prop_assert_eq!(distinct.len(), owners.len(), "{} returned to a previous owner: {:?}", segment, owners);
        }
    }

    /// A corrupt dump still gives a working state machine, which records the violations that it
    /// found.
    #[test]
    fn corrupt_dump_does_not_stop_a_node(
        mut before_corruption in history(MILLIS_STEP_WITH_EVICTION),
        cut in any::<prop::sample::Index>(),
        corruptions in corruption::corruptions(),
        hostile in hostile_history(),
    ) {
        let after_corruption = before_corruption.split_off(cut.index(before_corruption.len()));
        let mut machine = Machine::new();
        for (stamp, command) in before_corruption {
            machine.apply(stamp, command);
        }
        let mut dump = machine.dump();
        corruptions.iter().for_each(|change| change(&mut dump));
        let mut machine = Machine::restore(dump);
        let found = machine.violations().into_iter().chain(machine.audit_chain_violation()).count();
        prop_assert_eq!(machine.violation_log().count, found as u64);
        for (stamp, command) in after_corruption.into_iter().chain(hostile) {
            machine.apply(stamp, command);
            let _ = machine.plan_site(&SiteSpec::default());
            let _ = Machine::restore(machine.dump());
        }
    }
}

/// A session that is never renewed would expire. Until then, it postpones its node's failback.
fn renew_live_sessions(machine: &mut Machine) {
    for (node, session) in machine.sessions().clone() {
        let stamp = EntryStamp {
            index: machine.applied() + 1,
            time: machine.time(),
            term: 1,
        };
        let renewal = LogCommand::RenewSession {
            node,
            session: session.id,
            seq: session.seq.saturating_add(1),
        };
        machine.apply(stamp, renewal);
    }
}

/// Advances the time to the next placement review, runs placement, and makes owners release the
/// requested segments. Returns whether another round is needed.
fn run_placement_round(
    machine: &mut Machine,
    owners: &mut BTreeMap<String, Vec<Option<u64>>>,
) -> Result<bool, TestCaseError> {
    let due = machine.next_placement_review();
    let stamp = EntryStamp {
        index: machine.applied() + 1,
        time: due.unwrap_or_default().max(machine.time()),
        term: 1,
    };
    machine
        .apply(stamp, LogCommand::PlaceSegments)
        .reply
        .map_err(|rejection| TestCaseError::fail(rejection.to_string()))?;
    let before = machine.dump();
    let repeated = machine.apply(stamp, LogCommand::PlaceSegments);
    prop_assert_eq!(
        (debug_text(&before), vec![]),
        (debug_text(&machine.dump()), repeated.effects)
    );
    prop_assert!(
        machine
            .next_placement_review()
            .is_none_or(|next| next > machine.time())
    );
    for (segment, ownership) in machine.ownerships() {
        let seen = owners.entry(segment.to_owned()).or_default();
        if seen.last() != Some(&ownership.owner.map(|id| id.0)) {
            seen.push(ownership.owner.map(|id| id.0));
        }
    }
    let releases: Vec<_> = machine
        .sessions()
        .iter()
        .map(|(node, session)| (*node, session.id, machine.segments_to_release(*node)))
        .collect();
    let mut needs_another_round = due.is_some();
    for (node, session, to_release) in releases {
        for (segment, epoch) in to_release {
            needs_another_round = true;
            let released = machine.apply(
                stamp,
                LogCommand::ReleaseSegment {
                    node,
                    session,
                    segment,
                    epoch,
                },
            );
            prop_assert_eq!(released.reply, Ok(Reply::Done));
            prop_assert_eq!(machine.violations(), vec![]);
        }
    }
    Ok(needs_another_round)
}

/// Node ids are never reused, even if one entry carries many commands and nodes are removed
/// immediately.
#[test]
fn node_ids_are_never_reused() {
    let mut machine = Machine::new();
    let node = |n: u8| generate::plain_node(n);
    machine.apply(
        EntryStamp {
            index: 1,
            time: Timestamp(0),
            term: 1,
        },
        LogCommand::InitializeSite {
            level: FeatureLevel::One,
            site_id: [1; 16],
            node: node(0),
        },
    );
    let mut assigned = vec![1];
    for index in 2..20u64 {
        for n in 0..30u8 {
            let stamp = EntryStamp {
                index,
                time: Timestamp(0),
                term: 1,
            };
            let removed = assigned.last().copied().unwrap_or_default();
            machine.apply(
                stamp,
                Operation::RemoveNode {
                    id: NodeId(removed),
                }
                .into_command(RequestOrigin::new("ann", "")),
            );
            let mut new_node = NodeInfo {
                instance: [0xff; 16],
                ..node(n)
            };
            new_node.instance[0] = index as u8;
            new_node.instance[1] = n;
            if let Ok(Reply::Node(id)) = machine
                .apply(
                    stamp,
                    LogCommand::AdmitNode {
                        level: FeatureLevel::One,
                        node: new_node,
                    },
                )
                .reply
            {
                assert!(!assigned.contains(&id.0), "node id {id} was reused");
                assigned.push(id.0);
            }
        }
    }
    assert!(assigned.len() > 10, "{assigned:?}");
}

/// Checks the coverage of the generators. The properties above are only meaningful if the histories
/// reach the possible outcomes.
#[test]
fn histories_cover_command_states_takeover_causes_and_refusals() {
    let mut runner = TestRunner::deterministic();
    let mut reached: BTreeMap<CommandState, usize> = BTreeMap::new();
    let mut refused: BTreeMap<ErrorCode, usize> = BTreeMap::new();
    let mut causes: BTreeMap<TakeoverCause, usize> = BTreeMap::new();
    let mut lock_losses: BTreeMap<&str, usize> = BTreeMap::new();
    let mut statuses: BTreeMap<InterlockStatus, usize> = BTreeMap::new();
    let loss_name = |cause: &LockLossCause| match cause {
        LockLossCause::Expired => "expired",
        LockLossCause::Taken { .. } => "taken",
        LockLossCause::Broken { .. } => "broken",
    };
    let mut held = 0;
    let mut transitions: BTreeMap<Transition, usize> = BTreeMap::new();
    let entries = prop_oneof![2 => history(MILLIS_STEP_NO_EVICTION), 2 => ownership_history(), 1 => control_history(), 3 => alarm_history()];
    for _ in 0..3_000 {
        let mut machine = Machine::new();
        for (stamp, command) in entries.new_tree(&mut runner).expect("a history").current() {
            if let Err(rejection) = machine.apply(stamp, command).reply {
                *refused.entry(rejection.code).or_default() += 1;
            }
        }
        machine
            .takeovers()
            .for_each(|record| *causes.entry(record.cause).or_default() += 1);
        held += machine.held_tags().count();
        machine
            .interlocks()
            .for_each(|(_, interlock)| *statuses.entry(interlock.status()).or_default() += 1);
        machine
            .control_losses()
            .for_each(|(_, loss)| *lock_losses.entry(loss_name(&loss.cause)).or_default() += 1);
        machine
            .alarm_journal()
            .for_each(|row| *transitions.entry(row.transition).or_default() += 1);
        for record in machine.recent_commands() {
            record
                .steps
                .iter()
                .for_each(|step| *reached.entry(step.0).or_default() += 1);
            record
                .error
                .iter()
                .for_each(|error| *refused.entry(error.0).or_default() += 1);
        }
    }
    for state in CommandState::ALL
        .into_iter()
        .filter(|state| !matches!(state, CommandState::Received | CommandState::Validated))
    {
        assert!(
            reached.get(&state).is_some_and(|count| *count >= 5),
            "{state}: {reached:?}"
        );
    }
    assert!(refused.len() >= 27, "{refused:?}");
    for cause in &TakeoverCause::ALL {
        assert!(
            causes.get(cause).is_some_and(|count| *count >= 5),
            "{cause}: {causes:?}"
        );
    }
    assert!(held >= 20, "{held} tags held");
    for status in [
        InterlockStatus::Healthy,
        InterlockStatus::Tripped,
        InterlockStatus::Latched,
        InterlockStatus::Unknown,
    ] {
        assert!(
            statuses.get(&status).is_some_and(|count| *count >= 5),
            "{status}: {statuses:?}"
        );
    }
    for cause in ["expired", "taken", "broken"] {
        assert!(
            lock_losses.get(cause).is_some_and(|count| *count >= 5),
            "{cause}: {lock_losses:?}"
        );
    }
    // No alarm class of this lab uses the two-person rule.
    for (transition, _) in Transition::ALL
        .iter()
        .filter(|row| row.0 != Transition::OutOfServiceRequested)
    {
        assert!(
            transitions.get(transition).is_some_and(|count| *count >= 3),
            "{}: {transitions:?}",
            transition.as_str()
        );
    }
}

/// Checks that the generated histories reach every state of a restore with several rows.
#[test]
fn restore_histories_reach_every_state() {
    let mut runner = TestRunner::deterministic();
    let entries = restore_history();
    let mut reached = BTreeSet::new();
    for _ in 0..200 {
        let mut machine = Machine::new();
        for (stamp, command) in entries.new_tree(&mut runner).expect("a history").current() {
            machine.apply(stamp, command);
        }
        reached.extend(
            machine
                .restores()
                .iter()
                .filter(|restore| restore.request.rows.len() > 1)
                .map(|restore| restore.state),
        );
    }
    assert_eq!(
        reached,
        BTreeSet::from(labkeeper_machine::restores::RestoreState::ALL)
    );
}

/// Checks that the generated histories fill a run journal, and change its writer.
#[test]
fn run_histories_store_steps_of_several_writers() {
    let mut runner = TestRunner::deterministic();
    let entries = run_history();
    let mut resumed = 0;
    for _ in 0..100 {
        let mut machine = Machine::new();
        for (stamp, command) in entries.new_tree(&mut runner).expect("a history").current() {
            machine.apply(stamp, command);
        }
        resumed += usize::from(
            machine
                .program_run(&generate::runs::program())
                .is_some_and(|run| run.attempt > 1 && run.steps.len() > 1),
        );
    }
    assert!(resumed >= 10, "{resumed} of 100 histories");
}
