//! The repository's rules. Each failure message explains its rule.

automod::dir!("tests/rules");
