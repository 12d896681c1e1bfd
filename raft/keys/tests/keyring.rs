//! Tests keyrings on real disks and ports on loopback: how clients are identified, and the effects
//! of wrong clocks, crashes and many connections.

use labkeeper_keys::{
    AdminSocket, ConnectionInfo, ExternalCertificate, JoinCode, Keyring, Policy, Port, Route, Tls,
    Transport, fetch_unverified_ca, is_untrusted,
};
use labkeeper_model::{ErrorCode, NodeId, Timestamp};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tonic::transport::Endpoint;

type TestResult<T = ()> = Result<T, Box<dyn std::error::Error>>;

const SITE: [u8; 16] = [7; 16];

fn in_days(days: i64) -> Timestamp {
    Timestamp::from_millis(
        UNIX_EPOCH.elapsed().expect("after 1970").as_millis() as i64 + days * 86_400_000,
    )
}

fn empty_keyring() -> TestResult<(TempDir, Keyring)> {
    let dir = tempfile::tempdir()?;
    let keyring = Keyring::open(
        dir.path(),
        vec![
            "Cryo-A.example.org".into(),
            "10.1.0.5".into(),
            "no näme".into(),
        ],
    )?;
    Ok((dir, keyring))
}

fn first_node_keyring(now: Timestamp) -> TestResult<(TempDir, Keyring)> {
    let (dir, keyring) = empty_keyring()?;
    keyring.apply_policy(
        &Policy {
            step: 1,
            authorities: vec![keyring.generate_ca()?],
            speaks_tls: true,
            members_only: true,
        },
        SITE,
        NodeId(1),
        now,
    )?;
    Ok((dir, keyring))
}

fn limit() -> labkeeper_keys::ConnectionLimit {
    labkeeper_keys::ConnectionLimit::for_open_files(65_536)
}

async fn listening(port: impl FnOnce(TcpListener) -> Port) -> TestResult<(SocketAddr, Port)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    Ok((listener.local_addr()?, port(listener)))
}

async fn connect_and_accept(
    (address, port): &mut (SocketAddr, Port),
    tls: &Tls,
) -> io::Result<ConnectionInfo> {
    let _open = tls.handshake(TcpStream::connect(*address).await?).await?;
    Ok(port.accept().await.info().clone())
}

/// Connects as a browser does, which verifies the validity dates and the host name.
async fn browse(address: SocketAddr, ca: &str, name: &'static str) -> TestResult {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca.as_bytes())?)?;
    let config = rustls::ClientConfig::builder_with_provider(labkeeper_keys::PROVIDER.clone())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    tokio_rustls::TlsConnector::from(Arc::new(config))
        .connect(
            ServerName::try_from(name)?,
            TcpStream::connect(address).await?,
        )
        .await?;
    Ok(())
}

fn mode(path: &Path) -> TestResult<u32> {
    Ok(fs::metadata(path)?.permissions().mode() & 0o777)
}

#[tokio::test]
async fn port_identifies_plaintext_tls_and_members_regardless_of_dates() -> TestResult {
    let (_a, expired) = first_node_keyring(in_days(-800))?;
    let (_b, early) = empty_keyring()?;
    let (_c, foreign) = first_node_keyring(in_days(0))?;
    early.adopt(expired.export_site_keys()?, SITE, NodeId(9), in_days(800))?;
    let ca = expired.ca().ok_or("an authority")?;
    let mut server =
        listening(|listener| Port::grpc(listener, expired.clone(), None, limit())).await?;

    assert_eq!(
        connect_and_accept(&mut server, &early.peer_tls().ok_or("TLS")?)
            .await?
            .transport,
        Transport::Member(NodeId(9))
    );
    let outsider =
        connect_and_accept(&mut server, &foreign.client_tls_for_ca(ca.fingerprint())).await?;
    assert_eq!(
        (outsider.transport, outsider.key),
        (Transport::Tls, Some(foreign.key()))
    );
    let client = connect_and_accept(&mut server, &Tls::trusting(&ca)).await?;
    assert_eq!((client.transport, client.key), (Transport::Tls, None));
    let other_code = JoinCode::new(foreign.ca().ok_or("an authority")?.fingerprint())?;
    assert!(is_untrusted(
        &connect_and_accept(&mut server, &early.client_tls_for_join(&other_code))
            .await
            .expect_err("another site")
    ));

    let mut plaintext = TcpStream::connect(server.0).await?;
    plaintext.write_all(b"PRI").await?;
    let mut accepted = server.1.accept().await;
    assert_eq!(
        (accepted.read_u8().await?, &accepted.info().transport),
        (b'P', &Transport::Plaintext)
    );
    accepted.info().close();
    assert!(
        accepted.read_u8().await.is_err() && accepted.write_u8(0).await.is_err(),
        "a closed connection still transfers bytes"
    );
    assert_eq!(fetch_unverified_ca(&server.0.to_string()).await?, ca);
    Ok(())
}

