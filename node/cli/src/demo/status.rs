//! Runs the demo's dashboard, and executes the commands from its terminal and from the web UI.
//!
//! On a terminal, the dashboard is redrawn in place above the input line. Otherwise, one status
//! line is printed every two seconds. The loop ends only on an error; the caller decides when to
//! stop.

use super::Lab;
use super::event_log::EventLog;
use super::http_api::{self, Operation, Reply};
use super::nemesis::{Nemesis, NemesisAction, can_lose_one};
use super::outage::{Outage, OutageProbe};
use super::terminal::{self, HELP, NodeLine};
use crate::client::Client;
use crate::commands::cluster::status;
use crate::commands::tags::list_commands;
use crate::error::CliError;
use crate::output::{Output, note};
use crate::output::{screen, value};
use labkeeper_config::SiteFile;
use labkeeper_host::clock;
use labkeeper_proto::v1;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{MissedTickBehavior, interval};

/// How often the dashboard is redrawn. Twice a second appears live.
const DRAW_INTERVAL: Duration = Duration::from_millis(500);
/// How often a status line is printed if there is no terminal.
const PRINT_INTERVAL: Duration = Duration::from_secs(2);
/// How long the nodes may take to respond before the dashboard shows an error. It covers two
/// elections.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of recent commands that the status line counts.
const COMMANDS_SHOWN: u32 = 5;
/// The length of the queue of typed lines. A user types one at a time.
const INPUT_QUEUE_MAX: usize = 4;
/// The length of the queue of finished outage measurements. Only one node is killed at a time.
const OUTAGE_QUEUE_MAX: usize = 1;

/// The result of one poll of the cluster.
#[derive(Debug, Default)]
struct PollResult {
    cluster: Option<v1::GetClusterStatusResponse>,
    commands: Vec<Vec<String>>,
    error: String,
}

/// Shows the dashboard until an error occurs.
pub(super) async fn show(lab: &mut Lab, with_nemesis: bool) -> Result<(), CliError> {
    // The `LocalSet` keeps an outage measurement running while the dashboard waits for a response.
    LocalSet::new()
        .run_until(run_dashboard(lab, with_nemesis))
        .await
}

async fn run_dashboard(lab: &mut Lab, with_nemesis: bool) -> Result<(), CliError> {
    let output = Output { json: false };
    let is_interactive = output.is_interactive() && std::io::stdin().is_terminal();
    let endpoints = lab.plan.nodes().into_iter().map(|node| node.grpc).collect();
    let client = Client::with_endpoints(endpoints, RESPONSE_TIMEOUT)?;

    let mut typed = typed_lines(is_interactive);
    let mut requests = http_api::listen(&lab.plan.api_address(), lab.plan.web_origins()).await?;
    let (outage_sender, mut outages) = mpsc::channel(OUTAGE_QUEUE_MAX);
    let mut dashboard = Dashboard::new(is_interactive, output, rand::random(), outage_sender);
    if with_nemesis {
        dashboard.toggle_nemesis(lab).await?;
    }

    let mut ticks = interval(if is_interactive {
        DRAW_INTERVAL
    } else {
        PRINT_INTERVAL
    });
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    if is_interactive {
        screen::clear(output)?;
    }

    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            Some(line) = typed.recv() => dashboard.handle_input(lab, &line).await?,
            Some((operation, reply)) = requests.recv() => dashboard.operate(lab, operation, reply).await?,
            Some(outage) = outages.recv() => dashboard.report_outage(outage)?,
        }

        let polled = poll_cluster(&client).await;
        dashboard.tick(lab, &polled).await?;
        if is_interactive {
            screen::draw_above_prompt(output, &dashboard.render(lab, &polled))?;
        } else {
            output.line(status_line(&polled))?;
        }

        if !lab.sim.is_running() {
            note(format!(
                "the device simulator has exited: {}; {}",
                lab.sim.state(),
                lab.sim.last_log_line()
            ));
            lab.sim.start()?;
        }
    }
}

