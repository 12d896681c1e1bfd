//! Pins the lines of the site diff that do not follow from the declared keys: their order, and the
//! lines that summarize several keys.
//!
//! Replicas of different versions must produce the same lines. A new key needs no entry here, and
//! its line follows the listed ones. The exception is a key in the tables of a list that has a
//! summary, such as `clients`: add it to the summary, unless it has its default.

use super::{duration, list, or_none, quoted, value};
use labkeeper_model::site::{
    ActionSpec, AlarmKind, AlarmSpec, DeviceSpec, FormerName, Limits, LineExchange, NoValueCodes,
    PublishSpec, Recording, TagSpec, Verify,
};

/// The key of a line, and the text of its value.
type Summary = (&'static str, String);

/// The lines of one kind of table.
pub(super) struct Layout<T> {
    pub(super) order: &'static [&'static str],
    /// Lines that replace the line of their key.
    pub(super) summaries: fn(&T) -> Vec<Summary>,
    /// Keys that have no line of their own.
    pub(super) summarized: &'static [&'static str],
}

/// The keys that are shown as `none`, instead of with their default, if their table or driver is
/// absent.
pub(super) const NONE_WITHOUT_TABLE: [&str; 6] = [
    "word_order",
    "byte_order",
    "line.checksum.decimal",
    "line.checksum.separator",
    "line.checksum.skip",
    "request.payload",
];

#[rustfmt::skip]
pub(super) const DEVICE: Layout<DeviceSpec> = Layout {
    order: &[
        "segment", "description", "driver", "address", "unit_id", "poll", "timeout", "fence", "watchdog", "on_lease_loss", "simulate",
        "exclusive", "setpoint_alarm", "comm_priority", "effect", "max_age", "heartbeat", "alive", "alive.equals", "alive.changes_within",
        "quirk", "code", "digest", "class", "link", "settings", "modbus.registers_max", "modbus.bits_max", "modbus.gap", "modbus.write",
        "modbus.pause", "modbus.after_connect", "modbus.after_timeout", "modbus.loose", "line.ends.send", "line.ends.receive",
        "line.silence", "line.pause", "line.enquiry", "line.checksum.algorithm", "line.checksum.decimal", "line.checksum.separator",
        "line.checksum.skip", "line.identify", "line.errors", "line.lock", "line.reply", "line.settle", "line.start", "line.select", "user",
        "password", "fingerprint", "security", "certificate", "equipment_id", "tls", "online", "request.topic", "request.payload",
        "partial",
    ],
    summaries: device,
    summarized: &[
        "fence.register", "fence.gate", "heartbeat.tag", "heartbeat.every", "alive.tag", "line.ends", "line.identify.ask",
        "line.identify.expect", "line.errors.ask", "line.errors.none", "line.lock.take", "line.lock.won", "online.topic", "online.is",
    ],
};

#[rustfmt::skip]
pub(super) const TAG: Layout<TagSpec> = Layout {
    order: &[
        "description", "register", "type", "x", "block", "word_order", "access", "unit", "scale", "offset", "deadband", "limits", "verify",
        "verify.relative", "stop", "done", "done.equals", "takeover", "safe", "dangerous", "measure_needs_operate", "setpoint_alarm",
        "action", "select", "two_person", "ramp", "record", "was", "byte_order", "of", "scale.exponent", "read_modify_write", "trim",
        "encoding", "ask", "write", "field", "parse", "status.field", "status.ok", "reply", "example", "topic", "json", "time", "publish",
        "payload", "reply.topic", "reply.json", "pv", "node", "method", "parameter", "command", "index", "bit", "monitor", "expr", "pushed",
        "poll", "max_age", "labels", "valid", "invalid", "title", "digits", "decimals", "display.min", "display.max", "display.log",
        "labels.false", "labels.true",
    ],
    summaries: tag,
    summarized: &[
        "limits.min", "limits.max", "valid.min", "valid.max", "verify.readback", "verify.tolerance", "verify.timeout", "done.tag",
        "action.probe", "action.within", "action.timeout", "action.parameters", "action.needs_value", "record.every", "record.deadband",
        "alarms",
    ],
};

#[rustfmt::skip]
pub(super) const ALARM: Layout<AlarmSpec> = Layout {
    order: &["type", "limit", "deadband", "on_delay", "off_delay", "priority"],
    summaries: |alarm| vec![("limit", alarm_limit(&alarm.kind))],
    summarized: &["from", "lolo", "lo", "hi", "hihi", "per_s", "over", "value", "tolerance", "settle", "after", "expr"],
};

pub(super) const PUBLISH: Layout<PublishSpec> = Layout {
    order: &["mqtt", "epics", "ioc_types", "clients"],
    summaries: |publish| {
        vec![(
            "clients",
            list(
                publish
                    .epics
                    .iter()
                    .flat_map(|epics| &epics.clients)
                    .map(|client| quoted(&client.to_string())),
            ),
        )]
    },
    summarized: &[],
};

