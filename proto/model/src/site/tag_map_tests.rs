//! Tests that clones of a tag map share memory, and that they do not share changes.

use super::*;

#[test]
fn clone_shares_its_tags_until_it_is_changed() {
    let original = TagMap::from([(Name::new("level").expect("a name"), TagSpec::default())]);
    let mut changed = original.clone();
    assert!(Arc::ptr_eq(&original.0, &changed.0));
    changed.get_mut("level").expect("the tag").dangerous = true;
    assert_eq!(
        (original["level"].dangerous, changed["level"].dangerous),
        (false, true)
    );
}
