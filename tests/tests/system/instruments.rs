//! Tests the real binary against third-party instrument simulators: PyVISA-sim's SCPI power supply
//! on a serial line behind the gate, and the Julabo circulator of Lewis over TCP.

use anyhow::ensure;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::repo::root;
use labkeeper_tests::{Cluster, Lab};
use std::path::Path;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const VOLTAGE: &str = "cryo/psu/voltage";

const SUPPLY: &str = r#"
[devices.psu]
segment = "cryo"
driver = "scpi"
address = "ADDRESS"
fence = { gate = "ADDRESS" }
line.identify = { ask = "*IDN?", expect = "^SCPI,MOCK," }
line.errors = { ask = ":SYST:ERR?", none = "^0," }
tags.voltage = { ask = ":VOLT:IMM:AMPL?", write = ":VOLT:IMM:AMPL {value:.3}", type = "f64", unit = "V", access = "rw" }
"#;

const BATH: &str = r#"
[devices.bath]
segment = "cryo"
driver = "line"
address = "ADDRESS"
line = { ends = { send = "\r", receive = "\r\n" }, identify = { ask = "VERSION", expect = "^JULABO" }, reply = "^$" }
tags.outside = { ask = "IN_PV_01", type = "f64", unit = "degC" }
tags.setpoint = { ask = "IN_SP_00", write = "OUT_SP_00 {value:.1}", type = "f64", unit = "degC", access = "rw" }
"#;

fn python(args: &[&str], log: &Path) -> anyhow::Result<Process> {
    Process::start(
        "instrument",
        &root().join("tests/.venv/bin/python"),
        args,
        log,
    )
}

/// Starts a cluster and adds the device afterwards, so that Labkeeper's own simulator does not bind
/// the device's port.
async fn start_site(nodes: usize, device: &str, address: &str) -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::uninitialised(nodes, Lab::empty()).await?;
    cluster.initialize().await?;
    std::fs::write(
        cluster.site_file(),
        Lab::empty()
            .segment("cryo", "lab-a")
            .text(&device.replace("ADDRESS", address))
            .site_toml(),
    )?;
    cluster.apply().await?;
    Ok(cluster)
}

async fn wait_for_output(endpoints: &str, args: &[&str], text: &str) -> anyhow::Result<()> {
    wait::until(text, wait::SOON, || async {
        let output = cli::run(endpoints, args).await?;
        ensure!(
            output.out.contains(text) || output.err.contains(text),
            "{output:#?}"
        );
        Ok(())
    })
    .await
}

async fn set(endpoints: &str, tag: &str, value: &str) -> anyhow::Result<cli::CliOutput> {
    cli::run(
        endpoints,
        &["set", tag, value, "--wait", "verified", "--timeout", "10s"],
    )
    .await
}

#[tokio::test]
async fn serial_instrument_is_plugged_in_controlled_taken_over_and_unplugged() -> anyhow::Result<()>
{
    let dir = tempfile::tempdir()?;
    let port = Port::reserve()?;
    let [tty, state] = ["tty", "state"].map(|name| dir.path().join(name).display().to_string());
    let address = port.address().to_string();
    let args = [
        "gate", "--listen", &address, "--serial", &tty, "--line", "9600,8E1", "--state", &state,
    ];
    let mut gate = Process::labkeeper("gate", &args, &dir.path().join("gate.log"))?;
    let probe = [
        "device",
        "probe",
        &format!("scpi://{address}"),
        "--gate",
        "--direct",
    ];
    wait_for_output("", &probe, "the serial port is not connected").await?;
    let mut supply = python(
        &[
            &root()
                .join("tests/python/scpi_server.py")
                .display()
                .to_string(),
            &tty,
        ],
        &dir.path().join("supply.log"),
    )?;
    wait_for_output("", &probe, "SCPI,MOCK,VERSION_1.0").await?;

    let mut cluster = start_site(3, SUPPLY, &address).await?;
    wait_for_output(&cluster.endpoints(), &["get", VOLTAGE], "good").await?;
    let (owner, epoch) = cluster.owner_and_epoch("cryo").await?;
    let other = cluster.nodes[(owner + 1) % 3].grpc.address().to_string();
    set(&other, VOLTAGE, "2.34567").await?.with_code(0)?;
    let refused = set(&other, VOLTAGE, "7").await?.with_code(1)?;
    ensure!(
        format!("{refused:?}").contains("1, Command error"),
        "{refused:#?}"
    );

    cluster.nodes[owner].pause()?;
    wait::until(
        "the gate to disconnect the frozen owner",
        wait::SOON,
        || async {
            ensure!(
                gate.log().contains(&format!(
                    "epoch={epoch} node={}: reset",
                    cluster.nodes[owner].name
                )),
                "{}",
                gate.log_tail(10)
            );
            Ok(())
        },
    )
    .await?;
    set(&other, VOLTAGE, "4").await?.with_code(0)?;
    cluster.nodes[owner].resume()?;
    // Send what the old owner would send if it did not check its lease.
    let mut stale_owner = tokio::net::TcpStream::connect(&address).await?;
    let mut response = [0; 5];
    let claim = format!(
        "LABKEEPER-GATE/1 segment=cryo epoch={epoch} node={}\n",
        cluster.nodes[owner].name
    );
    stale_owner
        .write_all(format!("{claim}:VOLT:IMM:AMPL 5.000\n").as_bytes())
        .await?;
    stale_owner.read_exact(&mut response).await?;
    assert_eq!(&response, b"STALE");
    set(&other, VOLTAGE, "3").await?.with_code(0)?;
    let received = supply.log();
    assert_eq!(
        received
            .lines()
            .filter_map(|line| line.strip_prefix(":VOLT:IMM:AMPL "))
            .collect::<Vec<_>>(),
        ["2.346", "7.000", "4.000", "3.000"]
    );

    std::fs::remove_file(&tty)?;
    supply.kill9()?;
    wait_for_output(
        &other,
        &["get", VOLTAGE],
        "the serial port is not connected; plug it in",
    )
    .await?;
    gate.ensure_running()?;
    cluster.finish()
}

#[tokio::test]
async fn non_scpi_circulator_can_be_probed_read_and_set() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let port = Port::reserve()?;
    let address = port.address().to_string();
    let listen = format!(
        "julabo-version-1: {{bind_address: 127.0.0.1, port: {}}}",
        port.address().port()
    );
    let _bath = python(
        &["-m", "lewis", "julabo", "-p", &listen],
        &dir.path().join("bath.log"),
    )?;
    let url = format!("line://{address}");
    wait_for_output(
        "",
        &[
            "device", "probe", &url, "VERSION", "--ends", "cr,crlf", "--direct",
        ],
        "JULABO FP50_MH",
    )
    .await?;
    let cluster = start_site(1, BATH, &address).await?;
    let node = cluster.endpoints();
    wait_for_output(&node, &["get", "cryo/bath/outside"], "good").await?;
    set(&node, "cryo/bath/setpoint", "31.54")
        .await?
        .with_code(0)?;
    let refused = cli::run(&node, &["device", "probe", &url, "OUT_SP_00 90"])
        .await?
        .with_code(1)?;
    ensure!(refused.err.contains("is not sent"), "{refused:#?}");
    assert_eq!(
        cli::run(&node, &["device", "probe", &url, "IN_SP_00"])
            .await?
            .out,
        "IN_SP_00  31.5\n"
    );
    cluster.finish()
}
