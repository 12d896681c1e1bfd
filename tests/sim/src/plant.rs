//! The simulated site: its configuration, and the initial state machine with that configuration
//! applied.
//!
//! Each segment has two devices. One is protected only by the lease, and has tags with the takeover
//! policies `adopt` and `reassert`, and a dangerous tag. The other has a fence, and has tags with
//! the policies `hold` and `safe`.

use crate::config::SimConfig;
use labkeeper_machine::{EntryStamp, LogCommand, Machine, NodeInfo, Operation, RequestOrigin};
use labkeeper_model::site::{
    Access, DeviceSpec, Fencing, OnLeaseLoss, Register, SegmentSpec, SiteSpec, Table, TagSpec,
    Takeover, ValueType,
};
use labkeeper_model::{Name, NodeId, TagPath, Timestamp, Value};
use std::collections::BTreeMap;
use std::time::Duration;

/// The safe value of every tag.
pub const SAFE: f64 = 0.0;
/// The polling interval of every device.
pub const POLL: Duration = Duration::from_millis(500);

#[derive(Clone, Debug)]
pub struct DeviceInfo {
    pub name: Name,
    /// The index of its segment.
    pub segment: usize,
    /// Whether it has a fence that compares epochs.
    pub has_fence: bool,
    /// Whether other nodes can connect to it without dropping the owner's connection.
    pub allows_other_connections: bool,
    pub tags: Vec<Name>,
}

/// The simulated site.
#[derive(Clone, Debug)]
pub struct Plant {
    /// The names of the segments.
    pub segments: Vec<String>,
    /// The devices of all segments.
    pub devices: Vec<DeviceInfo>,
    /// The tags of all devices.
    pub tags: Vec<TagPath>,
    /// The node ids, by node index.
    pub nodes: Vec<NodeId>,
    /// The site configuration at the start of the run.
    pub initial_site: SiteSpec,
    /// The initial state of every replica.
    pub initial_state: Machine,
}

impl Plant {
    /// Creates the site for a run. Each segment has a different home node.
    pub fn new(config: &SimConfig) -> Self {
        let mut spec = site(config.nodes(), config.failback);
        let has_field_outage = config
            .scenario
            .is_some_and(|scenario| scenario.field_outage().is_some());
        if has_field_outage && config.level >= labkeeper_machine::FeatureLevel::Five {
            remove_policies_that_delay_a_return(&mut spec);
        }

        let device = |(name, device): (&Name, &DeviceSpec)| DeviceInfo {
            name: name.clone(),
            segment: spec
                .segments
                .keys()
                .position(|segment| *segment == device.segment)
                .unwrap_or(0),
            has_fence: matches!(device.fencing, Fencing::DeviceToken { .. }),
            allows_other_connections: device.fencing.allows_other_connections(),
            tags: device.tags.keys().cloned().collect(),
        };
        let devices = spec.devices.iter().map(device).collect();
        let tags = spec.tags().map(|(path, ..)| path).collect();
        let segments = spec.segments.keys().map(ToString::to_string).collect();
        let (initial_state, nodes) = initialize_site(config, spec.clone());
        Self {
            segments,
            devices,
            tags,
            nodes,
            initial_site: spec,
            initial_state,
        }
    }

    /// Returns the initial configuration with the home nodes rotated by `shift`, and without
    /// `removed_segment`.
    pub fn reconfigured(&self, shift: usize, removed_segment: Option<usize>) -> SiteSpec {
        let mut spec = self.initial_site.clone();
        for (index, segment) in spec.segments.values_mut().enumerate() {
            segment.home = Some(name(&format!("n{}", (index + shift) % self.nodes.len())));
        }
        if let Some(removed) = removed_segment.map(|index| &self.segments[index]) {
            spec.segments.retain(|name, _| name.as_str() != removed);
            spec.devices
                .retain(|_, device| device.segment.as_str() != removed);
        }
        spec
    }

    /// Returns the indexes of a segment's devices.
    pub fn devices_of(&self, segment: usize) -> impl Iterator<Item = usize> {
        self.devices
            .iter()
            .enumerate()
            .filter(move |(_, device)| device.segment == segment)
            .map(|(index, _)| index)
    }

    /// Returns the index of a segment.
    pub fn segment(&self, name: &str) -> usize {
        self.segments
            .iter()
            .position(|segment| segment == name)
            .unwrap_or(0)
    }

    /// Returns the index of a device.
    pub fn device(&self, name: &str) -> usize {
        self.devices
            .iter()
            .position(|device| device.name.as_str() == name)
            .unwrap_or(0)
    }
}

