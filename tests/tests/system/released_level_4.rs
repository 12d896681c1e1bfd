//! The checks of `released_sites.rs` for the features of level 4: runs, the queue, the actor, the
//! login provider, the paired host and the audit archive.
//!
//! They must not depend on Python, so the program and the actor do not run here.
//! `python/tests/test_released_site.py` installs and continues them.

use crate::released::{RecordedOutput, retain_alarms};
use crate::released_sites::Admin;
use serde_json::{Value, json};

/// The segment of the program and the actor.
const PYTHON_SEGMENT: &str = "desk";

const FINISHED_RUNS: &[RecordedOutput] = &[
    ("run-1.json", &["runs", "show", "1", "--json"], &[]),
    ("run-2.json", &["runs", "show", "2", "--json"], &[]),
];

/// The outputs that include the run in progress, which a restore ends.
const UNFINISHED_RUNS: &[RecordedOutput] = &[
    ("run-3.json", &["runs", "show", "3", "--json"], &[]),
    ("runs.json", &["runs", "ls", "--json"], &[]),
    // The defaults are readings from the program's process.
    (
        "runs-queue.json",
        &["runs", "queue", "--json"],
        &["programs.parameters.default"],
    ),
];

const SNAPSHOT_ADDITIONS: &[RecordedOutput] = &[
    ("snapshot/oidc.json", &["oidc", "show", "--json"], &[]),
    // A pairing is stored as a secret.
    ("snapshot/secrets.json", &["secret", "ls", "--json"], &[]),
    // The state keeps 10,000 entries, so the first ones are only in the archive.
    (
        "snapshot/audit-last.json",
        &["audit", "ls", "--from", "11182", "--limit", "1", "--json"],
        &[],
    ),
];

/// Removes the live state that results from devices that do not run in these tests.
pub(crate) fn remove_absent_devices(document: &mut Value) {
    retain_alarms(document, &|name| {
        let name = name.as_str().unwrap_or_default();
        let needs_python = name.split('/').any(|part| part == PYTHON_SEGMENT);
        // After a restart, 0.4.0 also raises this alarm for the OPC UA device without a server.
        let needs_server = name == "system/samples-lost/plc";

        !needs_python && !needs_server
    });

    if let Some(Value::Array(segments)) = document.get_mut("segments") {
        segments.retain(|segment| segment["name"] != PYTHON_SEGMENT);
    }
}

/// Checks the records and the rows of all runs, the queue, and the actor's state.
pub(crate) async fn check_runs_and_actor(admin: &Admin) -> anyhow::Result<()> {
    admin.check_outputs(FINISHED_RUNS).await?;
    admin.check_outputs(UNFINISHED_RUNS).await?;

    admin.check_download("1", "run-1.csv").await?;
    admin.check_download("2", "run-2.parquet").await?;
    admin.check_download("3", "run-3.csv").await?;

    check_actor(admin).await
}

/// Checks the same after a restore. A backup has no rows, because they belong to the history.
pub(crate) async fn check_restored_runs_and_actor(admin: &Admin) -> anyhow::Result<()> {
    admin.check_outputs(FINISHED_RUNS).await?;

    // The site may have executed these two runs since the backup, so neither may continue.
    let interrupted = admin.json("runs show 3").await?;
    assert_eq!(interrupted["state"], "failed");

    let queued = admin.json("runs show 4").await?;
    let pause_cause = queued["pause_cause"].as_str().unwrap_or_default();
    assert_eq!(queued["state"], "queued");
    assert_eq!(queued["parameters"], json!({"points": 5}));
    assert!(pause_cause.contains("restored"), "{queued}");

    check_actor(admin).await
}

/// Checks what the release added before it wrote the snapshot.
pub(crate) async fn check_snapshot_additions(admin: &Admin) -> anyhow::Result<()> {
    admin.check_outputs(SNAPSHOT_ADDITIONS).await
}

async fn check_actor(admin: &Admin) -> anyhow::Result<()> {
    let number = admin.json("get desk/counter/number").await?;
    assert_eq!(number["setpoint"]["value"], 3);
    Ok(())
}
