//! Reads a device for a user who is choosing its tags. The owner of its segment does that, because
//! other nodes may not reach the device.
//!
//! `labkeeper_drivers::explore` decides whether to use the owner's connection or a new one.

use crate::auth::caller;
use crate::commit::authorize_via_log;
use crate::device::{find_device_at, refuse_in_rehearsal};
use crate::error::ApiError;
use crate::presets::try_catch_up;
use crate::services::Services;
use crate::site_edit::check_editable;
use crate::tree;
use labkeeper_config::{ConfigError, parse_device, tag_keys};
use labkeeper_field::explore::{Catalog, ControlledDevice, Exploration, Reading, Variable};
use labkeeper_field::segment::bus_registry::BusKey;
use labkeeper_machine::Machine;
use labkeeper_machine::ownership::reaches;
use labkeeper_model::access::Permission;
use labkeeper_model::site::{DeviceSpec, SiteSpec};
use labkeeper_model::{ErrorCode, Name, Value};
use labkeeper_proto::v1;
use labkeeper_proto::v1::site_edit_service_client::SiteEditServiceClient;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;
use tokio::time::timeout;
use tonic::{Response, Status};

/// The time for one request, including its wait for others. It ends before a forwarding node gives
/// up.
const EXPLORE_TIMEOUT: Duration = Duration::from_secs(7);
/// A form repeats its request every second. One audit entry stands for the repetitions in this
/// time, so that they do not fill the log.
const AUDIT_INTERVAL: Duration = Duration::from_secs(60);
/// The longest query, in bytes. It is also the reason of the audit entry, which has this limit.
const QUERY_BYTES_MAX: usize = 500;
/// The longest table of a device, in bytes. One with all keys of its driver has a tenth of that.
const DEVICE_BYTES_MAX: usize = 16 << 10;
/// The most suggestions and notes of a response. A user cannot choose among more.
const TAGS_MAX: usize = 1_000;
const NOTES_MAX: usize = 3;

/// A node explores one device at a time, which bounds the requests that any device receives.
static EXPLORE_LOCK: Mutex<()> = Mutex::const_new(());
/// When each user's query of each address was last audited. Entries are dropped after
/// [`AUDIT_INTERVAL`].
static AUDITED: parking_lot::Mutex<BTreeMap<[String; 3], Instant>> =
    parking_lot::Mutex::new(BTreeMap::new());

/// Suggests tags for a device, with their present values.
///
/// # Errors
/// Fails if editing is switched off, the request is invalid, or the device does not respond.
pub async fn explore(
    services: &Services,
    request: v1::ExploreDeviceRequest,
) -> Result<v1::ExploreDeviceResponse, Status> {
    if request.query.len() > QUERY_BYTES_MAX || request.json.len() > DEVICE_BYTES_MAX {
        let message = format!(
            "the query may have {QUERY_BYTES_MAX} bytes, and the device {DEVICE_BYTES_MAX}"
        );
        return Err(ApiError::new(ErrorCode::BadRequest, message).into());
    }

    let device = parse_device(&request.json).map_err(|error| invalid_device(&error))?;
    refuse_in_rehearsal(&services.cluster)?;
    // A node that is behind could connect to a device that the site has just begun to control.
    try_catch_up(&services.cluster).await?;
    services.cluster.read(check_editable)?;

    let site = services.cluster.read(|machine| machine.site().clone());
    let found = find_device_at(&site, &device.address).await;
    let controlled = found
        .and_then(|found| {
            let cluster = &services.cluster;
            cluster.read(|machine| user_in_area(machine, &site, found, &device.segment))
        })
        .map(|(name, spec)| {
            let key = BusKey {
                segment: spec.segment.to_string(),
                address: spec.address.clone(),
            };
            ControlledDevice {
                name: name.clone(),
                spec: spec.clone(),
                bus: services.status.buses.lock().get(&key).cloned(),
            }
        });

    let exploration = Exploration {
        device,
        query: request.query.trim().to_owned(),
        controlled,
        access: services.status.devices.clone(),
    };
    audit(services, &exploration).await?;

    let segment = &exploration
        .controlled
        .as_ref()
        .map_or(&exploration.device, |controlled| &controlled.spec)
        .segment;
    let owner = services.cluster.read(|machine| {
        let (_, ownership) = machine
            .ownerships()
            .find(|(name, _)| *name == segment.as_str())?;
        machine
            .nodes()
            .get(&ownership.owner?)
            .map(|node| (node.name.to_string(), node.grpc.clone()))
    });

    let me = services.status.me.name.as_str();
    if let Some((node, address)) = owner.filter(|(node, _)| node != me && !request.passed_on) {
        let unreachable = |error| {
            ApiError::new(
                ErrorCode::NodeUnreachable,
                format!("{node} at {address}: {error}"),
            )
        };

        let mut owner = SiteEditServiceClient::new(
            services
                .cluster
                .channel(&address)
                .await
                .map_err(unreachable)?,
        );

        let forwarded = owner.explore_device(v1::ExploreDeviceRequest {
            passed_on: true,
            ..request
        });
        return tree::await_forwarded(&node, forwarded)
            .await
            .map(Response::into_inner);
    }

    let exploring = async {
        let _guard = EXPLORE_LOCK.lock().await;
        exploration.run().await
    };
    let too_slow = |_| {
        ApiError::new(
            ErrorCode::DeviceTimeout,
            format!("the probe took more than {EXPLORE_TIMEOUT:?}; ask for fewer values"),
        )
    };

    let catalog = timeout(EXPLORE_TIMEOUT, exploring)
        .await
        .map_err(too_slow)?;
    let catalog = catalog.map_err(|error| ApiError::new(error.code(), error.to_string()))?;

    Ok(v1::ExploreDeviceResponse {
        node: me.to_owned(),
        repeatable: exploration.is_repeatable(),
        configured_as: exploration
            .controlled
            .map(|controlled| controlled.name.to_string())
            .unwrap_or_default(),
        ..to_wire(&catalog)
    })
}

