//! Tests that a site without authentication raises an alarm as soon as other hosts can reach it.

use labkeeper_tests::Cluster;
use labkeeper_tests::harness::alarms::raised_paths;
use labkeeper_tests::harness::wait;

const ALARM: &str = "system/open/site";

#[tokio::test]
async fn listening_beyond_loopback_without_authentication_raises_an_alarm() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(1).await?;
    let node = &mut cluster.nodes[0];
    assert!(
        !raised_paths(&node.client)
            .await?
            .iter()
            .any(|alarm| alarm == ALARM)
    );
    node.stop().await?;
    let mut config: toml::Table = std::fs::read_to_string(node.config())?.parse()?;
    let address = config["listen"]["http"]
        .as_str()
        .unwrap_or_default()
        .to_owned();
    config["listen"]["http"] = address.replace("127.0.0.1", "0.0.0.0").into();
    std::fs::write(
        node.config(),
        format!("{config}\n[advertise]\nhttp = \"http://{address}\"\n"),
    )?;
    node.start().await?;
    wait::until(ALARM, wait::SOON, || async {
        let raised = raised_paths(&node.client).await?;
        anyhow::ensure!(raised.iter().any(|alarm| alarm == ALARM), "{raised:?}");
        Ok(())
    })
    .await?;
    cluster.finish()
}
