//! Parses a site configuration in a script:
//!
//! ```text
//! failback off
//! segment cryo home=cryo-a
//! device chiller-1 cryo unit=1 poll=100ms fence=single_connection exclusive=true
//! group cryostat chiller-1 magnet
//! interlock door protect tags=cryo/chiller-1/setpoint,cryo/chiller-1/pump require="hall/door/open == false"
//! tag chiller-1/setpoint f32 rw unit=degC limits=5..40 takeover=hold dangerous=true
//! class vital latching=true managed=true comment=true max=8h
//! alarm chiller-1/temperature/high hi=30 on=5s off=5s re=60s priority=high class=vital
//! route oncall min=high segments=cryo,hall hours=1080-360
//! ```
//! Each tag gets its own registers, four addresses apart, in the order of the lines.

use super::arguments::ScriptArgs;
use super::{alarms, notifications};
use labkeeper_model::site::{
    Access, DeviceSpec, Fencing, InterlockSpec, InterlockStage, Limits, Register, SegmentSpec,
    SiteSpec, Table, TagSpec, Takeover, ValueType, Verify,
};
use labkeeper_model::{Name, TagPath, Value};
use std::time::Duration;

pub(crate) fn site(lines: &[String]) -> Result<SiteSpec, String> {
    let mut site = SiteSpec {
        name: "lab".into(),
        ..SiteSpec::default()
    };
    for (n, line) in lines.iter().enumerate() {
        let args = ScriptArgs::parse(line)?;
        match args.arg(0)? {
            "failback" => {
                site.failback = Some(args.arg(1)?)
                    .filter(|text| *text != "off")
                    .map(duration)
                    .transpose()?
            }
            "segment" => {
                let home = args.key("home").map(name).transpose()?;
                site.segments.insert(
                    name(args.arg(1)?)?,
                    SegmentSpec {
                        description: String::new(),
                        home,
                    },
                );
            }
            "group" => {
                let members = args.positional[2..]
                    .iter()
                    .map(|device| name(device))
                    .collect::<Result<_, _>>()?;
                site.groups.insert(name(args.arg(1)?)?, members);
            }
            "interlock" => drop(
                site.interlocks
                    .insert(name(args.arg(1)?)?, interlock(&args)?),
            ),
            "device" => drop(site.devices.insert(name(args.arg(1)?)?, device(&args)?)),
            "tag" => {
                let (device, tag) = args
                    .arg(1)?
                    .split_once('/')
                    .ok_or("a tag is written device/tag")?;
                let address = u16::try_from(n * 4).map_err(|error| error.to_string())?;
                let device = site
                    .devices
                    .get_mut(device)
                    .ok_or("configure the device first")?;
                device.tags.insert(name(tag)?, tag_spec(&args, address)?);
            }
            "class" => drop(
                site.classes
                    .insert(name(args.arg(1)?)?, alarms::class(&args)?),
            ),
            "route" => drop(
                site.routes
                    .insert(name(args.arg(1)?)?, notifications::route(&args)?),
            ),
            "alarm" => alarms::add_alarm(&args, &mut site)?,
            other => return Err(format!("{other:?} is not a configuration keyword")),
        }
    }
    Ok(site)
}

pub(crate) fn name(text: &str) -> Result<Name, String> {
    Name::new(text).map_err(|error| error.to_string())
}

fn device(args: &ScriptArgs) -> Result<DeviceSpec, String> {
    Ok(DeviceSpec {
        segment: name(args.arg(2)?)?,
        address: args.key("address").map_or_else(
            || format!("{}.lab:502", args.arg(1).unwrap_or("device")),
            Into::into,
        ),
        unit_id: args
            .key("unit")
            .map_or(Ok(DeviceSpec::default().unit_id), str::parse::<u8>)
            .map_err(|error| error.to_string())?,
        poll: args
            .key("poll")
            .map_or(Ok(DeviceSpec::POLL_DEFAULT), duration)?,
        fencing: args
            .key("fence")
            .map_or(Some(Fencing::LeaseOnly), Fencing::parse)
            .ok_or("no such fence")?,
        exclusive: args.key("exclusive") == Some("true"),
        ..DeviceSpec::default()
    })
}

