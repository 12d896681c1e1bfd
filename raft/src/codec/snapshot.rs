//! Encodes and decodes the full state as a `v1::Snapshot`. Equal states produce equal bytes,
//! because maps are ordered by key and commands by id.

use super::CodecError;
use super::client_request::{idempotent_from_wire, idempotent_to_wire};
use super::command::{node_from_wire, node_to_wire, value_required, voters_from_wire};
use super::field::{
    drift_from_wire, drift_to_wire, hold_from_wire, hold_to_wire, quarantine_from_wire,
    quarantine_to_wire,
};
use super::ownership::{
    cooldown_from_wire, cooldown_to_wire, ownership_from_wire, ownership_to_wire,
    reach_reports_from_wire, reach_reports_to_wire, session_from_wire, sessions_to_wire,
    takeover_from_wire, takeover_to_wire,
};
use super::pieces::{Sink, decode_except, take_fields_below, write_nested, write_repeated};
use super::reply::{command_from_wire, command_to_wire};
use super::{access, alarms, control_lock, interlocks, keys, notifications, operate, site};
use bytes::Bytes;
pub(super) use labkeeper_audit::record::hash;
use labkeeper_audit::record::{from_wire as audit_from_wire, to_wire as audit_to_wire};
use labkeeper_machine::chain::GENESIS;
use labkeeper_machine::{
    DeviceMoves, Dump, FeatureLevel, PreviousCluster, Setpoint, StoredCommand,
};
use labkeeper_model::{NodeId, Revision, SessionId, TagPath, Timestamp};
use labkeeper_proto::convert::{ConvertError, command_id, command_state, required, tag_path, uuid};
use labkeeper_proto::v1;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The newest snapshot format that this version reads. A higher format is rejected, because this
/// version could misinterpret it.
///
/// | format | additions |
/// |---|---|
/// | 1 | |
/// | 2 | sessions, and the records that takeovers leave |
/// | 3 | alarms, control locks, interlocks, actions and notifications |
/// | 4 | request deduplication; this format is written at feature level 1 |
/// | 5 | feature level 2 |
/// | 6 | feature level 3 |
/// | 7 | feature level 4 |
/// | 8 | feature level 5 |
/// | 9 | feature level 6 |
pub const FORMAT: u32 = format_of(FeatureLevel::NEWEST);
/// The oldest format that this version reads. Missing parts decode as empty, as if no session had
/// been opened and no alarm raised.
const FORMAT_MIN: u32 = 1;

// The numbers of the large fields of `Snapshot`.
const SITE_FIELD: u32 = 5;
const SETPOINTS_FIELD: u32 = 9;
const COMMANDS_FIELD: u32 = 10;
const AUDIT_FIELD: u32 = 11;
const RUNS_FIELD: u32 = 70;
const DOCUMENTS_FIELD: u32 = 74;
const LOGBOOK_FIELD: u32 = 130;
const RUN_RECORDS_FIELD: u32 = 185;

/// Returns the snapshot format of a feature level. Each level has its own format, so that every
/// version with that level reads the snapshot, and every older version rejects it.
const fn format_of(level: FeatureLevel) -> u32 {
    level.number() + 3
}

/// Returns the feature level of a supported format. Formats up to 4 are level 1.
fn level_of(format: u32) -> FeatureLevel {
    FeatureLevel::from_number(format.saturating_sub(3)).unwrap_or(FeatureLevel::One)
}

/// Encodes a state as a snapshot.
pub fn encode(dump: &Dump) -> Bytes {
    let mut bytes: Vec<u8> = Vec::new();
    write(dump, &mut |piece: &[u8]| {
        super::large_buffer::reserve(&mut bytes, piece.len());
        bytes.extend_from_slice(piece);
    });
    bytes.into()
}

