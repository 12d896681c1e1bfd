//! The commands of the simulation. Its site has a single setpoint, which all clients write.

use labkeeper_machine::{
    FeatureLevel, LogCommand, NodeInfo, Operation, RequestOrigin, SetpointRequest,
};
use labkeeper_model::site::{
    Access, ConditionSpec, DeviceSpec, Register, SegmentSpec, SiteSpec, TagSpec, Takeover,
    ValueType,
};
use labkeeper_model::{CommandId, Name, TagPath, Timestamp, Value};
use std::collections::BTreeMap;
use std::time::Duration;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn node(n: u8) -> NodeInfo {
    let text = format!("node-{n}");
    NodeInfo {
        name: name(&text),
        instance: [n; 16],
        grpc: format!("{text}:7400"),
        http: format!("http://{text}"),
        reach: vec!["*".into()],
        driver_digests: [].into(),
    }
}

pub(crate) fn initialize_command() -> LogCommand {
    LogCommand::InitializeSite {
        level: FeatureLevel::One,
        site_id: [7; 16],
        node: node(1),
    }
}

pub(crate) fn admit_command(n: u8) -> LogCommand {
    LogCommand::AdmitNode {
        node: node(n),
        level: FeatureLevel::One,
    }
}

/// Returns a command that applies a site configuration with this many conditions, each with a long
/// description.
pub(crate) fn apply_site_command(conditions: usize) -> LogCommand {
    let tag = TagSpec {
        source: Register::parse("holding:0").expect("a register").into(),
        value_type: ValueType::F64,
        access: Access::ReadWrite,
        unit: "degC".into(),
        takeover: Takeover::Adopt,
        ..TagSpec::default()
    };
    let device = DeviceSpec {
        segment: name("cryo"),
        address: "127.0.0.1:502".into(),
        poll: Duration::from_millis(100),
        timeout: Duration::from_millis(100),
        tags: [(name("setpoint"), tag)].into(),
        ..DeviceSpec::default()
    };
    let condition = |n| {
        (
            name(&format!("condition-{n}")),
            ConditionSpec {
                description: "in words ".repeat(60),
                expr: "true".into(),
            },
        )
    };
    let site = SiteSpec {
        name: "simulated".into(),
        conditions: (0..conditions).map(condition).collect(),
        failback: Some(SiteSpec::FAILBACK_DEFAULT),
        segments: BTreeMap::from([(name("cryo"), SegmentSpec::default())]),
        devices: BTreeMap::from([(name("chiller"), device)]),
        ..SiteSpec::default()
    };
    Operation::ApplySite {
        site,
        expected_version: None,
    }
    .into_command(RequestOrigin::new("ann", ""))
}

/// Returns a setpoint command with a unique id and a unique value.
pub(crate) fn setpoint_command(client: u64, number: u64) -> LogCommand {
    let mut id = [0; 16];
    id[..8].copy_from_slice(&(client + 1).to_be_bytes());
    id[8..].copy_from_slice(&number.to_be_bytes());
    Operation::Setpoint(SetpointRequest {
        id: CommandId(id),
        tag: TagPath::parse("cryo/chiller/setpoint").expect("a path"),
        value: Value::F64((client * 1_000_000 + number) as f64),
        expected_revision: None,
        deadline: Timestamp(60_000_000_000),
        ramp_per_s: None,
    })
    .into_command(RequestOrigin::new(format!("client-{client}"), ""))
}
