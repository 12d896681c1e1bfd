//! Validates the keys `over_range` and `under_range`.

use super::Findings;
use super::codes::{CODES_MAX, is_possible_code};
use crate::msg;
use crate::site::{AlarmKind, RangeBound, RangeSide, TagSpec};

/// Maximum length of a status in bytes. Instruments send a digit or a short word.
const STATUS_LEN_MAX: usize = 64;

pub(super) fn check(findings: &mut Findings, tag: &TagSpec) {
    let is_bit_field = tag
        .source
        .register()
        .is_some_and(|source| source.bits.is_some());
    let is_quantity = tag.value_type.is_number() && !is_bit_field && tag.labels.is_empty();

    for (side, bound) in tag.range_bounds() {
        findings.within(&[side.key()], |findings| {
            if !is_quantity {
                return findings.error(
                    &[],
                    msg!(bound_needs_quantity),
                    msg!(use_invalid_for_codes),
                );
            }

            if bound.codes.is_empty() && bound.words.is_empty() && bound.status.is_none() {
                findings.error(&[], msg!(bound_has_no_report), msg!(example_bound));
            }
            check_codes(findings, tag, side, bound);
            check_words(findings, tag, side, bound);
            check_status(findings, tag, side, bound);
            check_value(findings, tag, side, bound);
        });
    }
}

fn check_codes(findings: &mut Findings, tag: &TagSpec, side: RangeSide, bound: &RangeBound) {
    if bound.codes.len() > CODES_MAX {
        let message = msg!(wrong_number_of_codes, bound.codes.len(), CODES_MAX);
        return findings.error(&["codes"], message, msg!(example_bound));
    }

    for code in &bound.codes {
        if !is_possible_code(tag.value_type, *code) {
            let message = msg!(code_does_not_fit_type, tag.value_type, code);
            return findings.error(&["codes"], message, msg!(give_raw_number));
        }
        if tag.side_of_code(tag.value_type, *code) != Some(side) {
            return findings.error(
                &["codes"],
                msg!(bound_on_both_sides),
                msg!(use_invalid_for_codes),
            );
        }
    }
}

fn check_words(findings: &mut Findings, tag: &TagSpec, side: RangeSide, bound: &RangeBound) {
    super::words::check(findings, "words", tag, &bound.words);

    let is_on_other_side = |word: &String| tag.side_of_word(word) != Some(side);
    if bound.words.iter().take(CODES_MAX).any(is_on_other_side) {
        findings.error(
            &["words"],
            msg!(bound_on_both_sides),
            msg!(use_invalid_for_codes),
        );
    }
}

fn check_status(findings: &mut Findings, tag: &TagSpec, side: RangeSide, bound: &RangeBound) {
    let Some(status) = &bound.status else {
        return;
    };

    let has_status_field = tag.source.line().is_some_and(|line| line.status.is_some());
    if !has_status_field {
        findings.error(
            &["status"],
            msg!(bound_needs_status_field),
            msg!(add_status_or_codes),
        );
    } else if status.len() > STATUS_LEN_MAX || status.trim() != status {
        findings.error(
            &["status"],
            msg!(invalid_title, STATUS_LEN_MAX),
            msg!(example_bound),
        );
    } else if tag.side_of_status(status) != Some(side) {
        findings.error(&["status"], msg!(bound_on_both_sides), msg!(example_bound));
    }
}

/// A bound raises the alarms on its side, so its value must reach their limits.
fn check_value(findings: &mut Findings, tag: &TagSpec, side: RangeSide, bound: &RangeBound) {
    let Some(value) = bound.value else {
        return;
    };

    if tag.bound_value(side).is_none() {
        let message = msg!(code_does_not_fit_type, tag.value_type, value);
        return findings.error(&["value"], message, msg!(give_worst_value));
    }

    for alarm in &tag.alarms {
        let AlarmKind::Levels(levels) = &alarm.kind else {
            continue;
        };
        let misses_limit = match side {
            RangeSide::Over => levels.hihi.or(levels.hi).is_some_and(|limit| value < limit),
            RangeSide::Under => levels.lolo.or(levels.lo).is_some_and(|limit| value > limit),
        };
        if misses_limit {
            findings.error(
                &["value"],
                msg!(bound_hides_alarm, alarm.name),
                msg!(give_worst_value),
            );
        }
    }
}
