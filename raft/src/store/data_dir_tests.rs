use super::*;
use labkeeper_model::ErrorCode;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn open_error(path: &Path) -> (ErrorCode, OpenError) {
    let error = DataDir::open(path, &name("a")).err().expect("an error");
    (error.code(), error)
}

#[test]
fn identity_and_instance_survive_reopening() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("deep/er");
    let identity = Identity {
        node_id: NodeId(17),
        site_id: [5; 16],
    };
    let instance = {
        let opened = DataDir::open(&path, &name("a")).expect("a new directory");
        assert_eq!(opened.identity(), None);
        opened.set_identity(identity).expect("the write succeeds");
        opened.instance()
    };
    let opened = DataDir::open(&path, &name("a")).expect("the same directory");
    assert_eq!(
        (opened.identity(), opened.instance()),
        (Some(identity), instance)
    );
    let other = tempfile::tempdir().expect("a directory");
    assert_ne!(
        DataDir::open(other.path(), &name("a"))
            .expect("a new directory")
            .instance(),
        instance
    );
}

#[test]
fn directory_is_locked_while_open() {
    let dir = tempfile::tempdir().expect("a directory");
    let opened = DataDir::open(dir.path(), &name("a")).expect("a new directory");
    assert_eq!(open_error(dir.path()).0, ErrorCode::DataDirInUse);
    drop(opened);
    assert!(DataDir::open(dir.path(), &name("a")).is_ok());
}

#[test]
fn directory_of_another_node_is_refused_and_unchanged() {
    let dir = tempfile::tempdir().expect("a directory");
    drop(DataDir::open(dir.path(), &name("b")).expect("a new directory"));
    let before = std::fs::read(dir.path().join("identity")).expect("a file");
    assert_eq!(open_error(dir.path()).0, ErrorCode::DataDirOfOtherSite);
    assert_eq!(
        std::fs::read(dir.path().join("identity")).expect("a file"),
        before
    );
}

#[test]
fn directory_with_newer_format_is_refused_and_unchanged() {
    let dir = tempfile::tempdir().expect("a directory");
    let record = v1::DataDirRecord {
        format: FORMAT + 1,
        node_name: "a".into(),
        ..Default::default()
    };
    write_identity(dir.path(), &record).expect("the write succeeds");
    let (code, error) = open_error(dir.path());
    assert_eq!(code, ErrorCode::DataDirNewer);
    assert!(
        error
            .to_string()
            .contains(&format!("format {}", FORMAT + 1)),
        "{error}"
    );
    assert!(dir.path().join("identity").exists());
}

#[test]
fn format_is_persistent_and_never_lowered() {
    let dir = tempfile::tempdir().expect("a directory");
    let opened = DataDir::open(dir.path(), &name("a")).expect("a new directory");
    assert_eq!(
        opened.level(),
        FeatureLevel::One,
        "version 0.1 can still open it"
    );
    opened
        .raise_format(FeatureLevel::Two)
        .expect("the write succeeds");
    opened
        .raise_format(FeatureLevel::One)
        .expect("nothing to do");
    opened
        .set_identity(Identity {
            node_id: NodeId(17),
            site_id: [5; 16],
        })
        .expect("the write succeeds");
    drop(opened);
    assert_eq!(
        DataDir::open(dir.path(), &name("a"))
            .expect("the same directory")
            .level(),
        FeatureLevel::Two
    );
}

#[test]
fn corrupt_directory_is_moved_aside_and_reopens_empty() {
    let dir = tempfile::tempdir().expect("a directory");
    drop(DataDir::open(dir.path(), &name("a")).expect("a new directory"));
    std::fs::create_dir(dir.path().join("log")).expect("the write succeeds");
    std::fs::write(dir.path().join("log/db"), b"entries").expect("the write succeeds");
    std::fs::write(dir.path().join("identity"), b"nonsense").expect("the write succeeds");
    let (code, error) = open_error(dir.path());
    assert_eq!(code, ErrorCode::DataDirCorrupt);
    let OpenError::Corrupt { archive_dir, .. } = &error else {
        panic!("{error}")
    };
    assert_eq!(
        std::fs::read(archive_dir.join("log/db")).expect("the file was moved aside"),
        b"entries"
    );
    assert_eq!(
        std::fs::read(archive_dir.join("identity")).expect("the file was moved aside"),
        b"nonsense"
    );
    assert!(!dir.path().join("log").exists());
    assert_eq!(
        DataDir::open(dir.path(), &name("a"))
            .expect("an empty directory")
            .identity(),
        None
    );
}

