use super::*;
use crate::SiteFile;
use labkeeper_model::Value;
use labkeeper_model::site::{AlarmSpec, Priority};

/// A site file that uses all keys and keywords, formatted as `to_toml` prints it.
const PRINTED: &str = r#"[site]
name = "Low-temperature lab"
failback = "1m"

[segments.cryo]
description = "Cryostat hall"
home = "cryo-a"

[segments.spare]

[devices.chiller-1]
segment = "cryo"
description = 'Chiller "one"'
driver = "modbus-tcp"
address = "10.1.0.40:502"
unit_id = 1
poll = "100ms"
timeout = "1s 500ms"
fence = { register = "holding:100" }
watchdog = "10s"
on_lease_loss = "stop_polling"
simulate = "chiller"
setpoint_alarm = false
exclusive = true
comm_priority = "high"

[devices.chiller-1.tags.outlet_temperature]
register = "input:0"
type = "f32"
word_order = "little"
unit = "degC"
scale = 0.1
offset = -273.15
deadband = 0.05
was = ["cryo/old/t", { tag = "hall/older/t", factor = 0.1 }]
alarms = [
  { name = "high", type = "hi", limit = 30.0, deadband = 0.5, on_delay = "2s", priority = "high", guidance = "Look at the valve." },
  { name = "low", type = "lolo", limit = 1.0, priority = "diagnostic" },
  { name = "range", type = "levels", lolo = 1.0, lo = 2.0, hi = 30.0, hihi = 35.0, off_delay = "5s", re_alarm = "1h", response_time = "10m", priority = "medium", class = "water", consequence = "It warms up.", link = "https://lab.example.org/chiller", suppress_when = "cryo/chiller-1/starts = 0" },
  { name = "apart", type = "deviation", limit = 2.0, from = "cryo/chiller-1/temperature_setpoint", priority = "low" },
  { name = "fast", type = "rate", per_s = 0.5, over = "10s", priority = "low" },
  { name = "silent", type = "stale", after = "30s", priority = "low" },
  { name = "exact", type = "equals", value = 21.0, priority = "low" },
  { name = "moved", type = "changed", off_delay = "1s", priority = "low" },
  { name = "both", type = "expression", expr = "cryo/chiller-1/outlet_temperature > 30", priority = "low" },
]

[devices.chiller-1.tags.restart]
register = "coil:0"
type = "bool"
access = "w"
action = { probe = "starts", within = "3s" }

[devices.chiller-1.tags.starts]
register = "input:20"
type = "u32"

[devices.chiller-1.tags.tap]
register = "coil:1"
type = "bool"
access = "w"
action = true

[devices.chiller-1.tags.temperature_setpoint]
description = "wanted"
register = "holding:10"
type = "f32"
access = "rw"
unit = "degC"
limits = { min = 5.0, max = 40.0 }
verify = { readback = "temperature_setpoint", tolerance = 0.05, relative = 0.01, timeout = "2s" }
takeover = "reassert"
safe = 20.0
setpoint_alarm = false
measure_needs_operate = true
dangerous = true
select = "10s"
two_person = true
ramp = 0.1
alarms = [
  { name = "stuck", type = "discrepancy", tolerance = 0.5, settle = "5s", priority = "medium" },
]

[groups.cryostat]
devices = ["chiller-1"]

[conditions.cold]
description = "It is cold"
expr = "cryo/chiller-1/outlet_temperature < 5 degC"

[interlocks.water]
description = "Nothing without water"
stage = "protect"
require = "condition cold"
tags = ["cryo/chiller-1/temperature_setpoint"]
max_age = "2s"
delay = "10s"
priority = "high"

[classes.water]
description = "Around the water"
shelvable = false
max_shelve = "1h"
needs_comment = true
latching = true
highly_managed = true

[notify.oncall]
webhook = "https://pager.example.org/lab"
email = ["ann@example.org", "bob@example.org"]
min_priority = "high"
segments = ["cryo"]
hours = "Mon-Fri 18:00-08:00; Sat-Sun"
hours_zone = "UTC"
repeat = "15m"
resolved = true
together = true
template = '{"text": "{text}"}'
headers = { Authorization = { secret = "pager" }, Title = "Lab" }
success = "ok"

