//! Probes a configured device. The query is sent on the owner's connection, between two polls.
//!
//! ```text
//!   client ──► any node ──no device has the address─────► empty response; no connection is opened
//!                  ├──────this node has the bus─────────► the driver, which allows only read-only queries
//!                  └──────another node owns the segment─► forwarded to that node, at most once
//! ```

use crate::commit::authorize_via_log_at;
use crate::error::ApiError;
use crate::services::Services;
use crate::tree;
use labkeeper_field::segment::bus_registry::BusKey;
use labkeeper_model::access::{AccessTarget, Permission};
use labkeeper_model::site::{DeviceSpec, Fencing, SiteSpec};
use labkeeper_model::{ErrorCode, Name, Scope};
use labkeeper_proto::v1;
use labkeeper_proto::v1::device_service_client::DeviceServiceClient;
use labkeeper_raft::Cluster;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use tonic::{Response, Status};

/// Limits probes to ten per second for all clients together. At 20 ms per probe, that uses a fifth
/// of a serial line's capacity.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// How long a probe may wait in the queue. It allows for twenty probes ahead of it.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum length of a query. Instruments with the smallest input buffers still accept it.
const QUERY_BYTES_MAX: usize = 256;

/// Held by the probe that this node sends next.
static PROBE_LOCK: Mutex<()> = Mutex::const_new(());

/// Finds the device at the request's address, and sends it the query if there is one.
///
/// # Errors
/// Fails if the caller is not authorized, the owner is unreachable, or the device or its driver
/// refuses the query.
pub async fn probe(
    services: &Services,
    request: v1::ProbeDeviceRequest,
) -> Result<v1::ProbeDeviceResponse, Status> {
    let site = services.cluster.read(|machine| machine.site().clone());
    let Some(found) = find_device_at(&site, &request.address).await else {
        return Ok(Default::default());
    };
    let (name, device) = services.choose_area(&site, found)?;
    services
        .authorize_probe(&site, name, device, &request)
        .await?;

    let owner = services.cluster.read(|machine| {
        let (_, ownership) = machine
            .ownerships()
            .find(|(segment, _)| *segment == device.segment.as_str())?;
        machine
            .nodes()
            .get(&ownership.owner?)
            .map(|node| (node.name.to_string(), node.grpc.clone()))
    });

    let unopened = services.cluster.read(|machine| {
        machine
            .unopened_by_owner(device.segment.as_str())
            .remove(name)
    });
    let answers = match &owner {
        _ if request.question.is_empty() => vec![],
        // At that owner, the address may lead to another instrument.
        _ if let Some(reason) = unopened => {
            let message = format!("{name} is not controlled: {reason}");
            return Err(ApiError::new(ErrorCode::NotOwner, message).into());
        }
        Some((node, address)) if node != services.status.me.name.as_str() && !request.passed_on => {
            let unreachable = |error| {
                ApiError::new(
                    ErrorCode::NodeUnreachable,
                    format!("{node} at {address}: {error}"),
                )
            };

            let mut owner = DeviceServiceClient::new(
                services
                    .cluster
                    .channel(address)
                    .await
                    .map_err(unreachable)?,
            );

            let forwarded = owner.probe_device(v1::ProbeDeviceRequest {
                passed_on: true,
                ..request
            });
            return tree::await_forwarded(node, forwarded)
                .await
                .map(Response::into_inner);
        }
        _ => services.send_probe(name, device, &request).await?,
    };

    let (owner, _) = owner.unwrap_or_default();
    Ok(v1::ProbeDeviceResponse {
        device: name.to_string(),
        driver: device.driver.as_str().into(),
        owner,
        answers,
    })
}

/// Refuses a call that opens its own connection to a device. A rehearsal has the addresses and the
/// secrets of the real site.
pub(crate) fn refuse_in_rehearsal(cluster: &Cluster) -> Result<(), ApiError> {
    if cluster.is_rehearsal() {
        Err(ApiError::new(
            ErrorCode::Rehearsal,
            "a rehearsal contacts no device",
        ))
    } else {
        Ok(())
    }
}

