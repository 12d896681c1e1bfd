//! Tests how nodes join a site with authentication: an admin issues a single-use join code. Each
//! failure has its own error and loses no data.

use anyhow::{Context as _, ensure};
use labkeeper_keys::{Ca, Fingerprint, JoinCode, Keyring};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::key_service_client::KeyServiceClient;
use labkeeper_tests::harness::auth::ADMIN;
use labkeeper_tests::harness::cli::CliOutput;
use labkeeper_tests::harness::client::lab_code;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Cluster, Lab, Setup};

fn expect_error(output: CliOutput, code: ErrorCode) -> anyhow::Result<()> {
    ensure!(
        output.code != 0 && output.err.contains(&code.to_string()),
        "expected {code} {}: {output:#?}",
        code.name()
    );
    Ok(())
}

async fn invite(cluster: &Cluster, validity: &str) -> anyhow::Result<String> {
    cluster
        .run_on_admin_socket(0, &["cluster", "invite", "--for", validity, "--json"])
        .await?
        .with_code(0)?
        .text("code")
}

#[tokio::test]
async fn invalid_used_or_expired_join_code_is_rejected() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::for_nodes(3)?)
        .with_long_lease()
        .uninitialised()
        .await?;
    let [to, second, uninitialized] =
        [0, 1, 2].map(|node| cluster.nodes[node].grpc.address().to_string());
    let cli = cluster.cli_for(ADMIN)?;
    cli.run(&to, &["cluster", "init", "--closed"])
        .await?
        .with_code(0)?;
    expect_error(
        cli.run(&to, &["cluster", "init", "--closed"]).await?,
        ErrorCode::AlreadyInitialised,
    )?;
    expect_error(
        cluster
            .run_on_admin_socket(0, &["cluster", "init", "--closed"])
            .await?,
        ErrorCode::AlreadyInitialised,
    )?;
    expect_error(
        cluster
            .run_on_admin_socket(0, &["cluster", "secure", "--undo"])
            .await?,
        ErrorCode::SiteClosed,
    )?;
    expect_error(
        cluster
            .run_on_admin_socket(0, &["cluster", "invite", "--for", "2h"])
            .await?,
        ErrorCode::BadRequest,
    )?;

    let expired = invite(&cluster, "1ms").await?;
    let valid_code = invite(&cluster, "1h").await?;
    let guessed = JoinCode::new(Ca::from_pem(&cluster.ca()?)?.fingerprint())?.to_string();
    expect_error(
        cluster
            .run_on_admin_socket(1, &["cluster", "join", "--to", &to])
            .await?,
        ErrorCode::JoinCodeNeeded,
    )?;
    for (to, code, refusal) in [
        (&to, &valid_code[..60], ErrorCode::JoinCodeGarbled),
        (
            &to,
            &JoinCode::new(Fingerprint([1; 32]))?.to_string(),
            ErrorCode::JoinCodeOfOther,
        ),
        (&uninitialized, &valid_code, ErrorCode::JoinCodeOfOther),
        (&to, &guessed, ErrorCode::JoinCodeUnknown),
        (&to, &expired, ErrorCode::JoinCodeLate),
    ] {
        expect_error(
            cluster
                .run_on_admin_socket(1, &["cluster", "join", "--to", to, "--code", code])
                .await?,
            refusal,
        )?;
    }
    let join = ["cluster", "join", "--to", &to, "--code", &valid_code];
    cli.run(&second, &join).await?.with_code(0)?;
    cluster
        .run_on_admin_socket(1, &join)
        .await?
        .with_code(0)
        .context("a repeated join must resume")?;
    expect_error(
        cluster.run_on_admin_socket(2, &join).await?,
        ErrorCode::JoinCodeUsed,
    )?;
    ensure!(
        Keyring::open(&cluster.nodes[2].data_dir(), vec![])?
            .ca()
            .is_none(),
        "the rejected node has keys"
    );

    // Run the join command exactly as a follower prints it.
    let line = cli
        .run(&second, &["cluster", "invite"])
        .await?
        .with_code(0)?
        .out;
    let line = line.replace(
        "/var/lib/labkeeper",
        &cluster.nodes[2].data_dir().display().to_string(),
    );
    cli.run("", &line.split_whitespace().skip(1).collect::<Vec<_>>())
        .await?
        .with_code(0)?;
    cluster.use_credentials()?;
    ensure!(
        cluster.nodes[2].client.status().await?.voters.len() == 3,
        "not all nodes have joined"
    );
    ensure!(
        cluster
            .nodes
            .iter()
            .all(|node| !node.log().contains("lkj_")),
        "a join code appears in a log"
    );
    cluster.finish()
}