#[test]
fn reset_for_rejoin_archives_the_data_and_stores_the_address() {
    let dir = tempfile::tempdir().expect("a directory");
    let opened = DataDir::open(dir.path(), &name("a")).expect("a new directory");
    opened
        .set_identity(Identity {
            node_id: NodeId(17),
            site_id: [5; 16],
        })
        .expect("the write succeeds");
    let before = opened.instance();
    std::fs::create_dir(dir.path().join("log")).expect("the write succeeds");
    let archive = opened
        .reset_for_rejoin("10.1.0.5:7600", None)
        .expect("the write succeeds");
    assert!(archive.join("log").exists() && archive.join("identity").exists());
    drop(opened);
    let opened = DataDir::open(dir.path(), &name("a")).expect("an empty directory");
    assert_eq!(
        (opened.identity(), opened.pending_rejoin()),
        (None, Some(("10.1.0.5:7600".into(), None)))
    );
    assert_ne!(
        opened.instance(),
        before,
        "with the same instance id, the site would assign the old node id"
    );
    opened.clear_pending_rejoin().expect("a file");
    assert_eq!(opened.pending_rejoin(), None);
}

#[test]
fn log_without_an_identity_file_is_corruption() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::create_dir(dir.path().join("log")).expect("the write succeeds");
    assert_eq!(open_error(dir.path()).0, ErrorCode::DataDirCorrupt);
}

#[test]
fn every_corruption_of_the_identity_file_is_detected() {
    let dir = tempfile::tempdir().expect("a directory");
    drop(DataDir::open(dir.path(), &name("a")).expect("a new directory"));
    let intact = std::fs::read(dir.path().join("identity")).expect("a file");
    for at in 0..intact.len() {
        let mut corrupted = intact.clone();
        corrupted[at] ^= 0x10;
        std::fs::write(dir.path().join("identity"), &corrupted).expect("the write succeeds");
        assert!(
            matches!(read_identity(dir.path()), Err(IdentityReadError::Corrupt)),
            "byte {at}"
        );
        std::fs::write(dir.path().join("identity"), &intact[..at]).expect("the write succeeds");
        assert!(
            matches!(read_identity(dir.path()), Err(IdentityReadError::Corrupt)),
            "cut at {at}"
        );
    }
}

#[test]
fn a_path_that_is_a_file_is_unusable() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("file"), b"").expect("the write succeeds");
    assert_eq!(
        open_error(&dir.path().join("file")).0,
        ErrorCode::DataDirUnusable
    );
    assert_eq!(
        open_error(&dir.path().join("file/below")).0,
        ErrorCode::DataDirUnusable
    );
}

#[test]
fn crash_during_restore_leaves_the_old_or_the_new_directory() {
    let old = Identity {
        node_id: NodeId(1),
        site_id: [1; 16],
    };
    let new = Identity {
        node_id: NodeId(9),
        site_id: [9; 16],
    };
    let mut renames = vec![(DRAFT.to_owned(), COMMITTED_DRAFT.to_owned())];
    renames.extend(PARTS.map(|part| (part.to_owned(), format!("before-0/{part}"))));
    renames.push((COMMITTED_DRAFT.to_owned(), MOVING.to_owned()));
    renames.extend(PARTS.map(|part| (format!("{MOVING}/{part}"), part.to_owned())));
    for done in 0..=renames.len() {
        let temp_dir = tempfile::tempdir().expect("a directory");
        let path = temp_dir.path();
        let dir = DataDir::open(path, &name("a")).expect("a directory");
        let draft = dir.create_draft(&name("a")).expect("a draft");
        for (dir, identity) in [(dir, old), (draft, new)] {
            dir.set_identity(identity).expect("the write succeeds");
            PARTS[..4].iter().for_each(|part| {
                std::fs::write(dir.path().join(part), identity.site_id).expect("the write succeeds")
            });
        }
        std::fs::create_dir(path.join("before-0")).expect("the write succeeds");
        renames[..done].iter().for_each(|(from, to)| {
            std::fs::rename(path.join(from), path.join(to)).expect("a step")
        });
        let expected = if done == 0 { old } else { new };
        assert_eq!(
            DataDir::open(path, &name("a"))
                .expect("it opens")
                .identity(),
            Some(expected),
            "after {done} steps"
        );
        assert!(
            PARTS[..4]
                .iter()
                .all(|part| std::fs::read(path.join(part)).expect("a part") == expected.site_id),
            "after {done} steps"
        );
    }
}
