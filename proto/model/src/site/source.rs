//! A tag's source: where its readings come from and where its setpoints go. It is the only
//! driver-specific part of a tag.

use super::keys::kinds::*;
use super::{
    DriverKind, LineSource, MqttSource, Register, RegisterSource, TagSpec, VariableSource, line,
    modbus, mqtt, variable,
};
use std::fmt;

/// The driver-specific configuration of one tag. In a validated configuration, each source matches
/// its device's driver.
#[derive(Clone, Debug, PartialEq)]
pub enum Source {
    /// Registers or coils of a Modbus device.
    Register(RegisterSource),
    /// Commands of a line-based protocol. Boxed because most tags of a large site are registers,
    /// which need a tenth of the memory.
    Line(Box<LineSource>),
    /// MQTT topics.
    Mqtt(Box<MqttSource>),
    /// A variable of an EPICS, OPC UA or SECoP server.
    Variable(Box<VariableSource>),
    /// The member of a Python driver class that has the tag's name.
    Method {
        /// Whether the class pushes values instead of being polled.
        is_pushed: bool,
    },
    /// The expression of a computed tag, which `labkeeper-expression` parses.
    Expression(String),
}

impl Source {
    pub const fn register(&self) -> Option<&RegisterSource> {
        if let Self::Register(register) = self {
            Some(register)
        } else {
            None
        }
    }

    pub fn line(&self) -> Option<&LineSource> {
        if let Self::Line(line) = self {
            Some(line)
        } else {
            None
        }
    }

    pub fn mqtt(&self) -> Option<&MqttSource> {
        if let Self::Mqtt(topic) = self {
            Some(topic)
        } else {
            None
        }
    }

    pub fn variable(&self) -> Option<&VariableSource> {
        if let Self::Variable(variable) = self {
            Some(variable)
        } else {
            None
        }
    }

    const fn is_pushed(&self) -> Option<bool> {
        if let Self::Method { is_pushed } = self {
            Some(*is_pushed)
        } else {
            None
        }
    }

    /// Returns the expression, if the tag is computed.
    pub fn expression(&self) -> Option<&str> {
        if let Self::Expression(text) = self {
            Some(text)
        } else {
            None
        }
    }
}

impl From<Register> for Source {
    fn from(first: Register) -> Self {
        Self::Register(RegisterSource::at(first))
    }
}

impl From<RegisterSource> for Source {
    fn from(register: RegisterSource) -> Self {
        Self::Register(register)
    }
}

impl From<LineSource> for Source {
    fn from(line: LineSource) -> Self {
        Self::Line(Box::new(line))
    }
}

impl From<MqttSource> for Source {
    fn from(topic: MqttSource) -> Self {
        Self::Mqtt(Box::new(topic))
    }
}

impl From<VariableSource> for Source {
    fn from(variable: VariableSource) -> Self {
        Self::Variable(Box::new(variable))
    }
}

impl fmt::Display for Source {
    /// Formats the source as the device's manual names it: `holding:12.3`, `MEAS:VOLT?`,
    /// `weather/state`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Register(register) => register.fmt(f),
            Self::Line(line) => f.write_str(
                line.ask
                    .as_deref()
                    .or(line.write.as_deref())
                    .unwrap_or_default(),
            ),
            Self::Variable(variable) => f.write_str(variable.name()),
            Self::Expression(text) => f.write_str(text),
            Self::Method { is_pushed } => f.write_str(if *is_pushed { "pushed" } else { "method" }),
            Self::Mqtt(topic) => f.write_str(
                topic
                    .topic
                    .as_deref()
                    .or(topic.publish.as_deref())
                    .unwrap_or_default(),
            ),
        }
    }
}

keys! {
    pub(super) SOURCE: Source = TagSpec::default().source;
    ".." => self: source(&modbus::MODBUS_TAG, Source::register).drivers(DriverKind::is_modbus),
    ".." => self: source(&line::LINE_TAG, Source::line).drivers(DriverKind::is_line),
    ".." => self: source(&mqtt::MQTT_TAG, Source::mqtt).drivers(|driver| driver == DriverKind::Mqtt),
    ".." => self: source(&variable::VARIABLE_TAG, Source::variable).drivers(DriverKind::has_variables),
    ".." => self: group(&PYTHON_TAG).map(|source: &Source| source.is_pushed(), |is_pushed| Some(Source::Method { is_pushed }))
        .drivers(|driver| driver == DriverKind::Python),
    /// The [expression](expressions.md). Its result is converted to the tag's `unit`.
    "expr" => self: text().map(|source: &Source| source.expression().map(str::to_owned), |text| Some(Source::Expression(text)))
        .required("\"cryo/chiller-1/flow * 2\"").drivers(|driver| driver == DriverKind::Computed),
}

keys! {
    PYTHON_TAG: bool = false;
    /// The driver pushes the values, and the tag is not polled.
    "pushed" => self: flag().python("bool"),
}

/// The keys of one variant of [`Source`].
fn source<V: Clone + Into<Source>>(
    section: &'static Section<V>,
    variant: fn(&Source) -> Option<&V>,
) -> Kind<Source> {
    group(section).map(
        move |source| variant(source).cloned(),
        |keys| Some(keys.into()),
    )
}
