//! Tests the alarms that follow from a broken or briefly violating input of an interlock.

use anyhow::ensure;
use labkeeper_tests::harness::plant::Plant;
use labkeeper_tests::harness::{alarms, cli, wait};
use labkeeper_tests::{Lab, Setup};

const HEATER: &str =
    r#"heater = { register = "holding:0", type = "u16", access = "rw", safe = 0 }"#;
const PRESSURE: &str = r#"p = { register = "holding:0", type = "f32", access = "rw" }"#;
/// The grace of each interlock is much longer than the test waits.
const INTERLOCKS: &str = r#"
[devices.calc]
segment = "a"
driver = "computed"
tags.twice = { expr = "2 * a/near/p" }

[interlocks]
near = { stage = "protect", require = "a/near/p < 5", tags = ["a/oven/heater"], max_age = "5m" }
far = { stage = "protect", require = "b/far/p < 5", tags = ["a/oven/heater"], max_age = "5m" }
computed = { stage = "protect", require = "a/calc/twice < 5", tags = ["a/oven/heater"], max_age = "5m" }
redundant = { stage = "protect", require = "a/near/p < 5 or a/silent/p < 5", tags = ["a/oven/heater"], max_age = "5m" }
"#;

#[tokio::test]
async fn broken_first_reading_trips_unless_another_input_is_still_unread() -> anyhow::Result<()> {
    let lab = Lab::empty()
        .segment("a", "lab-a")
        .segment("b", "lab-a")
        .device("a", "near", "bank", PRESSURE)?
        .device("b", "far", "bank", PRESSURE)?;
    let gauges = lab.devices();
    let lab = lab
        .device("a", "silent", "bank", PRESSURE)?
        .device("a", "oven", "bank", HEATER)?
        .text(INTERLOCKS);
    let mut cluster = Setup::new(1, lab).with_long_lease().start().await?;

    cluster.nodes[0].stop().await?;
    let not_a_number = [0x7fc0, 0];
    for gauge in gauges {
        Plant::write_directly(gauge, 0, &not_a_number).await?;
    }
    cluster.plant.fault("silent", "no_answer").await?;
    cluster.nodes[0].start().await?;

    let client = &cluster.nodes[0].client;
    let raised = wait::until("three trips", 2 * wait::SOON, || async {
        let raised = alarms::raised_paths(client).await?;
        for name in ["near", "far", "computed"] {
            ensure!(
                raised.contains(&format!("interlock/{name}/tripped")),
                "{raised:?}"
            );
        }
        Ok(raised)
    })
    .await?;
    assert!(
        !raised.iter().any(|path| path.contains("redundant")),
        "{raised:?}"
    );
    cluster.finish()
}

const MAGNET: &str = r#"
quench = { register = "holding:0", type = "u16", access = "rw" }
current = { register = "holding:1", type = "u16", access = "rw", safe = 0, safe_ramp = 10 }
"#;
const QUENCH: &str = r#"
[interlocks.quench]
stage = "interlock"
require = "a/magnet/quench == 0"
tags = ["a/magnet/current"]
"#;

#[tokio::test]
async fn ramp_that_outlasts_its_trip_loses_the_setpoint_only_at_its_end() -> anyhow::Result<()> {
    let lab = Lab::empty()
        .segment("a", "lab-a")
        .device("a", "magnet", "bank", MAGNET)?
        .text(QUENCH);
    let cluster = Setup::new(1, lab).with_long_lease().start().await?;
    let endpoints = cluster.endpoints();

    for (tag, value) in [
        ("a/magnet/current", "90"),
        ("a/magnet/quench", "1"),
        ("a/magnet/quench", "0"),
    ] {
        wait::until("a verified setpoint", wait::SOON, || async {
            cli::run(&endpoints, &["set", tag, value, "--wait", "verified"])
                .await?
                .with_code(0)?;
            Ok(())
        })
        .await?;
    }

    wait::until("the lost setpoint", 4 * wait::SOON, || async {
        let raised = alarms::raised_paths(&cluster.nodes[0].client).await?;
        ensure!(
            raised
                .iter()
                .any(|path| path == "system/setpoint-lost/magnet"),
            "{raised:?}"
        );
        Ok(())
    })
    .await?;
    let current = cluster
        .plant
        .read_registers("magnet", "holding", 1, 1)
        .await?;
    assert_eq!(current, [0]);
    cluster.finish()
}
