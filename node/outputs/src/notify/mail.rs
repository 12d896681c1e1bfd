//! Sends notifications by SMTP. One mail goes to all of a route's addresses. Its `Message-ID` is
//! derived from the notification's key, so a mailbox can detect duplicates.
//!
//! The server accepts mail either by the nodes' IP addresses or after a [`Login`]. It must offer
//! STARTTLS unless the site configuration sets `tls = false`. Port 465 uses implicit TLS.
//! Credentials are never sent without TLS. Recipients are submitted one by one, because lettre's
//! own transport abandons a mail at the first rejected recipient.

use super::NotifyContext;
use super::login::Login;
use super::message::Message;
use super::quote::one_line;
use super::recipients::{RecipientStatus, RecipientTracker};
use labkeeper_api::error::describe_error;
use labkeeper_host::trust::host_certificates;
use labkeeper_model::site::MailSpec;
use lettre::Address;
use lettre::message::Mailbox;
use lettre::message::header::{ContentType, MIME_VERSION_1_0};
use lettre::transport::smtp::Error;
use lettre::transport::smtp::authentication::Mechanism;
use lettre::transport::smtp::client::{
    AsyncSmtpConnection, Certificate, CertificateStore, TlsParameters,
};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::ClientId;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::timeout;

/// The connect timeout. Some servers are slow to greet a host whose name they cannot resolve.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for a whole attempt. An attempt waits for about eleven server responses, of which
/// few are slow.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for ending the session. It allows for one retransmission.
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum length of an error with the server's reply. A stored error has 500 bytes.
const ERROR_CHARS_MAX: usize = 400;
/// The port for implicit TLS (RFC 8314).
const IMPLICIT_TLS_PORT: u16 = 465;
/// The reply code for invalid credentials (RFC 4954, 6).
const WRONG_LOGIN_CODE: u16 = 535;

/// Sends a message to the addresses in `to` that have not received it yet, and records the outcome
/// in `recipients`. Returns the permanently rejected addresses, with the reasons.
///
/// # Errors
/// Fails if the mail should be retried. The error message never contains the password.
pub(super) async fn send(
    mail: &MailSpec,
    to: &[String],
    message: &Message,
    context: &NotifyContext,
    recipients: &mut RecipientTracker,
) -> Result<Vec<String>, String> {
    let email = email(&mail.from, to, message)?;
    let login = match &mail.user {
        Some(_) if !mail.tls => {
            return Err("tls is false, but logging in requires an encrypted connection".to_owned());
        }
        Some(user) => Some(match &mail.password {
            Some(name) => Login::new(user, crate::secret::decrypt(&context.cluster, name)?),
            None => Login::read(user, context.mail_password_file.as_deref(), &context.name).await?,
        }),
        None => None,
    };

    recipients.begin_attempt(fingerprint(mail, login.as_ref()));
    let parsed = |address: String| {
        address
            .parse::<Address>()
            .map_err(|error| format!("{address}: {error}"))
    };
    let remaining: Vec<Address> = recipients
        .remaining(to)
        .into_iter()
        .map(parsed)
        .collect::<Result<_, _>>()?;

    if !remaining.is_empty() {
        let redacted = |error: &Error| {
            let text = login
                .iter()
                .fold(describe_error(error), |text, login| login.redact(text));
            one_line(&text, ERROR_CHARS_MAX)
        };
        match timeout(
            ATTEMPT_TIMEOUT,
            smtp_session(mail, login.as_ref(), &email, &remaining),
        )
        .await
        {
            Err(_) => {
                return Err(format!(
                    "the delivery timed out after {} s",
                    ATTEMPT_TIMEOUT.as_secs()
                ));
            }
            Ok(Err(MailError::Config(reason))) => return Err(reason),
            Ok(Err(MailError::Smtp(error)))
                if mail.password.is_some() && is_wrong_login(&error) =>
            {
                recipients.reject_shared_password(redacted(&error))
            }
            Ok(Err(MailError::Smtp(error))) if error.is_permanent() => {
                recipients.reject_all(redacted(&error))
            }
            Ok(Err(MailError::Smtp(error))) => return Err(redacted(&error)),
            Ok(Ok(responses)) => {
                recipients.record(responses.into_iter().map(|(address, rejection)| {
                    let status = match rejection {
                        None => RecipientStatus::Accepted,
                        Some(error) if error.is_permanent() => {
                            RecipientStatus::Rejected(redacted(&error))
                        }
                        Some(error) => RecipientStatus::Deferred(redacted(&error)),
                    };
                    (address, status)
                }))
            }
        }
    }

    recipients.outcome(to)
}

