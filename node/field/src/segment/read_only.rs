//! Read-only polling of a segment that this node controlled before the site lost its quorum. Only
//! the buses run, and their lease check rejects every write.
//!
//! Devices that cannot share access are not polled, such as those that serve only their newest
//! connection. Another node may control them, and would lose its connection.

use super::context::OwnerContext;
use super::{Buses, open_buses};
use crate::computed::SegmentCalculator;
use crate::telemetry::alarm_feed::AlarmFeed;
use crate::telemetry::raw_readings::RawReadings;
use crate::telemetry::sink::Listeners;
use labkeeper_drivers::bus::{BusSpec, LeaseCheck, NoRules};
use labkeeper_drivers::capabilities;
use labkeeper_history::record::READ_ONLY_CAUSE;
use labkeeper_model::site::{DeviceSpec, Fencing, LineOptions, SiteSpec};
use labkeeper_model::{Epoch, Name, SessionId};
use labkeeper_recorder::Recording;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A segment that is polled read-only.
pub struct ReadOnlySegment {
    /// The epoch under which this node last controlled the segment.
    pub epoch: Epoch,
    /// The site configuration with which it is polled.
    pub site: Arc<SiteSpec>,
    pub buses: Buses,
    /// The readings are recorded until this is dropped.
    _recording: Recording,
}

impl ReadOnlySegment {
    /// Opens the buses. They do nothing until they are started.
    pub fn open(context: &OwnerContext, name: &str, epoch: Epoch, site: Arc<SiteSpec>) -> Self {
        let alarm_feed = AlarmFeed::new(std::iter::empty());
        let recording = context.start_recording(name, epoch, READ_ONLY_CAUSE, &site);
        let raw_readings = Arc::new(RawReadings::new(recording.tags()));
        let listeners = Listeners {
            raw_readings: &raw_readings,
            alarm_feed: &alarm_feed,
            recording: &recording,
        };

        let reject_writes = |_: &BusSpec| -> LeaseCheck {
            Arc::new(|| Err("this node is polling read-only".into()))
        };
        let buses = open_buses(
            context,
            (epoch, SessionId(0)),
            pollable_devices(&site, name),
            listeners,
            SegmentCalculator::new(context, &site, name, &raw_readings),
            (reject_writes, Arc::new(NoRules)),
        );

        Self {
            epoch,
            site,
            buses,
            _recording: recording,
        }
    }
}

/// Returns the devices that can be polled while another node owns them, with their claims and locks
/// removed.
fn pollable_devices(site: &SiteSpec, segment: &str) -> Vec<(Name, DeviceSpec)> {
    let segment_devices = || {
        site.devices
            .iter()
            .filter(|(_, device)| device.segment.as_str() == segment)
    };
    let exclusive: BTreeSet<&str> = segment_devices()
        .filter(|(_, device)| !capabilities(device).allows_other_connections)
        .map(|(_, device)| device.address.as_str())
        .collect();

    let without_claims = |device: &DeviceSpec| match device.fencing {
        Fencing::DeviceToken { .. } => DeviceSpec {
            fencing: Fencing::LeaseOnly,
            ..device.clone()
        },
        _ => DeviceSpec {
            line: LineOptions {
                lock: None,
                ..(*device.line).clone()
            }
            .into(),
            ..device.clone()
        },
    };

    segment_devices()
        .filter(|(_, device)| !exclusive.contains(device.address.as_str()))
        .map(|(name, device)| (name.clone(), without_claims(device)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::Register;

    #[test]
    fn read_only_polling_claims_nothing_and_skips_exclusive_addresses() {
        let name = |text: &str| Name::new(text).expect("a name");
        let device = |segment: &str, address: &str, fencing| DeviceSpec {
            segment: name(segment),
            address: address.into(),
            fencing,
            ..DeviceSpec::default()
        };
        let token = Fencing::DeviceToken {
            register: Register::parse("holding:100").expect("a register"),
        };
        let gate = Fencing::Gate {
            address: "g:1".into(),
        };
        let devices = [
            ("behind", device("cryo", "b:1", gate.clone())),
            ("plain", device("cryo", "p:1", Fencing::LeaseOnly)),
            ("plc", device("cryo", "q:1", token)),
            ("solo", device("cryo", "s:1", Fencing::SingleConnection)),
            ("twin", device("cryo", "s:1", Fencing::LeaseOnly)),
            ("other", device("hall", "o:1", Fencing::LeaseOnly)),
        ];
        let site = SiteSpec {
            devices: devices
                .map(|(device_name, device)| (name(device_name), device))
                .into(),
            ..SiteSpec::default()
        };
        let read = pollable_devices(&site, "cryo")
            .into_iter()
            .map(|(name, device)| (name.to_string(), device.fencing));
        let expected = [
            ("behind", gate),
            ("plain", Fencing::LeaseOnly),
            ("plc", Fencing::LeaseOnly),
        ];
        assert_eq!(
            read.collect::<Vec<_>>(),
            expected.map(|(name, fencing)| (name.to_owned(), fencing))
        );
    }
}
