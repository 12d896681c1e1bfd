//! The command line: one binary that runs nodes, operator commands and a single-host demo.
//!
//! ```text
//! arguments ──► one file per command ──► client (any of several nodes, over gRPC) ──► output (lines, tables or JSON)
//!                       └──────────────── error: one line on stderr, exit code 1 or 2
//! ```
//!
//! Commands are thin clients: the nodes make every decision about devices, setpoints and
//! membership. Output with `--json` has stable keys, and a golden test next to each output type
//! checks them.

mod atomic_file;
mod client;
mod commands;
#[cfg(test)]
mod compatibility_tests;
mod demo;
mod error;
#[cfg(test)]
mod foreign_text_tests;
mod help;
mod leading_minus;
mod names;
mod output;
#[cfg(test)]
mod reference_tests;
#[cfg(test)]
mod site_diff_tests;
mod unknown_command;

use clap::{CommandFactory as _, FromArgMatches as _, Parser};
pub use commands::host::about::{Build, Formats};
pub use commands::host::node::{DataFuture, NodeData, NodeProgram, ReplayedLog, RunNode};
use error::CliError;
use futures::FutureExt as _;
use std::process::ExitCode;
use std::time::Duration;

/// Fault-tolerant supervisory control for laboratories
#[derive(Debug, Parser)]
#[command(name = "labkeeper", version, max_term_width = 120)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// The tags on the command line, for a suggestion if one of them does not exist.
    #[arg(skip)]
    named_tags: Option<commands::tags::suggest::NamedTags>,
}

/// How long the runtime waits for its threads after the command has finished.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

// A command whose verb may be omitted. It has no doc comment, because clap would show that.
#[derive(Debug, clap::Args)]
struct Noun<Verb: clap::Subcommand> {
    #[command(flatten)]
    client: client::ClientArgs,
    #[command(subcommand)]
    verb: Option<Verb>,
}

