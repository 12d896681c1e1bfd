//! `--limits`: detects a device's limits by testing, and prints them as keys for the site
//! configuration.
//!
//! Each test stays within the limits that the earlier tests found, so that a failure has only one
//! possible cause.

use super::direct::{AFTER_CONNECT_MAX, DirectConnection, PAUSE_DEFAULT, PAUSE_MAX};
use super::{ProbeArgs, ProbeRequest, no_response_error};
use crate::error::CliError;
use crate::output::{JsonLayout, note};
use labkeeper_drivers::modbus::Span;
use labkeeper_model::{BadReason, ErrorCode};
use serde::Serialize;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pauses to test, until one is too short. There are fewer than ten, so the rate limit allows
/// all of them within one second.
const PAUSES_MS: [u64; 8] = [500, 200, 100, 50, 20, 10, 5, 0];
/// The default wait for the device's idle timeout. A device with a shorter one disconnects between
/// two slow polls.
const IDLE_WAIT: Duration = Duration::from_secs(30);

/// The detected limits. The keys are stable. Null means that a test was not run, or that the event
/// did not occur.
#[derive(Debug, Default, Serialize)]
struct Limits {
    after_connect_ms: Option<u128>,
    pause_ms: Option<u128>,
    /// The most registers that one request returned.
    cells_max: Option<u16>,
    /// The error for a request with one more register.
    beyond: Option<String>,
    second_connection: Option<SecondConnection>,
    hangs_up_after_ms: Option<u128>,
}

/// How a device handles a second connection.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum SecondConnection {
    Served,
    EndsFirst,
    Refused,
}

/// Runs the tests with a request that the device accepts, and prints the result.
pub(super) async fn run(args: &ProbeArgs, request: ProbeRequest<'_>) -> Result<(), CliError> {
    let mut device = DirectConnection::new(args);
    let mut limits = Limits::default();
    connect_until_response(&mut device, request).await?;

    if let ProbeRequest::Registers(span) = request {
        limits.after_connect_ms = Some(device.after_connect.as_millis());
        note("testing shorter and shorter pauses");
        limits.pause_ms = Some(shortest_pause(&mut device, request).await.as_millis());
        note("testing long requests");
        let (cells_max, beyond) = longest_request(&mut device, span).await;
        limits.cells_max = Some(cells_max);
        limits.beyond = beyond;
    }

    // Behind a gate, connection tests would measure the gate instead of the device.
    if !args.gate {
        note("testing a second connection");
        limits.second_connection = Some(test_second_connection(args, &mut device, request).await?);
        limits.hangs_up_after_ms =
            idle_timeout(&mut device, request, args.watch.unwrap_or(IDLE_WAIT))
                .await?
                .map(|idle| idle.as_millis());
    }

    if args.client.json {
        args.output().json(&limits, JsonLayout::Document)
    } else {
        args.output()
            .lines(limits.config_lines(args, request).join("\n"))
    }
}

/// Ensures that the connection is open and has had a response. After each timeout, it waits longer
/// on the new connection.
async fn connect_until_response(
    device: &mut DirectConnection<'_>,
    request: ProbeRequest<'_>,
) -> Result<(), CliError> {
    loop {
        match device.send(request).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(message)) => {
                return Err(CliError::failed_with(
                    ErrorCode::DeviceRefused,
                    message,
                    "specify a register that the device has",
                ));
            }
            Err(error)
                if error.reason() == BadReason::Timeout
                    && matches!(request, ProbeRequest::Registers(_))
                    && device.after_connect < AFTER_CONNECT_MAX =>
            {
                device.after_connect += Duration::from_secs(1);
                note(format!(
                    "no response; retrying with a pause of {:?} after connecting",
                    device.after_connect
                ));
            }
            Err(error) => return Err(no_response_error(&error)),
        }
    }
}

async fn responds(device: &mut DirectConnection<'_>, request: ProbeRequest<'_>) -> bool {
    matches!(device.send(request).await, Ok(Ok(_)))
}

async fn shortest_pause(device: &mut DirectConnection<'_>, request: ProbeRequest<'_>) -> Duration {
    let mut shortest_accepted = PAUSE_MAX;
    for pause in PAUSES_MS.map(Duration::from_millis) {
        device.pause = pause;
        if !responds(device, request).await {
            break;
        }
        shortest_accepted = pause;
    }

    device.pause = shortest_accepted.max(PAUSE_DEFAULT);
    shortest_accepted
}

