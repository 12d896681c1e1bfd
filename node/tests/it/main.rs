//! Tests the binary as a single process.

automod::dir!("tests/it");
