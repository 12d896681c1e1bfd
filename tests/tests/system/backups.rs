//! Backups by hand and by themselves, and a restore that writes to no device before somebody has looked.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::{self, value::Kind};
use labkeeper_tests::client::value;
use labkeeper_tests::declare::{redeclare, tag};
use labkeeper_tests::load::{self, Load};
use labkeeper_tests::outage::drive;
use labkeeper_tests::procedure::{follow, typed};
use labkeeper_tests::{Client, Cluster, Lab, Setup, alarms, wait};
use std::time::Duration;
use tokio::sync::watch;

pub(crate) const CRYO: &str = "cryo/bank-cryo/s00";
const GAIN: &str = "vacuum/bank-vacuum/gain";
const FURNACE: &str = "furnace/bank-furnace/s00";
pub(crate) const LOAD: Load = Load { clients: 2, pause: Duration::from_millis(50), tags: 8, first: 1, most: u64::MAX };

/// A line fails with this exit code, and says so much.
pub(crate) async fn refused(cluster: &mut Cluster, at: usize, line: &str, (code, says): (i32, &str)) -> anyhow::Result<()> {
    let ran = typed(cluster, at, line).await?.with_code(code)?;
    ensure!(ran.err.contains(says), "no {says:?} in {ran:#?}");
    Ok(())
}

pub(crate) async fn reads(client: &Client, tag: &str, wanted: u64) -> anyhow::Result<v1::TagReading> {
    wait::until(&format!("{tag} to read {wanted}"), wait::SOON, || async {
        let reading = client.reading(tag).await?;
        ensure!(value(&reading) == Some(Kind::Unsigned(wanted)), "{reading:?}");
        Ok(reading)
    })
    .await
}

