//! Tests that this build opens the site with authentication that each release since 0.2.0 stored,
//! shows the same state, and continues from it. The site is opened from its log, from its snapshot
//! and from its backup.
//!
//! A test failure is always a defect of this build, never of the files in `tests/released`.

use crate::released::{
    RECORDED_OUTPUTS, RecordedOutput, check_outputs_match, expect_compatible, expected, remove_key,
    remove_outages, restart, retain_alarms,
};
use crate::{released_level_4, released_level_5};
use anyhow::{Context as _, ensure};
use labkeeper_tests::Cluster;
use labkeeper_tests::harness::cli::{CliOutput, Program};
use labkeeper_tests::harness::released::{
    self, NEWEST_LEVEL, Release, SITE_0_2, SITE_0_3, SITE_0_4, SITE_0_5, SNAPSHOT_0_2,
    SNAPSHOT_0_3, SNAPSHOT_0_4, SNAPSHOT_0_5, StoredSite, V0_2, V0_3, V0_4, V0_5,
};
use labkeeper_tests::harness::wait;
use serde_json::{Value, json};
use std::path::PathBuf;

const TAG: &str = "cryo/chiller-1/temperature_setpoint";
const ALARM: &str = "interlock/furnace_door/defeated";

/// The outputs that only a site with authentication has.
const RECORDED_AUTH_OUTPUTS: &[RecordedOutput] = &[
    ("users.json", &["user", "ls", "--json"], &[]),
    ("secrets.json", &["secret", "ls", "--json"], &[]),
    // The test itself uses the token.
    ("tokens.json", &["token", "ls", "--json"], &["tokens.used"]),
    // Each node keeps its list of unauthenticated clients in memory.
    (
        "access.json",
        &["access", "status", "--json"],
        &["strangers"],
    ),
];

/// The outputs of the features of level 3.
const RECORDED_LEVEL_3_OUTPUTS: &[RecordedOutput] = &[
    (
        "logbook-show-2.json",
        &["logbook", "show", "2", "--json"],
        &[],
    ),
    ("preset-list.json", &["preset", "list", "--json"], &[]),
    (
        "preset-night.json",
        &["preset", "show", "night", "--json"],
        &[],
    ),
    (
        "restores.json",
        &["preset", "list", "--restores", "--json"],
        &[],
    ),
    (
        "screen-history-stand.json",
        &["screen", "history", "stand", "--json"],
        &[],
    ),
];

