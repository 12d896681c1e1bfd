//! `labkeeper demo`: runs a simulated lab and a cluster of real nodes on this host, with one
//! command.
//!
//! ```text
//! inspect DIR ──► ports free? ──► write files ──► start sim, nodes ──► init, join, apply ──► show status ──► Ctrl-C: stop all
//!     └─ a demo exists: resume it, or start fresh
//! ```
//!
//! Each step checks the current state and is skipped if it is already done, so a resumed demo
//! follows the same path as a new one. The demo runs the same processes as a real lab, by starting
//! this binary as `sim` and as `node`.

mod bootstrap;
mod children;
mod dir;
mod event_log;
mod failover;
mod history;
mod http_api;
mod nemesis;
mod outage;
pub(crate) mod parent;
mod plan;
mod procedure;
mod seed;
pub(crate) mod sim;
pub(crate) mod sim_control;
mod status;
mod terminal;

use super::error::CliError;
use super::output::note;
use children::Process;
use dir::{DemoDir, DirContents, HISTORY_FILE};
use labkeeper_config::SiteFile;
use labkeeper_model::ErrorCode;
use plan::Plan;
use std::io::IsTerminal as _;
use std::net::TcpListener;
use std::path::PathBuf;

/// The default number of nodes: the smallest cluster that tolerates one failure.
const NODES_DEFAULT: u16 = 3;
/// The default base port. It is also the port that the command line connects to by default.
const BASE_PORT_DEFAULT: u16 = 7600;

/// Arguments of `demo`.
#[derive(Debug, clap::Args)]
pub(super) struct DemoArgs {
    /// Number of nodes [default: 3, or that of the demo in DIR]
    #[arg(long, value_name = "N")]
    nodes: Option<u16>,
    /// Directory for the demo's files and node data
    #[arg(long, value_name = "DIR", default_value = ".demo")]
    dir: PathBuf,
    /// First port to use; the demo uses up to 1,100 ports above it [default: 7600, or that of the
    /// demo in DIR]
    #[arg(long, value_name = "PORT")]
    base_port: Option<u16>,
    /// Delete an earlier demo in DIR and start a new one
    #[arg(long, conflicts_with = "resume")]
    fresh: bool,
    /// Resume an earlier demo in DIR
    #[arg(long)]
    resume: bool,
    /// Kill or freeze a node about every 15 seconds, then bring it back; type `n` to toggle this
    #[arg(long)]
    nemesis: bool,
    /// Serve the tags to EPICS clients on this host, which must search at 127.255.255.255
    #[arg(long)]
    epics: bool,
}

/// Runs the demo until it receives a stop signal.
///
/// # Errors
/// Fails if the directory is not a demo directory, a port is in use, or a process does not start.
pub(super) async fn run(args: DemoArgs, missing_ui_warning: Option<&str>) -> Result<(), CliError> {
    let dir = DemoDir::new(&args.dir);
    let (plan, is_new) = choose_plan(&args, dir.contents()?)?;
    let devices = if is_new {
        device_addresses(&plan.site_toml()?)?
    } else {
        device_addresses_in(&dir)?
    };

    // Check the ports before deleting anything. If a demo is still running in this directory, its
    // ports are in use.
    check_ports(&plan.addresses(&devices))?;
    if is_new {
        dir.wipe()?;
        dir.create(plan)?;
        procedure::add(&dir).await;
    } else {
        procedure::reinstall(&dir).await;
    }
    if let Some(warning) = missing_ui_warning {
        note(format!("warning: {warning}"));
    }

    let mut lab = Lab::new(&dir, plan);
    let outcome = tokio::select! {
        result = lab.run(args.nemesis) => result,
        () = labkeeper_host::shutdown_signal() => Ok(()),
    };

    note("stopping");
    lab.stop().await;
    outcome
}

/// Decides which demo to run. Also returns whether it is a new one.
fn choose_plan(args: &DemoArgs, content: DirContents) -> Result<(Plan, bool), CliError> {
    let new = || {
        Plan::new(
            args.nodes.unwrap_or(NODES_DEFAULT),
            args.base_port.unwrap_or(BASE_PORT_DEFAULT),
        )
        .map(|plan| Plan {
            epics: args.epics,
            ..plan
        })
    };

    let DirContents::Demo(existing) = content else {
        return if args.resume {
            Err(nothing_to_resume(args))
        } else {
            Ok((new()?, true))
        };
    };

    let wants_fresh = args.fresh
        || (!args.resume && std::io::stdin().is_terminal() && prompt_for_fresh(args, existing)?);
    if wants_fresh {
        return Ok((new()?, true));
    }

    let options_conflict = args.nodes.is_some_and(|nodes| nodes != existing.nodes)
        || args
            .base_port
            .is_some_and(|port| port != existing.base_port);
    if options_conflict {
        let message = format!(
            "{} contains a demo with --nodes {} --base-port {}",
            args.dir.display(),
            existing.nodes,
            existing.base_port
        );
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            message,
            "omit these options, or pass --fresh to start a new demo",
        ));
    }
    if args.epics && !existing.epics {
        let message = format!("{} contains a demo without --epics", args.dir.display());
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            message,
            "pass --fresh to start a new demo",
        ));
    }

    Ok((existing, false))
}

fn nothing_to_resume(args: &DemoArgs) -> CliError {
    let message = format!("{} contains no demo to resume", args.dir.display());
    CliError::usage(ErrorCode::BadRequest, message, "omit --resume")
}

