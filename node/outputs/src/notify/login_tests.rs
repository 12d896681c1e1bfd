use super::*;
use crate::secret::read_password;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use tempfile::TempDir;

/// In base64 this is `czNjcmV0IHdvcmQ=`. With the user name, as AUTH PLAIN sends it, it is
/// `AGxhYgBzM2NyZXQgd29yZA==`.
const PASSWORD: &str = "s3cret word";

fn file(text: &[u8], mode: u32) -> (TempDir, PathBuf) {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("mail-password");
    std::fs::write(&path, text).expect("written");
    std::fs::set_permissions(&path, Permissions::from_mode(mode)).expect("the mode can be set");
    (folder, path)
}

async fn login_error(file: Option<&Path>) -> String {
    let me = Name::new("lab-a").expect("a name");
    Login::read("lab", file, &me)
        .await
        .err()
        .expect("the login is unusable")
}

#[tokio::test]
async fn password_is_read_from_a_private_one_line_file() {
    let me = Name::new("lab-a").expect("a name");
    for text in [
        PASSWORD.to_owned(),
        format!("{PASSWORD}\n"),
        format!("{PASSWORD}\r\n"),
    ] {
        for mode in [0o600, 0o400] {
            let (_folder, path) = file(text.as_bytes(), mode);
            let login = Login::read("lab", Some(&path), &me)
                .await
                .map_err(|reason| format!("{text:?}: {reason}"))
                .expect("a login");
            assert!(
                login.credentials() == Credentials::new("lab".into(), PASSWORD.into()),
                "{text:?}"
            );
        }
    }
}

#[tokio::test]
async fn missing_password_error_names_the_node_and_the_remedy() {
    assert_eq!(
        login_error(None).await,
        "lab-a has no password for lab: node.mail_password_file is not in its node.toml; name a file there that holds the password, on every \
         node"
    );
    let error = login_error(Some(Path::new("/no/such/file"))).await;
    let expected = "lab-a has no password for lab: node.mail_password_file: /no/such/file: No such file or directory (os error 2); check the path";
    assert!(error.starts_with(expected), "{error}");
}

#[tokio::test]
async fn password_file_accessible_to_others_is_rejected() {
    for mode in [0o640, 0o604, 0o660, 0o620, 0o602, 0o644] {
        let (_folder, path) = file(PASSWORD.as_bytes(), mode);
        let error = login_error(Some(&path)).await;
        let reason = format!(
            "it is accessible to other users (mode {mode:03o}); restrict it to its owner (chmod 600)"
        );
        assert_eq!(
            error,
            format!(
                "lab-a has no password for lab: node.mail_password_file: {}: {reason}",
                path.display()
            )
        );
    }
}

#[test]
fn group_permission_is_allowed_only_for_systemd_credentials() {
    let (folder, path) = file(PASSWORD.as_bytes(), 0o440);
    assert_eq!(
        read_password(&path, Some(folder.path())),
        Ok(PASSWORD.to_owned())
    );
    assert!(
        read_password(&path, folder.path().parent()).is_err(),
        "group access is rejected in other directories"
    );
    let (folder, path) = file(PASSWORD.as_bytes(), 0o444);
    assert!(
        read_password(&path, Some(folder.path())).is_err(),
        "access by others is always rejected"
    );
}

#[tokio::test]
async fn password_file_must_be_one_line_of_text() {
    let long = "a".repeat(1_025);
    for text in [
        b"".as_slice(),
        b"\n",
        b"one\ntwo\n",
        b"a\0b",
        b"\xff\xfe",
        long.as_bytes(),
    ] {
        let (_folder, path) = file(text, 0o600);
        let error = login_error(Some(&path)).await;
        assert!(
            error.contains("it is not one line of text of 1 to 1024 bytes"),
            "{error}"
        );
        assert!(!error.contains("two") && !error.contains("aaa"), "{error}");
    }
    let folder = tempfile::tempdir().expect("a folder");
    assert!(
        login_error(Some(folder.path()))
            .await
            .contains("it is not a regular file"),
        "a folder"
    );
}

#[test]
fn password_is_redacted_from_server_errors() {
    let login = Login::new("lab", PASSWORD.to_owned());
    for response in [
        "s3cret word",
        "what is AUTH PLAIN AGxhYgBzM2NyZXQgd29yZA==?",
        "czNjcmV0IHdvcmQ=",
    ] {
        let rest = "the server's message is omitted because it contains the password";
        assert_eq!(
            login.redact(format!("permanent error (535): no: {response}")),
            format!("permanent error (535); {rest}"),
            "{response}"
        );
        assert_eq!(
            login.redact(response.to_owned()),
            format!("the server rejected the request; {rest}"),
            "{response}"
        );
    }
    assert_eq!(login.redact("535 5.7.8 no".to_owned()), "535 5.7.8 no");
    assert_eq!(format!("{:?}", login.credentials()), "Credentials");
}
