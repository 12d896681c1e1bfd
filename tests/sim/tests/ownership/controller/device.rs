//! A supply whose stored target can differ from its real output.

use labkeeper_model::{BadReason, Quality, Sample, Timestamp, Value};
use labkeeper_ownership::arrival::Motion;
use labkeeper_ownership::job::Event;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    Ignores,
    Refuses,
    Unreadable,
    LosesResponses,
    /// It stores a target without moving, which only its own statement shows.
    Jams,
}

impl Fault {
    pub(super) const ALL: [Self; 5] = [
        Self::Ignores,
        Self::Refuses,
        Self::Unreadable,
        Self::LosesResponses,
        Self::Jams,
    ];
}

#[derive(Debug, Default)]
pub(super) struct Device {
    pub(super) target: f64,
    pub(super) output: f64,
    pub(super) fault: Option<Fault>,
}

impl Device {
    pub(super) fn set(&mut self, value: f64) {
        self.target = value;
        self.output = value;
    }

    pub(super) fn write(&mut self, value: f64, time: Timestamp) -> Event {
        match self.fault {
            Some(Fault::Refuses) => return Event::Faulted("refused".into()),
            Some(Fault::Ignores) => {}
            Some(Fault::Jams) => self.target = value,
            _ => self.set(value),
        }

        match self.fault {
            Some(Fault::LosesResponses) => Event::MayHaveReached("timeout".into()),
            _ => Event::Written(time),
        }
    }

    pub(super) fn read(&self, time: Timestamp) -> Sample {
        if self.fault == Some(Fault::Unreadable) {
            return Sample {
                time,
                value: None,
                quality: Quality::Bad(BadReason::NoValue),
            };
        }
        good(self.target, time)
    }

    pub(super) fn motion(&self) -> Motion {
        if self.output == self.target {
            Motion::AtRest
        } else {
            Motion::Short("it has not moved".into())
        }
    }
}

pub(super) fn good(value: f64, time: Timestamp) -> Sample {
    Sample {
        time,
        value: Some(Value::F64(value)),
        quality: Quality::Good,
    }
}
