//! A tag that takes two people, from their two command lines; and the audit, which proves who they were.

use anyhow::{Context as _, ensure};
use labkeeper_tests::closed::{ADMIN, PASSWORD};
use labkeeper_tests::declare::{redeclare, tag};
use labkeeper_tests::procedure::{arguments, script};
use labkeeper_tests::{Cluster, wait};

const TAG: &str = "cryo/bank-cryo/gain";

async fn take_two(cluster: &Cluster, select_ms: u64) -> anyhow::Result<()> {
    redeclare(&cluster.nodes[0].client, |site| {
        let gain = tag(site, "bank-cryo", "gain")?;
        (gain.select_ms, gain.two_person) = (Some(select_ms), true);
        Ok(())
    })
    .await
}

#[tokio::test]
async fn one_waits_until_another_has_countersigned_and_the_audit_names_both() -> anyhow::Result<()> {
    let cluster = Cluster::closed(1).await?;
    let at = cluster.endpoints();
    cluster.person("bob", &["operator@segment/cryo"]).await?;
    let bob = cluster.logged_in("bob").await?;
    let set = ["set", TAG, "3", "--select", "--yes", "--wait", "verified"];

    take_two(&cluster, 2_000).await?;
    cluster.local(0, &set).await?.refused("a token of your own")?;
    cluster.admin(&set).await?.refused("ended before anybody countersigned it")?;
    bob.run(&at, &["countersign", TAG, "3"]).await?.refused("nobody has")?;

    take_two(&cluster, 60_000).await?;
    let second = async {
        let other_value = || async { bob.run(&at, &["countersign", TAG, "30"]).await?.refused("selected for 3, not for 30") };
        wait::until("the selection", wait::SOON, other_value).await?;
        cluster.admin(&["countersign", TAG, "3"]).await?.refused("LAB8022")?;
        bob.run(&at, &["countersign", TAG, "3", "--json"]).await?.with_code(0)?.text("selected_by")
    };
    let (first, selected_by) = tokio::try_join!(cluster.admin(&set), second)?;
    assert_eq!(selected_by, "ann");
    assert!(first.with_code(0)?.err.contains("countersigned by bob"));

    let audit = cluster.admin(&["audit", "ls", "--json"]).await?.with_code(0)?.json()?;
    for (by, action, proof) in [("bob", "select", "password"), ("ann", "setpoint", "token ")] {
        let mut entries = audit.as_array().into_iter().flatten();
        let entry = entries.find(|entry| entry["by"] == by && entry["action"] == action && entry["refused"].is_null()).context(action)?;
        ensure!(entry["proof"].as_str().is_some_and(|told| told.starts_with(proof)) && entry["from"].is_string(), "{entry}");
    }
    let file = cluster.dir().join("audit.csv").display().to_string();
    std::fs::write(&file, cluster.admin(&["audit", "export", "--format", "csv"]).await?.with_code(0)?.out)?;
    cluster.admin(&["audit", "verify", &file]).await?.with_code(0)?;
    assert_eq!(cluster.admin(&["audit", "verify", "--json"]).await?.with_code(0)?.json()?[0]["asked"], true);
    for of_the_whole in ["export", "verify"] {
        bob.run(&at, &["audit", of_the_whole]).await?.refused("LAB8004")?;
    }
    cluster.finish()
}

#[tokio::test]
async fn two_people_type_what_the_manual_shows() -> anyhow::Result<()> {
    let cluster = Cluster::closed(1).await?;
    cluster.person("bob", &["operator@segment/cryo"]).await?;
    take_two(&cluster, 60_000).await?;
    let (at, ann, bob, script) = (cluster.endpoints(), cluster.desk(ADMIN)?, cluster.desk("bob")?, script("two-people")?);
    let [set, login, countersign] = arguments(&script, &[("cryo/magnet/current", TAG), ("50", "5")])?;
    let answer = |question: &str| if question.ends_with("[y/N] ") { "y" } else { PASSWORD }.to_owned();
    let second = async {
        bob.attended(&at, &login, answer).await?.with_code(0)?;
        wait::until("the selection", wait::SOON, || async { bob.attended(&at, &countersign, answer).await?.with_code(0) }).await
    };
    let (first, _) = tokio::try_join!(ann.attended(&at, &set, answer), second)?;
    assert!(first.with_code(0)?.err.contains("countersigned by bob"));
    assert_eq!(cluster.admin(&["get", TAG, "--json"]).await?.json()?["setpoint"]["value"], 5.0);
    cluster.finish()
}
