//! Validates array tags, and tags that are read only on request.

use super::Findings;
use crate::site::{Access, ArraySpec, DeviceSpec, Source, TagSpec};

pub(super) fn check_tag(findings: &mut Findings, device: &DeviceSpec, tag: &TagSpec) {
    let is_pushed = matches!(tag.source, Source::Mqtt(_) | Source::Method { is_pushed: true });
    if tag.on_request && (is_pushed || tag.access != Access::Read || tag.poll.is_some()) {
        let message = "only a read-only tag that the device does not push can be read on request".into();
        findings.error(&["poll"], message, "remove poll = false");
    }
    if tag.verify.as_ref().and_then(|verify| device.tags.get(&verify.readback)).is_some_and(|other| other.on_request) {
        findings.error(&["verify", "readback"], "the readback is not polled".into(), "name a polled tag");
    }
    let Some(array) = &tag.array else { return };
    if is_pushed || tag.source.register().is_some() || tag.value_type != ArraySpec::SUMMARY_TYPE {
        let message = "only a query of a line instrument or a getter of a Python driver can return an array".into();
        return findings.error(&["type"], message, "choose another type");
    }
    if tag.access != Access::Read {
        findings.error(&["access"], "an array tag is read-only".into(), "remove access");
    }
    if array.x.as_ref().is_some_and(|x| device.tags.get(x).is_none_or(|other| other.array.is_none())) {
        findings.error(&["x"], "is not an array tag of this device".into(), "name the array tag that holds the x values");
    }
    let Some(line) = tag.source.line() else {
        if array.block.is_some() {
            findings.error(&["block"], "applies only to line instruments".into(), "remove it");
        }
        return;
    };
    if array.element.is_none() {
        findings.error(&["type"], "the element type is missing".into(), "write it like \"array(f32)\"");
    }
    if device.line.checksum.is_some() {
        findings.error(&["type"], "arrays cannot be read from an instrument with checksums".into(), "use a Python driver");
    }
    for (key, is_given) in [("field", line.field.is_some()), ("parse", line.parse.is_some()), ("status", line.status.is_some())] {
        if is_given {
            findings.error(&[key], "does not apply to an array".into(), "remove it");
        }
    }
}