fn device(device: &DeviceSpec) -> Vec<Summary> {
    let line = &device.line;
    let exchange = |exchange: &LineExchange| {
        format!(
            "{} answered by {}",
            quoted(&exchange.ask),
            quoted(&exchange.expect)
        )
    };

    vec![
        ("fence", device.fencing.to_string()),
        (
            "heartbeat",
            or_none(
                device
                    .heartbeat
                    .as_ref()
                    .map(|beat| format!("{} every {}", beat.tag, duration(beat.every))),
            ),
        ),
        (
            "alive",
            or_none(device.alive.as_ref().map(|alive| &alive.tag)),
        ),
        (
            "link",
            or_none(device.python.as_ref().map(|python| python.link.as_str())),
        ),
        ("line.ends.send", quoted(&line.send_end)),
        ("line.ends.receive", quoted(&line.receive_end)),
        (
            "line.identify",
            or_none(line.identify.as_ref().map(exchange)),
        ),
        ("line.errors", or_none(line.errors.as_ref().map(exchange))),
        ("line.lock", or_none(line.lock.as_ref().map(exchange))),
        (
            "line.start",
            list(line.start.iter().map(|command| quoted(command))),
        ),
        (
            "online",
            list(
                device
                    .mqtt
                    .online
                    .iter()
                    .map(|online| format!("{} is {}", quoted(&online.topic), quoted(&online.is))),
            ),
        ),
    ]
}

fn tag(tag: &TagSpec) -> Vec<Summary> {
    let range = |Limits { min, max }| format!("{min} to {max}");
    let verify =
        |Verify {
             readback,
             tolerance,
             timeout,
             ..
         }: &Verify| format!("{readback} within {tolerance} in {}", duration(*timeout));

    let done_values = tag
        .done
        .iter()
        .flat_map(|done| &done.equals)
        .map(value)
        .collect::<Vec<_>>()
        .join(", ");
    let label = |flag: usize| {
        or_none(
            tag.display
                .bool_labels
                .as_ref()
                .map(|labels| quoted(&labels[flag])),
        )
    };

    let words = tag.invalid_words.iter().map(|word| quoted(word));
    let invalid = match &tag.invalid {
        NoValueCodes::Never if tag.invalid_words.is_empty() => "false".to_owned(),
        NoValueCodes::Never => list(words),
        NoValueCodes::TypeDefault => "true".to_owned(),
        NoValueCodes::Codes(codes) => list(codes.iter().map(f64::to_string).chain(words)),
    };

    vec![
        ("limits", or_none(tag.limits.map(range))),
        ("valid", or_none(tag.valid.map(range))),
        ("verify", or_none(tag.verify.as_ref().map(verify))),
        (
            "verify.relative",
            or_none(
                tag.verify
                    .as_ref()
                    .map(|verify| verify.relative)
                    .filter(|relative| *relative != 0.0),
            ),
        ),
        ("done", or_none(tag.done.as_ref().map(|done| &done.tag))),
        (
            "done.equals",
            or_none((!done_values.is_empty()).then_some(done_values)),
        ),
        ("action", or_none(tag.action.as_deref().map(action))),
        ("select", or_none(tag.select.map(duration))),
        (
            "record",
            tag.record.map_or_else(|| "false".to_owned(), recording),
        ),
        ("was", list(tag.was.iter().map(former_name))),
        (
            "of",
            or_none(
                tag.source
                    .register()
                    .and_then(|source| Some(source.bits?.of)),
            ),
        ),
        (
            "labels",
            list(
                tag.labels
                    .0
                    .iter()
                    .map(|(code, label)| format!("{code}={}", quoted(label))),
            ),
        ),
        ("labels.false", label(0)),
        ("labels.true", label(1)),
        ("invalid", invalid),
    ]
}

fn former_name(former: &FormerName) -> String {
    former.factor.map_or_else(
        || former.tag.to_string(),
        |factor| format!("{} x {factor}", former.tag),
    )
}

fn recording(record: Recording) -> String {
    let description = format!("each change, and every {}", duration(record.every));
    if record.deadband > 0.0 {
        format!("{description}, within {}", record.deadband)
    } else {
        description
    }
}

fn action(action: &ActionSpec) -> String {
    let ActionSpec {
        probe,
        within,
        timeout,
        parameters,
        needs_value,
        ..
    } = action;

    let within = within
        .map(|within| format!(" within {}", duration(within)))
        .unwrap_or_default();
    let probed = probe.as_ref().map_or_else(
        || "true".to_owned(),
        |probe| format!("probed by {probe}{within}"),
    );

    let timeout = timeout.map(|timeout| format!(", timeout {}", duration(timeout)));
    let parameters =
        (!parameters.is_empty()).then(|| format!(", parameters {}", quoted(&parameters.join(" "))));
    let needs_value = needs_value.then(|| ", needs a value".to_owned());

    [Some(probed), timeout, parameters, needs_value]
        .into_iter()
        .flatten()
        .collect()
}

/// Describes the parameters that raise an alarm of this kind.
pub(super) fn alarm_limit(kind: &AlarmKind) -> String {
    match kind {
        AlarmKind::Levels(levels) if kind.keyword() == "levels" => {
            let all = [
                ("lolo", levels.lolo),
                ("lo", levels.lo),
                ("hi", levels.hi),
                ("hihi", levels.hihi),
            ];
            all.iter()
                .filter_map(|(keyword, limit)| Some(format!("{keyword} {}", (*limit)?)))
                .collect::<Vec<_>>()
                .join(" ")
        }
        AlarmKind::Levels(levels) => {
            or_none(levels.lolo.or(levels.lo).or(levels.hi).or(levels.hihi))
        }
        AlarmKind::Deviation { from, limit } => {
            format!(
                "{limit} from {}",
                from.as_ref()
                    .map_or_else(|| "the setpoint".to_owned(), ToString::to_string)
            )
        }
        AlarmKind::Rate { per_s, over } => format!("{per_s} per second over {}", duration(*over)),
        AlarmKind::Equals { value } => self::value(value),
        AlarmKind::Changed => "none".to_owned(),
        AlarmKind::Discrepancy { tolerance, settle } => {
            format!("{tolerance} after {}", duration(*settle))
        }
        AlarmKind::Stale { after } => duration(*after),
        AlarmKind::Expression { source } => quoted(source),
    }
}
