//! Tests the audit log through the CLI: all nodes agree on it, an export can be verified, and
//! tampering is detected.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::value::Kind;
use labkeeper_tests::Cluster;
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::harness::procedure::run_line;
use labkeeper_tests::harness::{cli, wait};

/// Sends an accepted and a rejected command, kills the leader, and then compares the audit logs of
/// all nodes.
#[tokio::test]
async fn audit_is_identical_on_all_nodes_and_its_export_verifies() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let accepted = cluster
        .set(0, setpoint("cryo/bank-cryo/s01", Kind::Unsigned(7)))
        .await?;
    let refused = cluster
        .set(1, setpoint("cryo/bank-cryo/gain", Kind::Number(1e6)))
        .await?;
    ensure!(refused.error.is_some(), "{refused:?}");
    let drain = cli::run(&cluster.endpoints(), &["cluster", "drain", "nobody"]).await?;
    drain.with_code(1)?;
    let leader = cluster.leader().await?;
    cluster.nodes[leader].kill9()?;
    cluster.nodes[leader].start().await?;
    cluster.wait_settled().await?;
    cluster.wait_applied(refused.log_index).await?;

    let results = cli::run(&cluster.endpoints(), &["audit", "verify", "--json"])
        .await?
        .with_code(0)?
        .json()?;
    let results = results.as_array().context("a list")?;
    ensure!(results.len() == 3, "{results:?}");
    ensure!(
        results
            .iter()
            .all(|v| v["asked"] == true && v["error"].is_null() && v["first"] == 1),
        "{results:?}"
    );

    let file = cluster.dir().join("audit.jsonl");
    let export = cli::run(&cluster.endpoints(), &["audit", "export"])
        .await?
        .with_code(0)?;
    ensure!(
        export.out.contains(&accepted.id) && export.out.contains("\"refused\":\"LAB30"),
        "{}",
        export.out
    );
    std::fs::write(&file, &export.out)?;
    let path = file.display().to_string();
    cli::run(&cluster.endpoints(), &["audit", "verify", &path])
        .await?
        .with_code(0)?;

    let lines: Vec<&str> = export.out.lines().collect();
    std::fs::write(&file, [&lines[..3], &lines[4..]].concat().join("\n"))?;
    let tampered = cli::run(&cluster.endpoints(), &["audit", "verify", &path])
        .await?
        .with_code(1)?;
    ensure!(
        tampered.err.contains("LAB7301") && tampered.err.contains("entry 4 is missing"),
        "{}",
        tampered.err
    );
    cluster.finish()
}

#[tokio::test]
async fn failed_write_is_audited_and_csv_export_escapes_formulas() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let endpoints = cluster.endpoints();
    cluster.plant.fault("bank-cryo", "clamp:100").await?;
    let set = [
        "set",
        "cryo/bank-cryo/s01",
        "500",
        "--wait",
        "verified",
        "--as",
        "=1+1",
        "--reason",
        "=2+2",
    ];
    cli::run(&endpoints, &set).await?.with_code(1)?;
    let csv = wait::until("the outcome in the audit", wait::SOON, || async {
        let csv = cli::run(&endpoints, &["audit", "export", "--format", "csv"])
            .await?
            .with_code(0)?
            .out;
        ensure!(
            csv.contains(",outcome,cryo/bank-cryo/s01,")
                && csv.contains("verify_failed: setpoint 500 by =1+1: LAB"),
            "{csv}"
        );
        Ok(csv)
    })
    .await?;
    ensure!(
        csv.contains(",'=1+1,") && csv.contains(",'=2+2,") && !csv.contains(",="),
        "{csv}"
    );
    let file = cluster.dir().join("audit.csv").display().to_string();
    std::fs::write(&file, csv)?;
    cli::run(&endpoints, &["audit", "verify", &file])
        .await?
        .with_code(0)?;
    cluster.finish()
}