/// The data that a release stored.
struct ReleasedData {
    release: Release,
    site: StoredSite,
    snapshot: StoredSite,
    /// The passphrase of the backup.
    passphrase: &'static str,
    /// The history files in `expected/`, and the queries that printed them.
    history: &'static [(&'static str, &'static str)],
    /// A command that the release executed, with its revision and log index.
    executed: (&'static str, u64, u64),
    /// The setpoint of [`TAG`].
    setpoint: f64,
}

const DATA_0_2: ReleasedData = ReleasedData {
    release: V0_2,
    site: SITE_0_2,
    snapshot: SNAPSHOT_0_2,
    passphrase: "released-0.2-passphrase",
    history: &[
        (
            "history-imported.csv.xz",
            "history cryo/chiller-1/outlet_temperature --from 2026-12-24 --to 2026-12-25 --csv",
        ),
        (
            "history-recorded.csv.xz",
            "history cryo/chiller-1/outlet_temperature cryo/chiller-1/return_temperature cryo/chiller-1/temperature_setpoint \
             --from 2026-12-26T02:07 --to 2026-12-26T02:20 --csv",
        ),
    ],
    executed: (
        "set cryo/chiller-1/temperature_setpoint 12.5 --wait verified --id 01900000-0000-7000-8000-000000000001",
        1,
        55,
    ),
    setpoint: 12.5,
};

const DATA_0_3: ReleasedData = ReleasedData {
    release: V0_3,
    site: SITE_0_3,
    snapshot: SNAPSHOT_0_3,
    passphrase: "released-0.3-passphrase",
    history: &[(
        "history.csv.xz",
        "history cryo/calc/rise cryo/chiller-1/*temperature* --from 2026-12-29T06:59:51Z --to 2026-12-29T07:00:11Z --csv",
    )],
    executed: (
        "set furnace/furnace-1/zone2_setpoint 45 --wait verified --id 01a2c099-20b4-763f-a943-3dcfe64825e4",
        2,
        3308,
    ),
    setpoint: 12.5,
};

const DATA_0_4: ReleasedData = ReleasedData {
    release: V0_4,
    site: SITE_0_4,
    snapshot: SNAPSHOT_0_4,
    passphrase: "released-0.4-passphrase",
    history: &[(
        "history.csv.xz",
        "history cryo/calc/rise desk/counter/number furnace/furnace-1/zone2_setpoint \
         --from 2027-01-01T21:00:45Z --to 2027-01-01T21:01:00Z --csv",
    )],
    executed: (
        "set furnace/furnace-1/zone2_setpoint 42 --wait verified \
         --id 3933a48d-df8f-591b-bd37-8044156c9cad",
        10,
        3730,
    ),
    setpoint: 12.5,
};

const DATA_0_5: ReleasedData = ReleasedData {
    release: V0_5,
    site: SITE_0_5,
    snapshot: SNAPSHOT_0_5,
    passphrase: "released-0.5-passphrase",
    history: &[(
        "history.csv.xz",
        "history cryo/calc/rise desk/sweep/state cryo/chiller-1/temperature_setpoint \
         --from 2027-01-04T16:38:35Z --to 2027-01-04T16:38:55Z --csv",
    )],
    executed: (
        "set cryo/chiller-1/temperature_setpoint 13 --wait verified \
         --id 2a0c021f-f97c-541e-be3e-f27e19923853",
        8,
        4010,
    ),
    setpoint: 13.0,
};

impl ReleasedData {
    /// Returns the outputs in `lists` that were recorded for this release. `released_files.rs`
    /// fails if one of its files is lost.
    fn recorded(&self, lists: &[&[RecordedOutput]]) -> Vec<RecordedOutput> {
        lists
            .concat()
            .into_iter()
            .filter(|(file, ..)| self.release.folder().join("expected").join(file).exists())
            .collect()
    }
}

/// A CLI that is connected to the first node's `admin.sock`.
pub(crate) struct Admin {
    data: &'static ReleasedData,
    program: Program,
    socket: String,
    /// The same node's gRPC address, where a client must authenticate.
    endpoint: String,
    dir: PathBuf,
}

impl Admin {
    fn of(cluster: &mut Cluster, data: &'static ReleasedData) -> anyhow::Result<Self> {
        let program = released::command_line(cluster)?;
        let node = &cluster.nodes[0];
        Ok(Self {
            data,
            program,
            socket: node.admin_sock().display().to_string(),
            endpoint: node.grpc.address().to_string(),
            dir: cluster.dir().into(),
        })
    }

    /// Logs in with a stored password, trusting only the certificate authority that the release
    /// showed.
    async fn log_in(&self, user: &str) -> anyhow::Result<Program> {
        let status: Value =
            serde_json::from_str(&expected(self.data.release, "cluster-status.json")?)?;
        let authority = status["keys"]["authorities"][0]
            .as_str()
            .context("a fingerprint")?;
        let program = self.program.clone().with_env(
            "LABKEEPER_CREDENTIALS",
            &self
                .dir
                .join(user)
                .join("credentials.toml")
                .display()
                .to_string(),
        );
        program
            .run_with_input(
                &self.endpoint,
                &["login", user, "--fingerprint", authority],
                &format!("released-0.2-{user}"),
            )
            .await?
            .with_code(0)?;
        Ok(program)
    }

    async fn run(&self, line: &str) -> anyhow::Result<CliOutput> {
        self.program
            .run(&self.socket, &line.split(' ').collect::<Vec<_>>())
            .await
    }

    /// Fails unless each command prints what the release printed.
    pub(crate) async fn check_outputs(&self, outputs: &[RecordedOutput]) -> anyhow::Result<()> {
        let release = self.data.release;
        check_outputs_match(release, outputs, |_| {}, &self.program, &self.socket).await
    }

