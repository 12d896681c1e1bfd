//! Measures the time from a changed input to the safe value at the device, compared with a softIOC.
//!
//! ```text
//!   benchmark ─► door register ─► poll ─► Labkeeper or softIOC ─► heater register
//! ```
//!
//! Both ends are writes to simulated devices, so both times come from the simulator's write log and
//! from one clock. A trip lasts at least a second. Each system therefore has several interlocks,
//! which trip one after another and are then armed together.

use crate::epics::Python;
use crate::{host_info, labkeeper};
use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::{self, value::Kind};
use labkeeper_tests::chaos::clock_devices;
use labkeeper_tests::distribution::Distribution;
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::harness::plant::Write;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::{history, wait};
use labkeeper_tests::{Client, Lab, Setup, doc_section};
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::process::Child;
use tokio::time::{sleep, timeout};

/// The number of interlocks of each system.
const INTERLOCKS: u16 = 20;
/// The samples per second of a busy lab.
const BUSY_SAMPLES_PER_S: u32 = 20_000;
/// The time in which a trip ends after its door has closed.
const TRIP_END: Duration = Duration::from_millis(1_200);
/// The pause before each trip. Labkeeper commits a trip's alarm and audit entry, and that work must
/// not delay the softIOC's next trip.
const TRIP_PAUSE: Duration = Duration::from_millis(50);
/// How often the benchmark looks whether it can continue. This does not affect the measured time.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);

/// Arguments of the interlock benchmark.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct InterlockArgs {
    /// Number of rounds; each has 20 trips of each system
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Poll interval of both systems, in milliseconds
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(10..=1000))]
    poll_ms: u16,
    /// Directory for the nodes' data
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

/// The holding registers of one system's first interlock. Those of the others follow them.
#[derive(Clone, Copy)]
struct Registers {
    door: u16,
    heater: u16,
}

const LABKEEPER: Registers = Registers {
    door: 100,
    heater: 200,
};
const IOC: Registers = Registers {
    door: 300,
    heater: 400,
};

/// Where the doors and the heaters are.
#[derive(Clone, Copy, PartialEq)]
enum Layout {
    /// On one device, in a site of one node.
    OneNode,
    /// In the segments of two owners, in a site of three nodes.
    TwoOwners,
}

impl Layout {
    /// Returns the path of the device that has the heaters.
    const fn heaters(self) -> &'static str {
        match self {
            Self::OneNode => "cryo/plc",
            Self::TwoOwners => "furnace/heaters",
        }
    }
}

/// Runs the benchmark, prints the report, and writes it to a file if requested.
#[expect(
    clippy::print_stdout,
    reason = "a program that prints a report, row by row"
)]
pub(crate) async fn run(arguments: &InterlockArgs) -> anyhow::Result<()> {
    let mut report = format!(
        "{INTRO}\n- Machine: {}.\n- Labkeeper {}, softIOC 4.7.2 with pymodbus. Both poll every {} ms.\n\n{HEADER}",
        host_info::describe(),
        labkeeper::version()?,
        arguments.poll_ms
    );
    print!("{report}");

    for layout in [Layout::OneNode, Layout::TwoOwners] {
        for samples_per_s in [0, BUSY_SAMPLES_PER_S] {
            let rows = measure(arguments, layout, samples_per_s).await?;
            print!("{rows}");
            report.push_str(&rows);
        }
    }

    arguments.write.as_ref().map_or(Ok(()), |path| {
        doc_section::write_section(path, "interlock", &report)
    })
}

