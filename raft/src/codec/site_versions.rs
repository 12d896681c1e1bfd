//! Encodes and decodes the recent versions of the site configuration, for snapshots.

use labkeeper_machine::SiteVersion;
use labkeeper_model::Timestamp;
use labkeeper_proto::convert::{ConvertError, required};
use labkeeper_proto::v1;
use std::sync::Arc;

pub(super) fn to_wire(version: &SiteVersion) -> v1::SiteVersionRecord {
    v1::SiteVersionRecord {
        number: version.number,
        time_unix_ns: version.time.0,
        actor: version.actor.clone(),
        reason: version.reason.clone(),
        from_browser: version.is_from_browser,
        changes: version.changes.clone(),
        change_count: version.change_count,
        replaced: Some((&version.replaced).into()),
        added: version.added.iter().cloned().collect(),
    }
}

pub(super) fn from_wire(record: v1::SiteVersionRecord) -> Result<Arc<SiteVersion>, ConvertError> {
    Ok(Arc::new(SiteVersion {
        number: record.number,
        time: Timestamp(record.time_unix_ns),
        actor: record.actor,
        reason: record.reason,
        is_from_browser: record.from_browser,
        changes: record.changes,
        change_count: record.change_count,
        replaced: required("site_versions.replaced", record.replaced)?.try_into()?,
        added: record.added.into_iter().collect(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;

    #[test]
    fn stored_format_does_not_change() {
        let golden = b"\x08\x07\x10\x03\x1a\x03ann\x22\x01r\x28\x01\x32\x03+ a\x38\x01\x42\x03\x0a\x01L\x4a\x01a";
        let version = from_wire(v1::SiteVersionRecord::decode(&golden[..]).expect("a record"))
            .expect("a version");
        assert_eq!(
            (
                version.number,
                version.is_from_browser,
                version.replaced.name.as_str()
            ),
            (7, true, "L")
        );
        assert_eq!(to_wire(&version).encode_to_vec(), golden);
    }
}
