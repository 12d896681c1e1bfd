//! Tests the readers and writers of configuration files.

mod deploy;
mod devices;
mod hours;
mod liveness;
mod range_bounds;
mod requirements;
mod responses;
mod safe_outputs;
mod site_files;
mod takeover_gaps;
