//! The owner's side of a client's read. It measures tags, or returns latest samples that are not
//! older than the last write to their tags.
//!
//! A node answers only while its lease is valid, so no other node can have written to the device.
//! The exception is read-only polling, which keeps values visible without a quorum. Another node
//! may then have written, so every requested tag is read again.

use crate::segment::bus_registry::{BusKey, BusRegistry};
use crate::telemetry::device_message;
use futures::future::join_all;
use labkeeper_drivers::bus::{BusHandle, Measured};
use labkeeper_host::clock;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{BadReason, Quality, Sample, TagPath, UncertainReason};
use labkeeper_proto::v1;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Reads tags through this node's buses, and returns one sample for each. The quality
/// `not_yet_read` means that a retry may succeed.
///
/// # Errors
/// Returns the reason if this node controls none of the devices.
pub async fn read_owned(
    site: &SiteSpec,
    buses: &BusRegistry,
    request: &v1::ReadOwnedRequest,
) -> Result<v1::ReadOwnedResponse, String> {
    let until = Instant::now() + Duration::from_millis(request.wait_ms_max.into());
    let mut paths = vec![];
    for tag in &request.tags {
        paths.push(TagPath::parse(tag).map_err(|error| format!("{tag:?}: {error}"))?);
    }

    let mut reads = vec![];
    let mut refusals: Vec<String> = vec![];
    for tags in paths.chunk_by(|a, b| a.device() == b.device()) {
        let bus = find_bus(site, buses, &tags[0]);
        if let Err(reason) = &bus {
            refusals.push(reason.clone());
        }
        reads.push(read_device(bus, tags, request.fresh, until));
    }
    if refusals.len() == reads.len() {
        return Err(refusals.pop().unwrap_or_default());
    }

    let by_device = join_all(reads).await;
    let samples = (0u32..)
        .zip(by_device.into_iter().flatten())
        .map(|(id, measured)| {
            let why = measured
                .quality_message
                .map(|message| device_message::sanitize(&message).to_string())
                .unwrap_or_default();
            v1::OwnedSample {
                id,
                sample: Some((&measured.sample).into()),
                why,
                unreliable: false,
            }
        });

    Ok(v1::ReadOwnedResponse {
        samples: samples.collect(),
        unrecorded_trips: vec![],
    })
}

fn find_bus(site: &SiteSpec, buses: &BusRegistry, path: &TagPath) -> Result<BusHandle, String> {
    let key = site.tag(path).map(|(device, _)| BusKey {
        segment: path.segment().to_owned(),
        address: device.address.clone(),
    });
    let bus = key
        .and_then(|key| buses.lock().get(&key).cloned())
        .ok_or_else(|| format!("there is no connection to {}", path.device()))?;
    check_lease(&bus)?;
    Ok(bus)
}

fn check_lease(bus: &BusHandle) -> Result<(), String> {
    if bus.is_read_only() {
        Ok(())
    } else {
        bus.check_lease().map_err(String::from)
    }
}

async fn read_device(
    bus: Result<BusHandle, String>,
    paths: &[TagPath],
    is_fresh: bool,
    until: Instant,
) -> Vec<Measured> {
    let bus = match bus {
        Ok(bus) => bus,
        Err(reason) => return vec![bad(BadReason::NotYetRead, reason); paths.len()],
    };

    let device = paths[0].device();
    let tags: Vec<&str> = paths.iter().map(TagPath::tag).collect();
    if !is_fresh {
        return read_after_writes(&bus, device, &tags, until).await;
    }

    let outcome = timeout_at(until, bus.measure(device, &tags)).await;
    // A read that overlapped the end of the lease may have failed for that reason alone.
    let failure = match (check_lease(&bus), outcome) {
        (Ok(()), Ok(Ok(measured))) => return measured,
        (Ok(()), Ok(Err(error))) => bad(BadReason::NotYetRead, error.to_string()),
        (Ok(()), Err(_)) => bad(
            BadReason::Timeout,
            format!("{device} was not read before the request's timeout"),
        ),
        (Err(reason), _) => bad(BadReason::NotYetRead, reason),
    };
    vec![failure; tags.len()]
}

/// Returns the latest samples. A tag that was written after its last reading is read again. If that
/// takes too long, its sample is stale.
async fn read_after_writes(
    bus: &BusHandle,
    device: &str,
    tags: &[&str],
    until: Instant,
) -> Vec<Measured> {
    let mut latest = vec![];
    let mut outdated_places = vec![];
    let mut outdated_tags = vec![];
    for (place, tag) in tags.iter().enumerate() {
        let (mut measured, is_outdated) = bus
            .last_reading(device, tag)
            .unwrap_or_else(|| (bad(BadReason::NotYetRead, String::new()), false));
        if is_outdated || bus.is_read_only() {
            if measured.sample.quality == Quality::Good {
                measured.sample.quality = Quality::Uncertain(UncertainReason::Stale);
                measured.quality_message =
                    Some("the tag may have been written since this reading".into());
            }
            outdated_places.push(place);
            outdated_tags.push(*tag);
        }
        latest.push(measured);
    }

    if outdated_tags.is_empty() {
        return latest;
    }

    let outcome = timeout_at(until, bus.measure(device, &outdated_tags)).await;
    if let Ok(Ok(fresh)) = outcome {
        for (place, measured) in outdated_places.into_iter().zip(fresh) {
            latest[place] = measured;
        }
    }
    latest
}

fn bad(reason: BadReason, message: String) -> Measured {
    Measured {
        sample: Sample {
            time: clock::now(),
            value: None,
            quality: Quality::Bad(reason),
        },
        quality_message: Some(message),
    }
}