async fn poll_cluster(client: &Client) -> PollResult {
    match status::fetch(client).await {
        Err(failure) => PollResult {
            error: failure.error.message,
            ..PollResult::default()
        },
        Ok(cluster) => {
            let commands = list_commands::fetch(client, COMMANDS_SHOWN)
                .await
                .map(|commands| list_commands::rows(&commands));
            PollResult {
                cluster: Some(cluster),
                commands: commands.unwrap_or_default(),
                error: String::new(),
            }
        }
    }
}

/// Returns the lines that the user types. A separate thread reads them, and may stay blocked in a
/// read until the program exits.
fn typed_lines(is_interactive: bool) -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel(INPUT_QUEUE_MAX);
    if is_interactive {
        std::thread::spawn(move || {
            for line in std::io::stdin().lines().map_while(Result::ok) {
                if sender.blocking_send(line).is_err() {
                    break;
                }
            }
        });
    }
    receiver
}

/// Applies faults to the lab and records the resulting events.
struct Dashboard {
    is_interactive: bool,
    output: Output,
    nemesis: Nemesis,
    events: EventLog,
    /// The channel for each finished outage measurement.
    outage_sender: mpsc::Sender<Result<Outage, String>>,
    /// The node whose outage was measured last, until it runs again.
    measured_node: Option<String>,
}

impl Dashboard {
    fn new(
        is_interactive: bool,
        output: Output,
        seed: u64,
        outage_sender: mpsc::Sender<Result<Outage, String>>,
    ) -> Self {
        Self {
            is_interactive,
            output,
            nemesis: Nemesis::new(seed),
            events: EventLog::default(),
            outage_sender,
            measured_node: None,
        }
    }

    /// Records an event for the dashboard. Without a terminal, prints it immediately.
    fn report(&mut self, event: &str) -> Result<(), CliError> {
        let line = self.events.add(clock::now(), event);
        if self.is_interactive {
            Ok(())
        } else {
            self.output.line(line)
        }
    }

    fn report_outage(&mut self, outcome: Result<Outage, String>) -> Result<(), CliError> {
        let outage = match outcome {
            Ok(outage) => outage,
            Err(reason) => return self.report(&reason),
        };

        // A script gets both of the test command's times, and a person only the one in the summary.
        if !self.is_interactive {
            self.report(&outage.to_string())?;
            return self.report(&outage.summary);
        }

        // Two lines fit into 80 columns.
        let summary = format!("{} A test command was written.", outage.summary);
        let (takeover, commands) = summary.split_once(". ").unwrap_or((&summary, ""));
        self.report(&format!("{takeover}."))?;
        self.report(commands)
    }

    /// Executes a request of the web UI.
    async fn operate(
        &mut self,
        lab: &mut Lab,
        operation: Operation,
        reply: Reply,
    ) -> Result<(), CliError> {
        match operation {
            Operation::KillLeader => self.kill_and_measure(lab, None, Some(reply)).await,
            Operation::PowerOff(name) => self.kill_and_measure(lab, Some(&name), Some(reply)).await,
            Operation::PowerOn(name) => {
                let node = index_of(lab, &name);
                if let Ok(node) = node {
                    self.perform(lab, NemesisAction::Recover(node)).await?;
                }
                respond(Some(reply), node.map(|_| None));
                Ok(())
            }
        }
    }

    /// Executes a typed command and reports the result.
    async fn handle_input(&mut self, lab: &mut Lab, line: &str) -> Result<(), CliError> {
        let mut words = line.split_whitespace();
        let verb = words.next().unwrap_or_default();
        let name = words.next().unwrap_or_default();
        let node = index_of(lab, name).ok();

        match (verb, node) {
            ("kill", None) if name == "leader" => self.kill_and_measure(lab, None, None).await,
            ("kill", Some(node)) => self.perform(lab, NemesisAction::Kill(node)).await,
            ("freeze", Some(node)) => self.perform(lab, NemesisAction::Freeze(node)).await,
            ("start", Some(node)) => self.perform(lab, NemesisAction::Recover(node)).await,
            ("n", None) => self.toggle_nemesis(lab).await,
            ("", _) => Ok(()),
            _ => self.report(&format!("{line:?}: type {HELP}")),
        }
    }

