//! Where a tag's value comes from, and where its setpoints go: the one part of a tag that depends on its driver.

use super::{Question, Register, RegisterSource, Topic};
use std::fmt;

/// What a driver needs to know of one tag. A checked declaration has only sources that fit their device's driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// Cells of a Modbus device.
    Register(RegisterSource),
    /// Lines of text. Boxed, as most tags of a large site are registers, which take a tenth of the room.
    Question(Box<Question>),
    /// Messages of an MQTT broker.
    Topic(Box<Topic>),
    /// What a class in Python has under the tag's name.
    Method {
        /// Whether the class pushes its values instead of being asked.
        is_pushed: bool,
    },
}

impl Source {
    /// Its registers, if it has any.
    #[must_use]
    pub const fn register(&self) -> Option<&RegisterSource> {
        if let Self::Register(register) = self { Some(register) } else { None }
    }

    /// Its lines, if it has any.
    #[must_use]
    pub fn question(&self) -> Option<&Question> {
        if let Self::Question(question) = self { Some(question) } else { None }
    }

    /// Its topics, if it has any.
    #[must_use]
    pub fn topic(&self) -> Option<&Topic> {
        if let Self::Topic(topic) = self { Some(topic) } else { None }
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

impl From<Question> for Source {
    fn from(question: Question) -> Self {
        Self::Question(Box::new(question))
    }
}

impl From<Topic> for Source {
    fn from(topic: Topic) -> Self {
        Self::Topic(Box::new(topic))
    }
}

impl fmt::Display for Source {
    /// What a person would look for in the manual: `holding:12.3`, `MEAS:VOLT?`, `weather/state`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Register(register) => register.fmt(f),
            Self::Question(question) => f.write_str(question.ask.as_deref().or(question.write.as_deref()).unwrap_or_default()),
            Self::Method { is_pushed } => f.write_str(if *is_pushed { "pushed" } else { "method" }),
            Self::Topic(topic) => f.write_str(topic.topic.as_deref().or(topic.publish.as_deref()).unwrap_or_default()),
        }
    }
}
