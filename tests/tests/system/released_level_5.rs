//! The checks of `released_sites.rs` for what the site of 0.5.0 adds: the runs of a procedure, and
//! overlapping imports, both as samples and as hourly rollups.
//!
//! They must not depend on Python, so the procedure does not run here.
//! `python/tests/test_released_site.py` installs and continues it.

use crate::released::{RecordedOutput, retain_alarms};
use crate::released_sites::Admin;
use serde_json::{Value, json};

const FINISHED_RUNS: &[RecordedOutput] = &[("run-5.json", &["runs", "show", "5", "--json"], &[])];

/// The run in progress and the queued one, which a restore changes.
const UNFINISHED_RUNS: &[RecordedOutput] = &[
    ("run-6.json", &["runs", "show", "6", "--json"], &[]),
    ("run-7.json", &["runs", "show", "7", "--json"], &[]),
];

/// The query for all imports of November.
const IMPORTS: &str = "history cryo/chiller-1/flow --from 2026-11-10 --to 2026-11-14";

/// The files with the rollups of these imports, and the options that printed them.
const ROLLUPS: &[(&str, &str)] = &[
    ("snapshot/rollups.csv", "--csv"),
    ("snapshot/rollups-points.csv", "--points 8 --csv"),
];

const SNAPSHOT_ADDITIONS: &[RecordedOutput] = &[
    // This output also has the gaps.
    (
        "snapshot/rollups.json",
        &[
            "history",
            "cryo/chiller-1/flow",
            "--from",
            "2026-11-10",
            "--to",
            "2026-11-14",
            "--json",
        ],
        &[],
    ),
    (
        "snapshot/audit-last.json",
        &["audit", "ls", "--from", "9448", "--limit", "1", "--json"],
        &[],
    ),
];

/// Removes the alarm that results from the procedure not running in these tests.
pub(crate) fn remove_absent_procedure(document: &mut Value) {
    retain_alarms(document, &|name| name != "system/not-evaluated/sweep");
}

/// Checks the records and the rows of the procedure's runs.
pub(crate) async fn check_runs(admin: &Admin) -> anyhow::Result<()> {
    admin.check_outputs(FINISHED_RUNS).await?;
    admin.check_outputs(UNFINISHED_RUNS).await?;

    admin.check_download("5", "run-5.csv").await?;
    admin.check_download("6", "run-6.csv").await
}

/// Checks the records after a restore, which lets neither unfinished run continue.
pub(crate) async fn check_restored_runs(admin: &Admin) -> anyhow::Result<()> {
    admin.check_outputs(FINISHED_RUNS).await?;

    let interrupted = admin.json("runs show 6").await?;
    assert_eq!(interrupted["state"], "failed");

    let queued = admin.json("runs show 7").await?;
    let pause_cause = queued["pause_cause"].as_str().unwrap_or_default();
    assert_eq!(queued["state"], "queued");
    assert_eq!(queued["parameters"], json!({"points": 5}));
    assert!(pause_cause.contains("restored"), "{queued}");
    Ok(())
}

/// Checks that the later of two overlapping imports still wins.
pub(crate) async fn check_imported_samples(admin: &Admin) -> anyhow::Result<()> {
    let query = "history cryo/chiller-1/flow --from 2026-11-10 --to 2026-11-12 --csv";
    admin.check_text(query, "imported.csv").await
}

/// Checks the rollups and the audit entries that the release added before it wrote the snapshot.
pub(crate) async fn check_snapshot_additions(admin: &Admin) -> anyhow::Result<()> {
    for (file, options) in ROLLUPS {
        let query = format!("{IMPORTS} {options}");
        admin.check_text(&query, file).await?;
    }

    let wide = format!("{IMPORTS} --wide --every 90m");
    let file = "snapshot/rollups-wide.csv";
    admin
        .check_corrected_text(&wide, file, without_mean)
        .await?;

    admin.check_outputs(SNAPSHOT_ADDITIONS).await
}

/// Empties a cell in which version 0.5 printed a mean.
fn without_mean(line: &str) -> &str {
    // This hour has only the last sample of an import, which is at its start.
    const HOUR_OF_ONE_SAMPLE: &str = "2026-11-12T06:00:00.000Z,";

    if line.starts_with("time,") || line.starts_with(HOUR_OF_ONE_SAMPLE) {
        return line;
    }
    line.split_inclusive(',').next().unwrap_or(line)
}
