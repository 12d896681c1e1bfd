//! Cluster tests with real nodes in one process: initialization, joining, proposals, failures and
//! removal.

#![expect(clippy::panic, reason = "tests state their expectations by panicking")]

automod::dir!("tests/cluster");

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
