use super::*;
use labkeeper_model::ErrorCode;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn refused(path: &Path) -> (ErrorCode, OpenError) {
    let error = DataDir::open(path, &name("a")).err().expect("a refusal");
    (error.code(), error)
}

#[test]
fn a_directory_keeps_who_the_node_is() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("deep/er");
    let identity = Identity { node_id: 17, site_id: [5; 16] };
    let instance = {
        let opened = DataDir::open(&path, &name("a")).expect("a new directory");
        assert_eq!(opened.identity(), None);
        opened.settle(identity).expect("room");
        opened.instance()
    };
    let opened = DataDir::open(&path, &name("a")).expect("the same directory");
    assert_eq!((opened.identity(), opened.instance()), (Some(identity), instance));
    let other = tempfile::tempdir().expect("a directory");
    assert_ne!(DataDir::open(other.path(), &name("a")).expect("a new directory").instance(), instance);
}

#[test]
fn only_one_may_have_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let opened = DataDir::open(dir.path(), &name("a")).expect("a new directory");
    assert_eq!(refused(dir.path()).0, ErrorCode::DataDirInUse);
    drop(opened);
    assert!(DataDir::open(dir.path(), &name("a")).is_ok());
}

#[test]
fn another_nodes_directory_is_refused_and_left_alone() {
    let dir = tempfile::tempdir().expect("a directory");
    drop(DataDir::open(dir.path(), &name("b")).expect("a new directory"));
    let before = std::fs::read(dir.path().join("identity")).expect("a file");
    assert_eq!(refused(dir.path()).0, ErrorCode::DataDirOfOtherSite);
    assert_eq!(std::fs::read(dir.path().join("identity")).expect("a file"), before);
}

#[test]
fn a_newer_directory_is_refused_and_left_alone() {
    let dir = tempfile::tempdir().expect("a directory");
    let record = v1::DataDirRecord { format: FORMAT + 1, node_name: "a".into(), ..Default::default() };
    write_identity(dir.path(), &record).expect("room");
    let (code, error) = refused(dir.path());
    assert_eq!(code, ErrorCode::DataDirNewer);
    assert!(error.to_string().contains(&format!("format {}", FORMAT + 1)), "{error}");
    assert!(dir.path().join("identity").exists());
}

#[test]
fn a_directory_says_for_good_which_level_may_be_in_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let opened = DataDir::open(dir.path(), &name("a")).expect("a new directory");
    assert_eq!(opened.level(), Level::One, "a program of 0.1 may still have it");
    opened.raise(Level::Two).expect("room");
    opened.raise(Level::One).expect("nothing to do");
    opened.settle(Identity { node_id: 17, site_id: [5; 16] }).expect("room");
    drop(opened);
    assert_eq!(DataDir::open(dir.path(), &name("a")).expect("the same directory").level(), Level::Two);
}

#[test]
fn a_damaged_directory_is_set_aside_as_a_whole_and_then_empty() {
    let dir = tempfile::tempdir().expect("a directory");
    drop(DataDir::open(dir.path(), &name("a")).expect("a new directory"));
    std::fs::create_dir(dir.path().join("log")).expect("room");
    std::fs::write(dir.path().join("log/db"), b"entries").expect("room");
    std::fs::write(dir.path().join("identity"), b"nonsense").expect("room");
    let (code, error) = refused(dir.path());
    assert_eq!(code, ErrorCode::DataDirCorrupt);
    let OpenError::Corrupt { kept, .. } = &error else { panic!("{error}") };
    assert_eq!(std::fs::read(kept.join("log/db")).expect("kept"), b"entries");
    assert_eq!(std::fs::read(kept.join("identity")).expect("kept"), b"nonsense");
    assert!(!dir.path().join("log").exists());
    assert_eq!(DataDir::open(dir.path(), &name("a")).expect("an empty directory").identity(), None);
}

#[test]
fn a_node_that_begins_anew_keeps_what_it_had_and_knows_where_to_join() {
    let dir = tempfile::tempdir().expect("a directory");
    let opened = DataDir::open(dir.path(), &name("a")).expect("a new directory");
    opened.settle(Identity { node_id: 17, site_id: [5; 16] }).expect("room");
    let before = opened.instance();
    std::fs::create_dir(dir.path().join("log")).expect("room");
    let kept = opened.begin_anew("10.1.0.5:7600", None).expect("room");
    assert!(kept.join("log").exists() && kept.join("identity").exists());
    drop(opened);
    let opened = DataDir::open(dir.path(), &name("a")).expect("an empty directory");
    assert_eq!((opened.identity(), opened.joins()), (None, Some(("10.1.0.5:7600".into(), None))));
    assert_ne!(opened.instance(), before, "the site would give it its old number");
    opened.joined().expect("a file");
    assert_eq!(opened.joins(), None);
}

#[test]
fn a_log_without_an_identity_is_nobodys() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::create_dir(dir.path().join("log")).expect("room");
    assert_eq!(refused(dir.path()).0, ErrorCode::DataDirCorrupt);
}

#[test]
fn every_kind_of_damage_to_the_identity_is_noticed() {
    let dir = tempfile::tempdir().expect("a directory");
    drop(DataDir::open(dir.path(), &name("a")).expect("a new directory"));
    let good = std::fs::read(dir.path().join("identity")).expect("a file");
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 0x10;
        std::fs::write(dir.path().join("identity"), &bad).expect("room");
        assert!(matches!(read_identity(dir.path()), Err(Unread::Damaged)), "byte {at}");
        std::fs::write(dir.path().join("identity"), &good[..at]).expect("room");
        assert!(matches!(read_identity(dir.path()), Err(Unread::Damaged)), "cut at {at}");
    }
}

#[test]
fn a_path_that_is_a_file_is_unusable() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("file"), b"").expect("room");
    assert_eq!(refused(&dir.path().join("file")).0, ErrorCode::DataDirUnusable);
    assert_eq!(refused(&dir.path().join("file/below")).0, ErrorCode::DataDirUnusable);
}

#[test]
fn a_crash_at_any_step_of_a_restore_leaves_the_former_directory_or_the_new_one() {
    let (former, new) = (Identity { node_id: 1, site_id: [1; 16] }, Identity { node_id: 9, site_id: [9; 16] });
    let mut renames = vec![(DRAFT.to_owned(), DECIDED.to_owned())];
    renames.extend(PARTS.map(|part| (part.to_owned(), format!("before-0/{part}"))));
    renames.push((DECIDED.to_owned(), MOVING.to_owned()));
    renames.extend(PARTS.map(|part| (format!("{MOVING}/{part}"), part.to_owned())));
    for done in 0..=renames.len() {
        let place = tempfile::tempdir().expect("a directory");
        let path = place.path();
        let dir = DataDir::open(path, &name("a")).expect("a directory");
        let draft = dir.draft(&name("a")).expect("a draft");
        for (dir, identity) in [(dir, former), (draft, new)] {
            dir.settle(identity).expect("room");
            PARTS[..4].iter().for_each(|part| std::fs::write(dir.path().join(part), identity.site_id).expect("room"));
        }
        std::fs::create_dir(path.join("before-0")).expect("room");
        renames[..done].iter().for_each(|(from, to)| std::fs::rename(path.join(from), path.join(to)).expect("a step"));
        let expected = if done == 0 { former } else { new };
        assert_eq!(DataDir::open(path, &name("a")).expect("it opens").identity(), Some(expected), "after {done} steps");
        assert!(PARTS[..4].iter().all(|part| std::fs::read(path.join(part)).expect("a part") == expected.site_id), "after {done} steps");
    }
}
