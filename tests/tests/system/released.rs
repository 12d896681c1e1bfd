//! Tests that this build opens the data of version 0.1.0, shows the same state, and continues from
//! it.
//!
//! That version wrote `tests/released/0.1.0`. The files cannot be regenerated, so this file lists a
//! checksum for each. A test failure is always a defect of this build, never of those files.

use anyhow::{Context as _, ensure};
use labkeeper_tests::Cluster;
use labkeeper_tests::harness::cli::Program;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::harness::released::{Release, V0_1};
use labkeeper_tests::harness::{released, wait};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// CRC-32 of each file.
const CHECKSUMS: &[(&str, u32)] = &[
    ("demo.tar.xz", 0xa4a96807),
    ("expected/alarms-all.json", 0x5c5964e4),
    ("expected/alarms-journal.json", 0xd7c13c86),
    ("expected/audit-ls.json", 0x5ed6a215),
    ("expected/audit.jsonl", 0x3660d318),
    ("expected/cluster-status.json", 0xa785312c),
    ("expected/commands.json", 0x72922416),
    ("expected/control-ls.json", 0x605929c5),
    ("expected/get.json", 0x07a7c3d5),
    ("expected/interlocks.json", 0x4b6aab1e),
    ("expected/notify.json", 0x81fb3b6c),
    ("expected/site-show.json", 0x5558253a),
    ("expected/site.toml", 0x1463f6b3),
    ("gate.state", 0x70866525),
    ("promises/answers.txt", 0xcc2cab81),
    ("promises/command-line.txt", 0xb1dcd733),
    ("promises/errors.txt", 0xd2b29b6d),
    ("promises/figures.txt", 0x9b398139),
    ("promises/flags.txt", 0xd4789caa),
    ("promises/protocol.txt", 0xd58935f5),
    ("promises/routes.txt", 0x14ce9748),
];

#[test]
fn files_of_0_1_0_are_never_edited() {
    assert_unedited(V0_1, CHECKSUMS);
}

/// Fails if a file of the release is missing or has a different CRC-32.
pub(crate) fn assert_unedited(release: Release, checksums: &[(&str, u32)]) {
    let checksum = |name: &str| {
        std::fs::read(release.folder().join(name))
            .ok()
            .map(|bytes| crc32fast::hash(&bytes))
    };
    let mismatches: Vec<_> = checksums
        .iter()
        .filter(|(name, sum)| checksum(name) != Some(*sum))
        .map(|(name, _)| name)
        .collect();
    assert!(
        mismatches.is_empty(),
        "users have this data on their disks, so it must not be edited: restore {mismatches:?} with git"
    );
}

/// A file in `expected/`, the command that printed it, and the keys that may differ now.
pub(crate) type RecordedOutput = (
    &'static str,
    &'static [&'static str],
    &'static [&'static str],
);

/// The outputs that were recorded one second before the site was stopped. The keys that may differ
/// describe live state, not stored state.
pub(crate) const RECORDED_OUTPUTS: &[RecordedOutput] = &[
    ("site-show.json", &["site", "show", "--json"], &[]),
    // The log index at which the response was produced.
    (
        "alarms-all.json",
        &["alarms", "ls", "--all", "--json"],
        &["log_index"],
    ),
    ("alarms-journal.json", &["alarms", "journal", "--json"], &[]),
    ("commands.json", &["commands", "--json"], &[]),
    ("control-ls.json", &["control", "ls", "--json"], &[]),
    ("interlocks.json", &["interlocks", "ls", "--json"], &[]),
    // No server accepts the pending notifications, so they are retried.
    (
        "notify.json",
        &["notify", "ls", "--json"],
        &["waiting.attempts", "waiting.next", "waiting.error"],
    ),
    // Readings and their timestamps change. The magnet's current is configured to go on hold after
    // a takeover, and a restart counts as one.
    (
        "get.json",
        &["get", "--json", "**"],
        &["value", "time", "hold"],
    ),
    // The new processes have their own sessions, epochs and rates. There are more takeovers, and
    // the magnet's current is on hold.
    (
        "cluster-status.json",
        &["cluster", "status", "--json"],
        &[
            "leader",
            "term",
            "nodes.role",
            "nodes.applied_index",
            "nodes.version",
            "nodes.samples_per_s",
            "nodes.uptime_ms",
            "nodes.session",
            "segments.epoch",
            "segments.lease_remaining_ms",
            "segments.since",
            "segments.cause",
            "segments.held",
            "takeovers",
            "answered_by",
        ],
    ),
];

/// Removes the key at `path`, descending into every array on the way.
pub(crate) fn remove_key(from: &mut Value, path: &[&str]) {
    match (from, path) {
        (Value::Array(items), _) => items.iter_mut().for_each(|item| remove_key(item, path)),
        (Value::Object(map), [last]) => drop(map.remove(*last)),
        (Value::Object(map), [first, rest @ ..]) => map
            .get_mut(*first)
            .into_iter()
            .for_each(|inner| remove_key(inner, rest)),
        _ => {}
    }
}

