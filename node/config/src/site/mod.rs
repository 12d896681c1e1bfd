//! Converts between `site.toml` and the site configuration, and describes the file. The keys are
//! declared in `labkeeper_model::site::keys`.

pub(crate) mod edit;
pub(crate) mod pull;
pub(crate) mod read;
pub(crate) mod safety_warnings;
pub(crate) mod schema;
pub(crate) mod write;

#[cfg(test)]
mod reference_tests;