[mail]
server = "mail.example.org:25"
from = "lab@example.org"
user = "lab@example.org"

[sinks.archive]
postgres = "postgresql://lab@db.example.org/history"
tags = ["cryo/**"]

[sinks.live]
nats = "nats://lab@nats.example.org"
stream = "HISTORY"
subject = "lab.history"
"#;

#[test]
fn printed_site_round_trips_unchanged() {
    let file = SiteFile::parse(PRINTED, "site.toml").expect("a valid file");
    assert_eq!(to_toml(&file.site), PRINTED);
}

#[test]
fn mail_server_without_tls_round_trips() {
    let without_tls = PRINTED.replace("user = \"lab@example.org\"", "tls = false");
    assert_eq!(
        to_toml(
            &SiteFile::parse(&without_tls, "site.toml")
                .expect("a valid file")
                .site
        ),
        without_tls
    );
}

#[test]
fn every_keyword_round_trips() {
    let mut site = SiteFile::parse(PRINTED, "site.toml")
        .expect("a valid file")
        .site;
    let tag = site.devices["chiller-1"].tags["temperature_setpoint"].clone();
    // Remove the settings that require a writable or a readable tag.
    let plain = TagSpec {
        alarms: vec![],
        select: None,
        two_person: false,
        ramp_per_s: None,
        ..tag.clone()
    };
    let device = site.devices.get_mut("chiller-1").expect("the device");
    for (i, (takeover, _)) in TAKEOVER.iter().enumerate() {
        for (j, (access, _)) in ACCESS.iter().enumerate() {
            // A read-only tag has no safe value.
            let takeover = if access.is_writable() {
                takeover
            } else {
                &TAKEOVER[0].0
            };
            let safe = tag.safe.clone().filter(|_| access.is_writable());
            let mut variant = TagSpec {
                takeover: *takeover,
                access: *access,
                verify: None,
                safe,
                dangerous: false,
                ..plain.clone()
            };
            variant.source =
                model::site::Register::parse(&format!("holding:{}", 200 + 10 * i + 2 * j))
                    .expect("a register")
                    .into();
            device
                .tags
                .insert(Name::new(&format!("t{i}{j}")).expect("a name"), variant);
        }
    }
    let alarms = &mut device
        .tags
        .get_mut("outlet_temperature")
        .expect("the tag")
        .alarms;
    *alarms = alarms
        .iter()
        .flat_map(|alarm| {
            Priority::ALL.map(|(priority, keyword)| {
                let name = Name::new(&format!("{}-{keyword}", alarm.name)).expect("a name");
                AlarmSpec {
                    name,
                    priority,
                    ..alarm.clone()
                }
            })
        })
        .collect();
    let reparsed = SiteFile::parse(&to_toml(&site), "site.toml").expect("the output is valid");
    assert_eq!(reparsed.site, site);
}

#[test]
fn every_fence_and_safe_value_round_trips() {
    let site = SiteFile::parse(PRINTED, "site.toml")
        .expect("a valid file")
        .site;
    let assert_round_trips = |change: &dyn Fn(&mut SiteSpec)| {
        let mut site = site.clone();
        change(&mut site);
        let reparsed =
            SiteFile::parse(&to_toml(&site), "site.toml").map_err(|error| error.to_string());
        assert_eq!(reparsed.map(|file| file.site), Ok(site));
    };
    assert_round_trips(&|site| site.failback = None);
    assert_round_trips(&|site| site.resume_within *= 2);
    assert_round_trips(&|site| site.resume_unattended = true);
    assert_round_trips(&|site| site.browser_editing = false);
    assert_round_trips(&|site| {
        let watchdog = labkeeper_model::site::WatchdogSpec {
            url: "https://watchdog.example.org/ping".into(),
            interval: Duration::from_secs(30),
            success: Some("OK".into()),
        };
        site.watchdog = Some(Box::new(watchdog));
    });
    for fencing in [
        Fencing::LeaseOnly,
        Fencing::SingleConnection,
        Fencing::Gate {
            address: "gate.lab:7502".into(),
        },
    ] {
        assert_round_trips(&|site| {
            site.devices
                .get_mut("chiller-1")
                .expect("the device")
                .fencing = fencing.clone()
        });
    }
    for (on_lease_loss, _) in ON_LEASE_LOSS {
        assert_round_trips(&|site| {
            site.devices
                .get_mut("chiller-1")
                .expect("the device")
                .on_lease_loss = *on_lease_loss
        });
    }
    let kinds = [
        ("bool", Value::Bool(true)),
        ("i16", Value::I64(-5)),
        ("f32", Value::F64(-0.5)),
        ("string(4)", Value::Text("a\"b".into())),
    ];
    for (kind, safe) in kinds {
        assert_round_trips(&|site| {
            let device = site.devices.get_mut("chiller-1").expect("the device");
            // Remove the settings that require a numeric tag.
            device.tags.values_mut().for_each(|tag| tag.alarms.clear());
            let tag = device
                .tags
                .get_mut("temperature_setpoint")
                .expect("the tag");
            tag.ramp_per_s = None;
            tag.value_type = labkeeper_model::site::ValueType::parse(kind).expect("a type");
            tag.limits = None;
            tag.safe = Some(safe.clone());
        });
    }
}

