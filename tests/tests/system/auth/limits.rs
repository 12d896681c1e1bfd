//! Tests that unsafe requests and requests over a limit are rejected, each with its own error.

use super::*;
use base64::Engine as _;
use labkeeper_proto::v1::access_service_client::AccessServiceClient;
use labkeeper_tests::harness::alarms;
use labkeeper_tests::{Cluster, Setup};
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

const WITHOUT_TLS: [(&str, &str); 2] = [
    ("x-forwarded-for", "10.0.0.7"),
    ("x-forwarded-proto", "http"),
];

#[tokio::test]
async fn foreign_origins_dns_rebinding_and_exposed_tokens_are_rejected() -> anyhow::Result<()> {
    let cluster = Setup::new(1, Lab::for_nodes(1)?)
        .with_listen(&format!("{BEHIND_PROXY}\nnames = [\"cryo.lab\"]"))
        .with_auth()
        .start()
        .await?;
    let admin = &cluster.nodes[0].client;
    let address = cluster.nodes[0].http.address();
    let anonymous = admin.without_token();
    let get_tags =
        async |headers: &[(&str, &str)]| admin.request("GET", "/api/v1/tags", headers, "").await;

    let foreign = [("origin", "https://elsewhere.example")];
    let rebound = [
        ("host", "rebound.example"),
        ("origin", "https://rebound.example"),
    ];
    expect_error(&get_tags(&foreign).await?, 403, ErrorCode::ForeignOrigin)?;
    expect_error(&get_tags(&rebound[..1]).await?, 403, ErrorCode::UnknownHost)?;
    ensure!(
        admin.socket("/api/v1/live", &foreign).await.is_err()
            && admin.socket("/api/v1/live", &rebound).await.is_err()
    );
    expect_ok(
        get_tags(&[
            ("host", "Cryo.lab:7680"),
            ("origin", "https://Cryo.lab:7680"),
        ])
        .await?,
    )?;
    let port_mismatch =
        get_tags(&[("host", "Cryo.lab"), ("origin", "https://Cryo.lab:8443")]).await?;
    expect_error(&port_mismatch, 403, ErrorCode::ForeignOrigin)?;
    ensure!(
        port_mismatch
            .body
            .contains(r#"the Host header \"Cryo.lab\""#),
        "{}",
        port_mismatch.body
    );
    let own_origin = format!("https://{address}");
    let unauthenticated = anonymous
        .request(
            "GET",
            "/api/v1/tags",
            &[("host", "localhost"), ("origin", &own_origin)],
            "",
        )
        .await?;
    assert_eq!(
        (
            unauthenticated.status,
            unauthenticated.header("access-control-allow-origin")
        ),
        (401, own_origin.as_str()),
        "the web UI must be able to read the error"
    );
    let page = anonymous.request("GET", "/", &[], "").await?;
    ensure!(
        page.header("content-security-policy")
            .contains(&format!("connect-src 'self' {own_origin} wss://{address};")),
        "{:?}",
        page.headers
    );

    let redirect = anonymous
        .request("GET", "/trends?tag=a", &WITHOUT_TLS, "")
        .await?;
    assert_eq!(
        (redirect.status, redirect.header("location")),
        (307, format!("{own_origin}/trends?tag=a").as_str())
    );
    assert_eq!(
        anonymous
            .request("GET", "/ca.crt", &WITHOUT_TLS, "")
            .await?
            .body,
        cluster.ca()?
    );
    expect_ok(get(&admin.without_tls(), "tags").await?)
        .context("loopback must work without TLS")?;
    expect_error(
        &anonymous
            .request("POST", "/api/v1/access/login", &WITHOUT_TLS, "{}")
            .await?,
        403,
        ErrorCode::TokenInClear,
    )?;
    let in_url = cluster.create_token("in-url", &["viewer"]).await?.secret;
    let plaintext = cluster.create_token("in-clear", &["viewer"]).await?.secret;
    expect_error(
        &get(&anonymous, &format!("tags?access_token={in_url}")).await?,
        400,
        ErrorCode::TokenInUrl,
    )?;
    expect_error(
        &admin
            .with_token(&plaintext)
            .request("GET", "/api/v1/tags", &WITHOUT_TLS, "")
            .await?,
        403,
        ErrorCode::TokenInClear,
    )?;
    wait::until(
        "both tokens to be marked as exposed",
        wait::SOON,
        || async {
            let listed: v1::ListTokensResponse =
                serde_json::from_value(expect_ok(get(admin, "tokens").await?)?)?;
            ensure!(
                listed
                    .tokens
                    .iter()
                    .all(|token| token.exposed
                        == ["in-url", "in-clear"].contains(&token.label.as_str())),
                "{listed:?}"
            );
            Ok(())
        },
    )
    .await?;
    ensure!(
        !cluster.nodes[0].log().contains(&in_url)
            && !get(admin, "audit").await?.body.contains(&in_url)
    );

    let basic_auth = format!(
        "Basic {}",
        base64::engine::general_purpose::STANDARD.encode(format!("ann:{}", cluster.admin_token()?))
    );
    ensure!(
        anonymous
            .request("GET", "/lite", &[], "")
            .await?
            .header("www-authenticate")
            .starts_with("Basic")
    );
    assert_eq!(
        anonymous
            .request("GET", "/lite", &[("authorization", &basic_auth)], "")
            .await?
            .status,
        200
    );
    expect_error(
        &get_tags(&[("authorization", &basic_auth)]).await?,
        401,
        ErrorCode::ProofNeeded,
    )?;
    let token = cluster.admin_token()?;
    let behind_proxy = [
        ("authorization", "Basic Z3Vlc3Q6eA=="),
        ("labkeeper-token", token.as_str()),
    ];
    expect_ok(
        anonymous
            .request("GET", "/api/v1/tags", &behind_proxy, "")
            .await?,
    )?;

    expect_ok(
        post(
            admin,
            "access",
            json!({ "closed": false, "reason": "old scripts" }),
        )
        .await?,
    )?;
    expect_ok(get_tags(&[rebound[0], ("authorization", "Bearer of-a-proxy")]).await?)
        .context("without authentication, scripts may use any host name")?;
    let response = get_tags(&rebound).await?;
    expect_error(&response, 403, ErrorCode::UnknownHost)?;
    ensure!(
        response.body.contains(r#"names = [\"rebound.example\"]"#),
        "{}",
        response.body
    );
    cluster.finish()
}

/// Connects from the loopback address `127.0.0.{from}` and sends one request. Fails if there is no
/// response.
async fn connect_from(to: SocketAddr, from: u8, extra_headers: &str) -> anyhow::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(([127, 0, 0, from], 0).into())?;
    let mut stream = socket.connect(to).await?;
    send_head_request(&mut stream, extra_headers).await?;
    Ok(stream)
}

async fn send_head_request(stream: &mut TcpStream, extra_headers: &str) -> anyhow::Result<()> {
    stream
        .write_all(
            format!("HEAD /api/v1/control HTTP/1.1\r\nhost: localhost\r\n{extra_headers}\r\n")
                .as_bytes(),
        )
        .await?;
    let mut head = vec![];
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    Ok(())
}

#[tokio::test]
async fn unauthenticated_clients_and_single_tokens_have_resource_limits() -> anyhow::Result<()> {
    let cluster = Cluster::start_with_auth(1).await?;
    let admin = &cluster.nodes[0].client;
    let port = cluster.nodes[0].http.address();
    let mut authenticated = connect_from(
        port,
        2,
        &format!("authorization: Bearer {}\r\n", cluster.admin_token()?),
    )
    .await?;
    let mut unauthenticated =
        futures::future::try_join_all((0..32).map(|_| connect_from(port, 2, ""))).await?;
    ensure!(
        connect_from(port, 2, "").await.is_err(),
        "one address has 33 unauthenticated connections"
    );
    connect_from(port, 3, "").await?;
    unauthenticated[0]
        .write_all(b"GET / HTTP/1.1\r\nhost: loc")
        .await?;
    let mut idle_socket = admin.socket("/api/v1/live", &[]).await?;

    let padded = |bytes: usize| format!("{{}}{}", " ".repeat(bytes - 2));
    for (path, bytes, is_accepted) in [
        ("access/login", 16 << 10, true),
        ("access/login", (16 << 10) + 1, false),
        ("commands", (1 << 20) + 1, false),
        ("site/plan", 2 << 20, true),
    ] {
        let response = admin
            .with_new_connections()
            .request("POST", &format!("/api/v1/{path}"), &[], padded(bytes))
            .await?;
        assert_eq!(
            http_error_code(&response) != Some(ErrorCode::TooLarge),
            is_accepted,
            "{bytes} bytes to {path}: {}",
            response.body
        );
        ensure!(
            is_accepted
                || response
                    .body
                    .contains(&format!("limit of {} bytes", bytes - 1)),
            "{}",
            response.body
        );
    }
    let oversized_login = v1::LoginRequest {
        password: "x".repeat(16 << 10),
        ..Default::default()
    };
    assert_eq!(
        grpc_error_code(
            AccessServiceClient::new(admin.without_token().channel())
                .login(oversized_login)
                .await
        ),
        Some(ErrorCode::TooLarge)
    );

    let limited_client =
        admin.with_token(&cluster.create_token("greedy", &["viewer"]).await?.secret);
    let mut streams = vec![];
    for client in [(); 8].map(|()| limited_client.with_new_connections()) {
        let watch = async |_| {
            alarms::service(&client)
                .watch_alarms(v1::WatchAlarmsRequest::default())
                .await
        };
        streams.extend(futures::future::try_join_all((0..128).map(watch)).await?);
    }
    expect_error(
        &get(&limited_client, "tags").await?,
        429,
        ErrorCode::Overloaded,
    )?;
    expect_ok(get(admin, "tags").await?)?;
    drop(streams);
    wait::until(
        "the token to be below its limit again",
        wait::SOON,
        || async { expect_ok(get(&limited_client, "tags").await?) },
    )
    .await?;

    for mut stream in unauthenticated {
        tokio::time::timeout(wait::SOON * 2, stream.read_to_end(&mut vec![]))
            .await
            .context("an idle unauthenticated connection was not closed")??;
    }
    assert_eq!(
        next_refusal(&mut idle_socket).await?,
        Some(ErrorCode::ProofNeeded)
    );
    send_head_request(&mut authenticated, "").await?;
    connect_from(port, 2, "").await?;
    cluster.finish()
}
