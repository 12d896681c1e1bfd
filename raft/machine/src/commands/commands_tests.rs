use super::*;
use labkeeper_model::{Epoch, ErrorCode, NodeId, Revision, TagPath, Value};

const HOUR: i64 = 3600;

fn id(number: u64) -> CommandId {
    let mut bytes = [0; 16];
    bytes[8..].copy_from_slice(&number.to_be_bytes());
    CommandId(bytes)
}

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_millis(seconds * 1000)
}

/// Builds a command for the tag cryo/chiller-1/t`number`. Its deadline is ten seconds after its
/// last step.
fn record(number: u64, state: CommandState, seconds: i64) -> Arc<TagCommand> {
    Arc::new(TagCommand {
        id: id(number),
        tag: TagPath::parse(&format!("cryo/chiller-1/t{number}")).expect("a path"),
        requested: Value::F64(1.0),
        accepted: Some(Value::F64(1.0)),
        revision: Revision(1),
        expected_revision: None,
        deadline: at(seconds + 10),
        actor: String::new(),
        reason: String::new(),
        log_index: number,
        steps: vec![(state, at(seconds))],
        error: None,
        owner: None,
        kind: crate::state::CommandKind::Setpoint,
        ramp_per_s: None,
        probe_before: None,
        dispatched_epoch: None,
        call: crate::ActionCall::default(),
    })
}

/// Builds a full table of ended commands, ten for each second, all within three hours.
fn full_table() -> CommandTable {
    let mut commands = CommandTable::default();
    for number in 0..COMMANDS_MAX as u64 {
        commands.insert(
            record(number, CommandState::Rejected, number as i64 / 10),
            CommandPhase::Ended,
        );
    }
    commands
}

#[test]
fn full_table_evicts_oldest_ended_command_and_keeps_outstanding_ones() {
    let mut commands = full_table();
    commands.insert(
        record(0, CommandState::Committed, 0),
        CommandPhase::Outstanding,
    );
    let newest = COMMANDS_MAX as u64;
    let end = COMMANDS_MAX as i64 / 10;
    commands.insert(
        record(newest, CommandState::Rejected, end),
        CommandPhase::Ended,
    );
    commands.evict(at(end));
    assert_eq!(commands.len(), COMMANDS_MAX);
    assert!(commands.get(&id(0)).is_some(), "outstanding");
    assert!(commands.get(&id(1)).is_none(), "the oldest ended command");
    assert!(commands.get(&id(2)).is_some());
    assert!(commands.get(&id(newest)).is_some());
}

#[test]
fn command_with_future_deadline_is_evicted_last() {
    let mut commands = full_table();
    let mut with_late_deadline = TagCommand::clone(&record(0, CommandState::Rejected, 0));
    with_late_deadline.deadline = at(20 * HOUR);
    commands.insert(Arc::new(with_late_deadline), CommandPhase::Ended);
    commands.insert(
        record(COMMANDS_MAX as u64, CommandState::Rejected, 0),
        CommandPhase::Ended,
    );
    commands.evict(at(0));
    assert_eq!(commands.len(), COMMANDS_MAX);
    assert!(
        commands.get(&id(0)).is_some(),
        "without its record, a retry would be executed"
    );
}

#[test]
fn rejected_command_with_far_future_deadline_is_still_evicted() {
    let mut commands = CommandTable::default();
    let mut far_future = TagCommand::clone(&record(1, CommandState::Rejected, 0));
    far_future.deadline = Timestamp(i64::MAX);
    commands.insert(Arc::new(far_future), CommandPhase::Ended);
    commands.evict(at(48 * HOUR));
    assert_eq!(commands.len(), 1);
    commands.evict(at(48 * HOUR + 1));
    assert_eq!(commands.len(), 0);
}

#[test]
fn ended_command_is_evicted_only_after_retention() {
    let mut commands = CommandTable::default();
    for number in 0..5 {
        commands.insert(
            record(number, CommandState::Verified, 100),
            CommandPhase::Ended,
        );
    }
    commands.evict(at(100 + 24 * HOUR));
    assert_eq!(commands.len(), 5);
    commands.evict(at(100 + 24 * HOUR + 11));
    assert_eq!(commands.len(), 3, "each entry evicts two commands");
    commands.evict(at(100 + 24 * HOUR + 11));
    commands.evict(at(100 + 24 * HOUR + 11));
    assert_eq!(commands.len(), 0);
    assert!(commands.indexes_agree(|_| CommandPhase::Ended));
}

#[test]
fn outstanding_commands_are_listed_by_segment_in_log_order() {
    let mut commands = CommandTable::default();
    for number in [3, 1, 2] {
        commands.insert(
            record(number, CommandState::Committed, 100 - number as i64),
            CommandPhase::Outstanding,
        );
    }
    commands.insert(record(4, CommandState::Rejected, 0), CommandPhase::Ended);
    let order = |segment: &str| {
        commands
            .outstanding(segment)
            .map(|record| record.log_index)
            .collect::<Vec<_>>()
    };
    assert_eq!(order("cryo"), [1, 2, 3]);
    assert_eq!(order("hall"), [0; 0]);
    assert_eq!(
        commands
            .newest_first()
            .map(|record| record.log_index)
            .collect::<Vec<_>>(),
        [4, 3, 2, 1]
    );
    assert_eq!(
        commands.waiting().next().map(|(deadline, _)| deadline),
        Some(at(107))
    );
    assert_eq!(commands.overdue(at(108)), [id(3), id(2)]);
}

