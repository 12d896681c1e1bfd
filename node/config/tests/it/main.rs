//! Tests the readers and writers of configuration files.

mod deploy;
mod devices;
mod liveness;
mod site_files;
