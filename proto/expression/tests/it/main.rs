//! Tests the expression language through its public interface.

automod::dir!("tests/it");
