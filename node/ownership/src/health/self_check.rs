//! A node's diagnosis of itself, from its progress and the status of its peers.

use super::lateness::STARVED_FROM;
use super::{LINGER, LOSES_LEASE, NodeHealth, PeerMap, checks, starvation_fault};
use labkeeper_model::legacy_text::FLAPPING;
use labkeeper_model::{Progress, SessionId};
use std::time::Duration;

/// How long a large entry or a snapshot may take to apply. A snapshot of 100 MB takes several
/// seconds, and a restart would only start it again.
const LARGE_APPLY_MAX: Duration = Duration::from_secs(60);
/// How much longer than a lease the applied index may stay unchanged. A leader election takes part
/// of the lease.
const APPLY_GRACE: Duration = Duration::from_millis(500);
/// After this many lease durations without progress the node is hung, and only a restart can help.
const HUNG_AFTER_LEASES: u32 = 3;
/// The lost time that can explain the loss of a lease. The default lease survives less.
const LEASE_AT_RISK_FROM: Duration = Duration::from_secs(1);
/// For how many checks a lost lease can be attributed to starvation. The pause that has caused it
/// may be measured a moment later.
const LEASE_LOSS_RECENT: u32 = checks(Duration::from_secs(1));

/// The state of local resources, as measured by the caller.
#[derive(Clone, Debug, Default)]
pub struct Resources {
    /// Whether the process cannot open another file or connection.
    pub is_out_of_files: bool,
    /// The result of [`super::OwnLink::check`].
    pub is_link_flapping: bool,
    /// Segments whose tasks have failed too often to be restarted.
    pub failed_segments: Vec<String>,
    /// The result of [`super::Lateness::lost_time`].
    pub lost_time: Duration,
    /// The node's session, while its lease is valid.
    pub valid_session: Option<SessionId>,
}

impl Resources {
    fn is_starved(&self) -> bool {
        self.lost_time >= STARVED_FROM
    }
}

/// Detects that starvation has cost the node its lease. Only the node itself can tell: if all nodes
/// share the starved host, the leader sees an outage of the whole site.
#[derive(Clone, Copy, Debug, Default)]
struct StarvedLease {
    session: Option<SessionId>,
    /// For how many more checks the last loss is recent.
    recent_loss: u32,
    is_found: bool,
}

impl StarvedLease {
    /// The finding lasts as long as the starvation, so that one overload raises one alarm.
    fn check(&mut self, resources: &Resources) -> bool {
        self.recent_loss = self.recent_loss.saturating_sub(1);
        if self.session.is_some() && self.session != resources.valid_session {
            self.recent_loss = LEASE_LOSS_RECENT;
        }
        self.session = resources.valid_session;

        if !resources.is_starved() {
            self.is_found = false;
        } else if self.recent_loss > 0 && resources.lost_time >= LEASE_AT_RISK_FROM {
            self.is_found = true;
        }
        self.is_found
    }
}

/// Counts the checks for which a position has not advanced although there was work to do.
#[derive(Clone, Copy, Debug, Default)]
struct Standstill {
    position: u64,
    checks: u32,
}

impl Standstill {
    fn check(&mut self, position: u64, has_work: bool) -> u32 {
        let checks = if has_work && position == self.position {
            self.checks.saturating_add(1)
        } else {
            0
        };
        *self = Self { position, checks };
        checks
    }
}

/// The state of one node's self-check.
#[derive(Clone, Debug)]
pub struct SelfCheck {
    lease: Duration,
    sync: Standstill,
    apply: Standstill,
    receive: Standstill,
    starved_lease: StarvedLease,
    /// The latest intermittent fault, and for how many more checks it counts.
    intermittent: Option<(String, u32)>,
    is_hung: bool,
}

impl SelfCheck {
    /// Creates a check whose limits are derived from the node's lease duration.
    pub fn new(lease: Duration) -> Self {
        let fresh = Standstill::default();
        Self {
            lease,
            sync: fresh,
            apply: fresh,
            receive: fresh,
            starved_lease: StarvedLease::default(),
            intermittent: None,
            is_hung: false,
        }
    }

