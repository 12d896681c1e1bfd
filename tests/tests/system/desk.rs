//! The command line at a closed site: first contact, credentials, people, and what each mistake is told.

use anyhow::ensure;
use labkeeper_tests::Cluster;
use labkeeper_tests::closed::PASSWORD;
use serde_json::json;
use std::os::unix::fs::PermissionsExt as _;

#[tokio::test]
async fn nothing_is_confided_to_a_site_before_somebody_vouches_for_it() -> anyhow::Result<()> {
    let mut cluster = Cluster::closed(1).await?;
    let (bob, at, fingerprint) = (cluster.desk("bob")?, cluster.endpoints(), cluster.fingerprint()?);
    cluster.person("bob", &["viewer"]).await?;
    bob.fed(&at, &["login", "bob"], PASSWORD).await?.refused(&fingerprint)?;
    bob.fed(&at, &["login", "bob", "--fingerprint", &fingerprint[..8]], PASSWORD).await?.refused("untrusted_certificate")?;
    let declined = bob.attended(&at, &["login", "bob"], |_| "n".into()).await?.refused("untrusted_certificate")?;
    ensure!(!declined.err.contains("password of"), "{}", declined.err);
    bob.fed(&at, &["secret", "set", "pager"], "x").await?.refused("labkeeper login")?;
    for command in ["audit", "history"] {
        bob.run(&cluster.nodes[0].admin_sock().to_string_lossy(), &[command, "verify"]).await?.refused("proof_needed")?;
    }

    cluster.logged_in("bob").await?;
    assert_eq!(std::fs::metadata(cluster.credentials("bob"))?.permissions().mode() & 0o777, 0o600);
    let you = bob.run(&at, &["whoami", "--json"]).await?.json()?;
    assert_eq!(json!([you["name"], you["proof"], you["grants"], you["closed"]]), json!(["bob", "password", ["viewer"], true]));

    // The token of a program in the same shell outlives the logout, and a copy of the session does not.
    let (token, copy) = (cluster.token("scan", &["viewer"]).await?.secret, cluster.token_of("bob")?);
    let showing = |token: &str| bob.clone().with("LABKEEPER_TOKEN", token);
    showing(&token).run(&at, &["logout"]).await?.with_code(0)?;
    showing(&copy).run(&at, &["get", "**"]).await?.refused("token_ended")?;
    bob.run(&at, &["get", "**"]).await?.refused("proof_needed")?;
    assert_eq!(bob.fed(&at, &["login", "--token", "--json"], &token).await?.text("name")?, "token:scan");

    for (variable, value) in [("LABKEEPER_TOKEN", PASSWORD), ("LABKEEPER_TOKEN_FILE", &token), ("LABKEEPER_CA_FILE", "Cargo.toml")] {
        let ran = bob.clone().with(variable, value).run(&at, &["whoami"]).await?.refused(variable)?.with_code(2)?;
        ensure!(!ran.err.contains(value), "{}", ran.err);
    }

    cluster.nodes[0].stop().await?;
    bob.run(&at, &["logout"]).await?.refused("node_unreachable")?;
    assert_eq!(cluster.token_of("bob")?, token, "kept, so that it can be ended later");
    bob.run(&at, &["logout", "--forget"]).await?.with_code(0)?;
    ensure!(!std::fs::read_to_string(cluster.credentials("bob"))?.contains("CERTIFICATE"));
    cluster.finish()
}

#[tokio::test]
async fn people_come_change_and_go() -> anyhow::Result<()> {
    let cluster = Cluster::closed(1).await?;
    let (ann, at, set) = (cluster.desk("ann")?, cluster.endpoints(), ["set", "cryo/bank-cryo/s00", "1"]);
    let add = ["user", "add", "bob", "viewer"];
    ann.fed(&at, &add, "short").await?.refused("weak_password")?;
    ann.run(&at, &add).await?.refused("no new password of bob")?;
    ann.attended(&at, &add, |question| format!("{PASSWORD} {}", question.len())).await?.refused("differ")?;
    ann.run(&at, &["user", "add", "bob", "wizard"]).await?.refused("operator")?.with_code(2)?;
    ann.run(&at, &["user", "disable", "ann"]).await?.refused("last_admin")?;

    cluster.person("bob", &["viewer"]).await?;
    let bob = cluster.logged_in("bob").await?;
    bob.run(&at, &set).await?.refused("forbidden")?;
    ann.run(&at, &["user", "grant", "bob", "operator@device/bank-cryo"]).await?.with_code(0)?;
    bob.run(&at, &set).await?.with_code(0)?;
    bob.fed(&at, &["user", "password"], "not the present one\nanother password\n").await?.refused("login_failed")?;
    bob.fed(&at, &["user", "password"], &format!("{PASSWORD}\r\nanother password\r\n")).await?.with_code(0)?;

    ann.run(&at, &["user", "disable", "bob"]).await?.with_code(0)?;
    bob.run(&at, &set).await?.refused("token_ended")?;
    let listed =
        json!({ "name": "bob", "grants": ["operator@device/bank-cryo"], "disabled": true, "has_password": true, "source": "local" });
    assert_eq!(ann.run(&at, &["user", "ls", "--json"]).await?.json()?["people"][1], listed);
    ann.run(&at, &["user", "enable", "bob"]).await?.with_code(0)?;
    bob.fed(&at, &["login"], "another password").await?.with_code(0)?;
    ann.run(&at, &["user", "rm", "bob"]).await?.with_code(0)?;
    bob.fed(&at, &["login"], "another password").await?.refused("login_failed")?;

    // Whoever is logged in at one site still reaches another that is open.
    let open = Cluster::start(1).await?;
    ann.run(&open.endpoints(), &set).await?.with_code(0)?;
    ann.run(&open.endpoints(), &["login"]).await?.refused("has no logins")?;
    open.finish().and(cluster.finish())
}
