//! `labkeeper setup`: turns a fresh installation into a node of a site.
//!
//! ```text
//! three questions ─► doctor ─► node.toml ─► start ─► initialize or join ─► print the command for the next host
//! ```
//!
//! It overwrites nothing. If it is run again, it continues with the first unfinished step. With
//! `--hosts`, the other hosts' answers decide whether it initializes or joins.

mod other_hosts;

use super::doctor;
use crate::client::local_node;
use crate::commands::cluster::{self, status};
use crate::error::CliError;
use crate::output::prompt::{self, ask_yes_no, can_prompt};
use crate::output::{Output, note};
use labkeeper_config::NodeConfig;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use other_hosts::Step;
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// How long to wait for the node to respond. The user may have to start it in another terminal.
const START_TIMEOUT: Duration = Duration::from_secs(120);
const DATA_DIR: &str = "/var/lib/labkeeper";
const PORTS: [u16; 2] = [7600, 7680];
const OUTPUT: Output = Output { json: false };

/// Set up this host as a node: write node.toml, start the node, and initialize or join a site
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("site").args(["to", "hosts"]))]
pub(crate) struct SetupArgs {
    /// Name of this node, such as cryo-a
    #[arg(long)]
    name: Option<String>,
    /// Host name or IP address at which the other nodes reach this host, without a port
    #[arg(long, value_name = "HOST")]
    address: Option<String>,
    /// Segments whose devices this node can reach, such as cryo,furnace; * for all, or "none" for a
    /// witness node
    #[arg(long, value_name = "SEGMENTS")]
    reach: Option<String>,
    /// Initialize a new site without prompting for confirmation; with --hosts, only if none of
    /// them has one
    #[arg(long, conflicts_with = "to")]
    found: bool,
    /// Join code, printed by `setup` on the previous host or by `cluster invite`
    #[arg(long, value_name = "CODE", requires = "site", conflicts_with = "open")]
    join: Option<String>,
    /// Address of a node of the site to join
    #[arg(long, value_name = "HOST:PORT")]
    to: Option<String>,
    /// The other hosts. Their site is joined if they have one. A new site needs an answer from
    /// each of them
    #[arg(long, value_name = "HOST[:PORT]", value_delimiter = ',')]
    hosts: Option<Vec<String>>,
    /// Only write node.toml, for example before a restore
    #[arg(long, conflicts_with_all = ["found", "to", "join", "no_join"])]
    config_only: bool,
    /// Start the node, but leave it without a site, so that it can answer another host's --hosts
    #[arg(long, conflicts_with_all = ["found", "to", "join"])]
    no_join: bool,
    /// Run without authentication: any client that can reach a node can control its devices
    #[arg(long)]
    open: bool,
    /// Name of the first admin of a new site
    #[arg(long, value_name = "NAME", conflicts_with_all = ["to", "open"])]
    admin: Option<String>,
    /// gRPC port for clients and nodes, and HTTP port for browsers
    #[arg(long, num_args = 2, value_names = ["GRPC", "HTTP"], default_values_t = PORTS)]
    ports: Vec<u16>,
    /// Data directory of the node
    #[arg(long, value_name = "DIR", default_value = DATA_DIR)]
    data_dir: String,
    /// Do not start the node; wait until it is started manually, for example on a host without
    /// systemd
    #[arg(long)]
    no_start: bool,
    /// Path to node.toml
    #[arg(long, value_name = "FILE", default_value = super::node::INSTALLED_CONFIG)]
    config: PathBuf,
}

/// The settings from which node.toml is generated.
struct NodeSettings<'a> {
    name: &'a str,
    address: &'a str,
    reach: &'a str,
    ports: [u16; 2],
    data_dir: &'a str,
    closed: bool,
    seeds: Vec<String>,
}

