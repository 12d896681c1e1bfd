//! Cluster tests with real nodes in one process: initialization, joining, proposals, failures and
//! removal.

#![expect(clippy::panic, reason = "tests state their expectations by panicking")]

mod audit_archive;
mod bad_input;
mod disk_full;
mod elections;
mod harness;
mod interrupted;
mod levels;
mod lifecycle;
mod membership_changes;
mod old_disks;
mod outcomes;
mod slow_links;
mod small_sites;
mod snapshot;
mod uploads;
mod voters;

#[path = "../../../tests/src/skip.rs"]
#[expect(
    dead_code,
    unreachable_pub,
    reason = "the file is shared with other crates"
)]
mod skip;
#[path = "../../../tests/src/timing.rs"]
#[expect(unreachable_pub, reason = "the file is shared with other crates")]
mod timing;