/// Prompts whether to resume an earlier demo or replace it. Returns `true` to replace it.
fn prompt_for_fresh(args: &DemoArgs, existing: Plan) -> Result<bool, CliError> {
    let question = format!(
        "{} contains a demo with {} nodes. [R]esume it or start [f]resh?",
        args.dir.display(),
        existing.nodes
    );
    Ok(crate::output::prompt::ask_line(&question)?
        .to_lowercase()
        .starts_with('f'))
}

/// Returns the device addresses in the text of a site file.
fn device_addresses(site: &str) -> Result<Vec<String>, CliError> {
    let file = SiteFile::parse(site, "site.toml")?;
    Ok(file
        .site
        .devices
        .into_values()
        .filter(|device| !device.is_computed())
        .map(|device| device.address)
        .collect())
}

fn device_addresses_in(dir: &DemoDir) -> Result<Vec<String>, CliError> {
    let file = SiteFile::load(&dir.file("site.toml"))?;
    let simulated = file
        .site
        .devices
        .into_values()
        .filter(|device| !device.is_computed() && device.python.is_none());
    Ok(simulated.map(|device| device.address).collect())
}

/// Checks that all ports are free, before any process is started.
fn check_ports(addresses: &[String]) -> Result<(), CliError> {
    addresses
        .iter()
        .try_for_each(|address| match TcpListener::bind(address) {
            Ok(_) => Ok(()),
            Err(error) => {
                let remedy =
                    "stop the program that listens there, or choose other ports with --base-port";
                Err(CliError::failed_with(
                    ErrorCode::PortUnavailable,
                    format!("{address}: {error}"),
                    remedy,
                ))
            }
        })
}

/// The processes of a running demo.
struct Lab {
    dir: DemoDir,
    plan: Plan,
    sim: Process,
    nodes: Vec<Process>,
}

impl Lab {
    fn new(dir: &DemoDir, plan: Plan) -> Self {
        let file = |name: &str| dir.file(name).display().to_string();
        let site = file("site.toml");
        let control = plan.control();
        let writes = file("writes.jsonl");
        let history = file(HISTORY_FILE);
        let sim = Process::new(
            dir,
            "sim",
            &[
                "sim",
                "--site",
                &site,
                "--control",
                &control,
                "--write-log",
                &writes,
                "--demo-history",
                &history,
            ],
        );

        let api_url = format!("http://{}", plan.api_address());
        let node = |name: &str| {
            let arguments = ["node", "--config", &file(&format!("{name}.toml"))];
            let process = Process::new(dir, name, &arguments)
                .with_env(labkeeper_host::DEMO_URL_ENV, api_url.clone());
            match procedure::own_drivers_dir(dir) {
                Some(drivers) => {
                    process.with_env(procedure::DRIVERS_ENV, drivers.display().to_string())
                }
                None => process,
            }
        };
        let nodes = plan
            .nodes()
            .iter()
            .map(|planned| node(&planned.name))
            .collect();

        Self {
            dir: dir.clone(),
            plan,
            sim,
            nodes,
        }
    }

    /// Starts all processes, forms the cluster, and shows its status until an error occurs.
    async fn run(&mut self, with_nemesis: bool) -> Result<(), CliError> {
        self.sim.start()?;
        self.nodes.iter_mut().try_for_each(Process::start)?;
        let new_site = bootstrap::form_cluster(self).await?;

        let history_file = self.dir.file(HISTORY_FILE);
        // The contents are stored in the background, so that they do not delay the start.
        let contents = async {
            if let Some(client) = &new_site {
                seed::store(client, &history_file).await;
            }
            Ok::<(), CliError>(())
        };
        tokio::try_join!(contents, status::show(self, with_nemesis)).map(drop)
    }

    /// Stops the nodes first, so that they can close their device connections while the simulator
    /// still responds.
    async fn stop(&mut self) {
        children::stop(&mut self.nodes).await;
        children::stop(std::slice::from_mut(&mut self.sim)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(nodes: Option<u16>, fresh: bool, resume: bool) -> DemoArgs {
        DemoArgs {
            nodes,
            dir: "d".into(),
            base_port: None,
            fresh,
            resume,
            nemesis: false,
            epics: false,
        }
    }

    #[test]
    fn empty_directory_gets_a_new_demo() {
        let chosen = choose_plan(&args(None, false, false), DirContents::Empty).expect("a choice");
        assert_eq!(
            chosen,
            (
                Plan {
                    nodes: 3,
                    base_port: 7600,
                    epics: false
                },
                true
            )
        );
        assert!(
            choose_plan(&args(None, false, true), DirContents::Empty).is_err(),
            "there is nothing to resume"
        );
    }

    #[test]
    fn existing_demo_is_resumed_unchanged_or_replaced() {
        let existing = Plan {
            nodes: 5,
            base_port: 9000,
            epics: false,
        };
        assert_eq!(
            choose_plan(&args(None, false, true), DirContents::Demo(existing)).expect("a choice"),
            (existing, false)
        );
        assert!(
            choose_plan(&args(None, true, false), DirContents::Demo(existing))
                .expect("a choice")
                .1,
            "a new one"
        );
        let error = choose_plan(&args(Some(3), false, true), DirContents::Demo(existing))
            .expect_err("an error")
            .to_string();
        assert!(error.contains("with --nodes 5 --base-port 9000"), "{error}");
    }

    #[test]
    fn port_in_use_error_names_the_address_and_remedy() {
        let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = taken.local_addr().expect("an address").to_string();
        let error = check_ports(std::slice::from_ref(&address))
            .expect_err("an error")
            .to_string();
        assert!(
            error.starts_with(&format!("LAB1003 port_unavailable: {address}: "))
                && error.contains("--base-port"),
            "{error}"
        );
        drop(taken);
        assert!(check_ports(&[address]).is_ok());
    }
}