#[tokio::test]
async fn node_can_join_immediately_after_init_with_authentication() -> anyhow::Result<()> {
    // The node also updates its keys every 100 ms in the background, so a single attempt could pass
    // by luck.
    for _ in 0..3 {
        let mut cluster = Cluster::uninitialised(2, Lab::empty()).await?;
        let to = cluster.nodes[0].grpc.address().to_string();
        // With a seed, the joining node already has a connection without TLS.
        let joiner = &mut cluster.nodes[1];
        joiner.stop().await?;
        std::fs::write(
            joiner.config(),
            joiner.config_text(
                &joiner.data_dir(),
                &format!("\n[cluster]\nseeds = [\"{to}\"]\n"),
            ),
        )?;
        joiner.start().await?;
        cluster
            .run_on_admin_socket(0, &["cluster", "init", "--closed"])
            .await?
            .with_code(0)?;
        ensure!(
            Keyring::open(&cluster.nodes[0].data_dir(), vec![])?.step() > 0,
            "init returned before the keys were active"
        );
        let code = invite(&cluster, "1h").await?;
        cluster
            .run_on_admin_socket(1, &["cluster", "join", "--to", &to, "--code", &code])
            .await?
            .with_code(0)?;
        cluster.finish()?;
    }
    Ok(())
}

#[tokio::test]
async fn node_configured_as_closed_requires_its_setup_code() -> anyhow::Result<()> {
    let cluster = Setup::new(2, Lab::for_nodes(2)?)
        .with_node_key("closed = true")
        .with_long_lease()
        .uninitialised()
        .await?;
    let [first, second] = [0, 1].map(|node| cluster.nodes[node].grpc.address().to_string());
    let files = [0, 1].map(|node| cluster.nodes[node].data_dir().join("setup-code"));
    let first_code = std::fs::read_to_string(&files[0])?;
    let second_code = std::fs::read_to_string(&files[1])?;
    let cli = cluster.cli_for(ADMIN)?;
    expect_error(
        cli.run(&first, &["cluster", "init"]).await?,
        ErrorCode::SetupCodeNeeded,
    )?;
    expect_error(
        cli.run(&first, &["cluster", "join", "--to", &second])
            .await?,
        ErrorCode::SetupCodeNeeded,
    )?;
    expect_error(
        cli.run(&first, &["cluster", "init", "--closed"]).await?,
        ErrorCode::SetupCodeNeeded,
    )?;
    expect_error(
        cli.run(
            &first,
            &["cluster", "init", "--closed", "--setup-code", &second_code],
        )
        .await?,
        ErrorCode::JoinCodeOfOther,
    )?;
    let request = v1::InitClosedRequest {
        admin: ADMIN.into(),
        setup_code: second_code.clone(),
    };
    let refusal = KeyServiceClient::new(cluster.nodes[0].client.channel())
        .init_closed(request)
        .await
        .err()
        .context("another node's setup code was accepted")?;
    ensure!(
        lab_code(&refusal) == ErrorCode::SetupCodeNeeded.to_string(),
        "{refusal:?}"
    );

    cli.run(
        &first,
        &["cluster", "init", "--closed", "--setup-code", &first_code],
    )
    .await?
    .with_code(0)?;
    expect_error(
        cli.run(
            &first,
            &["cluster", "init", "--closed", "--setup-code", &first_code],
        )
        .await?,
        ErrorCode::JoinCodeOfOther,
    )?;
    let code = invite(&cluster, "1h").await?;
    let join = [
        "cluster",
        "join",
        "--to",
        &first,
        "--code",
        &code,
        "--setup-code",
        &second_code,
    ];
    expect_error(
        cli.run(&second, &join[..6]).await?,
        ErrorCode::SetupCodeNeeded,
    )?;
    cli.run(&second, &join).await?.with_code(0)?;
    cli.run(&second, &["cluster", "status"])
        .await?
        .with_code(0)?;
    ensure!(
        files.iter().all(|file| !file.exists()),
        "a setup code file was not deleted"
    );
    cluster.finish()
}