    /// Kills a node and starts measuring the outage. Without a name, it kills the leader, which the
    /// nemesis restarts later.
    async fn kill_and_measure(
        &mut self,
        lab: &mut Lab,
        name: Option<&str>,
        reply: Option<Reply>,
    ) -> Result<(), CliError> {
        let (node, probe) = match self.prepare_kill(lab, name).await {
            Ok(target) => target,
            Err(reason) => {
                let name = name.unwrap_or("the leader");
                self.report(&format!("{name} was not killed: {reason}"))?;
                respond(reply, Err(reason));
                return Ok(());
            }
        };

        let killed_at = Instant::now();
        self.measured_node = Some(lab.nodes[node].name.clone());
        self.perform(lab, NemesisAction::Kill(node)).await?;

        let outage_sender = self.outage_sender.clone();
        spawn_local(async move {
            let outage = probe
                .measure(killed_at)
                .await
                .map_err(|error| format!("the test command failed: {error}"));
            // The receiver is dropped only when the demo shuts down.
            let _ = outage_sender.send(outage.clone()).await;
            respond(reply, outage.map(Some));
        });
        Ok(())
    }

    /// Returns the node's index and the command that measures the outage, or the reason why the node
    /// cannot be killed.
    async fn prepare_kill(
        &mut self,
        lab: &mut Lab,
        name: Option<&str>,
    ) -> Result<(usize, OutageProbe), String> {
        let endpoints: Vec<String> = lab.plan.nodes().into_iter().map(|node| node.grpc).collect();
        let client = Client::with_endpoints(endpoints.clone(), RESPONSE_TIMEOUT)
            .map_err(|error| error.to_string())?;
        let cluster = status::fetch(&client)
            .await
            .map_err(|failure| failure.error.message)?;
        let node = match name {
            Some(name) => index_of(lab, name)?,
            None => index_of(lab, &cluster.leader).map_err(|_| "there is no leader")?,
        };

        // The file only names the places, so a user's unfinished edit must not stop the kill.
        let file = SiteFile::load(&lab.dir.file("site.toml"));
        let site = file.map(|file| file.site).unwrap_or_default();
        let probe = OutageProbe::prepare(endpoints, &lab.nodes[node].name, &site)
            .await
            .map_err(|error| error.to_string())?;

        let up = nodes_up(lab, &cluster);
        let is_allowed = if name.is_some() {
            can_lose_one(&up)
        } else {
            self.nemesis.kill(Instant::now(), node, &up).is_some()
        };
        if !is_allowed {
            let reason = "the quorum would be at risk; this needs at least three nodes, all up";
            return Err(reason.to_owned());
        }
        Ok((node, probe))
    }

    async fn toggle_nemesis(&mut self, lab: &mut Lab) -> Result<(), CliError> {
        let action = self.nemesis.toggle(Instant::now());
        self.report(if self.nemesis.is_on() {
            "the nemesis is on"
        } else {
            "the nemesis is off"
        })?;
        match action {
            Some(action) => self.perform(lab, action).await,
            None => Ok(()),
        }
    }

    /// Reports completed takeovers, and performs the nemesis action that is due.
    async fn tick(&mut self, lab: &mut Lab, polled: &PollResult) -> Result<(), CliError> {
        let Some(cluster) = &polled.cluster else {
            return Ok(());
        };

        // A second time for a measured takeover would only confuse the reader.
        let measured = self
            .measured_node
            .as_deref()
            .filter(|_| self.is_interactive);
        for line in self
            .events
            .add_takeovers(clock::now(), &cluster.takeovers, measured)
        {
            if !self.is_interactive {
                self.output.line(line)?;
            }
        }

        match self.nemesis.tick(Instant::now(), &nodes_up(lab, cluster)) {
            Some(action) => self.perform(lab, action).await,
            None => Ok(()),
        }
    }