/// Waits until the last that the journal says of an alarm is this.
pub(crate) async fn journal_says(client: &Client, alarm: &str, transition: &str) -> anyhow::Result<()> {
    wait::until(&format!("{alarm} {transition}"), wait::SOON, || async {
        let last = alarms::journal(client).await?.into_iter().find(|entry| entry.alarm == alarm);
        ensure!(last.as_ref().is_some_and(|entry| entry.transition == transition), "{last:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_backup_is_made_under_load_and_without_a_majority_and_a_bad_one_is_refused() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let (clients, (done, is_done)) = (cluster.clients(), watch::channel(false));
    drive(&clients, "cryo/bank-cryo/s15", 4711..4712).await?;
    let (told, printed) = tokio::join!(LOAD.run(&clients, is_done), load::beside(done, follow(&mut cluster, "backup")));
    let (last, printed) = (told?.iter().map(|command| command.log_index).max().context("a command")?, printed?);
    assert!(printed.lines().any(|line| line.starts_with("# cryo/bank-cryo/s15") && line.contains(" 4711 ")), "{printed}");
    let at_follower = typed(&mut cluster, 2, "labkeeper backup here.lkb --json").await?.with_code(0)?.json()?;
    assert!(at_follower["confirmed"] == true && at_follower["log_index"].as_u64() >= Some(last), "{at_follower} after {last}");
    let plan = typed(&mut cluster, 2, "labkeeper backup show here.lkb > then.toml && labkeeper site plan then.toml").await?;
    assert!(plan.out.contains("nothing to change"), "{plan:?}");
    follow(&mut cluster, "audit").await?;

    for (line, refusal) in [
        ("head -c 900 here.lkb > cut.lkb && labkeeper restore cut.lkb --yes", (2, "SHA-256 is wrong")),
        ("labkeeper backup verify node.toml", (2, "no backup of Labkeeper")),
        ("labkeeper backup verify missing.lkb", (1, "LAB1015")),
        ("labkeeper backup no/such/folder.lkb", (1, "LAB1015")),
        ("labkeeper restore here.lkb --yes", (1, "LAB1004")),
        ("systemctl stop labkeeper && labkeeper restore here.lkb --yes", (1, "LAB1016")),
        ("labkeeper restore here.lkb --set-aside --yes", (1, "LAB1017")),
    ] {
        refused(&mut cluster, 2, line, refusal).await?;
    }
    cluster.nodes[1].kill9()?;
    let alone = typed(&mut cluster, 0, "labkeeper backup alone.lkb").await?.with_code(0)?;
    assert!(alone.err.contains("had no majority") && alone.err.contains(" old then"), "{alone:?}");
    cluster.finish()
}

#[tokio::test]
async fn a_node_keeps_its_latest_backups_and_says_when_it_cannot_make_one() -> anyhow::Result<()> {
    let cluster = Setup::new(1, Lab::spread(1)?).with_node_toml("\n[backup]\ndir = \"share\"\nevery = \"1s\"\nkeep = 2\n").start().await?;
    let (dir, client) = (cluster.dir().join("share"), &cluster.nodes[0].client);
    let others = ["lab-a-2-20200101T000000Z.lkb", "lab-a-by-hand.lkb", "lab-a-21000101T000000Z.lkb"];
    std::fs::create_dir_all(&dir)?;
    others.iter().try_for_each(|name| std::fs::write(dir.join(name), ""))?;
    let own = || -> anyhow::Result<usize> {
        let names = std::fs::read_dir(&dir)?.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
        Ok(names.filter(|name| name.ends_with(".lkb") && !others.contains(&name.as_str())).count())
    };
    let made = || cluster.nodes[0].log().matches("a backup is made").count();
    let before = made();
    wait::until("three more backups", 2 * wait::SOON, || async { (made() >= before + 3 && own()? == 2).then_some(()).context("not yet") })
        .await?;
    assert!(others.iter().all(|name| dir.join(name).exists()), "only its own are removed");
    assert!(client.get("/metrics").await?.1.contains("\nlabkeeper_backup_last_success_timestamp_seconds 1"));

    // Folders where the next minute's files would be written; the one that is being written now is let be.
    let now = jiff::Timestamp::now();
    let time = |ahead| (now + Duration::from_secs(ahead)).strftime("%Y%m%dT%H%M%SZ");
    let in_the_way: Vec<_> =
        (0..60).map(|ahead| dir.join(format!("lab-a-{}.lkb.part", time(ahead)))).filter(|path| std::fs::create_dir(path).is_ok()).collect();
    journal_says(client, "system/backup/lab-a", "RAISED").await?;
    assert_eq!(own()?, 2, "none goes before the next one is there");
    in_the_way.iter().try_for_each(std::fs::remove_dir)?;
    journal_says(client, "system/backup/lab-a", "CLEARED").await?;
    cluster.finish()
}

/// A lab with all that writes by itself: a policy that reasserts, an interlock with a safe value, a heartbeat.
async fn eager_lab() -> anyhow::Result<Cluster> {
    let keys = "fence = { register = \"holding:2000\" }\nheartbeat = { tag = \"s09\", every = \"100ms\" }";
    let cluster = Cluster::with_lab(2, Lab::spread(1)?.device_key("bank-cryo", keys)).await?;
    redeclare(&cluster.nodes[0].client, |site| {
        tag(site, "bank-cryo", "s00")?.takeover = v1::Takeover::Reassert.into();
        tag(site, "bank-cryo", "s01")?.safe = Some(v1::Value { kind: Some(Kind::Unsigned(0)) });
        let (require, tags) = (format!("{CRYO} < 100"), vec!["cryo/bank-cryo/s01".into()]);
        let limit =
            v1::Interlock { stage: "interlock".into(), require, tags, max_age_ms: 5_000, priority: "high".into(), ..Default::default() };
        site.interlocks.insert("limit".into(), limit);
        Ok(())
    })
    .await?;
    Ok(cluster)
}

#[tokio::test]
async fn after_a_restore_no_device_is_written_before_somebody_confirms() -> anyhow::Result<()> {
    let mut cluster = eager_lab().await?;
    let clients = cluster.clients();
    drive(&clients, CRYO, 5..6).await?;
    drive(&clients, FURNACE, 7..8).await?;
    typed(&mut cluster, 0, &format!("labkeeper set {GAIN} 50 --wait verified")).await?.with_code(0)?;
    follow(&mut cluster, "backup").await?;
    drive(&clients, FURNACE, 8..9).await?;
    drive(&clients, CRYO, 500..501).await?;
    // The limits and the interlock of the backup are history when their tags are set.
    redeclare(&clients[0], |site| tag(site, "bank-vacuum", "gain").map(|gain| gain.limits = None)).await?;
    typed(&mut cluster, 0, &format!("labkeeper set {GAIN} 200 --wait verified")).await?.with_code(0)?;
    redeclare(&clients[0], |site| site.interlocks.remove("limit").map(drop).context("the interlock")).await?;
    drive(&clients, "cryo/bank-cryo/s01", 9..10).await?;
    let former = clients[0].status().await?.site_id;
    cluster.nodes[1].stop().await?;
    cluster.nodes[0].stop().await?;
    refused(&mut cluster, 0, "labkeeper restore /srv/site.lkb --set-aside", (2, "--yes")).await?;
    let before = cluster.plant.writes().await?.len();

    follow(&mut cluster, "restore").await?;
    cluster.settled().await?;
    journal_says(&clients[0], "interlock/limit/tripped", "RAISED").await?;
    assert_ne!(clients[0].status().await?.site_id, former);
    let held = reads(&clients[0], CRYO, 500).await?;
    assert_eq!(held.hold.map(|hold| hold.reason()), Some(v1::TagHoldReason::Restored));
    assert_eq!(held.setpoint.and_then(|set| Some((set.value?.kind?, set.revision))), Some((Kind::Unsigned(5), 1_001)));
    refused(&mut cluster, 0, &format!("labkeeper set {CRYO} 6"), (1, "LAB3020")).await?;
    refused(&mut cluster, 0, "labkeeper cluster confirm '**' --reassert", (2, "SETPOINT")).await?;
    follow(&mut cluster, "rejoin").await?;
    reads(&clients[1], CRYO, 500).await?;
    let since = cluster.plant.writes().await?.split_off(before);
    assert!(!since.is_empty() && since.iter().all(|write| write.claim), "{since:#?}");
    let past = typed(&mut cluster, 0, &format!("labkeeper history {FURNACE}@setpoint --from -10m --csv")).await?.with_code(0)?;
    assert!(past.out.contains(",8"), "the history goes on: {past:?}");

    let beyond = typed(&mut cluster, 0, "labkeeper cluster confirm 'vacuum/**' --adopt --yes").await?.with_code(1)?;
    assert!(beyond.out.contains("LAB3005") && clients[0].reading(GAIN).await?.hold.is_some(), "{beyond:?}");
    follow(&mut cluster, "confirm").await?;
    reads(&clients[0], FURNACE, 7).await?;
    reads(&clients[0], "cryo/bank-cryo/s01", 0).await?;
    let adopted = reads(&clients[0], CRYO, 500).await?;
    assert_eq!((adopted.hold, adopted.drift, adopted.setpoint.and_then(|set| set.value?.kind)), (None, None, Some(Kind::Unsigned(500))));
    let written = async |address| {
        anyhow::Ok(cluster.plant.writes().await?[before..].iter().any(|write| write.device == "bank-cryo" && write.address == address))
    };
    wait::until("a heartbeat", wait::SOON, || async { written(18).await?.then_some(()).context("none") }).await?;
    assert!(!written(0).await?, "what is adopted is not written");
    cluster.finish()
}
