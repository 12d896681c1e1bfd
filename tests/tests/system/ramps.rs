//! Tests ramped setpoints. A ramp never exceeds its configured rate, including across takeovers.
//! The tests check the devices' own write logs.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::interlock_service_client::InterlockServiceClient;
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{self, CommandState};
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::harness::cluster::set_anywhere;
use labkeeper_tests::harness::plant::Write;
use labkeeper_tests::harness::site_config::{reconfigure, tag};
use labkeeper_tests::harness::{alarms, cli, wait};
use labkeeper_tests::{Client, Cluster};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const TAG: &str = "cryo/bank-cryo/gain";
const DOOR: &str = "cryo/bank-cryo/s00";
const NOT_SAFE: &str = "system/not-safe/bank-cryo";
/// The tag's register address.
const REGISTER: u16 = 1000;
/// The ramp rate in mV/s.
const RATE: f64 = 5.0;
/// The ramp takes one step per poll, every 100 ms. A late step may make up for one missed step.
const STEP_MAX: f64 = RATE * 0.2 + 1e-3;

async fn start_cluster(takeover: v1::Takeover) -> anyhow::Result<Cluster> {
    let cluster = Cluster::start(3).await?;
    reconfigure(&cluster.nodes[0].client, |site| {
        let gain = tag(site, "bank-cryo", "gain")?;
        gain.ramp_per_s = Some(RATE);
        gain.set_takeover(takeover);
        Ok(())
    })
    .await?;
    cluster.wait_settled().await?;
    Ok(cluster)
}

#[tokio::test]
async fn takeover_during_a_ramp_continues_from_the_reading() -> anyhow::Result<()> {
    let mut cluster = start_cluster(v1::Takeover::Adopt).await?;
    let owner = cluster.owner("cryo").await?;
    let others = cluster.clients_except(owner);
    let id = set_anywhere(&others, 0, setpoint(TAG, Kind::Number(30.0)))
        .await?
        .id;
    let before = wait_for_step_above(&cluster, 10.0).await?;
    cluster.nodes[owner].kill9()?;
    wait_for_state(&others, &id, CommandState::Verified).await?;

    let steps = steps(&cluster).await?;
    check_ramp_rate(0.0, &steps)?;
    let values: Vec<f64> = steps.iter().map(|(_, value)| *value).collect();
    assert!(
        values.is_sorted() && values.last() == Some(&30.0),
        "{values:?}"
    );
    let after = values
        .iter()
        .find(|value| **value > before)
        .context("a step of the successor")?;
    println!(
        "{} steps; the old owner was killed at about {before}, and the next step was {after}",
        steps.len()
    );
    cluster.finish()
}

#[tokio::test]
async fn value_lowered_at_the_device_during_a_takeover_pauses_the_ramp() -> anyhow::Result<()> {
    let mut cluster = start_cluster(v1::Takeover::Adopt).await?;
    let owner = cluster.owner("cryo").await?;
    let others = cluster.clients_except(owner);
    let address = address(&others[0]).await?;
    set_anywhere(&others, 0, setpoint(TAG, Kind::Number(90.0))).await?;

    for client in &others {
        wait::until("a relayed step", wait::SOON, || async {
            let sample = client.reading(TAG).await?.sample.context("a sample")?;
            let value = sample.value.and_then(number);
            ensure!(value.is_some_and(|value| value > 15.0), "{value:?}");
            Ok(())
        })
        .await?;
    }

    // The value lies between the ramp's start and its target.
    cluster.nodes[owner].kill9()?;
    write_directly(&address, 5.0).await?;

    crate::backups::wait_for_transition(&others[0], "system/outage/site", "RAISED").await?;
    let last = steps(&cluster).await?.pop().context("a write")?;
    assert_eq!(last.1, 5.0);
    cluster.finish()
}

