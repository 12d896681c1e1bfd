//! Tests mail through an SMTP server that requires a login. The password is sent only over TLS, and
//! only to that server.
//!
//! The test generates the server's certificate and trusts it through `SSL_CERT_FILE`, as a lab
//! would trust its own CA.

use anyhow::ensure;
use labkeeper_proto::v1;
use labkeeper_proto::v1::notice_service_client::NoticeServiceClient;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::services::mail_server::{Certificate, LoginAttempt, Mechanism, SmtpSecurity};
use labkeeper_tests::{Cluster, Lab, MockReceivers, Setup};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use tempfile::TempDir;

const USER: &str = "labkeeper@lab.example";
const CORRECT_PASSWORD: &str = "horse battery";
/// A wrong password. Its base64 encoding is `c3RhcGxlIGNvcnJlY3Q=`. It is also encoded at the end
/// of `AGxhYmtlZXBlckBsYWIuZXhhbXBsZQBzdGFwbGUgY29ycmVjdA==`.
const WRONG_PASSWORD: &str = "staple correct";
/// The end of the subject line of the mail that `notify test` sends.
const TEST_SUBJECT: &str = "test";

/// One node, its notification receivers, and the files with the mail password and the trusted
/// certificate.
struct MailFixture {
    cluster: Cluster,
    pager: MockReceivers,
    password: PathBuf,
    trusted: PathBuf,
    _folder: TempDir,
}

impl MailFixture {
    async fn start(security: SmtpSecurity) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let password = folder.path().join("mail-password");
        let trusted = folder.path().join("trusted.pem");
        let pager = MockReceivers::start_with_security(security).await?;
        let lab = Lab::for_nodes(1)?.text(&pager.site_toml());
        let setup =
            Setup::new(1, lab).with_environment("SSL_CERT_FILE", &trusted.display().to_string());
        let cluster = setup
            .with_node_key(&format!("mail_password_file = {password:?}"))
            .start()
            .await?;
        Ok(Self {
            cluster,
            pager,
            password,
            trusted,
            _folder: folder,
        })
    }

    fn write_password(&self, password: &str, mode: u32) -> anyhow::Result<()> {
        std::fs::write(&self.password, format!("{password}\n"))?;
        Ok(std::fs::set_permissions(
            &self.password,
            Permissions::from_mode(mode),
        )?)
    }

    fn trust(&self, certificate: &Certificate) -> anyhow::Result<()> {
        Ok(std::fs::write(&self.trusted, &certificate.pem)?)
    }

    /// Sends a test notification and checks that it is delivered.
    async fn expect_delivered(&self) -> anyhow::Result<()> {
        cli::run(&self.cluster.endpoints(), &["notify", "test", "ops"])
            .await?
            .with_code(0)
            .map(drop)
    }

    /// Sends a test notification, checks that it fails, and returns the error.
    async fn expect_failure(&self) -> anyhow::Result<String> {
        let output = cli::run(&self.cluster.endpoints(), &["notify", "test", "ops"])
            .await?
            .with_code(1)?;
        ensure!(
            output.err.contains("LAB7304") && output.err.contains("mail: "),
            "{}",
            output.err
        );
        Ok(output.err)
    }

    /// Returns the node's log and all CLI output that could mention its notifications.
    async fn visible_output(&self) -> anyhow::Result<String> {
        let endpoints = self.cluster.endpoints();
        let mut shown = self.cluster.nodes[0].log();
        for args in [
            ["notify", "ls"].as_slice(),
            &["notify", "ls", "--json"],
            &["alarms"],
            &["site", "show"],
        ] {
            let output = cli::run(&endpoints, args).await?.with_code(0)?;
            shown.push_str(&output.out);
        }
        Ok(shown)
    }

    /// Waits until no notification is pending. Allows for the backoff of up to 10 s after a second
    /// failure.
    async fn wait_until_all_delivered(&self) -> anyhow::Result<()> {
        wait::until(
            "every test notification to be delivered",
            3 * wait::SOON,
            || async {
                let pending = self.pending().await?;
                ensure!(pending.is_empty(), "{pending:?}");
                Ok(())
            },
        )
        .await
    }

    async fn pending(&self) -> anyhow::Result<Vec<v1::Notice>> {
        let client = &self.cluster.nodes[0].client;
        Ok(NoticeServiceClient::new(client.channel())
            .list_notices(v1::ListNoticesRequest {})
            .await?
            .into_inner()
            .waiting)
    }
}