#[tokio::test]
async fn reason_survives_a_sweep_a_damaged_file_and_a_restore() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(2).await?;
    let endpoints = cluster.endpoints();
    cli::run(
        &endpoints,
        &[
            "set",
            "cryo/bank-cryo/s01",
            "7",
            "--reason",
            "thermocouple is loose",
        ],
    )
    .await?
    .with_code(0)?;
    // Rejected setpoints are audited too, and need no device.
    let mut log_index = 0;
    for _ in 0..110 {
        let sweep =
            (0..100).map(|_| cluster.set(0, setpoint("cryo/bank-cryo/gain", Kind::Number(1e6))));
        let commands = futures::future::try_join_all(sweep).await?;
        log_index = commands
            .iter()
            .map(|command| command.log_index)
            .max()
            .context("a command")?;
    }
    cluster.wait_applied(log_index).await?;
    for query in [
        &["audit", "export", "--format", "csv"][..],
        &["logbook", "search", "loose"][..],
    ] {
        ensure!(
            cli::run(&endpoints, query)
                .await?
                .with_code(0)?
                .out
                .contains("thermocouple"),
            "{query:?}"
        );
    }

    let backup = run_line(&mut cluster, 0, "labkeeper backup site.lkb --json")
        .await?
        .with_code(0)?
        .json()?;
    let archive = cluster.nodes[0].data_dir().join(format!(
        "audit-{}",
        backup["site_id"].as_str().context("a site id")?
    ));
    let file = archive.join("000000000001-000000001000.lka");
    let next = archive.join("000000001001-000000002000.lka");
    wait::until("two archive files", wait::SOON, || async {
        next.exists().then_some(()).context("not written")
    })
    .await?;
    std::fs::write(&file, "damage")?;
    wait::until("the repair from the other node", wait::SOON, || async {
        let oldest = cluster.nodes[0]
            .client
            .get("/api/v1/audit?from=1&limit=1000")
            .await?
            .1;
        oldest
            .contains("thermocouple")
            .then_some(())
            .context("the entry is missing")
    })
    .await?;
    ensure!(file.with_extension("lka.damaged").exists());
    let verified = cli::run(&endpoints, &["audit", "verify"])
        .await?
        .with_code(0)?
        .out;
    ensure!(
        verified.matches(": entries 1 to ").count() == 2,
        "{verified}"
    );

    cluster.nodes.iter_mut().try_for_each(|node| node.kill9())?;
    std::fs::remove_dir_all(cluster.nodes[0].data_dir())?;
    let restored = run_line(
        &mut cluster,
        0,
        "labkeeper backup verify site.lkb && labkeeper restore site.lkb --yes",
    )
    .await?
    .with_code(0)?;
    ensure!(
        restored
            .err
            .contains("the archive of the audit entries 1 to "),
        "{}",
        restored.err
    );
    let config = std::fs::read_to_string(cluster.nodes[0].config())?;
    std::fs::write(
        cluster.nodes[0].config(),
        config + "\n[audit]\ndisk = '0MB'\n[backup]\ndir = 'share'\nevery = '2s'\n",
    )?;
    cluster.nodes[0].start().await?;
    // A mistyped budget raises the alarm, and deletes nothing yet.
    crate::backups::wait_for_transition(
        &cluster.nodes[0].client,
        "system/audit-budget/lab-a",
        "RAISED",
    )
    .await?;
    wait::until("the automatic backup's copy", 2 * wait::SOON, || async {
        let mut copies = std::fs::read_dir(cluster.dir().join("share"))?.flatten();
        copies
            .any(|copy| copy.path().join("000000000001-000000001000.lka").exists())
            .then_some(())
            .context("not copied")
    })
    .await?;
    let export = "labkeeper audit export > all.jsonl && labkeeper audit verify all.jsonl && grep thermocouple all.jsonl";
    run_line(&mut cluster, 0, export).await?.with_code(0)?;
    cluster.finish()
}