#[tokio::test]
async fn ramp_whose_device_changed_in_an_outage_waits_for_an_operator() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(1).await?;
    let endpoints = cluster.endpoints();
    // The ramp would take 50 minutes.
    let request = v1::SetSetpointRequest {
        ramp_per_s: Some(0.01),
        ..setpoint(TAG, Kind::Number(30.0))
    };
    let id = cluster.set(0, request).await?.id;
    wait_for_ramp(&cluster.nodes[0].client, |ramp| ramp.start.is_some()).await?;
    wait_for_state(&cluster.clients(), &id, CommandState::Dispatched).await?;
    let address = address(&cluster.nodes[0].client).await?;
    cluster.nodes[0].stop().await?;
    write_directly(&address, 40.0).await?;
    let before = steps(&cluster).await?;
    cluster.nodes[0].start().await?;

    crate::backups::wait_for_transition(&cluster.nodes[0].client, "system/outage/site", "RAISED")
        .await?;
    let listed = cli::run(&endpoints, &["outage", "--json"])
        .await?
        .with_code(0)?
        .json()?;
    let item = &listed["work"][0];
    let name = format!("ramp/{TAG}");
    assert_eq!(
        (
            &item["name"],
            &item["state"],
            &item["differences"][0]["tag"]
        ),
        (&json!(name), &json!("paused"), &json!(TAG))
    );
    assert_eq!(steps(&cluster).await?, before);

    cli::run(&endpoints, &["outage", "resume", &name])
        .await?
        .with_code(0)?;
    let first = wait::until("the next step", wait::SOON, || async {
        Ok(steps(&cluster)
            .await?
            .get(before.len())
            .context("a step")?
            .1)
    })
    .await?;
    assert!(
        (39.0..40.0).contains(&first),
        "the ramp must continue from the reading: {first}"
    );
    cluster.finish()
}

/// Holds a slow ramp near 0, and then sets the device to 40.
async fn start_with_changed_device() -> anyhow::Result<Cluster> {
    let cluster = Cluster::start(1).await?;
    let endpoints = cluster.endpoints();
    let client = &cluster.nodes[0].client;
    let request = v1::SetSetpointRequest {
        ramp_per_s: Some(0.01),
        ..setpoint(TAG, Kind::Number(30.0))
    };
    let id = cluster.set(0, request).await?.id;
    wait_for_state(&cluster.clients(), &id, CommandState::Dispatched).await?;
    cli::run(&endpoints, &["ramp", "hold", TAG])
        .await?
        .with_code(0)?;
    wait_for_ramp(client, |ramp| ramp.at.is_some()).await?;
    write_directly(&address(client).await?, 40.0).await?;
    Ok(cluster)
}

#[tokio::test]
async fn held_ramp_resumes_from_the_reading() -> anyhow::Result<()> {
    let cluster = start_with_changed_device().await?;
    let before = steps(&cluster).await?.len();
    cli::run(&cluster.endpoints(), &["ramp", "resume", TAG])
        .await?
        .with_code(0)?;
    let first = wait::until("the next step", wait::SOON, || async {
        Ok(steps(&cluster).await?.get(before).context("a step")?.1)
    })
    .await?;
    assert!((39.0..=40.0).contains(&first), "{first}");
    cluster.finish()
}

#[tokio::test]
async fn ramp_takes_no_step_after_a_quick_restart_of_its_device() -> anyhow::Result<()> {
    let cluster = start_with_changed_device().await?;
    let endpoints = cluster.endpoints();
    let client = &cluster.nodes[0].client;
    let before = steps(&cluster).await?;
    cluster.plant.fault("bank-cryo", "hang_up:20").await?;
    cluster.nodes[0]
        .wait_for_log("closed the connection")
        .await?;
    cluster.plant.clear_fault("bank-cryo").await?;

    cli::run(&endpoints, &["ramp", "resume", TAG])
        .await?
        .with_code(0)?;
    crate::backups::wait_for_transition(client, "system/outage/site", "RAISED").await?;
    assert_eq!(steps(&cluster).await?, before);
    cluster.finish()
}