fn is_wrong_login(error: &Error) -> bool {
    error.status().map(u16::from) == Some(WRONG_LOGIN_CODE)
}

/// Hashes the settings that may cause a rejection, in order to detect when they change.
fn fingerprint(mail: &MailSpec, login: Option<&Login>) -> u64 {
    let mut hasher = DefaultHasher::new();
    (
        &mail.server,
        &mail.from,
        mail.tls,
        &mail.user,
        login.map(Login::secrets),
    )
        .hash(&mut hasher);
    hasher.finish()
}

enum MailError {
    /// The settings are invalid, so no connection was attempted.
    Config(String),
    /// An error from the server or the connection.
    Smtp(Error),
}

impl From<Error> for MailError {
    fn from(error: Error) -> Self {
        Self::Smtp(error)
    }
}

fn email(from: &str, to: &[String], message: &Message) -> Result<lettre::Message, String> {
    let mailbox = |address: &str| {
        address
            .parse::<Mailbox>()
            .map_err(|error| format!("{address}: {error}"))
    };
    let domain = from
        .rsplit_once('@')
        .map_or("labkeeper", |(_, domain)| domain);

    let mut email = lettre::Message::builder().from(mailbox(from)?);
    for address in to {
        email = email.to(mailbox(address)?);
    }

    email
        .subject(message.subject())
        .message_id(Some(message.mail_id(domain)))
        // Without this header, the charset and transfer encoding headers have no meaning (RFC 2045,
        // 4).
        .header(MIME_VERSION_1_0)
        .header(ContentType::TEXT_PLAIN)
        .body(message.mail_body())
        .map_err(|error| error.to_string())
}

fn tls_parameters(host: &str) -> Result<TlsParameters, Error> {
    let mut builder =
        TlsParameters::builder(host.to_owned()).certificate_store(CertificateStore::None);
    for certificate in host_certificates().certs {
        builder = builder.add_root_certificate(Certificate::from_der(certificate.to_vec())?);
    }

    builder.build_rustls()
}

/// Sends one mail over a new connection to the recipients that the server accepts. Returns each
/// recipient with its rejection, if any.
async fn smtp_session(
    mail: &MailSpec,
    login: Option<&Login>,
    email: &lettre::Message,
    to: &[Address],
) -> Result<Vec<(String, Option<Error>)>, MailError> {
    let (host, port) = server(mail).map_err(MailError::Config)?;
    let hello = client_id(host, port).await;
    let parameters = || tls_parameters(host);
    let implicit_tls = (mail.tls && port == IMPLICIT_TLS_PORT)
        .then(parameters)
        .transpose()?;
    let must_upgrade = mail.tls && implicit_tls.is_none();

    let mut connection = AsyncSmtpConnection::connect_tokio1(
        (host, port),
        Some(CONNECT_TIMEOUT),
        &hello,
        implicit_tls,
        None,
    )
    .await?;
    if must_upgrade {
        connection.starttls(parameters()?, &hello).await?;
    }

    let result = async {
        if let Some(login) = login {
            connection
                .auth(&[Mechanism::Plain, Mechanism::Login], &login.credentials())
                .await?;
        }
        // lettre encodes non-ASCII text, so no `BODY` parameter is needed.
        connection
            .command(Mail::new(email.envelope().from().cloned(), vec![]))
            .await?;

        let mut responses = Vec::new();
        for address in to {
            let rejection = match connection.command(Rcpt::new(address.clone(), vec![])).await {
                Err(error) if error.status().is_none() => return Err(error),
                response => response.err(),
            };
            responses.push((address.to_string(), rejection));
        }

        if responses.iter().any(|(_, rejection)| rejection.is_none()) {
            connection.command(Data).await?;
            connection.message(&email.formatted()).await?;
        }
        Ok(responses)
    }
    .await;

    // The outcome is already known, so a failure to end the session does not matter.
    let _ = timeout(QUIT_TIMEOUT, connection.abort()).await;
    Ok(result?)
}

