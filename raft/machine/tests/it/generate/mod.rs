//! Generates random command histories of a small lab. There are few nodes, tags and ids, so that
//! commands often interact. Values include the extremes of their types.

pub(crate) mod alarms;
pub(crate) mod control;
pub(crate) mod corruption;
pub(crate) mod documents;
pub(crate) mod logbook;
pub(crate) mod operate;
pub(crate) mod ownership;
pub(crate) mod restores;
pub(crate) mod runs;
pub(crate) mod site;

use labkeeper_machine::{
    AlarmOp, CommandReport, EntryStamp, FeatureLevel, InterlockOp, LogCommand, Machine, NodeInfo,
    Operation, RequestOrigin, SetpointRequest,
};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{
    CommandId, CommandState, Epoch, ErrorCode, LeaseTerms, Name, NodeId, Revision, SessionId,
    TagPath, Timestamp, Value,
};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use std::collections::BTreeSet;

/// A command, with the increments of the log index and the time (in milliseconds) since the
/// previous command.
#[derive(Clone, Debug)]
pub(crate) struct GeneratedEntry {
    pub(crate) index_step: u64,
    pub(crate) millis_step: i64,
    pub(crate) command: LogCommand,
}

/// A command with its log index, time and term.
pub(crate) type StampedCommand = (EntryStamp, LogCommand);

/// Generates a history of a well-behaved lab, with time steps of at most `millis_step_max`. It
/// starts with an initialized site, which usually has two nodes with sessions.
pub(crate) fn history(millis_step_max: i64) -> BoxedStrategy<Vec<StampedCommand>> {
    (
        start(),
        vec(entry(millis_step_max, command()), 0..60),
        prop::bool::weighted(0.8),
    )
        .prop_map(|(site, entries, sessions)| {
            resolve_history(initial_entries(site, if sessions { 2 } else { 0 }).chain(entries))
        })
        .boxed()
}

/// Generates a history of three nodes, mostly with ownership commands, in steps of up to 20 s.
pub(crate) fn ownership_history() -> BoxedStrategy<Vec<StampedCommand>> {
    let command = prop_oneof![9 => ownership::command(), 1 => command()];
    (start(), vec(entry(20_000, command), 0..80))
        .prop_map(|(site, entries)| resolve_history(initial_entries(site, 3).chain(entries)))
        .boxed()
}

/// Generates a history mostly of control locks, interlocks and setpoints, in steps of up to 20 s.
pub(crate) fn control_history() -> BoxedStrategy<Vec<StampedCommand>> {
    let command = prop_oneof![12 => control::command(), 8 => request(), 2 => Just(LogCommand::FireTimers), 3 => command()];
    (start(), vec(entry(20_000, command), 0..60))
        .prop_map(|(site, entries)| resolve_history(initial_entries(site, 1).chain(entries)))
        .boxed()
}

/// Generates a history mostly of ramps and selections, in steps of up to 2 s.
pub(crate) fn operate_history() -> BoxedStrategy<Vec<StampedCommand>> {
    let command = prop_oneof![
        16 => operate::command(),
        10 => request(),
        4 => (node_id(), vec(report(), 0..4)).prop_map(|(node, reports)| LogCommand::ReportCommands { node: NodeId(node), reports }),
        1 => control::command(),
        1 => ownership::command(),
        1 => command(),
    ];
    (start(), vec(entry(2_000, command), 0..80))
        .prop_map(|(site, entries)| resolve_history(initial_entries(site, 2).chain(entries)))
        .boxed()
}

/// Generates a history mostly of changes to the logbook, in steps of up to 20 s.
pub(crate) fn logbook_history() -> BoxedStrategy<Vec<StampedCommand>> {
    let command = prop_oneof![4 => logbook::command(), 1 => command()];
    let level = prop_oneof![4 => Just(FeatureLevel::NEWEST), 1 => level()];
    ((site::valid(), level), vec(entry(20_000, command), 0..60))
        .prop_map(|(site, entries)| resolve_history(initial_entries(site, 1).chain(entries)))
        .boxed()
}

/// Generates a history mostly of alarm commands, in steps of up to 20 s.
pub(crate) fn alarm_history() -> BoxedStrategy<Vec<StampedCommand>> {
    let command = prop_oneof![12 => alarms::command(), 4 => Just(LogCommand::FireTimers), 3 => alarms::notification(), 1 => ownership::command(), 1 => command()];
    (start(), vec(entry(20_000, command), 0..80))
        .prop_map(|(site, entries)| resolve_history(initial_entries(site, 2).chain(entries)))
        .boxed()
}