/// The reassertion is ramped too: its mean slope over any interval stays within the configured
/// rate.
#[tokio::test]
async fn value_changed_at_the_device_is_reasserted_at_the_ramp_rate() -> anyhow::Result<()> {
    let mut cluster = start_cluster(v1::Takeover::Reassert).await?;
    let owner = cluster.owner("cryo").await?;
    let others = cluster.clients_except(owner);
    let id = set_anywhere(&others, 0, setpoint(TAG, Kind::Number(10.0)))
        .await?
        .id;
    wait_for_state(&others, &id, CommandState::Verified).await?;
    let steps_before = steps(&cluster).await?.len();
    let address = address(&others[0]).await?;
    cluster.nodes[owner].kill9()?;
    write_directly(&address, 2.0).await?;
    wait::until("the setpoint to be back", wait::SOON, || async {
        let last = steps(&cluster).await?.pop().context("a step")?.1;
        ensure!(last == 10.0, "{last}");
        Ok(())
    })
    .await?;
    let steps = steps(&cluster).await?;
    check_ramp_rate(2.0, &steps[steps_before + 1..])?;
    assert!(
        steps.len() >= steps_before + 1 + 8,
        "8 mV at 5 mV/s and ten steps a second: {steps:?}"
    );
    cluster.finish()
}

/// Starts one node. A 1 in the tag `s00` trips an interlock, which sets the tag to 0.
async fn start_with_interlock(takeover: v1::Takeover) -> anyhow::Result<(Cluster, String)> {
    let cluster = Cluster::start(1).await?;
    reconfigure(&cluster.nodes[0].client, |site| {
        let gain = tag(site, "bank-cryo", "gain")?;
        gain.ramp_per_s = Some(RATE);
        gain.safe = Some(v1::Value {
            kind: Some(Kind::Integer(0)),
        });
        gain.set_takeover(takeover);

        let door = v1::Interlock {
            stage: "interlock".into(),
            require: format!("not good({DOOR}) or {DOOR} != 1"),
            tags: vec![TAG.into()],
            max_age_ms: 5_000,
            priority: "high".into(),
            ..Default::default()
        };
        site.interlocks.insert("door".into(), door);
        Ok(())
    })
    .await?;
    cluster.wait_settled().await?;

    let client = &cluster.nodes[0].client;
    wait::until("the interlock's first verdict", wait::SOON, || async {
        let listed = InterlockServiceClient::new(client.channel())
            .list_interlocks(v1::ListInterlocksRequest::default())
            .await?;
        let door = listed
            .get_ref()
            .interlocks
            .first()
            .context("an interlock")?;
        ensure!(door.state == "healthy", "{door:?}");
        Ok(())
    })
    .await?;

    let address = address(client).await?;
    Ok((cluster, address))
}

#[tokio::test]
async fn contradicted_reassertion_holds_its_tag_with_an_alarm() -> anyhow::Result<()> {
    let (mut cluster, address) = start_with_interlock(v1::Takeover::Reassert).await?;
    let id = cluster.set(0, setpoint(TAG, Kind::Number(1.0))).await?.id;
    wait_for_state(&cluster.clients(), &id, CommandState::Verified).await?;
    cluster.nodes[0].stop().await?;
    write_directly(&address, 90.0).await?;
    cluster.nodes[0].start().await?;

    wait_for_last_step(&cluster, |value| value < 88.0).await?;
    cluster.plant.fault("bank-cryo", "stuck").await?;

    let client = &cluster.nodes[0].client;
    crate::backups::wait_for_transition(client, "system/outage/holds", "RAISED").await?;
    cluster.finish()
}

#[tokio::test]
async fn trip_writes_an_output_whose_ramp_was_stopped_at_a_safe_reading() -> anyhow::Result<()> {
    let (cluster, address) = start_with_interlock(v1::Takeover::Adopt).await?;
    cluster.plant.fault("bank-cryo", "stuck").await?;
    let id = cluster.set(0, setpoint(TAG, Kind::Number(30.0))).await?.id;
    wait_for_state(&cluster.clients(), &id, CommandState::Dispatched).await?;
    let client = &cluster.nodes[0].client;
    crate::backups::wait_for_transition(client, "system/outage/site", "RAISED").await?;
    cli::run(&cluster.endpoints(), &["ramp", "stop", TAG])
        .await?
        .with_code(0)?;
    write_directly(&address, 0.0).await?;
    cluster.plant.clear_fault("bank-cryo").await?;
    let before = steps(&cluster).await?.len();

    cluster.set(0, setpoint(DOOR, Kind::Unsigned(1))).await?;
    wait::until("the safe value", wait::SOON, || async {
        let written = steps(&cluster).await?.get(before).context("a write")?.1;
        ensure!(written == 0.0, "{written}");
        Ok(())
    })
    .await?;
    cluster.finish()
}