impl<Verb: clap::Subcommand> Noun<Verb> {
    fn verb_or(self, default: impl FnOnce(client::ClientArgs) -> Verb) -> Verb {
        self.verb.unwrap_or_else(|| default(self.client))
    }
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Dev(commands::host::dev::DevArgs),
    /// Run a simulated lab and a cluster on this host
    Demo(demo::DemoArgs),
    /// Simulate the devices of a site file
    Sim(demo::sim::SimArgs),
    Setup(commands::host::setup::SetupArgs),
    Doctor(commands::host::doctor::DoctorArgs),
    Support(commands::host::support::SupportArgs),
    /// Run the local node, or restart, rejoin or restore it
    Node(commands::host::node::NodeArgs),
    /// Create, inspect and manage the cluster
    Cluster(Noun<commands::cluster::ClusterCommand>),
    /// Show the nodes, the leader and the owner of each segment
    Status(commands::cluster::status::StatusArgs),
    Health(commands::cluster::health::HealthArgs),
    Rejoin(commands::host::rejoin::RejoinArgs),
    Restart(commands::host::restart::RestartArgs),
    Backup(commands::cluster::backup::BackupArgs),
    Restore(commands::cluster::recovery::restore::RestoreArgs),
    /// Check, plan, apply and show the site configuration
    Site(Noun<commands::site::SiteCommand>),
    /// List the built-in instrument profiles, or add one to a site file
    Profile(Noun<commands::site::profile::ProfileCommand>),
    /// List screens, and keep them as files
    Screen(Noun<commands::documents::ScreenCommand>),
    /// Run a fencing proxy that lets only the current owner reach a device
    Gate(commands::host::gate::GateArgs),
    /// List the devices, or inspect one before adding it to the site configuration
    Device(Noun<commands::site::probe::DeviceCommand>),
    Driver(commands::site::driver::DriverArgs),
    Alarms(commands::alarms::AlarmsArgs),
    /// Acknowledge an alarm, or all of them
    Ack(commands::alarms::acknowledge::AckArgs),
    Tags(commands::tags::list::TagsArgs),
    Get(commands::tags::get::GetArgs),
    History(commands::history::HistoryArgs),
    Export(commands::history::export::ExportArgs),
    Watch(commands::tags::watch::WatchArgs),
    Set(commands::tags::set::SetArgs),
    Call(commands::tags::call::RunArgs),
    /// The older name of `call`; `runs start` starts a program
    #[command(hide = true, long_about = None)]
    Run(commands::tags::call::RunArgs),
    Cancel(commands::tags::cancel::CancelArgs),
    Stop(commands::stop::StopArgs),
    /// List, pause, resume or stop setpoint ramps
    Ramp(Noun<commands::tags::ramp::RampCommand>),
    /// List, save, compare and restore sets of setpoints
    Preset(Noun<commands::presets::PresetCommand>),
    Select(commands::tags::select::SelectArgs),
    Countersign(commands::tags::countersign::CountersignArgs),
    Commands(commands::tags::list_commands::CommandsArgs),
    /// List, take, release, request or break exclusive control of devices
    Control(Noun<commands::tags::control::ControlCommand>),
    Interlocks(commands::tags::interlocks::InterlocksArgs),
    Outage(commands::tags::outage::OutageArgs),
    Runs(commands::runs::RunsArgs),
    /// List the programs, with their parameters and their queues
    Programs(commands::runs::ProgramsArgs),
    Why(commands::tags::why::WhyArgs),
    Note(commands::logbook::write::NoteArgs),
    Logbook(commands::logbook::LogbookArgs),
    Notify(commands::site::notify::NotifyArgs),
    Audit(commands::cluster::audit::AuditArgs),
    Tree(commands::cluster::tree::TreeArgs),
    Login(commands::cluster::access::login::LoginArgs),
    Logout(commands::cluster::access::login::LogoutArgs),
    /// Show your user name and permissions
    Whoami(client::ClientArgs),
    User(commands::cluster::access::user::UserArgs),
    Token(commands::cluster::access::token::TokenArgs),
    Secret(commands::cluster::access::secret::SecretArgs),
    Oidc(commands::cluster::access::oidc::OidcArgs),
    Access(commands::cluster::access::authentication::AccessArgs),
    Completions(commands::host::about::CompletionsArgs),
    Man(commands::host::about::ManArgs),
    /// Print the version; with --json, also the details of the build
    Version {
        /// Print JSON with stable keys
        #[arg(long)]
        json: bool,
    },
}

/// Runs the process's command line and returns the exit status: 0 for success, 1 for failure, 2 for
/// bad usage or an invalid file.
pub fn main(node: NodeProgram, build: Build) -> ExitCode {
    let argv: Vec<_> = std::env::args_os().collect();
    // clap stops at `--version` and ignores the arguments after it.
    let result = if argv.len() == 3
        && ["--version", "--json"]
            .iter()
            .all(|flag| argv.iter().any(|arg| arg == flag))
    {
        output::Output { json: true }.json(&build, output::JsonLayout::Document)
    } else {
        parse(argv)
            .and_then(|arguments| arguments.map_or(Ok(()), |arguments| run(arguments, node, build)))
    };

    // A failed node must exit even if its log output is blocked, so that it can be restarted.
    let can_write = labkeeper_host::flush_log();
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let text = error.to_string();
            if can_write && !text.is_empty() {
                output::note_lines(&text);
            }
            error.exit_code()
        }
    }
}

fn definition() -> clap::Command {
    let commands = client::ClientArgs::make_global(Arguments::command());
    help::add_headings_and_examples(names::add_other_names(commands))
}

/// Returns the definition for completions, manual pages and the reference. It also has the older
/// names of commands, which the help omits.
fn full_definition() -> clap::Command {
    fn reveal(command: clap::Command) -> clap::Command {
        command.hide(false).mut_subcommands(reveal)
    }
    help::list_all_commands(reveal(definition()))
}

