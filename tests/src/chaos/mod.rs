//! Injects faults, runs workloads, and checks the recorded evidence against the invariants.

pub mod clock_devices;
pub mod evidence;
pub mod faults;
pub mod history_holes;
pub mod linearizability;
pub mod liveness;
pub mod load;
pub mod nemesis;
pub mod old_disks;
pub mod oracle;
pub mod outage;
pub mod ownership_checker;
pub mod scenario;
pub mod seed;
pub mod slow_takeovers;
pub mod unfinished_takeovers;
pub mod workloads;
