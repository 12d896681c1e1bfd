//! Benchmarks that compare Labkeeper with similar systems. All systems run on the same host and
//! disk, in the same run, taking turns.
//!
//! The subcommands of `labkeeper-bench` include:
//! - `setpoints`: committed setpoints and linearizable reads per second, compared with etcd.
//! - `costs`: log entries, stalls, CPU time, allocations and memory, beside their targets.
//! - `failover`: the outage after the leader or an owner is killed or frozen.
//! - `false-takeovers`: takeovers and elections without a fault, with the fast timing preset.
//! - `writes`: the latency of one write, compared with EPICS.
//! - `interlock`: the time from a changed input to the safe value, compared with EPICS.
//! - `alarms`: the delivery of a burst of alarms.
//! - `fanout`: live values for many subscribers, compared with NATS and EPICS.
//! - `day`: one day of samples, compared with time series databases.
//! - `history`: a query over one week, compared with DuckDB.
//! - `recording`: control with and without history recording.
//! - `polling`: the cost of a poll, compared with libmodbus and pymodbus.
//! - `growth` and `sizing`: the resources of a node as devices and nodes are added.
//! - `size`: the size of the stripped program, compared with etcd.
//! - `closed`: a site with authentication, compared with one without.
//! - `supervision`: a supervised child, compared with Erlang/OTP.
//!
//! The results are informational, and no test asserts them. Run the benchmarks with `make bench`,
//! which first makes an optimised build.

mod alarms;
mod auth;
mod backup;
mod commit_cost;
mod costs;
mod counters;
mod day;
mod epics;
mod etcd;
mod failover;
mod false_takeovers;
mod fanout;
mod fast_timing;
mod growth;
mod history;
mod interlock;
mod labkeeper;
mod load;
mod polling;
mod recording;
mod report;
mod sensors;
mod setpoints;
mod size;
mod sizing;
mod supervision;
mod writes;

use clap::Parser;
use labkeeper_tests::harness::host_info;
use std::path::PathBuf;
use std::time::Duration;

/// Compare Labkeeper with similar systems
#[derive(Debug, Parser)]
#[command(name = "labkeeper-bench", version)]
enum Arguments {
    /// Measure committed setpoints and linearizable reads per second, compared with etcd
    Setpoints(SetpointsArgs),
    /// Measure the log entries, stalls, CPU time and allocations of requests, and the memory of
    /// tags, commands and snapshots
    Costs(costs::CostsArgs),
    /// Measure the outage after the leader or an owner is killed or frozen, compared with etcd
    Failover(FailoverArgs),
    /// Count the takeovers and elections of a site without faults, with the fast timing preset and
    /// the demo's load
    FalseTakeovers(false_takeovers::FalseTakeoversArgs),
    /// Measure the latency of one register write, compared with EPICS and a direct Modbus write
    Writes(WritesArgs),
    /// Measure the time from a changed input to the safe value at the device, compared with EPICS
    Interlock(interlock::InterlockArgs),
    /// Measure how long 10,000 simultaneous alarms take to reach a subscriber
    Alarms(AlarmsArgs),
    /// Measure the effect of a backup on write latency
    Backup(backup::BackupArgs),
    /// Measure the cost of sending live values to many subscribers, compared with NATS and EPICS
    Fanout(FanoutArgs),
    /// Measure ingest rate, size and query time for one day of samples, compared with
    /// VictoriaMetrics, InfluxDB and DuckDB
    Day(DayArgs),
    /// Measure a history query over one week, compared with DuckDB
    History(HistoryArgs),
    /// Measure the effect of history recording on commits, leases and takeovers
    Recording(RecordingArgs),
    /// Measure how CPU time, memory, disk writes and takeover time scale with devices
    Growth(growth::GrowthArgs),
    /// Measure 3, 5 and 9 nodes that each bring their own tags, for the sizing table
    Sizing(sizing::SizingArgs),
    /// Measure the size of the stripped program, compared with etcd
    Size(size::SizeArgs),
    /// Measure the cost of TLS, authentication and authorization
    Closed(auth::AuthArgs),
    /// Measure the CPU cost and jitter of polling, compared with libmodbus and pymodbus
    Polling(polling::PollingArgs),
    /// Run Labkeeper's poller for the `polling` benchmark (internal)
    #[command(hide = true)]
    PollingBuses(polling::buses::Arguments),
    /// Measure the memory and restart time of a supervised child, compared with Erlang/OTP
    Supervision(supervision::SupervisionArgs),
    /// Run one measurement for the `supervision` benchmark (internal)
    #[command(hide = true)]
    SupervisionProbe(supervision::ProbeArguments),
}

