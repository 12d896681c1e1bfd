//! Computes how long a sent write may still take effect, for devices whose configured `effect` is
//! longer than the node's own `write_timeout`.
//!
//! For a device behind a gate (a fencing proxy), that time does not reduce the usable lease. The
//! gate orders every frame of an earlier owner before the first frame of the next owner.

use labkeeper_model::site::{DeviceSpec, Fencing, OnLeaseLoss, SiteSpec};
use std::collections::BTreeSet;
use std::time::Duration;

/// Returns the longest `effect` among the devices that are not behind a gate, or zero if none has
/// one.
pub fn longest<'d>(devices: impl Iterator<Item = &'d DeviceSpec>) -> Duration {
    devices
        .filter(|device| !matches!(device.fencing, Fencing::Gate { .. }))
        .filter_map(|device| device.effect)
        .max()
        .unwrap_or_default()
}

/// The effect times that every lease must allow for. They cover the whole site, because any node
/// may own a device next, or may have owned it until it died.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EffectTimes {
    /// The longest effect time of all devices without a gate.
    pub any: Duration,
    /// The longest effect time of the devices without a gate at the addresses to which safe values
    /// are written before a lease ends.
    pub going_safe: Duration,
}

impl EffectTimes {
    /// Computes the effect times of a site.
    pub fn of(site: &SiteSpec) -> Self {
        let devices = site.devices.values();
        let safe: BTreeSet<_> = devices
            .clone()
            .filter(|device| device.on_lease_loss == OnLeaseLoss::Safe)
            .map(|device| &device.address)
            .collect();
        Self {
            any: longest(devices.clone()),
            going_safe: longest(devices.filter(|device| safe.contains(&device.address))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Name;

    #[test]
    fn gated_devices_are_ignored_and_shared_addresses_count() {
        let ms = Duration::from_millis;
        let at = |address: &str, effect| DeviceSpec {
            address: address.into(),
            effect: Some(ms(effect)),
            ..DeviceSpec::default()
        };
        let devices = [
            (
                "gated",
                DeviceSpec {
                    fencing: Fencing::Gate {
                        address: "g:1".into(),
                    },
                    ..at("a:1", 5_000)
                },
            ),
            ("slow", at("b:1", 800)),
            (
                "heater",
                DeviceSpec {
                    on_lease_loss: OnLeaseLoss::Safe,
                    ..at("c:1", 300)
                },
            ),
            ("neighbour", at("c:1", 400)),
        ];
        let site = SiteSpec {
            devices: devices
                .map(|(name, device)| (Name::new(name).expect("a name"), device))
                .into(),
            ..SiteSpec::default()
        };
        assert_eq!(
            EffectTimes::of(&site),
            EffectTimes {
                any: ms(800),
                going_safe: ms(400)
            }
        );
    }
}
