//! Mutations: deliberate bugs that each disable one rule of the ownership protocol. The tests use
//! them to show that the invariants detect such bugs.
//!
//! The product's code is never changed. Mutations are applied in wrappers: [`crate::lease`] wraps
//! the holder's lease, [`crate::timers`] wraps the leader's timers, and [`mutate_command`] wraps
//! the state machine. Others change the lease terms in [`crate::config::SimConfig`], or the
//! simulated node's own code.

use labkeeper_machine::{LogCommand, Machine, Operation};
use labkeeper_model::CommandId;

/// A rule to disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// The lease is measured from the response to a renewal, not from its sending.
    CountFromAck,
    /// An expiry ends the session even if a newer renewal was committed.
    NoCompareAndSet,
    /// A follower does not restart its timers when it applies a renewal, and uses them when it is
    /// elected again.
    KeepTimers,
    /// A new leader restarts every timer with its full duration.
    RestartTimers,
    /// A new leader gives the sessions no grace period.
    NoGracePeriod,
    /// A leader that cannot append an expiry forwards it to the next leader.
    ForwardExpiry,
    /// The leader does not wait for the guard interval.
    NoGuard,
    /// The leader does not allow for clock drift.
    NoDriftFactor,
    /// The holder keeps writing until it learns that its session has ended.
    NoSelfFence,
    /// A report is accepted even if its epoch is stale.
    AcceptStaleEpoch,
    /// A retried command is treated as a new command.
    NoDedup,
    /// An owner that has proposed a release resumes control when the successor is withdrawn.
    TakeReleaseBack,
    /// An owner releases a segment while its writes are still in flight.
    ReleaseInFlight,
    /// A device is written as soon as it is connected, without being read first.
    WriteUnread,
    /// Read-only polling connects to every device, even one that accepts only a single connection.
    ReadEverything,
    /// A node opens and renews sessions although it does not store or apply the log.
    IgnoreLogProgress,
    /// A leader keeps leading although another voter is healthier.
    NoHandover,
    /// The leader reports neither stalled nodes nor uncontrolled segments.
    NoHealthAlarms,
    /// No node checks its path to the devices.
    NoPathChecks,
    /// A node forgets that it has lost its devices as the owner.
    ForgetFailure,
}

impl Mutation {
    /// Every mutation.
    pub const ALL: [Self; 20] = [
        Self::CountFromAck,
        Self::NoCompareAndSet,
        Self::KeepTimers,
        Self::RestartTimers,
        Self::NoGracePeriod,
        Self::ForwardExpiry,
        Self::NoGuard,
        Self::NoDriftFactor,
        Self::NoSelfFence,
        Self::AcceptStaleEpoch,
        Self::NoDedup,
        Self::TakeReleaseBack,
        Self::ReleaseInFlight,
        Self::WriteUnread,
        Self::ReadEverything,
        Self::IgnoreLogProgress,
        Self::NoHandover,
        Self::NoHealthAlarms,
        Self::NoPathChecks,
        Self::ForgetFailure,
    ];

    /// Returns the mutation with the given variant name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|mutation| format!("{mutation:?}") == name)
    }
}

/// Rewrites a command so that the state machine behaves as if the rule were disabled. This happens
/// once, at commit, so all replicas apply the same command.
pub fn mutate_command(
    mutation: Mutation,
    command: LogCommand,
    machine: &Machine,
    unique: u64,
) -> LogCommand {
    match (mutation, command) {
        (Mutation::NoCompareAndSet, LogCommand::ExpireSession { node, session, seq }) => {
            let newest = machine.session(node).map_or(seq, |current| current.seq);
            LogCommand::ExpireSession {
                node,
                session,
                seq: newest,
            }
        }
        (
            Mutation::AcceptStaleEpoch,
            LogCommand::ReportCommands {
                mut node,
                mut reports,
            },
        ) => {
            for report in &mut reports {
                let Some(record) = machine.command(&report.id) else {
                    continue;
                };
                let ownership = machine.ownership(record.tag.segment());
                report.epoch = ownership.epoch;
                node = ownership.owner.unwrap_or(node);
            }
            LogCommand::ReportCommands { node, reports }
        }
        (Mutation::NoDedup, LogCommand::Request(mut client_request)) => {
            if let Operation::Setpoint(request) = &mut client_request.operation
                && machine.command(&request.id).is_some()
            {
                request.id = CommandId((u128::MAX - u128::from(unique)).to_be_bytes());
            }
            LogCommand::Request(client_request)
        }
        (_, command) => command,
    }
}