    /// Fails unless a command prints the same text as `file` in `expected/`.
    pub(crate) async fn check_text(&self, line: &str, file: &str) -> anyhow::Result<()> {
        let current = self.run(line).await?.with_code(0)?.out;
        expect_same_text(&expected(self.data.release, file)?, &current, file)
    }

    /// Like [`Self::check_text`], for a result that this version has corrected. `correct` converts
    /// each recorded line.
    pub(crate) async fn check_corrected_text(
        &self,
        line: &str,
        file: &str,
        correct: impl Fn(&str) -> &str,
    ) -> anyhow::Result<()> {
        let current = self.run(line).await?.with_code(0)?.out;
        let recorded = expected(self.data.release, file)?;
        let lines: Vec<&str> = recorded.lines().map(correct).collect();
        expect_same_text(&(lines.join("\n") + "\n"), &current, file)
    }

    /// Fails unless a download of the run has the same bytes as `file` in `expected/`.
    pub(crate) async fn check_download(&self, run: &str, file: &str) -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join(file).display().to_string();
        let args = ["runs", "download", run, "--out", &path];
        self.program.run(&self.socket, &args).await?.with_code(0)?;

        let stored = self.data.release.folder().join("expected").join(file);
        ensure!(
            without_parameters_entry(std::fs::read(path)?)
                == without_parameters_entry(std::fs::read(stored)?),
            "{file} differs"
        );
        Ok(())
    }

    pub(crate) async fn json(&self, line: &str) -> anyhow::Result<Value> {
        self.run(&format!("{line} --json"))
            .await?
            .with_code(0)?
            .json()
    }
}

fn expect_same_text(before: &str, current: &str, file: &str) -> anyhow::Result<()> {
    ensure!(
        before == current,
        "{file} differs, first at {:?}",
        before
            .lines()
            .zip(current.lines())
            .find(|(before, current)| before != current)
    );
    Ok(())
}

/// Removes the footer entry `labkeeper.parameters` from a Parquet file, because version 0.4 has no
/// such entry. The footer is in Thrift's compact encoding. Any other file stays as it is.
fn without_parameters_entry(mut file: Vec<u8>) -> Vec<u8> {
    // An entry begins with a field header and the length of its key, and ends with a zero.
    let entry_start = |key: &[u8]| Some(file.windows(key.len()).rposition(|at| at == key)? - 2);
    let (Some(first), Some(start)) = (
        entry_start(b"labkeeper.run"),
        entry_start(b"labkeeper.parameters"),
    ) else {
        return file;
    };
    let length = file[start..].iter().take_while(|byte| **byte != 0).count() + 1;
    file.drain(start..start + length);

    // The upper half of the byte before the first entry counts the entries.
    file[first - 1] -= 0x10;

    // The file ends with the footer's length and "PAR1".
    let at = file.len() - 8;
    let footer_length = u32::from_le_bytes(std::array::from_fn(|index| file[at + index]));
    file[at..at + 4].copy_from_slice(&(footer_length - length as u32).to_le_bytes());
    file
}

