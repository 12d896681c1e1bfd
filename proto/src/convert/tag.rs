//! Converts the configuration of one tag. An unspecified enum gets the same default as in a site
//! file.

use super::site::{millis, name_opt, text_or_empty};
use super::{ConvertError, driver, name, unknown_number, value_opt};
use crate::{map_enum, v1};
use labkeeper_model::TagPath;
use labkeeper_model::site::{
    Access, ActionParameter, ActionSpec, AlarmSpec, ArraySpec, Done, ElementType, FormerName,
    Labels, Limits, NoValueCodes, ParameterType, RangeBound, Recording, SafeRamp, TagDisplay,
    TagSpec, Takeover, Verify, WordOrder,
};
use std::time::Duration;

impl From<&TagSpec> for v1::Tag {
    fn from(tag: &TagSpec) -> Self {
        let TagSpec {
            description,
            source,
            value_type,
            access,
            unit,
            scale,
            offset,
            deadband,
            limits,
            verify,
            position,
            stop,
            done,
            takeover,
            safe,
            dangerous,
            setpoint_alarm,
            measure_needs_operate,
            alarms,
            action,
            select,
            two_person,
            ramp_per_s,
            safe_ramp,
            ramp_interval,
            record,
            was,
            poll,
            on_request,
            max_age,
            array,
            labels,
            display,
            valid,
            invalid,
            invalid_words,
            over_range,
            under_range,
            is_duration,
        } = tag;

        Self {
            description: description.clone(),
            r#type: value_type.to_string(),
            access: v1::Access::from(*access).into(),
            unit: unit.clone(),
            scale: *scale,
            offset: *offset,
            deadband: *deadband,
            limits: limits.map(Into::into),
            verify: verify.as_ref().map(Into::into),
            position: text_or_empty(position.as_ref()),
            stop: text_or_empty(stop.as_ref()),
            done: done.as_ref().map(|Done { tag, equals }| v1::TagDone {
                tag: tag.to_string(),
                equals: equals.iter().map(Into::into).collect(),
            }),
            takeover: v1::Takeover::from(*takeover).into(),
            safe: safe.as_ref().map(Into::into),
            dangerous: *dangerous,
            // The field is negated, so that a message without it has the default.
            no_setpoint_alarm: !setpoint_alarm,
            measure_needs_operate: *measure_needs_operate,
            two_person: *two_person,
            alarms: alarms.iter().map(Into::into).collect(),
            action: action.as_deref().map(
                |ActionSpec {
                     probe,
                     within,
                     timeout,
                     parameters,
                     needs_value,
                     safe,
                     signature: _,
                     help,
                 }| v1::Action {
                    probe: text_or_empty(probe.as_ref()),
                    within_ms: within.map(millis),
                    timeout_ms: timeout.map(millis),
                    parameters: parameters.clone(),
                    needs_value: *needs_value,
                    safe: *safe,
                    help: help.clone(),
                },
            ),
            select_ms: select.map(millis),
            ramp_per_s: *ramp_per_s,
            safe_ramp_per_s: safe_ramp.and_then(SafeRamp::rate_per_s),
            safe_immediate: *safe_ramp == Some(SafeRamp::Immediate),
            ramp_interval_ms: ramp_interval.map(millis),
            record: recording_to_wire(*record),
            was: was
                .iter()
                .map(|FormerName { tag, factor }| v1::FormerName {
                    tag: tag.to_string(),
                    factor: *factor,
                })
                .collect(),
            poll_ms: poll.map(millis),
            on_request: *on_request,
            is_duration: *is_duration,
            // `v1::Action` implements `Eq` and `Hash`, so it cannot hold the numbers of a signature.
            signature: action
                .iter()
                .flat_map(|action| &action.signature)
                .map(Into::into)
                .collect(),
            max_age_ms: max_age.map(millis),
            array: array.as_ref().map(array_to_wire),
            labels: labels.0.clone(),
            display: (**display != TagDisplay::default()).then(|| (&**display).into()),
            valid: valid.map(Into::into),
            over_range: over_range.as_deref().map(bound_to_wire),
            under_range: under_range.as_deref().map(bound_to_wire),
            invalid: invalid_to_wire(invalid, invalid_words),
            ..driver::source_to_wire(source)
        }
    }
}