#[tokio::test]
async fn site_ca_appended_to_a_foreign_certificate_is_not_trusted() -> TestResult {
    let ca = first_node_keyring(in_days(0))?
        .1
        .ca()
        .ok_or("an authority")?;
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let self_signed =
        rcgen::CertificateParams::new([labkeeper_keys::NODE_NAME.to_owned()])?.self_signed(&key)?;
    let (dir, impostor) = empty_keyring()?;
    let file = dir.path().join("both.pem");
    fs::write(&file, self_signed.pem() + &ca.pem() + &key.serialize_pem())?;
    impostor.set_external_certificate(ExternalCertificate::open(&file, &file)?);
    let mut server = listening(|listener| Port::http(listener, impostor, limit())).await?;
    assert!(is_untrusted(
        &connect_and_accept(&mut server, &Tls::trusting(&ca))
            .await
            .expect_err("the CA has not signed this certificate")
    ));
    Ok(())
}

#[tokio::test]
async fn renewed_certificate_is_valid_for_the_nodes_names() -> TestResult {
    let (dir, keyring) = first_node_keyring(in_days(-400))?;
    let ca = fs::read_to_string(dir.path().join("keys/ca.crt"))?;
    let (address, _port) =
        listening(|listener| Port::http(listener, keyring.clone(), limit())).await?;
    assert!(
        browse(address, &ca, "localhost").await.is_err(),
        "the certificate has expired"
    );
    keyring.renew(in_days(0))?;
    for name in ["localhost", "127.0.0.1", "cryo-a.example.org", "10.1.0.5"] {
        browse(address, &ca, name).await?;
    }
    assert!(browse(address, &ca, "cryo-b.example.org").await.is_err());
    assert_eq!(
        [-2, 0, 243, 245].map(|days| keyring.needs_renewal(in_days(days))),
        [true, false, false, true]
    );
    assert!(
        Keyring::open(dir.path(), vec!["10.1.0.6".into()])?.needs_renewal(in_days(0)),
        "the node's address has changed"
    );
    Ok(())
}

#[tokio::test]
async fn external_certificate_is_served_and_survives_a_partial_update() -> TestResult {
    const NAME: &str = "lab.example.org";
    let (dir, keyring) = first_node_keyring(in_days(0))?;
    let certificate = dir.path().join("page.crt");
    let key = dir.path().join("page.key");
    let old = rcgen::generate_simple_self_signed([NAME.to_owned()])?;
    let new = rcgen::generate_simple_self_signed([NAME.to_owned()])?;
    fs::write(
        &certificate,
        format!("subject={NAME}\r\n{}", old.cert.pem().replace('\n', "\r\n")),
    )?;
    assert!(
        ExternalCertificate::open(&certificate, &key)
            .is_err_and(|error| error.message.starts_with("listen.http_key"))
    );
    fs::write(&key, old.signing_key.serialize_pem())?;
    assert!(
        ExternalCertificate::open(&key, &certificate)
            .is_err_and(|error| error.message.starts_with("listen.http_cert"))
    );
    keyring.set_external_certificate(ExternalCertificate::open(&certificate, &key)?);
    let external = keyring
        .external_certificate()
        .ok_or("the external certificate is set")?;
    let (address, _port) =
        listening(|listener| Port::http(listener, keyring.clone(), limit())).await?;
    browse(
        address,
        &keyring.ca().ok_or("an authority")?.pem(),
        "127.0.0.1",
    )
    .await?;

    fs::write(&certificate, new.cert.pem())?;
    assert_eq!(
        external.reload().map_err(|error| error.code),
        Err(ErrorCode::HttpCertificateUnusable)
    );
    browse(address, &old.cert.pem(), NAME).await?;
    fs::write(&key, new.signing_key.serialize_pem())?;
    external.reload()?;
    browse(address, &new.cert.pem(), NAME).await
}

#[test]
fn external_certificate_is_reported_from_14_days_before_its_expiry() -> TestResult {
    const EXPIRY_MS: i64 = 4_102_444_800_000;
    let dir = TempDir::new()?;
    let file = dir.path().join("page.pem");
    let key = rcgen::KeyPair::generate()?;
    let mut params = rcgen::CertificateParams::new(vec!["lab.example.org".to_owned()])?;
    params.not_after = rcgen::date_time_ymd(2100, 1, 1);
    fs::write(
        &file,
        params.self_signed(&key)?.pem() + &key.serialize_pem(),
    )?;
    let external = ExternalCertificate::open(&file, &file)?;
    let warning = |days_left: i64| {
        external.expiry_warning(Timestamp::from_millis(EXPIRY_MS - days_left * 86_400_000))
    };
    assert_eq!(
        [15, 13, -1].map(|days_left| warning(days_left).is_some()),
        [false, true, true]
    );
    assert!(warning(1).is_some_and(|text| text.contains("page.pem") && text.contains("2100")));
    assert!(!external.has_expired(Timestamp::from_millis(EXPIRY_MS)));
    assert!(external.has_expired(Timestamp::from_millis(EXPIRY_MS + 1_000)));
    Ok(())
}

