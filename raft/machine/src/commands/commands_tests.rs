use super::*;
use labkeeper_model::{Revision, TagPath, Value};

const HOUR: i64 = 3600;

fn id(number: u64) -> CommandId {
    let mut bytes = [0; 16];
    bytes[8..].copy_from_slice(&number.to_be_bytes());
    CommandId(bytes)
}

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_millis(seconds * 1000)
}

/// Builds a command for the tag cryo/chiller-1/t`number`. Its deadline is ten seconds after its last step.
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
        commands.insert(record(number, CommandState::Rejected, number as i64 / 10), CommandPhase::Ended);
    }
    commands
}

#[test]
fn full_table_evicts_oldest_ended_command_and_keeps_outstanding_ones() {
    let mut commands = full_table();
    commands.insert(record(0, CommandState::Committed, 0), CommandPhase::Outstanding);
    let (newest, end) = (COMMANDS_MAX as u64, COMMANDS_MAX as i64 / 10);
    commands.insert(record(newest, CommandState::Rejected, end), CommandPhase::Ended);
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
    commands.insert(record(COMMANDS_MAX as u64, CommandState::Rejected, 0), CommandPhase::Ended);
    commands.evict(at(0));
    assert_eq!(commands.len(), COMMANDS_MAX);
    assert!(commands.get(&id(0)).is_some(), "without its record, a retry would be executed");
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
        commands.insert(record(number, CommandState::Verified, 100), CommandPhase::Ended);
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
        commands.insert(record(number, CommandState::Committed, 100 - number as i64), CommandPhase::Outstanding);
    }
    commands.insert(record(4, CommandState::Rejected, 0), CommandPhase::Ended);
    let order = |segment: &str| commands.outstanding(segment).map(|record| record.log_index).collect::<Vec<_>>();
    assert_eq!(order("cryo"), [1, 2, 3]);
    assert_eq!(order("hall"), [0; 0]);
    assert_eq!(commands.newest_first().map(|record| record.log_index).collect::<Vec<_>>(), [4, 3, 2, 1]);
    assert_eq!(commands.waiting().next().map(|(deadline, _)| deadline), Some(at(107)));
    assert_eq!(commands.overdue(at(108)), [id(3), id(2)]);
}

#[test]
fn dispatched_command_leaves_the_deadline_index() {
    let mut commands = CommandTable::default();
    commands.insert(record(1, CommandState::Committed, 0), CommandPhase::Outstanding);
    commands.insert(record(1, CommandState::Dispatched, 0), CommandPhase::Outstanding);
    assert_eq!(commands.waiting().next().map(|(deadline, _)| deadline), None);
    assert_eq!(commands.outstanding("cryo").count(), 1);
    commands.insert(record(1, CommandState::Verified, 0), CommandPhase::Ended);
    assert_eq!(commands.outstanding("cryo").count(), 0);
    assert_eq!(commands.len(), 1);
    assert!(commands.outstanding.is_empty(), "a segment without outstanding commands has no set");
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
