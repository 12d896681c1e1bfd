//! Tests passwords and login sessions. A session is valid on every node, and password guessing
//! cannot lock users out or disturb the cluster.

use super::*;
use futures::future::try_join_all;
use labkeeper_tests::harness::auth::PASSWORD;
use labkeeper_tests::{Lab, Setup, timing};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

async fn login(
    client: &Client,
    from: &str,
    name: &str,
    password: &str,
) -> anyhow::Result<HttpResponse> {
    let body = json!({ "name": name, "password": password }).to_string();
    client
        .without_token()
        .request(
            "POST",
            "/api/v1/access/login",
            &[("x-forwarded-for", from)],
            body,
        )
        .await
}

fn token_in(response: HttpResponse) -> anyhow::Result<String> {
    Ok(expect_ok(response)?["token"]
        .as_str()
        .context("a token")?
        .to_owned())
}

#[tokio::test]
async fn session_is_valid_on_every_node_and_limited_to_its_user() -> anyhow::Result<()> {
    let cluster = Setup::new(3, Lab::for_nodes(3)?)
        .with_auth()
        .with_long_lease()
        .start()
        .await?;
    let nodes = cluster.clients();
    cluster.add_user("bob", &["operator"]).await?;
    let wrong_password = login(&nodes[1], "", "bob", "wrong").await?;
    let unknown_user = login(&nodes[1], "", "my-password", PASSWORD).await?;
    expect_error(&wrong_password, 401, ErrorCode::LoginFailed)?;
    assert_eq!(
        wrong_password.body, unknown_user.body,
        "the error must not reveal whether the user exists"
    );
    let session = token_in(login(&nodes[0], "10.6.6.6", "bob", PASSWORD).await?)?;
    for node in nodes.iter().rev() {
        let identity = expect_ok(get(&node.with_token(&session), "access/me").await?)?;
        assert_eq!(
            json!([identity["name"], identity["proof"], identity["grants"]]),
            json!(["bob", "password", ["operator"]])
        );
    }
    let bob = nodes[2].with_token(&session);
    assert_eq!(
        expect_ok(get(&bob, "tokens").await?)?["tokens"]
            .as_array()
            .map(Vec::len),
        Some(1),
        "the admin's tokens must not be listed"
    );
    assert_eq!(
        wait_for_audit_entry(&nodes[0], |entry| entry.action == "login")
            .await?
            .from,
        "127.0.0.1",
        "x-forwarded-for must be trusted only from a proxy"
    );

    let ticket = expect_ok(post(&bob, "access/ticket", json!({})).await?)?;
    assert_eq!(
        token_in(post(&bob.without_token(), "access/login", ticket.clone()).await?)?,
        session
    );
    expect_error(
        &post(&bob.without_token(), "access/login", ticket).await?,
        401,
        ErrorCode::LoginFailed,
    )?;

    let new_password = "argon boils at 87";
    expect_error(
        &post(
            &bob,
            "people/password",
            json!({ "name": "ann", "password": new_password }),
        )
        .await?,
        403,
        ErrorCode::Forbidden,
    )?;
    expect_error(
        &post(&bob, "tokens/revoke", json!({ "person": "ann" })).await?,
        403,
        ErrorCode::Forbidden,
    )?;
    expect_error(
        &post(&bob, "people/password", json!({ "password": new_password })).await?,
        401,
        ErrorCode::LoginFailed,
    )?;
    expect_error(
        &post(
            &bob,
            "people/password",
            json!({ "password": "short", "oldPassword": PASSWORD }),
        )
        .await?,
        400,
        ErrorCode::WeakPassword,
    )?;
    expect_ok(
        post(
            &bob,
            "people/password",
            json!({ "password": new_password, "oldPassword": PASSWORD }),
        )
        .await?,
    )?;
    expect_error(
        &login(&nodes[1], "", "bob", PASSWORD).await?,
        401,
        ErrorCode::LoginFailed,
    )?;
    let others = [
        token_in(login(&nodes[1], "", "bob", new_password).await?)?,
        token_in(post(&bob, "tokens", json!({ "label": "scan" })).await?)?,
    ];
    expect_ok(post(&bob, "tokens/revoke", json!({ "person": "bob" })).await?)?;
    for token in others.iter().chain([&session]) {
        expect_error(
            &get(&bob.with_token(token), "tags").await?,
            401,
            ErrorCode::TokenEnded,
        )?;
    }
    cluster.add_user("cy", &["admin"]).await?;
    let cy = cluster.log_in("cy").await?;
    let endpoints = cluster.endpoints();
    let unattended_session = nodes[0].with_token(&cluster.token_of("cy")?);
    expect_error(
        &post(
            &unattended_session,
            "people/password",
            json!({ "password": new_password }),
        )
        .await?,
        401,
        ErrorCode::LoginFailed,
    )?;
    cy.run_with_input(
        &endpoints,
        &["user", "password"],
        &format!("{PASSWORD}\n{new_password}\n"),
    )
    .await?
    .with_code(0)?;
    wait_for_audit_entry(&nodes[0], |entry| {
        entry.target == "Login" && entry.actor != "bob"
    })
    .await?;
    ensure!(
        !get(&nodes[0], "audit").await?.body.contains("my-password"),
        "an unknown user name was stored in the audit log"
    );
    cluster.finish()
}