/// Splits the server's address into host and port.
fn server(mail: &MailSpec) -> Result<(&str, u16), String> {
    let parts = mail
        .server
        .rsplit_once(':')
        .and_then(|(host, port)| Some((host.trim_matches(['[', ']']), port.parse().ok()?)));
    parts.ok_or_else(|| format!("{:?} is not host:port", mail.server))
}

/// Returns the EHLO identity, which is the local address of the route to the server. A node's name
/// is not a domain (RFC 5321, 4.1.1.1). Connecting a UDP socket sends nothing, and only looks up
/// the route.
async fn client_id(host: &str, port: u16) -> ClientId {
    for any in [
        IpAddr::from(Ipv4Addr::UNSPECIFIED),
        Ipv6Addr::UNSPECIFIED.into(),
    ] {
        let Ok(socket) = UdpSocket::bind((any, 0)).await else {
            continue;
        };
        if socket.connect((host, port)).await.is_ok()
            && let Ok(local) = socket.local_addr()
        {
            return match local.ip() {
                IpAddr::V4(local) => ClientId::Ipv4(local),
                IpAddr::V6(local) => ClientId::Ipv6(local),
            };
        }
    }

    ClientId::Ipv4(Ipv4Addr::LOCALHOST)
}

#[cfg(test)]
mod tests {
    use super::super::message::tests::message;
    use super::*;

    #[test]
    fn message_id_is_derived_from_the_notification_key() {
        let to = ["ann@lab.org".to_owned(), "bob@lab.org".to_owned()];
        let text = || {
            String::from_utf8(
                email("lab@lab.org", &to, &message())
                    .expect("a mail")
                    .formatted(),
            )
            .expect("text")
        };
        let id = "Message-ID: <cryo/chiller=2E=2E1/temperature/high#3#RAISED#ops#99@lab.org>";
        assert!(text().contains(id), "{}", text());
        assert!(
            text().contains("To: ann@lab.org, bob@lab.org")
                && text().contains("\r\nMIME-Version: 1.0\r\n"),
            "{}",
            text()
        );
        assert!(email("no address", &to, &message()).is_err());
    }

    #[test]
    fn server_address_requires_host_and_port() {
        let mail = |server: &str| MailSpec {
            server: server.into(),
            from: "lab@lab.org".into(),
            tls: true,
            user: None,
            password: None,
        };
        assert_eq!(server(&mail("mail.lab:25")), Ok(("mail.lab", 25)));
        assert_eq!(server(&mail("[::1]:465")), Ok(("::1", 465)));
        assert!(server(&mail("mail.lab")).is_err() && server(&mail("mail.lab:smtp")).is_err());
    }

    /// Strict servers reject a name without a dot or with an underscore, and a node's name may be
    /// either.
    #[tokio::test]
    async fn ehlo_identity_is_the_local_address() {
        assert_eq!(client_id("127.0.0.1", 25).await.to_string(), "[127.0.0.1]");
        assert_eq!(client_id("\0", 25).await.to_string(), "[127.0.0.1]");
    }
}