/// Waits until the site has the given feature level, and shows the state and the history that the
/// release showed.
async fn check_state_at_level(level: u32, admin: &Admin) -> anyhow::Result<()> {
    let release = admin.data.release;
    let shown = admin.data.recorded(&[
        RECORDED_OUTPUTS,
        RECORDED_AUTH_OUTPUTS,
        RECORDED_LEVEL_3_OUTPUTS,
    ]);
    let old_alarms = expected(release, "alarms-all.json")?;
    let adjust = |document: &mut Value| {
        [
            ["nodes", "level"],
            ["site", "level"],
            ["site", "newest_level"],
        ]
        .iter()
        .for_each(|path| remove_key(document, path));
        remove_outages(document);
        if release.level >= 4 {
            released_level_4::remove_absent_devices(document);
        }
        if release.level >= 5 {
            released_level_5::remove_absent_procedure(document);
        }
        // A higher feature level may add kinds of alarms.
        retain_alarms(document, &|name| {
            level == release.level || old_alarms.contains(&name.to_string())
        });
    };
    // One check runs up to 16 commands, which takes many seconds on a busy host.
    wait::until("the state that the release showed", wait::SOON * 4, || {
        check_outputs_match(release, &shown, adjust, &admin.program, &admin.socket)
    })
    .await?;
    assert_eq!(admin.json("cluster level").await?["level"], json!(level));
    // This is the file that was applied last.
    let site = release
        .folder()
        .join("expected/site.toml")
        .display()
        .to_string();
    let plan = admin
        .program
        .run(&admin.socket, &["site", "plan", &site, "--json"])
        .await?
        .with_code(0)?
        .json()?;
    assert_eq!(plan["changes"], json!([]));
    for (file, query) in admin.data.history {
        let before = tokio::process::Command::new("xz")
            .arg("-dc")
            .arg(release.folder().join("expected").join(file))
            .output()
            .await?;
        ensure!(before.status.success(), "xz cannot unpack {file}");
        let before = String::from_utf8(before.stdout)?;
        let current = admin.run(query).await?.with_code(0)?.out;
        expect_same_text(&before, &current, file)?;
    }
    check_screens_and_logbook(admin).await?;
    if release.level >= 4 {
        released_level_4::check_runs_and_actor(admin).await?;
    }
    if release.level >= 5 {
        released_level_5::check_runs(admin).await?;
    }
    check_audit_continues(admin).await
}

/// Checks that the exports of the screen, its image and the logbook are unchanged, if the release
/// has them.
async fn check_screens_and_logbook(admin: &Admin) -> anyhow::Result<()> {
    let release = admin.data.release;
    if release.level < 3 {
        return Ok(());
    }
    let dir = tempfile::tempdir()?;
    admin
        .program
        .run(
            &admin.socket,
            &["screen", "pull", &dir.path().display().to_string()],
        )
        .await?
        .with_code(0)?;
    for file in ["screens.lock", "stand.svg", "stand.toml"] {
        assert_eq!(
            std::fs::read_to_string(dir.path().join(file))?,
            expected(release, &format!("screens/{file}"))?
        );
    }
    let logbook = admin
        .run("logbook export --format csv")
        .await?
        .with_code(0)?
        .out;
    ensure!(
        logbook.starts_with(&expected(release, "logbook.csv")?),
        "the logbook does not start with the stored entries:\n{logbook}"
    );
    Ok(())
}

/// Checks that the audit log has the entries that the release showed, including their hashes, and
/// that the chain is intact.
async fn check_audit_continues(admin: &Admin) -> anyhow::Result<()> {
    let before: Vec<Value> = serde_json::from_str(&expected(admin.data.release, "audit-ls.json")?)?;
    let current = admin.json("audit ls --from 1 --limit 1000").await?;
    let first = before[0]["number"].as_u64().context("an entry number")? as usize - 1;
    let stored = current
        .as_array()
        .and_then(|entries| entries.get(first..first + before.len()))
        .context("the audit has lost entries")?;
    expect_compatible(&json!(before), &json!(stored), "audit-ls.json")?;
    let administrator = admin.log_in("admin").await?;
    administrator
        .run(&admin.endpoint, &["audit", "verify"])
        .await?
        .with_code(0)?;
    administrator
        .run(&admin.endpoint, &["logout"])
        .await?
        .with_code(0)
        .map(drop)
}