    async fn perform(&mut self, lab: &mut Lab, action: NemesisAction) -> Result<(), CliError> {
        let (NemesisAction::Kill(node)
        | NemesisAction::Freeze(node)
        | NemesisAction::Recover(node)) = action;
        let Some(process) = lab.nodes.get_mut(node) else {
            return Ok(());
        };

        let name = process.name.clone();
        let event = match action {
            NemesisAction::Kill(_) => {
                process.kill().await;
                "was killed, as in a power failure"
            }
            NemesisAction::Freeze(_) => {
                process.freeze();
                "is frozen: its connections stay open, but it does not respond"
            }
            NemesisAction::Recover(_) => {
                process.start()?;
                self.measured_node.take_if(|measured| *measured == name);
                "is running again"
            }
        };
        self.report(&format!("{name} {event}"))
    }

    /// Renders the dashboard as lines.
    fn render(&self, lab: &mut Lab, polled: &PollResult) -> Vec<String> {
        let planned = lab.plan.nodes().into_iter();
        let nodes = planned.zip(&mut lab.nodes).map(|(node, process)| NodeLine {
            name: node.name,
            url: format!("http://{}", node.http),
            is_running: process.is_running(),
            is_frozen: process.is_running() && !process.is_up(),
        });

        let nodes: Vec<NodeLine> = nodes.collect();
        terminal::lines(&nodes, polled.cluster.as_ref(), self.events.lines())
    }
}

fn index_of(lab: &Lab, name: &str) -> Result<usize, String> {
    let index = lab.nodes.iter().position(|process| process.name == name);
    index.ok_or_else(|| format!("the demo has no node {name:?}"))
}

/// Returns for each node whether it is running and responding.
fn nodes_up(lab: &mut Lab, cluster: &v1::GetClusterStatusResponse) -> Vec<bool> {
    let is_reachable = |name: &str| {
        cluster
            .nodes
            .iter()
            .any(|node| node.name == name && node.role() != v1::NodeRole::Unreachable)
    };
    lab.nodes
        .iter_mut()
        .map(|process| process.is_up() && is_reachable(&process.name))
        .collect()
}

/// Sends the result to the HTTP client that made the request, if it is still waiting.
fn respond(reply: Option<Reply>, outcome: Result<Option<Outage>, String>) {
    if let Some(reply) = reply {
        let _ = reply.send(outcome);
    }
}

/// Summarizes the dashboard in one line.
fn status_line(polled: &PollResult) -> String {
    let time = &value::time(clock::now())[..19];
    let Some(cluster) = &polled.cluster else {
        return format!("{time} no node responds: {}", polled.error);
    };

    let or_none = |name: &str| {
        if name.is_empty() {
            "none".to_owned()
        } else {
            name.to_owned()
        }
    };
    let owners: Vec<String> = cluster
        .segments
        .iter()
        .map(|s| format!("{} {}", s.name, or_none(&s.owner)))
        .collect();
    let rate: f64 = cluster.nodes.iter().map(|node| node.samples_per_s).sum();
    // The first row is the header.
    let commands = polled.commands.len().saturating_sub(1);
    let leader = or_none(&cluster.leader);
    let term = cluster.term;
    let owners = owners.join(", ");

    format!(
        "{time} leader {leader}, term {term}; {owners}; {rate:.0} samples/s; {commands} recent commands"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_line_shows_leader_owners_and_sample_rate() {
        let segment = |name: &str, owner: &str| v1::SegmentStatus {
            name: name.into(),
            owner: owner.into(),
            ..Default::default()
        };
        let node = |rate| v1::NodeStatus {
            samples_per_s: rate,
            ..Default::default()
        };
        let cluster = v1::GetClusterStatusResponse {
            leader: "lab-b".into(),
            term: 3,
            nodes: vec![node(40.4), node(20.2)],
            segments: vec![segment("cryo", "lab-a"), segment("vacuum", "")],
            ..Default::default()
        };
        let polled = PollResult {
            cluster: Some(cluster),
            commands: vec![vec![], vec![]],
            error: String::new(),
        };
        assert_eq!(
            &status_line(&polled)[20..],
            "leader lab-b, term 3; cryo lab-a, vacuum none; 61 samples/s; 1 recent commands"
        );
        let unreachable = PollResult {
            error: "a:1: Connection refused".into(),
            ..PollResult::default()
        };
        assert!(status_line(&unreachable).ends_with("no node responds: a:1: Connection refused"));
    }
}