/// Generates a history mostly of changes to screens and presets, in steps of up to 2 s.
pub(crate) fn document_history() -> BoxedStrategy<Vec<StampedCommand>> {
    let command = prop_oneof![8 => documents::command(), 1 => command()];
    let level = prop_oneof![9 => Just(FeatureLevel::NEWEST), 1 => level()];
    ((site::valid(), level), vec(entry(2_000, command), 0..60))
        .prop_map(|(site, entries)| resolve_history(initial_entries(site, 1).chain(entries)))
        .boxed()
}

/// Generates a history mostly of restores of presets, in steps of up to 2 s.
pub(crate) fn restore_history() -> BoxedStrategy<Vec<StampedCommand>> {
    let command = prop_oneof![12 => restores::command(), 1 => operate::command(), 3 => command()];
    let level = prop_oneof![9 => Just(FeatureLevel::NEWEST), 1 => level()];
    ((site::valid(), level), vec(entry(2_000, command), 0..60))
        .prop_map(|(site, entries)| resolve_history(initial_entries(site, 1).chain(entries)))
        .boxed()
}

/// Generates a history mostly of changes to a program's run journal, in steps of up to 20 s. A
/// later configuration removes the program.
pub(crate) fn run_history() -> BoxedStrategy<Vec<StampedCommand>> {
    let command = prop_oneof![4 => runs::command(), 1 => command()];
    let level = prop_oneof![4 => Just(FeatureLevel::NEWEST), 1 => level()];
    (
        (site::valid().prop_map(runs::with_program), level),
        vec(entry(20_000, command), 0..60),
    )
        .prop_map(|(site, entries)| resolve_history(initial_entries(site, 1).chain(entries)))
        .boxed()
}

/// Generates a history mostly of client requests with request ids. There are so few ids that most
/// are reused, with the same operation or a different one. Alarm operations are resolved against
/// the state at their entry, so a repetition sometimes becomes a different operation.
pub(crate) fn dedup_history() -> BoxedStrategy<Vec<StampedCommand>> {
    let op = prop_oneof![3 => alarms::command(), 2 => control::command(), 1 => operate::command(), 1 => command()];
    let pool = vec((0..4u8, op), 1..8);
    let repeat = any::<prop::sample::Index>().prop_map(Ok);
    let command = prop_oneof![3 => repeat, 2 => prop_oneof![alarms::command(), control::command(), ownership::command()].prop_map(Err)];
    (
        start(),
        pool,
        vec(steps_and_command(20_000, command), 0..60),
    )
        .prop_map(|(site, pool, entries)| {
            let entries = entries
                .into_iter()
                .map(move |(index_step, millis_step, command)| {
                    let with_id = |at: prop::sample::Index| {
                        let (id, op) = at.get(&pool).clone();
                        op.with_request_id(CommandId([id; 16]))
                    };
                    GeneratedEntry {
                        index_step,
                        millis_step,
                        command: command.map_or_else(|other| other, with_id),
                    }
                });
            resolve_history(initial_entries(site, 2).chain(entries))
        })
        .boxed()
}

fn steps_and_command<T: std::fmt::Debug>(
    millis_step_max: i64,
    command: impl Strategy<Value = T>,
) -> impl Strategy<Value = (u64, i64, T)> {
    (0..3u64, 0..millis_step_max, command)
}

fn entry(
    millis_step_max: i64,
    command: impl Strategy<Value = LogCommand>,
) -> impl Strategy<Value = GeneratedEntry> {
    steps_and_command(millis_step_max, command).prop_map(|(index_step, millis_step, command)| {
        GeneratedEntry {
            index_step,
            millis_step,
            command,
        }
    })
}

/// Generates the site configuration and the feature level that a history starts with. All levels
/// are generated, because a site may run at any of them.
fn start() -> impl Strategy<Value = (SiteSpec, FeatureLevel)> {
    (site::valid(), level())
}

