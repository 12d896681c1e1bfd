//! Tests which reading counts as a tag's position.

use super::*;
use crate::site::{Access, Verify};

#[test]
fn key_decides_and_otherwise_the_verify_timeout() {
    let target = Name::new("target").expect("a name");
    let actual = Name::new("actual").expect("a name");
    let other = Some(PositionSource::Other(&actual));
    let undeclared = Some(PositionSource::Undeclared { readback: &actual });

    for (access, timeout_s, position, expected) in [
        (Access::ReadWrite, None, None, Some(PositionSource::Own)),
        (Access::Write, None, None, None),
        (Access::Write, None, Some(&actual), other),
        (Access::Write, Some(600), None, other),
        (Access::ReadWrite, Some(10), None, other),
        (Access::ReadWrite, Some(11), None, undeclared),
        (Access::ReadWrite, Some(11), Some(&actual), other),
        (
            Access::ReadWrite,
            Some(1),
            Some(&target),
            Some(PositionSource::Own),
        ),
    ] {
        let tag = TagSpec {
            access,
            position: position.cloned(),
            verify: timeout_s.map(|seconds| Verify {
                readback: actual.clone(),
                timeout: Duration::from_secs(seconds),
                ..Verify::default()
            }),
            ..TagSpec::default()
        };
        assert_eq!(tag.position_source("target"), expected, "{tag:?}");
    }
}
