//! Converts the site configuration: segments and devices.
//!
//! Durations are encoded as whole milliseconds, rounded up so that a short one never becomes zero.
//! Registers, types and drivers are encoded as their keywords in a site file.

use super::alarm::priority;
use super::interlock::{group_to_wire, names};
use super::{ConvertError, fencing, name, unknown_number, value_opt};
use crate::v1;
use labkeeper_model::Name;
use labkeeper_model::site::{
    Alive, AliveState, DeviceSpec, DriverKind, Heartbeat, ModbusOptions, MqttOptions, Priority,
    Requirement, SegmentSpec, ServerOptions, SinkSpec, SiteSpec, TagSpec,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// Converts a duration to milliseconds, rounding up and saturating.
pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

impl From<&SiteSpec> for v1::Site {
    fn from(site: &SiteSpec) -> Self {
        let SiteSpec {
            name,
            failback,
            timezone,
            phone_writes,
            resume_within,
            resume_unattended,
            browser_editing,
            segments,
            devices,
            groups,
            conditions,
            interlocks,
            classes,
            routes,
            mail,
            watchdog,
            sinks,
            publish,
        } = site;
        Self {
            name: name.clone(),
            failback_ms: failback_ms(*failback),
            timezone: timezone.clone(),
            phone_writes: *phone_writes,
            resume_within_ms: (*resume_within != SiteSpec::RESUME_WITHIN_DEFAULT)
                .then(|| millis(*resume_within)),
            resume_unattended: *resume_unattended,
            // The field is negated, so that a message without it has the default.
            no_browser_editing: !browser_editing,
            segments: segments
                .iter()
                .map(|(name, segment)| (name.to_string(), segment.into()))
                .collect(),
            devices: devices
                .iter()
                .map(|(name, device)| (name.to_string(), device.into()))
                .collect(),
            groups: groups
                .iter()
                .map(|(name, devices)| (name.to_string(), group_to_wire(devices)))
                .collect(),
            conditions: conditions
                .iter()
                .map(|(name, condition)| (name.to_string(), condition.into()))
                .collect(),
            interlocks: interlocks
                .iter()
                .map(|(name, interlock)| (name.to_string(), interlock.into()))
                .collect(),
            classes: classes
                .iter()
                .map(|(name, class)| (name.to_string(), class.into()))
                .collect(),
            routes: routes
                .iter()
                .map(|(name, route)| (name.to_string(), route.into()))
                .collect(),
            mail: mail.as_deref().map(Into::into),
            watchdog: watchdog.as_deref().map(Into::into),
            sinks: sinks
                .iter()
                .map(|(name, sink)| (name.to_string(), sink.into()))
                .collect(),
            publish: publish
                .iter()
                .map(|(name, publish)| (name.to_string(), publish.into()))
                .collect(),
        }
    }
}

impl TryFrom<v1::Site> for SiteSpec {
    type Error = ConvertError;
    fn try_from(site: v1::Site) -> Result<Self, ConvertError> {
        let failback = match site.failback_ms {
            // An absent field means the default, so "never" is encoded as 0.
            None => Some(Self::FAILBACK_DEFAULT),
            Some(0) => None,
            Some(ms) => Some(Duration::from_millis(ms)),
        };

        let segments = named_map("segments", site.segments)?;
        let devices = named_map("devices", site.devices)?;
        let group = |(key, group): (String, v1::Group)| {
            Ok((name("groups", &key)?, names("devices", &group.devices)?))
        };

        Ok(Self {
            name: site.name,
            failback,
            timezone: site.timezone,
            phone_writes: site.phone_writes,
            resume_within: site
                .resume_within_ms
                .map_or(Self::RESUME_WITHIN_DEFAULT, Duration::from_millis),
            resume_unattended: site.resume_unattended,
            browser_editing: !site.no_browser_editing,
            segments,
            devices,
            groups: site
                .groups
                .into_iter()
                .map(group)
                .collect::<Result<_, ConvertError>>()?,
            conditions: named_map("conditions", site.conditions)?,
            interlocks: named_map("interlocks", site.interlocks)?,
            classes: named_map("classes", site.classes)?,
            routes: named_map("routes", site.routes)?,
            mail: site
                .mail
                .map(|mail| mail.try_into().map(Box::new))
                .transpose()?,
            watchdog: site
                .watchdog
                .map(TryInto::try_into)
                .transpose()?
                .map(Box::new),
            sinks: named_map("sinks", site.sinks)?,
            publish: named_map("publish", site.publish)?,
        })
    }
}

/// Omits the default, so that the bytes are the same whether or not the writing version supports
/// failback.
fn failback_ms(failback: Option<Duration>) -> Option<u64> {
    (failback != Some(SiteSpec::FAILBACK_DEFAULT)).then(|| failback.map_or(0, millis))
}

/// Omits the default, for the same reason as `failback_ms`.
fn comm_priority(priority: Priority) -> String {
    if priority == Priority::default() {
        String::new()
    } else {
        priority.as_str().to_owned()
    }
}

/// Returns the value as text, or an empty string for `None`.
pub(super) fn text_or_empty(value: Option<&impl ToString>) -> String {
    value.map_or_else(String::new, ToString::to_string)
}

/// Parses an optional name, where an empty string means `None`.
pub(super) fn name_opt(field: &str, text: &str) -> Result<Option<Name>, ConvertError> {
    (!text.is_empty()).then(|| name(field, text)).transpose()
}

/// Converts a map that is keyed by name. An error includes the key in its field path.
pub(super) fn named_map<W, M: TryFrom<W, Error = ConvertError>>(
    field: &str,
    map: BTreeMap<String, W>,
) -> Result<BTreeMap<Name, M>, ConvertError> {
    let convert = |(key, value): (String, W)| -> Result<(Name, M), ConvertError> {
        let value = M::try_from(value).map_err(|e| e.within(&key).within(field))?;
        Ok((name(field, &key)?, value))
    };
    // Collecting fills the nodes of the tree. Inserting sorted keys one by one would leave them
    // half empty.
    map.into_iter().map(convert).collect()
}

impl From<&SinkSpec> for v1::Sink {
    fn from(sink: &SinkSpec) -> Self {
        let SinkSpec {
            postgres,
            nats,
            stream,
            subject,
            tags,
            password,
        } = sink.clone();
        Self {
            postgres,
            tags,
            nats,
            stream,
            subject,
            password_secret: text_or_empty(password.as_ref()),
        }
    }
}

impl TryFrom<v1::Sink> for SinkSpec {
    type Error = ConvertError;
    fn try_from(
        v1::Sink {
            postgres,
            tags,
            nats,
            stream,
            subject,
            password_secret,
        }: v1::Sink,
    ) -> Result<Self, ConvertError> {
        Ok(Self {
            postgres,
            nats,
            stream,
            subject,
            tags,
            password: name_opt("password_secret", &password_secret)?,
        })
    }
}

impl From<&SegmentSpec> for v1::Segment {
    fn from(segment: &SegmentSpec) -> Self {
        let SegmentSpec { description, home } = segment;
        Self {
            description: description.clone(),
            home: home.as_ref().map_or_else(String::new, ToString::to_string),
        }
    }
}

impl TryFrom<v1::Segment> for SegmentSpec {
    type Error = ConvertError;
    fn try_from(segment: v1::Segment) -> Result<Self, ConvertError> {
        let home = (!segment.home.is_empty())
            .then(|| name("home", &segment.home))
            .transpose()?;
        Ok(Self {
            description: segment.description,
            home,
        })
    }
}

impl From<&DeviceSpec> for v1::Device {
    fn from(device: &DeviceSpec) -> Self {
        let DeviceSpec {
            segment,
            description,
            driver,
            address,
            unit_id,
            poll,
            timeout,
            fencing,
            watchdog,
            on_lease_loss,
            simulate,
            tags,
            exclusive,
            setpoint_alarm,
            comm_priority,
            effect,
            max_age,
            heartbeat,
            alive,
            requirements,
            attached_to,
            modbus,
            line,
            mqtt,
            server,
            python,
            quirks,
        } = device;
        Self {
            segment: segment.to_string(),
            description: description.clone(),
            driver: driver.as_str().to_owned(),
            address: address.clone(),
            unit_id: (*unit_id).into(),
            poll_ms: millis(*poll),
            timeout_ms: millis(*timeout),
            fencing: fencing::to_wire(fencing),
            watchdog_ms: watchdog.map(millis),
            on_lease_loss: fencing::loss_to_wire(*on_lease_loss).into(),
            simulate: simulate.clone().unwrap_or_default(),
            tags: tags
                .iter()
                .map(|(name, tag)| (name.to_string(), tag.into()))
                .collect(),
            exclusive: *exclusive,
            // The field is negated, so that a message without it has the default.
            no_setpoint_alarm: !setpoint_alarm,
            comm_priority: self::comm_priority(*comm_priority),
            effect_ms: effect.map(millis),
            max_age_ms: max_age.map(millis),
            heartbeat: heartbeat
                .as_ref()
                .map(|Heartbeat { tag, every }| v1::DeviceHeartbeat {
                    tag: tag.to_string(),
                    every_ms: millis(*every),
                }),
            alive: alive.as_ref().map(
                |Alive {
                     tag,
                     equals,
                     changes_within,
                     also,
                 }| v1::DeviceAlive {
                    tag: tag.to_string(),
                    equals: equals.as_ref().map(Into::into),
                    changes_within_ms: changes_within.map(millis),
                    also: also.iter().map(alive_state_to_wire).collect(),
                },
            ),
            attached_to: attached_to.iter().map(ToString::to_string).collect(),
            requirements: requirements.iter().map(requirement_to_wire).collect(),
            modbus: (*modbus != ModbusOptions::default()).then(|| modbus.into()),
            line: (**line != driver.line_default()).then(|| (&**line).into()),
            mqtt: (**mqtt != MqttOptions::default()).then(|| (&**mqtt).into()),
            server: (**server != ServerOptions::default()).then(|| (&**server).into()),
            quirks: quirks.clone(),
            python: python.as_ref().map(Into::into),
        }
    }
}

impl TryFrom<v1::Device> for DeviceSpec {
    type Error = ConvertError;
    fn try_from(device: v1::Device) -> Result<Self, ConvertError> {
        let driver = DriverKind::parse(&device.driver).ok_or_else(|| {
            ConvertError::new(
                "driver",
                format!("this version has no driver {:?}", device.driver),
            )
        })?;

        let unit_id = device.unit_id.try_into().map_err(|_| {
            ConvertError::new(
                "unit_id",
                format!("{} is not between 0 and 255", device.unit_id),
            )
        })?;

        Ok(Self {
            segment: name("segment", &device.segment)?,
            description: device.description,
            driver,
            address: device.address,
            unit_id,
            poll: Duration::from_millis(device.poll_ms),
            timeout: Duration::from_millis(device.timeout_ms),
            fencing: fencing::from_wire(device.fencing).map_err(|e| e.within("fencing"))?,
            watchdog: device.watchdog_ms.map(Duration::from_millis),
            on_lease_loss: v1::OnLeaseLoss::try_from(device.on_lease_loss)
                .map_err(|_| unknown_number("on_lease_loss", device.on_lease_loss))?
                .into(),
            simulate: (!device.simulate.is_empty()).then_some(device.simulate),
            tags: named_map::<_, TagSpec>("tags", device.tags)?.into(),
            exclusive: device.exclusive,
            setpoint_alarm: !device.no_setpoint_alarm,
            comm_priority: match device.comm_priority.as_str() {
                "" => Priority::default(),
                text => priority("comm_priority", text)?,
            },
            effect: device.effect_ms.map(Duration::from_millis),
            max_age: device.max_age_ms.map(Duration::from_millis),
            heartbeat: device.heartbeat.as_ref().map(heartbeat).transpose()?,
            alive: device.alive.map(alive).transpose()?,
            attached_to: device
                .attached_to
                .iter()
                .map(|node| name("attached_to", node))
                .collect::<Result<_, _>>()?,
            requirements: device
                .requirements
                .into_iter()
                .map(requirement)
                .collect::<Result<_, _>>()?,
            modbus: ModbusOptions::try_from(device.modbus.unwrap_or_default())
                .map_err(|e| e.within("modbus"))?,
            line: device
                .line
                .map_or_else(|| driver.line_default(), Into::into)
                .into(),
            mqtt: MqttOptions::try_from(device.mqtt.unwrap_or_default())?.into(),
            server: ServerOptions::try_from(device.server.unwrap_or_default())?.into(),
            quirks: device.quirks,
            python: device.python.map(TryInto::try_into).transpose()?,
        })
    }
}

fn alive(wire: v1::DeviceAlive) -> Result<Alive, ConvertError> {
    Ok(Alive {
        tag: name("alive.tag", &wire.tag)?,
        equals: value_opt(wire.equals).map_err(|e| e.within("alive.equals"))?,
        changes_within: wire.changes_within_ms.map(Duration::from_millis),
        also: wire
            .also
            .into_iter()
            .map(alive_state)
            .collect::<Result<_, _>>()?,
    })
}

fn alive_state_to_wire(state: &AliveState) -> v1::DeviceState {
    v1::DeviceState {
        tag: state.tag.to_string(),
        equals: state.equals.as_ref().map(Into::into),
    }
}

fn alive_state(wire: v1::DeviceState) -> Result<AliveState, ConvertError> {
    Ok(AliveState {
        tag: name("alive.also.tag", &wire.tag)?,
        equals: value_opt(wire.equals).map_err(|e| e.within("alive.also.equals"))?,
    })
}

fn requirement_to_wire(requirement: &Requirement) -> v1::DeviceRequirement {
    let Requirement {
        tag,
        equals,
        tolerance,
        applies_to,
        confirms,
        remedy,
    } = requirement;

    v1::DeviceRequirement {
        tag: tag.to_string(),
        equals: equals.iter().map(Into::into).collect(),
        tolerance: *tolerance,
        applies_to: applies_to.iter().map(ToString::to_string).collect(),
        confirms: confirms.as_ref().map(Into::into),
        remedy: remedy.clone(),
    }
}

fn requirement(wire: v1::DeviceRequirement) -> Result<Requirement, ConvertError> {
    let mut equals = vec![];
    for value in wire.equals {
        equals.extend(value_opt(Some(value)).map_err(|e| e.within("requirements.equals"))?);
    }

    let applies_to = wire.applies_to.iter();
    Ok(Requirement {
        tag: name("requirements.tag", &wire.tag)?,
        equals,
        tolerance: wire.tolerance,
        applies_to: applies_to
            .map(|tag| name("requirements.applies_to", tag))
            .collect::<Result<_, _>>()?,
        confirms: value_opt(wire.confirms).map_err(|e| e.within("requirements.confirms"))?,
        remedy: wire.remedy,
    })
}

fn heartbeat(wire: &v1::DeviceHeartbeat) -> Result<Heartbeat, ConvertError> {
    Ok(Heartbeat {
        tag: name("heartbeat.tag", &wire.tag)?,
        every: Duration::from_millis(wire.every_ms),
    })
}
