//! The ports that only show: the remote view, and metrics on loopback.

use super::*;
use labkeeper_tests::ports::Port;
use labkeeper_tests::{Setup, alarms};
use std::time::Instant;

const SHOWN: [&str; 6] = ["/api/v1/access/me", "/api/v1/tags", "/api/v1/alarms", "/api/v1/cluster", "/lite", "/api/v1/live"];

/// Tries every route of the whole API with every method.
async fn has_only(client: &Client, listed: &[&str]) -> anyhow::Result<()> {
    for (_, path) in table()?.calls.values().flat_map(Row::routes) {
        for method in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
            let status = client.request(method, path, &[], "").await?.status;
            assert_eq!(matches!(status, 404 | 405), method != "GET" || !listed.contains(&path), "{method} {path}: {status}");
        }
    }
    Ok(())
}

fn is_discreet(told: &str) -> anyhow::Result<()> {
    let leak = ["night-shift", "private matter", "Call ann", "127.0.0.1"].into_iter().find(|word| told.contains(word));
    ensure!(leak.is_none(), "a guest is told {leak:?}: {told}");
    Ok(())
}

#[tokio::test]
async fn guests_see_values_and_alarms_and_nothing_else() -> anyhow::Result<()> {
    let (view, metrics) = (Port::reserve()?, Port::reserve()?);
    let listen = format!("view = \"{}\"\nview_for = \"anyone\"\nmetrics = \"{}\"", view.address(), metrics.address());
    let cluster = Setup::new(1, lab()?).with_listen(&listen).closed().start().await?;
    let (guest, scraper) = (Client::new(view.address(), view.address())?, Client::new(metrics.address(), metrics.address())?);
    has_only(&guest.with_token(&cluster.admin_token()?), &SHOWN).await?;
    has_only(&scraper, &["/metrics", "/metrics/tags"]).await?;
    ensure!(scraper.get("/metrics").await?.1.contains("labkeeper_ready 1") && guest.status().await.is_err());

    let (began, mut socket) = (Instant::now(), live(&guest, None).await?);
    let operator = cluster.nodes[0].client.with_token(&cluster.token("night-shift", &["operator"]).await?.secret);
    taken(post(&operator, "commands", setting(TAG, 77)).await?)?;
    wait::until("the alarm is raised", wait::SOON, || async {
        alarms::alarm(&operator, ALARM).await?.active.then_some(()).context("not yet")
    })
    .await?;
    taken(post(&operator, "alarms/acknowledge", json!({ "alarm": ALARM, "occurrence": 1, "comment": "private matter" })).await?)?;
    for path in &SHOWN[1..5] {
        let (status, body) = guest.get(path).await?;
        ensure!(status == 200 && body.contains("cryo"), "{path}: {status} {body}");
        ensure!(is_discreet(&operator.get(path).await?.1).is_err(), "{path} has nothing to leave out");
        is_discreet(&body)?;
    }
    let (mut frames, mut has_setpoint, mut has_alarm) = (0, false, false);
    while frames < 8 || !has_setpoint || !has_alarm {
        ensure!(began.elapsed() < wait::SOON * 4, "{frames} frames, setpoint {has_setpoint}, alarm {has_alarm}");
        let told = next(&mut socket).await?;
        is_discreet(&format!("{told:?}"))?;
        match told {
            Kind::Snapshot(v1::LiveSnapshot { tags, .. }) | Kind::Changes(v1::LiveChanges { tags, .. }) => {
                has_setpoint |= tags.iter().any(|tag| tag.setpoint.is_some());
            }
            Kind::Alarms(told) => has_alarm |= told.alarms.iter().any(|alarm| alarm.alarm == ALARM && alarm.acknowledged),
            Kind::Frame(_) => {
                frames += 1;
                taken(post(&operator, "commands", setting(TAG, 80 + frames)).await?)?;
            }
            Kind::Audit(_) | Kind::Command(_) => bail!("a guest is told {told:?}"),
            _ => {}
        }
    }
    ensure!(f64::from(frames) <= 2.0 + 2.0 * began.elapsed().as_secs_f64(), "{frames} frames in {:?}", began.elapsed());

    let mut others = vec![];
    for seat in 2..=51 {
        let mut socket = live(&guest, None).await?;
        assert_eq!(refusal(&mut socket).await?, (seat > 50).then_some(ErrorCode::Overloaded), "guest {seat}");
        others.push(socket);
    }
    cluster.finish()
}

#[tokio::test]
async fn the_view_wants_a_token_unless_told_otherwise_also_on_an_open_site() -> anyhow::Result<()> {
    let view = Port::reserve()?;
    let cluster = Setup::new(1, Lab::spread(1)?).with_listen(&format!("view = \"{}\"", view.address())).closed().start().await?;
    let (guest, token) =
        (Client::new(view.address(), view.address())?.trusting(&cluster.ca()?)?, cluster.token("hall", &["viewer"]).await?);
    taken(post(&cluster.nodes[0].client, "access", json!({ "closed": false, "reason": "old scripts" })).await?)?;
    let you = taken(get(&guest, "access/me").await?)?;
    ensure!(you["remoteView"] == true && you["closed"] == true, "{you}");
    for path in &SHOWN[1..5] {
        assert_eq!((guest.get(path).await?.0, guest.with_token(&token.secret).get(path).await?.0), (401, 200), "{path}");
    }
    assert_eq!(refusal(&mut live(&guest, None).await?).await?, Some(ErrorCode::ProofNeeded));
    assert_eq!(refusal(&mut live(&guest, Some(&token.secret)).await?).await?, None);
    cluster.finish()
}
