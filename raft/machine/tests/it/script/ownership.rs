//! Script commands for sessions and segment ownership.
//!
//! ```text
//! open NODE after=3                          (the newest session of the node)   lease=1500ms
//! renew NODE seq=4 session=3                 lapse NODE seq=4 session=3         end NODE session=3
//! release NODE SEGMENT epoch=2 session=3     place                          drives NODE version=2 session=3
//! drain NODE by=ann because=..               undrain NODE by=ann because=..
//! reach NODE SEGMENT 1/4 epoch=2 session=3   (without an epoch: the result of a probe)
//! takeover NODE SEGMENT 3/4 epoch=2 connected=100ms read=150ms enabled=200ms (offsets from the current time)
//! reconciled NODE SEGMENT epoch=2 TAG=matches TAG=adopted:5
//! confirm TAG by=ann because=..              quarantine NODE DEVICE epoch=2 why=.. (without why: ends the quarantine)
//! ```
//! Without `session=`, a command uses the node's newest session.

use super::arguments::ScriptArgs;
use super::{interpreter, site_config};
use labkeeper_machine::{LogCommand, Machine, Operation, ReconcileOutcome, RequestOrigin};
use labkeeper_model::{Epoch, LeaseTerms, NodeId, SessionId, TagPath, Timestamp};

/// Parses a session or ownership command. Returns `None` if `args` is another kind of command.
pub(crate) fn command(
    args: &ScriptArgs,
    machine: &Machine,
    now: Timestamp,
) -> Result<Option<LogCommand>, String> {
    let text = |key: &str| args.key(key).unwrap_or("").to_owned();
    let node = || {
        args.arg(1)?
            .parse::<u64>()
            .map_err(|error| error.to_string())
    };
    let session = || {
        let newest = machine
            .session(NodeId(node()?))
            .map_or(SessionId(0), |session| session.id);
        Ok::<u64, String>(args.number("session")?.unwrap_or(newest.0))
    };
    let seq = || args.number("seq")?.ok_or_else(|| "seq=".to_owned());
    let epoch = || args.number("epoch")?.ok_or_else(|| "epoch=".to_owned());
    let segment = || Ok::<String, String>(args.arg(2)?.to_owned());
    Ok(Some(match args.arg(0)? {
        "open" => {
            let newest = machine
                .session(NodeId(node()?))
                .map_or(SessionId(0), |session| session.id);
            let terms = LeaseTerms::default();
            let lease = args
                .key("lease")
                .map(site_config::duration)
                .transpose()?
                .unwrap_or(terms.lease);
            LogCommand::OpenSession {
                node: NodeId(node()?),
                after: SessionId(args.number("after")?.unwrap_or(newest.0)),
                terms: LeaseTerms { lease, ..terms },
            }
        }
        "renew" => LogCommand::RenewSession {
            node: NodeId(node()?),
            session: SessionId(session()?),
            seq: seq()?,
        },
        "lapse" => LogCommand::ExpireSession {
            node: NodeId(node()?),
            session: SessionId(session()?),
            seq: seq()?,
        },
        "end" => LogCommand::EndSession {
            node: NodeId(node()?),
            session: SessionId(session()?),
        },
        "release" => LogCommand::ReleaseSegment {
            node: NodeId(node()?),
            session: SessionId(session()?),
            segment: segment()?,
            epoch: Epoch(epoch()?),
        },
        "drain" => Operation::SetDraining {
            node: NodeId(node()?),
            draining: true,
        }
        .into_command(RequestOrigin::new(text("by"), text("because"))),
        "undrain" => Operation::SetDraining {
            node: NodeId(node()?),
            draining: false,
        }
        .into_command(RequestOrigin::new(text("by"), text("because"))),
        "place" => LogCommand::PlaceSegments,
        "drives" => {
            let version = args.number("version")?.ok_or("version=")?;
            LogCommand::ConfirmSite {
                node: NodeId(node()?),
                session: SessionId(session()?),
                version,
            }
        }
        "reach" => {
            let (reached, total) = fraction(args.arg(3)?)?;
            let epoch = args.number("epoch")?;
            LogCommand::ReportReach {
                node: NodeId(node()?),
                session: SessionId(session()?),
                segment: segment()?,
                epoch: epoch.map(Epoch),
                reached,
                total,
            }
        }
        "takeover" => {
            let (devices_reached, devices) = fraction(args.arg(3)?)?;
            let [connected, read, enabled] = ["connected", "read", "enabled"]
                .map(|key| interpreter::offset(now, args.key(key).unwrap_or("0s")));
            let connected = connected?;
            let read = read?;
            let enabled = enabled?;
            let node = node()?;
            let segment = segment()?;
            let epoch = epoch()?;
            LogCommand::ReportTakeover {
                node: NodeId(node),
                segment,
                epoch: Epoch(epoch),
                connected,
                read,
                enabled,
                devices_reached,
                devices,
            }
        }
        "reconciled" => LogCommand::ReportReconciled {
            node: NodeId(node()?),
            segment: segment()?,
            epoch: Epoch(epoch()?),
            outcomes: outcomes(args)?,
        },
        "confirm" => Operation::ReleaseHold {
            tag: tag(args.arg(1)?)?,
            adopt: None,
        }
        .into_command(RequestOrigin::new(text("by"), text("because"))),
        "quarantine" => LogCommand::SetQuarantine {
            node: NodeId(node()?),
            device: site_config::name(args.arg(2)?)?,
            epoch: Epoch(epoch()?),
            reason: args.key("why").map(str::to_owned),
        },
        _ => return Ok(None),
    }))
}

/// Parses a fraction such as `3/4`.
fn fraction(text: &str) -> Result<(u32, u32), String> {
    let (reached, total) = text.split_once('/').ok_or("write a fraction as 3/4")?;
    let number = |text: &str| text.parse::<u32>().map_err(|error| error.to_string());
    Ok((number(reached)?, number(total)?))
}

fn tag(text: &str) -> Result<TagPath, String> {
    TagPath::parse(text).map_err(|error| error.to_string())
}

fn outcomes(args: &ScriptArgs) -> Result<Vec<(TagPath, ReconcileOutcome)>, String> {
    let tag_pairs = args.pairs.iter().filter(|(key, _)| key.contains('/'));
    tag_pairs
        .map(|(path, outcome)| Ok((tag(path)?, self::outcome(outcome)?)))
        .collect()
}

fn outcome(text: &str) -> Result<ReconcileOutcome, String> {
    let (kind, actual) = text.split_once(':').map_or((text, None), |(kind, actual)| {
        (kind, Some(interpreter::value(actual)))
    });
    let with_value = |variant: fn(labkeeper_model::Value) -> ReconcileOutcome| {
        actual
            .clone()
            .map(variant)
            .ok_or_else(|| format!("{kind}:VALUE"))
    };
    match kind {
        "matches" => Ok(ReconcileOutcome::Matches),
        "unreadable" => Ok(ReconcileOutcome::Unreadable),
        "adopted" => with_value(|actual| ReconcileOutcome::Adopted { actual }),
        "reasserted" => with_value(|actual| ReconcileOutcome::Reasserted { actual }),
        "driven_safe" => with_value(|actual| ReconcileOutcome::DrivenSafe { actual }),
        "held" => with_value(|actual| ReconcileOutcome::Held { actual }),
        other => Err(format!("{other:?} is not a reconcile outcome")),
    }
}