/// Starts a site and an IOC, and returns their rows of the table.
async fn measure(
    arguments: &InterlockArgs,
    layout: Layout,
    samples_per_s: u32,
) -> anyhow::Result<String> {
    let (place, nodes) = match layout {
        Layout::OneNode => ("one node", 1),
        Layout::TwoOwners => ("two owners", 3),
    };
    let (lab, [doors, heaters]) = add_interlocks(Lab::for_nodes(nodes)?, layout, arguments)?;
    let lab = clock_devices::add_devices(lab.with_failback("1s"), samples_per_s, "")?;

    // A takeover on a busy host would change the layout.
    let cluster = Setup::new(nodes, lab)
        .with_long_lease()
        .in_dir(arguments.disk.canonicalize()?)
        .start()
        .await?;
    cluster.wait_segments_at_home().await?;
    let client = &cluster.nodes[0].client;

    let _ioc = start_ioc(doors, heaters, arguments.poll_ms).await?;
    let mut devices = Devices {
        doors: Modbus::connect(doors).await?,
        heaters: Modbus::connect(heaters).await?,
        poll: Duration::from_millis(arguments.poll_ms.into()),
    };

    for _ in 0..arguments.rounds {
        sleep(TRIP_END).await;
        for n in 0..INTERLOCKS {
            switch_on(client, &format!("{}/heater{n}", layout.heaters())).await?;
            devices.heaters.write(IOC.heater + n, 1).await?;
        }

        for n in 0..INTERLOCKS {
            devices.trip(LABKEEPER, n).await.context("Labkeeper")?;
            devices.trip(IOC, n).await.context("the softIOC")?;
        }

        for n in 0..INTERLOCKS {
            devices.doors.write(LABKEEPER.door + n, 0).await?;
            devices.doors.write(IOC.door + n, 0).await?;
        }
    }

    if layout == Layout::TwoOwners {
        let are_apart = cluster.owner("cryo").await? != cluster.owner("furnace").await?;
        ensure!(are_apart, "one node owns both the doors and the heaters");
    }

    let load = if samples_per_s == 0 {
        "idle".to_owned()
    } else {
        format!("{} samples/s", recorded_per_s(client).await?)
    };

    let mut writes = cluster.plant.logged_writes()?;
    writes.sort_by_key(|write| write.time_unix_ns);

    let mut rows = String::new();
    for (system, registers) in [("Labkeeper", LABKEEPER), ("softIOC", IOC)] {
        let times = reaction_times(&writes, registers)?;
        let trips = usize::from(arguments.rounds) * usize::from(INTERLOCKS);
        ensure!(
            times.len() == trips,
            "the write log has {} of the {trips} trips of {system}",
            times.len()
        );

        let [median, p99, max] =
            [0.5, 0.99, 1.0].map(|fraction| times.quantile(fraction).as_secs_f64() * 1e3);
        writeln!(
            rows,
            "| {place} | {load} | {system} | {trips} | {median:.1} | {p99:.1} | {max:.1} |"
        )?;
    }

    cluster.finish()?;
    Ok(rows)
}

/// Adds the devices and Labkeeper's interlocks. Also returns the addresses of the doors and of the
/// heaters.
fn add_interlocks(
    lab: Lab,
    layout: Layout,
    arguments: &InterlockArgs,
) -> anyhow::Result<(Lab, [SocketAddr; 2])> {
    let device = |segment: &str, name: &str, port: &Port| {
        format!(
            "\n[devices.{name}]\nsegment = \"{segment}\"\ndriver = \"modbus-tcp\"\naddress = \"{}\"\n\
             unit_id = 1\npoll = \"{}ms\"\nsimulate = \"bank\"\n",
            port.address(),
            arguments.poll_ms
        )
    };
    let [first, second] = [Port::reserve()?, Port::reserve()?];
    let mut addresses = [first.address(); 2];

    let mut text = device("cryo", "plc", &first);
    for n in 0..INTERLOCKS {
        writeln!(
            text,
            "tags.door{n} = {{ register = \"holding:{}\", type = \"u16\" }}",
            LABKEEPER.door + n
        )?;
    }

    if layout == Layout::TwoOwners {
        text.push_str(&device("furnace", "heaters", &second));
        addresses[1] = second.address();
    }
    for n in 0..INTERLOCKS {
        writeln!(
            text,
            "tags.heater{n} = {{ register = \"holding:{}\", type = \"u16\", access = \"rw\", safe = 0 }}",
            LABKEEPER.heater + n
        )?;
    }

    for n in 0..INTERLOCKS {
        writeln!(
            text,
            "\n[interlocks.door{n}]\nstage = \"interlock\"\nrequire = \"cryo/plc/door{n} == 0\"\ntags = [\"{}/heater{n}\"]",
            layout.heaters()
        )?;
    }
    Ok((lab.text(&text).port(first).port(second), addresses))
}

/// Starts the IOC, which runs until the result is dropped.
async fn start_ioc(doors: SocketAddr, heaters: SocketAddr, poll_ms: u16) -> anyhow::Result<Child> {
    let numbers = [
        doors.port(),
        IOC.door,
        heaters.port(),
        IOC.heater,
        INTERLOCKS,
        poll_ms,
    ];
    let texts = numbers.map(|number| number.to_string());
    let arguments: Vec<&str> = texts.iter().map(String::as_str).collect();
    let mut ioc = Python::new()?.spawn("interlock_ioc.py", &arguments)?;

    let mut lines = BufReader::new(ioc.stdout.take().context("a piped stdout")?).lines();
    while lines.next_line().await?.context("the softIOC has exited")? != "ready" {}
    Ok(ioc)
}

/// Switches a heater on as soon as its interlock permits that.
async fn switch_on(client: &Client, tag: &str) -> anyhow::Result<()> {
    wait::until("a heater to be on", wait::SOON, || async {
        let request = v1::SetSetpointRequest {
            wait: v1::WaitLevel::Verified.into(),
            ..setpoint(tag, Kind::Unsigned(1))
        };
        let command = client.set(request).await?;
        ensure!(
            command.state() == v1::CommandState::Verified,
            "not verified: {command:?}"
        );
        Ok(())
    })
    .await
}