/// Returns the device that the address of `found` leads to from a segment. A private address leads
/// to another instrument in an area that shares no node with it.
fn user_in_area<'a>(
    machine: &Machine,
    site: &'a SiteSpec,
    found: (&'a Name, &'a DeviceSpec),
    segment: &Name,
) -> Option<(&'a Name, &'a DeviceSpec)> {
    let (_, first) = found;
    if !first.is_address_reusable() || !site.segments.contains_key(segment) {
        return Some(found);
    }

    let users = || {
        let devices = site.devices.iter();
        devices.filter(|(_, device)| device.address == first.address)
    };
    let shares_node = |device: &DeviceSpec| {
        let mut nodes = machine.nodes().values();
        nodes.any(|node| reaches(node, segment) && machine.is_host_of(site, node, device))
    };

    users()
        .find(|(_, device)| device.segment == *segment)
        .or_else(|| users().find(|(_, device)| shares_node(device)))
}

/// Authorizes the request through the log, unless it repeats a recent one that cannot change the
/// device.
async fn audit(services: &Services, exploration: &Exploration) -> Result<(), ApiError> {
    let key = [
        caller().name(""),
        exploration.device.address.clone(),
        exploration.query.clone(),
    ];
    AUDITED.lock().retain(|_, at| at.elapsed() < AUDIT_INTERVAL);
    if exploration.is_repeatable() && AUDITED.lock().contains_key(&key) {
        return Ok(());
    }

    authorize_via_log(
        &services.cluster,
        Permission::Configure,
        "ExploreDevice",
        &key[1],
        &key[2],
    )
    .await?;

    AUDITED.lock().insert(key, Instant::now());
    Ok(())
}

fn invalid_device(error: &ConfigError) -> ApiError {
    let errors = error.findings.iter().filter(|finding| finding.is_error());
    let lines =
        errors.map(|finding| format!("{}: {}; {}", finding.key, finding.message, finding.remedy));
    ApiError::new(ErrorCode::BadRequest, lines.collect::<Vec<_>>().join("\n"))
}

fn to_wire(catalog: &Catalog) -> v1::ExploreDeviceResponse {
    let remarks = catalog.warnings.iter().chain(&catalog.skipped);
    let mut notes: Vec<String> = remarks
        .clone()
        .take(NOTES_MAX)
        .map(|(name, text)| format!("{name}: {text}"))
        .collect();
    notes.extend(
        remarks
            .count()
            .checked_sub(NOTES_MAX)
            .filter(|more| *more > 0)
            .map(|more| format!("and {more} more")),
    );

    if catalog.variables.len() > TAGS_MAX {
        notes.push(format!(
            "only {TAGS_MAX} of {} values are shown; narrow the query",
            catalog.variables.len()
        ));
    }

    v1::ExploreDeviceResponse {
        tags: catalog
            .variables
            .iter()
            .take(TAGS_MAX)
            .map(suggestion)
            .collect(),
        device_keys: catalog
            .keys
            .iter()
            .map(|(key, value)| ((*key).to_owned(), value.clone()))
            .collect(),
        notes,
        ..Default::default()
    }
}

fn suggestion(Variable { name, tag, reading }: &Variable) -> v1::SuggestedTag {
    let text = |value: &Value| match value {
        Value::Text(text) => text.clone(),
        other => tag
            .labels
            .label(other)
            .map_or_else(|| other.to_string(), str::to_owned),
    };

    let (value, problem) = match reading {
        None => (String::new(), "it cannot be read".to_owned()),
        Some(
            Reading::Value(value) | Reading::Timestamped(value, _) | Reading::UnknownAge(value),
        ) => (text(value), String::new()),
        Some(Reading::Array(array)) => (array.summary(), String::new()),
        Some(Reading::Bad(_, message)) => (String::new(), message.clone()),
        Some(Reading::Degraded { value, message, .. }) => (
            value.as_ref().map(text).unwrap_or_default(),
            message.clone(),
        ),
    };

    v1::SuggestedTag {
        source: name.clone(),
        json: tag_keys(tag),
        value,
        problem,
    }
}