/// Returns the entries that initialize a site with `nodes` nodes, each with a session. If `nodes`
/// is 0, the site has one node and no session.
fn initial_entries(
    (site, level): (SiteSpec, FeatureLevel),
    nodes: u8,
) -> impl Iterator<Item = GeneratedEntry> {
    let add_node = move |n| {
        if n == 0 {
            LogCommand::InitializeSite {
                level,
                site_id: [1; 16],
                node: plain_node(0),
            }
        } else {
            LogCommand::AdmitNode {
                level,
                node: plain_node(n),
            }
        }
    };
    // A node's id is the index of the entry that admits it. Each node takes two entries, so the ids
    // are 1, 3, 5 and so on.
    let open_session = |n: u8| LogCommand::OpenSession {
        node: NodeId(u64::from(n) * 2 + 1),
        after: SessionId(0),
        terms: LeaseTerms::default(),
    };
    let apply = Operation::ApplySite {
        site,
        expected_version: None,
    }
    .into_command(RequestOrigin::new("ann", ""));
    let nodes = (0..nodes.max(1))
        .flat_map(move |n| [Some(add_node(n)), (nodes > 0).then(|| open_session(n))])
        .flatten();
    nodes.chain([apply]).map(|command| GeneratedEntry {
        index_step: 1,
        millis_step: 0,
        command,
    })
}

/// Generates an arbitrary history. Commands may precede the site's initialization, and indexes and
/// timestamps jump to their extremes and back.
pub(crate) fn hostile_history() -> BoxedStrategy<Vec<StampedCommand>> {
    let time = prop_oneof![8 => (0..100_000_000i64).prop_map(Timestamp::from_millis), 1 => any::<i64>().prop_map(Timestamp), 1 => extreme_time()];
    let index = prop_oneof![8 => 0..40u64, 1 => any::<u64>(), 1 => Just(u64::MAX)];
    let stamp = (index, time).prop_map(|(index, time)| EntryStamp {
        index,
        time,
        term: 1,
    });
    vec((stamp, command()), 0..60).boxed()
}

/// Assigns an index and a timestamp to each command, and resolves its placeholders against the
/// state at that entry.
///
/// Generated times are offsets from the entry's timestamp. Reports are adjusted to come from the
/// current owner and to refer to recent commands. Otherwise almost all reports would be refused,
/// and the history would test little.
fn resolve_history(entries: impl Iterator<Item = GeneratedEntry>) -> Vec<StampedCommand> {
    let mut stamp = EntryStamp {
        index: 0,
        time: Timestamp::from_millis(0),
        term: 1,
    };
    let mut machine = Machine::new();
    let mut ids = Vec::new();
    let mut history = Vec::new();
    for mut entry in entries {
        stamp.index += entry.index_step;
        stamp.time = Timestamp(stamp.time.0 + entry.millis_step * 1_000_000);
        match &mut entry.command {
            LogCommand::Request(request) => {
                resolve_operation(&mut request.operation, &machine, stamp.time, &mut ids)
            }
            LogCommand::ReportCommands { node, reports } => {
                for report in reports.iter_mut() {
                    if !restores::resolve_report(report, &machine) {
                        resolve_report(report, stamp, &ids);
                    }
                }
                attribute_to_owner(node, reports, &machine);
            }
            LogCommand::Operate(command) => operate::resolve(command, &machine),
            LogCommand::Alarm(command) => alarms::resolve(command, &machine, stamp.time),
            other => ownership::resolve(other, &machine, stamp.time),
        }
        machine.apply(stamp, entry.command.clone());
        history.push((stamp, entry.command));
    }
    history
}

fn resolve_operation(
    op: &mut Operation,
    machine: &Machine,
    now: Timestamp,
    ids: &mut Vec<CommandId>,
) {
    match op {
        Operation::Setpoint(request) => {
            request.deadline.0 = request.deadline.0.saturating_add(now.0);
            ids.push(request.id);
        }
        Operation::AppendRun(append) => runs::resolve(append, machine),
        Operation::StartRestore(request) => restores::resolve(request, machine),
        Operation::CancelRestore { id } => restores::resolve_cancel(id, machine),
        Operation::SetDraining { node, .. } => *node = ownership::pick_live_node(*node, machine),
        Operation::RaiseFeatureLevel { members, .. } => members.extend(machine.nodes().keys()),
        Operation::Alarm(alarm, AlarmOp::Acknowledge { occurrence })
            if *occurrence == ownership::CURRENT =>
        {
            *occurrence = machine.alarm(alarm).map_or(0, |alarm| alarm.occurrence);
        }
        Operation::Alarm(_, AlarmOp::Shelve { until: Some(until) })
        | Operation::Interlock(_, InterlockOp::Defeat { until }) => {
            until.0 = until.0.saturating_add(now.0);
        }
        _ => {}
    }
}

