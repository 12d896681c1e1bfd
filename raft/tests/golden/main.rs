//! Golden-file tests of the stored formats. A golden file is never changed. It must still decode to
//! the same value, and this version must encode that value to the same bytes.
//!
//! A new kind of record gets a new file: `UPDATE=1 cargo test --test golden` writes the missing
//! files, and only those.

mod access;
mod documents;
mod file;
mod groups;
mod keys;
mod logbook;
mod oidc;
mod outage;
mod owner_alarms;
mod records;
mod restores;
mod run_records;
mod runs;
mod tags;
mod voters;
