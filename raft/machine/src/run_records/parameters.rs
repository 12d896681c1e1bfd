//! The parameters of a run, and their checks. A program's parameters are its writable tags, so they
//! have the same types and limits.

use crate::Machine;
use crate::reply::Rejection;
use crate::text::{self, VALUE_LEN_MAX, check_len};
use labkeeper_model::site::{DeviceSpec, TagSpec};
use labkeeper_model::{ErrorCode, Message, Name, TagPath, Value, msg};
use std::collections::BTreeMap;

/// Maximum number of parameters of a run. A form with more fields would be unusable.
const PARAMETERS_MAX: usize = 200;
/// Maximum size of a run's parameters. It fits that many numbers, or a dozen texts of the maximum
/// length.
const PARAMETERS_BYTES_MAX: usize = 16 << 10;
/// The memory that a parameter takes in addition to its texts.
const PARAMETER_OVERHEAD_BYTES: usize = 50;
/// Maximum length of a parameter's name or unit. It equals the maximum length of a tag's name.
const NAME_LEN_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq)]
pub struct Parameter {
    pub value: Value,
    pub unit: String,
}

/// Parameters by name.
pub type Parameters = BTreeMap<String, Parameter>;

pub(super) fn bytes(parameters: &Parameters) -> usize {
    let text_len = |value: &Value| {
        if let Value::Text(text) = value {
            text.len()
        } else {
            0
        }
    };
    parameters
        .iter()
        .map(|(name, parameter)| {
            PARAMETER_OVERHEAD_BYTES
                + name.len()
                + parameter.unit.len()
                + text_len(&parameter.value)
        })
        .sum()
}

/// Checks that the parameters can be stored.
pub(super) fn check(parameters: &Parameters) -> Result<(), Rejection> {
    if parameters.len() > PARAMETERS_MAX || bytes(parameters) > PARAMETERS_BYTES_MAX {
        return Err(Rejection::new(
            ErrorCode::TooLarge,
            msg!(
                too_many_parameters,
                PARAMETERS_MAX,
                PARAMETERS_BYTES_MAX >> 10
            ),
        ));
    }

    for (name, parameter) in parameters {
        check_len("a parameter's name", name, NAME_LEN_MAX)?;
        check_len("a parameter's unit", &parameter.unit, NAME_LEN_MAX)?;
        match &parameter.value {
            Value::Text(value) => check_len("the value", value, VALUE_LEN_MAX)?,
            Value::F64(value) if !value.is_finite() => {
                return Err(Rejection::new(
                    ErrorCode::NotFinite,
                    msg!(parameter_not_finite, name),
                ));
            }
            _ => {}
        }
    }

    Ok(())
}

/// Describes parameters for the audit log.
pub(super) fn describe(parameters: &Parameters) -> String {
    let describe_one = |(name, parameter): (&String, &Parameter)| {
        format!(
            "{name} = {}",
            text::with_unit(&text::value(&parameter.value), &parameter.unit)
        )
    };
    parameters
        .iter()
        .map(describe_one)
        .collect::<Vec<String>>()
        .join(", ")
}

impl Machine {
    /// Returns the tags of a program that are its parameters.
    pub fn parameter_tags(device: &DeviceSpec) -> impl Iterator<Item = (&Name, &TagSpec)> {
        let is_control_tag = |name: &Name| matches!(name.as_str(), "running" | "progress");
        device.tags.iter().filter(move |(name, tag)| {
            tag.access.is_writable() && tag.action.is_none() && !is_control_tag(name)
        })
    }

    /// Checks each parameter like a write of its tag. Returns the parameters with the types and
    /// units of their tags.
    pub(super) fn admit_parameters(
        &self,
        program: &Name,
        given: &Parameters,
        actor: &str,
    ) -> Result<Parameters, Rejection> {
        let device = self.program_spec(program)?;

        let mut admitted = Parameters::new();
        for (name, parameter) in given {
            let Some((tag, spec)) =
                Self::parameter_tags(device).find(|(tag, _)| tag.as_str() == name)
            else {
                let known = Message::join(
                    Self::parameter_tags(device).map(|(tag, _)| tag.as_str().into()),
                    ", ",
                );
                let known = if known.as_stored().is_empty() {
                    msg!(no_parameters)
                } else {
                    known
                };
                return Err(Rejection::new(
                    ErrorCode::UnknownTag,
                    msg!(unknown_parameter, program, text::quoted(name), known),
                ));
            };

            let path = TagPath::new(&device.segment, program, tag);
            let value = self
                .admit_write((&path, spec), &parameter.value, actor)
                .map_err(|(code, text)| Rejection::new(code, text))?;
            if spec.select.is_some() && !spec.is_safe(&value) {
                return Err(Rejection::new(
                    ErrorCode::SelectionNeeded,
                    msg!(parameter_needs_selection, path),
                ));
            }

            admitted.insert(
                name.clone(),
                Parameter {
                    value,
                    unit: spec.unit.clone(),
                },
            );
        }

        check(&admitted)?;
        Ok(admitted)
    }
}