/// Finds the longest accepted request by bisection, starting at the protocol's limit.
async fn longest_request(device: &mut DirectConnection<'_>, span: Span) -> (u16, Option<String>) {
    let protocol_max = if span.first.table.is_bits() {
        2_000
    } else {
        125
    };
    let mut count = (u16::MAX - span.first.address)
        .saturating_add(1)
        .min(protocol_max);

    let mut largest_accepted = 1;
    let mut smallest_rejected = count + 1;
    let mut beyond = None;
    while count > largest_accepted {
        match device
            .send(ProbeRequest::Registers(Span { count, ..span }))
            .await
            .unwrap_or_else(|error| Err(error.to_string()))
        {
            Ok(_) => largest_accepted = count,
            Err(message) => (smallest_rejected, beyond) = (count, Some(message)),
        }
        count = largest_accepted.midpoint(smallest_rejected);
    }

    (largest_accepted, beyond)
}

async fn test_second_connection(
    args: &ProbeArgs,
    first: &mut DirectConnection<'_>,
    request: ProbeRequest<'_>,
) -> Result<SecondConnection, CliError> {
    connect_until_response(first, request).await?;
    let mut second = DirectConnection::new(args);
    second.after_connect = first.after_connect;
    let pause = first.pause;
    sleep(pause).await;

    let started = Instant::now();
    let is_served = responds(&mut second, request).await;
    sleep(pause).await;
    let idle = started.elapsed() + pause;

    if !is_served {
        return Ok(SecondConnection::Refused);
    }
    if responds(first, request).await {
        return Ok(SecondConnection::Served);
    }

    drop(second);
    // This counts as fencing only if a connection that is idle for equally long stays open.
    Ok(if idle_timeout(first, request, idle).await?.is_none() {
        SecondConnection::EndsFirst
    } else {
        SecondConnection::Served
    })
}

async fn idle_timeout(
    device: &mut DirectConnection<'_>,
    request: ProbeRequest<'_>,
    max_wait: Duration,
) -> Result<Option<Duration>, CliError> {
    // The previous test may have closed the connection.
    if !responds(device, request).await {
        connect_until_response(device, request).await?;
    }

    note(format!(
        "waiting {max_wait:.1?} for the device to close the idle connection"
    ));
    let started = Instant::now();
    while started.elapsed() < max_wait {
        sleep(PAUSE_DEFAULT).await;
        if device.is_closed_by_device() {
            return Ok(Some(started.elapsed()));
        }
    }

    Ok(None)
}

impl Limits {
    fn config_lines(&self, args: &ProbeArgs, request: ProbeRequest<'_>) -> Vec<String> {
        let address = &args.address.host_port;
        let mut lines = vec![
            "[devices.NAME]".into(),
            format!("driver = {:?}", args.address.driver.as_str()),
            format!("address = {address:?}"),
        ];
        lines.extend(args.unit.map(|unit| format!("unit_id = {unit}")));

        lines.push(match self.second_connection {
            None => format!("fence = {{ gate = {address:?} }}"),
            Some(SecondConnection::EndsFirst) => "fence = \"single_connection\"  # a second connection closes the first".into(),
            Some(SecondConnection::Refused) => {
                "fence = \"single_connection\"  # a second connection is refused: a frozen owner locks out the next one".into()
            }
            Some(SecondConnection::Served) => "# no fence: the device serves two connections at once; a gate would provide fencing".into(),
        });
        lines.extend(self.second_connection.map(|_| match self.hangs_up_after_ms {
            Some(ms) => format!("# closes an idle connection after about {ms} ms; no key is needed, because the owner reconnects"),
            None => format!("# does not close an idle connection within {:?}", args.watch.unwrap_or(IDLE_WAIT)),
        }));

        let ProbeRequest::Registers(Span { first, .. }) = request else {
            lines.push(format!(
                "\n[devices.NAME.line]\nends = {{ send = {:?}, receive = {:?} }}",
                args.ends.0, args.ends.1
            ));
            return lines;
        };

        lines.push("\n[devices.NAME.modbus]".into());
        let key = if first.table.is_bits() {
            "bits_max"
        } else {
            "registers_max"
        };
        lines.extend(self.cells_max.map(|count| match &self.beyond {
            Some(message) => format!("# {message}\n{key} = {count}  # omit this if the device's register map simply ends there"),
            None => format!("# one request can read {count} registers from {first}"),
        }));

        for (key, ms) in [
            ("pause", self.pause_ms),
            ("after_connect", self.after_connect_ms),
        ] {
            lines.extend(ms.map(|ms| {
                if ms == 0 {
                    format!("# needs no {key}")
                } else {
                    format!("{key} = \"{ms}ms\"")
                }
            }));
        }
        lines
    }
}
