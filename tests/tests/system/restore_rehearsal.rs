//! Tests that a backup that is restored on a spare host, as a rehearsal or by mistake, does not
//! affect the real site or its devices.

use crate::backups::{CRYO, expect_failure, wait_for_transition};
use crate::recovery::expect_superseded_exit;
use anyhow::{Context as _, ensure};
use labkeeper_tests::chaos::outage::set_and_verify_each;
use labkeeper_tests::harness::client::value;
use labkeeper_tests::harness::procedure::{run_line, run_script};
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Cluster, MockReceivers, Node};
use std::net::TcpListener;

/// The index of the spare host in `cluster.nodes`, after the site's only node.
const SPARE: usize = 1;

/// Backs up a single-node site, and adds a spare host with `extra_toml` in its configuration.
async fn add_spare(cluster: &mut Cluster, extra_toml: &str) -> anyhow::Result<()> {
    run_line(cluster, 0, "labkeeper backup /srv/site.lkb")
        .await?
        .with_code(0)?;
    let spare = Node::prepare("spare", cluster.dir())?;
    std::fs::write(
        spare.config(),
        spare.config_text(&spare.data_dir(), extra_toml),
    )?;
    cluster.nodes.push(spare);
    Ok(())
}

/// Restores the backup on the spare while the real site is stopped, so that the restore cannot
/// detect it.
async fn restore_while_site_is_down(cluster: &mut Cluster, options: &str) -> anyhow::Result<()> {
    cluster.nodes[0].stop().await?;
    run_line(
        cluster,
        SPARE,
        &format!("labkeeper restore /srv/site.lkb --yes {options}"),
    )
    .await?
    .with_code(0)
    .map(drop)
}

/// Starts the spare while the real site runs. The spare must exit without getting a lease. The real
/// site must raise an alarm and keep working.
async fn check_spare_exits(cluster: &mut Cluster) -> anyhow::Result<()> {
    let session_count = |cluster: &Cluster| {
        cluster.nodes[SPARE]
            .log()
            .matches("opened a session")
            .count()
    };
    let before = session_count(cluster);
    cluster.nodes[SPARE].launch()?;
    expect_superseded_exit(&mut cluster.nodes[SPARE]).await?;
    ensure!(
        cluster.nodes[SPARE].log().contains("still in service") && session_count(cluster) == before,
        "{}",
        cluster.nodes[SPARE].log()
    );
    let real = [cluster.nodes[0].client.clone()];
    wait_for_transition(&real[0], "system/other-site/lab-a", "RAISED").await?;
    let status = run_line(cluster, 0, "labkeeper cluster status")
        .await?
        .with_code(0)?;
    ensure!(
        status.out.contains("a restored copy of this site"),
        "{status:?}"
    );
    set_and_verify_each(&real, CRYO, 20..21).await
}