impl NodeSettings<'_> {
    fn to_toml(&self) -> String {
        let Self {
            ports: [grpc, http],
            closed,
            ..
        } = *self;
        let (host, listen_ip) = match self.address.parse::<IpAddr>() {
            Ok(ip @ IpAddr::V6(_)) => (
                format!("[{ip}]"),
                if ip.is_loopback() {
                    ip
                } else {
                    Ipv6Addr::UNSPECIFIED.into()
                },
            ),
            ip => (
                self.address.to_owned(),
                ip.ok()
                    .filter(IpAddr::is_loopback)
                    .unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
            ),
        };

        let quoted = |text: &str| toml::Value::from(text);
        let reach = toml::Value::from(
            self.reach
                .split([',', ' '])
                .filter(|segment| !["", "none"].contains(segment))
                .collect::<Vec<_>>(),
        );

        [
            format!(
                "[node]\nname = {}\ndata_dir = {}\nreach = {reach}\nclosed = {closed}\n",
                quoted(self.name),
                quoted(self.data_dir)
            ),
            format!(
                "[listen]\ngrpc = \"{}\"\nhttp = \"{}\"\n",
                SocketAddr::new(listen_ip, grpc),
                SocketAddr::new(listen_ip, http)
            ),
            format!(
                "[advertise]\ngrpc = {}\nhttp = {}\n",
                quoted(&format!("{host}:{grpc}")),
                quoted(&format!("http://{host}:{http}"))
            ),
            format!(
                "[cluster]\nseeds = {}\n",
                toml::Value::from(self.seeds.clone())
            ),
        ]
        .join("\n")
    }
}

/// Returns the configuration that `setup` would generate with default settings.
pub(crate) fn default_config() -> Result<NodeConfig, CliError> {
    let address = local_address().unwrap_or_else(|| Ipv4Addr::LOCALHOST.to_string());
    let settings = NodeSettings {
        name: "node",
        address: &address,
        reach: "*",
        ports: PORTS,
        data_dir: DATA_DIR,
        closed: true,
        seeds: Vec::new(),
    };
    Ok(NodeConfig::parse(&settings.to_toml(), "node.toml")?)
}

/// Runs the command.
pub(crate) async fn run(args: SetupArgs) -> Result<(), CliError> {
    if args.to.is_some() && args.join.is_none() && !args.open {
        return Err(usage(
            "--to requires --join CODE or --open",
            "run `labkeeper cluster invite` at the site to get a code",
        ));
    }

    let path = &args.config;
    if !path.exists() {
        configure(&args)?;
    }
    let config = NodeConfig::load(path)?;
    if let Some(flag) = conflicting_flag(&args, &config)? {
        return Err(usage(
            &format!(
                "{} already exists and conflicts with {flag}",
                path.display()
            ),
            "edit the file, or omit the flag",
        ));
    }

    if args.config_only {
        return OUTPUT.line(format!("{} is ready; no node was started", path.display()));
    }

    let status = start_and_wait(&args, &config).await?;
    if args.no_join {
        return OUTPUT.line(format!("{} is running", config.name));
    }
    if status.removed {
        let message = format!("{} was removed from its site", config.name);
        return Err(CliError::failed(ErrorCode::NodeRemoved, message));
    }

    if let Some(hosts) = &args.hosts {
        return follow_other_hosts(&args, &config, &status, hosts).await;
    }
    match &args.to {
        Some(to) if !is_member(&status) => join(&args, &config, to).await?,
        None if !status.initialised => found(&args, &config)?,
        _ => {}
    }
    print_next_command(&config)
}

/// Returns whether a node has finished its join. Until then, its own state does not list it.
fn is_member(status: &v1::GetClusterStatusResponse) -> bool {
    let mut nodes = status.nodes.iter();
    status.initialised && nodes.any(|node| node.name == status.answered_by)
}

async fn follow_other_hosts(
    args: &SetupArgs,
    config: &NodeConfig,
    status: &v1::GetClusterStatusResponse,
    hosts: &[String],
) -> Result<(), CliError> {
    let name = config.name.as_str();
    let answers = other_hosts::ask(hosts, config.listen_grpc.port()).await?;

    if status.initialised {
        other_hosts::check_one_site(&answers, name, &status.site_id)?;
    }
    if !is_member(status) {
        match other_hosts::next_step(&answers)? {
            Step::Join(to) => join(args, config, to).await?,
            Step::Found => found(args, config)?,
        }
    }

    OUTPUT.line(format!("{name} is a node of the site"))
}

