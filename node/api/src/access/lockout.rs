//! Finds the work that would lose its access if authentication were turned on. A run without access
//! cannot even switch its outputs off. This module does no I/O.

use labkeeper_field::capabilities;
use labkeeper_machine::access::digest;
use labkeeper_machine::outage::Work;
use labkeeper_machine::ownership::reaches;
use labkeeper_machine::restores::RestoreState;
use labkeeper_machine::run_records::{CLIENT_SILENCE_MAX, RunState};
use labkeeper_machine::{FeatureLevel, Machine, NodeInfo};
use labkeeper_model::access::{AccessTarget, Permission, allows};
use labkeeper_model::loss::Loss;
use labkeeper_model::site::DeviceSpec;
use labkeeper_model::{Name, Scope, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A token must stay valid this long, so that it lasts through the night's run.
const VALIDITY_MIN: Duration = Duration::from_secs(24 * 3_600);

/// Checks the Python processes that a node runs, and the programs that it would run after a
/// takeover. `next_token` is the content of its `token_file`, or empty.
pub(super) fn of_processes(
    machine: &Machine,
    node: &NodeInfo,
    token_in_use: &dyn Fn(&Name) -> Option<Arc<str>>,
    next_token: &str,
    now: Timestamp,
) -> Vec<Loss> {
    let mut losses = Vec::new();

    for (name, device) in &machine.site().devices {
        let in_use = token_in_use(name);
        if in_use.is_none() && !is_program_for(node, device) {
            continue;
        }

        let what = format!("the access of {}/{name} on {}", device.segment, node.name);
        let operated = operated_devices(machine, name, device);
        let problem_of = |token: &str| token_problem(machine, token, &operated, now);

        let has_own_credential = machine.feature_level() >= FeatureLevel::Six;
        if has_own_credential
            && let Some(other) = first_refused(machine, node, name, &operated, now)
        {
            let remedy = format!("it may not operate {other}; add that to devices.{name}.operates");
            losses.push(Loss::new(&what, &remedy));
        } else if !has_own_credential && let Some(problem) = problem_of(next_token) {
            let remedy = format!("that node has {problem} in its [drivers] token_file");
            losses.push(Loss::new(&what, &remedy));
        } else if let Some(problem) = in_use.as_deref().and_then(problem_of) {
            let remedy =
                format!("its process has {problem}; restart it with `labkeeper tree restart`");
            losses.push(Loss::new(&what, &remedy));
        }
    }

    losses
}

/// Returns the loss for a node that has not reported its tokens, if it can run a program.
pub(super) fn of_unchecked_node(machine: &Machine, node: &NodeInfo) -> Option<Loss> {
    let mut devices = machine.site().devices.values();
    if !devices.any(|device| is_program_for(node, device)) {
        return None;
    }

    let what = format!("the access of any program without a token on {}", node.name);
    Some(Loss::new(
        &what,
        "start or upgrade that node, so that it can be checked",
    ))
}

/// Checks the unfinished runs and restores. `last_insecure_call` is the time of the site's latest
/// call without a token or without TLS.
pub(super) fn of_requests(
    machine: &Machine,
    last_insecure_call: Option<Timestamp>,
    now: Timestamp,
) -> Vec<Loss> {
    // The record of a script's run has no credential, but a script that is alive calls this often.
    let has_insecure_client =
        last_insecure_call.is_some_and(|time| now.saturating_since(time) <= CLIENT_SILENCE_MAX);
    let mut losses = Vec::new();

    for run in machine.run_records().iter() {
        if run.state == RunState::Queued && run.caller.is_none() {
            let what = format!("the queued run {}", run.id);
            let remedy =
                "it was queued without a login; wait for it, or stop it and queue it again";
            losses.push(Loss::new(&what, remedy));
        }

        if run.state == RunState::Running && run.program.is_none() && has_insecure_client {
            let what = format!(
                "run {}, if its script is one of the clients without a token",
                run.id
            );
            losses.push(Loss::new(
                &what,
                "wait for it, or see `labkeeper access status`",
            ));
        }
    }

    for restore in machine.restores() {
        if restore.state == RestoreState::Running && restore.caller.is_none() {
            let what = format!("the rest of the restore of {}", restore.request.preset);
            losses.push(Loss::new(
                &what,
                "it was started without a login; wait for it",
            ));
        }
    }

    losses
}

/// Returns whether a device is a program or an actor whose segment the node reaches.
fn is_program_for(node: &NodeInfo, device: &DeviceSpec) -> bool {
    capabilities(device).is_client && reaches(node, &device.segment)
}

/// Returns the devices that a program is known to operate: itself, and those that its run has set.
fn operated_devices(machine: &Machine, name: &Name, device: &DeviceSpec) -> BTreeSet<Name> {
    let commands = machine.commands_of(&Work::Program(name.clone()));
    let mut devices: BTreeSet<Name> = commands
        .keys()
        .filter_map(|tag| Name::new(tag.device()).ok())
        .collect();

    if device.has_program_tags() {
        devices.insert(name.clone());
    }
    devices
}

/// Returns a device that a program's own credential may not operate on a node.
fn first_refused<'a>(
    machine: &Machine,
    node: &NodeInfo,
    program: &Name,
    operated: &'a BTreeSet<Name>,
    now: Timestamp,
) -> Option<&'a Name> {
    let mut nodes = machine.nodes().iter();
    let id = nodes.find_map(|(id, other)| (other.name == node.name).then_some(*id));
    let grants = machine.program_grants(program, id, now);

    operated.iter().find(|device| {
        let target = AccessTarget::Scope(Scope::Device((*device).clone()));
        !allows(&grants, Permission::Operate, &target, machine.site())
    })
}

/// Describes a token that is not sufficient. The text completes "it has ...".
fn token_problem(
    machine: &Machine,
    token: &str,
    operated: &BTreeSet<Name>,
    now: Timestamp,
) -> Option<String> {
    let identity = machine
        .authenticate(&digest(token.trim()), now)
        .and_then(|authentication| machine.identify(&authentication, now));
    let Ok(identity) = identity else {
        return Some("no valid token".to_owned());
    };

    let needed_until = now.saturating_add(VALIDITY_MIN);
    if identity
        .credential
        .is_some_and(|token| token.expires < needed_until)
    {
        return Some("a token that expires within a day".to_owned());
    }

    for device in operated {
        let target = AccessTarget::Scope(Scope::Device(device.clone()));
        if !identity.has_permission(Permission::Operate, &target) {
            return Some(format!("a token that may not operate {device}"));
        }
    }
    None
}
