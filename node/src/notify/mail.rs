//! Telling people by mail, over SMTP: one message to a route's addresses, with an id made from the notice's key, so that a mailbox that gets it
//! twice can tell.
//!
//! The server takes messages from the nodes by their addresses, or from a [`Login`]. It must offer STARTTLS unless the declaration says
//! `tls = false`; on port 465 the connection is encrypted from the first byte. Nobody logs in over a connection that is not encrypted.
//! Each address is asked for by itself: lettre's own transport gives a mail up with the first one that is refused.

use super::NotifyContext;
use super::login::Login;
use super::message::Message;
use super::receivers::{Answer, Receivers};
use crate::errors::in_words;
use labkeeper_model::site::MailSpec;
use lettre::Address;
use lettre::message::Mailbox;
use lettre::message::header::{ContentType, MIME_VERSION_1_0};
use lettre::transport::smtp::Error;
use lettre::transport::smtp::authentication::Mechanism;
use lettre::transport::smtp::client::{AsyncSmtpConnection, TlsParameters};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::ClientId;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::timeout;

/// How long the connection may take to open: some servers are slow to answer a name they do not know.
const CONNECT_MAX: Duration = Duration::from_secs(10);
/// How long all of it may take: some eleven answers, of which few are slow.
const ATTEMPT_MAX: Duration = Duration::from_secs(30);
/// How long the end of a talk may take: as long as a lost packet takes to be repeated.
const GOODBYE_MAX: Duration = Duration::from_secs(1);
/// Where a connection is encrypted from the first byte (RFC 8314).
const PORT_OF_TLS: u16 = 465;

/// Sends a message to those of `to` who have not got it, and returns whom the server refuses for good, with the reason; `receivers` remembers.
///
/// # Errors
/// In words, if it is to be tried again; the password is not in them.
pub(super) async fn send(
    mail: &MailSpec,
    to: &[String],
    message: &Message,
    context: &NotifyContext,
    receivers: &mut Receivers,
) -> Result<Vec<String>, String> {
    let email = email(&mail.from, to, message)?;
    let login = match &mail.user {
        Some(_) if !mail.tls => return Err("tls is false, and nobody logs in over a connection that is not encrypted".to_owned()),
        Some(user) => Some(match &mail.password {
            Some(name) => Login::new(user, crate::secret::unsealed(&context.cluster, name)?),
            None => Login::read(user, context.mail_password_file.as_deref(), &context.name).await?,
        }),
        None => None,
    };
    receivers.begin(fingerprint(mail, login.as_ref()));
    let parsed = |address: String| address.parse::<Address>().map_err(|error| format!("{address}: {error}"));
    let left: Vec<Address> = receivers.left(to).into_iter().map(parsed).collect::<Result<_, _>>()?;
    if !left.is_empty() {
        let kept = |error: &Error| login.iter().fold(in_words(error), |words, login| login.kept_from(words));
        match timeout(ATTEMPT_MAX, talk(mail, login.as_ref(), &email, &left)).await {
            Err(_) => return Err(format!("not done within {} s", ATTEMPT_MAX.as_secs())),
            Ok(Err(Failure::Words(why))) => return Err(why),
            Ok(Err(Failure::Smtp(error))) if error.is_permanent() => receivers.refuse(kept(&error)),
            Ok(Err(Failure::Smtp(error))) => return Err(kept(&error)),
            Ok(Ok(answers)) => receivers.take(answers.into_iter().map(|(address, refused)| {
                let answer = match refused {
                    None => Answer::Taken,
                    Some(error) if error.is_permanent() => Answer::Never(kept(&error)),
                    Some(error) => Answer::Later(kept(&error)),
                };
                (address, answer)
            })),
        }
    }
    receivers.conclude(to)
}

/// Changes with whatever a refusal may be due to.
fn fingerprint(mail: &MailSpec, login: Option<&Login>) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&mail.server, &mail.from, mail.tls, &mail.user, login.map(Login::secrets)).hash(&mut hasher);
    hasher.finish()
}

enum Failure {
    /// It never came to a talk.
    Words(String),
    /// The server's, or the connection's.
    Smtp(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Smtp(error)
    }
}

fn email(from: &str, to: &[String], message: &Message) -> Result<lettre::Message, String> {
    let mailbox = |address: &str| address.parse::<Mailbox>().map_err(|error| format!("{address}: {error}"));
    let domain = from.rsplit_once('@').map_or("labkeeper", |(_, domain)| domain);
    let mut email = lettre::Message::builder().from(mailbox(from)?);
    for address in to {
        email = email.to(mailbox(address)?);
    }
    email
        .subject(message.subject())
        .message_id(Some(message.mail_id(domain)))
        // Without it, what the other headers say of letters and lines has no meaning (RFC 2045, 4).
        .header(MIME_VERSION_1_0)
        .header(ContentType::TEXT_PLAIN)
        .body(message.mail())
        .map_err(|error| error.to_string())
}

