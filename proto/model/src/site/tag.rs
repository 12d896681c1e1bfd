//! The configuration of a tag: one readable or writable quantity of a device.

use super::keys::kinds::*;
use super::signature::{ACTION_PARAMETER, ActionParameter};
use super::{
    AlarmSpec, ArraySpec, Done, Labels, NoValueCodes, RangeBound, Register, SafeRamp, Source,
    Sparse, TagDisplay, ValueType, alarm, array, check, codes, display, motion, ramp, range_bound,
    source,
};
use crate::{Name, TagPath, Value};
use std::time::Duration;

/// Whether a tag is read, written or both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    #[default]
    Read,
    ReadWrite,
    /// Write-only. The tag is never polled, so its value is never known.
    Write,
}

impl Access {
    /// All variants with their keywords in a site file.
    pub const KEYWORDS: &[(Self, &str)] = &[
        (Self::Read, "r"),
        (Self::ReadWrite, "rw"),
        (Self::Write, "w"),
    ];

    /// Returns whether the tag is polled.
    pub const fn is_readable(self) -> bool {
        matches!(self, Self::Read | Self::ReadWrite)
    }

    /// Returns whether the tag accepts setpoints.
    pub const fn is_writable(self) -> bool {
        matches!(self, Self::Write | Self::ReadWrite)
    }
}

keys! {
    /// An inclusive range of setpoints or readings, in the tag's unit.
    #[derive(Clone, Copy, Debug, PartialEq)]
    pub struct Limits in RANGE {
        /// The lower bound.
        pub min: f64 => "min": number().required("0.0").in_tag_unit(),
        /// The upper bound.
        pub max: f64 => "max": number().required("100.0").in_tag_unit(),
    }
}

keys! {
    /// How a write is verified: `readback` must be within `tolerance` of the setpoint before
    /// `timeout` has passed.
    #[derive(Clone, Debug, PartialEq)]
    pub struct Verify in VERIFY {
        /// A readable tag of the same device that shows the effect. It can be the tag itself.
        pub readback: Name = placeholder() => "readback": name().required("\"the tag that shows the effect\""),
        /// The largest absolute difference that counts as equal, in the tag's unit.
        pub tolerance: f64 => "tolerance": number().not_negative().required("0.05").in_tag_unit(),
        /// How long to wait for the `readback` tag to match the written value. With `done`, the
        /// default is 1 h. More than 1 h needs `done`.
        pub timeout: Duration = TagSpec::VERIFY_TIMEOUT_DEFAULT
            => "timeout": duration().between(MILLISECOND, TagSpec::MOVE_TIMEOUT_MAX).always_written(),
        /// The tolerance as a fraction of the setpoint, for a tag that spans several decades. The
        /// larger of the two tolerances applies.
        pub relative: f64 => "relative": number().not_negative().omitted_if_zero()
            .suits(TagKind::NUMBERS),
    }
}

/// What a new owner does with a setpoint that was written before the takeover.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Takeover {
    /// Adopt the device's current value and write nothing.
    #[default]
    Adopt,
    /// Write the desired value again if the device differs.
    Reassert,
    /// Write the safe value.
    Safe,
    /// Write nothing until an operator confirms.
    Hold,
}

impl Takeover {
    /// All variants with their keywords in a site file.
    pub const KEYWORDS: &[(Self, &str)] = &[
        (Self::Adopt, "adopt"),
        (Self::Reassert, "reassert"),
        (Self::Safe, "safe"),
        (Self::Hold, "hold"),
    ];
}