/// Removes the items about alarms whose name `keep` rejects.
pub(crate) fn retain_alarms(document: &mut Value, keep: &impl Fn(&Value) -> bool) {
    match document {
        Value::Array(items) => items.retain(|item| item.get("alarm").is_none_or(keep)),
        Value::Object(map) => map
            .values_mut()
            .for_each(|value| retain_alarms(value, keep)),
        _ => {}
    }
}

/// Removes the alarm for a lost quorum, and its notifications. The nodes raise it if a busy host
/// takes over five seconds to start them.
pub(crate) fn remove_outages(document: &mut Value) {
    let is_outage = |name: &Value| name == "system/no-quorum/site";
    let notifications = document["waiting"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|item| is_outage(&item["alarm"]))
        .count();
    if let Some(waiting) = document.pointer_mut("/routes/0/waiting") {
        *waiting = json!(waiting.as_u64().map(|count| count - notifications as u64));
    }
    retain_alarms(document, &|name| !is_outage(name));
}

/// Fails if any value in `before` is missing or different in `now`. New keys are allowed.
pub(crate) fn expect_compatible(
    before: &Value,
    current: &Value,
    json_path: &str,
) -> anyhow::Result<()> {
    match (before, current) {
        (Value::Object(before), Value::Object(current)) => {
            before.iter().try_for_each(|(key, value)| {
                let json_path = format!("{json_path}.{key}");
                expect_compatible(
                    value,
                    current
                        .get(key)
                        .with_context(|| format!("{json_path} is gone"))?,
                    &json_path,
                )
            })
        }
        (Value::Array(before), Value::Array(current)) => {
            ensure!(
                before.len() == current.len(),
                "{json_path} had {} items and has {}: {current:#?}",
                before.len(),
                current.len()
            );
            before
                .iter()
                .zip(current)
                .enumerate()
                .try_for_each(|(n, (before, current))| {
                    expect_compatible(before, current, &format!("{json_path}[{n}]"))
                })
        }
        _ => {
            ensure!(
                before == current,
                "{json_path} was {before} and is {current}"
            );
            Ok(())
        }
    }
}

pub(crate) fn expected(release: Release, name: &str) -> anyhow::Result<String> {
    let path = release.folder().join("expected").join(name);
    std::fs::read_to_string(&path).with_context(|| path.display().to_string())
}

/// Fails unless each command prints what the release printed. `adjust` is applied to both documents
/// before they are compared.
pub(crate) async fn check_outputs_match(
    release: Release,
    recorded: &[RecordedOutput],
    adjust: impl Fn(&mut Value),
    program: &Program,
    endpoints: &str,
) -> anyhow::Result<()> {
    let mut mismatches = Vec::new();
    for (file, args, differing) in recorded {
        let mut before: Value = serde_json::from_str(&expected(release, file)?)?;
        let mut current = program.run(endpoints, args).await?.with_code(0)?.json()?;
        for document in [&mut before, &mut current] {
            differing
                .iter()
                .for_each(|path| remove_key(document, &path.split('.').collect::<Vec<_>>()));
            adjust(document);
        }
        mismatches.extend(
            expect_compatible(&before, &current, file)
                .err()
                .map(|error| error.to_string()),
        );
    }
    ensure!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    Ok(())
}

/// Checks that every audit entry is preserved byte for byte, and that the hash chain continues from
/// the last one.
async fn check_audit_continues(program: &Program, endpoints: &str) -> anyhow::Result<()> {
    let before = expected(V0_1, "audit.jsonl")?;
    let current = program
        .run(endpoints, &["audit", "export"])
        .await?
        .with_code(0)?
        .out;
    ensure!(
        current.starts_with(&before) && current.len() > before.len(),
        "the audit log does not continue from the stored entries:\n{current}"
    );
    program
        .run(endpoints, &["audit", "verify"])
        .await?
        .with_code(0)?;
    Ok(())
}

const TAG: &str = "cryo/chiller-2/temperature_setpoint";
const ALARM: &str = "interlock/furnace_door/defeated";

