//! Validates array tags, and tags that are read only on request.

use super::Findings;
use crate::msg;
use crate::site::{Access, ArraySpec, DeviceSpec, Source, TagSpec};

pub(super) fn check_tag(findings: &mut Findings, device: &DeviceSpec, tag: &TagSpec) {
    let is_pushed = matches!(
        tag.source,
        Source::Mqtt(_) | Source::Method { is_pushed: true }
    );
    if tag.on_request && (is_pushed || tag.access != Access::Read || tag.poll.is_some()) {
        let message = msg!(cannot_be_read_on_request);
        findings.error(&["poll"], message, msg!(remove_poll_false));
    }

    if tag
        .verify
        .as_ref()
        .and_then(|verify| device.tags.get(&verify.readback))
        .is_some_and(|other| other.on_request)
    {
        findings.error(
            &["verify", "readback"],
            msg!(readback_is_not_polled),
            msg!(name_polled_tag),
        );
    }

    let Some(array) = &tag.array else { return };
    if is_pushed || tag.source.register().is_some() || tag.value_type != ArraySpec::SUMMARY_TYPE {
        let message = msg!(source_cannot_return_array);
        return findings.error(&["type"], message, msg!(choose_another_type));
    }

    if tag.access != Access::Read {
        findings.error(
            &["access"],
            msg!(array_tag_is_read_only),
            msg!(remove_access),
        );
    }
    if array
        .x
        .as_ref()
        .is_some_and(|x| device.tags.get(x).is_none_or(|other| other.array.is_none()))
    {
        findings.error(&["x"], msg!(not_an_array_tag), msg!(name_x_array));
    }

    let Some(line) = tag.source.line() else {
        if array.block.is_some() {
            findings.error(
                &["block"],
                msg!(applies_only_to_line_instruments),
                msg!(remove_it),
            );
        }
        return;
    };

    if array.element.is_none() {
        findings.error(
            &["type"],
            msg!(element_type_is_missing),
            msg!(example_array_type),
        );
    }
    if device.line.checksum.is_some() {
        findings.error(
            &["type"],
            msg!(array_with_checksum),
            msg!(use_python_driver),
        );
    }

    for (key, is_given) in [
        ("field", line.field.is_some()),
        ("parse", line.parse.is_some()),
        ("status", line.status.is_some()),
        ("instead", line.instead.is_some()),
    ] {
        if is_given {
            findings.error(&[key], msg!(does_not_apply_to_array), msg!(remove_it));
        }
    }
}
