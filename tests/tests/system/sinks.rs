//! Tests the PostgreSQL sink. The database receives every sample exactly once, despite a leader
//! crash and a database outage. The sink works over TLS, with the tables and permissions that the
//! manual lists.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_tests::chaos::outage::set_and_verify_each;
use labkeeper_tests::harness::history::{now_ms, wait_for_agreement};
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::services::postgres::{PASSWORD, Postgres, USER};
use labkeeper_tests::{Cluster, Lab, Setup};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

const TAG: &str = "cryo/bank-cryo/s01";

/// Waits until the database matches the history on all nodes, which must end with the value `last`.
async fn wait_for_database_to_match(
    database: &Postgres,
    cluster: &Cluster,
    from: i64,
    last: f64,
) -> anyhow::Result<()> {
    let select = format!(
        "select (extract(epoch from time) * 1000)::bigint, value, quality from labkeeper_samples where tag = '{TAG}' order by time"
    );
    wait::until(
        "the database to match the nodes' history",
        3 * wait::SOON,
        || async {
            let recorded = wait_for_agreement(cluster, TAG, from, |history| {
                history
                    .samples
                    .last()
                    .is_some_and(|sample| sample.value == Some(last))
            })
            .await?;
            let expected: Vec<String> = recorded
                .samples
                .iter()
                .filter_map(|sample| Some(format!("{}|{}|good", sample.time_ms, sample.value?)))
                .collect();
            let found: Vec<String> = database
                .query(&select)?
                .into_iter()
                .filter(|row| row.ends_with("|good"))
                .collect();
            ensure!(found == expected, "{found:?}, not {expected:?}");
            Ok(())
        },
    )
    .await
}

/// Returns three nodes with a sink for the segment `cryo`, and their password file.
fn setup_with_sink(database: &Postgres) -> anyhow::Result<(Setup, tempfile::NamedTempFile)> {
    let passwords = tempfile::NamedTempFile::new()?;
    std::fs::write(
        passwords.path(),
        format!("*:*:*:{USER}:{}\n", PASSWORD.replace(':', "\\:")),
    )?;
    std::fs::set_permissions(passwords.path(), Permissions::from_mode(0o600))?;
    let sink = format!(
        "[sinks.archive]\npostgres = \"{}\"\ntags = [\"cryo/**\"]\n",
        database.url()
    );
    let setup = Setup::new(3, Lab::for_nodes(3)?.text(&sink));
    Ok((
        setup.with_node_key(&format!("postgres_password_file = {:?}", passwords.path())),
        passwords,
    ))
}

#[tokio::test]
async fn database_matches_history_despite_failover_and_database_outage() -> anyhow::Result<()> {
    let mut database = Postgres::start().await?;
    let (setup, _passwords) = setup_with_sink(&database)?;
    let mut cluster = setup.start().await?;
    let from = now_ms()? - 60_000;
    set_and_verify_each(&cluster.clients(), TAG, 1..4).await?;
    wait_for_database_to_match(&database, &cluster, from, 3.0).await?;
    assert_eq!(
        database.query("select count(*) from labkeeper_samples where unit is null")?,
        ["0"]
    );
    wait::until(
        "the leader to report the sink's progress as a metric",
        wait::SOON,
        || async {
            let leader = cluster.leader().await?;
            let (_, metrics) = cluster.nodes[leader].client.get("/metrics").await?;
            let gauge = metrics.lines().find_map(|line| {
                line.strip_prefix("labkeeper_sink_exported_timestamp_seconds{sink=\"archive\"} ")
            });
            let seconds: i64 = gauge.unwrap_or("0").parse()?;
            ensure!(
                (from / 1_000..now_ms()? / 1_000 + 60).contains(&seconds),
                "the gauge is {gauge:?}"
            );
            Ok(())
        },
    )
    .await?;
    let status = cli::run(&cluster.endpoints(), &["history", "status"])
        .await?
        .with_code(0)?
        .out;
    ensure!(
        status.contains("sink archive: exported up to 20"),
        "{status}"
    );

    let leader = cluster.leader().await?;
    cluster.nodes[leader].kill9()?;
    set_and_verify_each(&cluster.clients_except(leader), TAG, 4..7).await?;
    cluster.nodes[leader].launch()?;
    cluster.nodes[leader].wait_responding().await?;
    wait_for_database_to_match(&database, &cluster, from, 6.0).await?;

    database.kill9()?;
    set_and_verify_each(&cluster.clients(), TAG, 7..10).await?;
    wait::until("the outage to be reported", wait::SOON, || async {
        let status = cli::run(&cluster.endpoints(), &["history", "status"])
            .await?
            .with_code(0)?
            .out;
        ensure!(status.contains("; current error: "), "{status}");
        Ok(())
    })
    .await?;
    database.launch().await?;
    wait_for_database_to_match(&database, &cluster, from, 9.0).await?;
    ensure!(
        database
            .query("select 1 from labkeeper_samples where tag not like 'cryo/%'")?
            .is_empty(),
        "the database has tags that were not selected"
    );
    cluster.finish()
}

