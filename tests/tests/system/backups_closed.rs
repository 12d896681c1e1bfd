//! What brings a site back, when that site is closed: it stays closed, and its keys go only where they are meant to.

use crate::backups::{CRYO, refused};
use crate::machines::votes;
use crate::recovery::gives_way;
use labkeeper_keys::Keyring;
use labkeeper_tests::closed::PASSWORD;
use labkeeper_tests::outage::drive;
use labkeeper_tests::procedure::{follow, typed};
use labkeeper_tests::{Cluster, Pager};

fn wipe(cluster: &mut Cluster, at: usize) -> anyhow::Result<()> {
    cluster.nodes[at].kill9()?;
    Ok(std::fs::remove_dir_all(cluster.nodes[at].data_dir())?)
}

async fn invite(cluster: &Cluster) -> anyhow::Result<String> {
    cluster.local(0, &["cluster", "invite", "--json"]).await?.with_code(0)?.text("code")
}

#[tokio::test]
async fn keys_come_back_by_their_passphrase_or_are_new_and_no_backup_shows_a_secret() -> anyhow::Result<()> {
    let (mut cluster, pager) = (Cluster::closed(1).await?, Pager::start().await?);
    let seal = format!("echo '{}' | labkeeper secret set pager --endpoint /var/lib/labkeeper/admin.sock", pager.webhook());
    typed(&mut cluster, 0, &seal).await?.with_code(0)?;
    let route = pager.site_toml().replace(&format!("{:?}", pager.webhook()), "{ secret = \"pager\" }");
    std::fs::write(cluster.site_file(), cluster.lab().site_toml().to_owned() + &route)?;
    typed(&mut cluster, 0, "labkeeper site apply /srv/site.toml --yes").await?.with_code(0)?;
    cluster.person("bob", &["engineer"]).await?;
    let (bob, at, file) = (cluster.logged_in("bob").await?, cluster.endpoints(), cluster.dir().join("site.lkb").display().to_string());
    bob.run(&at, &["backup", &file]).await?.refused("forbidden")?;
    let operator = cluster.nodes[0].client.with_token(&cluster.token("shift", &["operator"]).await?.secret);
    for (reader, shown) in [(&cluster.nodes[0].client, "notify.ops"), (&operator, "notify...\"")] {
        let audit = reader.request("GET", "/api/v1/audit", &[], "").await?.body;
        assert!(audit.contains(shown), "{audit}");
    }
    refused(&mut cluster, 0, "echo short | labkeeper backup short.lkb --keys", (1, "LAB1022")).await?;
    std::fs::write(cluster.dir().join("passphrase"), "correct cryostat staple\n")?;
    follow(&mut cluster, "backup-keys").await?;
    let (bytes, ca) = (std::fs::read(&file)?, cluster.ca()?);
    let keys = Keyring::open(&cluster.nodes[0].data_dir(), vec![])?.share()?.authorities.remove(0);
    let texts = [pager.webhook(), PASSWORD.into(), cluster.admin_token()?, cluster.token_of("bob")?].map(String::into_bytes);
    for (n, secret) in texts.iter().chain([&keys.key, &keys.seal]).enumerate() {
        assert!(!bytes.windows(secret.len()).any(|window| window == secret), "secret {n} is in the backup");
    }

    wipe(&mut cluster, 0)?;
    refused(&mut cluster, 0, "echo another passphrase | labkeeper restore /srv/site.lkb --keys --yes", (1, "LAB1022")).await?;
    follow(&mut cluster, "restore-keys").await?;
    cluster.settled().await?;
    assert_eq!(cluster.ca()?, ca);
    cluster.admin(&["notify", "test", "ops", "--timeout", "15s"]).await?.with_code(0)?;
    bob.run(&at, &["get", CRYO]).await?.refused("LAB800")?;

    // A backup without keys, over the data that has them.
    let again = "labkeeper backup plain.lkb && systemctl stop labkeeper && labkeeper restore plain.lkb --keys --set-aside --yes";
    typed(&mut cluster, 0, &format!("{again} && systemctl start labkeeper")).await?.with_code(0)?;
    assert_eq!(cluster.ca()?, ca);

    wipe(&mut cluster, 0)?;
    refused(&mut cluster, 0, "labkeeper restore plain.lkb --keys --yes", (1, "neither the backup nor")).await?;
    let restored = typed(&mut cluster, 0, "labkeeper restore /srv/site.lkb --yes").await?.with_code(0)?;
    assert!(restored.err.contains("labkeeper secret set pager"), "{restored:?}");
    cluster.nodes[0].launch()?;
    cluster.use_credentials()?;
    cluster.settled().await?;
    assert_ne!(cluster.ca()?, ca);
    assert!(cluster.nodes[0].client.nobody().status().await.is_err(), "it is closed");
    typed(&mut cluster, 0, &seal).await?.with_code(0)?;
    cluster.local(0, &["notify", "test", "ops", "--timeout", "15s"]).await?.with_code(0)?;

    cluster.local(0, &["access", "open", "--reason", "a test"]).await?.with_code(0)?;
    cluster.desk("passer-by")?.run(&at, &["backup", &file]).await?.refused("for its admins")?;
    cluster.finish()
}

#[tokio::test]
async fn a_closed_site_is_restarted_replaced_and_recovered() -> anyhow::Result<()> {
    let mut cluster = Cluster::closed(3).await?;
    let survivor = [cluster.nodes[0].client.clone()];
    typed(&mut cluster, 2, "LABKEEPER_CREDENTIALS=none labkeeper restart").await?.with_code(0)?;
    wipe(&mut cluster, 1)?;
    cluster.nodes[1].client = cluster.nodes[1].client.nobody().in_clear();
    cluster.nodes[1].start().await?;
    refused(&mut cluster, 1, "labkeeper cluster replace lab-b --to lab-a:7600", (1, "code")).await?;
    let replace = format!("labkeeper cluster replace lab-b --to lab-a:7600 --code {}", invite(&cluster).await?);
    typed(&mut cluster, 1, &replace).await?.with_code(0)?;
    cluster.use_credentials()?;
    votes(&survivor[0], &["lab-a", "lab-b", "lab-c"]).await?;

    cluster.nodes[0].stop().await?;
    refused(&mut cluster, 0, "labkeeper cluster recover --lost lab-b,lab-c --yes", (1, "LAB1017")).await?;
    cluster.nodes[1].kill9()?;
    cluster.nodes[2].kill9()?;
    cluster.nodes[0].start().await?;
    follow(&mut cluster, "recover").await?;
    drive(&survivor, CRYO, 1..2).await?;
    cluster.nodes[1].launch()?;
    cluster.nodes[2].launch()?;
    for at in [1, 2] {
        gives_way(&mut cluster.nodes[at]).await?;
        let rejoin = format!("labkeeper rejoin --code {} && systemctl start labkeeper", invite(&cluster).await?);
        typed(&mut cluster, at, &rejoin).await?.with_code(0)?;
    }
    votes(&survivor[0], &["lab-a", "lab-b", "lab-c"]).await?;
    cluster.admin(&["cluster", "rekey"]).await?.with_code(0)?;
    cluster.finish()
}
