//! Tests manual and scheduled backups, and that a restored site writes to no device until an
//! operator confirms.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::{self, value::Kind};
use labkeeper_tests::chaos::load::{self, Load};
use labkeeper_tests::chaos::outage::set_and_verify_each;
use labkeeper_tests::harness::client::value;
use labkeeper_tests::harness::procedure::{run_line, run_script};
use labkeeper_tests::harness::site_config::{reconfigure, tag};
use labkeeper_tests::harness::{alarms, wait};
use labkeeper_tests::{Client, Cluster, Lab, Setup};
use std::time::Duration;
use tokio::sync::watch;

pub(crate) const CRYO: &str = "cryo/bank-cryo/s00";
const GAIN: &str = "vacuum/bank-vacuum/gain";
const FURNACE: &str = "furnace/bank-furnace/s00";
pub(crate) const LOAD: Load = Load {
    clients: 2,
    pause: Duration::from_millis(50),
    tags: 8,
    first: 1,
    commands_max: u64::MAX,
};

/// Runs a shell line and checks that it fails with the given exit code and error text.
pub(crate) async fn expect_failure(
    cluster: &mut Cluster,
    node_index: usize,
    line: &str,
    (code, expected_text): (i32, &str),
) -> anyhow::Result<()> {
    let output = run_line(cluster, node_index, line).await?.with_code(code)?;
    ensure!(
        output.err.contains(expected_text),
        "{expected_text:?} is missing in {output:#?}"
    );
    Ok(())
}

pub(crate) async fn wait_for_value(
    client: &Client,
    tag: &str,
    expected: u64,
) -> anyhow::Result<v1::TagReading> {
    wait::until(&format!("{tag} to read {expected}"), wait::SOON, || async {
        let reading = client.reading(tag).await?;
        ensure!(
            value(&reading) == Some(Kind::Unsigned(expected)),
            "{reading:?}"
        );
        Ok(reading)
    })
    .await
}

/// Waits until the alarm's latest journal entry is `transition`.
pub(crate) async fn wait_for_transition(
    client: &Client,
    alarm: &str,
    transition: &str,
) -> anyhow::Result<()> {
    wait::until(&format!("{alarm} {transition}"), wait::SOON, || async {
        let last = alarms::journal(client)
            .await?
            .into_iter()
            .find(|entry| entry.alarm == alarm);
        ensure!(
            last.as_ref()
                .is_some_and(|entry| entry.transition == transition),
            "{last:?}"
        );
        Ok(())
    })
    .await
}

#[tokio::test]
async fn backup_works_under_load_and_without_quorum_and_rejects_bad_files() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let clients = cluster.clients();
    let (done, is_done) = watch::channel(false);
    set_and_verify_each(&clients, "cryo/bank-cryo/s15", 4711..4712).await?;
    let (acknowledged, printed) = tokio::join!(
        LOAD.run(&clients, is_done),
        load::run_then_stop(done, run_script(&mut cluster, "backup"))
    );
    let last = acknowledged?
        .iter()
        .map(|command| command.log_index)
        .max()
        .context("a command")?;
    let printed = printed?;
    assert!(
        printed
            .lines()
            .any(|line| line.starts_with("# cryo/bank-cryo/s15") && line.contains(" 4711 ")),
        "{printed}"
    );
    let follower_backup = run_line(&mut cluster, 2, "labkeeper backup here.lkb --json")
        .await?
        .with_code(0)?
        .json()?;
    assert!(
        follower_backup["confirmed"] == true && follower_backup["log_index"].as_u64() >= Some(last),
        "{follower_backup} after {last}"
    );
    let plan = run_line(
        &mut cluster,
        2,
        "labkeeper backup show here.lkb > then.toml && labkeeper site plan then.toml",
    )
    .await?;
    assert!(
        plan.out.contains("no changes: the file matches"),
        "{plan:?}"
    );
    run_script(&mut cluster, "audit").await?;

    for (line, refusal) in [
        (
            "head -c 900 here.lkb > cut.lkb && labkeeper restore cut.lkb --yes",
            (2, "SHA-256 is wrong"),
        ),
        (
            "labkeeper backup verify node.toml",
            (2, "not a Labkeeper backup"),
        ),
        ("labkeeper backup verify missing.lkb", (1, "LAB1015")),
        ("labkeeper backup no/such/folder.lkb", (1, "LAB1015")),
        ("labkeeper restore here.lkb --yes", (1, "LAB1004")),
        (
            "systemctl stop labkeeper && labkeeper restore here.lkb --yes",
            (1, "LAB1016"),
        ),
        (
            "labkeeper restore here.lkb --set-aside --yes",
            (1, "LAB1017"),
        ),
    ] {
        expect_failure(&mut cluster, 2, line, refusal).await?;
    }
    cluster.nodes[1].kill9()?;
    let without_quorum = run_line(&mut cluster, 0, "labkeeper backup alone.lkb")
        .await?
        .with_code(0)?;
    assert!(
        without_quorum.err.contains("had no quorum")
            && without_quorum.err.contains(" old at backup time"),
        "{without_quorum:?}"
    );
    cluster.finish()
}

