//! Builds the site file of a test, and reserves the ports of its simulated devices.

use crate::harness::ports::Port;
use crate::repo::root;
use anyhow::Context as _;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;

/// A builder for a site file.
#[derive(Debug)]
pub struct Lab {
    text: String,
    ports: Vec<Port>,
}

/// The number of setpoints in each register bank of [`Lab::standard`]: `s00`, `s01`, ...
pub const SETPOINTS: usize = 16;

/// The fence register of a register bank. It does not overlap any of the bank's tags.
const FENCE: &str = "fence = { register = \"holding:2000\" }";

impl Lab {
    /// Returns a site without segments or devices.
    pub fn empty() -> Self {
        Self::from_toml("[site]\nname = \"Test lab\"\n".into())
    }

    /// Wraps the text of a site file, and leaves its device addresses unchanged.
    pub fn from_toml(text: String) -> Self {
        Self {
            text,
            ports: Vec::new(),
        }
    }

    /// Returns three segments whose homes are the first three nodes. Each has a register bank:
    /// `bank-cryo`, `bank-furnace`, `bank-vacuum`.
    pub fn standard() -> anyhow::Result<Self> {
        Self::for_nodes(3)
    }

    /// Like [`Lab::standard`], with the homes assigned round-robin to `nodes` nodes.
    pub fn for_nodes(nodes: usize) -> anyhow::Result<Self> {
        let mut lab = Self::empty();
        for (index, segment) in ["cryo", "furnace", "vacuum"].into_iter().enumerate() {
            lab = lab
                .segment(segment, &node_name(index % nodes))
                .bank(segment, &format!("bank-{segment}"))?;
        }
        Ok(lab)
    }

    /// Returns the lab for chaos scenarios: [`Lab::standard`] with fence registers on two of its
    /// three devices, so that those log the epoch of each write. Segments fail back after one
    /// second, so every scenario starts from the same state.
    pub fn for_chaos() -> anyhow::Result<Self> {
        let lab = Self::standard()?.with_failback("1s");
        Ok(lab
            .device_key("bank-cryo", FENCE)
            .device_key("bank-furnace", FENCE))
    }

    /// Sets how long a home node must be up before its segments fail back to it, for example "30s"
    /// or "off".
    #[must_use]
    pub fn with_failback(mut self, failback: &str) -> Self {
        self.text = self.text.replacen(
            "[site]\n",
            &format!("[site]\nfailback = \"{failback}\"\n"),
            1,
        );
        self
    }

    /// Replaces the response timeout of 300 ms in the devices that were added so far.
    #[must_use]
    pub fn with_device_timeout(mut self, timeout: &str) -> Self {
        self.text = self
            .text
            .replace("timeout = \"300ms\"", &format!("timeout = \"{timeout}\""));
        self
    }

    /// Adds a line to the table of a device.
    #[must_use]
    pub fn device_key(mut self, device: &str, line: &str) -> Self {
        let header = format!("[devices.{device}]\n");
        self.text = self.text.replacen(&header, &format!("{header}{line}\n"), 1);
        self
    }

    /// Returns the demo lab (`deploy/demo`), on ports reserved for this test. It has a chiller, a
    /// furnace, a vacuum stand and more, with simulated physics. Its home nodes are the first three
    /// nodes.
    pub fn demo() -> anyhow::Result<Self> {
        let computed_tags = std::fs::read_to_string(root().join("deploy/demo/computed.toml"))?;
        Ok(Self::read(&root().join("deploy/demo/site.toml"))?.text(&computed_tags))
    }