/// Returns the rate at which the site has recorded the clocks during the last round. An overloaded
/// node polls less often, so the rate can be lower than the configured one.
async fn recorded_per_s(client: &Client) -> anyhow::Result<usize> {
    // A copy of the history follows its owner within three seconds.
    let end_ms = history::now_ms()?;
    sleep(Duration::from_secs(3)).await;

    let histories = history::query_tags(client, "*/clock-*/*", end_ms - 1_000..end_ms).await?;
    Ok(histories.values().map(|tag| tag.samples.len()).sum())
}

/// Returns the time from each opening of a door to the next safe value of its heater. `writes` must
/// be in the order of time.
fn reaction_times(writes: &[Write], registers: Registers) -> anyhow::Result<Distribution> {
    let doors = registers.door..registers.door + INTERLOCKS;
    let mut times = Distribution::default();
    for (index, opening) in writes.iter().enumerate() {
        if !doors.contains(&opening.address) || opening.values != [1] {
            continue;
        }

        let heater = registers.heater + (opening.address - registers.door);
        let safe = writes[index..]
            .iter()
            .find(|write| write.address == heater && write.values == [0])
            .with_context(|| format!("the write log has no safe value for register {heater}"))?;
        let elapsed_ns = u64::try_from(safe.time_unix_ns - opening.time_unix_ns)?;
        times.add(Duration::from_nanos(elapsed_ns));
    }
    Ok(times)
}

/// The benchmark's own connections to the devices.
struct Devices {
    doors: Modbus,
    heaters: Modbus,
    poll: Duration,
}

impl Devices {
    /// Opens door `n` at a random phase of the poll, and waits until its heater is off.
    async fn trip(&mut self, registers: Registers, n: u16) -> anyhow::Result<()> {
        let heater = registers.heater + n;
        let random_byte = uuid::Uuid::new_v4().as_bytes()[0];
        sleep(TRIP_PAUSE + self.poll * u32::from(random_byte) / 256).await;

        let is_on = self.heaters.read(heater).await? == 1;
        ensure!(is_on, "heater {n} was off before its door opened");
        self.doors.write(registers.door + n, 1).await?;

        let opened = Instant::now();
        loop {
            sleep(CHECK_INTERVAL).await;
            if self.heaters.read(heater).await? == 0 {
                return Ok(());
            }
            ensure!(opened.elapsed() < wait::SOON, "heater {n} has stayed on");
        }
    }
}

/// A Modbus TCP client for single holding registers of unit 1.
struct Modbus(TcpStream);

impl Modbus {
    const READ: u8 = 3;
    const WRITE: u8 = 6;

    async fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self(stream))
    }

    async fn read(&mut self, register: u16) -> anyhow::Result<u16> {
        timeout(wait::SOON, self.request(Self::READ, register, 1)).await?
    }

    async fn write(&mut self, register: u16, value: u16) -> anyhow::Result<()> {
        timeout(wait::SOON, self.request(Self::WRITE, register, value)).await??;
        Ok(())
    }

    /// Returns the last word of the response, which is the register's value for both functions.
    async fn request(&mut self, function: u8, register: u16, word: u16) -> anyhow::Result<u16> {
        // The header has the transaction, the protocol, the length of the rest, and the unit.
        let mut request = vec![0, 1, 0, 0, 0, 6, 1, function];
        request.extend(register.to_be_bytes());
        request.extend(word.to_be_bytes());
        self.0.write_all(&request).await?;

        let mut header = [0_u8; 6];
        self.0.read_exact(&mut header).await?;
        let mut response = vec![0_u8; usize::from(header[5])];
        self.0.read_exact(&mut response).await?;

        match *response.as_slice() {
            [_, answered, .., high, low] if answered == function => {
                Ok(u16::from_be_bytes([high, low]))
            }
            _ => anyhow::bail!("the device has refused register {register}: {response:?}"),
        }
    }
}

const INTRO: &str = "\
## Reaction time of an interlock, compared with EPICS

The benchmark opens a door on a simulated Modbus device, at a random phase of the poll. The time ends when the heater's device receives the
safe value. The simulator logs both moments with one clock. Labkeeper and a softIOC take turns, with their own registers on the same devices.
On one node, one device has the doors and the heaters. With two owners, they are in different segments of a site of three nodes, while the
softIOC is still one process. Only Labkeeper records the samples of the load, but both share the processors. The softIOC's logic is in records, and its Modbus
requests are made in Python. It polls only the doors, and does not read back its writes. Run with `labkeeper-bench interlock`.
";

const HEADER: &str = "\
| site | load | system | trips | median ms | p99 ms | max ms |
|---|---|---|--:|--:|--:|--:|
";
