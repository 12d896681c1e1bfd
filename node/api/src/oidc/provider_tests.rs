use super::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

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
            "larger than 256 KiB",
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
