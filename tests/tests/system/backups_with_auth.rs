//! Tests backup, restore and recovery of a site with authentication. Authentication must stay on,
//! and keys and secrets must not leak.

use crate::backups::{CRYO, expect_failure};
use crate::host_maintenance::wait_for_voters;
use crate::recovery::expect_superseded_exit;
use labkeeper_keys::Keyring;
use labkeeper_tests::chaos::outage::set_and_verify_each;
use labkeeper_tests::harness::auth::PASSWORD;
use labkeeper_tests::harness::procedure::{run_line, run_script};
use labkeeper_tests::{Cluster, MockReceivers};

fn wipe(cluster: &mut Cluster, index: usize) -> anyhow::Result<()> {
    cluster.nodes[index].kill9()?;
    Ok(std::fs::remove_dir_all(cluster.nodes[index].data_dir())?)
}

async fn invite(cluster: &Cluster) -> anyhow::Result<String> {
    cluster
        .run_on_admin_socket(0, &["cluster", "invite", "--json"])
        .await?
        .with_code(0)?
        .text("code")
}

#[tokio::test]
async fn restore_recovers_or_replaces_keys_and_backups_leak_no_secret() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with_auth(1).await?;
    let pager = MockReceivers::start().await?;
    let set_secret = format!(
        "echo '{}' | labkeeper secret set pager --endpoint /var/lib/labkeeper/admin.sock",
        pager.webhook()
    );
    run_line(&mut cluster, 0, &set_secret).await?.with_code(0)?;
    let route = pager
        .site_toml()
        .replace(&format!("{:?}", pager.webhook()), "{ secret = \"pager\" }");
    std::fs::write(
        cluster.site_file(),
        cluster.lab().site_toml().to_owned() + &route,
    )?;
    run_line(&mut cluster, 0, "labkeeper site apply /srv/site.toml --yes")
        .await?
        .with_code(0)?;
    cluster.add_user("bob", &["engineer"]).await?;
    let bob = cluster.log_in("bob").await?;
    let endpoints = cluster.endpoints();
    let file = cluster.dir().join("site.lkb").display().to_string();
    bob.run(&endpoints, &["backup", &file])
        .await?
        .expect_error("forbidden")?;
    let operator = cluster.nodes[0]
        .client
        .with_token(&cluster.create_token("shift", &["operator"]).await?.secret);
    for (reader, expected) in [
        (&cluster.nodes[0].client, "notify.ops"),
        (&operator, "notify...\""),
    ] {
        let audit = reader.request("GET", "/api/v1/audit", &[], "").await?.body;
        assert!(audit.contains(expected), "{audit}");
    }
    expect_failure(
        &mut cluster,
        0,
        "echo short | labkeeper backup short.lkb --keys",
        (1, "LAB1022"),
    )
    .await?;
    std::fs::write(
        cluster.dir().join("passphrase"),
        "correct cryostat staple\n",
    )?;
    run_script(&mut cluster, "backup-keys").await?;
    expect_failure(
        &mut cluster,
        0,
        "labkeeper backup /srv/site.lkb",
        (1, "LAB4019"),
    )
    .await?;
    let bytes = std::fs::read(&file)?;
    let ca = cluster.ca()?;
    let keys = Keyring::open(&cluster.nodes[0].data_dir(), vec![])?
        .export_site_keys()?
        .authorities
        .remove(0);
    let texts = [
        pager.webhook(),
        PASSWORD.into(),
        cluster.admin_token()?,
        cluster.token_of("bob")?,
    ]
    .map(String::into_bytes);
    for (n, secret) in texts.iter().chain([&keys.key, &keys.seal]).enumerate() {
        assert!(
            !bytes.windows(secret.len()).any(|window| window == secret),
            "secret {n} is in the backup"
        );
    }

    wipe(&mut cluster, 0)?;
    expect_failure(
        &mut cluster,
        0,
        "echo another passphrase | labkeeper restore /srv/site.lkb --keys --yes",
        (1, "LAB1022"),
    )
    .await?;
    run_script(&mut cluster, "restore-keys").await?;
    cluster.wait_settled().await?;
    assert_eq!(cluster.ca()?, ca);
    cluster
        .run_as_admin(&["notify", "test", "ops", "--timeout", "15s"])
        .await?
        .with_code(0)?;
    bob.run(&endpoints, &["get", CRYO])
        .await?
        .expect_error("LAB800")?;

    // Restore a backup without keys over a data directory that still has them.
    let backup_and_restore = "labkeeper backup plain.lkb && systemctl stop labkeeper && labkeeper restore plain.lkb --set-aside --yes";
    run_line(
        &mut cluster,
        0,
        &format!("{backup_and_restore} && systemctl start labkeeper"),
    )
    .await?
    .with_code(0)?;
    assert_eq!(cluster.ca()?, ca);

    wipe(&mut cluster, 0)?;
    expect_failure(
        &mut cluster,
        0,
        "labkeeper restore plain.lkb --keys --yes",
        (1, "neither the backup nor"),
    )
    .await?;
    expect_failure(
        &mut cluster,
        0,
        "labkeeper restore /srv/site.lkb --yes",
        (1, "LAB4019"),
    )
    .await?;
    let restored = run_line(
        &mut cluster,
        0,
        "labkeeper restore /srv/site.lkb --yes --accept-loss",
    )
    .await?
    .with_code(0)?;
    assert!(
        restored.err.contains("labkeeper secret set pager"),
        "{restored:?}"
    );
    cluster.nodes[0].launch()?;
    cluster.use_credentials()?;
    cluster.wait_settled().await?;
    assert_ne!(cluster.ca()?, ca);
    assert!(
        cluster.nodes[0]
            .client
            .without_token()
            .status()
            .await
            .is_err(),
        "authentication must still be required"
    );
    run_line(&mut cluster, 0, &set_secret).await?.with_code(0)?;
    cluster
        .run_on_admin_socket(0, &["notify", "test", "ops", "--timeout", "15s"])
        .await?
        .with_code(0)?;

    cluster
        .run_on_admin_socket(0, &["access", "open", "--reason", "a test"])
        .await?
        .with_code(0)?;
    let new_file = format!("{file}.new");
    cluster
        .cli_for("passer-by")?
        .run(&endpoints, &["backup", &new_file])
        .await?
        .expect_error("only an admin may back up")?;
    cluster.finish()
}