impl Services {
    /// If several areas use the address of a device, returns the device in this node's area.
    fn choose_area<'a>(
        &self,
        site: &'a SiteSpec,
        (name, device): (&'a Name, &'a DeviceSpec),
    ) -> Result<(&'a Name, &'a DeviceSpec), ApiError> {
        let mut reused = site.reused_addresses_of(device.segment.as_str());
        let Some(users) = reused.remove(device.address.as_str()) else {
            return Ok((name, device));
        };

        let own = self.cluster.read(|machine| {
            let (id, me) = machine.node_by_name(self.status.me.name.as_str())?;
            users.into_iter().find(|(_, user)| {
                machine.is_host_of(site, me, user) && machine.opening_refusal(id, user).is_none()
            })
        });
        own.ok_or_else(|| {
            let message = format!(
                "several segments use {}; send the request to a node that reaches only the instrument that you mean",
                device.address
            );
            ApiError::new(ErrorCode::BadRequest, message)
        })
    }

    /// Authorizes a probe. A different unit id at the same address is a different device. Probing a
    /// unit that is not configured requires the permission on the whole site.
    async fn authorize_probe(
        &self,
        site: &SiteSpec,
        name: &Name,
        device: &DeviceSpec,
        request: &v1::ProbeDeviceRequest,
    ) -> Result<(), ApiError> {
        let unit = request.unit.unwrap_or(device.unit_id.into());
        let mut on_bus = site.devices.iter().filter(|(_, other)| {
            (&other.segment, &other.address) == (&device.segment, &device.address)
        });
        let scope = on_bus
            .find(|(_, other)| u32::from(other.unit_id) == unit)
            .map(|(name, _)| Scope::Device(name.clone()));
        let target = scope
            .as_ref()
            .map_or_else(|| format!("unit {unit} beside {name}"), Scope::to_string);
        let access_target = scope.map_or(AccessTarget::Site, AccessTarget::Scope);

        if request.question.is_empty() {
            return self
                .cluster
                .auth()
                .require_permission(Permission::Configure, &access_target);
        }
        if request.question.len() > QUERY_BYTES_MAX {
            return Err(ApiError::new(
                ErrorCode::BadRequest,
                format!("question: more than {QUERY_BYTES_MAX} bytes"),
            ));
        }

        authorize_via_log_at(
            &self.cluster,
            Permission::Configure,
            access_target,
            "ProbeDevice",
            &target,
            &request.question,
        )
        .await
    }

    async fn send_probe(
        &self,
        name: &Name,
        device: &DeviceSpec,
        request: &v1::ProbeDeviceRequest,
    ) -> Result<Vec<String>, ApiError> {
        let unit = request.unit.map_or(Ok(device.unit_id), u8::try_from);
        let unit = unit.map_err(|_| ApiError::new(ErrorCode::BadRequest, "unit: more than 255"))?;

        let bus = self
            .status
            .buses
            .lock()
            .get(&BusKey {
                segment: device.segment.to_string(),
                address: device.address.clone(),
            })
            .cloned();
        let bus = bus.ok_or_else(|| {
            ApiError::new(
                ErrorCode::NotOwner,
                format!("no node is connected to {name} at the moment"),
            )
        })?;

        let guard = timeout(QUEUE_TIMEOUT, PROBE_LOCK.lock())
            .await
            .map_err(|_| ApiError::new(ErrorCode::Overloaded, "too many concurrent probes"))?;
        sleep(PROBE_INTERVAL).await;
        drop(guard);

        let response = bus
            .probe(unit, &request.question)
            .await
            .map_err(|error| ApiError::new(error.code(), format!("{name}: {error}")))?;
        Ok(labkeeper_field::descriptor(device).probe_answers(response))
    }
}

/// Finds the first configured device that has the address, or whose fencing gate has it. Two
/// addresses match if their text is equal or if they resolve to the same host and port.
pub(crate) async fn find_device_at<'a>(
    site: &'a SiteSpec,
    address: &str,
) -> Option<(&'a Name, &'a DeviceSpec)> {
    let (_, port) = address.rsplit_once(':')?;

    let mut same_port = vec![];
    for (name, device) in &site.devices {
        let gate = if let Fencing::Gate { address } = &device.fencing {
            Some(address)
        } else {
            None
        };
        for configured in gate
            .into_iter()
            .chain([&device.address])
            .filter(|configured| configured.ends_with(port))
        {
            if configured == address {
                return Some((name, device));
            }
            same_port.push((configured.clone(), name, device));
        }
    }

    for (name, device) in &site.devices {
        if !labkeeper_field::capabilities(device).has_address {
            same_port.extend(
                network_address(&device.address, port).map(|configured| (configured, name, device)),
            );
        }
    }

    let requested = if same_port.is_empty() {
        vec![]
    } else {
        resolve(address).await
    };
    for (configured, name, device) in same_port {
        if resolve(&configured)
            .await
            .iter()
            .any(|host| requested.contains(host))
        {
            return Some((name, device));
        }
    }

    None
}

/// Returns the host and the port of a VISA resource or a serial server. An instrument with VXI-11
/// or `HiSLIP` also takes commands at other ports, so it gets `any_port`.
fn network_address(link: &str, any_port: &str) -> Option<String> {
    if let Some((_, server)) = link.split_once("://") {
        return Some(server.to_owned());
    }

    match link.to_ascii_lowercase().split("::").collect::<Vec<_>>()[..] {
        [kind, host, port, "socket"] if kind.starts_with("tcpip") => Some(format!("{host}:{port}")),
        [kind, host, ..] if kind.starts_with("tcpip") => {
            Some(format!("{}:{any_port}", host.split(',').next()?))
        }
        _ => None,
    }
}

async fn resolve(address: &str) -> Vec<SocketAddr> {
    tokio::net::lookup_host(address)
        .await
        .map(Iterator::collect)
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::{DriverKind, PythonLink};

    #[tokio::test]
    async fn instrument_of_a_python_driver_is_found_behind_its_link() {
        for (link, address, ports) in [
            (
                PythonLink::Visa,
                "TCPIP0::127.0.0.1::5025::SOCKET",
                [true, false],
            ),
            (
                PythonLink::Visa,
                "TCPIP::127.0.0.1::hislip0::INSTR",
                [true, true],
            ),
            (PythonLink::Serial, "rfc2217://127.0.0.1:502", [false, true]),
            (PythonLink::Visa, "GPIB0::24::INSTR", [false, false]),
        ] {
            let mut device = DeviceSpec {
                driver: DriverKind::Python,
                address: address.to_owned(),
                ..DeviceSpec::default()
            };
            device.python.get_or_insert_default().link = link;
            let site = SiteSpec {
                devices: [(Name::new("meter").expect("a name"), device)].into(),
                ..SiteSpec::default()
            };
            let found = [
                find_device_at(&site, "127.0.0.1:5025").await.is_some(),
                find_device_at(&site, "127.0.0.1:502").await.is_some(),
            ];
            assert_eq!(found, ports, "{address}");
        }
    }
}