/// Waits until the first node leads, and only the given node runs the sink.
async fn wait_for_sink_node(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    wait::until(
        &format!("only {name} to run the sink"),
        2 * wait::SOON,
        || async {
            if !cluster.is_leader(0).await {
                cluster.nodes[0]
                    .client
                    .cluster()
                    .transfer_leader(v1::TransferLeaderRequest {
                        node: "lab-a".to_owned(),
                    })
                    .await?;
            }
            for node in cluster.nodes.iter().filter(|node| node.is_running()) {
                let runs_sink = node
                    .client
                    .get("/metrics")
                    .await?
                    .1
                    .contains("{sink=\"archive\"}");
                ensure!(
                    runs_sink == (node.name == name),
                    "{} runs it: {runs_sink}",
                    node.name
                );
            }
            Ok(())
        },
    )
    .await
}

#[tokio::test]
async fn sink_moves_between_the_nodes_that_keep_all_history() -> anyhow::Result<()> {
    let database = Postgres::start().await?;
    let (setup, _passwords) = setup_with_sink(&database)?;
    let mut cluster = setup.with_long_lease().uninitialised().await?;
    let leader = &mut cluster.nodes[0];
    leader.stop().await?;
    std::fs::write(
        leader.config(),
        std::fs::read_to_string(leader.config())? + "\n[history]\nsegments = \"own\"\n",
    )?;
    leader.start().await?;
    cluster.initialize().await?;
    cluster.apply().await?;
    let from = now_ms()? - 60_000;
    set_and_verify_each(&cluster.clients(), TAG, 1..4).await?;
    wait_for_sink_node(&cluster, "lab-b").await?;
    wait_for_database_to_match(&database, &cluster, from, 3.0).await?;

    cluster.nodes[1].kill9()?;
    set_and_verify_each(&cluster.clients_except(1), TAG, 4..7).await?;
    wait_for_sink_node(&cluster, "lab-c").await?;
    wait_for_database_to_match(&database, &cluster, from, 6.0).await?;

    cluster.nodes[1].start().await?;
    wait_for_sink_node(&cluster, "lab-b").await?;
    set_and_verify_each(&cluster.clients(), TAG, 7..10).await?;
    wait_for_database_to_match(&database, &cluster, from, 9.0).await?;
    cluster.finish()
}

