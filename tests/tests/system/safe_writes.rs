//! Tests that a tripped interlock writes the safe value whatever an output reads. The device's own
//! log of writes decides.

use anyhow::ensure;
use labkeeper_tests::harness::plant::Plant;
use labkeeper_tests::harness::setup::Setup;
use labkeeper_tests::harness::{alarms, wait};
use labkeeper_tests::{Cluster, Lab};

/// The outputs, in the order of their registers.
const OUTPUTS: [&str; 5] = ["healthy", "bad", "uncertain", "write_only", "local"];
const DOOR: u16 = 6;
const TAGS: &str = r#"
healthy = { register = "holding:0", type = "u16", access = "rw", safe = 0 }
bad = { register = "holding:1", type = "u16", access = "rw", safe = 0, invalid = [50] }
uncertain = { register = "holding:2", type = "u16", access = "rw", safe = 0, valid = { min = 0, max = 40 } }
write_only = { register = "holding:3", type = "u16", access = "w", safe = 0 }
local = { register = "holding:4", type = "u16", access = "rw", safe = 0, verify = { readback = "power", tolerance = 0.5 } }
power = { register = "holding:5", type = "u16", access = "rw" }
door = { register = "holding:6", type = "u16", access = "rw" }
"#;

/// Starts one node with all outputs on.
async fn start(max_age: &str) -> anyhow::Result<Cluster> {
    let tags: Vec<String> = OUTPUTS
        .iter()
        .map(|output| format!("a/oven/{output}"))
        .collect();
    let interlock = format!(
        "[interlocks.door]\nstage = 'protect'\nrequire = 'a/oven/door == 0'\nmax_age = '{max_age}'\ntags = {tags:?}\n"
    );
    let lab = Lab::empty()
        .segment("a", "lab-a")
        .device("a", "oven", "bank", TAGS)?
        .text(&interlock);
    // The cluster never counts as settled, because the write-only tag has no quality.
    let mut cluster = Setup::new(1, lab).with_long_lease().uninitialised().await?;
    cluster.initialize().await?;
    cluster.apply().await?;
    switch_on(&cluster).await?;
    Ok(cluster)
}

/// Switches the outputs on at the device. `local` stays at 0, and only its readback shows that it
/// is on.
async fn switch_on(cluster: &Cluster) -> anyhow::Result<()> {
    Plant::write_directly(cluster.lab().devices()[0], 0, &[50, 50, 50, 50, 0, 50]).await
}

/// Waits until each output has received its safe value, not counting the device's first `skipped`
/// writes.
async fn wait_for_safe_writes(cluster: &Cluster, skipped: usize) -> anyhow::Result<()> {
    wait::until(
        "every output to receive its safe value",
        2 * wait::SOON,
        || async {
            let writes = cluster.plant.writes().await?;
            let is_written = |register| {
                writes
                    .iter()
                    .skip(skipped)
                    .any(|write| write.address == register && write.values == [0])
            };
            let missing: Vec<_> = (0..)
                .zip(OUTPUTS)
                .filter(|(register, _)| !is_written(*register))
                .collect();
            ensure!(missing.is_empty(), "not written: {missing:?}");
            let registers = cluster
                .plant
                .read_registers("oven", "holding", 0, 5)
                .await?;
            ensure!(registers == [0; OUTPUTS.len()], "{registers:?}");
            Ok(())
        },
    )
    .await
}

#[tokio::test]
async fn trip_writes_every_output_that_is_not_known_to_be_safe() -> anyhow::Result<()> {
    let mut cluster = start("1m").await?;
    Plant::write_directly(cluster.lab().devices()[0], DOOR, &[1]).await?;
    wait_for_safe_writes(&cluster, 0).await?;

    // A new ownership begins during the trip, and never has a good reading of some outputs before
    // it writes.
    cluster.nodes[0].stop().await?;
    switch_on(&cluster).await?;
    let earlier_writes = cluster.plant.writes().await?.len();
    cluster.nodes[0].start().await?;
    wait_for_safe_writes(&cluster, earlier_writes).await?;
    cluster.finish()
}

#[tokio::test]
async fn outputs_are_written_when_their_device_returns() -> anyhow::Result<()> {
    let cluster = start("2s").await?;
    cluster.plant.fault("oven", "disconnect").await?;
    wait::until(
        "the missing input to trip the interlock",
        wait::SOON,
        || async {
            ensure!(
                alarms::alarm(&cluster.nodes[0].client, "interlock/door/tripped")
                    .await?
                    .active
            );
            Ok(())
        },
    )
    .await?;
    cluster.plant.clear_fault("oven").await?;
    wait_for_safe_writes(&cluster, 0).await?;
    cluster.finish()
}
