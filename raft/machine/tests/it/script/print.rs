//! Formats the state machine's replies as script output. `show` uses some of the same helpers.

use labkeeper_machine::{ApplyResult, CommandKind, Effect, Rejection, Reply, SitePlan, TagCommand};
use labkeeper_model::{CommandId, Timestamp};

pub(crate) fn applied(applied: &ApplyResult) -> String {
    let mut out = match &applied.reply {
        Ok(reply) => format!("{}\n", describe_reply(reply)),
        Err(rejection) => describe_rejection(rejection),
    };
    if !applied.effects.is_empty() {
        let effects: Vec<String> = applied.effects.iter().map(describe_effect).collect();
        out.push_str(&format!("  changed: {}\n", effects.join(", ")));
    }
    out
}

fn describe_reply(reply: &Reply) -> String {
    match reply {
        Reply::Done => "done".into(),
        Reply::Node(id) => format!("node {id}"),
        Reply::SiteVersion(version) => format!("site version {version}"),
        Reply::Command(record) => describe_command(record),
        Reply::Reported { refused } => format!("reported, {refused} refused"),
        Reply::Session(id) => format!("session {id}"),
        Reply::Expired { ended: true } => "ended".into(),
        Reply::Expired { ended: false } => "not ended".into(),
    }
}

fn describe_rejection(rejection: &Rejection) -> String {
    let problems = rejection
        .problems
        .iter()
        .map(|problem| format!("  {:?}: {problem}\n", problem.severity));
    format!("refused, {rejection}\n{}", problems.collect::<String>())
}

fn describe_effect(effect: &Effect) -> String {
    match effect {
        Effect::SiteChanged => "site".into(),
        Effect::NodesChanged => "nodes".into(),
        Effect::SessionChanged { node } => format!("session of {node}"),
        Effect::SessionRenewed { node } => format!("renewal of {node}"),
        Effect::OwnershipChanged { segment } => format!("owner of {segment}"),
        Effect::ReachChanged { segment } => format!("reach of {segment}"),
        Effect::TakenOver { segment } => format!("{segment} taken over"),
        Effect::TagChanged { tag } => tag.to_string(),
        Effect::DeviceChanged { device } => format!("device {device}"),
        Effect::ControlChanged { scope } => format!("control of {scope}"),
        Effect::AlarmChanged { alarm } => format!("alarm {alarm}"),
        Effect::AccessChanged => "access".to_owned(),
        Effect::InterlockChanged { interlock } => format!("interlock {interlock}"),
        Effect::CommandChanged { id } => format!("command {}", short_id(id)),
    }
}

pub(crate) fn describe_command(record: &TagCommand) -> String {
    let value = record
        .accepted
        .as_ref()
        .map_or(String::new(), |value| match record.kind {
            CommandKind::Setpoint => format!(" = {value}, revision {}", record.revision),
            CommandKind::Action => format!(" does {value}"),
        });
    let error = record
        .error
        .as_ref()
        .map_or(String::new(), |(code, message)| {
            format!(", {code}: {message}")
        });
    let counter = record
        .probe_before
        .as_ref()
        .map_or(String::new(), |counter| format!(", counter {counter}"));
    let owner = record
        .owner
        .map_or(String::new(), |owner| format!(", by node {owner}{counter}"));
    let steps: Vec<String> = record
        .steps
        .iter()
        .map(|(state, time)| format!("{state} {}", seconds(*time)))
        .collect();
    format!(
        "{} {}{value}: {} (entry {}){owner}{error}",
        short_id(&record.id),
        record.tag,
        steps.join(", "),
        record.log_index
    )
}

pub(crate) fn plan(plan: &SitePlan) -> String {
    let changes = plan.changes.iter().map(|line| format!("{line}\n"));
    let problems = plan
        .problems
        .iter()
        .map(|problem| format!("{:?}: {problem}\n", problem.severity));
    changes.chain(problems).collect()
}

pub(crate) fn audit_line(entry: &labkeeper_machine::AuditEntry) -> String {
    let refused = entry
        .refused
        .map_or(String::new(), |code| format!(" refused {code}"));
    let refused = if entry.from.is_empty() {
        refused
    } else {
        format!(" [{:?} from {}]{refused}", entry.auth_method, entry.from)
    };
    let id = entry
        .command_id
        .map_or(String::new(), |id| format!(" command {}", short_id(&id)));
    let detail = entry.detail.replace('\n', " | ");
    let reason = if entry.reason.is_empty() {
        String::new()
    } else {
        format!(" because {:?}", entry.reason)
    };
    format!(
        "{}. entry {} {:?} {} {}{id}{refused}: {detail}{reason}",
        entry.number, entry.log_index, entry.actor, entry.action, entry.target
    )
}

pub(crate) fn owner(owner: Option<u64>) -> String {
    owner.map_or("nobody".into(), |id| format!("node {id}"))
}

/// Formats a command id as the number that the script uses for it.
pub(crate) fn short_id(id: &CommandId) -> String {
    format!("#{}", u128::from_be_bytes(id.0))
}

pub(crate) fn seconds(time: Timestamp) -> String {
    let millis = time.as_millis();
    if millis % 1000 == 0 {
        format!("{}s", millis / 1000)
    } else {
        format!("{millis}ms")
    }
}