impl TryFrom<v1::Tag> for TagSpec {
    type Error = ConvertError;
    fn try_from(tag: v1::Tag) -> Result<Self, ConvertError> {
        let source = driver::source(&tag)?;
        let value_type = driver::value_type("type", &tag.r#type)?;
        let alarms = tag.alarms.into_iter().enumerate();

        Ok(Self {
            description: tag.description,
            source,
            value_type,
            access: v1::Access::try_from(tag.access)
                .map_err(|_| unknown_number("access", tag.access))?
                .into(),
            unit: tag.unit,
            scale: tag.scale,
            offset: tag.offset,
            deadband: tag.deadband,
            limits: tag.limits.map(Into::into),
            verify: tag
                .verify
                .map(|v| Verify::try_from(v).map_err(|e| e.within("verify")))
                .transpose()?,
            position: name_opt("position", &tag.position)?,
            stop: name_opt("stop", &tag.stop)?,
            done: tag
                .done
                .map(done_from_wire)
                .transpose()
                .map_err(|e| e.within("done"))?,
            takeover: v1::Takeover::try_from(tag.takeover)
                .map_err(|_| unknown_number("takeover", tag.takeover))?
                .into(),
            safe: value_opt(tag.safe).map_err(|e| e.within("safe"))?,
            dangerous: tag.dangerous,
            setpoint_alarm: !tag.no_setpoint_alarm,
            measure_needs_operate: tag.measure_needs_operate,
            two_person: tag.two_person,
            alarms: alarms
                .map(|(i, a)| AlarmSpec::try_from(a).map_err(|e| e.within(&format!("alarms.{i}"))))
                .collect::<Result<_, _>>()?,
            action: tag
                .action
                .map(|action| {
                    Ok::<_, ConvertError>(Box::new(ActionSpec {
                        probe: name_opt("action.probe", &action.probe)?,
                        within: action.within_ms.map(Duration::from_millis),
                        timeout: action.timeout_ms.map(Duration::from_millis),
                        parameters: action.parameters,
                        needs_value: action.needs_value,
                        safe: action.safe,
                        signature: tag
                            .signature
                            .into_iter()
                            .map(ActionParameter::try_from)
                            .collect::<Result<_, _>>()
                            .map_err(|e| e.within("signature"))?,
                        help: action.help,
                    }))
                })
                .transpose()?,
            select: tag.select_ms.map(Duration::from_millis),
            ramp_per_s: tag.ramp_per_s,
            safe_ramp: match tag.safe_ramp_per_s {
                Some(rate) => Some(SafeRamp::PerSecond(rate)),
                None => tag.safe_immediate.then_some(SafeRamp::Immediate),
            },
            ramp_interval: tag.ramp_interval_ms.map(Duration::from_millis),
            record: tag
                .record
                .map_or_else(|| Some(Recording::default()), recording),
            was: tag
                .was
                .into_iter()
                .map(former_name)
                .collect::<Result<_, _>>()?,
            poll: tag.poll_ms.map(Duration::from_millis),
            on_request: tag.on_request,
            is_duration: tag.is_duration,
            max_age: tag.max_age_ms.map(Duration::from_millis),
            array: tag.array.as_ref().map(array_from_wire).transpose()?,
            labels: Labels(tag.labels),
            display: tag.display.map(TagDisplay::from).unwrap_or_default().into(),
            valid: tag.valid.map(Into::into),
            over_range: tag.over_range.map(bound_from_wire).map(Box::new),
            under_range: tag.under_range.map(bound_from_wire).map(Box::new),
            invalid: tag
                .invalid
                .as_ref()
                .map_or(NoValueCodes::Never, codes_from_wire),
            invalid_words: tag.invalid.map(|invalid| invalid.words).unwrap_or_default(),
        })
    }
}

impl From<&TagDisplay> for v1::TagDisplay {
    fn from(display: &TagDisplay) -> Self {
        let TagDisplay {
            title,
            digits,
            decimals,
            min,
            max,
            log,
            bool_labels,
        } = display.clone();

        let [false_label, true_label] = bool_labels.unwrap_or_default();
        Self {
            title,
            digits,
            decimals,
            min,
            max,
            log,
            false_label,
            true_label,
        }
    }
}

impl From<v1::TagDisplay> for TagDisplay {
    fn from(wire: v1::TagDisplay) -> Self {
        let v1::TagDisplay {
            title,
            digits,
            decimals,
            min,
            max,
            log,
            false_label,
            true_label,
        } = wire;

        let bool_labels = Some([false_label, true_label])
            .filter(|labels| labels.iter().any(|label| !label.is_empty()));

        Self {
            title,
            digits,
            decimals,
            min,
            max,
            log,
            bool_labels,
        }
    }
}

/// Omits the default, so that the bytes are the same whether or not the writing version supports
/// history.
fn recording_to_wire(record: Option<Recording>) -> Option<v1::Recording> {
    match record {
        None => Some(v1::Recording {
            off: true,
            ..Default::default()
        }),
        Some(record) if record == Recording::default() => None,
        Some(Recording { every, deadband }) => Some(v1::Recording {
            off: false,
            every_ms: millis(every),
            deadband,
        }),
    }
}

fn recording(wire: v1::Recording) -> Option<Recording> {
    (!wire.off).then(|| Recording {
        every: Duration::from_millis(wire.every_ms),
        deadband: wire.deadband,
    })
}

fn array_to_wire(array: &ArraySpec) -> v1::ArrayOptions {
    let ArraySpec { element, x, block } = array;
    v1::ArrayOptions {
        element: element
            .map(ElementType::as_str)
            .unwrap_or_default()
            .to_owned(),
        x: text_or_empty(x.as_ref()),
        block: block
            .map_or(v1::WordOrder::Unspecified, v1::WordOrder::from)
            .into(),
    }
}

fn array_from_wire(wire: &v1::ArrayOptions) -> Result<ArraySpec, ConvertError> {
    let element = ElementType::parse(&wire.element);
    if element.is_none() && !wire.element.is_empty() {
        return Err(ConvertError::new(
            "array.element",
            format!("{:?} is not an element type", wire.element),
        ));
    }

    let block = v1::WordOrder::try_from(wire.block)
        .map_err(|_| unknown_number("array.block", wire.block))?;

    Ok(ArraySpec {
        element,
        x: name_opt("array.x", &wire.x)?,
        block: (block != v1::WordOrder::Unspecified).then(|| block.into()),
    })
}

fn former_name(wire: v1::FormerName) -> Result<FormerName, ConvertError> {
    let tag = TagPath::parse(&wire.tag)
        .map_err(|reason| ConvertError::new("was", format!("{:?}: {reason}", wire.tag)))?;
    Ok(FormerName {
        tag,
        factor: wire.factor,
    })
}

map_enum! {
    impl Access => v1::Access {
        Read => Read,
        ReadWrite => ReadWrite,
        Write => Write,
    }
    Unspecified => Access::default()
}

map_enum! {
    impl WordOrder => v1::WordOrder {
        Big => Big,
        Little => Little,
    }
    Unspecified => WordOrder::default()
}

map_enum! {
    impl Takeover => v1::Takeover {
        Adopt => Adopt,
        Reassert => Reassert,
        Safe => Safe,
        Hold => Hold,
    }
    Unspecified => Takeover::default()
}

impl From<Limits> for v1::Limits {
    fn from(limits: Limits) -> Self {
        Self {
            min: limits.min,
            max: limits.max,
        }
    }
}

impl From<v1::Limits> for Limits {
    fn from(limits: v1::Limits) -> Self {
        Self {
            min: limits.min,
            max: limits.max,
        }
    }
}

impl From<&ActionParameter> for v1::ActionParameter {
    fn from(parameter: &ActionParameter) -> Self {
        Self {
            name: parameter.name.clone(),
            r#type: parameter.kind.as_str().to_owned(),
            unit: parameter.unit.clone(),
            default_value: parameter.default.as_ref().map(Into::into),
            optional: parameter.optional,
            choices: parameter.choices.iter().map(Into::into).collect(),
            description: parameter.description.clone(),
        }
    }
}

impl TryFrom<v1::ActionParameter> for ActionParameter {
    type Error = ConvertError;