fn attempt(password: &str) -> LoginAttempt {
    LoginAttempt {
        encrypted: true,
        user: USER.into(),
        password: password.into(),
    }
}

/// Returns whether `text` contains either password, in plain text or in base64.
fn contains_password(text: &str) -> bool {
    let encoded = [
        "c3RhcGxlIGNvcnJlY3",
        "BzdGFwbGUgY29ycmVjd",
        "aG9yc2UgYmF0dGVye",
        "Bob3JzZSBiYXR0ZXJ5",
    ];
    [CORRECT_PASSWORD, WRONG_PASSWORD]
        .iter()
        .chain(&encoded)
        .any(|secret| text.contains(secret))
}

#[tokio::test]
async fn mail_is_sent_through_a_server_that_requires_login() -> anyhow::Result<()> {
    let certificate = Certificate::new()?;
    let fixture = MailFixture::start(
        SmtpSecurity::with_login(Mechanism::Plain, USER, CORRECT_PASSWORD).with_tls(&certificate),
    )
    .await?;
    fixture.trust(&certificate)?;

    let error = fixture.expect_failure().await?;
    let key = "node.mail_password_file";
    let path = fixture.password.display().to_string();
    ensure!(
        error.contains(&format!(
            "lab-a has no password for {USER}: {key}: {path}: No such file"
        )),
        "{error}"
    );
    fixture.write_password(CORRECT_PASSWORD, 0o644)?;
    let error = fixture.expect_failure().await?;
    ensure!(
        error.contains("is accessible to other users (mode 644)") && error.contains("chmod 600"),
        "{error}"
    );
    ensure!(
        fixture.pager.logins().is_empty(),
        "the node must not log in without a password: {:?}",
        fixture.pager.logins()
    );

    // The password file is read on each attempt, so no restart is needed.
    fixture.write_password(CORRECT_PASSWORD, 0o600)?;
    fixture.expect_delivered().await?;
    fixture.wait_until_all_delivered().await?;
    ensure!(
        fixture
            .pager
            .logins()
            .iter()
            .all(|login| *login == attempt(CORRECT_PASSWORD)),
        "{:?}",
        fixture.pager.logins()
    );
    let mails = fixture.pager.mails(TEST_SUBJECT);
    ensure!(
        mails.len() == 3 && mails[0].to == ["ann@lab.example", "bob@lab.example"],
        "{mails:?}"
    );
    ensure!(!contains_password(&fixture.visible_output().await?));
    fixture.cluster.finish()
}

/// The server echoes the password that it rejects, and the delivery error must not reveal it. The
/// node does not retry the login until the password changes, because servers lock out clients that
/// repeat a wrong password.
#[tokio::test]
async fn wrong_password_is_tried_once_and_redacted_from_errors() -> anyhow::Result<()> {
    let certificate = Certificate::new()?;
    for mechanism in [Mechanism::Plain, Mechanism::Login] {
        let fixture = MailFixture::start(
            SmtpSecurity::with_login(mechanism, USER, CORRECT_PASSWORD).with_tls(&certificate),
        )
        .await?;
        fixture.trust(&certificate)?;
        fixture.write_password(WRONG_PASSWORD, 0o600)?;
        let error = fixture.expect_failure().await?;
        ensure!(error.contains("permanent error (535); the server's message is omitted because it contains the password"), "{error}");
        wait::until("a second attempt", wait::SOON, || async {
            let pending = fixture.pending().await?;
            ensure!(
                pending
                    .first()
                    .is_some_and(|notification| notification.attempts == 2),
                "{pending:?}"
            );
            Ok(())
        })
        .await?;
        ensure!(
            fixture.pager.logins() == [attempt(WRONG_PASSWORD)],
            "{:?}",
            fixture.pager.logins()
        );
        ensure!(fixture.pager.mails(TEST_SUBJECT).is_empty());
        let shown = fixture.visible_output().await?;
        ensure!(
            shown.contains("system/notify-failed/ops"),
            "a permanent refusal raises the alarm at once: {shown}"
        );
        ensure!(
            shown.contains("the server's message is omitted because it contains the password")
                && !contains_password(&error)
                && !contains_password(&shown),
            "{shown}"
        );
        fixture.write_password(CORRECT_PASSWORD, 0o600)?;
        fixture.wait_until_all_delivered().await?;
        ensure!(
            fixture.pager.mails(TEST_SUBJECT).len() == 1
                && fixture.pager.logins().last() == Some(&attempt(CORRECT_PASSWORD)),
            "{:?}",
            fixture.pager.logins()
        );
        fixture.cluster.finish()?;
    }
    Ok(())
}

