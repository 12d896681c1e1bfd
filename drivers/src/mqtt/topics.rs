//! Who listens to which topic, and the news that messages make until the bus takes them. Pure.

use super::value::{Message, quoted};
use crate::driver::{DriverError, News, Reading};
use labkeeper_model::site::{DeviceSpec, TagSpec};
use labkeeper_model::{BadReason, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// News that may wait while a command does, beyond one for each listener: a second of 50,000 values, and 3 MB. Then only the latest stay.
const BACKLOG_MAX: usize = 50_000;

enum Listener {
    Tag {
        device: usize,
        tag: usize,
        spec: Box<TagSpec>,
        /// Whether a value goes stale by itself. Only then may a message leave it out: else a sensor that is gone would stay good.
        ages: bool,
        has_had_value: bool,
    },
    Presence {
        device: usize,
        online: String,
    },
}

/// The topics of one connection.
pub(super) struct Topics {
    listeners: BTreeMap<String, Vec<Listener>>,
    listeners_count: usize,
    news: Vec<News>,
}

impl Topics {
    /// Those of these devices' values, replies and presence.
    pub(super) fn new(devices: &[DeviceSpec]) -> Self {
        let mut listeners: BTreeMap<String, Vec<Listener>> = BTreeMap::new();
        for (device, of) in devices.iter().enumerate() {
            if let Some(online) = &of.mqtt.online {
                listeners.entry(online.topic.clone()).or_default().push(Listener::Presence { device, online: online.is.clone() });
            }
            for (tag, spec) in of.tags.values().enumerate() {
                let Some(source) = spec.source.topic() else { continue };
                if let Some(topic) = &source.topic {
                    let (spec, ages) = (Box::new(spec.clone()), of.max_age.is_some());
                    listeners.entry(topic.clone()).or_default().push(Listener::Tag { device, tag, spec, ages, has_had_value: false });
                }
                if let Some(reply) = &source.reply {
                    listeners.entry(reply.topic.clone()).or_default();
                }
            }
        }
        Self { listeners_count: listeners.values().map(Vec::len).sum(), listeners, news: vec![] }
    }

    /// What is to be subscribed to.
    pub(super) fn all(&self) -> Vec<String> {
        self.listeners.keys().cloned().collect()
    }

    /// A message has come.
    pub(super) fn hear(&mut self, message: &Message<'_>, now: Timestamp) {
        let listeners = self.listeners.get_mut(message.topic).into_iter().flatten();
        self.news.extend(listeners.filter_map(|listener| listener.hear(message, now)));
        if self.news.len() > self.listeners_count + BACKLOG_MAX {
            self.keep_latest();
        }
    }

    /// None will come on that topic.
    pub(super) fn refuse(&mut self, topic: &str, why: &str) {
        self.news.extend(self.listeners.get(topic).into_iter().flatten().map(|listener| match *listener {
            Listener::Tag { device, tag, .. } => News::Reading { device, tag, reading: Reading::Bad(BadReason::Configuration, why.into()) },
            Listener::Presence { device, .. } => News::Gone { device, error: DriverError::permanent(why) },
        }));
    }

    /// The news in their order, if there are any.
    pub(super) fn take(&mut self) -> Option<Vec<News>> {
        Some(std::mem::take(&mut self.news)).filter(|news| !news.is_empty())
    }

    fn keep_latest(&mut self) {
        let (mut read, mut gone, mut back) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        self.news.reverse();
        self.news.retain(|news| match *news {
            News::Reading { device, tag, .. } => read.insert((device, tag)),
            News::Gone { device, .. } => gone.insert(device),
            News::Back { device } => back.insert(device),
        });
        self.news.reverse();
    }
}

impl Listener {
    fn hear(&mut self, message: &Message<'_>, now: Timestamp) -> Option<News> {
        match self {
            Self::Presence { device, online } if message.text() == online => Some(News::Back { device: *device }),
            Self::Presence { device, online } => {
                let why = format!("{} says {}, not '{online}'; look at the device and its network", message.topic, quoted(message.text()));
                Some(News::Gone { device: *device, error: DriverError::unreachable(why) })
            }
            Self::Tag { device, tag, spec, ages, has_had_value } => {
                let source = spec.source.topic()?;
                if *ages && *has_had_value && source.json.as_ref().is_some_and(|pointer| message.lacks(pointer)) {
                    return None;
                }
                let reading = message.reading(spec, source, now);
                *has_had_value |= !matches!(reading, Reading::Bad(..));
                Some(News::Reading { device: *device, tag: *tag, reading })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::Topic;
    use labkeeper_model::{Name, Value};
    use std::time::Duration;

    fn heard(max_age: Option<Duration>, payloads: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<Option<Value>> {
        let source = Topic { topic: Some("t".into()), json: Some("/0".into()), ..Topic::default() }.into();
        let tags = [(Name::new("a").unwrap(), TagSpec { source, ..TagSpec::default() })].into();
        let mut topics = Topics::new(&[DeviceSpec { max_age, tags, ..DeviceSpec::default() }]);
        payloads.into_iter().for_each(|payload| topics.hear(&Message::new("t", payload.as_ref(), false), Timestamp(0)));
        let value = |news| if let News::Reading { reading: Reading::Value(value), .. } = news { Some(value) } else { None };
        topics.take().unwrap().into_iter().map(value).collect()
    }

    #[test]
    fn a_message_may_leave_out_only_what_goes_stale_by_itself() {
        assert_eq!(heard(Some(Duration::from_secs(1)), ["[]", "[7]", "[]"]), [None, Some(Value::U64(7))]);
        assert_eq!(heard(None, ["[7]", "[]"]), [Some(Value::U64(7)), None]);
    }

    #[test]
    fn of_a_flood_that_nobody_takes_the_latest_stays() {
        let last = BACKLOG_MAX as u64 + 1;
        assert!(heard(None, (0..=last).map(|n| format!("[{n}]"))) == [Some(Value::U64(last))]);
    }
}
