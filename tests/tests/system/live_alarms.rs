//! Tests device alarms during node and device faults. The device's owner raises each alarm once,
//! and a takeover never raises it again.

use anyhow::ensure;
use labkeeper_proto::v1;
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::alarms::{alarm, alarms, raised_paths, service};
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Client, Cluster, Lab, Setup};
use std::fmt::Write as _;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// The number of alarms on one device, as many as a major incident may raise at once.
const ALARMS: usize = 200;
const ALARMS_PER_TAG: usize = 10;
/// The setpoint whose register all these alarms monitor.
const SETPOINT: &str = "cryo/bank-cryo/s00";
/// One of these alarms. Its limit is 100 counts and its deadband is 5.
const FIRST_ALARM: &str = "cryo/bank-cryo/seen-00/high-0";
const COMM_FAULT: &str = "cryo/bank-cryo/comm-fault";
const NO_QUORUM: &str = "system/no-quorum/site";

/// Returns a lab whose device in `cryo` has [`ALARMS`] alarms. All are active while `s00` is 200,
/// and all are normal while it is 50.
fn lab() -> anyhow::Result<Lab> {
    let mut text = String::new();
    for tag in 0..ALARMS / ALARMS_PER_TAG {
        writeln!(
            text,
            "\n[devices.bank-cryo.tags.seen-{tag:02}]\nregister = \"holding:0\"\ntype = \"u32\"\nalarms = ["
        )?;
        for (n, limit) in (100..).take(ALARMS_PER_TAG).enumerate() {
            let keys = "type = \"hi\", deadband = 5.0, priority = \"high\", guidance = \"Lower the setpoint.\"";
            writeln!(
                text,
                "  {{ name = \"high-{n}\", limit = {limit}.0, {keys} }},"
            )?;
        }
        text.push_str("]\n");
    }
    Ok(Lab::standard()?.text(&text).with_failback("3s"))
}

/// Waits until `client` reports the given state and occurrence for an alarm.
async fn wait_for_state(
    client: &Client,
    path: &str,
    state: &str,
    occurrence: u64,
) -> anyhow::Result<v1::AlarmStatus> {
    wait::until(&format!("{path} to be {state}"), wait::SOON, || async {
        let status = alarm(client, path).await?;
        ensure!(
            (status.state.as_str(), status.occurrence) == (state, occurrence),
            "{status:?}"
        );
        Ok(status)
    })
    .await
}

/// Waits until `expected` alarms of the device are active.
async fn wait_for_active_count(client: &Client, expected: usize) -> anyhow::Result<()> {
    wait::until(
        &format!("{expected} alarms to be active"),
        wait::SOON,
        || async {
            let active = alarms(client, &[])
                .await?
                .into_iter()
                .filter(|alarm| alarm.active && alarm.alarm.contains("/high-"))
                .count();
            ensure!(active == expected, "{active}");
            Ok(())
        },
    )
    .await
}

fn unix_ns() -> i64 {
    let since_1970 = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since_1970.as_nanos()).unwrap_or(i64::MAX)
}

async fn set_input(clients: &[Client], value: u64) -> anyhow::Result<()> {
    until_controlled(clients, SETPOINT, value, Instant::now())
        .await
        .map(drop)
}

