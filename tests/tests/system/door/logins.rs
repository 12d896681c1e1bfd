//! Passwords and sessions: good at every node, and no lever for whoever guesses.

use super::*;
use futures::future::try_join_all;
use labkeeper_tests::closed::PASSWORD;
use labkeeper_tests::{Cluster, Setup};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

async fn login(client: &Client, from: &str, name: &str, password: &str) -> anyhow::Result<Answer> {
    let body = json!({ "name": name, "password": password }).to_string();
    client.nobody().request("POST", "/api/v1/access/login", &[("x-forwarded-for", from)], body).await
}

fn token_in(answer: Answer) -> anyhow::Result<String> {
    Ok(taken(answer)?["token"].as_str().context("a token")?.to_owned())
}

#[tokio::test]
async fn a_session_counts_at_every_node_at_once_and_is_its_persons_alone() -> anyhow::Result<()> {
    let cluster = Cluster::closed(3).await?;
    let nodes = cluster.clients();
    cluster.person("bob", &["operator"]).await?;
    let (wrong, unknown) = (login(&nodes[1], "", "bob", "wrong").await?, login(&nodes[1], "", "my-password", PASSWORD).await?);
    refused(&wrong, 401, ErrorCode::LoginFailed)?;
    assert_eq!(wrong.body, unknown.body, "who has a name here is not told");
    let session = token_in(login(&nodes[0], "10.6.6.6", "bob", PASSWORD).await?)?;
    for node in nodes.iter().rev() {
        let you = taken(get(&node.with_token(&session), "access/me").await?)?;
        assert_eq!(json!([you["name"], you["proof"], you["grants"]]), json!(["bob", "password", ["operator"]]));
    }
    let bob = nodes[2].with_token(&session);
    assert_eq!(taken(get(&bob, "tokens").await?)?["tokens"].as_array().map(Vec::len), Some(1), "the admin's are not shown");
    assert_eq!(in_audit(&nodes[0], |entry| entry.action == "login").await?.from, "127.0.0.1", "only a proxy is believed");

    let ticket = taken(post(&bob, "access/ticket", json!({})).await?)?;
    assert_eq!(token_in(post(&bob.nobody(), "access/login", ticket.clone()).await?)?, session);
    refused(&post(&bob.nobody(), "access/login", ticket).await?, 401, ErrorCode::LoginFailed)?;

    let new = "argon boils at 87";
    refused(&post(&bob, "people/password", json!({ "name": "ann", "password": new })).await?, 403, ErrorCode::Forbidden)?;
    refused(&post(&bob, "tokens/revoke", json!({ "person": "ann" })).await?, 403, ErrorCode::Forbidden)?;
    refused(&post(&bob, "people/password", json!({ "password": new })).await?, 401, ErrorCode::LoginFailed)?;
    refused(&post(&bob, "people/password", json!({ "password": "short", "oldPassword": PASSWORD })).await?, 400, ErrorCode::WeakPassword)?;
    taken(post(&bob, "people/password", json!({ "password": new, "oldPassword": PASSWORD })).await?)?;
    refused(&login(&nodes[1], "", "bob", PASSWORD).await?, 401, ErrorCode::LoginFailed)?;
    let others = [token_in(login(&nodes[1], "", "bob", new).await?)?, token_in(post(&bob, "tokens", json!({ "label": "scan" })).await?)?];
    taken(post(&bob, "tokens/revoke", json!({ "person": "bob" })).await?)?;
    for token in others.iter().chain([&session]) {
        refused(&get(&bob.with_token(token), "tags").await?, 401, ErrorCode::TokenEnded)?;
    }
    cluster.person("cy", &["admin"]).await?;
    let (cy, at) = (cluster.logged_in("cy").await?, cluster.endpoints());
    let left_open = nodes[0].with_token(&cluster.token_of("cy")?);
    refused(&post(&left_open, "people/password", json!({ "password": new })).await?, 401, ErrorCode::LoginFailed)?;
    cy.fed(&at, &["user", "password"], &format!("{PASSWORD}\n{new}\n")).await?.with_code(0)?;
    in_audit(&nodes[0], |entry| entry.target == "Login" && entry.actor != "bob").await?;
    ensure!(!get(&nodes[0], "audit").await?.body.contains("my-password"), "what was typed as a name is kept");
    cluster.finish()
}

#[tokio::test]
async fn ten_thousand_wrong_passwords_keep_nobody_out_and_disturb_nothing() -> anyhow::Result<()> {
    const GUESSES: usize = 10_000;
    let cluster = Setup::new(3, Lab::standard()?).with_listen(BEHIND_PROXY).closed().start().await?;
    let node = &cluster.nodes[cluster.leader().await?].client;
    taken(post(node, "people/password", json!({ "password": PASSWORD })).await?)?;
    let (term, began, sent, checked) = (node.status().await?.term, Instant::now(), AtomicUsize::new(0), AtomicUsize::new(0));

    // One address tries the admin's password, another one name after name.
    let guess = async |_| {
        while let n @ ..GUESSES = sent.fetch_add(1, Ordering::Relaxed) {
            let (from, name) = if n % 50 == 0 { ("10.0.0.67", format!("user-{n}")) } else { ("10.0.0.66", "ann".to_owned()) };
            let answer = login(node, from, &name, &format!("guess number {n}")).await?;
            refused(&answer, 429, ErrorCode::LoginDelayed).or_else(|_| refused(&answer, 401, ErrorCode::LoginFailed))?;
            checked.fetch_add(usize::from(answer.status == 401 && name == "ann"), Ordering::Relaxed);
        }
        anyhow::Ok(())
    };
    let come_in = async {
        let is_on = || async { (sent.load(Ordering::Relaxed) >= 500).then_some(()).context("too few") };
        wait::until("the guessing is on", wait::SOON * 4, is_on).await?;
        let asked = Instant::now();
        let session = token_in(login(node, "10.0.0.7", "ann", PASSWORD).await?)?;
        println!("the admin was in after {:?}", asked.elapsed());
        ensure!(sent.load(Ordering::Relaxed) < GUESSES, "the admin had to wait for the end of it");
        taken(node.with_token(&session).request("GET", "/api/v1/people", &[("x-forwarded-for", "10.0.0.66")], "").await?)
    };
    tokio::try_join!(try_join_all((0..12).map(guess)), come_in)?;

    let seconds = began.elapsed().as_secs();
    let (checked, allowed) = (checked.into_inner() as u64, 5 + u64::from((seconds + 1).ilog2()) + seconds / 60);
    ensure!((5..=allowed).contains(&checked), "{checked} guesses at one account were checked in {seconds} s");
    assert_eq!(node.status().await?.term, term, "an election");
    in_audit(node, |entry| entry.action == "refusal" && entry.actor == "ann" && entry.from == "10.0.0.66").await?;
    let refusals = audit(node).await?.entries.iter().filter(|entry| entry.action == "refusal").count() as u64;
    ensure!(refusals <= 6 * (began.elapsed().as_secs() / 60 + 1), "{refusals} entries of the audit");
    cluster.finish()
}