fn print_next_command(config: &NodeConfig) -> Result<(), CliError> {
    let join_flag = if config.closed {
        let invite = run_step(&mut local_node::command(
            config,
            &["cluster", "invite", "--json"],
        ))?;
        let invite: serde_json::Value = serde_json::from_slice(&invite)
            .map_err(|error| CliError::internal(error.to_string()))?;
        format!("--join {}", invite["code"].as_str().unwrap_or_default())
    } else {
        "--open".to_owned()
    };

    let (scheme, within) = if config.closed {
        ("https://", ", within an hour")
    } else {
        ("http://", "")
    };
    let web_url = config.advertise_http.replacen("http://", scheme, 1);
    OUTPUT.lines(format!(
        "\n{} is running; its web UI is at {web_url}. Run this on the next host{within}:\n",
        config.name
    ))?;
    OUTPUT.line(format!(
        "    labkeeper setup {join_flag} --to {}",
        config.advertise_grpc
    ))
}

impl SetupArgs {
    fn settings<'a>(&'a self, name: &'a str, address: &'a str, reach: &'a str) -> NodeSettings<'a> {
        let ports = self.ports.last_chunk().copied().unwrap_or(PORTS);
        NodeSettings {
            name,
            address,
            reach,
            ports,
            data_dir: &self.data_dir,
            closed: !self.open,
            seeds: match &self.hosts {
                Some(hosts) => other_hosts::addresses(hosts, ports[0]),
                None => Vec::from_iter(self.to.clone()),
            },
        }
    }
}

fn configure(args: &SetupArgs) -> Result<(), CliError> {
    let host = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .split('.')
        .next()
        .map(str::to_lowercase);
    let name = flag_or_prompt(args.name.as_ref(), "--name", "Name of this node?", host)?;
    let address = flag_or_prompt(
        args.address.as_ref(),
        "--address",
        "Address at which the other nodes reach this host?",
        local_address(),
    )?;
    let reach = flag_or_prompt(
        args.reach.as_ref(),
        "--reach",
        "Segments whose devices this node can reach (names, * or none)?",
        Some("*".into()),
    )?;

    let path = &args.config;
    let text = args.settings(&name, &address, &reach).to_toml();
    OUTPUT.lines(format!("# {}\n{text}", path.display()))?;
    let mut checked = NodeConfig::parse_at(&text, path)?;
    // The other hosts may not run a node yet. They are asked when their answers matter.
    if args.hosts.is_some() {
        checked.seeds.clear();
    }
    doctor::print_findings(OUTPUT, &doctor::before_setup(&checked))?;

    let write = || {
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        let mut file = std::fs::File::create_new(path)?;
        // Make the file world-readable regardless of root's umask. The node reads it as another
        // user, and it contains no secrets.
        file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(0o644))?;
        file.write_all(text.as_bytes())
            .and_then(|()| file.sync_all())
    };
    write().map_err(|error| {
        CliError::failed_with(
            ErrorCode::ConfigUnreadable,
            format!("{}: {error}", path.display()),
            "run this as root",
        )
    })
}

/// Returns the first flag that conflicts with the existing node.toml.
fn conflicting_flag(
    args: &SetupArgs,
    existing: &NodeConfig,
) -> Result<Option<&'static str>, CliError> {
    let [name, address, reach] =
        [&args.name, &args.address, &args.reach].map(|given| given.as_deref().unwrap_or("any"));
    let wanted = NodeConfig::parse(&args.settings(name, address, reach).to_toml(), "the flags")?;

    let flags = [
        (
            "--name",
            args.name.is_some() && wanted.name != existing.name,
        ),
        (
            "--address",
            args.address.is_some() && wanted.advertise_grpc != existing.advertise_grpc,
        ),
        (
            "--reach",
            args.reach.is_some() && wanted.reach != existing.reach,
        ),
        ("--open", args.open && existing.closed),
    ];
    Ok(flags
        .into_iter()
        .find_map(|(flag, differs)| differs.then_some(flag)))
}

fn flag_or_prompt(
    given: Option<&String>,
    flag: &str,
    question: &str,
    default_value: Option<String>,
) -> Result<String, CliError> {
    let missing = || {
        usage(
            &format!("{flag} is missing"),
            "pass it, or run setup in a terminal to be prompted",
        )
    };
    if given.is_some() || !can_prompt() {
        return given.cloned().ok_or_else(missing);
    }

    let typed = prompt::ask_line(&format!(
        "{question} [{}]",
        default_value.as_deref().unwrap_or_default()
    ))?;
    if typed.is_empty() {
        default_value.ok_or_else(missing)
    } else {
        Ok(typed)
    }
}

fn local_address() -> Option<String> {
    let listed = Command::new("hostname").arg("-I").output().ok()?;
    String::from_utf8_lossy(&listed.stdout)
        .split_whitespace()
        .next()
        .map(str::to_owned)
}