/// Passes the bytes of a snapshot to `sink`. The large parts of the state are converted one record
/// at a time.
pub(crate) fn write(dump: &Dump, sink: &mut Sink<'_>) {
    sink(&encode_head(dump));
    write_repeated(
        sink,
        SETPOINTS_FIELD,
        dump.setpoints
            .iter()
            .map(|(tag, setpoint)| setpoint_to_wire(tag, setpoint)),
    );
    let mut commands: Vec<_> = dump.commands.iter().collect();
    commands.sort_unstable_by_key(|command| command.id());
    write_repeated(
        sink,
        COMMANDS_FIELD,
        commands
            .into_iter()
            .filter_map(StoredCommand::load)
            .map(|command| command_to_wire(&command)),
    );
    write_repeated(
        sink,
        AUDIT_FIELD,
        dump.audit.iter().map(|entry| audit_to_wire(entry)),
    );
    let tail = encode_tail(dump);
    let mut tail = tail.as_slice();
    sink(take_fields_below(&mut tail, RUNS_FIELD));
    for (device, run) in &dump.runs {
        write_nested(sink, RUNS_FIELD, |sink| {
            super::runs::write_run(device, run, sink)
        });
    }
    // Documents and the logbook are omitted until they are used, because lower feature levels do
    // not have these fields.
    sink(take_fields_below(&mut tail, DOCUMENTS_FIELD));
    if dump.documents.version > 0 {
        write_nested(sink, DOCUMENTS_FIELD, |sink| {
            super::documents::write_state(&dump.documents, sink)
        });
    }
    sink(take_fields_below(&mut tail, LOGBOOK_FIELD));
    if dump.logbook.last_number() > 0 {
        write_nested(sink, LOGBOOK_FIELD, |sink| {
            super::logbook::write_state(&dump.logbook, sink)
        });
    }
    sink(take_fields_below(&mut tail, RUN_RECORDS_FIELD));
    write_repeated(
        sink,
        RUN_RECORDS_FIELD,
        super::run_records::records_to_stored(&dump.run_records),
    );
    sink(tail);
}

/// Encodes the fields before the setpoints.
fn encode_head(dump: &Dump) -> Vec<u8> {
    let head = v1::Snapshot {
        format: format_of(dump.feature_level),
        applied_index: dump.applied,
        time_unix_ns: dump.time.0,
        site_id: dump.site_id.map_or_else(Vec::new, |id| id.to_vec()),
        site_version: dump.site_version,
        nodes: dump
            .nodes
            .iter()
            .map(|(id, node)| v1::NodeState {
                id: id.0,
                node: Some(node_to_wire(node)),
            })
            .collect(),
        ownerships: dump
            .ownerships
            .iter()
            .map(|(segment, o)| ownership_to_wire(segment, *o))
            .collect(),
        ..Default::default()
    };
    site::encode(&dump.site, site::IN_SNAPSHOT, |site| {
        v1::Snapshot {
            site: Some(v1::Site::from(&site)),
            ..head.clone()
        }
        .encode_to_vec()
    })
}

/// Encodes the small fields after the audit entries.
fn encode_tail(dump: &Dump) -> Vec<u8> {
    let tail = v1::Snapshot {
        site_versions: dump
            .site_versions
            .iter()
            .map(|version| super::site_versions::to_wire(version))
            .collect(),
        audit_next: dump.audit_next,
        audit_anchor: dump.audit_anchor.to_vec(),
        sessions: sessions_to_wire(&dump.sessions),
        predecessors: dump
            .previous_clusters
            .iter()
            .map(previous_cluster_to_wire)
            .collect(),
        last_session_id: dump.last_session.0,
        allowed_voters: dump
            .allowed_voters
            .iter()
            .map(ToString::to_string)
            .collect(),
        draining_ids: dump.draining.iter().map(|id| id.0).collect(),
        reach: reach_reports_to_wire(&dump.reach_reports),
        paths: super::paths::reports_to_wire(&dump.path_reports),
        port_hosts: super::paths::port_hosts_to_wire(&dump.port_hosts),
        cooldowns: dump
            .cooldowns
            .iter()
            .map(|(segment, cooldown)| cooldown_to_wire(segment, cooldown))
            .collect(),
        takeovers: dump
            .takeovers
            .iter()
            .map(|record| takeover_to_wire(record))
            .collect(),
        holds: dump
            .holds
            .iter()
            .map(|(tag, hold)| hold_to_wire(tag, hold))
            .collect(),
        drifts: dump
            .drifts
            .iter()
            .map(|(tag, drift)| drift_to_wire(tag, drift))
            .collect(),
        quarantines: dump
            .quarantined
            .iter()
            .map(|(device, quarantine)| quarantine_to_wire(device, quarantine))
            .collect(),
        alarms: Some(alarms::state_to_wire(&dump.alarms)),
        authority: Some(control_lock::state_to_wire(&dump.control_locks)),
        interlocks: Some(interlocks::state_to_wire(&dump.interlocks)),
        operate: Some(operate::state_to_wire(&dump.operate)),
        notices: Some(notifications::state_to_wire(&dump.notifications)),
        keys: keys::state_to_wire(&dump.keys),
        access: access::state_to_wire(&dump.access),
        restores: dump
            .restores
            .iter()
            .map(|restore| super::restores::restore_to_wire(restore))
            .collect(),
        outages: super::outage::outages_to_wire(&dump.outages),
        program_commands: super::outage::program_commands_to_wire(&dump.outages),
        term: dump.term,
        time_corrections: dump.time_corrections,
        uploads: super::uploads::state_to_wire(&dump.uploads),
        last_run_id: dump.run_records.last_id(),
        run_queues: super::run_records::queues_to_stored(&dump.run_records),
        running_hash: if dump.running_hash == GENESIS {
            vec![]
        } else {
            dump.running_hash.to_vec()
        },
        departures: device_moves_to_wire(&dump.device_moves),
        deeds: dump
            .dedup_table
            .iter()
            .map(|(id, request)| idempotent_to_wire(id, request))
            .collect(),
        ..Default::default()
    };
    tail.encode_to_vec()
}

