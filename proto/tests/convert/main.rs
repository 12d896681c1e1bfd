//! Tests that model types round-trip through the wire format, and that conversion errors name the
//! field.

automod::dir!("tests/convert");
