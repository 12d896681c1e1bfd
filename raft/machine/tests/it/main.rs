//! Tests the state machine through its public interface.

mod generate;
mod script;
mod steps;

automod::dir!("tests/it");
