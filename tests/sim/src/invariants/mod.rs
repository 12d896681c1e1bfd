//! The invariants that every run must satisfy, one in each file. I1 to I9 are the invariants of the
//! ownership protocol. `tests/mutations.rs` shows that each rule of the protocol is necessary for
//! them, by disabling it.

mod accepted_once;
mod expiry_in_time;
mod field_paths;
mod healthy_keep_sessions;
mod i1_fencing;
mod i2_one_owner;
mod i3_lease_before_expiry;
mod i4_monotonic;
mod i5_without_quorum;
mod i6_after_freeze;
mod i7_deadlines;
mod i8_control_restored;
mod i9_epochs_sorted;
mod liveness;
mod owner_stays_connected;
mod read_first;
mod replicas_equal;
mod reports_in_epoch;
mod settled;

use crate::observation::Observation;
use crate::world::World;

/// A property that is checked against each observation of a run.
pub trait Invariant {
    /// Returns the invariant's name, which is also the name of its file.
    fn name(&self) -> &'static str;

    /// Checks one observation.
    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String>;
}

/// The invariants whose bounds assume the default or a longer lease, and the long stable phase
/// after the random faults.
pub(crate) const RECOVERY: [&str; 3] = ["i8_control_restored", "liveness", "settled"];

/// Returns all invariants in their initial state.
pub fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(i1_fencing::Fencing::default()),
        Box::new(i2_one_owner::OneOwner),
        Box::new(i3_lease_before_expiry::LeaseBeforeExpiry),
        Box::new(i4_monotonic::Monotonic::default()),
        Box::new(i5_without_quorum::WithoutQuorum::default()),
        Box::new(i6_after_freeze::AfterFreeze::default()),
        Box::new(i7_deadlines::Deadlines::default()),
        Box::new(i8_control_restored::ControlRestored::default()),
        Box::new(i9_epochs_sorted::EpochsSorted::default()),
        Box::new(accepted_once::AcceptedOnce::default()),
        Box::new(owner_stays_connected::OwnerStaysConnected),
        Box::new(liveness::Liveness::default()),
        Box::new(read_first::ReadFirst::default()),
        Box::new(replicas_equal::ReplicasEqual),
        Box::new(reports_in_epoch::ReportsInEpoch::default()),
        Box::new(settled::Settled),
        Box::new(healthy_keep_sessions::HealthyKeepSessions),
        Box::new(expiry_in_time::ExpiryInTime::default()),
        Box::new(field_paths::FieldPaths::default()),
    ]
}

/// Returns an error with `message` unless `holds` is true.
pub(crate) fn ensure(holds: bool, message: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(message()) }
}
