//! Validates the commands for instruments with a line-based protocol. Patterns are validated by the
//! code that compiles them.

use super::{Findings, placeholders, words};
use crate::msg;
use crate::site::{DeviceSpec, LineSource, LineState, TagSpec, ValueType};
use std::collections::BTreeSet;
use std::time::Duration;

/// Maximum pause after a write. All devices at the address wait during the pause, so use `verify`
/// for longer settling times.
pub(crate) const SETTLE_MAX: Duration = Duration::from_secs(30);
/// Maximum pause between messages. Manuals ask for up to a second, and every request to the address
/// waits for the pause.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Maximum length of a terminator. It is twice the combined length of a carriage return, a line
/// feed and a two-character prompt.
const END_LEN_MAX: usize = 8;
/// Maximum number of commands on connect. Each may take a full timeout and delay a takeover.
const START_MAX: usize = 32;
/// Maximum number of conditions in `instead`. Each adds a query to every poll of the tag.
const CONDITIONS_MAX: usize = 4;
/// Maximum decimals of a response. An `f64` has 15 exact digits.
pub(crate) const RESPONSE_DECIMALS_MAX: u8 = 15;

/// Validates a device's line options.
pub(super) fn check_device(findings: &mut Findings, device: &DeviceSpec) {
    let options = &device.line;
    findings.within(&["line"], |findings| {
        let lacks_end = options.receive_end.is_empty() && options.silence.is_none();
        if lacks_end || options.receive_end.len().max(options.send_end.len()) > END_LEN_MAX {
            findings.error(
                &["ends"],
                msg!(invalid_terminator, END_LEN_MAX),
                msg!(example_terminator),
            );
        }
        if options.silence.is_some() && !options.receive_end.is_empty() {
            findings.error(
                &["silence"],
                msg!(silence_with_terminator),
                msg!(remove_or_clear_ends),
            );
        }

        findings.check_duration(
            &["silence"],
            options.silence,
            Duration::from_millis(1)..=device.timeout,
        );
        findings.check_duration(&["pause"], Some(options.pause), Duration::ZERO..=PAUSE_MAX);

        if let Some(checksum) = &options.checksum {
            findings.check_text_len("checksum", "algorithm", &checksum.algorithm);
            findings.check_text_len("checksum", "separator", &checksum.separator);
        }
        for (key, exchange) in [
            ("identify", &options.identify),
            ("errors", &options.errors),
            ("lock", &options.lock),
        ] {
            if let Some(exchange) = exchange {
                check_line(findings, device, key, &exchange.ask);
                findings.check_text_len(key, "", &exchange.expect);
            }
        }

        findings.check_text_len("reply", "", options.reply.as_deref().unwrap_or_default());
        findings.check_duration(
            &["settle"],
            Some(options.settle),
            Duration::ZERO..=SETTLE_MAX,
        );

        if options.start.len() > START_MAX {
            findings.error(
                &["start"],
                msg!(too_many_lines, options.start.len(), START_MAX),
                msg!(keep_only_lines_that_each_connection_needs),
            );
        }
        for (key, line) in options
            .start
            .iter()
            .map(|line| ("start", line))
            .chain(options.select.iter().map(|line| ("select", line)))
        {
            check_line(findings, device, key, line);
        }
    });
}