/// A field outage starts and ends with the segment at home. The clients never switch an output off,
/// so these policies would keep it away.
fn remove_policies_that_delay_a_return(site: &mut SiteSpec) {
    for device in site.devices.values_mut() {
        for tag in device.tags.values_mut() {
            if matches!(tag.takeover, Takeover::Safe | Takeover::Hold) {
                tag.takeover = Takeover::Adopt;
            }
        }
    }
}

fn name(text: &str) -> Name {
    Name::new(text).expect("generated names are valid")
}

fn initialize_site(config: &SimConfig, spec: SiteSpec) -> (Machine, Vec<NodeId>) {
    let info = |index: usize| NodeInfo {
        name: name(&format!("n{index}")),
        instance: (index as u128 + 1).to_be_bytes(),
        grpc: format!("n{index}:7600"),
        http: format!("http://n{index}:7680"),
        reach: if config.has_exclusive_segment && index > 0 {
            vec!["s1".into(), "s2".into()]
        } else {
            vec!["*".into()]
        },
        driver_digests: [].into(),
    };
    let mut machine = Machine::new();
    let mut apply = |command| {
        let index = machine.applied() + 1;
        let applied = machine.apply(
            EntryStamp {
                index,
                time: Timestamp(0),
                term: 1,
            },
            command,
        );
        assert!(
            applied.reply.is_ok(),
            "initializing the site failed: {:?}",
            applied.reply
        );
    };
    apply(LogCommand::InitializeSite {
        level: config.level,
        site_id: [7; 16],
        node: info(0),
    });
    for index in 1..config.nodes() {
        apply(LogCommand::AdmitNode {
            level: config.level,
            node: info(index),
        });
    }
    apply(
        Operation::ApplySite {
            site: spec,
            expected_version: None,
        }
        .into_command(RequestOrigin::new("ann", "")),
    );
    let nodes = machine.nodes().keys().copied().collect();
    (machine, nodes)
}

fn site(nodes: usize, failback: Duration) -> SiteSpec {
    // Five nodes share three segments, so that some nodes own nothing and others must take more
    // than their home segment.
    let count = nodes.min(3);
    let segment = |index: usize| {
        (
            name(&format!("s{index}")),
            SegmentSpec {
                description: String::new(),
                home: Some(name(&format!("n{index}"))),
            },
        )
    };
    let mut devices = BTreeMap::new();
    for index in 0..count {
        let plain = [
            ("adopt", tag(0, Takeover::Adopt)),
            ("danger", dangerous(4)),
            ("reassert", tag(8, Takeover::Reassert)),
        ];
        let fenced = [
            ("hold", tag(0, Takeover::Hold)),
            ("safe", tag(4, Takeover::Safe)),
        ];
        let fence = Fencing::DeviceToken {
            register: Register {
                table: Table::Holding,
                address: 100,
            },
        };
        // One device serves only its newest connection.
        let plain_fencing = if index == 2 {
            Fencing::SingleConnection
        } else {
            Fencing::LeaseOnly
        };
        devices.insert(
            name(&format!("plain{index}")),
            device(index, plain_fencing, OnLeaseLoss::Hold, &plain),
        );
        devices.insert(
            name(&format!("plc{index}")),
            device(index, fence, OnLeaseLoss::Safe, &fenced),
        );
    }
    SiteSpec {
        name: "world".into(),
        segments: (0..count).map(segment).collect(),
        devices,
        failback: Some(failback),
        ..SiteSpec::default()
    }
}

fn device(
    segment: usize,
    fencing: Fencing,
    on_lease_loss: OnLeaseLoss,
    tags: &[(&str, TagSpec)],
) -> DeviceSpec {
    DeviceSpec {
        segment: name(&format!("s{segment}")),
        address: format!("10.0.{segment}.{}:502", tags.len()),
        poll: POLL,
        timeout: Duration::from_millis(200),
        fencing,
        on_lease_loss,
        tags: tags
            .iter()
            .map(|(tag, spec)| (name(tag), spec.clone()))
            .collect(),
        ..DeviceSpec::default()
    }
}

fn tag(address: u16, takeover: Takeover) -> TagSpec {
    TagSpec {
        source: Register {
            table: Table::Holding,
            address,
        }
        .into(),
        value_type: ValueType::F64,
        access: Access::ReadWrite,
        takeover,
        safe: Some(Value::F64(SAFE)),
        ..TagSpec::default()
    }
}

fn dangerous(address: u16) -> TagSpec {
    TagSpec {
        dangerous: true,
        ..tag(address, Takeover::Adopt)
    }
}
