//! Measures one setpoint in the state machine alone. Without authentication, the actor's name is
//! not verified. With authentication, the token is hashed and looked up, and the permission is
//! checked both before the command is proposed and when it is applied.

use crate::labkeeper::COMMITTED_ONLY;
use anyhow::anyhow;
use labkeeper_machine::access::{
    AccessOp, AuthenticatedCaller, Authentication, TOKEN_LIFETIME_DEFAULT, digest,
};
use labkeeper_machine::{
    EntryStamp, FeatureLevel, KeyCommand, LogCommand, Machine, NodeInfo, Operation, Rejection,
    RequestOrigin, SetpointRequest,
};
use labkeeper_model::access::{Grant, Role};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{CommandId, Name, TagPath, Timestamp, Value};
use std::hint::black_box;
use std::time::{Duration, Instant};

/// This many commands take tens of milliseconds, and are fewer than the state machine retains.
const COMMANDS: u32 = 5_000;
/// The number of tokens in a large lab.
const TOKENS: usize = 100;
const NOW: Timestamp = Timestamp(1);

/// Returns the time per setpoint, in microseconds.
pub(super) fn microseconds(site: &SiteSpec, auth: bool) -> anyhow::Result<f64> {
    let mut machine = initialized_machine(site, auth)?;
    let tag = TagPath::parse(&format!("{COMMITTED_ONLY}/s000"))?;
    let token = token(0);
    let deadline = NOW.saturating_add(Duration::from_secs(5));
    let started = Instant::now();
    for n in 1..=COMMANDS {
        let id = CommandId(u128::from(n).to_be_bytes());
        let value = Value::U64(n.into());
        let request = SetpointRequest {
            id,
            tag: tag.clone(),
            value,
            expected_revision: None,
            deadline,
            ramp_per_s: None,
        };
        let mut command =
            Operation::Setpoint(request).into_command(RequestOrigin::new("bench", ""));
        if auth {
            let credential = machine
                .authenticate(&digest(black_box(&token)), NOW)
                .map_err(rejection_error)?;
            black_box(
                machine
                    .identify(&credential, NOW)
                    .map_err(rejection_error)?
                    .grants(),
            );
            command = command.with_caller(AuthenticatedCaller {
                authentication: credential,
                from: "127.0.0.1".into(),
            });
            machine
                .authorize_command(&command, NOW)
                .map_err(rejection_error)?;
        }
        apply(&mut machine, command)?;
    }
    Ok(started.elapsed().as_secs_f64() * 1e6 / f64::from(COMMANDS))
}

fn initialized_machine(site: &SiteSpec, auth: bool) -> anyhow::Result<Machine> {
    let node = NodeInfo {
        name: Name::new("lab-a")?,
        instance: [1; 16],
        grpc: "a:1".into(),
        http: "http://a:2".into(),
        reach: vec![],
        driver_digests: [].into(),
    };
    let mut commands = vec![
        LogCommand::InitializeSite {
            site_id: [1; 16],
            node,
            level: FeatureLevel::NEWEST,
        },
        Operation::ApplySite {
            site: site.clone(),
            expected_version: None,
        }
        .into_command(RequestOrigin::new("bench", "")),
    ];
    if auth {
        let by_root = |op| {
            Operation::Access(op)
                .into_command(RequestOrigin::default())
                .with_caller(AuthenticatedCaller {
                    authentication: Authentication::Local("root@a".into()),
                    from: String::new(),
                })
        };
        commands.push(LogCommand::Keys(KeyCommand::Secure {
            authority: [1; 32],
            actor: String::new(),
        }));
        commands.push(by_root(AccessOp::AddUser {
            name: Name::new("ann")?,
            grants: vec![Role::Admin.into()],
            password: Some("-".into()),
        }));
        for n in 0..TOKENS {
            let label = Name::new(&format!("t{n}"))?;
            let grants = vec![Grant::parse("operator@segment/bench").map_err(anyhow::Error::msg)?];
            commands.push(by_root(AccessOp::CreateToken {
                digest: digest(&token(n)),
                label,
                user: None,
                grants,
                lifetime: TOKEN_LIFETIME_DEFAULT,
            }));
        }
        commands.push(by_root(AccessOp::EnableAuth));
    }
    let mut machine = Machine::new();
    commands
        .into_iter()
        .try_for_each(|command| apply(&mut machine, command))?;
    Ok(machine)
}

fn token(n: usize) -> String {
    format!("lk_pat_{n:064}")
}

fn apply(machine: &mut Machine, command: LogCommand) -> anyhow::Result<()> {
    machine
        .apply(
            EntryStamp {
                index: machine.applied() + 1,
                time: NOW,
                term: 1,
            },
            command,
        )
        .reply
        .map(drop)
        .map_err(rejection_error)
}

fn rejection_error(rejection: Rejection) -> anyhow::Error {
    anyhow!("{rejection:?}")
}