#[tokio::test]
async fn restored_spare_exits_if_the_real_site_kept_running_without_commands() -> anyhow::Result<()>
{
    let mut cluster = Cluster::start(1).await?;
    add_spare(&mut cluster, "").await?;
    restore_while_site_is_down(&mut cluster, "").await?;
    cluster.nodes[0].start().await?;
    cluster.wait_settled().await?;
    check_spare_exits(&mut cluster).await?;

    // The spare stays stopped while the real site is down, until an operator recovers it.
    let recover = "labkeeper cluster recover --yes";
    expect_failure(&mut cluster, SPARE, recover, (1, "LAB1017")).await?;
    cluster.nodes[0].stop().await?;
    cluster.nodes[SPARE].launch()?;
    expect_superseded_exit(&mut cluster.nodes[SPARE]).await?;
    run_line(
        &mut cluster,
        SPARE,
        &format!("{recover} && systemctl start labkeeper"),
    )
    .await?
    .with_code(0)?;
    cluster.wait_settled().await?;
    cluster.nodes[0].launch()?;
    expect_superseded_exit(&mut cluster.nodes[0]).await?;
    wait_for_transition(
        &cluster.nodes[SPARE].client,
        "system/other-site/spare",
        "RAISED",
    )
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn used_spare_exits_beside_an_authenticated_site_with_or_without_keys() -> anyhow::Result<()>
{
    for options in ["--accept-loss", "--keys < /srv/passphrase"] {
        let mut cluster = Cluster::start_with_auth(1).await?;
        add_spare(&mut cluster, "").await?;
        std::fs::write(
            cluster.dir().join("passphrase"),
            "correct cryostat staple\n",
        )?;
        run_script(&mut cluster, "backup-keys").await?;
        restore_while_site_is_down(&mut cluster, options).await?;
        cluster.nodes[SPARE].launch()?;
        cluster.nodes[SPARE].wait_for_log("control enabled").await?;
        cluster.nodes[SPARE].stop().await?;
        cluster.nodes[0].start().await?;
        set_and_verify_each(&[cluster.nodes[0].client.clone()], CRYO, 1..2).await?;
        check_spare_exits(&mut cluster).await?;
        cluster.finish()?;
    }
    Ok(())
}

#[tokio::test]
async fn rehearsal_runs_beside_the_site_and_contacts_nothing() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(1).await?;
    let pager = MockReceivers::start().await?;
    std::fs::write(
        cluster.site_file(),
        cluster.lab().site_toml().to_owned() + &pager.site_toml(),
    )?;
    cluster.apply().await?;
    let seed = TcpListener::bind("127.0.0.1:0")?;
    seed.set_nonblocking(true)?;
    add_spare(
        &mut cluster,
        &format!("\n[cluster]\nseeds = [\"{}\"]\n", seed.local_addr()?),
    )
    .await?;
    let printed = run_script(&mut cluster, "rehearse").await?;
    ensure!(printed.contains("REHEARSAL"), "{printed}");
    let real = cluster.nodes[0].client.clone();
    let spare = cluster.nodes[SPARE].client.clone();
    // This alarm is raised after five seconds without an owner. A real site would send it to the
    // pager.
    wait_for_transition(&spare, "system/no-keeper/cryo", "RAISED").await?;

    let mut other = Node::prepare("other", cluster.dir())?;
    other.start().await?;
    let joined = labkeeper_tests::harness::cluster::join(
        &other.client,
        &cluster.nodes[SPARE].grpc.address().to_string(),
    )
    .await;
    ensure!(
        format!("{joined:?}").contains("a rehearsal has no other nodes"),
        "{joined:?}"
    );
    cluster.nodes[SPARE].stop().await?;
    for line in [
        "restore /srv/site.lkb --set-aside --yes",
        "cluster recover --yes",
        "rejoin --to lab-a:7600",
    ] {
        expect_failure(
            &mut cluster,
            SPARE,
            &format!("labkeeper {line}"),
            (1, "belongs to a rehearsal"),
        )
        .await?;
    }
    cluster.nodes[SPARE].start().await?;
    wait::until(
        "the rehearsal node to become leader",
        wait::SOON,
        || async {
            let status = spare.status().await?;
            (status.rehearsal && status.leader == "spare")
                .then_some(())
                .with_context(|| format!("{status:?}"))
        },
    )
    .await?;

    set_and_verify_each(std::slice::from_ref(&real), CRYO, 1..2).await?;
    let status = spare.status().await?;
    ensure!(
        status.nodes[0].session.is_none()
            && status
                .segments
                .iter()
                .all(|segment| segment.owner.is_empty()),
        "{status:?}"
    );
    assert_eq!(
        value(&spare.reading(CRYO).await?),
        None,
        "the rehearsal node has read the device"
    );
    assert!(
        pager.keys().is_empty()
            && seed.accept().is_err()
            && real.status().await?.other_site.is_empty()
    );
    cluster.finish()
}
