//! Tests that model types round-trip through the wire format, and that conversion errors name the
//! field.

mod command;
mod error;
mod site;
mod value;
