//! Validates the keys that give a tag's numbers a meaning: `labels`, `valid` and `invalid`.

use super::Findings;
use crate::site::{AlarmKind, NoValueCodes, TagSpec, ValueType};
use crate::{Message, Value, msg};
use std::collections::BTreeSet;

/// Maximum number of labels and of "no value" codes. One byte's range is enough for a motor drive's
/// fault list. The labels are sent with each full reading.
pub(super) const CODES_MAX: usize = 256;
/// Maximum length of a label in bytes. A label is displayed in place of a number.
const LABEL_LEN_MAX: usize = 64;

/// Validates one tag.
pub(super) fn check(findings: &mut Findings, tag: &TagSpec) {
    if !tag.labels.is_empty() {
        check_labels(findings, tag);
    }

    if let Some(valid) = tag.valid {
        if !(valid.min.is_finite() && valid.max.is_finite() && valid.min <= valid.max) {
            findings.error(
                &["valid"],
                msg!(invalid_range, valid.min, valid.max),
                msg!(give_ordered_range),
            );
        }
        if !tag.value_type.is_number() {
            findings.error(
                &["valid"],
                msg!(type_has_no_range, tag.value_type),
                msg!(remove_valid),
            );
        }
    }

    if tag.invalid != NoValueCodes::Never {
        check_invalid(
            findings,
            &tag.invalid,
            tag.source
                .register()
                .map_or(tag.value_type, |source| source.stored_type(tag.value_type)),
        );
    }
    if let (NoValueCodes::Codes(codes), Some(bits)) = (
        &tag.invalid,
        tag.source.register().and_then(|source| source.bits),
    ) && tag.value_type != ValueType::Bool
        && let Some(code) = codes
            .iter()
            .find(|code| Value::U64(bits.max_value()).as_f64() < Some(**code))
    {
        findings.error(
            &["invalid"],
            msg!(code_does_not_fit_bits, bits.count, code),
            msg!(give_code_of_bits),
        );
    }

    super::words::check(findings, "invalid", tag, &tag.invalid_words);
    super::range_bound::check(findings, tag);

    for (key, is_given) in [
        ("valid", tag.valid.is_some()),
        (
            "invalid",
            tag.invalid != NoValueCodes::Never || !tag.invalid_words.is_empty(),
        ),
        ("over_range", tag.over_range.is_some()),
        ("under_range", tag.under_range.is_some()),
        ("poll", tag.poll.is_some()),
    ] {
        if is_given && !tag.access.is_readable() {
            findings.error(
                &[key],
                msg!(tag_is_never_read),
                msg!(remove_or_make_readable),
            );
        }
    }
}

fn check_labels(findings: &mut Findings, tag: &TagSpec) {
    let mut error = |message: Message, remedy| findings.error(&["labels"], message, remedy);
    if !(tag.value_type.is_integer() && tag.is_unscaled()) {
        return error(
            msg!(labels_need_integer),
            msg!(remove_labels_or_change_type),
        );
    }
    if tag.labels.0.len() > CODES_MAX {
        return error(
            msg!(too_many_labels, tag.labels.0.len(), CODES_MAX),
            msg!(keep_only_labels_that_occur),
        );
    }

    let (min, max) = tag.engineering_range();
    let mut seen = BTreeSet::new();
    for (code, label) in &tag.labels.0 {
        if Value::I64(*code)
            .as_f64()
            .is_some_and(|code| code < min || code > max)
        {
            error(
                msg!(code_out_of_range, code, min, max),
                msg!(correct_code_or_type),
            );
        }

        if label.is_empty()
            || label.len() > LABEL_LEN_MAX
            || label.trim() != label
            || label.contains(char::is_control)
        {
            error(
                msg!(invalid_label, code, LABEL_LEN_MAX),
                msg!(example_label),
            );
        } else if label.parse::<f64>().is_ok() || label.parse::<bool>().is_ok() {
            error(
                msg!(label_looks_like_value, format!("{label:?}")),
                msg!(add_word_to_label),
            );
        } else if !seen.insert(label.to_ascii_lowercase()) {
            error(
                msg!(duplicate_label, format!("{label:?}")),
                msg!(give_each_code_its_own_label),
            );
        }
    }

    if tag.ramp_per_s.is_some() {
        error(msg!(ramp_with_labels), msg!(remove_ramp));
    }

    let alarms = tag.alarms.iter().filter_map(|alarm| {
        if let AlarmKind::Equals { value } = &alarm.kind {
            Some(value)
        } else {
            None
        }
    });
    if alarms
        .chain(&tag.safe)
        .any(|value| matches!(value, Value::Text(label) if tag.labels.code(label).is_some()))
    {
        error(msg!(label_instead_of_code), msg!(use_code_instead));
    }
}

pub(super) fn is_possible_code(stored: ValueType, code: f64) -> bool {
    match stored.raw_range() {
        // A signed code may be given as its bit pattern, which can be as large as max - min.
        Some((min, max)) if stored.is_integer() => {
            code.fract() == 0.0 && (min..=max - min).contains(&code)
        }
        _ => code.is_finite(),
    }
}

fn check_invalid(findings: &mut Findings, invalid: &NoValueCodes, stored: ValueType) {
    if stored.raw_range().is_none() {
        return findings.error(
            &["invalid"],
            msg!(type_has_no_invalid_code, stored),
            msg!(remove_invalid),
        );
    }

    let NoValueCodes::Codes(codes) = invalid else {
        return;
    };
    if codes.is_empty() || codes.len() > CODES_MAX {
        return findings.error(
            &["invalid"],
            msg!(wrong_number_of_codes, codes.len(), CODES_MAX),
            msg!(example_invalid_codes),
        );
    }

    if let Some(code) = codes.iter().find(|code| !is_possible_code(stored, **code)) {
        findings.error(
            &["invalid"],
            msg!(code_does_not_fit_type, stored, code),
            msg!(give_raw_number),
        );
    }
}
