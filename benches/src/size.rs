//! Measures the size of the stripped program, compared with etcd's.

use anyhow::{Context as _, ensure};
use labkeeper_tests::doc_section;
use labkeeper_tests::harness::process::program;
use std::path::{Path, PathBuf};
use std::process::Command;

const INTRO: &str = "\
## Size of the program

Both files are measured after `strip`. Labkeeper's is the `dist` build, which contains the node, the command line and the web UI. etcd's
contains only the server. Run with `labkeeper-bench size`.
";

/// Arguments of the size measurement.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct SizeArgs {
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

/// Measures both programs, prints the report, and writes it to a file if requested.
#[expect(clippy::print_stdout, reason = "a program that prints a report")]
pub(crate) fn run(arguments: &SizeArgs) -> anyhow::Result<()> {
    let search_path = std::env::var_os("PATH").unwrap_or_default();
    let etcd = std::env::split_paths(&search_path)
        .map(|dir| dir.join("etcd"))
        .find(|file| file.is_file())
        .context("etcd is not installed")?;
    let etcd_version = crate::etcd::version()?;
    let report = format!(
        "{INTRO}\n- Architecture: {}.\n- {}\n\n| program | MB |\n|---|--:|\n| Labkeeper {} | {:.1} |\n| etcd {etcd_version} | {:.1} |\n",
        std::env::consts::ARCH,
        crate::etcd::version_note(&etcd_version),
        crate::labkeeper::version()?,
        stripped_mb(&program()?)?,
        stripped_mb(&etcd)?,
    );
    println!("{report}");
    arguments.write.as_ref().map_or(Ok(()), |path| {
        doc_section::write_section(path, "size", &report)
    })
}

/// Returns the size of a stripped copy of `file`, in millions of bytes.
fn stripped_mb(file: &Path) -> anyhow::Result<f64> {
    let dir = tempfile::tempdir()?;
    let copy = dir.path().join("stripped");
    let status = Command::new("strip")
        .arg("-o")
        .arg(&copy)
        .arg(file)
        .status()
        .context("starting strip (package binutils)")?;
    ensure!(status.success(), "strip failed for {}", file.display());
    Ok(std::fs::metadata(&copy)?.len() as f64 / 1e6)
}