#[tokio::test]
async fn untrusted_or_unencrypted_server_receives_no_login() -> anyhow::Result<()> {
    let server_certificate = Certificate::new()?;
    let other_certificate = Certificate::new()?;
    let fixture = MailFixture::start(
        SmtpSecurity::with_login(Mechanism::Plain, USER, CORRECT_PASSWORD)
            .with_tls(&server_certificate),
    )
    .await?;
    fixture.write_password(CORRECT_PASSWORD, 0o600)?;
    fixture.trust(&other_certificate)?;
    let error = fixture.expect_failure().await?;
    ensure!(
        error.contains("certificate") && fixture.pager.logins().is_empty(),
        "{error} {:?}",
        fixture.pager.logins()
    );
    fixture.trust(&server_certificate)?;
    fixture.wait_until_all_delivered().await?;
    ensure!(
        fixture.pager.logins() == [attempt(CORRECT_PASSWORD)]
            && fixture.pager.mails(TEST_SUBJECT).len() == 1,
        "{:?}",
        fixture.pager.logins()
    );
    fixture.cluster.finish()?;

    let fixture = MailFixture::start(SmtpSecurity::with_login(
        Mechanism::Plain,
        USER,
        CORRECT_PASSWORD,
    ))
    .await?;
    fixture.write_password(CORRECT_PASSWORD, 0o600)?;
    fixture.trust(&server_certificate)?;
    let error = fixture.expect_failure().await?;
    ensure!(
        error.contains("STARTTLS") && fixture.pager.logins().is_empty(),
        "{error} {:?}",
        fixture.pager.logins()
    );
    fixture.cluster.finish()
}

/// The server identifies the sender by its address, so there is no login. The mail is still
/// encrypted.
#[tokio::test]
async fn mail_is_encrypted_without_a_login_too() -> anyhow::Result<()> {
    let certificate = Certificate::new()?;
    let fixture = MailFixture::start(SmtpSecurity::none().with_tls(&certificate)).await?;
    fixture.trust(&certificate)?;
    fixture.expect_delivered().await?;
    ensure!(fixture.pager.mails(TEST_SUBJECT).len() == 1 && fixture.pager.logins().is_empty());
    fixture.cluster.finish()
}

/// Only one follower trusts the mail server. It sends the mail, and does not repeat the leader's
/// webhook request.
#[tokio::test]
async fn follower_sends_the_mail_that_the_leader_cannot_send() -> anyhow::Result<()> {
    let certificate = Certificate::new()?;
    let folder = tempfile::tempdir()?;
    let trusted = folder.path().join("trusted.pem");
    std::fs::write(&trusted, &certificate.pem)?;

    let security = SmtpSecurity::none().with_tls(&certificate);
    let pager = MockReceivers::start_with_security(security).await?;
    let lab = Lab::standard()?.text(&pager.site_toml());
    let mut cluster = Setup::new(3, lab).with_long_lease().start().await?;

    let leader = cluster.leader().await?;
    let follower = &mut cluster.nodes[(leader + 1) % 3];
    follower.stop().await?;
    follower.set_environment("SSL_CERT_FILE", &trusted.display().to_string());
    follower.start().await?;

    // The follower gets no turn before it has a session.
    let endpoints = cluster.endpoints();
    let result = wait::until("a successful test", 2 * wait::SOON, || async {
        let output = cli::run(&endpoints, &["notify", "test", "ops", "--json"]).await?;
        output.with_code(0)?.json()
    })
    .await?;

    let posts = pager.posts("system/notify-test/ops");
    let copies = posts
        .iter()
        .filter(|post| result["key"] == post.key.as_str())
        .count();
    ensure!(copies == 1, "{posts:?}");
    ensure!(!pager.mails(TEST_SUBJECT).is_empty());
    cluster.finish()
}