/// Parses the arguments. Returns `None` if they only requested the help or the version, which has
/// then been printed.
fn parse(
    arguments: impl IntoIterator<Item = std::ffi::OsString>,
) -> Result<Option<Arguments>, CliError> {
    let words = commands::history::time_arg::join_days_and_times(arguments);
    if help::asks_for_all_commands(&words) {
        let printed = help::list_all_commands(definition()).print_help();
        return printed
            .map(|()| None)
            .map_err(|_| CliError::output_closed());
    }

    let words = leading_minus::protect(words, definition)?;
    let parsed = definition()
        .try_get_matches_from(&words)
        .and_then(|matches| {
            let has_new_default = needs_default_endpoint(&matches)
                && client::dev_node::prefer_installed(find_installed_node);
            if has_new_default {
                definition().try_get_matches_from(&words)
            } else {
                Ok(matches)
            }
        })
        .and_then(|matches| {
            let mut arguments = Arguments::from_arg_matches(&matches)?;
            arguments.named_tags = commands::tags::suggest::NamedTags::of(&matches);
            if let (Command::Set(args), Some(matches)) =
                (&mut arguments.command, matches.subcommand_matches("set"))
            {
                args.is_wait_default =
                    matches.value_source("wait") == Some(clap::parser::ValueSource::DefaultValue);
                args.is_timeout_default = matches.value_source("timeout")
                    == Some(clap::parser::ValueSource::DefaultValue);
            }
            Ok(arguments)
        });

    match parsed {
        Ok(arguments) => Ok(Some(arguments)),
        Err(help) if !help.use_stderr() => help
            .print()
            .map(|()| None)
            .map_err(|_| CliError::output_closed()),
        Err(help)
            if help.kind() == clap::error::ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand =>
        {
            help.print().map_err(|_| CliError::output_closed())?;
            Err(CliError::usage(
                labkeeper_model::ErrorCode::BadRequest,
                "no command was given",
                "choose one of the commands above",
            ))
        }
        Err(error) => Err(unknown_command::explain(error, &definition(), &words)),
    }
}

/// Returns whether the command may call a node, and the user has named none.
fn needs_default_endpoint(matches: &clap::ArgMatches) -> bool {
    // These commands run a server, or concern the login at a node's port.
    const EXCEPTIONS: [&str; 7] = ["node", "gate", "sim", "demo", "dev", "login", "logout"];
    if matches
        .subcommand_name()
        .is_none_or(|name| EXCEPTIONS.contains(&name))
    {
        return false;
    }

    std::iter::successors(Some(matches), |matches| Some(matches.subcommand()?.1)).all(|matches| {
        matches
            .value_source("endpoint")
            .is_none_or(|source| source == clap::parser::ValueSource::DefaultValue)
    })
}

fn find_installed_node() -> Option<String> {
    let installed = std::path::Path::new(commands::host::node::INSTALLED_CONFIG);
    // Unit tests must not use the developer's own node.
    if cfg!(test) || !installed.exists() {
        return None;
    }

    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build().ok()?;
    runtime.block_on(client::local_node::default_endpoint(installed))
}

