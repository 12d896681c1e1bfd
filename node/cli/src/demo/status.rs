//! The demo's live dashboard: the leader, the segment owners, the sample rates and recent commands.
//! It also accepts typed commands.
//!
//! On a terminal, the dashboard is redrawn in place above the input line. Otherwise, one status
//! line is printed every two seconds. The loop ends only on an error; the caller decides when to
//! stop.

use super::Lab;
use super::children::Process;
use super::event_log::EventLog;
use super::http_api::{self, KillRequest};
use super::nemesis::{Nemesis, NemesisAction};
use super::outage::{Outage, OutageProbe};
use crate::client::Client;
use crate::commands::cluster::status;
use crate::commands::tags::list_commands;
use crate::error::CliError;
use crate::output::{Output, columns, note, row};
use crate::output::{screen, value};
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
/// The number of recent commands on the dashboard.
const COMMANDS_SHOWN: u32 = 5;
/// The length of the queue of typed lines. A user types one at a time.
const INPUT_QUEUE_MAX: usize = 4;
/// The length of the queue of finished outage measurements. Only one leader is killed at a time.
const OUTAGE_QUEUE_MAX: usize = 1;
/// The commands that the user can type.
const HELP: &str = "kill leader, kill lab-b, freeze lab-b, start lab-b, or n to toggle the nemesis";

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
    let mut kill_requests =
        http_api::listen(&lab.plan.api_address(), lab.plan.web_origins()).await?;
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
            Some(request) = kill_requests.recv() => dashboard.kill_leader(lab, Some(request)).await?,
            Some(outage) = outages.recv() => dashboard.report(&outage)?,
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
    /// The channel for the text of each finished outage measurement.
    outage_sender: mpsc::Sender<String>,
}

impl Dashboard {
    fn new(
        is_interactive: bool,
        output: Output,
        seed: u64,
        outage_sender: mpsc::Sender<String>,
    ) -> Self {
        Self {
            is_interactive,
            output,
            nemesis: Nemesis::new(seed),
            events: EventLog::default(),
            outage_sender,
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

    /// Executes a typed command and reports the result.
    async fn handle_input(&mut self, lab: &mut Lab, line: &str) -> Result<(), CliError> {
        let mut words = line.split_whitespace();
        let verb = words.next().unwrap_or_default();
        let name = words.next().unwrap_or_default();
        let node = lab.nodes.iter().position(|process| process.name == name);

        match (verb, node) {
            ("kill", None) if name == "leader" => self.kill_leader(lab, None).await,
            ("kill", Some(node)) => self.perform(lab, NemesisAction::Kill(node)).await,
            ("freeze", Some(node)) => self.perform(lab, NemesisAction::Freeze(node)).await,
            ("start", Some(node)) => self.perform(lab, NemesisAction::Recover(node)).await,
            ("n", None) => self.toggle_nemesis(lab).await,
            ("", _) => Ok(()),
            _ => self.report(&format!("{line:?}: type {HELP}")),
        }
    }

    /// Kills the leader and starts measuring the outage. The nemesis revives the node later.
    async fn kill_leader(
        &mut self,
        lab: &mut Lab,
        request: Option<KillRequest>,
    ) -> Result<(), CliError> {
        let (node, probe) = match self.prepare_leader_kill(lab).await {
            Ok(target) => target,
            Err(reason) => {
                self.report(&format!("the leader was not killed: {reason}"))?;
                respond(request, Err(reason));
                return Ok(());
            }
        };

        let killed_at = Instant::now();
        self.perform(lab, NemesisAction::Kill(node)).await?;

        let outage_sender = self.outage_sender.clone();
        spawn_local(async move {
            let outage = probe
                .measure(killed_at)
                .await
                .map_err(|error| format!("the test command failed: {error}"));
            // The receiver is dropped only when the demo shuts down.
            let _ = outage_sender
                .send(
                    outage
                        .as_ref()
                        .map_or_else(String::clone, ToString::to_string),
                )
                .await;
            respond(request, outage);
        });
        Ok(())
    }

    /// Returns the leader's index and the command that measures the outage, or the reason why the
    /// leader cannot be killed.
    async fn prepare_leader_kill(&mut self, lab: &mut Lab) -> Result<(usize, OutageProbe), String> {
        let endpoints: Vec<String> = lab.plan.nodes().into_iter().map(|node| node.grpc).collect();
        let client = Client::with_endpoints(endpoints.clone(), RESPONSE_TIMEOUT)
            .map_err(|error| error.to_string())?;
        let cluster = status::fetch(&client)
            .await
            .map_err(|failure| failure.error.message)?;
        let leader = lab
            .nodes
            .iter()
            .position(|process| process.name == cluster.leader)
            .ok_or("there is no leader")?;

        let probe = OutageProbe::prepare(endpoints, &cluster.leader)
            .await
            .map_err(|error| error.to_string())?;
        let up = nodes_up(lab, &cluster);
        self.nemesis
            .kill(Instant::now(), leader, &up)
            .ok_or("the quorum would be at risk; this needs at least three nodes, all up")?;
        Ok((leader, probe))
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

        for line in self.events.add_takeovers(clock::now(), &cluster.takeovers) {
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
                "is running again"
            }
        };
        self.report(&format!("{name} {event}"))
    }

    /// Renders the dashboard as lines.
    fn render(&self, lab: &mut Lab, polled: &PollResult) -> Vec<String> {
        let mut lines = vec![];
        match &polled.cluster {
            None => lines.push(format!("no node responds: {}", polled.error)),
            Some(cluster) => lines.extend(status::text(cluster).lines().map(str::to_owned)),
        }

        let mut processes = vec![row(["PROCESS", "STATE", "WEB"])];
        let web_urls: Vec<String> = lab
            .plan
            .nodes()
            .into_iter()
            .map(|node| format!("http://{}", node.http))
            .collect();
        processes.push(vec!["sim".to_owned(), lab.sim.state(), String::new()]);
        let nodes = lab.nodes.iter_mut().zip(web_urls);
        processes.extend(nodes.map(|(process, web_url): (&mut Process, String)| {
            vec![process.name.clone(), process.state(), web_url]
        }));

        lines.push(String::new());
        lines.extend(columns(&processes));
        if polled.commands.len() > 1 {
            lines.push(String::new());
            lines.extend(columns(&polled.commands));
        }

        lines.push(String::new());
        lines.extend(self.events.lines().cloned());
        lines.push(format!("type: {HELP}; Ctrl-C to exit"));
        lines
    }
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

/// Sends the result to the HTTP client that requested the kill, if it is still waiting.
fn respond(request: Option<KillRequest>, outcome: Result<Outage, String>) {
    if let Some(request) = request {
        let _ = request.send(outcome);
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
