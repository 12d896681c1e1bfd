//! Tests a site that was lost and is initialized again. Devices and gates still store the lost
//! site's epochs, and must accept those of the new site.

use anyhow::{Context as _, ensure};
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::{Lab, Setup};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The start of 2020, in minutes since the Unix epoch.
const YEAR_2020_MIN: u64 = 26_297_280;

/// Returns the epoch of a site that was lost an hour ago and had one takeover per minute until
/// then.
fn lost_epoch() -> anyhow::Result<u32> {
    let minutes = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() / 60;
    Ok(u32::try_from(minutes - YEAR_2020_MIN - 60)?)
}

/// Claims a device's fence as the lost site's owner would have: writes two holding registers over
/// Modbus TCP, most significant first.
fn claim(device: SocketAddr, register: u16, epoch: u32) -> anyhow::Result<()> {
    let [r0, r1] = register.to_be_bytes();
    let [e0, e1, e2, e3] = epoch.to_be_bytes();
    let mut stream = TcpStream::connect(device)?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    stream.write_all(&[0, 1, 0, 0, 0, 11, 1, 0x10, r0, r1, 0, 2, 4, e0, e1, e2, e3])?;
    let mut response = [0; 8];
    stream.read_exact(&mut response)?;
    ensure!(
        response[7] == 0x10,
        "the device rejected the lost site's claim: {response:?}"
    );
    Ok(())
}

#[tokio::test]
async fn reinitialized_site_controls_devices_fenced_by_the_lost_site() -> anyhow::Result<()> {
    let dir = tempfile::TempDir::with_prefix("labkeeper-test-anew-")?;
    let lab = Lab::empty()
        .segment("cryo", "lab-a")
        .bank("cryo", "bank-fence")?;
    let fenced = *lab.devices().first().context("a device")?;
    let lab = lab.bank("cryo", "bank-gate")?;
    let gated = lab
        .devices()
        .into_iter()
        .find(|device| *device != fenced)
        .context("two devices")?;
    let port = Port::reserve()?;
    let gate = port.address().to_string();
    let lab = lab
        .port(port)
        .device_key("bank-fence", "fence = { register = \"holding:2000\" }")
        .device_key("bank-gate", &format!("fence = {{ gate = \"{gate}\" }}"));
    let lost = lost_epoch()?;
    let state = dir.path().join("gate.state");
    std::fs::write(
        &state,
        format!("labkeeper-gate 1\nsegment=cryo epoch={lost} node=lab-x\n"),
    )?;
    let device = gated.to_string();
    let state = state.display().to_string();
    let args = [
        "gate", "--listen", &gate, "--device", &device, "--state", &state,
    ];
    let _gate = Process::labkeeper("gate", &args, &dir.path().join("gate.log"))?;

    let mut cluster = Setup::new(1, lab).uninitialised().await?;
    claim(fenced, 2000, lost)?;
    cluster.initialize().await?;
    cluster.apply().await?;
    for device in ["bank-fence", "bank-gate"] {
        let gap = until_controlled(
            &cluster.clients(),
            &format!("cryo/{device}/s00"),
            5,
            Instant::now(),
        )
        .await?;
        println!("{device}: controlled by the new site after {gap:?}");
    }
    let (_, epoch) = cluster.owner_and_epoch("cryo").await?;
    ensure!(
        epoch > u64::from(lost),
        "epoch {epoch} is not above the lost site's {lost}"
    );
    cluster.finish()
}
