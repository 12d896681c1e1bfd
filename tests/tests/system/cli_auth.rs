//! Tests the CLI against a site with authentication: first connection, credentials, user management
//! and error messages.

use anyhow::ensure;
use labkeeper_tests::Cluster;
use labkeeper_tests::harness::auth::PASSWORD;
use serde_json::json;
use std::os::unix::fs::PermissionsExt as _;

#[tokio::test]
async fn cli_sends_no_credentials_to_an_untrusted_site() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with_auth(1).await?;
    let bob = cluster.cli_for("bob")?;
    let endpoints = cluster.endpoints();
    let fingerprint = cluster.fingerprint()?;
    cluster.add_user("bob", &["viewer"]).await?;
    bob.run_with_input(&endpoints, &["login", "bob"], PASSWORD)
        .await?
        .expect_error(&fingerprint)?;
    bob.run_with_input(
        &endpoints,
        &["login", "bob", "--fingerprint", &fingerprint[..8]],
        PASSWORD,
    )
    .await?
    .expect_error("untrusted_certificate")?;
    let declined = bob
        .run_interactive(&endpoints, &["login", "bob"], |_| "n".into())
        .await?
        .expect_error("untrusted_certificate")?;
    ensure!(!declined.err.contains("password of"), "{}", declined.err);
    bob.run_with_input(&endpoints, &["secret", "set", "pager"], "x")
        .await?
        .expect_error("labkeeper login")?;
    let socket = cluster.nodes[0].admin_sock().display().to_string();
    let history = bob
        .run(&socket, &["history", "verify"])
        .await?
        .with_code(0)?
        .out;
    ensure!(history.starts_with("lab-a: all "), "{history}");
    let audit = bob
        .run(&socket, &["audit", "verify"])
        .await?
        .with_code(0)?
        .out;
    ensure!(audit.starts_with("lab-a: entries 1 to "), "{audit}");

    cluster.log_in("bob").await?;
    assert_eq!(
        std::fs::metadata(cluster.credentials_path("bob"))?
            .permissions()
            .mode()
            & 0o777,
        0o600
    );
    let identity = bob.run(&endpoints, &["whoami", "--json"]).await?.json()?;
    assert_eq!(
        json!([
            identity["name"],
            identity["proof"],
            identity["grants"],
            identity["closed"]
        ]),
        json!(["bob", "password", ["viewer"], true])
    );
    assert_eq!(
        bob.run(&endpoints, &["why", "cryo/bank-cryo/gain", "--json"])
            .await?
            .with_code(0)?
            .text("actor")?,
        "bob"
    );

    // Logout ends the session, including copies of its token. It does not revoke an API token that
    // is set in the same shell.
    let token = cluster.create_token("scan", &["viewer"]).await?.secret;
    let copy = cluster.token_of("bob")?;
    let with_token = |token: &str| bob.clone().with_env("LABKEEPER_TOKEN", token);
    with_token(&token)
        .run(&endpoints, &["logout"])
        .await?
        .with_code(0)?;
    with_token(&copy)
        .run(&endpoints, &["get", "**"])
        .await?
        .expect_error("token_ended")?;
    let refused = bob
        .run(&endpoints, &["get", "**"])
        .await?
        .expect_error("proof_needed")?;
    assert_eq!(
        refused.err.matches("labkeeper login").count(),
        1,
        "{}",
        refused.err
    );
    assert_eq!(
        bob.run_with_input(&endpoints, &["login", "--token", "--json"], &token)
            .await?
            .text("name")?,
        "token:scan"
    );

    for (variable, value) in [
        ("LABKEEPER_TOKEN", PASSWORD),
        ("LABKEEPER_TOKEN_FILE", &token),
        ("LABKEEPER_CA_FILE", "Cargo.toml"),
    ] {
        let output = bob
            .clone()
            .with_env(variable, value)
            .run(&endpoints, &["whoami"])
            .await?
            .expect_error(variable)?
            .with_code(2)?;
        ensure!(!output.err.contains(value), "{}", output.err);
    }

    cluster.nodes[0].stop().await?;
    bob.run(&endpoints, &["logout"])
        .await?
        .expect_error("node_unreachable")?;
    assert_eq!(
        cluster.token_of("bob")?,
        token,
        "the token must be kept, so that a later logout can end the session"
    );
    bob.run(&endpoints, &["logout", "--forget"])
        .await?
        .with_code(0)?;
    ensure!(!std::fs::read_to_string(cluster.credentials_path("bob"))?.contains("CERTIFICATE"));
    cluster.finish()
}

#[tokio::test]
async fn users_can_be_added_changed_and_removed() -> anyhow::Result<()> {
    let cluster = Cluster::start_with_auth(1).await?;
    let ann = cluster.cli_for("ann")?;
    let endpoints = cluster.endpoints();
    let set = ["set", "cryo/bank-cryo/s00", "1"];
    let add = ["user", "add", "bob", "viewer"];
    ann.run_with_input(&endpoints, &add, "short")
        .await?
        .expect_error("weak_password")?;
    ann.run(&endpoints, &add)
        .await?
        .expect_error("no new password of bob")?;
    ann.run_interactive(&endpoints, &add, |question| {
        format!("{PASSWORD} {}", question.len())
    })
    .await?
    .expect_error("do not match")?;
    ann.run(&endpoints, &["user", "add", "bob", "wizard"])
        .await?
        .expect_error("operator")?
        .with_code(2)?;
    ann.run(&endpoints, &["user", "disable", "ann"])
        .await?
        .expect_error("last_admin")?;

    cluster.add_user("bob", &["viewer"]).await?;
    let bob = cluster.log_in("bob").await?;
    bob.run(&endpoints, &set).await?.expect_error("forbidden")?;
    ann.run(
        &endpoints,
        &["user", "grant", "bob", "operator@device/bank-cryo"],
    )
    .await?
    .with_code(0)?;
    bob.run(&endpoints, &set).await?.with_code(0)?;
    bob.run_with_input(
        &endpoints,
        &["user", "password"],
        "not the present one\nanother password\n",
    )
    .await?
    .expect_error("login_failed")?;
    bob.run_with_input(
        &endpoints,
        &["user", "password"],
        &format!("{PASSWORD}\r\nanother password\r\n"),
    )
    .await?
    .with_code(0)?;

    ann.run(&endpoints, &["user", "disable", "bob"])
        .await?
        .with_code(0)?;
    bob.run(&endpoints, &set)
        .await?
        .expect_error("token_ended")?;
    let listed = json!({ "name": "bob", "grants": ["operator@device/bank-cryo"], "disabled": true, "has_password": true, "source": "local" });
    assert_eq!(
        ann.run(&endpoints, &["user", "ls", "--json"])
            .await?
            .json()?["people"][1],
        listed
    );
    ann.run(&endpoints, &["user", "enable", "bob"])
        .await?
        .with_code(0)?;
    bob.run_with_input(&endpoints, &["login"], "another password")
        .await?
        .with_code(0)?;
    ann.run(&endpoints, &["user", "rm", "bob"])
        .await?
        .with_code(0)?;
    bob.run_with_input(&endpoints, &["login"], "another password")
        .await?
        .expect_error("login_failed")?;

    // A user who is logged in to one site can still use another site that has no authentication.
    let open = Cluster::start(1).await?;
    ann.run(&open.endpoints(), &set).await?.with_code(0)?;
    ann.run(&open.endpoints(), &["login"])
        .await?
        .expect_error("has no authentication and no logins")?;
    open.finish().and(cluster.finish())
}
