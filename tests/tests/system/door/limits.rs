//! Requests that come the wrong way, and too much of anything: each is refused with its own message.

use super::*;
use base64::Engine as _;
use labkeeper_proto::v1::access_service_client::AccessServiceClient;
use labkeeper_tests::{Cluster, Setup, alarms};
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

const IN_CLEAR: [(&str, &str); 2] = [("x-forwarded-for", "10.0.0.7"), ("x-forwarded-proto", "http")];

#[tokio::test]
async fn foreign_pages_rebound_names_and_tokens_in_the_open_are_refused() -> anyhow::Result<()> {
    let cluster = Setup::new(1, Lab::spread(1)?).with_listen(&format!("{BEHIND_PROXY}\nnames = [\"cryo.lab\"]")).closed().start().await?;
    let (admin, address) = (&cluster.nodes[0].client, cluster.nodes[0].http.address());
    let (nobody, tags) = (admin.nobody(), async |headers: &[(&str, &str)]| admin.request("GET", "/api/v1/tags", headers, "").await);

    let (foreign, rebound) =
        ([("origin", "https://elsewhere.example")], [("host", "rebound.example"), ("origin", "https://rebound.example")]);
    refused(&tags(&foreign).await?, 403, ErrorCode::ForeignOrigin)?;
    refused(&tags(&rebound[..1]).await?, 403, ErrorCode::UnknownHost)?;
    ensure!(admin.socket("/api/v1/live", &foreign).await.is_err() && admin.socket("/api/v1/live", &rebound).await.is_err());
    taken(tags(&[("host", "Cryo.lab:7680"), ("origin", "https://Cryo.lab:7680")]).await?)?;
    let own = format!("https://{address}");
    let unproven = nobody.request("GET", "/api/v1/tags", &[("host", "localhost"), ("origin", &own)], "").await?;
    assert_eq!((unproven.status, unproven.header("access-control-allow-origin")), (401, own.as_str()), "a page can read its refusal");
    let page = nobody.request("GET", "/", &[], "").await?;
    ensure!(page.header("content-security-policy").contains(&format!("connect-src 'self' {own} wss://{address};")), "{:?}", page.headers);

    let sent_on = nobody.request("GET", "/trends?tag=a", &IN_CLEAR, "").await?;
    assert_eq!((sent_on.status, sent_on.header("location")), (307, format!("{own}/trends?tag=a").as_str()));
    assert_eq!(nobody.request("GET", "/ca.crt", &IN_CLEAR, "").await?.body, cluster.ca()?);
    taken(get(&admin.in_clear(), "tags").await?).context("loopback may stay clear")?;
    refused(&nobody.request("POST", "/api/v1/access/login", &IN_CLEAR, "{}").await?, 403, ErrorCode::TokenInClear)?;
    let (in_url, in_clear) = (cluster.token("in-url", &["viewer"]).await?.secret, cluster.token("in-clear", &["viewer"]).await?.secret);
    refused(&get(&nobody, &format!("tags?access_token={in_url}")).await?, 400, ErrorCode::TokenInUrl)?;
    refused(&admin.with_token(&in_clear).request("GET", "/api/v1/tags", &IN_CLEAR, "").await?, 403, ErrorCode::TokenInClear)?;
    wait::until("both are marked", wait::SOON, || async {
        let listed: v1::ListTokensResponse = serde_json::from_value(taken(get(admin, "tokens").await?)?)?;
        ensure!(listed.tokens.iter().all(|token| token.exposed == ["in-url", "in-clear"].contains(&token.label.as_str())), "{listed:?}");
        Ok(())
    })
    .await?;
    ensure!(!cluster.nodes[0].log().contains(&in_url) && !get(admin, "audit").await?.body.contains(&in_url));

    let typed = format!("Basic {}", base64::engine::general_purpose::STANDARD.encode(format!("ann:{}", cluster.admin_token()?)));
    ensure!(nobody.request("GET", "/lite", &[], "").await?.header("www-authenticate").starts_with("Basic"));
    assert_eq!(nobody.request("GET", "/lite", &[("authorization", &typed)], "").await?.status, 200);
    refused(&tags(&[("authorization", &typed)]).await?, 401, ErrorCode::ProofNeeded)?;

    taken(post(admin, "access", json!({ "closed": false, "reason": "old scripts" })).await?)?;
    taken(tags(&[rebound[0], ("authorization", "Bearer of-a-proxy")]).await?).context("scripts go on under any name")?;
    let told = tags(&rebound).await?;
    refused(&told, 403, ErrorCode::UnknownHost)?;
    ensure!(told.body.contains(r#"names = [\"rebound.example\"]"#), "{}", told.body);
    cluster.finish()
}

/// A connection from another address of loopback, if a request on it is answered.
async fn visit(to: SocketAddr, from: u8, more: &str) -> anyhow::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(([127, 0, 0, from], 0).into())?;
    let mut stream = socket.connect(to).await?;
    ask(&mut stream, more).await?;
    Ok(stream)
}

async fn ask(stream: &mut TcpStream, more: &str) -> anyhow::Result<()> {
    stream.write_all(format!("HEAD /api/v1/control HTTP/1.1\r\nhost: localhost\r\n{more}\r\n").as_bytes()).await?;
    let mut head = vec![];
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    Ok(())
}

#[tokio::test]
async fn strangers_get_little_room_and_time_and_a_token_gets_its_share() -> anyhow::Result<()> {
    let cluster = Cluster::closed(1).await?;
    let (admin, port) = (&cluster.nodes[0].client, cluster.nodes[0].http.address());
    let mut proven = visit(port, 2, &format!("authorization: Bearer {}\r\n", cluster.admin_token()?)).await?;
    let mut unproven = futures::future::try_join_all((0..32).map(|_| visit(port, 2, ""))).await?;
    ensure!(visit(port, 2, "").await.is_err(), "one address has 33 unproven connections");
    visit(port, 3, "").await?;
    unproven[0].write_all(b"GET / HTTP/1.1\r\nhost: loc").await?;
    let mut silent = admin.socket("/api/v1/live", &[]).await?;

    let padded = |bytes: usize| format!("{{}}{}", " ".repeat(bytes - 2));
    for (path, bytes, is_taken) in [
        ("access/login", 16 << 10, true),
        ("access/login", (16 << 10) + 1, false),
        ("commands", (1 << 20) + 1, false),
        ("site/plan", 2 << 20, true),
    ] {
        let answer = admin.apart().request("POST", &format!("/api/v1/{path}"), &[], padded(bytes)).await?;
        assert_eq!(code(&answer) != Some(ErrorCode::TooLarge), is_taken, "{bytes} bytes to {path}: {}", answer.body);
    }
    let long = v1::LoginRequest { password: "x".repeat(16 << 10), ..Default::default() };
    assert_eq!(code_of(AccessServiceClient::new(admin.nobody().channel()).login(long).await), Some(ErrorCode::TooLarge));

    let greedy = admin.with_token(&cluster.token("greedy", &["viewer"]).await?.secret);
    let mut streams = vec![];
    for client in [(); 8].map(|()| greedy.apart()) {
        let watch = async |_| alarms::service(&client).watch_alarms(v1::WatchAlarmsRequest::default()).await;
        streams.extend(futures::future::try_join_all((0..128).map(watch)).await?);
    }
    refused(&get(&greedy, "tags").await?, 429, ErrorCode::Overloaded)?;
    taken(get(admin, "tags").await?)?;
    drop(streams);
    wait::until("there is room again", wait::SOON, || async { taken(get(&greedy, "tags").await?) }).await?;

    for mut stream in unproven {
        tokio::time::timeout(wait::SOON * 2, stream.read_to_end(&mut vec![])).await.context("a stranger who asks for nothing stays")??;
    }
    assert_eq!(refusal(&mut silent).await?, Some(ErrorCode::ProofNeeded));
    ask(&mut proven, "").await?;
    visit(port, 2, "").await?;
    cluster.finish()
}