/// Restarts one node whose tag has `takeover = "safe"` and the safe value 0. The device has the
/// value `found` by then.
async fn take_over_with_safe_policy(
    ramp_per_s: Option<f64>,
    found: f32,
) -> anyhow::Result<(Cluster, String)> {
    let mut cluster = Cluster::start(1).await?;
    reconfigure(&cluster.nodes[0].client, |site| {
        let gain = tag(site, "bank-cryo", "gain")?;
        gain.ramp_per_s = ramp_per_s;
        gain.safe = Some(v1::Value {
            kind: Some(Kind::Integer(0)),
        });
        gain.set_takeover(v1::Takeover::Safe);
        Ok(())
    })
    .await?;
    cluster.wait_settled().await?;
    let id = cluster.set(0, setpoint(TAG, Kind::Number(0.001))).await?.id;
    wait_for_state(&cluster.clients(), &id, CommandState::Verified).await?;
    let address = address(&cluster.nodes[0].client).await?;
    cluster.nodes[0].stop().await?;
    write_directly(&address, found).await?;
    cluster.nodes[0].start().await?;
    Ok((cluster, address))
}

/// Waits until the last write to the device meets a condition.
async fn wait_for_last_step(
    cluster: &Cluster,
    condition: impl Fn(f64) -> bool,
) -> anyhow::Result<f64> {
    wait::until("the expected write", wait::SOON, || async {
        let last = steps(cluster).await?.pop().context("a step")?.1;
        ensure!(condition(last), "{last}");
        Ok(last)
    })
    .await
}

#[tokio::test]
async fn takeover_writes_the_safe_value_of_an_unreadable_tag() -> anyhow::Result<()> {
    let (cluster, _) = take_over_with_safe_policy(None, f32::NAN).await?;
    wait_for_last_step(&cluster, |value| value == 0.0).await?;
    cluster.finish()
}

#[tokio::test]
async fn takeover_writes_the_safe_value_if_an_inherited_command_for_it_is_too_late()
-> anyhow::Result<()> {
    let (mut cluster, address) = take_over_with_safe_policy(None, 30.5).await?;
    wait_for_last_step(&cluster, |value| value == 0.0).await?;
    cluster.nodes[0].stop().await?;
    write_directly(&address, 30.5).await?;
    cluster.plant.fault("bank-cryo", "no_answer").await?;
    cluster.nodes[0].start().await?;

    let command = cluster.set(0, setpoint(TAG, Kind::Number(0.0))).await?;
    cluster.nodes[0].stop().await?;
    wait::until("the command's deadline", 2 * wait::SOON, || async {
        let now_ms = i64::try_from(std::time::UNIX_EPOCH.elapsed()?.as_millis())?;
        ensure!(now_ms > command.deadline_unix_ms);
        Ok(())
    })
    .await?;

    cluster.plant.clear_fault("bank-cryo").await?;
    cluster.nodes[0].start().await?;
    wait_for_last_step(&cluster, |value| value == 0.0).await?;
    cluster.finish()
}

