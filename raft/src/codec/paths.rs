//! Converts the records of which node has a path to which devices.

use labkeeper_machine::{PathReport, PathReports, PathUpdate};
use labkeeper_model::{Epoch, Name, NodeId, SessionId, TagPath};
use labkeeper_proto::convert::{ConvertError, name, tag_path};
use labkeeper_proto::v1;
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn port_hosts_to_wire(hosts: &BTreeMap<Name, Name>) -> BTreeMap<String, String> {
    hosts
        .iter()
        .map(|(segment, node)| (segment.to_string(), node.to_string()))
        .collect()
}

pub(super) fn port_hosts_from_wire(
    hosts: BTreeMap<String, String>,
) -> Result<BTreeMap<Name, Name>, ConvertError> {
    hosts
        .into_iter()
        .map(|(segment, node)| Ok((name("port_hosts", &segment)?, name("port_hosts", &node)?)))
        .collect()
}

pub(super) fn update_to_wire(update: &PathUpdate) -> v1::ReportPaths {
    v1::ReportPaths {
        node_id: update.node.0,
        session_id: update.session.0,
        segment: update.segment.clone(),
        epoch: update.epoch.0,
        missed: update.missed.iter().map(Name::to_string).collect(),
        differing_outputs: tags_to_wire(&update.differing_outputs),
        retained_inputs: tags_to_wire(&update.retained_inputs),
    }
}

pub(super) fn update_from_wire(message: v1::ReportPaths) -> Result<PathUpdate, ConvertError> {
    Ok(PathUpdate {
        node: NodeId(message.node_id),
        session: SessionId(message.session_id),
        segment: message.segment,
        epoch: Epoch(message.epoch),
        missed: missed_from_wire(&message.missed)?,
        differing_outputs: tags_from_wire("differing_outputs", &message.differing_outputs)?,
        retained_inputs: tags_from_wire("retained_inputs", &message.retained_inputs)?,
    })
}

pub(super) fn reports_to_wire(reports: &PathReports) -> Vec<v1::PathRecord> {
    let mut records = Vec::new();

    for (segment, by_node) in reports {
        for (node, report) in by_node {
            records.push(v1::PathRecord {
                segment: segment.clone(),
                node_id: node.0,
                missed: report.missed.iter().map(Name::to_string).collect(),
                current: report.is_current,
                differing_outputs: tags_to_wire(&report.differing_outputs),
                retained_inputs: tags_to_wire(&report.retained_inputs),
            });
        }
    }
    records
}

pub(super) fn reports_from_wire(records: Vec<v1::PathRecord>) -> Result<PathReports, ConvertError> {
    let mut reports = PathReports::new();

    for record in records {
        let report = PathReport {
            missed: missed_from_wire(&record.missed)?,
            is_current: record.current,
            differing_outputs: tags_from_wire("differing_outputs", &record.differing_outputs)?,
            retained_inputs: tags_from_wire("retained_inputs", &record.retained_inputs)?,
        };
        let by_node = reports.entry(record.segment).or_default();
        by_node.insert(NodeId(record.node_id), report);
    }
    Ok(reports)
}

fn missed_from_wire(devices: &[String]) -> Result<BTreeSet<Name>, ConvertError> {
    devices
        .iter()
        .map(|device| name("missed", device))
        .collect()
}

fn tags_to_wire(tags: &BTreeSet<TagPath>) -> Vec<String> {
    tags.iter().map(TagPath::to_string).collect()
}

fn tags_from_wire(field: &str, tags: &[String]) -> Result<BTreeSet<TagPath>, ConvertError> {
    tags.iter().map(|tag| tag_path(field, tag)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;

    #[test]
    fn stored_report_matches_golden_bytes() {
        let report = PathReport {
            missed: [Name::new("d").unwrap()].into(),
            is_current: true,
            differing_outputs: [TagPath::parse("s/d/t").unwrap()].into(),
            retained_inputs: BTreeSet::new(),
        };
        let reports = PathReports::from([("s".to_owned(), [(NodeId(2), report)].into())]);

        let records = reports_to_wire(&reports);
        assert_eq!(
            records[0].encode_to_vec(),
            b"\x0a\x01s\x10\x02\x1a\x01d\x20\x01\x2a\x05s/d/t"
        );
        assert_eq!(reports_from_wire(records).unwrap(), reports);
    }

    #[test]
    fn stored_retained_inputs_match_golden_bytes() {
        let report = PathReport {
            missed: BTreeSet::new(),
            is_current: false,
            differing_outputs: BTreeSet::new(),
            retained_inputs: [TagPath::parse("s/d/t").unwrap()].into(),
        };
        let reports = PathReports::from([("s".to_owned(), [(NodeId(2), report)].into())]);

        let records = reports_to_wire(&reports);
        assert_eq!(
            records[0].encode_to_vec(),
            b"\x0a\x01s\x10\x02\xa2\x10\x05s/d/t"
        );
        assert_eq!(reports_from_wire(records).unwrap(), reports);
    }
}
