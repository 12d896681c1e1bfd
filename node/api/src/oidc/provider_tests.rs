use super::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// Returns the error of a discovery at a server that sends `reply`, and then keeps the connection
/// open.
async fn discovery_error(reply: String) -> String {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
    let issuer = format!("http://{}", listener.local_addr().expect("an address"));
    let server = tokio::spawn(async move {
        let (mut socket, _) = listener.accept().await.expect("a client");
        socket.read_u8().await.expect("a request");
        if reply.is_empty() {
            tokio::time::pause();
        }
        let _ = socket.write_all(reply.as_bytes()).await;
        std::future::pending::<()>().await;
    });
    let error = ProviderClient::default()
        .discover(&issuer)
        .await
        .expect_err("an unusable reply");
    server.abort();
    assert_eq!(error.code, ErrorCode::OidcProviderFailed);
    error.message
}

fn reply(status: &str, body: &str) -> String {
    format!(
        "HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

#[tokio::test]
async fn silent_provider_times_out() {
    let message = discovery_error(String::new()).await;
    assert!(message.contains("no reply within 5 s"), "{message}");
}

#[tokio::test]
async fn unusable_replies_are_explained() {
    for (reply, expected) in [
        (
            reply("200 OK", &" ".repeat(4 * REPLY_BYTES_MAX)),
            "larger than 1024 KiB",
        ),
        (
            reply("200 OK", &"[".repeat(100_000)),
            "not the expected JSON",
        ),
        (reply("200 OK", "<html>"), "not the expected JSON"),
        (reply("200 OK", "{}"), "missing field `issuer`"),
        (
            reply("302 Found\r\nlocation: /elsewhere", ""),
            "status 302 Found",
        ),
        (
            reply("401 Unauthorized", r#"{"error":"invalid_client\n"}"#),
            r#"status 401 Unauthorized, "invalid_client\n""#,
        ),
    ] {
        let message = discovery_error(reply).await;
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn discovery_document_must_name_the_issuer_and_secure_endpoints() {
    let check = |issuer: &str, endpoint: &str| {
        let document = serde_json::json!({
            "issuer": issuer, "authorization_endpoint": endpoint, "token_endpoint": "https://id.test/t", "jwks_uri": "https://id.test/k",
        });
        serde_json::from_value::<Endpoints>(document)
            .expect("a document")
            .check("https://id.test")
            .is_ok()
    };
    assert!(check("https://id.test", "https://login.test/auth?tenant=1"));
    assert!(!check("https://id.test/", "https://id.test/auth"));
    for endpoint in [
        "http://id.test/auth",
        "javascript:alert(1)",
        "https://localhost/auth",
        "http://127.0.0.1:1@id.test/",
        "/auth",
        "",
    ] {
        assert!(!check("https://id.test", endpoint), "{endpoint}");
    }
}

fn document(issuer: &str, keys_path: &str) -> String {
    let document = serde_json::json!({
        "issuer": issuer,
        "authorization_endpoint": issuer,
        "token_endpoint": format!("{issuer}/token"),
        "jwks_uri": format!("{issuer}{keys_path}"),
        "token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post"],
    });
    document.to_string()
}

/// Starts a provider that sends these replies in order. Its task yields the heads of the requests.
async fn scripted(
    replies: impl FnOnce(&str) -> Vec<String>,
) -> (Endpoints, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
    let issuer = format!("http://{}", listener.local_addr().expect("an address"));
    let replies = replies(&issuer);

    let server = tokio::spawn(async move {
        let mut heads = Vec::new();
        for reply in replies {
            let (mut socket, _) = listener.accept().await.expect("a client");
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(socket.read_u8().await.expect("a request").into());
            }
            heads.push(head);

            socket
                .write_all(reply.as_bytes())
                .await
                .expect("a connection");
            // Closing with an unread body would reset the connection.
            let _ = socket.read_to_end(&mut Vec::new()).await;
        }
        heads
    });

    let endpoints = serde_json::from_str(&document(&issuer, "/keys")).expect("a document");
    (endpoints, server)
}

#[tokio::test]
async fn refused_client_tries_the_other_method_and_keeps_it() {
    let refusal = reply("401 Unauthorized", r#"{"error":"invalid_client"}"#);
    let tokens = reply("200 OK", r#"{"id_token":"i","access_token":"a"}"#);
    let (endpoints, server) = scripted(|_| vec![refusal, tokens.clone(), tokens]).await;

    let client = ProviderClient::default();
    for _ in 0..2 {
        client
            .exchange(&endpoints, "lab", "secret", &[])
            .await
            .expect("tokens");
    }

    let heads = server.await.expect("the requests");
    let used_basic: Vec<bool> = heads.iter().map(|head| head.contains("Basic ")).collect();
    assert_eq!(used_basic, [false, true, true]);
}

#[tokio::test]
async fn own_key_of_the_application_is_found_behind_a_redirect() {
    let own_keys = r#"{"keys":[{"kty":"RSA","kid":"own","n":"AQAB","e":"AQAB"}]}"#;
    let (endpoints, server) = scripted(|issuer| {
        vec![
            reply("200 OK", r#"{"keys":[]}"#),
            reply("200 OK", &document(issuer, "/own")),
            reply("302 Found\r\nlocation: /moved", ""),
            reply("200 OK", own_keys),
        ]
    })
    .await;
    let header = base64::prelude::BASE64_URL_SAFE_NO_PAD.encode(r#"{"alg":"RS256","kid":"own"}"#);
    let token = format!("{header}.e30.AA");

    let client = ProviderClient::default();
    let keys = client.keys(&endpoints, "lab", &token).await.expect("keys");
    assert_eq!(keys.len(), 1);

    let heads = server.await.expect("the requests");
    assert!(heads[1].contains("openid-configuration?appid=lab "));
    assert!(heads[3].starts_with("GET /moved "));
}

#[test]
fn logout_page_needs_a_secure_address() {
    let mut endpoints: Endpoints =
        serde_json::from_str(&document("https://id.test", "/keys")).expect("a document");

    endpoints.end_session_endpoint = Some("https://id.test/end".into());
    assert_eq!(
        endpoints.logout_url("lab").as_deref(),
        Some("https://id.test/end?client_id=lab")
    );

    endpoints.end_session_endpoint = Some("http://id.test/end".into());
    assert_eq!(endpoints.logout_url("lab"), None);
}