#[tokio::test]
async fn password_guessing_locks_no_user_out_and_causes_no_election() -> anyhow::Result<()> {
    const GUESSES: usize = 10_000;
    // With the default timing, a busy host can cause an election by itself.
    let node_toml = if timing::is_checked() {
        ""
    } else {
        crate::slow_links::TIMING
    };
    let cluster = Setup::new(3, Lab::standard()?)
        .with_node_toml(node_toml)
        .with_listen(BEHIND_PROXY)
        .with_auth()
        .start()
        .await?;
    let node = &cluster.nodes[cluster.leader().await?].client;
    expect_ok(post(node, "people/password", json!({ "password": PASSWORD })).await?)?;
    let term = node.status().await?.term;
    let started_at = Instant::now();
    let sent = AtomicUsize::new(0);
    let checked = AtomicUsize::new(0);

    // One address guesses the admin's password. Another tries many user names.
    let guess = async |_| {
        while let n @ ..GUESSES = sent.fetch_add(1, Ordering::Relaxed) {
            let (from, name) = if n % 50 == 0 {
                ("10.0.0.67", format!("user-{n}"))
            } else {
                ("10.0.0.66", "ann".to_owned())
            };
            let response = login(node, from, &name, &format!("guess number {n}")).await?;
            expect_error(&response, 429, ErrorCode::LoginDelayed)
                .or_else(|_| expect_error(&response, 401, ErrorCode::LoginFailed))?;
            checked.fetch_add(
                usize::from(response.status == 401 && name == "ann"),
                Ordering::Relaxed,
            );
        }
        anyhow::Ok(())
    };
    let admin_login = async {
        let has_started = || async {
            (sent.load(Ordering::Relaxed) >= 500)
                .then_some(())
                .context("too few")
        };
        wait::until("the guessing to start", wait::SOON * 4, has_started).await?;
        let login_started_at = Instant::now();
        let session = token_in(login(node, "10.0.0.7", "ann", PASSWORD).await?)?;
        println!("the admin logged in after {:?}", login_started_at.elapsed());
        ensure!(
            sent.load(Ordering::Relaxed) < GUESSES,
            "the admin could log in only after the guessing ended"
        );
        expect_ok(
            node.with_token(&session)
                .request(
                    "GET",
                    "/api/v1/people",
                    &[("x-forwarded-for", "10.0.0.66")],
                    "",
                )
                .await?,
        )
    };
    tokio::try_join!(try_join_all((0..12).map(guess)), admin_login)?;

    let seconds = started_at.elapsed().as_secs();
    let checked = checked.into_inner() as u64;
    let allowed = 5 + u64::from((seconds + 1).ilog2()) + seconds / 60;
    ensure!(
        (5..=allowed).contains(&checked),
        "{checked} guesses at one account were checked in {seconds} s"
    );
    assert_eq!(node.status().await?.term, term, "there was an election");
    wait_for_audit_entry(node, |entry| {
        entry.action == "refusal" && entry.actor == "ann" && entry.from == "10.0.0.66"
    })
    .await?;
    let refusals = audit(node)
        .await?
        .entries
        .iter()
        .filter(|entry| entry.action == "refusal")
        .count() as u64;
    ensure!(
        refusals <= 6 * (started_at.elapsed().as_secs() / 60 + 1),
        "too many audit entries for refusals: {refusals}"
    );
    cluster.finish()
}
