//! Adds simulated sensors to a lab. Every tag changes once a second. No two devices have the same
//! tags, because a node stores equal tag tables only once, which would understate the memory of a
//! real site.

use labkeeper_tests::Lab;
use labkeeper_tests::harness::ports::Port;
use std::fmt::Write as _;

pub(crate) const TAGS_PER_DEVICE: usize = 10;
/// The number of devices that share one address.
const DEVICES_PER_GATEWAY: usize = 20;

/// Adds `devices` devices. Their gateways are assigned to the segments round-robin.
pub(crate) fn add(mut lab: Lab, segments: &[&str], devices: usize) -> anyhow::Result<Lab> {
    for (first, segment) in (0..devices)
        .step_by(DEVICES_PER_GATEWAY)
        .zip(segments.iter().cycle())
    {
        let port = Port::reserve()?;
        let mut text = String::new();
        for (unit, device) in (1..=DEVICES_PER_GATEWAY).zip(first..devices) {
            writeln!(
                text,
                "\n[devices.{segment}-rack-{device}]\nsegment = \"{segment}\"\naddress = \"{}\"",
                port.address()
            )?;
            writeln!(
                text,
                "driver = \"modbus-tcp\"\nunit_id = {unit}\npoll = \"1s\"\ntimeout = \"500ms\"\nsimulate = \"clock\""
            )?;
            for n in 0..TAGS_PER_DEVICE {
                let register = 2 * (device + n);
                let description = format!("Sensor {n} of {segment} rack {device}");
                writeln!(
                    text,
                    "tags.n{n} = {{ register = \"input:{register}\", type = \"u32\", description = \"{description}\" }}"
                )?;
            }
        }
        lab = lab.text(&text).port(port);
    }
    Ok(lab)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn no_two_tags_are_alike() {
        let lab = add(add(Lab::empty(), &["a", "b"], 45).unwrap(), &["c"], 5).unwrap();
        let tags: BTreeSet<&str> = lab
            .site_toml()
            .lines()
            .filter(|line| line.starts_with("tags."))
            .collect();
        assert_eq!(tags.len(), 50 * TAGS_PER_DEVICE);
        assert_eq!(lab.segments_of_devices().unwrap().len(), 50);
    }
}