/// Checks that the stored passwords, token, permissions and secret still work. Sets [`TAG`] to 13.5
/// and acknowledges [`ALARM`].
async fn make_changes(admin: &Admin, occurrence: u64) -> anyhow::Result<()> {
    let endpoint = &admin.endpoint;
    admin
        .program
        .run(endpoint, &["get", TAG])
        .await?
        .expect_error("LAB8001")?;
    let administrator = admin.log_in("admin").await?;
    administrator
        .run(
            endpoint,
            &[
                "alarms",
                "ack",
                &format!("{ALARM}#{occurrence}"),
                "--comment",
                "seen",
            ],
        )
        .await?
        .with_code(0)?;
    let operator = admin.log_in("operator").await?;
    operator
        .run(endpoint, &["set", "furnace/psu-1/voltage_setpoint", "1"])
        .await?
        .expect_error("LAB8004")?;
    operator
        .run(
            endpoint,
            &[
                "set",
                "cryo/chiller-2/temperature_setpoint",
                "18.5",
                "--wait",
                "verified",
            ],
        )
        .await?
        .with_code(0)?;

    let token = std::fs::read_to_string(admin.data.release.folder().join("operator.token"))?;
    let ca = admin.dir.join("lab-a/keys/ca.crt").display().to_string();
    let script = admin
        .program
        .clone()
        .with_env("LABKEEPER_TOKEN", token.trim())
        .with_env("LABKEEPER_CA_FILE", &ca);
    script
        .run(endpoint, &["set", TAG, "13.5", "--wait", "verified"])
        .await?
        .with_code(0)?;
    // The webhook's URL is an encrypted secret. No server listens there, but the node can only try
    // it after decrypting it.
    admin
        .run("notify test oncall --timeout 10s")
        .await?
        .expect_error("Connection refused")?;
    check_changes_are_kept(admin).await
}