fn resolve_report(report: &mut CommandReport, stamp: EntryStamp, ids: &[CommandId]) {
    report.time.0 = report.time.0.saturating_add(stamp.time.0);
    let steps_back = usize::from(report.id.0[15] % 4);
    report.id = ids
        .iter()
        .rev()
        .nth(steps_back)
        .copied()
        .unwrap_or(report.id);
}

/// Treats node 1 and epoch 1 as placeholders, and replaces them with the owner and the epoch of the
/// command's segment.
fn attribute_to_owner(node: &mut NodeId, reports: &mut [CommandReport], machine: &Machine) {
    let ownerships = machine.dump().ownerships;
    for report in reports
        .iter_mut()
        .filter(|report| *node == NodeId(1) && report.epoch == Epoch(1))
    {
        let owned = machine
            .command(&report.id)
            .and_then(|record| ownerships.get(record.tag.segment()));
        report.epoch = owned.map_or(Epoch(1), |ownership| ownership.epoch);
    }
    let first = reports
        .first()
        .and_then(|report| machine.command(&report.id));
    let owner = first
        .and_then(|record| ownerships.get(record.tag.segment()))
        .and_then(|ownership| ownership.owner);
    if *node == NodeId(1) {
        *node = NodeId(owner.unwrap_or(NodeId(1)).0);
    }
}

fn command() -> BoxedStrategy<LogCommand> {
    let version = option::weighted(0.2, 0..4u64);
    prop_oneof![
        1 => (any::<[u8; 16]>(), node(), level()).prop_map(|(site_id, node, level)| LogCommand::InitializeSite { site_id, node, level }),
        2 => (node(), level()).prop_map(|(node, level)| LogCommand::AdmitNode { node, level }),
        1 => (level(), actor()).prop_map(|(level, actor)| Operation::RaiseFeatureLevel { level, members: BTreeSet::new() }.into_command(RequestOrigin::new(actor, ""))),
        1 => (node_id(), node()).prop_map(|(id, node)| LogCommand::UpdateNode { id: NodeId(id), node }),
        1 => (node_id(), actor()).prop_map(|(id, actor)| Operation::RemoveNode { id: NodeId(id) }.into_command(RequestOrigin::new(actor, ""))),
        2 => (site::any_site(), version, actor(), text()).prop_map(|(site, expected_version, actor, reason)| {
            Operation::ApplySite { site, expected_version }.into_command(RequestOrigin::new(actor, reason))
        }),
        20 => request(),
        20 => (node_id(), vec(report(), 0..4)).prop_map(|(node, reports)| LogCommand::ReportCommands { node: NodeId(node), reports }),
        2 => Just(LogCommand::ExpireCommands),
        4 => Just(LogCommand::FireTimers),
        20 => alarms::command(),
        40 => ownership::command(),
        3 => control::command(),
        4 => alarms::notification(),
        3 => (0..4u8, alarms::command()).prop_map(|(id, op)| op.with_request_id(CommandId([id; 16]))),
    ]
    .boxed()
}

fn level() -> BoxedStrategy<FeatureLevel> {
    prop::sample::select(FeatureLevel::ALL.to_vec()).boxed()
}

fn node_id() -> BoxedStrategy<u64> {
    prop_oneof![8 => Just(1u64), 4 => 0..30u64, 1 => any::<u64>()].boxed()
}

pub(crate) fn plain_node(number: u8) -> NodeInfo {
    let name = ["a", "b", "c", "d"][usize::from(number % 4)];
    NodeInfo {
        name: Name::new(name).expect("a name"),
        instance: [number; 16],
        grpc: format!("{name}:7600"),
        http: format!("http://{name}:7680"),
        reach: vec!["*".into()],
        driver_digests: [].into(),
    }
}

fn node() -> BoxedStrategy<NodeInfo> {
    let reach = vec(
        prop_oneof![8 => Just("*".to_owned()), 4 => Just("cryo".to_owned()), 4 => Just("hall".to_owned()), 1 => text()],
        0..3,
    );
    let address = prop_oneof![9 => Just("host:7600".to_owned()), 1 => text()];
    (0..4u8, 0..6u8, reach, address)
        .prop_map(|(name, instance, reach, grpc)| NodeInfo {
            instance: [instance; 16],
            reach,
            grpc,
            ..plain_node(name)
        })
        .boxed()
}

