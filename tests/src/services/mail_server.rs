//! A minimal SMTP server (RFC 5321) for tests, with optional STARTTLS (RFC 3207) and authentication
//! (RFC 4954).
//!
//! ```text
//!   greeting --STARTTLS--> TLS --AUTH--> logged in --MAIL, RCPT, DATA--> the shared inbox
//! ```
//!
//! Like some real servers, it echoes rejected credentials in its reply. It rejects all mail for
//! `gone@`, accepts mail for `busy@` only on the second attempt, and rejects an `EHLO` without a
//! valid domain. It has at most one user, and no knowledge of alarms.

use crate::services::mock_receivers::{Inbox, Mail};
use anyhow::Context as _;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use std::io::{Error, ErrorKind, Result};
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufStream};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;

/// A self-signed server certificate for 127.0.0.1. A client that trusts it trusts no other server.
#[derive(Clone)]
pub struct Certificate {
    /// The certificate in PEM format, for a trust store.
    pub pem: String,
    acceptor: TlsAcceptor,
}

impl Certificate {
    /// Generates a new certificate.
    pub fn new() -> anyhow::Result<Self> {
        let self_signed = rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()])?;
        let key = PrivatePkcs8KeyDer::from(self_signed.signing_key.serialize_der());
        let config = ServerConfig::builder_with_provider(labkeeper_keys::PROVIDER.clone())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![self_signed.cert.der().clone()], key.into())
            .context("the certificate does not match its key")?;
        Ok(Self {
            pem: self_signed.cert.pem(),
            acceptor: TlsAcceptor::from(Arc::new(config)),
        })
    }
}

/// The SMTP authentication mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// User and password in one message (RFC 4616).
    Plain,
    /// User and password in separate messages.
    Login,
}

/// The TLS and authentication settings of the server.
#[derive(Clone)]
pub struct SmtpSecurity {
    certificate: Option<Certificate>,
    login: Option<(Mechanism, String, String)>,
}

impl SmtpSecurity {
    /// No TLS and no authentication.
    pub const fn none() -> Self {
        Self {
            certificate: None,
            login: None,
        }
    }

    /// Requires this user and password, with the given mechanism.
    pub fn with_login(mechanism: Mechanism, user: &str, password: &str) -> Self {
        Self {
            certificate: None,
            login: Some((mechanism, user.to_owned(), password.to_owned())),
        }
    }

    /// Offers STARTTLS. Authentication is then offered only after the TLS handshake.
    #[must_use]
    pub fn with_tls(mut self, certificate: &Certificate) -> Self {
        self.certificate = Some(certificate.clone());
        self
    }

    /// Returns the keys, other than the address, that a site's `[mail]` table needs for this
    /// server. A configuration with a user always implies TLS.
    pub(crate) fn site_toml(&self) -> String {
        match &self.login {
            Some((_, user, _)) => format!("user = \"{user}\"\n"),
            None => format!("tls = {}\n", self.certificate.is_some()),
        }
    }
}

/// One attempt to authenticate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginAttempt {
    /// Whether the connection used TLS.
    pub encrypted: bool,
    pub user: String,
    /// The password that was sent, whether correct or not.
    pub password: String,
}

/// Serves connections until the future is dropped.
pub(crate) async fn run(listener: TcpListener, security: SmtpSecurity, inbox: Inbox) {
    let mut sessions = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        sessions.spawn(serve_connection(stream, security.clone(), inbox.clone()));
    }
}

/// Serves one connection until the client closes it.
async fn serve_connection(stream: TcpStream, security: SmtpSecurity, inbox: Inbox) -> Result<()> {
    let mut plain = SmtpSession::new(stream, &security, inbox.clone(), false);
    plain.send_reply("220 pager ESMTP").await?;
    if let (true, Some(certificate)) = (plain.serve().await?, &security.certificate) {
        let stream = certificate
            .acceptor
            .accept(plain.stream.into_inner())
            .await?;
        SmtpSession::new(stream, &security, inbox, true)
            .serve()
            .await?;
    }
    Ok(())
}

struct SmtpSession<'d, S> {
    stream: BufStream<S>,
    security: &'d SmtpSecurity,
    inbox: Inbox,
    encrypted: bool,
    is_authenticated: bool,
    to: Vec<String>,
}

impl<'d, S: AsyncRead + AsyncWrite + Unpin> SmtpSession<'d, S> {
    fn new(stream: S, security: &'d SmtpSecurity, inbox: Inbox, encrypted: bool) -> Self {
        Self {
            stream: BufStream::new(stream),
            security,
            inbox,
            encrypted,
            is_authenticated: security.login.is_none(),
            to: Vec::new(),
        }
    }

