//! The `labkeeper` binary, which contains both the command line and the node.

use labkeeper::{compose, offline_data};
use labkeeper_cli::{Build, Formats, NodeProgram};
use labkeeper_raft::backup;
use labkeeper_raft::{codec, store};

const BUILD: Build = Build {
    version: labkeeper_host::VERSION,
    commit: option_env!("LABKEEPER_COMMIT"),
    target: env!("LABKEEPER_TARGET"),
    compiler: env!("LABKEEPER_COMPILER"),
    level: labkeeper_machine::FeatureLevel::NEWEST.number(),
    formats: Formats {
        data_directory: store::data_dir::FORMAT,
        snapshot: codec::snapshot::FORMAT,
    },
};

fn main() -> std::process::ExitCode {
    let verify_backup = |file: &[u8]| backup::verify(file).map_err(|error| error.to_string());
    labkeeper_cli::main(
        NodeProgram {
            run: compose::run,
            open: offline_data::open,
            verify_backup,
            save_backup: backup::save_verified,
            missing_ui_warning: compose::MISSING_UI_WARNING,
        },
        BUILD,
    )
}