fn interlock(args: &ScriptArgs) -> Result<InterlockSpec, String> {
    let stage = InterlockStage::ALL
        .into_iter()
        .find(|(_, word)| args.arg(2) == Ok(word))
        .ok_or("no such stage")?
        .0;
    let tags = args
        .key("tags")
        .unwrap_or("")
        .split(',')
        .map(TagPath::parse)
        .collect::<Result<_, _>>()
        .map_err(|error| error.to_string())?;
    let require = args.key("require").unwrap_or("true").to_owned();
    Ok(InterlockSpec {
        stage,
        tags,
        require,
        max_age: InterlockSpec::MAX_AGE_DEFAULT,
        delay: args.key("delay").map_or(Ok(Duration::ZERO), duration)?,
        ..InterlockSpec::default()
    })
}

fn tag_spec(args: &ScriptArgs, address: u16) -> Result<TagSpec, String> {
    let value_type = ValueType::parse(args.arg(2)?).ok_or("no such type")?;
    let access = match args.arg(3)? {
        "r" => Access::Read,
        "rw" => Access::ReadWrite,
        "w" => Access::Write,
        other => return Err(format!("{other:?} is not an access mode")),
    };
    let number = |text: &str| {
        text.parse::<f64>()
            .map_err(|_| format!("{text} is not a number"))
    };
    let limits = args
        .key("limits")
        .map(|text| text.split_once("..").ok_or("limits are written 5..40"))
        .transpose()?;
    let verify = |readback: Name| Verify {
        readback,
        tolerance: 0.05,
        relative: 0.0,
        timeout: Duration::from_secs(2),
    };
    Ok(TagSpec {
        description: String::new(),
        source: Register {
            table: if value_type == ValueType::Bool {
                Table::Coil
            } else {
                Table::Holding
            },
            address,
        }
        .into(),
        value_type,
        access,
        unit: args.key("unit").unwrap_or("").into(),
        scale: args.key("scale").map_or(Ok(1.0), number)?,
        offset: 0.0,
        deadband: 0.0,
        limits: limits
            .map(|(min, max)| {
                Ok::<_, String>(Limits {
                    min: number(min)?,
                    max: number(max)?,
                })
            })
            .transpose()?,
        verify: args.key("verify").map(name).transpose()?.map(verify),
        takeover: takeover(args.key("takeover").unwrap_or("adopt"))?,
        safe: args.key("safe").map(number).transpose()?.map(Value::F64),
        dangerous: args.key("dangerous") == Some("true"),
        alarms: vec![],
        action: (args.key("action") == Some("true")).then(Box::default),
        select: args.key("select").map(duration).transpose()?,
        two_person: args.key("two_person") == Some("true"),
        ramp_per_s: args.key("ramp").map(number).transpose()?,
        ..TagSpec::default()
    })
}

fn takeover(text: &str) -> Result<Takeover, String> {
    match text {
        "adopt" => Ok(Takeover::Adopt),
        "reassert" => Ok(Takeover::Reassert),
        "safe" => Ok(Takeover::Safe),
        "hold" => Ok(Takeover::Hold),
        other => Err(format!("{other:?} is not a takeover policy")),
    }
}

/// Parses a duration such as `100ms`, `5s` or `24h`.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let digits = text
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(text.len());
    let number: u64 = text[..digits]
        .parse()
        .map_err(|_| format!("{text} is not a duration"))?;
    let millis = match &text[digits..] {
        "ms" => 1,
        "s" => 1_000,
        "h" => 3_600_000,
        unit => return Err(format!("{unit:?} is not a unit of time")),
    };
    Ok(Duration::from_millis(number * millis))
}
