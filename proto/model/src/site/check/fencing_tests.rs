use super::*;
use crate::Value;
use crate::site::check::tests::{errors, name, site_with, tag};
use crate::site::{Access, Severity, TagSpec, Takeover, check};

fn valve() -> TagSpec {
    TagSpec {
        access: Access::ReadWrite,
        dangerous: true,
        ..tag("coil:0", "bool")
    }
}

/// Returns a site with one device and two tags, after applying `change` to the device.
fn site_with_device(change: impl FnOnce(&mut DeviceSpec)) -> SiteSpec {
    let mut site = site_with(&[
        ("level", tag("holding:10", "f32")),
        ("flow", tag("input:0", "f32")),
    ]);
    change(site.devices.get_mut("chiller-1").expect("the device"));
    site
}

/// Returns all problems of a severity, formatted as `key: message`.
fn problems(site: &SiteSpec, severity: Severity) -> Vec<String> {
    let matching = check(site).into_iter().filter(|p| p.severity == severity);
    matching
        .map(|p| {
            format!(
                "{}: {}",
                p.path.join(".").replace("devices.chiller-1.", ""),
                p.message
            )
        })
        .collect()
}

fn token(register: &str) -> Fencing {
    Fencing::DeviceToken {
        register: Register::parse(register).expect("a register"),
    }
}

#[test]
fn fence_needs_two_unused_holding_registers() {
    for good in ["holding:8", "holding:12", "holding:65534"] {
        assert_eq!(
            errors(&site_with_device(|d| d.fencing = token(good))),
            [""; 0],
            "{good}"
        );
    }
    // The tag `level` occupies registers 10 and 11.
    for bad in [
        "holding:9",
        "holding:10",
        "holding:11",
        "holding:65535",
        "input:8",
        "coil:8",
    ] {
        assert_eq!(
            errors(&site_with_device(|d| d.fencing = token(bad))),
            ["fence.register"],
            "{bad}"
        );
    }
    let overlap = problems(
        &site_with_device(|d| d.fencing = token("holding:9")),
        Severity::Error,
    );
    assert_eq!(
        overlap,
        ["fence.register: holding:9 occupies 9 to 10, and level occupies 10 to 11"]
    );
}

#[test]
fn gate_address_must_differ_from_the_device_address() {
    let gate = |address: &str| {
        site_with_device(|d| {
            d.fencing = Fencing::Gate {
                address: address.into(),
            }
        })
    };
    assert_eq!(errors(&gate("10.1.0.9:7502")), [""; 0]);
    for bad in ["10.1.0.9", "10.1.0.40:502"] {
        assert_eq!(errors(&gate(bad)), ["fence.gate"], "{bad}");
    }
    assert_eq!(
        errors(&site_with_device(|d| d.fencing = Fencing::DeviceLock)),
        ["fence"]
    );
}

#[test]
fn devices_on_one_connection_need_the_same_fencing() {
    let pair_errors = |first: Fencing, second: Fencing, address: &str| {
        let mut site = site_with_device(|d| d.fencing = first);
        let mut second_device = site.devices["chiller-1"].clone();
        second_device.unit_id = 2;
        second_device.fencing = second;
        second_device.address = address.into();
        site.devices.insert(name("chiller-2"), second_device);
        errors(&site)
    };
    let gate = || Fencing::Gate {
        address: "10.1.0.9:7502".into(),
    };
    assert_eq!(pair_errors(gate(), gate(), "10.1.0.40:502"), [""; 0]);
    assert_eq!(
        pair_errors(token("holding:50"), Fencing::LeaseOnly, "10.1.0.40:502"),
        [""; 0],
        "each unit has its own registers"
    );
    assert_eq!(
        pair_errors(gate(), Fencing::LeaseOnly, "10.1.0.40:502"),
        ["devices.chiller-2.fence"]
    );
    assert_eq!(
        pair_errors(
            Fencing::LeaseOnly,
            Fencing::SingleConnection,
            "10.1.0.40:502"
        ),
        ["devices.chiller-2.fence"]
    );
    assert_eq!(
        pair_errors(gate(), gate(), "10.1.0.41:502"),
        ["devices.chiller-2.fence.gate"],
        "a gate serves one address"
    );
}

#[test]
fn watchdog_shorter_than_a_takeover_warns_with_the_calculation() {
    let with_watchdog =
        |watchdog: u64| site_with_device(|d| d.watchdog = Some(Duration::from_millis(watchdog)));
    assert_eq!(
        problems(&with_watchdog(5_000), Severity::Warning),
        [
            "watchdog: 5s is shorter than a takeover with default timing may take, so losing one node would trip it: 500ms since the last poll \
          + 860ms election + 1.931s lease and guard + 2s to connect and read = 5.291s"
        ]
    );
    assert_eq!(problems(&with_watchdog(5_290), Severity::Warning).len(), 1);
    assert_eq!(problems(&with_watchdog(5_291), Severity::Warning), [""; 0]);
    assert_eq!(errors(&with_watchdog(0)), ["watchdog"]);
    assert_eq!(errors(&with_watchdog(3_600_001)), ["watchdog"]);
}