fn request() -> BoxedStrategy<LogCommand> {
    let deadline = prop_oneof![8 => (0..20_000_000i64).prop_map(Timestamp::from_millis), 1 => any::<i64>().prop_map(Timestamp), 1 => extreme_time()];
    let expected = option::weighted(0.2, prop_oneof![0..4u64, any::<u64>()]);
    (
        id(),
        tag(),
        value(),
        expected,
        deadline,
        control::user(),
        text(),
    )
        .prop_map(
            |(id, tag, value, expected_revision, deadline, actor, reason)| {
                Operation::Setpoint(SetpointRequest {
                    id,
                    tag,
                    value,
                    expected_revision: expected_revision.map(Revision),
                    deadline,
                    ramp_per_s: None,
                })
                .into_command(RequestOrigin::new(actor, reason))
            },
        )
        .boxed()
}

fn id() -> BoxedStrategy<CommandId> {
    prop_oneof![30 => (1..40u128).prop_map(|n| CommandId(n.to_be_bytes())), 1 => Just(CommandId([0; 16])), 1 => any::<[u8; 16]>().prop_map(CommandId)].boxed()
}

fn tag() -> BoxedStrategy<TagPath> {
    let parts = (
        prop_oneof![19 => Just("cryo"), 1 => Just("hall")],
        1..3u8,
        0..3u8,
    );
    parts
        .prop_map(|(segment, device, tag)| {
            TagPath::parse(&format!("{segment}/d{device}/t{tag}")).expect("a path")
        })
        .boxed()
}

pub(crate) fn value() -> BoxedStrategy<Value> {
    let edges = [
        f64::NAN,
        -f64::NAN,
        f64::INFINITY,
        f64::NEG_INFINITY,
        -0.0,
        f64::MAX,
        f64::MIN_POSITIVE,
        0.5,
    ];
    prop_oneof![
        12 => (0..50i64).prop_map(Value::I64),
        6 => (0..50i32).prop_map(|n| Value::F64(f64::from(n))),
        2 => any::<bool>().prop_map(Value::Bool),
        1 => any::<i64>().prop_map(Value::I64),
        1 => any::<u64>().prop_map(Value::U64),
        1 => any::<f64>().prop_map(Value::F64),
        1 => prop::sample::select(edges.to_vec()).prop_map(Value::F64),
        1 => text().prop_map(Value::Text),
    ]
    .boxed()
}

fn report() -> BoxedStrategy<CommandReport> {
    let states = prop_oneof![
        6 => prop::sample::select(vec![CommandState::Dispatched, CommandState::Written, CommandState::Verified]),
        3 => prop::sample::select(vec![CommandState::Failed, CommandState::VerifyFailed, CommandState::Unknown]),
        1 => prop::sample::select(CommandState::ALL.to_vec()),
    ];
    let time =
        prop_oneof![8 => (0..20_000_000i64).prop_map(Timestamp::from_millis), 1 => extreme_time()];
    let error = option::of(text().prop_map(|message| {
        (
            ErrorCode::DeviceTimeout,
            labkeeper_model::Message::from(message),
        )
    }));
    let epoch = prop_oneof![6 => Just(1u64), 3 => 1..4u64, 1 => any::<u64>()];
    (id(), epoch, states, time, error)
        .prop_map(|(id, epoch, state, time, error)| CommandReport {
            id,
            epoch: Epoch(epoch),
            state,
            time,
            error,
            probe_before: None,
            output: String::new(),
            assignments: vec![],
        })
        .boxed()
}

fn actor() -> BoxedStrategy<String> {
    prop_oneof![9 => Just("ann".to_owned()), 1 => text()].boxed()
}

/// Generates texts with lengths around the limits, with characters of one to four bytes.
fn text() -> BoxedStrategy<String> {
    prop_oneof![6 => Just(String::new()), 3 => ".{0,12}", 1 => (0..1200usize).prop_map(|n| "x".repeat(n)), 1 => (0..400usize).prop_map(|n| "\u{1f9ca}".repeat(n))].boxed()
}

fn extreme_time() -> BoxedStrategy<Timestamp> {
    prop::sample::select(vec![
        Timestamp(i64::MIN),
        Timestamp(-1),
        Timestamp(0),
        Timestamp(i64::MAX - 1),
        Timestamp(i64::MAX),
    ])
    .boxed()
}
