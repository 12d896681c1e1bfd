//! Tests the two-person rule with two users' CLIs, and that the audit log identifies both.

use anyhow::{Context as _, ensure};
use labkeeper_tests::Cluster;
use labkeeper_tests::harness::auth::{ADMIN, PASSWORD};
use labkeeper_tests::harness::procedure::{arguments, script};
use labkeeper_tests::harness::site_config::{reconfigure, tag};
use labkeeper_tests::harness::wait;

const TAG: &str = "cryo/bank-cryo/gain";

async fn require_two_users(cluster: &Cluster, select_ms: u64) -> anyhow::Result<()> {
    reconfigure(&cluster.nodes[0].client, |site| {
        let gain = tag(site, "bank-cryo", "gain")?;
        gain.select_ms = Some(select_ms);
        gain.two_person = true;
        Ok(())
    })
    .await
}

#[tokio::test]
async fn command_waits_for_a_countersignature_and_audit_names_both_users() -> anyhow::Result<()> {
    let cluster = Cluster::start_with_auth(1).await?;
    let endpoints = cluster.endpoints();
    cluster.add_user("bob", &["operator@segment/cryo"]).await?;
    let bob = cluster.log_in("bob").await?;
    let set = ["set", TAG, "3", "--select", "--yes", "--wait", "verified"];

    require_two_users(&cluster, 2_000).await?;
    cluster
        .run_on_admin_socket(0, &set)
        .await?
        .expect_error("use a personal token")?;
    cluster
        .run_as_admin(&set)
        .await?
        .expect_error("ended before it was countersigned")?;
    bob.run(&endpoints, &["countersign", TAG, "3"])
        .await?
        .expect_error("is not selected")?;

    require_two_users(&cluster, 60_000).await?;
    let second = async {
        let other_value = || async {
            bob.run(&endpoints, &["countersign", TAG, "30"])
                .await?
                .expect_error("selected for 3, not for 30")
        };
        wait::until("the selection", wait::SOON, other_value).await?;
        cluster
            .run_as_admin(&["countersign", TAG, "3"])
            .await?
            .expect_error("LAB8022")?;
        bob.run(&endpoints, &["countersign", TAG, "3", "--json"])
            .await?
            .with_code(0)?
            .text("selected_by")
    };
    let (first, selected_by) = tokio::try_join!(cluster.run_as_admin(&set), second)?;
    assert_eq!(selected_by, "ann");
    assert!(first.with_code(0)?.err.contains("countersigned by bob"));

    let audit = cluster
        .run_as_admin(&["audit", "ls", "--json"])
        .await?
        .with_code(0)?
        .json()?;
    for (by, action, proof) in [("bob", "select", "password"), ("ann", "setpoint", "token ")] {
        let mut entries = audit.as_array().into_iter().flatten();
        let entry = entries
            .find(|entry| {
                entry["by"] == by && entry["action"] == action && entry["refused"].is_null()
            })
            .context(action)?;
        ensure!(
            entry["proof"]
                .as_str()
                .is_some_and(|text| text.starts_with(proof))
                && entry["from"].is_string(),
            "{entry}"
        );
    }
    let file = cluster.dir().join("audit.csv").display().to_string();
    std::fs::write(
        &file,
        cluster
            .run_as_admin(&["audit", "export", "--format", "csv"])
            .await?
            .with_code(0)?
            .out,
    )?;
    cluster
        .run_as_admin(&["audit", "verify", &file])
        .await?
        .with_code(0)?;
    assert_eq!(
        cluster
            .run_as_admin(&["audit", "verify", "--json"])
            .await?
            .with_code(0)?
            .json()?[0]["asked"],
        true
    );
    for subcommand in ["export", "verify"] {
        bob.run(&endpoints, &["audit", subcommand])
            .await?
            .expect_error("LAB8004")?;
    }
    cluster.finish()
}

#[tokio::test]
async fn two_person_procedure_from_the_manual_works() -> anyhow::Result<()> {
    let cluster = Cluster::start_with_auth(1).await?;
    cluster.add_user("bob", &["operator@segment/cryo"]).await?;
    require_two_users(&cluster, 60_000).await?;
    let endpoints = cluster.endpoints();
    let ann = cluster.cli_for(ADMIN)?;
    let bob = cluster.cli_for("bob")?;
    let script = script("two-people")?;
    let [set, login, countersign] =
        arguments(&script, &[("cryo/magnet/current", TAG), ("50", "5")])?;
    let reply = |question: &str| {
        if question.ends_with("[y/N] ") {
            "y"
        } else {
            PASSWORD
        }
        .to_owned()
    };
    let second = async {
        bob.run_interactive(&endpoints, &login, reply)
            .await?
            .with_code(0)?;
        wait::until("the selection", wait::SOON, || async {
            bob.run_interactive(&endpoints, &countersign, reply)
                .await?
                .with_code(0)
        })
        .await
    };
    let (first, _) = tokio::try_join!(ann.run_interactive(&endpoints, &set, reply), second)?;
    assert!(first.with_code(0)?.err.contains("countersigned by bob"));
    assert_eq!(
        cluster
            .run_as_admin(&["get", TAG, "--json"])
            .await?
            .json()?["setpoint"]["value"],
        5.0
    );
    cluster.finish()
}