fn run(arguments: Arguments, node: NodeProgram, build: Build) -> Result<(), CliError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| CliError::internal(format!("cannot start the runtime: {error}")))?;

    let command = async {
        match arguments.command {
            Command::Dev(args) => Err(commands::host::dev::run(args)),
            Command::Demo(args) => demo::run(args, node.missing_ui_warning).await,
            Command::Sim(args) => demo::sim::run(args).await,
            Command::Setup(args) => commands::host::setup::run(args).await,
            Command::Doctor(args) => commands::host::doctor::run(args).await,
            Command::Support(args) => commands::host::support::run(&args).await,
            Command::Node(args) => commands::host::node::run(args, node).await,
            Command::Cluster(noun) => {
                commands::cluster::run(noun.verb_or(commands::cluster::ClusterCommand::list), node)
                    .await
            }
            Command::Status(args) => commands::cluster::status::run(&args).await,
            Command::Health(args) => commands::cluster::health::run(args).await,
            Command::Rejoin(args) => commands::host::rejoin::run(args, node.open).await,
            Command::Restart(args) => commands::host::restart::run(args).await,
            Command::Backup(args) => commands::cluster::backup::run(args, node).await,
            Command::Restore(args) => commands::cluster::recovery::restore::run(args, node).await,
            Command::Site(noun) => {
                commands::site::run(noun.verb_or(commands::site::SiteCommand::Show)).await
            }
            Command::Profile(noun) => commands::site::profile::run(noun.verb_or(|client| {
                commands::site::profile::ProfileCommand::List { json: client.json }
            })),
            Command::Gate(args) => commands::host::gate::run(args).await,
            Command::Device(noun) => {
                commands::site::probe::run(noun.verb_or(commands::site::probe::DeviceCommand::Ls))
                    .await
            }
            Command::Driver(args) => commands::site::driver::run(args).await,
            Command::Screen(noun) => {
                commands::documents::run_screen(
                    noun.verb_or(commands::documents::ScreenCommand::List),
                )
                .await
            }
            Command::Alarms(args) => commands::alarms::run(args).await,
            Command::Ack(args) => commands::alarms::acknowledge::run(args).await,
            Command::Tags(args) => commands::tags::list::tags(args).await,
            Command::Get(args) => commands::tags::get::run(args).await,
            Command::History(args) => commands::history::run(args).await,
            Command::Export(args) => commands::history::export::run(args).await,
            Command::Watch(args) => commands::tags::watch::run(args).await,
            Command::Set(args) => commands::tags::set::run(args)
                .await
                .map_err(CliError::with_text_hint),
            Command::Call(args) | Command::Run(args) => commands::tags::call::run(args)
                .await
                .map_err(CliError::with_text_hint),
            Command::Stop(args) => commands::stop::run(args).await,
            Command::Cancel(args) => commands::tags::cancel::run(args).await,
            Command::Ramp(noun) => {
                commands::tags::ramp::run(noun.verb_or(commands::tags::ramp::RampCommand::Ls)).await
            }
            Command::Preset(noun) => {
                commands::presets::run(noun.verb_or(commands::presets::PresetCommand::list)).await
            }
            Command::Select(args) => commands::tags::select::run(args)
                .await
                .map_err(CliError::with_text_hint),
            Command::Countersign(args) => commands::tags::countersign::run(args)
                .await
                .map_err(CliError::with_text_hint),
            Command::Commands(args) => commands::tags::list_commands::run(args).await,
            Command::Control(noun) => {
                commands::tags::control::run(
                    noun.verb_or(commands::tags::control::ControlCommand::list),
                )
                .await
            }
            Command::Interlocks(args) => commands::tags::interlocks::run(args).await,
            Command::Outage(args) => commands::tags::outage::run(args).await,
            Command::Runs(args) => commands::runs::run(args).await,
            Command::Programs(args) => commands::runs::programs(args).await,
            Command::Why(args) => commands::tags::why::run(args).await,
            Command::Note(args) => commands::logbook::write::add(args).await,
            Command::Logbook(args) => commands::logbook::run(args).await,
            Command::Notify(args) => commands::site::notify::run(args).await,
            Command::Audit(args) => commands::cluster::audit::run(args).await,
            Command::Tree(args) => commands::cluster::tree::run(args).await,
            Command::Login(args) => commands::cluster::access::login::login(args).await,
            Command::Logout(args) => commands::cluster::access::login::logout(args).await,
            Command::Whoami(args) => commands::cluster::access::login::whoami(&args).await,
            Command::User(args) => commands::cluster::access::user::run(args).await,
            Command::Token(args) => commands::cluster::access::token::run(args).await,
            Command::Secret(args) => commands::cluster::access::secret::run(args).await,
            Command::Oidc(args) => commands::cluster::access::oidc::run(args).await,
            Command::Access(args) => commands::cluster::access::authentication::run(args).await,
            Command::Completions(args) => {
                commands::host::about::completions(&args, full_definition())
            }
            Command::Man(args) => commands::host::about::man(&args, full_definition()),
            Command::Version { json } => commands::host::about::version(&build, json),
        }
    };
    // Without the box, each layer of `block_on` would repeat the drop code of all commands.
    let command = command.boxed_local();

    // Run on the main thread, which lives as long as the process. The kernel kills a child of
    // `demo` when the thread that started it exits.
    let result = runtime.block_on(command);
    let result = match (result, arguments.named_tags) {
        (Err(error), Some(tags)) if error.has_code(labkeeper_model::ErrorCode::UnknownTag) => {
            Err(runtime.block_on(tags.suggest(error)))
        }
        (result, _) => result,
    };

    // A thread may still be busy with a large history file or an abandoned request. Neither may
    // delay the exit.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Option<Arguments>, CliError> {
        parse(line.split_whitespace().map(Into::into))
    }

    #[test]
    fn argument_definition_passes_clap_checks() {
        definition().debug_assert();
    }

    /// The command lines from the README and the guides, and further examples.
    const EXAMPLES: &[&str] = &[
        "labkeeper demo --nodes 3 --dir d --base-port 7600",
        "labkeeper dev oven.py --link tcp://10.1.0.40:4001 anneal.py",
        "labkeeper sim --site site.toml",
        "labkeeper node --config node.toml",
        "labkeeper gate --listen 0.0.0.0:7502 --device 10.1.0.40:502 --state gate.state --json",
        "labkeeper gate --listen 0.0.0.0:7510 --serial /dev/ttyUSB0 --line 9600,8E1 --state gate.state",
        "labkeeper device probe 10.1.0.41:502 --unit 1 holding:0..20 --limits --for 1m",
        "labkeeper cluster init --endpoint a:1",
        "labkeeper cluster join --endpoint b:1 --to a:1",
        "labkeeper cluster leave lab-b --endpoint a:1,b:1",
        "labkeeper cluster status --json --why",
        "labkeeper status --why",
        "labkeeper get",
        "labkeeper audit --limit 5",
        "labkeeper cluster transfer lab-b",
        "labkeeper cluster voters --json",
        "labkeeper cluster voters set lab-a lab-b --force --reason power",
        "labkeeper cluster voters reset",
        "labkeeper health --endpoint a:1 --timeout 2s --json",
        "labkeeper rejoin --config node.toml --to a:1 --json",
        "labkeeper cluster drain lab-b --reason upgrade --timeout 30s",
        "labkeeper cluster undrain lab-b",
        "labkeeper cluster confirm cryo/a/t --reason seen",
        "labkeeper tree",
        "labkeeper tree lab-b --follow --json",
        "labkeeper tree restart lab-b/segments/cryo --reason stuck",
        "labkeeper tree quarantine lab-b/segments/cryo --endpoint a:1",
        "labkeeper tree release lab-b/segments/cryo --json",
        "labkeeper site check site.toml --json",
        "labkeeper site lint site.toml --json",
        "labkeeper site plan site.toml",
        "labkeeper site apply site.toml --yes --reason why",
        "labkeeper site show",
        "labkeeper site import site.toml --registers map.csv --device x --columns Addr=register,Label=name --base 1 --table holding",
        "labkeeper profile add lakeshore-336",
        "labkeeper get cryo/a/t cryo/*/t --json",
        "labkeeper history cryo/a/t",
        "labkeeper history cryo/a/t --from -7d --to 2026-12-01T08:00 --points 100 --json",
        "labkeeper history cryo/*/temperature --from -1h --csv",
        "labkeeper history status",
        "labkeeper history verify --json",
        "labkeeper history import old.csv --tag Temp=cryo/a/t --zone -05:00 --dates day --skip --undeclared --dry-run",
        "labkeeper watch cryo/*/temperature",
        "labkeeper set cryo/a/t -12.5 --reason why --wait verified --timeout 5s --id 018f3e1c-7a2b-7c3d-8e4f-0123456789ab",
        "labkeeper set cryo/a/t nan --expect-revision 3 --as ann --endpoint a:1",
        "labkeeper set cryo/a/t 25 --ramp 0.5",
        "labkeeper set cryo/a/t 25 --ramp 1K/min",
        "labkeeper ramp pause cryo/a/t --reason look",
        "labkeeper ramp hold cryo/a/t --reason look",
        "labkeeper call cryo/a/start --arg exposure=0.5",
        "labkeeper history cryo/a/t --from yesterday 18:00 --to 6am",
        "labkeeper ack --all --comment seen",
        "labkeeper alarms ack flow/low",
        "labkeeper preset stop night",
        "labkeeper preset cancel night",
        "labkeeper outage stop ramp/cryo/a/t",
        "labkeeper node restart --with true",
        "labkeeper node rejoin --config node.toml --to a:1",
        "labkeeper node restore site.lkb --rehearsal",
        "labkeeper node gate --listen 0.0.0.0:7502 --device 10.1.0.40:502 --state gate.state",
        "labkeeper version",
        "labkeeper ramp resume cryo/a/t",
        "labkeeper ramp stop cryo/a/t --as ann --json",
        "labkeeper select cryo/a/t -2 --as ann --json",
        "labkeeper select cryo/a/start",
        "labkeeper countersign cryo/a/t -2 --json",
        "labkeeper select cryo/a/t --drop 018f3e1c-7a2b-7c3d-8e4f-0123456789ab",
        "labkeeper set cryo/a/t 25 --select --yes",
        "labkeeper run cryo/a/start --select",
        "labkeeper run cryo/a/start",
        "labkeeper run cryo/a/start -3 --reason why --wait verified --id 018f3e1c-7a2b-7c3d-8e4f-0123456789ab --as ann",
        "labkeeper stop cryo/stage/x --reason collision --json",
        "labkeeper cancel 018f3e1c-7a2b-7c3d-8e4f-0123456789ab --reason changed --json",
        "labkeeper commands --limit 5",
        "labkeeper alarms --all",
        "labkeeper alarms ls --json",
        "labkeeper alarms watch --count 3",
        "labkeeper alarms show cryo/a/t/high",
        "labkeeper alarms ack cryo/a/t/high#3 --comment seen --as ann",
        "labkeeper alarms shelve cryo/a/t/high --for 2h --reason calibration",
        "labkeeper alarms shelve cryo/a/t/high --once --reason calibration",
        "labkeeper alarms unshelve cryo/a/t/high",
        "labkeeper alarms oos cryo/a/t/high --reason repair",
        "labkeeper alarms rts cryo/a/t/high --reason repaired",
        "labkeeper alarms reset cryo/a/t/high",
        "labkeeper alarms comment cryo/a/t/high --reason drifting",
        "labkeeper alarms journal cryo/a/t/high --limit 5 --json",
        "labkeeper control ls --json",
        "labkeeper control take segment/cryo --reason cooldown --for 30s --keep --as ann",
        "labkeeper control give device/chiller-1",
        "labkeeper control ask group/cryostat --reason mine",
        "labkeeper control break device/chiller-1 --reason smoke",
        "labkeeper interlocks",
        "labkeeper interlocks ls --json",
        "labkeeper interlocks reset quench --reason looked --as ann",
        "labkeeper interlocks defeat quench --for 2h --reason test",
        "labkeeper interlocks restore quench",
        "labkeeper outage --json",
        "labkeeper outage resume program/anneal --reason checked",
        "labkeeper outage end ramp/cryo/a/t",
        "labkeeper runs --program anneal --where top>=300 --from -7d",
        "labkeeper runs start furnace/anneal top=450 --label A7 --queue --wait",
        "labkeeper runs edit 7 --position 1",
        "labkeeper why cryo/a/t --as ann --json",
        "labkeeper note refilled --about cryo/a,cryo/b/t --at -20m --until now --pin",
        "labkeeper logbook --about cryo/a --from -7d",
        "labkeeper logbook search leak test --kind note --json",
        "labkeeper logbook edit 7 corrected",
        "labkeeper logbook prune --before -365d --out old.jsonl --yes",
        "labkeeper notify",
        "labkeeper notify ls --json",
        "labkeeper notify test oncall --reason commissioning --as ann",
        "labkeeper audit ls --limit 5 --json",
        "labkeeper login ann --fingerprint 00:11",
        "labkeeper logout --forget",
        "labkeeper user add bob operator@segment/cryo acknowledge --reason new",
        "labkeeper token create scan operator@device/magnet --site --for 30d",
        "labkeeper token revoke --user bob",
        "labkeeper secret set pager",
        "labkeeper access open --reason repair",
        "labkeeper audit verify",
        "labkeeper audit verify audit.jsonl --json",
        "labkeeper audit export --format csv --endpoint a:1",
    ];

    #[test]
    fn documented_command_lines_parse() {
        for line in EXAMPLES {
            assert!(
                matches!(parsed(line), Ok(Some(_))),
                "{line}: {:?}",
                parsed(line).err()
            );
        }
    }

    #[test]
    fn global_options_are_accepted_before_the_subcommand() {
        let common = "--endpoint a:1,b:1 --timeout 7s --as ann --json";
        for line in EXAMPLES {
            let line = line.replacen("labkeeper ", &format!("labkeeper {common} "), 1);
            // If an option is repeated after the subcommand, the later value applies.
            assert!(
                matches!(parsed(&line), Ok(Some(_))),
                "{line}: {:?}",
                parsed(&line).err()
            );
        }
        let client = |line: &str| match parsed(line)
            .map(|arguments| arguments.map(|arguments| arguments.command))
        {
            Ok(Some(Command::Cluster(Noun {
                verb: Some(commands::cluster::ClusterCommand::Rekey(client)),
                ..
            }))) => client,
            other => panic!("{line}: {other:?}"),
        };
        let before = client(&format!("labkeeper {common} cluster rekey"));
        assert_eq!(before.endpoint, ["a:1", "b:1"]);
        assert_eq!(
            (
                before.timeout.as_secs(),
                before.actor().as_str(),
                before.json
            ),
            (7, "ann", true)
        );
        assert_eq!(
            client("labkeeper cluster --endpoint a:1 rekey").endpoint,
            ["a:1"]
        );
        assert_eq!(
            client("labkeeper --endpoint a:1 cluster rekey --endpoint b:1").endpoint,
            ["b:1"]
        );
        assert_eq!(client("labkeeper cluster rekey").timeout.as_secs(), 5);
    }

    #[test]
    fn usage_error_is_a_single_line() {
        let error = parsed("labkeeper set cryo/a/t 5 --wait soon")
            .expect_err("an error")
            .to_string();
        assert!(
            error.starts_with("LAB5001 bad_request: invalid value 'soon' for '--wait <WAIT>'"),
            "{error}"
        );
        assert!(
            error.contains("possible values: committed, written, verified")
                && !error.contains('\n'),
            "{error}"
        );
        let unknown = parsed("labkeeper drain lab-a")
            .expect_err("an error")
            .to_string();
        assert!(
            unknown.contains("unrecognized subcommand 'drain'") && !unknown.contains('\n'),
            "{unknown}"
        );
    }
}