/// Decodes a snapshot.
pub fn decode(bytes: &[u8]) -> Result<Dump, CodecError> {
    let (snapshot, [sites, commands]) =
        decode_except::<v1::Snapshot, 2>(bytes, [SITE_FIELD, COMMANDS_FIELD])?;
    if snapshot.format > FORMAT {
        return Err(CodecError::Newer(format!(
            "it has format {}, and this version reads up to {FORMAT}",
            snapshot.format
        )));
    }
    if snapshot.format < FORMAT_MIN {
        return Err(ConvertError::new(
            "format",
            format!("{} is not a valid snapshot format", snapshot.format),
        )
        .into());
    }
    let site_id = (!snapshot.site_id.is_empty())
        .then(|| uuid("site_id", &snapshot.site_id))
        .transpose()?;
    Ok(Dump {
        applied: snapshot.applied_index,
        time: Timestamp(snapshot.time_unix_ns),
        feature_level: level_of(snapshot.format),
        site_id,
        site: Arc::new(site::decode(&required(
            "site",
            (!sites.is_empty()).then(|| sites.concat()),
        )?)?),
        site_version: snapshot.site_version,
        site_versions: convert_all(snapshot.site_versions, super::site_versions::from_wire)?,
        nodes: convert_all(snapshot.nodes, |state| {
            Ok((
                NodeId(state.id),
                node_from_wire(required("nodes.node", state.node)?)?,
            ))
        })?,
        ownerships: convert_all(snapshot.ownerships, ownership_from_wire)?,
        sessions: convert_all(snapshot.sessions, session_from_wire)?,
        previous_clusters: convert_all(snapshot.predecessors, previous_cluster_from_wire)?,
        last_session: SessionId(snapshot.last_session_id),
        allowed_voters: voters_from_wire(&snapshot.allowed_voters)?,
        draining: snapshot.draining_ids.into_iter().map(NodeId).collect(),
        reach_reports: reach_reports_from_wire(snapshot.reach),
        path_reports: super::paths::reports_from_wire(snapshot.paths)?,
        port_hosts: super::paths::port_hosts_from_wire(snapshot.port_hosts)?,
        cooldowns: snapshot
            .cooldowns
            .into_iter()
            .map(cooldown_from_wire)
            .collect(),
        takeovers: convert_all(snapshot.takeovers, takeover_from_wire)?,
        holds: convert_all(snapshot.holds, hold_from_wire)?,
        drifts: convert_all(snapshot.drifts, drift_from_wire)?,
        quarantined: convert_all(snapshot.quarantines, quarantine_from_wire)?,
        setpoints: convert_all(snapshot.setpoints, setpoint_from_wire)?,
        commands: commands
            .into_iter()
            .map(decode_command)
            .collect::<Result<_, _>>()?,
        audit: convert_all(snapshot.audit, |entry| audit_from_wire(entry).map(Arc::new))?,
        audit_next: snapshot.audit_next,
        audit_anchor: hash("audit_anchor", &snapshot.audit_anchor)?.unwrap_or(GENESIS),
        alarms: alarms::state_from_wire(snapshot.alarms)?,
        control_locks: control_lock::state_from_wire(snapshot.authority)?,
        interlocks: interlocks::state_from_wire(snapshot.interlocks)?,
        operate: operate::state_from_wire(snapshot.operate)?,
        notifications: notifications::state_from_wire(snapshot.notices)?,
        keys: keys::state_from_wire(snapshot.keys)?,
        logbook: super::logbook::state_from_wire(snapshot.logbook)?,
        dedup_table: convert_all(snapshot.deeds, |record| {
            idempotent_from_wire(record).map(|(id, request)| (id, Arc::from(request)))
        })?,
        access: access::state_from_wire(snapshot.access)?,
        restores: convert_all(snapshot.restores, super::restores::restore_from_wire)?,
        outages: super::outage::state_from_wire(snapshot.outages, snapshot.program_commands)?,
        term: snapshot.term,
        documents: super::documents::state_from_wire(snapshot.documents)?,
        time_corrections: snapshot.time_corrections,
        uploads: super::uploads::state_from_wire(snapshot.uploads)?,
        runs: convert_all(snapshot.runs, super::runs::run_from_wire)?,
        run_records: super::run_records::state_from_stored(
            snapshot.last_run_id,
            snapshot.run_records,
            snapshot.run_queues,
        )?,
        running_hash: hash("running_hash", &snapshot.running_hash)?.unwrap_or(GENESIS),
        device_moves: device_moves_from_wire(snapshot.departures),
    })
}