    /// Loads a site file and moves its devices to ports reserved for this test.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        Self::on_reserved_ports(
            &std::fs::read_to_string(path)
                .with_context(|| format!("reading {}", path.display()))?,
        )
    }

    /// Wraps the text of a site file, and moves its devices to ports reserved for this test.
    pub fn on_reserved_ports(text: &str) -> anyhow::Result<Self> {
        let mut lab = Self::from_toml(String::new());
        // Devices behind one gateway share an address, and must still share one afterwards.
        let mut addresses: BTreeMap<String, String> = BTreeMap::new();
        for line in text.lines() {
            let Some(address) = line.strip_prefix("address = ") else {
                lab = lab.text(line).text("\n");
                continue;
            };
            if !addresses.contains_key(address) {
                let port = Port::reserve()?;
                addresses.insert(address.to_owned(), port.address().to_string());
                lab.ports.push(port);
            }
            let line = format!("address = {:?}\n", addresses[address]);
            lab = lab.text(&line);
        }
        Ok(lab)
    }

    /// Adds a segment with the given home node.
    #[must_use]
    pub fn segment(self, name: &str, home: &str) -> Self {
        self.text(&format!(
            "\n[segments.{name}]\ndescription = \"{name} hall\"\nhome = \"{home}\"\n"
        ))
    }

    /// Adds a register bank, a device that reads back what was written to it. Its tags are `s00`..
    /// (u32), `gain` (f32, 0 to 100 mV), `ready` (bool) and `level` (u16, read-only).
    pub fn bank(mut self, segment: &str, device: &str) -> anyhow::Result<Self> {
        let port = Port::reserve()?;
        let mut tags = String::new();
        for n in 0..SETPOINTS {
            // Writing into a String cannot fail.
            let _ = writeln!(
                tags,
                "s{n:02} = {{ register = \"holding:{}\", type = \"u32\", access = \"rw\", unit = \"counts\" }}",
                2 * n
            );
        }
        let text = format!(
            r#"
[devices.{device}]
segment = "{segment}"
driver = "modbus-tcp"
address = "{address}"
unit_id = 1
poll = "100ms"
timeout = "300ms"
simulate = "bank"

[devices.{device}.tags]
{tags}level = {{ register = "input:0", type = "u16", unit = "mm" }}
ready = {{ register = "coil:0", type = "bool", access = "rw" }}

[devices.{device}.tags.gain]
register = "holding:1000"
type = "f32"
access = "rw"
unit = "mV"
limits = {{ min = 0.0, max = 100.0 }}
verify = {{ readback = "gain", tolerance = 0.01, timeout = "2s" }}
"#,
            address = port.address()
        );
        self.ports.push(port);
        Ok(self.text(&text))
    }

    /// Adds a simulated device of any kind. `tags` is the TOML of its tag table.
    pub fn device(
        self,
        segment: &str,
        device: &str,
        simulate: &str,
        tags: &str,
    ) -> anyhow::Result<Self> {
        let port = Port::reserve()?;
        let address = port.address();
        let keys = format!(
            "segment = \"{segment}\"\ndriver = \"modbus-tcp\"\naddress = \"{address}\"\npoll = \"100ms\"\ntimeout = \"300ms\""
        );
        let text = format!(
            "\n[devices.{device}]\n{keys}\nsimulate = \"{simulate}\"\n\n[devices.{device}.tags]\n{tags}"
        );
        Ok(self.text(&text).port(port))
    }

    /// Adds a segment `probes` with `count` tags, on devices that never respond.
    pub fn with_probes(self, count: usize) -> anyhow::Result<Self> {
        const TAGS_PER_DEVICE: usize = 500;
        let port = Port::reserve()?;
        let mut text = String::from("\n[segments.probes]\n");
        for first in (0..count).step_by(TAGS_PER_DEVICE) {
            // Writing into a String cannot fail.
            let _ = write!(
                text,
                "\n[devices.probes-{first}]\nsegment = \"probes\"\ndriver = \"modbus-tcp\"\naddress = \"{}\"\nunit_id = {}\npoll = \"5s\"\ntimeout = \"300ms\"\n\n[devices.probes-{first}.tags]\n",
                port.address(),
                1 + first / TAGS_PER_DEVICE,
            );
            for n in first..count.min(first + TAGS_PER_DEVICE) {
                let register = 2 * (n - first);
                let _ = writeln!(
                    text,
                    "temperature-{n} = {{ description = \"Temperature of probe number {n} on the outer shield of the cryostat\", register = \"input:{register}\", type = \"f32\", unit = \"degC\" }}"
                );
            }
        }
        Ok(self.text(&text).port(port))
    }

    /// Appends text to the site file.
    #[must_use]
    pub fn text(mut self, text: &str) -> Self {
        self.text.push_str(text);
        self
    }

    /// Keeps a port reserved for the lifetime of the lab.
    #[must_use]
    pub fn port(mut self, port: Port) -> Self {
        self.ports.push(port);
        self
    }

    /// Returns the distinct addresses of the devices.
    pub fn devices(&self) -> Vec<SocketAddr> {
        let addresses: BTreeSet<SocketAddr> = self.text.lines().filter_map(address).collect();
        addresses.into_iter().collect()
    }

    /// Returns the segment of each device.
    pub fn segments_of_devices(&self) -> anyhow::Result<BTreeMap<String, String>> {
        let site: toml::Table = self.text.parse()?;
        let devices = site
            .get("devices")
            .and_then(toml::Value::as_table)
            .into_iter()
            .flatten();
        let segment = |device: &toml::Value| {
            device
                .get("segment")
                .and_then(toml::Value::as_str)
                .unwrap_or_default()
                .to_owned()
        };
        Ok(devices
            .map(|(name, device)| (name.clone(), segment(device)))
            .collect())
    }

    /// Returns the site file with every device address mapped through `to`.
    pub fn with_mapped_addresses(&self, to: impl Fn(SocketAddr) -> SocketAddr) -> String {
        let line = |line: &str| match address(line) {
            Some(from) => format!("address = \"{}\"\n", to(from)),
            None => format!("{line}\n"),
        };
        self.text.lines().map(line).collect()
    }

    /// Returns the text of the site file.
    pub fn site_toml(&self) -> &str {
        &self.text
    }
}

/// Parses a device's `address` line.
fn address(line: &str) -> Option<SocketAddr> {
    line.strip_prefix("address = ")?
        .trim()
        .trim_matches('"')
        .parse()
        .ok()
}

/// Returns the name of the n-th node of a test: `lab-a`, `lab-b`, ...
pub fn node_name(n: usize) -> String {
    let letter = u8::try_from(n).map_or('z', |n| char::from(b'a'.saturating_add(n)));
    format!("lab-{letter}")
}