async fn start_and_wait(
    args: &SetupArgs,
    config: &NodeConfig,
) -> Result<v1::GetClusterStatusResponse, CliError> {
    if !args.no_start && Path::new("/run/systemd/system").exists() {
        run_step(Command::new("systemctl").args(["enable", "--now", "labkeeper.service"]))?;
    } else if status::fetch(&local_node::client(config)?).await.is_err() {
        note(format!(
            "waiting for the node; start it with: labkeeper node --config {}",
            args.config.display()
        ));
    }

    let started = Instant::now();
    loop {
        match status::fetch(&local_node::client(config)?).await {
            Err(_) if started.elapsed() < START_TIMEOUT => {
                tokio::time::sleep(Duration::from_millis(100)).await
            }
            response => return response.map_err(|failure| CliError::from_wire(&failure.error)),
        }
    }
}

async fn join(args: &SetupArgs, config: &NodeConfig, to: &str) -> Result<(), CliError> {
    if config.closed && args.join.is_none() {
        return Err(usage(
            &format!("{to} has a site, and joining it needs a code"),
            "run `labkeeper cluster invite` there, and run this again with --join CODE",
        ));
    }

    let endpoint = local_node::endpoint(config);
    match cluster::join_local_node(&endpoint, to, args.join.clone()).await {
        Err(error) if error.has_code(ErrorCode::DuplicateNodeName) => {}
        result => return result,
    }

    // Only a person knows whether the old node is lost for good, or two hosts have one name.
    let name = &config.name;
    let code = args.join.iter().map(|code| format!(" --code {code}"));
    Err(CliError::failed_with(
        ErrorCode::DuplicateNodeName,
        format!("the site already has a node {name}, with another data directory"),
        &format!(
            "if this host replaces that node, run `labkeeper cluster replace {name} --to {to}{} --endpoint {endpoint}`",
            code.collect::<String>()
        ),
    ))
}

fn found(args: &SetupArgs, config: &NodeConfig) -> Result<(), CliError> {
    if !(args.found
        || can_prompt() && ask_yes_no("Initialize a new site with this host as its first node?")?)
    {
        return Err(usage(
            "the node is running but belongs to no site",
            "run this again with --found to initialize a site, or run the command that the previous host printed",
        ));
    }

    let admin = args.admin.iter().flat_map(|name| ["--admin", name]);
    let words: Vec<&str> = ["cluster", "init"]
        .into_iter()
        .chain((!args.open).then_some("--closed"))
        .chain(admin)
        .collect();
    run_step(local_node::command(config, &words).stdout(Stdio::inherit())).map(drop)
}

/// Runs a subprocess and returns its standard output. The subprocess prints its own errors.
fn run_step(command: &mut Command) -> Result<Vec<u8>, CliError> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| {
        CliError::internal(format!("{}: {error}", command.get_program().display()))
    })?;

    let unfinished = || {
        CliError::failed_with(
            ErrorCode::NotInitialised,
            "setup did not finish",
            "fix the error above and run it again",
        )
    };
    output
        .status
        .success()
        .then_some(output.stdout)
        .ok_or_else(unfinished)
}

fn usage(message: &str, remedy: &str) -> CliError {
    CliError::usage(ErrorCode::BadRequest, message, remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_generate_a_valid_node_toml_and_are_quoted() {
        let parse = |name, address, reach| {
            NodeConfig::parse(
                &NodeSettings {
                    name,
                    address,
                    reach,
                    ports: PORTS,
                    data_dir: DATA_DIR,
                    closed: true,
                    seeds: Vec::new(),
                }
                .to_toml(),
                "f",
            )
        };
        let config = parse("cryo-a", "fd00::5", "cryo, furnace").expect("a node");
        assert_eq!(
            (
                config.advertise_grpc.as_str(),
                config.listen_http.to_string().as_str()
            ),
            ("[fd00::5]:7600", "[::]:7680")
        );
        assert_eq!(
            (config.reach, config.closed),
            (vec!["cryo".to_owned(), "furnace".to_owned()], true)
        );
        assert!(
            parse("witness", "w.lab.example", "none")
                .expect("a node")
                .reach
                .is_empty()
        );
        assert!(parse("a\" # b", "10.1.0.5", "*").is_err());
    }
}