/// Arguments of the failover benchmark.
#[derive(Clone, Debug, clap::Args)]
struct FailoverArgs {
    /// Number of faults of each kind; a round of all kinds takes about a minute
    #[arg(long, default_value_t = 15)]
    rounds: usize,
    /// Directory for the nodes' data
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

/// Arguments of the write latency benchmark.
#[derive(Clone, Debug, clap::Args)]
struct WritesArgs {
    /// Number of rounds; each system runs once per round
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Writes per system and round
    #[arg(long, default_value_t = 400)]
    writes: usize,
    /// Directory for the nodes' data
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

/// Arguments of the alarm burst benchmark.
#[derive(Clone, Debug, clap::Args)]
struct AlarmsArgs {
    /// Number of bursts; at most three, because more would make every alarm count as chattering
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=3))]
    rounds: u8,
    /// Directory for the nodes' data
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

/// Arguments of the fan-out benchmark.
#[derive(Clone, Debug, clap::Args)]
struct FanoutArgs {
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Directory for the node's data
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

/// Arguments of the time series database benchmark.
#[derive(Clone, Debug, clap::Args)]
struct DayArgs {
    /// Number of times that each query runs
    #[arg(long, default_value_t = 7)]
    rounds: usize,
    /// Directory for the data of all databases
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

/// Arguments of the history query benchmark.
#[derive(Clone, Debug, clap::Args)]
struct HistoryArgs {
    /// Number of times that each query runs
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Directory for the history files
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

/// Arguments of the recording benchmark.
#[derive(Clone, Debug, clap::Args)]
struct RecordingArgs {
    /// Number of rounds; each uses one cluster with recording and one without
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Number of owners to kill in each cluster
    #[arg(long, default_value_t = 4)]
    deaths: usize,
    /// Directory for the nodes' data
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

/// Arguments of the setpoint throughput benchmark.
#[derive(Clone, Debug, clap::Args)]
struct SetpointsArgs {
    /// Numbers of concurrent clients
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256")]
    clients: Vec<usize>,
    /// Parts to run
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "leader,followers,device,reads"
    )]
    only: Vec<setpoints::Part>,
    /// Number of rounds; each system runs once per round
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    /// Directory for the nodes' data, on the disk to be measured
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

impl SetpointsArgs {
    fn duration(&self) -> Duration {
        Duration::from_secs_f64(self.seconds)
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    match Arguments::parse() {
        Arguments::Setpoints(arguments) => setpoints::run(&arguments).await,
        Arguments::Costs(arguments) => costs::run(&arguments).await,
        Arguments::Failover(arguments) => failover::run(&arguments).await,
        Arguments::FalseTakeovers(arguments) => false_takeovers::run(&arguments).await,
        Arguments::Writes(arguments) => writes::run(&arguments).await,
        Arguments::Interlock(arguments) => interlock::run(&arguments).await,
        Arguments::Alarms(arguments) => alarms::run(&arguments).await,
        Arguments::Backup(arguments) => backup::run(&arguments).await,
        Arguments::Fanout(arguments) => fanout::run(&arguments).await,
        Arguments::Day(arguments) => day::run(&arguments).await,
        Arguments::History(arguments) => history::run(&arguments).await,
        Arguments::Recording(arguments) => recording::run(&arguments).await,
        Arguments::Growth(arguments) => growth::run(&arguments).await,
        Arguments::Sizing(arguments) => sizing::run(&arguments).await,
        Arguments::Size(arguments) => size::run(&arguments),
        Arguments::Closed(arguments) => auth::run(&arguments).await,
        Arguments::Polling(arguments) => polling::run(&arguments).await,
        Arguments::PollingBuses(arguments) => polling::buses::run(&arguments).await,
        Arguments::Supervision(arguments) => supervision::run(&arguments).await,
        Arguments::SupervisionProbe(arguments) => supervision::probe::run(&arguments).await,
    }
}