#[tokio::test]
async fn takeover_raises_an_alarm_until_the_readback_confirms_the_safe_value() -> anyhow::Result<()>
{
    let (mut cluster, address) = take_over_with_safe_policy(None, 30.5).await?;
    wait_for_last_step(&cluster, |value| value == 0.0).await?;
    cluster.nodes[0].stop().await?;
    write_directly(&address, 30.5).await?;
    cluster.plant.fault("bank-cryo", "stuck").await?;
    cluster.nodes[0].start().await?;
    let client = &cluster.nodes[0].client;
    crate::backups::wait_for_transition(client, NOT_SAFE, "RAISED").await?;
    cluster.plant.clear_fault("bank-cryo").await?;
    wait::until("the alarm to clear", wait::SOON, || async {
        ensure!(!alarms::alarm(client, NOT_SAFE).await?.active);
        Ok(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn takeover_ramp_to_the_safe_value_survives_refusals_with_an_alarm() -> anyhow::Result<()> {
    let (cluster, _) = take_over_with_safe_policy(Some(0.01), 30.5).await?;
    let client = &cluster.nodes[0].client;
    let first = wait_for_last_step(&cluster, |value| value < 30.5).await?;
    assert!(first > 30.1, "the steps must keep their fractions: {first}");
    cluster.plant.fault("bank-cryo", "exception:4").await?;
    crate::backups::wait_for_transition(client, NOT_SAFE, "RAISED").await?;
    let before = wait_for_last_step(&cluster, |_| true).await?;
    cluster.plant.clear_fault("bank-cryo").await?;
    wait_for_last_step(&cluster, |value| value < before).await?;

    // An operator's setpoint replaces the policy.
    cluster.set(0, setpoint(TAG, Kind::Number(30.0))).await?;
    wait::until("the alarm to clear", wait::SOON, || async {
        ensure!(!alarms::alarm(client, NOT_SAFE).await?.active);
        Ok(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn takeover_ramp_takes_no_step_while_its_restarted_device_is_unreadable() -> anyhow::Result<()>
{
    let (cluster, address) = take_over_with_safe_policy(Some(0.01), 30.5).await?;
    wait_for_last_step(&cluster, |value| value < 30.5).await?;
    cluster.plant.fault("bank-cryo", "hang_up:50").await?;
    // A step that is already on its way can replace the value, which is then written again.
    wait::until(
        "an alarm while the value is not a number",
        wait::SOON,
        || async {
            if !wait_for_last_step(&cluster, |_| true).await?.is_nan() {
                write_directly(&address, f32::NAN).await?;
            }
            ensure!(
                alarms::alarm(&cluster.nodes[0].client, NOT_SAFE)
                    .await?
                    .active
            );
            ensure!(wait_for_last_step(&cluster, |_| true).await?.is_nan());
            Ok(())
        },
    )
    .await?;
    cluster.plant.clear_fault("bank-cryo").await?;

    let count = steps(&cluster).await?.len();
    write_directly(&address, 0.005).await?;
    wait_for_last_step(&cluster, |value| value == 0.0).await?;
    let after = &steps(&cluster).await?[count..];
    assert!(
        after.len() > 2 && after.iter().all(|(_, value)| *value < 0.0051),
        "the ramp must start from the reading: {after:?}"
    );
    cluster.finish()
}

#[tokio::test]
async fn paused_ramp_stays_paused_after_takeover_until_resumed() -> anyhow::Result<()> {
    let mut cluster = start_cluster(v1::Takeover::Reassert).await?;
    let owner = cluster.owner("cryo").await?;
    let others = cluster.clients_except(owner);
    let endpoints = cluster.endpoints();
    let id = set_anywhere(&others, 0, setpoint(TAG, Kind::Number(30.0)))
        .await?
        .id;
    wait_for_step_above(&cluster, 5.0).await?;
    let held = cli::run(
        &endpoints,
        &[
            "ramp", "hold", TAG, "--reason", "look", "--as", "bob", "--json",
        ],
    )
    .await?
    .with_code(0)?
    .json()?;
    assert_eq!(
        (
            &held["command"],
            &held["ramp"]["state"],
            &held["ramp"]["by"]
        ),
        (&json!(id), &json!("held"), &json!("bob"))
    );
    let paused_at = wait_for_ramp(&others[0], |ramp| ramp.at.is_some())
        .await?
        .at
        .and_then(number)
        .context("the paused ramp has no position")?;
    let before = steps(&cluster).await?;
    assert!(
        before.last().is_some_and(|step| is_near(step.1, paused_at)),
        "the ramp must pause at its last step, {paused_at}: {before:?}"
    );

    cluster.nodes[owner].kill9()?;
    // The ramp started at 0. The successor restarts it from the device's reading.
    let inherited = wait_for_ramp(&others[0], |ramp| {
        ramp.start
            .clone()
            .and_then(number)
            .is_some_and(|from| is_near(from, paused_at))
    })
    .await?;
    assert_eq!(inherited.state(), v1::RampState::Held, "{inherited:?}");
    assert_eq!(
        steps(&cluster).await?,
        before,
        "the successor must not step a paused ramp"
    );

    let resumed = cli::run(&endpoints, &["ramp", "resume", TAG, "--json"])
        .await?
        .with_code(0)?
        .json()?;
    assert_eq!(resumed["ramp"]["state"], json!("ramping"));
    let running = wait_for_ramp(&others[0], |ramp| ramp.time_to_target_s.is_some()).await?;
    assert!(
        running
            .time_to_target_s
            .is_some_and(|left| left <= ((30.0 - paused_at) / RATE).ceil()),
        "{running:?} from {paused_at}"
    );
    wait_for_state(&others, &id, CommandState::Verified).await?;
    let all = steps(&cluster).await?;
    check_ramp_rate(0.0, &all)?;
    assert_eq!(all.last().map(|step| step.1), Some(30.0));
    let too_late = cli::run(&endpoints, &["ramp", "stop", TAG])
        .await?
        .with_code(1)?;
    assert!(too_late.err.starts_with("LAB3026"), "{}", too_late.err);
    cluster.finish()
}

#[tokio::test]
async fn ramp_stalled_by_takeover_raises_an_alarm_and_has_no_countdown() -> anyhow::Result<()> {
    const ALARM: &str = "system/ramp-stalled/bank-cryo";
    let mut cluster = start_cluster(v1::Takeover::Hold).await?;
    let owner = cluster.owner("cryo").await?;
    let others = cluster.clients_except(owner);
    let endpoints = cluster.endpoints();
    let id = set_anywhere(&others, 0, setpoint(TAG, Kind::Number(30.0)))
        .await?
        .id;
    wait_for_step_above(&cluster, 2.0).await?;
    wait_for_ramp(&others[0], |ramp| ramp.time_to_target_s.is_some()).await?;
    cluster.nodes[owner].kill9()?;
    crate::backups::wait_for_transition(&others[0], ALARM, "RAISED").await?;
    assert_eq!(
        others[0]
            .reading(TAG)
            .await?
            .ramp
            .context("a ramp")?
            .time_to_target_s,
        None
    );

    cli::run(&endpoints, &["cluster", "confirm", TAG])
        .await?
        .with_code(0)?;
    wait_for_state(&others, &id, CommandState::Verified).await?;
    assert!(!alarms::alarm(&others[0], ALARM).await?.active);
    check_ramp_rate(0.0, &steps(&cluster).await?)?;
    cluster.finish()
}

#[tokio::test]
async fn stopped_ramp_keeps_its_position_as_setpoint_after_takeover() -> anyhow::Result<()> {
    let mut cluster = start_cluster(v1::Takeover::Reassert).await?;
    let owner = cluster.owner("cryo").await?;
    let others = cluster.clients_except(owner);
    let endpoints = cluster.endpoints();
    let id = set_anywhere(&others, 0, setpoint(TAG, Kind::Number(30.0)))
        .await?
        .id;
    wait_for_step_above(&cluster, 5.0).await?;
    let stopped = cli::run(
        &endpoints,
        &[
            "ramp", "stop", TAG, "--reason", "smoke", "--as", "bob", "--json",
        ],
    )
    .await?
    .with_code(0)?
    .json()?;
    assert_eq!(stopped["ramp"]["state"], json!("stopped"), "{stopped:#}");
    let last = steps(&cluster).await?.pop().context("a step")?.1;
    assert!(
        stopped["ramp"]["at"]
            .as_f64()
            .is_some_and(|at| is_near(at, last)),
        "{last}: {stopped:#}"
    );
    let command = wait_for_state(&others, &id, CommandState::Cancelled).await?;
    assert!(
        command.error.is_some_and(
            |error| error.code == "LAB3016" && error.message.contains("stopped by bob")
        )
    );

    cluster.nodes[owner].kill9()?;
    wait::until(
        "a successor that has read the device",
        wait::SOON,
        || async {
            let reading = others[0].reading(TAG).await?;
            let good = labkeeper_tests::harness::client::quality(&reading) == v1::Quality::Good;
            ensure!(
                good && reading.owner != cluster.nodes[owner].name,
                "{reading:?}"
            );
            let set = reading.setpoint.context("a setpoint")?;
            let is_at_last_step = set
                .value
                .clone()
                .and_then(number)
                .is_some_and(|value| is_near(value, last));
            ensure!(
                is_at_last_step && (set.revision, set.actor.as_str()) == (2, "bob"),
                "{set:?}"
            );
            Ok(())
        },
    )
    .await?;
    // A new command for the same device is executed after any write that the takeover caused.
    set_anywhere(&others, 0, setpoint(TAG, Kind::Number(last + 1.0))).await?;
    wait_for_step_above(&cluster, last + 0.9).await?;
    let all: Vec<f64> = steps(&cluster)
        .await?
        .into_iter()
        .map(|step| step.1)
        .collect();
    assert!(
        all.iter().all(|value| *value <= last + 1.001),
        "the stopped ramp continued: {all:?}"
    );
    cluster.finish()
}

/// Waits until the ramp status that a node reports satisfies `predicate`.
async fn wait_for_ramp(
    client: &Client,
    predicate: impl Fn(&v1::Ramp) -> bool,
) -> anyhow::Result<v1::Ramp> {
    wait::until("the expected ramp status", wait::SOON, || async {
        let ramp = client.reading(TAG).await?.ramp.context("a ramp")?;
        ensure!(predicate(&ramp), "{ramp:?}");
        Ok(ramp)
    })
    .await
}

/// Compares within the precision of the device's `f32` registers (24 bits).
fn is_near(a: f64, b: f64) -> bool {
    (a - b).abs() < 1e-5
}

fn number(value: v1::Value) -> Option<f64> {
    if let Some(Kind::Number(number)) = value.kind {
        Some(number)
    } else {
        None
    }
}

/// Checks that no single step, and no interval between steps, exceeds the configured rate.
fn check_ramp_rate(from: f64, steps: &[(i64, f64)]) -> anyhow::Result<()> {
    let mut previous = from;
    for (n, (time, value)) in steps.iter().enumerate() {
        ensure!(
            (value - previous).abs() <= STEP_MAX,
            "step {n} from {previous} to {value} in {steps:?}"
        );
        previous = *value;
        for (later, later_value) in &steps[n..] {
            let max_change = RATE * ((later - time) as f64 / 1e9) + STEP_MAX;
            ensure!(
                (later_value - value).abs() <= max_change,
                "from {value} to {later_value} within {} ns",
                later - time
            );
        }
    }
    Ok(())
}

/// Returns the time and value of each write that reached the device.
async fn steps(cluster: &Cluster) -> anyhow::Result<Vec<(i64, f64)>> {
    let writes = cluster
        .plant
        .writes_to("bank-cryo", "holding", REGISTER)
        .await?;
    Ok(writes
        .iter()
        .map(|write| (write.time_unix_ns, decode_f32(write)))
        .collect())
}

fn decode_f32(write: &Write) -> f64 {
    f64::from(f32::from_bits(
        u32::from(write.values[0]) << 16 | u32::from(write.values[1]),
    ))
}

/// Waits until the last step exceeds `value`, and returns that step's value.
async fn wait_for_step_above(cluster: &Cluster, value: f64) -> anyhow::Result<f64> {
    wait::until(&format!("a step beyond {value}"), wait::SOON, || async {
        let last = steps(cluster).await?.pop().context("a step")?.1;
        ensure!(last > value, "{last}");
        Ok(last)
    })
    .await
}

/// Waits until the first client reports the command in `state`.
async fn wait_for_state(
    clients: &[Client],
    id: &str,
    state: CommandState,
) -> anyhow::Result<v1::Command> {
    wait::until(
        &format!("the command to be {state:?}"),
        2 * wait::SOON,
        || async {
            let command = clients[0].command(id).await?;
            ensure!(
                command.state() == state,
                "{:?}: {:?}",
                command.state(),
                command.steps
            );
            Ok(command)
        },
    )
    .await
}

async fn address(client: &Client) -> anyhow::Result<String> {
    let site = client
        .site()
        .get_site(v1::GetSiteRequest::default())
        .await?
        .into_inner()
        .site
        .context("a site")?;
    Ok(site
        .devices
        .get("bank-cryo")
        .context("the device")?
        .address
        .clone())
}

/// Writes an `f32` to the device directly over Modbus, bypassing Labkeeper.
async fn write_directly(address: &str, value: f32) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    let mut frame = vec![0, 1, 0, 0, 0, 11, 1, 16];
    frame.extend(REGISTER.to_be_bytes());
    frame.extend([0, 2, 4]);
    frame.extend(value.to_be_bytes());
    stream.write_all(&frame).await?;
    let mut response = [0; 12];
    stream.read_exact(&mut response).await?;
    ensure!(response[7] == 16, "{response:?}");
    Ok(())
}