async fn make_changes(program: &Program, endpoints: &str) -> anyhow::Result<()> {
    // A command that 0.1.0 accepted is still known by its id. A retry returns the original outcome
    // and causes no second write.
    let set = ["set", TAG, "17.5", "--wait", "verified", "--json"];
    let repeated = [&set[..], &["--id", "01a28527-f485-76f9-b1ba-6dc8aa4421d9"]].concat();
    let repeated = program
        .run(endpoints, &repeated)
        .await?
        .with_code(0)?
        .json()?;
    assert_eq!(
        (&repeated["revision"], &repeated["log_index"]),
        (&json!(1), &json!(5754))
    );
    let set = program
        .run(
            endpoints,
            &["set", TAG, "18.5", "--wait", "verified", "--json"],
        )
        .await?
        .with_code(0)?
        .json()?;
    assert_eq!(
        (&set["revision"], &set["state"]),
        (&json!(2), &json!("verified"))
    );
    program
        .run(
            endpoints,
            &["alarms", "ack", &format!("{ALARM}#1"), "--comment", "seen"],
        )
        .await?
        .with_code(0)?;
    check_changes_are_kept(program, endpoints).await
}

/// Checks that the changes of [`make_changes`] are in the state.
async fn check_changes_are_kept(program: &Program, endpoints: &str) -> anyhow::Result<()> {
    let alarm = program
        .run(endpoints, &["alarms", "show", ALARM, "--json"])
        .await?
        .with_code(0)?
        .out;
    ensure!(
        alarm.replace(' ', "").contains(r#""acknowledged":true"#),
        "{alarm}"
    );
    let reading = program
        .run(endpoints, &["get", TAG, "--json"])
        .await?
        .with_code(0)?
        .json()?;
    ensure!(
        reading["setpoint"]["value"] == json!(18.5) && reading["setpoint"]["revision"] == json!(2),
        "{reading}"
    );
    check_audit_continues(program, endpoints).await
}

pub(crate) async fn restart(cluster: &mut Cluster) -> anyhow::Result<()> {
    for node in &mut cluster.nodes {
        node.kill9()?;
    }
    for node in &mut cluster.nodes {
        node.launch()?;
    }
    for node in &mut cluster.nodes {
        node.wait_responding().await?;
    }
    cluster.leader().await?;
    Ok(())
}

#[tokio::test]
async fn site_of_0_1_0_opens_shows_the_same_state_and_continues() -> anyhow::Result<()> {
    let (_exclusive, mut cluster) = released::reopen().await?;
    let program = released::command_line(&mut cluster)?;
    let endpoints = cluster.endpoints();
    cluster.leader().await?;
    wait::until("the stored state", wait::SOON, || {
        check_outputs_match(V0_1, RECORDED_OUTPUTS, remove_outages, &program, &endpoints)
    })
    .await?;
    assert_eq!(
        program
            .run(&endpoints, &["site", "show"])
            .await?
            .with_code(0)?
            .out,
        expected(V0_1, "site.toml")?
    );
    check_audit_continues(&program, &endpoints).await?;
    make_changes(&program, &endpoints).await?;
    restart(&mut cluster).await?;
    wait::until("the changes after a restart", wait::SOON, || {
        check_changes_are_kept(&program, &endpoints)
    })
    .await?;

    // Raising the feature level migrates the data to the newest format. Part of that happens at the
    // next start.
    let raise = || async {
        program
            .run(&endpoints, &["cluster", "level", "raise"])
            .await?
            .with_code(0)
    };
    wait::until("the newest level", wait::SOON, raise).await?;
    for _ in 0..2 {
        restart(&mut cluster).await?;
        wait::until("the changes after the migration", wait::SOON, || {
            check_changes_are_kept(&program, &endpoints)
        })
        .await?;
    }
    cluster.finish()
}

/// Sends a claim to a gate and returns its response.
async fn claim(gate: &str, epoch: u64, node: &str) -> anyhow::Result<String> {
    let mut stream = BufReader::new(TcpStream::connect(gate).await?);
    stream
        .write_all(format!("LABKEEPER-GATE/1 segment=s epoch={epoch} node={node}\n").as_bytes())
        .await?;
    let mut response = String::new();
    stream.read_line(&mut response).await?;
    Ok(response)
}

#[tokio::test]
async fn gate_state_of_0_1_0_still_fences_former_owners() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let state = dir.path().join("gate.state");
    let port = Port::reserve()?;
    let device = TcpListener::bind("127.0.0.1:0").await?;
    std::fs::copy(V0_1.folder().join("gate.state"), &state)?;
    let gate = port.address().to_string();
    let device = device.local_addr()?.to_string();
    let args = [
        "gate",
        "--listen",
        &gate,
        "--device",
        &device,
        "--state",
        &state.display().to_string(),
    ];
    let mut process = Process::labkeeper("gate", &args, &dir.path().join("gate.log"))?;
    let response = wait::until("the gate to respond", wait::SOON, || claim(&gate, 2, "g")).await;
    process.ensure_running()?;
    assert_eq!(
        response?, "STALE epoch=3\n",
        "an earlier owner must be rejected"
    );
    assert!(
        claim(&gate, 3, "h").await?.starts_with("BAD "),
        "another node with the same epoch must be rejected"
    );
    assert_eq!(claim(&gate, 3, "g").await?, "OK\n");
    Ok(())
}