keys! {
    /// Marks a tag as an action: a write triggers something that must not be repeated, such as a
    /// pulse or a start. An action has no desired value.
    #[derive(Clone, Debug, PartialEq)]
    pub struct ActionSpec in ACTION {
        /// Another tag of the device that counts the executions. It must be a readable, unscaled
        /// integer.
        pub probe: Option<Name> => "probe": name(),
        /// The longest time from the write until the counter changes. `site check` warns if a probe
        /// has no `within`. Default: `"10s"`
        pub within: Option<Duration> => "within": duration().at_most(check::safeguards::WITHIN_MAX),
        /// For a [Python driver](../../guides/python-actions.md) or an [OPC UA
        /// method](../behaviour/opcua.md#methods): how long the method may run. Default: the
        /// device's `timeout`
        pub timeout: Option<Duration> => "timeout": duration().between(MILLISECOND, check::safeguards::ACTION_TIMEOUT_MAX),
        /// For a Python driver: the names of the method's parameters, in order, at most 64.
        /// `driver tags` writes them.
        pub parameters: Vec<String> => "parameters": list(text()),
        /// Rejects a call without a value, which otherwise writes true or 1. An import sets it for
        /// a method or a command that has an argument. A `default` in `signature` counts as a value.
        pub needs_value: bool => "needs_value": flag(),
        /// Makes this a [safe action](tags.md#safe-actions), which a trip sends.
        pub safe: bool => "safe": flag(),
        /// For a Python driver: the [types of the parameters](tags.md#signature-of-an-action), in
        /// order. `driver tags` writes them.
        pub signature: Vec<ActionParameter> => "signature": list(table(&ACTION_PARAMETER)),
        /// The text above the action's form. `driver tags` takes it from the method's docstring.
        pub help: String => "help": text(),
    }
}

impl ActionSpec {
    /// The default for `within`. It is longer than the stroke of a typical valve, shutter or sample
    /// changer, and equal to a command's default deadline.
    pub const WITHIN_DEFAULT: Duration = Duration::from_secs(10);

    pub fn within_or_default(&self) -> Duration {
        self.within.unwrap_or(Self::WITHIN_DEFAULT)
    }
}

keys! {
    /// A previous name of a tag.
    #[derive(Clone, Debug, PartialEq)]
    pub struct FormerName in FORMER_NAME {
        /// The former name.
        pub tag: TagPath = TagPath::new(&placeholder(), &placeholder(), &placeholder()) => "tag": tag_path().required("\"cryo/old/name\""),
        /// The factor that converts the former values to the current unit.
        pub factor: Option<f64> => "factor": number(),
    }
}

keys! {
    /// Selects the readings that are recorded in a tag's history: each change, and an unchanged
    /// reading periodically.
    ///
    /// The default records every change, because even a small one may matter later. It records an
    /// unchanged reading once a minute, because a gap would be ambiguous.
    #[derive(Clone, Copy, Debug, PartialEq)]
    pub struct Recording in RECORD {
        /// The interval at which an unchanged value is recorded.
        pub every: Duration = Duration::from_secs(60)
            => "every": duration().between(check::tag::RECORD_EVERY_MIN, INTERVAL_MAX).always_written(),
        /// Only changes larger than this are recorded, in the tag's unit.
        pub deadband: f64 => "deadband": number().not_negative().always_written(),
    }
}