fn decode_command(bytes: &[u8]) -> Result<StoredCommand, CodecError> {
    Ok(StoredCommand::packed(Arc::new(command_from_wire(
        v1::CommandStateRecord::decode(bytes)?,
    )?)))
}

fn previous_cluster_to_wire(site: &PreviousCluster) -> v1::PredecessorRecord {
    v1::PredecessorRecord {
        site_id: site.site_id.to_vec(),
        addresses: site.addresses.clone(),
    }
}

fn previous_cluster_from_wire(
    record: v1::PredecessorRecord,
) -> Result<PreviousCluster, ConvertError> {
    Ok(PreviousCluster {
        site_id: uuid("predecessors.site_id", &record.site_id)?,
        addresses: record.addresses,
    })
}

pub(super) fn convert_all<W, M, C: FromIterator<M>>(
    wire: Vec<W>,
    convert: impl Fn(W) -> Result<M, ConvertError>,
) -> Result<C, ConvertError> {
    wire.into_iter().map(convert).collect()
}

fn setpoint_to_wire(tag: &TagPath, setpoint: &Setpoint) -> v1::SetpointRecord {
    v1::SetpointRecord {
        tag: tag.to_string(),
        value: Some((&setpoint.value).into()),
        revision: setpoint.revision.0,
        command_id: setpoint.command_id.0.to_vec(),
        actor: setpoint.actor.clone(),
        reason: setpoint.reason.clone(),
        state: v1::CommandState::from(setpoint.state).into(),
        set_unix_ns: setpoint.time.map(|time| time.0),
    }
}

fn setpoint_from_wire(
    record: v1::SetpointRecord,
) -> Result<(TagPath, Arc<Setpoint>), ConvertError> {
    let setpoint = Setpoint {
        value: value_required("setpoints.value", record.value)?,
        revision: Revision(record.revision),
        command_id: command_id("setpoints.command_id", &record.command_id)?,
        actor: record.actor,
        reason: record.reason,
        state: command_state("setpoints.state", record.state)?,
        time: record.set_unix_ns.map(Timestamp),
    };
    Ok((tag_path("setpoints.tag", &record.tag)?, Arc::new(setpoint)))
}

fn device_moves_to_wire(device_moves: &DeviceMoves) -> Vec<v1::DepartureRecord> {
    let records_for_address = |(address, sessions): (&String, &BTreeMap<_, _>)| -> Vec<_> {
        let record = |(session, version): (&SessionId, &u64)| v1::DepartureRecord {
            address: address.clone(),
            session_id: session.0,
            version: *version,
        };
        sessions.iter().map(record).collect()
    };
    device_moves.iter().flat_map(records_for_address).collect()
}

fn device_moves_from_wire(records: Vec<v1::DepartureRecord>) -> DeviceMoves {
    let mut device_moves = DeviceMoves::new();
    for record in records {
        device_moves
            .entry(record.address)
            .or_default()
            .insert(SessionId(record.session_id), record.version);
    }
    device_moves
}

#[cfg(test)]
#[path = "snapshot_tests.rs"]
mod tests;
