//! A node's diagnosis of itself, from its progress and the status of its peers.

use super::{FLAPPING, LINGER, NodeHealth, PeerMap, checks};
use labkeeper_model::Progress;
use std::time::Duration;

/// How long a large entry or a snapshot may take to apply. A snapshot of 100 MB takes several
/// seconds, and a restart would only start it again.
const LARGE_APPLY_MAX: Duration = Duration::from_secs(60);
/// How much longer than a lease the applied index may stay unchanged. A leader election takes part
/// of the lease.
const APPLY_GRACE: Duration = Duration::from_millis(500);
/// After this many lease durations without progress the node is hung, and only a restart can help.
const HUNG_AFTER_LEASES: u32 = 3;

/// The state of local resources, as measured by the caller.
#[derive(Clone, Debug, Default)]
pub struct Resources {
    /// Whether the process cannot open another file or connection.
    pub is_out_of_files: bool,
    /// The result of [`super::OwnLink::check`].
    pub is_link_flapping: bool,
    /// Segments whose tasks have failed too often to be restarted.
    pub failed_segments: Vec<String>,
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
    /// The latest intermittent fault, and for how many more checks it counts.
    intermittent: Option<(String, u32)>,
    is_hung: bool,
}

impl SelfCheck {
    /// Creates a check whose limits are derived from the node's lease duration.
    #[must_use]
    pub fn new(lease: Duration) -> Self {
        let fresh = Standstill::default();
        Self {
            lease,
            sync: fresh,
            apply: fresh,
            receive: fresh,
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
        let blocked = self.blocking_fault(progress, peers);
        let intermittent = self.intermittent_fault(progress, &resources);
        // A link to a flapping peer is not counted, or healthy nodes would outrank each other in
        // turn.
        let links = peers
            .values()
            .filter(|peer| {
                peer.reaches_us && !peer.health.is_flapping() && !resources.is_link_flapping
            })
            .count();
        NodeHealth {
            is_blocked: blocked.is_some(),
            stall: blocked
                .or(resources.is_link_flapping.then_some(FLAPPING))
                .map(str::to_owned)
                .or(intermittent),
            links: u32::try_from(links).unwrap_or(u32::MAX),
            failed_segments: resources.failed_segments,
        }
    }

    /// Returns whether the disk or the state machine has made no progress for so long that the
    /// process should be restarted. A network fault does not count, because a restart would not fix
    /// it and would interrupt read-only polling.
    #[must_use]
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
        let current_fault = if progress.recent_sync >= self.lease / 4 {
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