    /// Runs one check, and returns the findings.
    pub fn check(
        &mut self,
        progress: Progress,
        peers: &PeerMap,
        resources: Resources,
    ) -> NodeHealth {
        let is_starved = resources.is_starved();
        let blocked = self.blocking_fault(progress, peers).map(|fault| {
            // A starved node is slow, but does not stand still for this long while its checks run.
            if is_starved && !self.is_hung {
                starvation_fault(fault)
            } else {
                fault.to_owned()
            }
        });

        let starved_lease = self
            .starved_lease
            .check(&resources)
            .then(|| starvation_fault(LOSES_LEASE));
        let flapping = resources.is_link_flapping.then(|| FLAPPING.to_owned());
        let intermittent = self.intermittent_fault(progress, &resources);

        // A link to a flapping peer is not counted, or healthy nodes would outrank each other in
        // turn.
        let links = peers
            .values()
            .filter(|peer| {
                peer.reaches_us && !peer.health.is_flapping && !resources.is_link_flapping
            })
            .count();

        NodeHealth {
            is_blocked: blocked.is_some(),
            is_flapping: blocked.is_none() && flapping.is_some(),
            stall: blocked.or(flapping).or(intermittent).or(starved_lease),
            is_starved,
            links: u32::try_from(links).unwrap_or(u32::MAX),
            failed_segments: resources.failed_segments,
        }
    }

    /// Returns whether the disk or the state machine has made no progress for so long that the
    /// process should be restarted. A network fault does not count, because a restart would not fix
    /// it and would interrupt read-only polling.
    pub fn is_hung(&self) -> bool {
        self.is_hung
    }

    fn blocking_fault(&mut self, progress: Progress, peers: &PeerMap) -> Option<&'static str> {
        let Progress {
            committed, applied, ..
        } = progress;
        let sync = self.sync.check(progress.syncs, progress.is_syncing);
        let apply = self.apply.check(applied, committed > applied);
        let apply = if progress.is_applying_large && apply < checks(LARGE_APPLY_MAX) {
            0
        } else {
            apply
        };

        // A node whose disk is busy is receiving entries, however slowly it stores them.
        let is_idle = committed <= applied && !progress.is_syncing;
        let receive = self.receive.check(
            applied.wrapping_add(progress.syncs),
            is_idle && peers.values().any(|peer| peer.applied > applied),
        );

        self.is_hung = sync.max(apply) >= checks(self.lease * HUNG_AFTER_LEASES);
        let log_limit = checks(self.lease + APPLY_GRACE);
        if sync >= checks(self.lease) {
            Some("cannot store the log: a write to its disk does not complete")
        } else if apply >= log_limit {
            Some("cannot apply committed log entries")
        } else if receive >= log_limit {
            Some("receives no log entries: the leader's connection to it does not work")
        } else {
            None
        }
    }

    fn intermittent_fault(&mut self, progress: Progress, resources: &Resources) -> Option<String> {
        // An entry waits for up to two syncs, and a renewal waits for the entry of the previous
        // renewal. If each sync takes a quarter of the lease, little of the lease is left.
        let are_syncs_slow = progress.recent_sync >= self.lease / 4;
        let current_fault = if are_syncs_slow && resources.is_starved() {
            Some(starvation_fault("is slow to write to its disk"))
        } else if are_syncs_slow {
            Some(format!(
                "has a disk that is too slow for its lease: writes take {:?} or more",
                self.lease / 4
            ))
        } else if resources.is_out_of_files {
            Some(
                "cannot open a connection or a file: it has run out of file descriptors".to_owned(),
            )
        } else if !resources.failed_segments.is_empty() {
            Some(format!(
                "has stopped restarting the failed tasks of {}",
                resources.failed_segments.join(", ")
            ))
        } else {
            None
        };

        let lingering = self
            .intermittent
            .take()
            .and_then(|(fault, left)| Some((fault, left.checked_sub(1)?)));
        self.intermittent = current_fault.map(|fault| (fault, LINGER)).or(lingering);
        self.intermittent.as_ref().map(|(fault, _)| fault.clone())
    }
}