/// Validates one tag's commands and patterns.
pub(super) fn check_tag(
    findings: &mut Findings,
    device: &DeviceSpec,
    tag: &TagSpec,
    source: &LineSource,
) {
    let LineSource {
        ask,
        write,
        writes_label,
        require,
        then,
        field,
        separator,
        hex,
        response_decimals,
        parse,
        status,
        reply,
        example,
        states,
        bit,
        is_byte,
        matches,
        instead,
    } = source;

    let reading = [
        ("ask", ask.is_some()),
        ("field", field.is_some()),
        ("parse", parse.is_some()),
        ("example", example.is_some()),
        ("status", status.is_some()),
        ("separator", separator.is_some()),
        ("hex", hex.is_some()),
        ("response_decimals", response_decimals.is_some()),
        ("states", !states.is_empty()),
        ("bit", bit.is_some()),
        ("byte", *is_byte),
        ("matches", matches.is_some()),
        ("instead", instead.is_some()),
    ];
    findings.check_access_keys(
        ("read", tag.access.is_readable()),
        &reading,
        "\"MEAS:VOLT?\"",
    );

    findings.check_access_keys(
        ("written", tag.access.is_writable()),
        &[
            ("write", write.is_some()),
            ("reply", reply.is_some()),
            ("require", require.is_some()),
            ("then", then.is_some()),
        ],
        "\"VOLT {value}\"",
    );

    for (key, line) in [("ask", ask), ("write", write), ("then", then)] {
        if let Some(line) = line {
            check_line(findings, device, key, line);
        }
    }
    for (key, text) in [("parse", parse), ("reply", reply), ("example", example)] {
        findings.check_text_len(key, "", text.as_deref().unwrap_or_default());
    }

    if let Some(status) = status {
        findings.check_text_len("status", "ok", &status.ok);
        if status.field == 0 {
            findings.error(
                &["status", "field"],
                msg!(fields_are_counted_from_1),
                msg!(write_1_for_first),
            );
        }
    }

    let has_label = *writes_label && write.as_ref().is_some_and(|line| line.contains("{label}"));
    if has_label && tag.labels.is_empty() {
        findings.error(
            &["write"],
            msg!(label_placeholder_without_labels),
            msg!(add_labels_or_use_value),
        );
    }
    // The command for the only allowed value need not contain it.
    let has_one_value = !states.is_empty() && tag.limits.is_some_and(|it| it.min >= it.max);
    if tag.action.is_none()
        && !has_label
        && !has_one_value
        && write.as_ref().is_some_and(|line| !line.contains("{value"))
    {
        findings.error(
            &["write"],
            msg!(write_has_no_value),
            msg!(add_value_placeholder),
        );
    }

    let options = &device.line;
    let is_confirmed = reply.is_some()
        || options.reply.is_some()
        || options.errors.is_some()
        || options.identify.is_some()
        || options.enquiry;
    if write.is_some()
        && tag.action.is_none()
        && !is_confirmed
        && !tag.access.is_readable()
        && tag.verify.is_none()
    {
        findings.error(
            &["write"],
            msg!(setpoint_unconfirmed),
            msg!(add_confirmation),
        );
    }

    if *field == Some(0) {
        findings.error(
            &["field"],
            msg!(fields_are_counted_from_1),
            msg!(write_1_for_first),
        );
    }
    if field.is_some() && parse.is_some() {
        findings.error(&["parse"], msg!(parse_with_field), msg!(keep_one_of_them));
    }

    if let Some(require) = require {
        check_line(findings, device, "require", &require.ask);
        findings.check_text_len("require", "expect", &require.expect);
    }

    // If the second command is lost, the tag still reads the value of the first one.
    if then.is_some() && is_own_readback(device, tag) {
        findings.error(
            &["then"],
            msg!(second_command_is_unverified),
            msg!(add_verify),
        );
    }

    check_separator(findings, source);
    check_number_format(findings, tag, source);
    check_states(findings, tag, source);
    check_bit(findings, tag, source);
    check_byte(findings, tag, source);
    check_matches(findings, tag, source);
    check_alternative(findings, device, source);
}

fn check_states(findings: &mut Findings, tag: &TagSpec, source: &LineSource) {
    if source.states.is_empty() {
        return;
    }
    if !tag.value_type.is_number() {
        return findings.error(&["states"], msg!(states_need_number), msg!(remove_it));
    }

    let all_words = source.states.iter().flat_map(|state| state.words.clone());
    let all_words: Vec<String> = all_words.collect();
    words::check(findings, "states", tag, &all_words);

    let mut seen = BTreeSet::new();
    for word in &all_words {
        let is_listed = tag.is_invalid_word(word) || tag.side_of_word(word).is_some();
        if !seen.insert(word.to_ascii_lowercase()) || is_listed {
            let message = msg!(word_has_two_meanings, format!("{word:?}"));
            return findings.error(&["states"], message, msg!(keep_one_of_them));
        }
    }

    for LineState { words, value } in &source.states {
        if words.is_empty() {
            return findings.error(&["states"], msg!(state_has_no_word), msg!(example_word));
        }

        let range = tag.value_type.raw_range();
        let is_in_range = range.is_none_or(|(min, max)| (min..=max).contains(value));
        let is_whole = value.fract() == 0.0 || !tag.value_type.is_integer();
        if !(value.is_finite() && is_in_range && is_whole) {
            let message = msg!(state_does_not_fit_type, value.to_string(), tag.value_type);
            return findings.error(&["states"], message, msg!(choose_possible_value));
        }
    }
}