#[tokio::test]
async fn alarm_is_raised_and_its_acknowledgement_survives_the_leader() -> anyhow::Result<()> {
    let mut cluster = Cluster::with_lab(3, lab()?).await?;
    set_input(&cluster.clients(), 100).await?;
    for client in &cluster.clients() {
        let status = wait_for_state(client, FIRST_ALARM, "unacknowledged", 1).await?;
        assert_eq!(
            (status.severity, status.unit.as_str()),
            (1, ""),
            "{status:?}"
        );
    }
    let leader = cluster.leader().await?;
    let others = cluster.clients_except(leader);
    let acknowledge = |occurrence| v1::AcknowledgeAlarmRequest {
        alarm: FIRST_ALARM.into(),
        occurrence,
        actor: "ann".into(),
        comment: String::new(),
        id: String::new(),
    };
    assert!(
        service(&others[0])
            .acknowledge_alarm(acknowledge(2))
            .await
            .is_err(),
        "a future occurrence must not be acknowledged"
    );
    service(&others[0])
        .acknowledge_alarm(acknowledge(1))
        .await?;

    cluster.nodes[leader].kill9()?;
    // The alarm stays active within the deadband, whichever node owns the device by then.
    set_input(&others, 96).await?;
    for client in &others {
        let status = wait_for_state(client, FIRST_ALARM, "acknowledged", 1).await?;
        assert!(
            status.active && status.acknowledged_by == "ann",
            "{status:?}"
        );
    }
    set_input(&others, 94).await?;
    wait_for_state(&others[0], FIRST_ALARM, "normal", 1).await?;
    set_input(&others, 100).await?;
    wait_for_state(&others[0], FIRST_ALARM, "unacknowledged", 2).await?;
    cluster.nodes[leader].start().await?;
    wait_for_state(
        &cluster.nodes[leader].client,
        FIRST_ALARM,
        "unacknowledged",
        2,
    )
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn takeover_with_200_active_alarms_raises_none_again() -> anyhow::Result<()> {
    let mut cluster = Cluster::with_lab(3, lab()?).await?;
    set_input(&cluster.clients(), 200).await?;
    let (owner, epoch) = cluster.owner_and_epoch("cryo").await?;
    let others = cluster.clients_except(owner);
    wait_for_active_count(&others[0], ALARMS).await?;
    assert_eq!(raised_paths(&others[0]).await?.len(), ALARMS);

    cluster.nodes[owner].kill9()?;
    // All alarms stay active under the successor. If it raised them again, it would do so on its
    // first reading.
    set_input(&others, 201).await?;
    assert!(cluster.owner_and_epoch("cryo").await?.1 > epoch);
    wait_for_active_count(&others[0], ALARMS).await?;
    cluster.nodes[owner].start().await?;
    cluster.wait_segments_at_home().await?;
    set_input(&cluster.clients(), 50).await?;
    wait_for_active_count(&others[0], 0).await?;

    let raised = raised_paths(&others[0]).await?;
    let device_alarm_count = raised
        .iter()
        .filter(|path| path.starts_with("cryo/"))
        .count();
    let system_alarms: Vec<_> = raised
        .iter()
        .filter(|path| !path.starts_with("cryo/"))
        .collect();
    assert_eq!(
        device_alarm_count, ALARMS,
        "alarms were raised again by the takeover or by the owner's return: {raised:?}"
    );
    assert_eq!(
        system_alarms,
        [&format!("system/node-lost/{}", cluster.nodes[owner].name)],
        "the only system alarm must be the one for the lost node"
    );
    cluster.finish()
}

#[tokio::test]
async fn unresponsive_device_raises_only_the_comm_fault_alarm() -> anyhow::Result<()> {
    let cluster = Setup::new(3, lab()?).with_long_lease().start().await?;
    let client = &cluster.nodes[0].client;
    set_input(&cluster.clients(), 50).await?;
    cluster.plant.fault("bank-cryo", "no_answer").await?;
    let fault = wait_for_state(client, COMM_FAULT, "unacknowledged", 1).await?;
    ensure!(
        format!("{:?}", fault.value).contains("no response"),
        "the alarm must carry the device's error: {fault:?}"
    );
    wait::until(
        "every alarm of the device to report bad input quality",
        wait::SOON,
        || async {
            let with_bad_input = alarms(client, &[])
                .await?
                .into_iter()
                .filter(|alarm| !alarm.bad_quality.is_empty() && !alarm.active)
                .count();
            ensure!(with_bad_input == ALARMS, "{with_bad_input}");
            Ok(())
        },
    )
    .await?;
    assert_eq!(raised_paths(client).await?, [COMM_FAULT]);

    cluster.plant.clear_fault("bank-cryo").await?;
    wait_for_state(client, COMM_FAULT, "returned", 1).await?;
    wait::until(
        "the alarms to have good input again",
        wait::SOON,
        || async {
            let status = alarm(client, FIRST_ALARM).await?;
            ensure!(
                status.bad_quality.is_empty() && status.state == "normal",
                "{status:?}"
            );
            Ok(())
        },
    )
    .await?;
    assert_eq!(raised_paths(client).await?, [COMM_FAULT]);
    cluster.finish()
}

#[tokio::test]
async fn quorum_loss_alarm_is_shown_during_and_after_the_outage() -> anyhow::Result<()> {
    let mut cluster = Cluster::with_lab(3, Lab::standard()?).await?;
    let survivor = cluster.nodes[0].client.clone();
    let mut watch = service(&survivor)
        .watch_alarms(v1::WatchAlarmsRequest::default())
        .await?
        .into_inner();
    assert_eq!(alarm(&survivor, NO_QUORUM).await?.state, "normal");
    cluster.nodes[1].kill9()?;
    cluster.nodes[2].kill9()?;
    // Nothing can be committed, so the node raises this alarm locally. It appears in queries and in
    // watch streams.
    let status = wait_for_state(&survivor, NO_QUORUM, "unacknowledged", 1).await?;
    assert!(
        status.active && status.raised_unix_ns.is_some(),
        "{status:?}"
    );
    let notified = tokio::time::timeout(wait::SOON, async {
        while let Some(message) = watch.message().await? {
            if message
                .alarms
                .iter()
                .any(|alarm| alarm.alarm == NO_QUORUM && alarm.active)
            {
                return anyhow::Ok(true);
            }
        }
        Ok(false)
    });
    assert!(notified.await??, "a watcher must receive the alarm");
    // Entries that the leader sent before it lost the other nodes are committed when those nodes
    // return. The outage that the site measures is therefore one lease shorter than the outage that
    // this node observes.
    wait::until(
        "the outage to be long enough for the site to record it",
        wait::SOON,
        || async {
            let active_ns = unix_ns() - status.raised_unix_ns.unwrap_or(i64::MAX);
            ensure!(active_ns > 8_000_000_000, "{active_ns} ns");
            Ok(())
        },
    )
    .await?;
    cluster.nodes[1].start().await?;
    cluster.nodes[2].start().await?;
    for client in &cluster.clients() {
        let status = wait_for_state(client, NO_QUORUM, "returned", 1).await?;
        assert!(
            !status.active && status.text.starts_with("nothing could be committed for "),
            "{status:?}"
        );
        let rows = raised_paths(client).await?;
        assert_eq!(
            rows.iter().filter(|path| *path == NO_QUORUM).count(),
            1,
            "{rows:?}"
        );
    }
    cluster.finish()
}