#[test]
fn dangerous_tags_warn_without_a_fence_or_a_watchdog() {
    let with_valve = |fencing: Fencing, watchdog: Option<Duration>| {
        site_with_device(|d| {
            d.tags.insert(name("valve"), valve());
            d.fencing = fencing;
            d.watchdog = watchdog;
        })
    };
    let keys = |site: &SiteSpec| -> Vec<String> {
        problems(site, Severity::Warning)
            .iter()
            .map(|line| line.split(':').next().unwrap_or("").to_owned())
            .collect()
    };
    let long = Some(Duration::from_secs(10));
    assert_eq!(
        keys(&with_valve(Fencing::LeaseOnly, None)),
        ["fence", "watchdog"]
    );
    assert_eq!(keys(&with_valve(Fencing::LeaseOnly, long)), ["fence"]);
    assert_eq!(keys(&with_valve(Fencing::SingleConnection, long)), [""; 0]);
    assert_eq!(keys(&with_valve(token("holding:50"), None)), ["watchdog"]);
    let read_only = site_with_device(|d| {
        drop(d.tags.insert(
            name("lamp"),
            TagSpec {
                dangerous: true,
                ..tag("discrete:0", "bool")
            },
        ))
    });
    assert!(keys(&read_only).contains(&"tags.lamp.dangerous".to_owned()));
}

#[test]
fn on_lease_loss_needs_a_safe_value_or_a_watchdog() {
    assert_eq!(
        errors(&site_with_device(|d| d.on_lease_loss = OnLeaseLoss::Safe)),
        ["on_lease_loss"]
    );
    let safe = site_with_device(|d| {
        d.on_lease_loss = OnLeaseLoss::Safe;
        d.tags.insert(
            name("valve"),
            TagSpec {
                safe: Some(Value::Bool(false)),
                ..valve()
            },
        );
    });
    assert_eq!(errors(&safe), [""; 0]);
    let stop_polling = |watchdog| {
        site_with_device(|d| (d.on_lease_loss, d.watchdog) = (OnLeaseLoss::StopPolling, watchdog))
    };
    let warnings = problems(&stop_polling(None), Severity::Warning);
    assert_eq!(
        warnings,
        ["on_lease_loss: the device has no watchdog that would notice the missing requests"]
    );
    assert_eq!(
        problems(
            &stop_polling(Some(Duration::from_secs(10))),
            Severity::Warning
        ),
        [""; 0]
    );
}

#[test]
fn safe_value_must_be_accepted_by_the_tag() {
    let safe_value_errors = |safe: Option<Value>, takeover| {
        let limits = Some(crate::site::Limits {
            min: 5.0,
            max: 40.0,
        });
        errors(&site_with(&[(
            "t",
            TagSpec {
                access: Access::ReadWrite,
                safe,
                takeover,
                limits,
                ..tag("holding:0", "u64")
            },
        )]))
    };
    assert_eq!(
        safe_value_errors(Some(Value::I64(20)), Takeover::Safe),
        [""; 0]
    );
    assert_eq!(safe_value_errors(None, Takeover::Safe), ["tags.t.takeover"]);
    assert_eq!(
        safe_value_errors(Some(Value::I64(4)), Takeover::Safe),
        [""; 0],
        "the limits do not apply"
    );
    for bad in [
        Value::I64(-4),
        Value::Bool(true),
        Value::F64(5.5),
        Value::F64(f64::NAN),
        Value::U64(u64::MAX),
    ] {
        assert_eq!(
            safe_value_errors(Some(bad.clone()), Takeover::Adopt),
            ["tags.t.safe"],
            "{bad:?}"
        );
    }
    let read_only = TagSpec {
        safe: Some(Value::I64(1)),
        ..tag("holding:0", "u16")
    };
    assert_eq!(errors(&site_with(&[("t", read_only)])), ["tags.t.safe"]);
    let integer_tag = TagSpec {
        access: Access::ReadWrite,
        safe: Some(Value::F64(20.0)),
        ..tag("holding:0", "u16")
    };
    assert_eq!(errors(&site_with(&[("t", integer_tag)])), [""; 0]);
}

#[test]
fn failback_is_off_or_between_a_second_and_an_hour() {
    let failback_errors = |failback| {
        errors(&SiteSpec {
            failback,
            ..site_with_device(|_| {})
        })
    };
    assert_eq!(failback_errors(None), [""; 0]);
    assert_eq!(failback_errors(Some(Duration::from_secs(1))), [""; 0]);
    assert_eq!(
        failback_errors(Some(Duration::from_millis(999))),
        ["site.failback"]
    );
    assert_eq!(
        failback_errors(Some(Duration::from_secs(3601))),
        ["site.failback"]
    );
}