#[test]
fn dispatched_command_leaves_the_deadline_index() {
    let mut commands = CommandTable::default();
    commands.insert(
        record(1, CommandState::Committed, 0),
        CommandPhase::Outstanding,
    );
    commands.insert(
        record(1, CommandState::Dispatched, 0),
        CommandPhase::Outstanding,
    );
    assert_eq!(
        commands.waiting().next().map(|(deadline, _)| deadline),
        None
    );
    assert_eq!(commands.outstanding("cryo").count(), 1);
    commands.insert(record(1, CommandState::Verified, 0), CommandPhase::Ended);
    assert_eq!(commands.outstanding("cryo").count(), 0);
    assert_eq!(commands.len(), 1);
    assert!(
        commands.outstanding.is_empty(),
        "a segment without outstanding commands has no set"
    );
}

#[test]
fn extreme_timestamps_do_not_break_eviction() {
    for edge in [i64::MIN, i64::MAX] {
        let mut commands = CommandTable::default();
        let mut extreme = TagCommand::clone(&record(1, CommandState::Rejected, 0));
        extreme.steps = vec![(CommandState::Rejected, Timestamp(edge))];
        extreme.deadline = Timestamp(edge);
        commands.insert(Arc::new(extreme), CommandPhase::Ended);
        commands.evict(Timestamp(edge));
        assert_eq!(commands.len(), 1, "{edge}");
    }
    let mut commands = CommandTable::default();
    let mut without_steps = TagCommand::clone(&record(1, CommandState::Rejected, 0));
    without_steps.steps = vec![];
    commands.insert(Arc::new(without_steps), CommandPhase::Ended);
    commands.evict(Timestamp(i64::MAX));
    assert_eq!(commands.len(), 0);
}

#[test]
fn packing_keeps_every_field_of_a_setpoint() {
    for value in [
        Value::Bool(true),
        Value::I64(i64::MIN),
        Value::U64(u64::MAX),
        Value::F64(-0.0),
        Value::Text("5 µA".into()),
    ] {
        let command = Arc::new(TagCommand {
            requested: value,
            expected_revision: Some(Revision(0)),
            actor: "ann".into(),
            reason: "cooldown".repeat(50),
            steps: CommandState::ALL
                .into_iter()
                .zip([i64::MAX, i64::MIN, 0].map(Timestamp).into_iter().cycle())
                .collect(),
            error: Some((ErrorCode::Superseded, "replaced".into())),
            owner: Some(NodeId(128)),
            ramp_per_s: Some(0.1),
            probe_before: Some(Value::I64(-1)),
            dispatched_epoch: Some(Epoch(3)),
            ..TagCommand::clone(&record(7, CommandState::Verified, 5))
        });
        let mut stored = StoredCommand::from(Arc::clone(&command));
        assert!(stored.pack());
        assert_eq!(
            (stored.id(), format!("{stored:?}")),
            (id(7), format!("{command:?}"))
        );
    }
    assert!(packing::pack(&record(7, CommandState::Verified, 1_800_000_000)).len() <= 80);
}

#[test]
fn packing_skips_actions_and_records_that_it_would_change() {
    let mut command = TagCommand::clone(&record(1, CommandState::Verified, 0));
    let action = TagCommand {
        kind: crate::state::CommandKind::Action,
        ..command.clone()
    };
    assert!(StoredCommand::packed(Arc::new(action)).action().is_some());
    command.call.stop_requested_by = Some("ann".into());
    assert!(!StoredCommand::from(Arc::new(command)).pack());
}

#[test]
fn ended_commands_are_packed_without_a_pass_over_the_table() {
    let mut commands = CommandTable::default();
    for number in 0..2_000 {
        commands.insert(
            record(number, CommandState::Verified, 0),
            CommandPhase::Ended,
        );
    }

    let unpacked: usize = commands
        .records
        .values_mut()
        .map(|stored| usize::from(stored.pack()))
        .sum();
    assert_eq!(unpacked, PACKED_TABLE_MIN + RECENTLY_ENDED_MAX);
}

#[test]
fn packing_keeps_up_with_new_commands_and_lookups() {
    let mut commands = CommandTable::default();
    for number in 0..20_000 {
        commands.insert(
            record(number, CommandState::Verified, 0),
            CommandPhase::Ended,
        );
        assert_eq!(
            commands.get(&id(number / 2)),
            Some(&record(number / 2, CommandState::Verified, 0))
        );
        commands.pack_some();
    }
    assert!(commands.indexes_agree(|_| CommandPhase::Ended));
    let unpacked: usize = commands
        .records
        .values_mut()
        .map(|stored| usize::from(stored.pack()))
        .sum();
    assert!(unpacked < 2_000, "{unpacked} records were not packed");
    commands.evict(at(48 * HOUR));
    assert_eq!((commands.len(), commands.get(&id(0))), (19_998, None));
    assert!(commands.indexes_agree(|_| CommandPhase::Ended));
}