#[tokio::test]
async fn interrupted_init_admits_no_client_and_can_be_completed() -> anyhow::Result<()> {
    let mut cluster = Cluster::uninitialised(1, Lab::for_nodes(1)?).await?;
    // Recreate the disk state after a power cut just before authentication is enabled.
    for step in ["init", "secure"] {
        cluster
            .run_on_admin_socket(0, &["cluster", step])
            .await?
            .with_code(0)?;
    }
    cluster.nodes[0].kill9()?;
    Keyring::open(&cluster.nodes[0].data_dir(), vec![])?.set_entering(true)?;
    cluster.nodes[0].start().await?;
    wait::until("a refusal", wait::SOON, || async {
        expect_error(
            cluster.run_as_admin(&["cluster", "status"]).await?,
            ErrorCode::ProofNeeded,
        )
    })
    .await?;
    cluster
        .run_on_admin_socket(0, &["cluster", "init", "--closed"])
        .await?
        .with_code(0)?;
    cluster
        .run_as_admin(&["cluster", "status"])
        .await?
        .with_code(0)?;
    cluster.finish()
}

#[tokio::test]
async fn node_that_lost_its_keys_reports_it_and_rejoins_with_a_code() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with_auth(3).await?;
    cluster.nodes[2].stop().await?;
    std::fs::remove_dir_all(cluster.nodes[2].data_dir().join("keys"))?;
    cluster.nodes[2].launch()?;
    cluster.nodes[2]
        .wait_for_log(&ErrorCode::KeysUnusable.to_string())
        .await?;
    ensure!(
        !cluster.nodes[2]
            .process()?
            .wait_for_exit(wait::SOON)
            .await?
            .success(),
        "the node ran without its keys"
    );

    let config = cluster.nodes[2].config().display().to_string();
    let to = cluster.nodes[0].grpc.address().to_string();
    let code = invite(&cluster, "1h").await?;
    let rejoin = ["rejoin", "--config", &config, "--to", &to, "--code", &code];
    expect_error(
        cluster.run_as_admin(&rejoin[..5]).await?,
        ErrorCode::JoinCodeNeeded,
    )?;
    cluster.run_as_admin(&rejoin).await?.with_code(0)?;
    cluster.nodes[2].launch()?;
    wait::until("the node to be a voter again", wait::SOON, || async {
        let voters = cluster.nodes[2].client.status().await?.voters;
        ensure!(voters.len() == 3, "{voters:?}");
        Ok(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn closing_a_site_without_users_warns_and_so_does_doctor() -> anyhow::Result<()> {
    let cluster = Cluster::uninitialised(1, Lab::for_nodes(1)?).await?;
    for step in ["init", "secure"] {
        cluster
            .run_on_admin_socket(0, &["cluster", step])
            .await?
            .with_code(0)?;
    }
    let closed = cluster
        .run_on_admin_socket(0, &["access", "close"])
        .await?
        .with_code(0)?;
    ensure!(closed.err.contains("labkeeper user add"), "{closed:?}");
    let config = cluster.nodes[0].config().display().to_string();
    let doctor = cluster
        .run_as_admin(&["doctor", "--config", &config])
        .await?;
    ensure!(doctor.out.contains("labkeeper user add"), "{doctor:?}");
    cluster.finish()
}