/// One mail over a connection of its own, to those of `to` for whom the server takes it; for each of them, its refusal if there is one.
async fn talk(
    mail: &MailSpec,
    login: Option<&Login>,
    email: &lettre::Message,
    to: &[Address],
) -> Result<Vec<(String, Option<Error>)>, Failure> {
    let (host, port) = server(mail).map_err(Failure::Words)?;
    let hello = hello(host, port).await;
    let parameters = || TlsParameters::new_rustls(host.to_owned());
    let at_once = (mail.tls && port == PORT_OF_TLS).then(parameters).transpose()?;
    let must_upgrade = mail.tls && at_once.is_none();
    let mut connection = AsyncSmtpConnection::connect_tokio1((host, port), Some(CONNECT_MAX), &hello, at_once, None).await?;
    if must_upgrade {
        connection.starttls(parameters()?, &hello).await?;
    }
    let done = async {
        if let Some(login) = login {
            connection.auth(&[Mechanism::Plain, Mechanism::Login], &login.credentials()).await?;
        }
        // Texts beyond ASCII are coded by lettre, so no parameter is needed.
        connection.command(Mail::new(email.envelope().from().cloned(), vec![])).await?;
        let mut answers = Vec::new();
        for address in to {
            let refused = match connection.command(Rcpt::new(address.clone(), vec![])).await {
                Err(error) if error.status().is_none() => return Err(error),
                answer => answer.err(),
            };
            answers.push((address.to_string(), refused));
        }
        if answers.iter().any(|(_, refused)| refused.is_none()) {
            connection.command(Data).await?;
            connection.message(&email.formatted()).await?;
        }
        Ok(answers)
    }
    .await;
    // A server that does not say good-bye has said what counts.
    let _ = timeout(GOODBYE_MAX, connection.abort()).await;
    Ok(done?)
}

/// Host and port.
fn server(mail: &MailSpec) -> Result<(&str, u16), String> {
    let parts = mail.server.rsplit_once(':').and_then(|(host, port)| Some((host.trim_matches(['[', ']']), port.parse().ok()?)));
    parts.ok_or_else(|| format!("{:?} is no host:port", mail.server))
}

/// How this node introduces itself: by the address from which it reaches the server, as a node's name is no domain (RFC 5321, 4.1.1.1).
/// Connecting a datagram socket sends nothing; it only asks the system for the way.
async fn hello(host: &str, port: u16) -> ClientId {
    for any in [IpAddr::from(Ipv4Addr::UNSPECIFIED), Ipv6Addr::UNSPECIFIED.into()] {
        let Ok(socket) = UdpSocket::bind((any, 0)).await else { continue };
        if socket.connect((host, port)).await.is_ok()
            && let Ok(own) = socket.local_addr()
        {
            return match own.ip() {
                IpAddr::V4(own) => ClientId::Ipv4(own),
                IpAddr::V6(own) => ClientId::Ipv6(own),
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
    fn a_mail_has_the_id_of_its_key_however_often_it_is_sent() {
        let to = ["ann@lab.org".to_owned(), "bob@lab.org".to_owned()];
        let text = || String::from_utf8(email("lab@lab.org", &to, &message()).expect("a mail").formatted()).expect("text");
        let id = "Message-ID: <cryo/chiller=2E=2E1/temperature/high#3#RAISED#ops#99@lab.org>";
        assert!(text().contains(id), "{}", text());
        assert!(text().contains("To: ann@lab.org, bob@lab.org") && text().contains("\r\nMIME-Version: 1.0\r\n"), "{}", text());
        assert!(email("no address", &to, &message()).is_err());
    }

    #[test]
    fn a_server_is_a_host_and_a_port() {
        let mail = |server: &str| MailSpec { server: server.into(), from: "lab@lab.org".into(), tls: true, user: None, password: None };
        assert_eq!(server(&mail("mail.lab:25")), Ok(("mail.lab", 25)));
        assert_eq!(server(&mail("[::1]:465")), Ok(("::1", 465)));
        assert!(server(&mail("mail.lab")).is_err() && server(&mail("mail.lab:smtp")).is_err());
    }

    /// Servers that look at it refuse a name without a dot, or with an underscore, as a node's may be.
    #[tokio::test]
    async fn a_node_introduces_itself_by_its_address() {
        assert_eq!(hello("127.0.0.1", 25).await.to_string(), "[127.0.0.1]");
        assert_eq!(hello("\0", 25).await.to_string(), "[127.0.0.1]");
    }
}