#[tokio::test]
async fn stalled_handshakes_time_out_and_do_not_delay_members() -> TestResult {
    let (_dir, keyring) = first_node_keyring(in_days(0))?;
    keyring.set_members(&[(NodeId(9), Some([127, 0, 0, 1].into()))].into());
    let mut server =
        listening(|listener| Port::grpc(listener, keyring.clone(), None, limit())).await?;
    let mut stalled_connections = vec![];
    for n in 0..300_u16 {
        let socket = TcpSocket::new_v4()?;
        socket.bind(([127, 0, 1, 1 + (n % 10) as u8], 0).into())?;
        let mut stalled = socket.connect(server.0).await?;
        stalled.write_u8(0x16).await?;
        stalled_connections.push(stalled);
    }
    connect_and_accept(&mut server, &keyring.peer_tls().ok_or("TLS")?).await?;
    assert!(
        stalled_connections[0]
            .try_read(&mut [0])
            .is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock),
        "the member had to wait for the stalled handshakes"
    );
    assert!(
        tokio::time::timeout(Duration::from_secs(60), stalled_connections[299].read_u8())
            .await?
            .is_err()
    );
    Ok(())
}

#[tokio::test]
async fn admin_socket_has_mode_600_and_supports_long_paths() -> TestResult {
    let (dir, keyring) = empty_keyring()?;
    let deep = dir.path().join("d".repeat(150));
    let path = deep.join("admin.sock");
    fs::create_dir(&deep)?;
    fs::write(&path, "left by a crash")?;
    let socket = AdminSocket::bind(&deep, "cryo-a")?;
    let (_, mut port) =
        listening(|listener| Port::grpc(listener, keyring, Some(socket), limit())).await?;
    let _channel = Route::Socket(path.clone())
        .connect(Endpoint::from_static("http://localhost"))
        .await?;
    assert!(
        matches!(&port.accept().await.info().transport, Transport::Local(identity) if identity.ends_with("@cryo-a"))
    );
    assert_eq!(mode(&path)?, 0o600);
    Ok(())
}

#[test]
fn secret_survives_ca_rotation_and_is_bound_to_its_name() -> TestResult {
    let (dir, keyring) = first_node_keyring(in_days(0))?;
    let (_b, other_keyring) = empty_keyring()?;
    other_keyring.adopt(keyring.export_site_keys()?, SITE, NodeId(9), in_days(0))?;
    let before = keyring.encrypt_secret("pager", b"hunter2")?;
    assert_ne!(before, keyring.encrypt_secret("pager", b"hunter2")?);
    keyring.apply_policy(
        &Policy {
            step: 2,
            authorities: vec![keyring.generate_ca()?],
            ..Policy::default()
        },
        SITE,
        NodeId(1),
        in_days(0),
    )?;
    let keyring = Keyring::open(dir.path(), vec![])?;
    assert_eq!(keyring.decrypt_secret("pager", &before)?, b"hunter2");
    assert!(
        other_keyring
            .decrypt_secret("pager", &keyring.encrypt_secret("pager", b"hunter3")?)
            .is_err()
    );
    assert_eq!(
        keyring
            .decrypt_secret("mail", &before)
            .map_err(|error| error.code),
        Err(ErrorCode::SealedByOther)
    );
    for at in 0..before.len() {
        let mut changed = before.clone();
        changed[at] ^= 1;
        assert!(
            keyring.decrypt_secret("pager", &changed).is_err()
                && keyring.decrypt_secret("pager", &before[..at]).is_err(),
            "byte {at}"
        );
    }
    Ok(())
}

#[test]
fn keys_are_private_and_corrupt_keys_are_refused_unchanged() -> TestResult {
    let (dir, keyring) = first_node_keyring(in_days(0))?;
    let ring = dir.path().join("keys/ring");
    assert_eq!(
        (mode(&dir.path().join("keys"))?, mode(&ring)?),
        (0o700, 0o600)
    );
    let reopened = Keyring::open(dir.path(), vec![])?;
    assert_eq!(
        (
            reopened.key(),
            reopened.ca(),
            reopened.step(),
            reopened.is_members_only()
        ),
        (keyring.key(), keyring.ca(), 1, true)
    );
    let mut bytes = fs::read(&ring)?;
    *bytes.last_mut().ok_or("bytes")? ^= 1;
    fs::write(&ring, &bytes)?;
    assert!(
        Keyring::open(dir.path(), vec![])
            .is_err_and(|error| error.code == ErrorCode::KeysUnusable
                && error.message.contains("keys/ring"))
    );
    assert_eq!(fs::read(&ring)?, bytes);
    Ok(())
}

#[tokio::test]
async fn admin_socket_accepts_connections_as_soon_as_its_file_exists() -> TestResult {
    let dir = tempfile::tempdir()?;
    for _ in 0..200 {
        let path = dir.path().join("admin.sock");
        let (started, has_started) = std::sync::mpsc::channel();
        let client = std::thread::spawn(move || {
            started.send(()).expect("the test waits");
            while !path.exists() {
                std::thread::yield_now();
            }
            std::os::unix::net::UnixStream::connect(path)
        });
        has_started.recv()?;
        let _socket = AdminSocket::bind(dir.path(), "cryo-a")?;
        client.join().expect("the client does not panic")?;
    }
    Ok(())
}