    /// Handles commands until the client disconnects or requests STARTTLS. Returns true in the
    /// latter case.
    async fn serve(&mut self) -> Result<bool> {
        while let Some(line) = self.read_line().await? {
            let reply = match line
                .get(..4)
                .unwrap_or_default()
                .to_ascii_uppercase()
                .as_str()
            {
                "EHLO" if !is_host(&line[4..]) => "501 5.5.4 nobody is called that".to_owned(),
                "EHLO" => self.ehlo_reply(),
                "STAR" if self.security.certificate.is_some() && !self.encrypted => {
                    self.send_reply("220 go on").await?;
                    return Ok(true);
                }
                "AUTH" => self.login(&line).await?,
                "MAIL" if !self.is_authenticated => "530 5.7.0 who are you?".to_owned(),
                "RCPT" => self.add_recipient(line.split(['<', '>']).nth(1).unwrap_or_default()),
                "DATA" => self.data().await?.to_owned(),
                "QUIT" => "221 bye".to_owned(),
                _ => "250 OK".to_owned(),
            };
            self.send_reply(&reply).await?;
        }
        Ok(false)
    }

    fn add_recipient(&mut self, address: &str) -> String {
        let mut received = self.inbox.received();
        let refused = &mut received.refused;
        let refusal = match address.split('@').next() {
            Some("gone") => "550 5.1.1 no such user",
            Some("busy") if !refused.iter().any(|known| known == address) => {
                "451 4.7.1 come again later"
            }
            _ => {
                self.to.push(address.to_owned());
                return "250 OK".to_owned();
            }
        };
        refused.push(address.to_owned());
        refusal.to_owned()
    }

    fn ehlo_reply(&self) -> String {
        let tls = self
            .security
            .certificate
            .as_ref()
            .filter(|_| !self.encrypted)
            .map(|_| "250-STARTTLS\r\n");
        // Without a certificate, authentication is offered in plain text. A client must not accept
        // that offer.
        let login =
            self.security
                .login
                .as_ref()
                .filter(|_| tls.is_none())
                .map(|(mechanism, ..)| match mechanism {
                    Mechanism::Plain => "250-AUTH PLAIN\r\n",
                    Mechanism::Login => "250-AUTH LOGIN\r\n",
                });
        format!(
            "250-pager\r\n{}{}250 OK",
            tls.unwrap_or_default(),
            login.unwrap_or_default()
        )
    }

    async fn login(&mut self, line: &str) -> Result<String> {
        let (user, password, sent) = if let Some(encoded) = line.strip_prefix("AUTH PLAIN ") {
            let text = decode_base64(encoded)?;
            let mut parts = text.split('\0').skip(1).map(str::to_owned);
            (
                parts.next().unwrap_or_default(),
                parts.next().unwrap_or_default(),
                line.to_owned(),
            )
        } else {
            let user = decode_base64(&self.challenge("Username:").await?)?;
            let sent = self.challenge("Password:").await?;
            (user, decode_base64(&sent)?, sent)
        };
        self.is_authenticated =
            self.security
                .login
                .as_ref()
                .is_some_and(|(_, expected_user, expected_password)| {
                    (expected_user, expected_password) == (&user, &password)
                });
        self.inbox.received().logins.push(LoginAttempt {
            encrypted: self.encrypted,
            user,
            password,
        });
        Ok(if self.is_authenticated {
            "235 2.7.0 come in".to_owned()
        } else {
            format!("535 5.7.8 nobody comes in with {sent}")
        })
    }

    async fn challenge(&mut self, prompt: &str) -> Result<String> {
        self.send_reply(&format!("334 {}", BASE64_STANDARD.encode(prompt)))
            .await?;
        self.read_line()
            .await?
            .ok_or_else(|| ErrorKind::UnexpectedEof.into())
    }

    async fn data(&mut self) -> Result<&'static str> {
        self.send_reply("354 go on").await?;
        let mut text = String::new();
        while let Some(line) = self.read_line().await?
            && line != "."
        {
            text.push_str(line.strip_prefix('.').unwrap_or(&line));
            text.push('\n');
        }
        if !self.inbox.should_accept().await {
            return Ok("451 not today");
        }
        let to = std::mem::take(&mut self.to);
        self.inbox.received().mails.push(Mail { to, text });
        Ok("250 taken")
    }

    async fn read_line(&mut self) -> Result<Option<String>> {
        let mut line = String::new();
        let len = self.stream.read_line(&mut line).await?;
        Ok((len > 0).then(|| line.trim_end_matches(['\r', '\n']).to_owned()))
    }

    async fn send_reply(&mut self, reply: &str) -> Result<()> {
        self.stream
            .write_all(format!("{reply}\r\n").as_bytes())
            .await?;
        self.stream.flush().await
    }
}

/// Returns whether `text` is a domain with a dot, or an address in brackets (RFC 5321, 4.1.1.1).
fn is_host(text: &str) -> bool {
    let text = text.trim();
    let is_domain = text.contains('.')
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte));
    is_domain || (text.starts_with('[') && text.ends_with(']'))
}

fn decode_base64(text: &str) -> Result<String> {
    let bytes = BASE64_STANDARD
        .decode(text)
        .map_err(|error| Error::new(ErrorKind::InvalidData, error))?;
    String::from_utf8(bytes).map_err(|error| Error::new(ErrorKind::InvalidData, error))
}
