//! Tests the readers and writers of configuration files.

automod::dir!("tests/it");