#[test]
fn recording_rule_round_trips_and_is_validated() {
    let round_trip = |line: &str| {
        let text = PRINTED.replacen(
            "[devices.chiller-1.tags.outlet_temperature]\n",
            &format!("[devices.chiller-1.tags.outlet_temperature]\n{line}\n"),
            1,
        );
        let file = SiteFile::parse(&text, "site.toml").map_err(|error| error.to_string())?;
        let reparsed =
            SiteFile::parse(&to_toml(&file.site), "site.toml").expect("the output is valid");
        assert_eq!(reparsed.site, file.site);
        Ok::<_, String>(file.site.devices["chiller-1"].tags["outlet_temperature"].record)
    };
    let every = |seconds, deadband| {
        Some(Recording {
            every: Duration::from_secs(seconds),
            deadband,
        })
    };
    assert_eq!(round_trip("record = false"), Ok(None));
    assert_eq!(round_trip("record = true"), Ok(every(60, 0.0)));
    assert_eq!(
        round_trip("record = { deadband = 0.5 }"),
        Ok(every(60, 0.5))
    );
    assert_eq!(round_trip("record = { every = \"5s\" }"), Ok(every(5, 0.0)));
    for (bad, expected) in [
        ("{ every = \"10ms\" }", "is not between"),
        ("{ deadband = -1 }", "is not a valid deadband"),
        ("\"off\"", "true or false"),
    ] {
        let error = round_trip(&format!("record = {bad}")).expect_err(bad);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn declared_types_of_a_python_driver_round_trip() {
    let driver = r#"
[devices.oven]
segment = "cryo"
driver = "python"
code = "oven 1.2.0"
digest = "0123456789abcdef0123456789abcdef"
class = "Oven"
link = "none"

[devices.oven.tags.dwell]
type = "string(64)"
access = "rw"
duration = true

[devices.oven.tags.move]
type = "bool"
access = "w"

[devices.oven.tags.move.action]
parameters = ["x", "mode"]
help = "Moves the tray."
signature = [
  { name = "x", type = "f64", unit = "mm", default = 1.5, description = "The target" },
  { name = "mode", type = "string", optional = true, choices = ["fast", "slow"] },
]
"#;
    let site = SiteFile::parse(&format!("{PRINTED}{driver}"), "site.toml")
        .expect("a valid file")
        .site;

    let tags = &site.devices["oven"].tags;
    let action = tags["move"].action.as_ref().expect("an action");
    assert!(tags["dwell"].is_duration);
    assert_eq!(action.help, "Moves the tray.");
    assert_eq!(action.signature[0].default, Some(Value::F64(1.5)));
    assert_eq!(action.signature[1].choices.len(), 2);

    let reparsed = SiteFile::parse(&to_toml(&site), "site.toml").expect("the output is valid");
    assert_eq!(reparsed.site, site);
}

#[test]
fn empty_site_round_trips() {
    let site = SiteSpec {
        name: "a \"lab\"\nwith two lines".into(),
        ..SiteSpec::default()
    };
    assert_eq!(
        SiteFile::parse(&to_toml(&site), "site.toml")
            .expect("the output is valid")
            .site,
        site
    );
}