#[tokio::test]
async fn scheduled_backups_are_rotated_and_failures_raise_an_alarm() -> anyhow::Result<()> {
    let cluster = Setup::new(1, Lab::for_nodes(1)?)
        .with_node_toml("\n[backup]\ndir = \"share\"\nevery = \"1s\"\nkeep = 2\n")
        .start()
        .await?;
    let dir = cluster.dir().join("share");
    let client = &cluster.nodes[0].client;
    let unrelated_files = [
        "lab-a-2-20200101T000000Z.lkb",
        "lab-a-by-hand.lkb",
        "lab-a-21000101T000000Z.lkb",
    ];
    std::fs::create_dir_all(&dir)?;
    unrelated_files
        .iter()
        .try_for_each(|name| std::fs::write(dir.join(name), ""))?;
    let own_backups = || -> anyhow::Result<usize> {
        let names = std::fs::read_dir(&dir)?
            .flatten()
            .map(|entry| entry.file_name().to_string_lossy().into_owned());
        Ok(names
            .filter(|name| name.ends_with(".lkb") && !unrelated_files.contains(&name.as_str()))
            .count())
    };
    let backups_made = || cluster.nodes[0].log().matches("backup created").count();
    let before = backups_made();
    wait::until("three more backups", 2 * wait::SOON, || async {
        (backups_made() >= before + 3 && own_backups()? == 2)
            .then_some(())
            .context("not yet")
    })
    .await?;
    assert!(
        unrelated_files.iter().all(|name| dir.join(name).exists()),
        "a node must delete only its own backups"
    );
    assert!(
        client
            .get("/metrics")
            .await?
            .1
            .contains("\nlabkeeper_backup_last_success_timestamp_seconds 1")
    );

    // Create directories at the paths of the next minute's backup files. Skip a file that is being
    // written.
    let now = jiff::Timestamp::now();
    let time = |ahead| (now + Duration::from_secs(ahead)).strftime("%Y%m%dT%H%M%SZ");
    let blockers: Vec<_> = (0..60)
        .map(|ahead| dir.join(format!("lab-a-{}.lkb.part", time(ahead))))
        .filter(|path| std::fs::create_dir(path).is_ok())
        .collect();
    wait_for_transition(client, "system/backup/lab-a", "RAISED").await?;
    assert_eq!(
        own_backups()?,
        2,
        "no backup may be deleted before the next one exists"
    );
    blockers.iter().try_for_each(std::fs::remove_dir)?;
    wait_for_transition(client, "system/backup/lab-a", "CLEARED").await?;
    cluster.finish()
}

/// Starts a lab with every kind of automatic write: a reassert policy, an interlock with a safe
/// value, and a heartbeat.
async fn start_lab_with_automatic_writes() -> anyhow::Result<Cluster> {
    let keys =
        "fence = { register = \"holding:2000\" }\nheartbeat = { tag = \"s09\", every = \"100ms\" }";
    let cluster = Cluster::with_lab(2, Lab::for_nodes(1)?.device_key("bank-cryo", keys)).await?;
    reconfigure(&cluster.nodes[0].client, |site| {
        tag(site, "bank-cryo", "s00")?.takeover = v1::Takeover::Reassert.into();
        tag(site, "bank-cryo", "s01")?.safe = Some(v1::Value {
            kind: Some(Kind::Unsigned(0)),
        });
        let require = format!("{CRYO} < 100");
        let tags = vec!["cryo/bank-cryo/s01".into()];
        let limit = v1::Interlock {
            stage: "interlock".into(),
            require,
            tags,
            max_age_ms: 5_000,
            priority: "high".into(),
            ..Default::default()
        };
        site.interlocks.insert("limit".into(), limit);
        Ok(())
    })
    .await?;
    Ok(cluster)
}