fn check_bit(findings: &mut Findings, tag: &TagSpec, source: &LineSource) {
    let Some(bit) = source.bit else {
        return;
    };

    let is_switch = tag.value_type.is_integer() && !tag.labels.0.is_empty();
    let has_two_states = tag.value_type == ValueType::Bool || is_switch;
    if bit >= u64::BITS || !has_two_states || tag.array.is_some() {
        findings.error(&["bit"], msg!(invalid_bit), msg!(example_bit));
    }
}

fn check_byte(findings: &mut Findings, tag: &TagSpec, source: &LineSource) {
    let reads_integer = tag.value_type.is_integer() || source.bit.is_some();
    let reads_text = source.field.is_some()
        || source.parse.is_some()
        || source.status.is_some()
        || source.reads_hex();

    if source.is_byte && (!reads_integer || reads_text || tag.array.is_some()) {
        findings.error(&["byte"], msg!(byte_needs_number), msg!(remove_it));
    }
}

fn check_matches(findings: &mut Findings, tag: &TagSpec, source: &LineSource) {
    let Some(pattern) = &source.matches else {
        return;
    };

    findings.check_text_len("matches", "", pattern);
    if tag.value_type != ValueType::Bool || source.bit.is_some() || tag.array.is_some() {
        findings.error(&["matches"], msg!(matches_needs_bool), msg!(remove_it));
    }
}

fn check_alternative(findings: &mut Findings, device: &DeviceSpec, source: &LineSource) {
    let Some(instead) = &source.instead else {
        return;
    };

    check_line(findings, device, "instead", &instead.ask);
    if !(1..=CONDITIONS_MAX).contains(&instead.when.len()) {
        let message = msg!(wrong_number_of_conditions, CONDITIONS_MAX);
        return findings.error(&["instead", "when"], message, msg!(example_mode_query));
    }
    for condition in &instead.when {
        check_line(findings, device, "instead", &condition.ask);
        findings.check_text_len("instead", "when", &condition.expect);
    }
}

fn is_own_readback(device: &DeviceSpec, tag: &TagSpec) -> bool {
    match &tag.verify {
        Some(verify) => device.tags.get(&verify.readback) == Some(tag),
        None => tag.access.is_readable() && tag.action.is_none(),
    }
}

fn check_separator(findings: &mut Findings, source: &LineSource) {
    let Some(separator) = &source.separator else {
        return;
    };

    findings.check_text_len("separator", "", separator);
    if separator.is_empty() || separator.contains('"') {
        findings.error(
            &["separator"],
            msg!(invalid_separator),
            msg!(example_separator),
        );
    } else if source.field.is_none() && source.status.is_none() {
        findings.error(
            &["separator"],
            msg!(separator_without_field),
            msg!(add_field_or_remove),
        );
    }
}

fn check_number_format(findings: &mut Findings, tag: &TagSpec, source: &LineSource) {
    let is_scalar = tag.array.is_none();
    let reads_integer = tag.value_type.is_integer() || source.bit.is_some();
    if source.hex == Some(true) && !(is_scalar && reads_integer) {
        findings.error(
            &["hex"],
            msg!(hex_needs_integer),
            msg!(use_integer_with_scale),
        );
    }

    let Some(decimals) = source.response_decimals else {
        return;
    };
    if !(is_scalar && matches!(tag.value_type, ValueType::F32 | ValueType::F64)) {
        findings.error(
            &["response_decimals"],
            msg!(decimals_need_float),
            msg!(remove_it),
        );
    } else if decimals > RESPONSE_DECIMALS_MAX {
        let message = msg!(too_many_response_decimals, RESPONSE_DECIMALS_MAX);
        findings.error(&["response_decimals"], message, msg!(remove_it));
    }
}

/// Checks that a command is exactly one line. Two lines could get two responses, and the second
/// would be mistaken for the response to the next query.
fn check_line(findings: &mut Findings, device: &DeviceSpec, key: &str, line: &str) {
    findings.check_text_len(key, "", line);
    let known = if key == "write" {
        placeholders::LINE_WRITE
    } else {
        placeholders::LINE_QUERY
    };
    placeholders::check(findings, key, line, known);

    let end = &device.line.send_end;
    if line.is_empty() {
        findings.error(&[key], msg!(is_empty), msg!(write_line_as_in_device_manual));
    } else if !end.is_empty() && line.contains(end) {
        findings.error(
            &[key],
            msg!(contains_terminator, format!("{end:?}")),
            msg!(write_one_line),
        );
    }
}
