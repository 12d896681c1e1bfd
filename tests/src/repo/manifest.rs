//! Reads the workspace's Cargo.toml files to find the dependencies of each crate. It needs neither
//! cargo nor a network.

use super::root;
use anyhow::Context as _;
use std::collections::BTreeSet;

/// One crate of the workspace.
#[derive(Clone, Debug)]
pub struct Manifest {
    /// The package's name.
    pub name: String,
    /// The crate's directory, relative to the repository root.
    pub dir: String,
    /// The packages in `[dependencies]`, for all targets.
    pub dependencies: BTreeSet<String>,
    /// The packages in `[dev-dependencies]`.
    pub dev_dependencies: BTreeSet<String>,
    /// The names of the crate's binaries.
    pub programs: Vec<String>,
    /// The complete parsed file.
    pub table: toml::Table,
}

/// Returns the workspace's root Cargo.toml.
pub fn workspace() -> anyhow::Result<toml::Table> {
    read("Cargo.toml")
}

/// Returns every crate of the workspace.
pub fn crates() -> anyhow::Result<Vec<Manifest>> {
    let members = workspace()?["workspace"]["members"]
        .as_array()
        .cloned()
        .context("[workspace] members")?;
    members
        .iter()
        .map(|member| load(member.as_str().context("a member's path")?))
        .collect()
}

fn load(dir: &str) -> anyhow::Result<Manifest> {
    let table = read(&format!("{dir}/Cargo.toml"))?;
    let name = table["package"]["name"]
        .as_str()
        .context("package.name")?
        .to_owned();
    let programs = table
        .get("bin")
        .and_then(|bin| bin.as_array())
        .into_iter()
        .flatten();
    let programs = programs
        .filter_map(|bin| bin.get("name")?.as_str())
        .map(str::to_owned)
        .collect();
    Ok(Manifest {
        name,
        dir: dir.to_owned(),
        dependencies: names(&table, "dependencies"),
        dev_dependencies: names(&table, "dev-dependencies"),
        programs,
        table,
    })
}

/// Returns the real package names in a section, including its `[target.*]` variants.
fn names(table: &toml::Table, section: &str) -> BTreeSet<String> {
    let targets = table
        .get("target")
        .and_then(|t| t.as_table())
        .into_iter()
        .flat_map(|t| t.values());
    let sections = targets
        .filter_map(|target| target.get(section))
        .chain(table.get(section));
    sections
        .filter_map(|section| section.as_table())
        .flatten()
        .map(|(key, value)| {
            value
                .get("package")
                .and_then(|p| p.as_str())
                .unwrap_or(key)
                .to_owned()
        })
        .collect()
}

fn read(path: &str) -> anyhow::Result<toml::Table> {
    let text =
        std::fs::read_to_string(root().join(path)).with_context(|| format!("reading {path}"))?;
    text.parse().with_context(|| format!("parsing {path}"))
}