#[tokio::test]
async fn restored_site_writes_to_no_device_until_confirmed() -> anyhow::Result<()> {
    let mut cluster = start_lab_with_automatic_writes().await?;
    let clients = cluster.clients();
    set_and_verify_each(&clients, CRYO, 5..6).await?;
    set_and_verify_each(&clients, FURNACE, 7..8).await?;
    run_line(
        &mut cluster,
        0,
        &format!("labkeeper set {GAIN} 50 --wait verified"),
    )
    .await?
    .with_code(0)?;
    let screen = serde_json::json!({ "name": "stand", "screen": { "title": "In the backup" } });
    assert_eq!(
        clients[0].post("/api/v1/screens/save", &screen).await?.0,
        200
    );
    run_script(&mut cluster, "backup").await?;
    set_and_verify_each(&clients, FURNACE, 8..9).await?;
    set_and_verify_each(&clients, CRYO, 500..501).await?;
    // Remove the limits and the interlock that the backup contains, then set their tags to values
    // that they would have forbidden.
    reconfigure(&clients[0], |site| {
        tag(site, "bank-vacuum", "gain").map(|gain| gain.limits = None)
    })
    .await?;
    run_line(
        &mut cluster,
        0,
        &format!("labkeeper set {GAIN} 200 --wait verified"),
    )
    .await?
    .with_code(0)?;
    reconfigure(&clients[0], |site| {
        site.interlocks
            .remove("limit")
            .map(drop)
            .context("the interlock")
    })
    .await?;
    set_and_verify_each(&clients, "cryo/bank-cryo/s01", 9..10).await?;
    let old_site_id = clients[0].status().await?.site_id;
    cluster.nodes[1].stop().await?;
    cluster.nodes[0].stop().await?;
    expect_failure(
        &mut cluster,
        0,
        "labkeeper restore /srv/site.lkb --set-aside",
        (2, "--yes"),
    )
    .await?;
    let before = cluster.plant.writes().await?.len();

    run_script(&mut cluster, "restore").await?;
    cluster.wait_settled().await?;
    wait_for_transition(&clients[0], "interlock/limit/tripped", "RAISED").await?;
    wait_for_transition(&clients[0], "system/not-safe/bank-cryo", "RAISED").await?;
    assert_ne!(clients[0].status().await?.site_id, old_site_id);
    let (_, screen) = clients[0].get("/api/v1/screens/get?name=stand").await?;
    assert!(screen.contains("In the backup"), "{screen}");
    let held = wait_for_value(&clients[0], CRYO, 500).await?;
    assert_eq!(
        held.hold.map(|hold| hold.reason()),
        Some(v1::TagHoldReason::Restored)
    );
    assert_eq!(
        held.setpoint
            .and_then(|set| Some((set.value?.kind?, set.revision))),
        Some((Kind::Unsigned(5), 1_001))
    );
    expect_failure(
        &mut cluster,
        0,
        &format!("labkeeper set {CRYO} 6"),
        (1, "LAB3020"),
    )
    .await?;
    expect_failure(
        &mut cluster,
        0,
        "labkeeper cluster confirm '**' --reassert",
        (2, "SETPOINT"),
    )
    .await?;
    run_script(&mut cluster, "rejoin").await?;
    wait_for_value(&clients[1], CRYO, 500).await?;
    let new_writes = cluster.plant.writes().await?.split_off(before);
    assert!(
        !new_writes.is_empty() && new_writes.iter().all(|write| write.claim),
        "{new_writes:#?}"
    );
    let history = run_line(
        &mut cluster,
        0,
        &format!("labkeeper history {FURNACE}@setpoint --from -10m --csv"),
    )
    .await?
    .with_code(0)?;
    assert!(
        history.out.contains(",8"),
        "the history must be preserved: {history:?}"
    );

    let out_of_limits = run_line(
        &mut cluster,
        0,
        "labkeeper cluster confirm 'vacuum/**' --adopt --yes",
    )
    .await?
    .with_code(1)?;
    assert!(
        out_of_limits.out.contains("LAB3005") && clients[0].reading(GAIN).await?.hold.is_some(),
        "{out_of_limits:?}"
    );
    run_script(&mut cluster, "confirm").await?;
    wait_for_value(&clients[0], FURNACE, 7).await?;
    wait_for_value(&clients[0], "cryo/bank-cryo/s01", 0).await?;
    wait_for_transition(&clients[0], "system/not-safe/bank-cryo", "CLEARED").await?;
    let adopted = wait_for_value(&clients[0], CRYO, 500).await?;
    assert_eq!(
        (
            adopted.hold,
            adopted.drift,
            adopted.setpoint.and_then(|set| set.value?.kind)
        ),
        (None, None, Some(Kind::Unsigned(500)))
    );
    let written = async |address| {
        anyhow::Ok(
            cluster.plant.writes().await?[before..]
                .iter()
                .any(|write| write.device == "bank-cryo" && write.address == address),
        )
    };
    wait::until("a heartbeat", wait::SOON, || async {
        written(18).await?.then_some(()).context("none")
    })
    .await?;
    assert!(!written(0).await?, "an adopted value must not be written");
    cluster.finish()
}
