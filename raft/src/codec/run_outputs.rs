//! Encodes and decodes the outputs of runs, and the claims for them.

use labkeeper_machine::run_records::{OutputClaim, RunOutputs};
use labkeeper_model::TagPath;
use labkeeper_proto::convert::{ConvertError, required, tag_path, value_opt};
use labkeeper_proto::v1;
use std::collections::{BTreeMap, BTreeSet};

fn tags_to_wire(tags: &BTreeSet<TagPath>) -> Vec<String> {
    tags.iter().map(ToString::to_string).collect()
}

fn tags_from_wire(tags: &[String]) -> Result<BTreeSet<TagPath>, ConvertError> {
    tags.iter().map(|tag| tag_path("tags", tag)).collect()
}

pub(super) fn claim_to_wire(claim: &OutputClaim) -> v1::OutputClaim {
    v1::OutputClaim {
        tags: tags_to_wire(&claim.tags),
        value: claim.value.as_ref().map(v1::Value::from),
        is_cleanup: claim.is_cleanup,
    }
}

pub(super) fn claim_from_wire(claim: v1::OutputClaim) -> Result<OutputClaim, ConvertError> {
    Ok(OutputClaim {
        tags: tags_from_wire(&claim.tags)?,
        value: value_opt(claim.value)?,
        is_cleanup: claim.is_cleanup,
    })
}

pub(super) fn outputs_to_stored(outputs: &RunOutputs) -> v1::RunOutputsRecord {
    let values = outputs.values.iter();
    v1::RunOutputsRecord {
        caller: outputs.caller,
        held: tags_to_wire(&outputs.held),
        shared: tags_to_wire(&outputs.shared),
        awaited: tags_to_wire(&outputs.awaited),
        values: values
            .map(|(tag, value)| v1::OutputValueRecord {
                tag: tag.to_string(),
                value: Some(value.into()),
            })
            .collect(),
    }
}

pub(super) fn outputs_from_stored(
    record: v1::RunOutputsRecord,
) -> Result<RunOutputs, ConvertError> {
    let mut values = BTreeMap::new();
    for v1::OutputValueRecord { tag, value } in record.values {
        let value = required("outputs.value", value_opt(value)?)?;
        values.insert(tag_path("outputs.tag", &tag)?, value);
    }

    Ok(RunOutputs {
        caller: record.caller,
        held: tags_from_wire(&record.held)?,
        shared: tags_from_wire(&record.shared)?,
        awaited: tags_from_wire(&record.awaited)?,
        values,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Value;

    #[test]
    fn outputs_and_claims_round_trip() {
        let tag = |name: &str| TagPath::parse(&format!("hall/smu/{name}")).unwrap();
        let outputs = RunOutputs {
            caller: Some(7),
            held: [tag("a")].into(),
            shared: [tag("b")].into(),
            awaited: [tag("c")].into(),
            values: [(tag("a"), Value::F64(1.5))].into(),
        };
        let claim = OutputClaim {
            tags: [tag("a")].into(),
            value: Some(Value::Bool(true)),
            is_cleanup: true,
        };

        assert_eq!(
            outputs_from_stored(outputs_to_stored(&outputs)),
            Ok(outputs)
        );
        assert_eq!(claim_from_wire(claim_to_wire(&claim)), Ok(claim));
    }
}