    fn try_from(wire: v1::ActionParameter) -> Result<Self, ConvertError> {
        let choices = wire.choices.into_iter().map(TryInto::try_into);
        Ok(Self {
            name: wire.name,
            // Every type can be entered as JSON, including one of a later version.
            kind: ParameterType::from_keyword(&wire.r#type).unwrap_or_default(),
            unit: wire.unit,
            default: value_opt(wire.default_value)?,
            optional: wire.optional,
            choices: choices.collect::<Result<_, _>>()?,
            description: wire.description,
        })
    }
}

fn done_from_wire(done: v1::TagDone) -> Result<Done, ConvertError> {
    Ok(Done {
        tag: name("tag", &done.tag)?,
        equals: done
            .equals
            .into_iter()
            .map(TryInto::try_into)
            .collect::<Result<_, _>>()?,
    })
}

impl From<&Verify> for v1::Verify {
    fn from(verify: &Verify) -> Self {
        let Verify {
            readback,
            tolerance,
            relative,
            timeout,
        } = verify;
        Self {
            readback: readback.to_string(),
            tolerance: *tolerance,
            relative: *relative,
            timeout_ms: millis(*timeout),
        }
    }
}

impl TryFrom<v1::Verify> for Verify {
    type Error = ConvertError;
    fn try_from(verify: v1::Verify) -> Result<Self, ConvertError> {
        let readback = name("readback", &verify.readback)?;
        Ok(Self {
            readback,
            tolerance: verify.tolerance,
            relative: verify.relative,
            timeout: Duration::from_millis(verify.timeout_ms),
        })
    }
}

fn invalid_to_wire(invalid: &NoValueCodes, words: &[String]) -> Option<v1::InvalidCodes> {
    let codes = match invalid {
        NoValueCodes::Never if words.is_empty() => return None,
        NoValueCodes::Never | NoValueCodes::TypeDefault => vec![],
        NoValueCodes::Codes(codes) => codes.clone(),
    };

    Some(v1::InvalidCodes {
        codes,
        words: words.to_vec(),
    })
}

fn codes_from_wire(invalid: &v1::InvalidCodes) -> NoValueCodes {
    if !invalid.codes.is_empty() {
        NoValueCodes::Codes(invalid.codes.clone())
    } else if invalid.words.is_empty() {
        NoValueCodes::TypeDefault
    } else {
        NoValueCodes::Never
    }
}

fn bound_to_wire(bound: &RangeBound) -> v1::RangeBound {
    v1::RangeBound {
        codes: bound.codes.clone(),
        words: bound.words.clone(),
        status: bound.status.clone(),
        value: bound.value,
    }
}

fn bound_from_wire(bound: v1::RangeBound) -> RangeBound {
    RangeBound {
        codes: bound.codes,
        words: bound.words,
        status: bound.status,
        value: bound.value,
    }
}