keys! {
    /// The configuration of one tag.
    #[derive(Clone, Debug, PartialEq)]
    pub struct TagSpec in pub TAG {
        pub source: Source = Register { table: super::Table::Input, address: 0 }.into() => "..": group(&source::SOURCE),
        /// `bool`, `i16`, `u16`, `i32`, `u32`, `i64`, `u64`, `f32`, `f64`, or `string(N)` with 1 to
        /// 250 bytes. Modbus also has `bcd16` and `bcd32`. An [array tag](tags.md#array-tags) has
        /// `array(E)`. A computed tag has `bool` or `f64`, which is its default.
        pub value_type: ValueType = ValueType::U16
            => "type": custom(Format::TagType, TagSpec::type_setting, TagSpec::set_type).required("\"f32\"")
                .when(|case| !case.has_default_type).python("str"),
        /// The polling interval of this tag. With `false`, a read-only tag is [read only on
        /// request](../../guides/arrays.md#read-a-tag-only-on-request). Not allowed for MQTT.
        /// Default: the device's `poll`
        pub poll: Option<Duration>
            => "poll": custom(Format::Poll, TagSpec::poll_setting, TagSpec::set_poll).between(POLL_MIN, INTERVAL_MAX)
                .python("str | None"),
        /// Free text.
        pub description: String => "description": text().python("str"),
        /// `r` (read), `rw` (read and write) or `w` (write only, never polled).
        pub access: Access => "access": keyword(Access::KEYWORDS).for_writing().python("str"),
        /// The engineering unit, such as `"degC"`.
        pub unit: String => "unit": text().suits(TagKind::QUANTITIES).python("str"),
        /// The factor in value = raw x scale + offset. It must not be 0. Modbus also accepts [a
        /// table](modbus.md#modbus-tags).
        pub scale: f64 = 1.0 => "scale": number().when(|case| !case.has_exponent)
            .suits(TagKind::QUANTITIES),
        /// The offset in value = raw x scale + offset.
        pub offset: f64 => "offset": number().suits(TagKind::QUANTITIES).in_tag_unit(),
        /// The smallest change that is sent to clients, in the tag's unit. It does not affect the
        /// history, interlocks, alarms or computed tags.
        pub deadband: f64 => "deadband": number().not_negative()
            .suits(TagKind::NUMBERS).in_tag_unit().python("float"),
        /// A setpoint outside this [range](tags.md#ranges) is refused, except the safe value.
        /// Default: the range of the type
        pub limits: Option<Limits> => "limits": table(&RANGE)
            .for_writing().suits(TagKind::NUMBERS).python("Range"),
        /// The [verification](tags.md#verification) of a write. Default: reads the tag itself back
        pub verify: Option<Verify> => "verify": table(&VERIFY)
            .for_writing().python("Mapping[str, Any]"),
        /// The tag of the same device that shows [where the output really
        /// is](tags.md#position-of-an-output). It can be the tag itself. Default: the readback, if
        /// `verify.timeout` is at most 10 s
        pub position: Option<Name> => "position": name()
            .for_writing().suits(TagKind::NUMBERS).python("str"),
        /// The action of the same device that [stops a move](../../concepts/commands.md#stop). It
        /// is run with true or 1, and cannot have `select` or a `timeout`.
        pub stop: Option<Name> => "stop": name().for_writing().python("str"),
        /// The tag of the same device that shows the [end of a move](tags.md#end-of-a-move).
        pub done: Option<Done> => "done": motion::done()
            .for_writing().python("str | Mapping[str, Any]"),
        /// The [policy of a new owner](../../concepts/failover.md#takeover-policies). `adopt` keeps
        /// the device's value. `reassert` writes the setpoint again if the device differs. `safe`
        /// writes the safe value. `hold` blocks writes until an operator confirms.
        pub takeover: Takeover => "takeover": keyword(Takeover::KEYWORDS)
            .for_writing().python("str"),
        /// The harmless value. Interlocks, `takeover = "safe"` and `on_lease_loss = "safe"` write
        /// it.
        pub safe: Option<Value> => "safe": value().for_writing().python("bool | int | float | str"),
        /// If true, the tag is [held after an unplanned
        /// takeover](../../concepts/fencing.md#dangerous-tags) when only the lease protects its
        /// device.
        pub dangerous: bool => "dangerous": flag().for_writing().python("bool"),
        /// If false, a [lost setpoint](../behaviour/commands.md#lost-setpoints) of this tag is
        /// shown, but raises no alarm.
        pub setpoint_alarm: bool = true => "setpoint_alarm": flag().for_writing().python("bool"),
        /// If true, [only operators can
        /// measure](../../concepts/reading.md#measurements-with-side-effects) this tag.
        pub measure_needs_operate: bool => "measure_needs_operate": flag().python("bool"),
        /// The tag's [alarms](alarms.md).
        pub alarms: Vec<AlarmSpec> => "alarms": list(table(&alarm::ALARM))
            .python("Sequence[Mapping[str, Any]]"),
        /// Makes the tag an [action](tags.md#actions).
        pub action: Option<Box<ActionSpec>> => "action": action()
            .for_writing().python("bool | Mapping[str, Any]"),
        /// Requires a [selection](../../concepts/commands.md#select-before-operate) before each
        /// command, except for the safe value. With `true`, a selection lasts 10 s. Keep it shorter
        /// than the device's own selection timeout.
        pub select: Option<Duration> => "select": select().between(MILLISECOND, check::safeguards::SELECT_MAX)
            .for_writing().python("bool | str"),
        /// Requires a [second user](../behaviour/commands.md#two-person-approval) to countersign
        /// the selection. It needs a `select` that is long enough, such as `"2m"`.
        pub two_person: bool => "two_person": flag().for_writing().python("bool"),
        /// The maximum rate at which a setpoint is [approached](../behaviour/commands.md#ramps),
        /// in units per second.
        pub ramp_per_s: Option<f64> => "ramp": number().not_negative()
            .for_writing().suits(TagKind::NUMBERS).in_tag_unit_per_second().python("float"),
        /// The [rate of every move to the safe value](tags.md#rate-of-the-safe-value), in units per
        /// second. `"immediate"` writes it in one step.
        pub safe_ramp: Option<SafeRamp> => "safe_ramp": ramp::safe_ramp()
            .for_writing().suits(TagKind::NUMBERS).in_tag_unit_per_second().python(r#"float | Literal["immediate"]"#),
        /// The interval between the [writes of a ramp](tags.md#writes-of-a-ramp). It never delays
        /// the safe value. Default: the device's `poll`, within 100 ms to 1 s
        pub ramp_interval: Option<Duration> => "ramp_interval": duration().between(ramp::STEP_INTERVAL_MIN, INTERVAL_MAX)
            .for_writing().suits(TagKind::NUMBERS).python("str"),
        // `None` disables recording.
        /// `false` records nothing. A table sets `every` and `deadband`.
        pub record: Option<Recording> = Some(Recording::default()) => "record": flag_or_table(&RECORD)
            .python("bool | str | Mapping[str, Any]"),
        /// The tag's former names, latest first. The tag's history includes the earlier samples
        /// that were recorded under those names. [Presets and
        /// screens](../behaviour/presets.md#renamed-tags) follow the rename.
        pub was: Vec<FormerName> => "was": list(former_name())
            .python("Sequence[str | Mapping[str, Any]]"),
        /// The [age](../../concepts/reading.md#detect-an-old-value) at which a value is
        /// `uncertain:stale`. Not allowed for arrays and computed tags. Default: the device's
        /// `max_age`
        pub max_age: Option<Duration> => "max_age": duration().between(POLL_MIN, check::driver::AGE_MAX)
            .suits(TagKind::SCALARS).python("str"),
        // If it is set, `value_type` is `ArraySpec::SUMMARY_TYPE`.
        pub array: Option<ArraySpec> => "..": group(&array::ARRAY).when(|case| case.type_name.starts_with("array")),
        /// [Labels](tags.md#labels) for the codes of an unscaled integer, such as
        /// `{ 0 = "off", 4 = "fault" }`.
        pub labels: Labels => "labels": codes::labels().when(|case| case.type_name != "bool")
            .suits(TagKind::CODES).python("Mapping[int, str] | Mapping[str, str]"),
        pub display: Sparse<TagDisplay> => "..": group(&display::DISPLAY),
        /// A reading outside this [range](tags.md#ranges) is `uncertain:out_of_range`. Default: all
        /// values
        pub valid: Option<Limits> => "valid": table(&RANGE).suits(TagKind::NUMBERS).python("Range"),
        /// Raw numbers or [words](instruments.md#words-in-place-of-a-value) that mean
        /// `bad:no_value`, such as `[0x7FFF]` or `["OFF"]`. `true` stands for the minimum of a
        /// signed type, the maximum of an unsigned type, or NaN.
        pub invalid: NoValueCodes = NoValueCodes::Never
            => "invalid": custom(Format::NoValueCodes, TagSpec::invalid_setting, TagSpec::set_invalid)
                .suits(TagKind::SCALARS),
        /// How the instrument reports a quantity [above its
        /// range](tags.md#over-range-and-under-range).
        pub over_range: Option<Box<RangeBound>> => "over_range": range_bound::bound()
            .suits(TagKind::NUMBERS),
        /// How the instrument reports a quantity below its range.
        pub under_range: Option<Box<RangeBound>> => "under_range": range_bound::bound()
            .suits(TagKind::NUMBERS),
        /// If true, the tag's text must be a [duration](../behaviour/runs.md#durations), such as
        /// `"1h 30min"`. Only for a Python driver.
        pub is_duration: bool => "duration": flag().drivers(|driver| driver == super::DriverKind::Python)
            .suits(&[TagKind::Text]).python("bool"),
        /// Whether the tag is never polled, and is read only when a client measures it.
        pub on_request: bool,
        /// The words that the key `invalid` lists.
        pub invalid_words: Vec<String>,
    }
}

impl TagSpec {
    fn type_setting(&self) -> Setting {
        Setting::Word(
            self.array
                .as_ref()
                .map_or_else(|| self.value_type.to_string(), ArraySpec::type_name),
        )
    }

    fn set_type(&mut self, setting: Setting) {
        let word = setting.into_string().unwrap_or_default();
        self.value_type = ValueType::parse(&word).unwrap_or(ArraySpec::SUMMARY_TYPE);
        self.array = ArraySpec::parse_type(&word);
    }

    fn poll_setting(&self) -> Setting {
        if self.on_request {
            Setting::Flag(false)
        } else {
            self.poll.map_or(Setting::Absent, Setting::Duration)
        }
    }

    fn set_poll(&mut self, setting: Setting) {
        self.poll = if let Setting::Duration(poll) = setting {
            Some(poll)
        } else {
            None
        };
        self.on_request = self.poll.is_none();
    }
}

/// `false` for `None`, `true` for the defaults, and otherwise a table.
fn flag_or_table<V: Clone + Default + PartialEq>(section: &'static Section<V>) -> Kind<Option<V>> {
    let as_flag = |value: &Option<V>| {
        value.as_ref().map_or(Some(false), |value| {
            (*value == V::default()).then_some(true)
        })
    };
    flag()
        .map(as_flag, |is_set| Some(is_set.then(V::default)))
        .or(table(section).map(Option::clone, |value| Some(Some(value))))
}

/// Boxed, because most tags of a large site are not actions (ADR 0073).
fn action() -> Kind<Option<Box<ActionSpec>>> {
    flag_or_table(&ACTION).map(
        |action: &Option<Box<ActionSpec>>| Some(action.as_deref().cloned()),
        |action| Some(action.map(Box::new)),
    )
}

fn select() -> Kind<Option<Duration>> {
    let make = |setting| match setting {
        Setting::Duration(time) => Some(Some(time)),
        flag => Some((flag == Setting::Flag(true)).then_some(TagSpec::SELECT_DEFAULT)),
    };
    kind(
        Format::Select,
        |select: &Option<Duration>| select.map_or(Setting::Flag(false), Setting::Duration),
        make,
    )
}

fn former_name() -> Kind<FormerName> {
    let only_tag = |former: &FormerName| former.factor.is_none().then(|| former.tag.clone());
    let forms = tag_path()
        .map(only_tag, |tag| Some(FormerName { tag, factor: None }))
        .or(table(&FORMER_NAME));
    forms.format(Format::FormerName(&FORMER_NAME.keys))
}
