//! Tests the read-only ports: the remote view, and metrics on loopback.

use super::*;
use labkeeper_tests::Setup;
use labkeeper_tests::harness::alarms;
use labkeeper_tests::harness::ports::Port;
use std::time::Instant;

const VIEW_ROUTES: [&str; 6] = [
    "/api/v1/access/me",
    "/api/v1/tags",
    "/api/v1/alarms",
    "/api/v1/cluster",
    "/lite",
    "/api/v1/live",
];
const SCREEN_ROUTES: [&str; 3] = ["/api/v1/screens", "/api/v1/screens/get", "/api/v1/images"];

/// Tries every API route with every method, and checks that only GET on the `listed` routes exists.
async fn expect_only_routes(client: &Client, listed: &[&str]) -> anyhow::Result<()> {
    for (_, path) in permission_table()?
        .calls
        .values()
        .flat_map(CallPermissions::routes)
    {
        for method in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
            let status = client.request(method, path, &[], "").await?.status;
            assert_eq!(
                matches!(status, 404 | 405),
                method != "GET" || !listed.contains(&path),
                "{method} {path}: {status}"
            );
        }
    }
    Ok(())
}

fn check_no_leak(text: &str) -> anyhow::Result<()> {
    let leak = ["night-shift", "private matter", "Call ann", "127.0.0.1"]
        .into_iter()
        .find(|word| text.contains(word));
    ensure!(leak.is_none(), "the remote view leaks {leak:?}: {text}");
    Ok(())
}

#[tokio::test]
async fn viewers_see_values_and_alarms_and_nothing_else() -> anyhow::Result<()> {
    let view = Port::reserve()?;
    let metrics = Port::reserve()?;
    let listen = format!(
        "view = \"{}\"\nview_for = \"anyone\"\nmetrics = \"{}\"",
        view.address(),
        metrics.address()
    );
    let cluster = Setup::new(1, lab()?)
        .with_listen(&listen)
        .with_auth()
        .start()
        .await?;
    let viewer = Client::new(view.address(), view.address())?;
    let scraper = Client::new(metrics.address(), metrics.address())?;
    expect_only_routes(
        &viewer.with_token(&cluster.admin_token()?),
        &[&VIEW_ROUTES[..], &SCREEN_ROUTES[..]].concat(),
    )
    .await?;
    expect_only_routes(&scraper, &["/metrics", "/metrics/tags"]).await?;
    ensure!(
        scraper
            .get("/metrics")
            .await?
            .1
            .contains("labkeeper_ready 1")
            && viewer.status().await.is_err()
    );

    let started_at = Instant::now();
    let mut socket = open_live_socket(&viewer, None).await?;
    let operator = cluster.nodes[0].client.with_token(
        &cluster
            .create_token("night-shift", &["operator"])
            .await?
            .secret,
    );
    expect_ok(post(&operator, "commands", setpoint_body(TAG, 77)).await?)?;
    wait::until("the alarm to be raised", wait::SOON, || async {
        alarms::alarm(&operator, ALARM)
            .await?
            .active
            .then_some(())
            .context("not yet")
    })
    .await?;
    expect_ok(
        post(
            &operator,
            "alarms/acknowledge",
            json!({ "alarm": ALARM, "occurrence": 1, "comment": "private matter" }),
        )
        .await?,
    )?;
    for path in &VIEW_ROUTES[1..5] {
        let (status, body) = viewer.get(path).await?;
        ensure!(
            status == 200 && body.contains("cryo"),
            "{path}: {status} {body}"
        );
        ensure!(
            check_no_leak(&operator.get(path).await?.1).is_err(),
            "{path} has no private data to redact, so the test proves nothing"
        );
        check_no_leak(&body)?;
    }
    for (revision, title) in [(0, "private matter"), (1, "cryo")] {
        let save =
            json!({ "name": "hall", "screen": { "title": title }, "expectedRevision": revision });
        expect_ok(post(&operator, "screens/save", save).await?)?;
    }
    for path in [
        "/api/v1/screens",
        "/api/v1/screens/get?name=hall&revision=1",
    ] {
        let (status, body) = viewer.get(path).await?;
        ensure!(
            status == 200
                && body.contains("cryo")
                && check_no_leak(&operator.get(path).await?.1).is_err(),
            "{path}: {status} {body}"
        );
        check_no_leak(&body)?;
    }
    let mut frames = 0;
    let mut has_setpoint = false;
    let mut has_alarm = false;
    while frames < 8 || !has_setpoint || !has_alarm {
        ensure!(
            started_at.elapsed() < wait::SOON * 4,
            "{frames} frames, setpoint {has_setpoint}, alarm {has_alarm}"
        );
        let message = next_message(&mut socket).await?;
        check_no_leak(&format!("{message:?}"))?;
        match message {
            Kind::Snapshot(v1::LiveSnapshot { tags, .. })
            | Kind::Changes(v1::LiveChanges { tags, .. }) => {
                has_setpoint |= tags.iter().any(|tag| tag.setpoint.is_some());
            }
            Kind::Alarms(message) => {
                has_alarm |= message
                    .alarms
                    .iter()
                    .any(|alarm| alarm.alarm == ALARM && alarm.acknowledged)
            }
            Kind::Frame(_) => {
                frames += 1;
                expect_ok(post(&operator, "commands", setpoint_body(TAG, 80 + frames)).await?)?;
            }
            Kind::Audit(_) | Kind::Command(_) => bail!("the remote view sent {message:?}"),
            _ => {}
        }
    }
    ensure!(
        f64::from(frames) <= 2.0 + 2.0 * started_at.elapsed().as_secs_f64(),
        "{frames} frames in {:?}",
        started_at.elapsed()
    );

    let mut others = vec![];
    for viewer_count in 2..=51 {
        let mut socket = open_live_socket(&viewer, None).await?;
        assert_eq!(
            next_refusal(&mut socket).await?,
            (viewer_count > 50).then_some(ErrorCode::Overloaded),
            "viewer {viewer_count}"
        );
        others.push(socket);
    }
    cluster.finish()
}

#[tokio::test]
async fn remote_view_needs_a_token_by_default_even_without_authentication() -> anyhow::Result<()> {
    let view = Port::reserve()?;
    let cluster = Setup::new(1, Lab::for_nodes(1)?)
        .with_listen(&format!("view = \"{}\"", view.address()))
        .with_auth()
        .start()
        .await?;
    let viewer = Client::new(view.address(), view.address())?.with_ca(&cluster.ca()?)?;
    let token = cluster.create_token("hall", &["viewer"]).await?;
    expect_ok(
        post(
            &cluster.nodes[0].client,
            "access",
            json!({ "closed": false, "reason": "old scripts" }),
        )
        .await?,
    )?;
    let identity = expect_ok(get(&viewer, "access/me").await?)?;
    ensure!(
        identity["remoteView"] == true && identity["closed"] == true,
        "{identity}"
    );
    for path in &VIEW_ROUTES[1..5] {
        assert_eq!(
            (
                viewer.get(path).await?.0,
                viewer.with_token(&token.secret).get(path).await?.0
            ),
            (401, 200),
            "{path}"
        );
    }
    assert_eq!(
        next_refusal(&mut open_live_socket(&viewer, None).await?).await?,
        Some(ErrorCode::ProofNeeded)
    );
    assert_eq!(
        next_refusal(&mut open_live_socket(&viewer, Some(&token.secret)).await?).await?,
        None
    );
    cluster.finish()
}