/// Checks that the changes of [`make_changes`] are in the state.
async fn check_changes_are_kept(admin: &Admin) -> anyhow::Result<()> {
    let reading = admin.json(&format!("get {TAG}")).await?;
    ensure!(
        reading["setpoint"]["value"] == json!(13.5)
            && reading["setpoint"]["by"] == json!("token:scripts"),
        "{reading}"
    );
    let alarm = admin
        .json(&format!("alarms show {ALARM}"))
        .await?
        .to_string();
    ensure!(alarm.contains(r#""acknowledged_by":"admin""#), "{alarm}");
    check_audit_continues(admin).await
}

async fn raise_level(admin: &Admin) -> anyhow::Result<()> {
    assert_eq!(
        admin.json("cluster level raise").await?["level"],
        json!(NEWEST_LEVEL)
    );
    Ok(())
}

#[tokio::test]
async fn log_of_0_2_0_shows_the_same_state_at_both_levels_and_continues() -> anyhow::Result<()> {
    open_log(&DATA_0_2).await
}

#[tokio::test]
async fn log_of_0_3_0_shows_the_same_state_at_both_levels_and_continues() -> anyhow::Result<()> {
    open_log(&DATA_0_3).await
}

#[tokio::test]
async fn log_of_0_4_0_shows_the_same_state_at_both_levels_and_continues() -> anyhow::Result<()> {
    open_log(&DATA_0_4).await
}

#[tokio::test]
async fn log_of_0_5_0_shows_the_same_state_at_both_levels_and_continues() -> anyhow::Result<()> {
    open_log(&DATA_0_5).await
}

async fn open_log(data: &'static ReleasedData) -> anyhow::Result<()> {
    let (_exclusive, mut cluster) = data.site.reopen().await?;
    let admin = Admin::of(&mut cluster, data)?;
    check_state_at_level(data.release.level, &admin).await?;
    raise_level(&admin).await?;
    restart(&mut cluster).await?;
    check_state_at_level(NEWEST_LEVEL, &admin).await?;
    if data.release.level >= 5 {
        released_level_5::check_imported_samples(&admin).await?;
    }
    // A command that the release executed is still known by its id, so a retry returns the first
    // outcome.
    let (line, revision, log_index) = data.executed;
    let retried = admin.json(line).await?;
    assert_eq!(
        (&retried["revision"], &retried["log_index"]),
        (&json!(revision), &json!(log_index))
    );
    make_changes(&admin, 1).await?;
    cluster.finish()
}

#[tokio::test]
async fn snapshot_of_0_2_0_shows_the_same_state_and_continues() -> anyhow::Result<()> {
    open_snapshot(&DATA_0_2).await
}

#[tokio::test]
async fn snapshot_of_0_3_0_shows_the_same_state_and_continues() -> anyhow::Result<()> {
    open_snapshot(&DATA_0_3).await
}

#[tokio::test]
async fn snapshot_of_0_4_0_shows_the_same_state_and_continues() -> anyhow::Result<()> {
    open_snapshot(&DATA_0_4).await
}

#[tokio::test]
async fn snapshot_of_0_5_0_shows_the_same_state_and_continues() -> anyhow::Result<()> {
    open_snapshot(&DATA_0_5).await
}

async fn open_snapshot(data: &'static ReleasedData) -> anyhow::Result<()> {
    let (_exclusive, mut cluster) = data.snapshot.reopen().await?;
    let admin = Admin::of(&mut cluster, data)?;
    check_state_at_level(data.release.level, &admin).await?;
    check_snapshot_additions(&admin).await?;
    make_changes(&admin, 1).await?;
    raise_level(&admin).await?;
    restart(&mut cluster).await?;
    wait::until("the changes after a restart", wait::SOON, || {
        check_changes_are_kept(&admin)
    })
    .await?;
    check_snapshot_additions(&admin).await?;
    admin
        .json(&format!("set {TAG} 14.5 --wait verified"))
        .await?;
    cluster.finish()
}

/// Checks what the release added to its site before it wrote the snapshot.
async fn check_snapshot_additions(admin: &Admin) -> anyhow::Result<()> {
    match admin.data.release.level {
        4 => released_level_4::check_snapshot_additions(admin).await,
        5 => released_level_5::check_snapshot_additions(admin).await,
        _ => Ok(()),
    }
}

#[tokio::test]
async fn backup_of_0_2_0_is_restored_with_its_keys_and_continues() -> anyhow::Result<()> {
    restore_backup(&DATA_0_2).await
}

#[tokio::test]
async fn backup_of_0_3_0_is_restored_with_its_keys_and_continues() -> anyhow::Result<()> {
    restore_backup(&DATA_0_3).await
}

#[tokio::test]
async fn backup_of_0_4_0_is_restored_with_its_keys_and_continues() -> anyhow::Result<()> {
    restore_backup(&DATA_0_4).await
}

#[tokio::test]
async fn backup_of_0_5_0_is_restored_with_its_keys_and_continues() -> anyhow::Result<()> {
    restore_backup(&DATA_0_5).await
}

async fn restore_backup(data: &'static ReleasedData) -> anyhow::Result<()> {
    let (_exclusive, mut cluster) = data.site.unpack().await?;
    let admin = Admin::of(&mut cluster, data)?;
    std::fs::remove_dir_all(cluster.nodes[0].data_dir())?;
    let backup = data.release.folder().join("site.lkb").display().to_string();
    let config = cluster.nodes[0].config().display().to_string();
    admin
        .program
        .run_with_input(
            "",
            &["restore", &backup, "--keys", "--yes", "--config", &config],
            data.passphrase,
        )
        .await?
        .with_code(0)?;
    cluster.nodes[0].start().await?;
    wait::until("control of the devices", wait::SOON, || async {
        let reading = admin.json(&format!("get {TAG}")).await?;
        ensure!(reading["quality"] == json!("good"), "{reading}");
        ensure!(
            reading["setpoint"]["value"] == json!(data.setpoint) && !reading["hold"].is_null(),
            "a restored setpoint is held: {reading}"
        );
        Ok(())
    })
    .await?;
    let shown = data.recorded(&[RECORDED_AUTH_OUTPUTS, RECORDED_LEVEL_3_OUTPUTS]);
    // A restore ends the login sessions.
    let without_sessions = |document: &mut Value| {
        if let Some(Value::Array(tokens)) = document.get_mut("tokens") {
            tokens.retain(|token| token["session"] == json!(false));
        }
    };
    check_outputs_match(
        data.release,
        &shown,
        without_sessions,
        &admin.program,
        &admin.socket,
    )
    .await?;
    check_screens_and_logbook(&admin).await?;
    if data.release.level >= 4 {
        released_level_4::check_restored_runs_and_actor(&admin).await?;
    }
    if data.release.level >= 5 {
        released_level_5::check_restored_runs(&admin).await?;
    }
    assert_eq!(
        admin.json("cluster level").await?["level"],
        json!(NEWEST_LEVEL)
    );
    admin
        .run(&format!("cluster confirm {TAG}"))
        .await?
        .with_code(0)?;
    // A restore adds 1,000 to the occurrence of each alarm.
    make_changes(&admin, 1_001).await?;
    cluster.finish()
}