#[tokio::test]
async fn authenticated_site_survives_restart_replacement_and_recovery() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with_auth(3).await?;
    let survivor = [cluster.nodes[0].client.clone()];
    run_line(
        &mut cluster,
        2,
        "LABKEEPER_CREDENTIALS=none labkeeper restart",
    )
    .await?
    .with_code(0)?;
    wipe(&mut cluster, 1)?;
    cluster.nodes[1].client = cluster.nodes[1].client.without_token().without_tls();
    cluster.nodes[1].start().await?;
    expect_failure(
        &mut cluster,
        1,
        "labkeeper cluster replace lab-b --to lab-a:7600",
        (1, "code"),
    )
    .await?;
    let replace = format!(
        "labkeeper cluster replace lab-b --to lab-a:7600 --code {}",
        invite(&cluster).await?
    );
    run_line(&mut cluster, 1, &replace).await?.with_code(0)?;
    cluster.use_credentials()?;
    wait_for_voters(&survivor[0], &["lab-a", "lab-b", "lab-c"]).await?;

    cluster.nodes[0].stop().await?;
    expect_failure(
        &mut cluster,
        0,
        "labkeeper cluster recover --lost lab-b,lab-c --yes",
        (1, "LAB1017"),
    )
    .await?;
    cluster.nodes[1].kill9()?;
    cluster.nodes[2].kill9()?;
    cluster.nodes[0].start().await?;
    run_script(&mut cluster, "recover").await?;
    set_and_verify_each(&survivor, CRYO, 1..2).await?;
    cluster.nodes[1].launch()?;
    cluster.nodes[2].launch()?;
    for index in [1, 2] {
        expect_superseded_exit(&mut cluster.nodes[index]).await?;
        let rejoin = format!(
            "labkeeper rejoin --code {} && systemctl start labkeeper",
            invite(&cluster).await?
        );
        run_line(&mut cluster, index, &rejoin).await?.with_code(0)?;
    }
    wait_for_voters(&survivor[0], &["lab-a", "lab-b", "lab-c"]).await?;
    cluster
        .run_as_admin(&["cluster", "rekey"])
        .await?
        .with_code(0)?;
    cluster.finish()
}