async fn wait_for_sink_error(cluster: &Cluster, expected: &str) -> anyhow::Result<()> {
    wait::until("the sink's error to be reported", wait::SOON, || async {
        let status = cli::run(&cluster.endpoints(), &["history", "status"])
            .await?
            .with_code(0)?
            .out;
        ensure!(status.contains(expected), "{status}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn sink_works_over_tls_with_minimal_permissions_and_refuses_another_site()
-> anyhow::Result<()> {
    let database = Postgres::start().await?;
    let certificate = database.enable_tls()?;
    // The extra column records how long the server would keep the transaction of a frozen leader.
    database.query(
        "create role writer login password 'word';
         revoke temporary on database history from public;
         revoke create on schema public from public;
         create table labkeeper_samples (
             time timestamptz not null, tag text not null, value double precision, text text, quality text not null,
             idle_timeout text default current_setting('idle_in_transaction_session_timeout'), primary key (tag, time));
         grant select, insert, update on labkeeper_samples to writer",
    )?;
    let passwords = tempfile::NamedTempFile::new()?;
    std::fs::write(passwords.path(), "*:*:*:writer:word\n")?;
    std::fs::set_permissions(passwords.path(), Permissions::from_mode(0o600))?;
    let url = database.url().replace(&format!("{USER}@"), "writer@");
    let sink = format!(
        "[sinks.archive]\npostgres = \"{url}?sslmode=verify-full&sslrootcert={}\"\n",
        certificate.display()
    );
    let setup = Setup::new(1, Lab::for_nodes(1)?.text(&sink));
    let cluster = setup
        .with_node_key(&format!("postgres_password_file = {:?}", passwords.path()))
        .start()
        .await?;
    let from = now_ms()? - 60_000;
    wait_for_sink_error(&cluster, "cannot create the table labkeeper_positions").await?;

    database.query(
        "create table labkeeper_positions (
             site text, sink text, segment text, epoch bigint, next bigint, primary key (site, sink, segment, epoch));
         grant select, insert, update on labkeeper_positions to writer",
    )?;
    set_and_verify_each(&cluster.clients(), TAG, 1..2).await?;
    wait_for_database_to_match(&database, &cluster, from, 1.0).await?;
    assert_eq!(
        database.query("select distinct idle_timeout from labkeeper_samples")?,
        ["15s"]
    );
    assert_eq!(database.query("select distinct ssl from pg_stat_ssl join pg_stat_activity using (pid) where usename = 'writer'")?, ["t"]);

    // The table has the columns of version 0.5, until the printed statement is run.
    let status = cli::run(&cluster.endpoints(), &["history", "status"])
        .await?
        .out;
    let add_column = status
        .find("alter table")
        .and_then(|at| status[at..].lines().next());
    database.query(add_column.context("no advice")?)?;
    set_and_verify_each(&cluster.clients(), TAG, 5..6).await?;
    wait_for_database_to_match(&database, &cluster, from, 5.0).await?;
    let has_unit = format!(
        "select distinct value, unit is not null from labkeeper_samples where tag = '{TAG}' and value = 5"
    );
    assert_eq!(database.query(&has_unit)?, ["5|t"]);
    let status = cli::run(&cluster.endpoints(), &["history", "status"])
        .await?
        .out;
    ensure!(!status.contains("alter table"), "{status}");

    database.query(
        "select pg_advisory_xact_lock(7021884); update labkeeper_positions set site = 'other'",
    )?;
    set_and_verify_each(&cluster.clients(), TAG, 2..3).await?;
    wait_for_sink_error(&cluster, "the database has the history of another site").await?;
    cluster.finish()
}

#[tokio::test]
async fn sink_connects_if_its_url_requires_channel_binding() -> anyhow::Result<()> {
    let database = Postgres::start().await?;
    database.enable_tls()?;
    let passwords = tempfile::NamedTempFile::new()?;
    std::fs::write(
        passwords.path(),
        format!("*:*:*:{USER}:{}\n", PASSWORD.replace(':', "\\:")),
    )?;
    let sink = format!(
        "[sinks.archive]\npostgres = \"{}?sslmode=require&channel_binding=require\"\n",
        database.url()
    );
    let setup = Setup::new(1, Lab::for_nodes(1)?.text(&sink));
    let cluster = setup
        .with_node_key(&format!("postgres_password_file = {:?}", passwords.path()))
        .start()
        .await?;
    wait::until("the sink to create its tables", wait::SOON, || async {
        database
            .query("select 1 from labkeeper_positions")
            .map(drop)
    })
    .await?;
    cluster.finish()
}
