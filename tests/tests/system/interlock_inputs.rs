//! Tests how a new owner judges the first readings of an interlock's inputs.

use anyhow::ensure;
use labkeeper_tests::harness::plant::Plant;
use labkeeper_tests::harness::{alarms, wait};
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
