//! `--limits`: what a device bears, found by trying, and printed as the keys that a declaration needs.
//!
//! Each trial keeps to what the ones before it have found, so that a failure has one cause.

use super::direct::{AFTER_CONNECT_MAX, Direct, PAUSE_MAX, PAUSE_USUAL};
use super::{ProbeArgs, Question, unanswered};
use crate::error::CliError;
use crate::output::{Form, note};
use labkeeper_drivers::modbus::Span;
use labkeeper_model::{BadReason, ErrorCode};
use serde::Serialize;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Pauses that are tried, until one is too short: fewer than ten, which may follow each other within a second.
const PAUSES_MS: [u64; 8] = [500, 200, 100, 50, 20, 10, 5, 0];
/// Devices that hang up sooner than this do so between two slow polls.
const IDLE_FOR: Duration = Duration::from_secs(30);

/// What was found. The keys are a promise; null is what was not tried, or did not happen.
#[derive(Debug, Default, Serialize)]
struct Limits {
    after_connect_ms: Option<u128>,
    pause_ms: Option<u128>,
    /// Most cells that one request got.
    cells_max: Option<u16>,
    /// What became of a request for one more.
    beyond: Option<String>,
    second_connection: Option<Second>,
    hangs_up_after_ms: Option<u128>,
}

/// What a device does with a second connection.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Second {
    Served,
    EndsFirst,
    Refused,
}

/// Tries with a question that the device answers, and prints.
pub(super) async fn run(args: &ProbeArgs, question: Question<'_>) -> Result<(), CliError> {
    let (mut device, mut limits) = (Direct::new(args), Limits::default());
    first_answer(&mut device, question).await?;
    if let Question::Cells(span) = question {
        limits.after_connect_ms = Some(device.after_connect.as_millis());
        note("trying shorter and shorter pauses");
        limits.pause_ms = Some(pause(&mut device, question).await.as_millis());
        note("trying long requests");
        let (cells_max, beyond) = longest(&mut device, span).await;
        (limits.cells_max, limits.beyond) = (Some(cells_max), beyond);
    }
    // A gate's connections say nothing about the device.
    if !args.gate {
        note("trying a second connection");
        limits.second_connection = Some(second(args, &mut device, question).await?);
        limits.hangs_up_after_ms = hang_up(&mut device, question, args.watch.unwrap_or(IDLE_FOR)).await?.map(|idle| idle.as_millis());
    }
    if args.client.json {
        args.output().json(&limits, Form::Document)
    } else {
        args.output().line(limits.declaration(args, question).join("\n"))
    }
}

/// Leaves a connection that has answered, waiting longer and longer on a new one.
async fn first_answer(device: &mut Direct<'_>, question: Question<'_>) -> Result<(), CliError> {
    loop {
        match device.ask(question).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(words)) => return Err(CliError::failed_with(ErrorCode::DeviceRefused, words, "name a cell that the device has")),
            Err(error)
                if error.reason() == BadReason::Timeout
                    && matches!(question, Question::Cells(_))
                    && device.after_connect < AFTER_CONNECT_MAX =>
            {
                device.after_connect += Duration::from_secs(1);
                note(format!("no answer; trying {:?} after connecting", device.after_connect));
            }
            Err(error) => return Err(unanswered(&error)),
        }
    }
}

async fn is_answered(device: &mut Direct<'_>, question: Question<'_>) -> bool {
    matches!(device.ask(question).await, Ok(Ok(_)))
}

async fn pause(device: &mut Direct<'_>, question: Question<'_>) -> Duration {
    let mut enough = PAUSE_MAX;
    for pause in PAUSES_MS.map(Duration::from_millis) {
        device.pause = pause;
        if !is_answered(device, question).await {
            break;
        }
        enough = pause;
    }
    device.pause = enough.max(PAUSE_USUAL);
    enough
}

/// By halving, from the protocol's own limit.
async fn longest(device: &mut Direct<'_>, span: Span) -> (u16, Option<String>) {
    let allowed = if span.first.table.is_bits() { 2_000 } else { 125 };
    let mut count = (u16::MAX - span.first.address).saturating_add(1).min(allowed);
    let (mut works, mut fails, mut beyond) = (1, count + 1, None);
    while count > works {
        match device.ask(Question::Cells(Span { count, ..span })).await.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(_) => works = count,
            Err(words) => (fails, beyond) = (count, Some(words)),
        }
        count = works.midpoint(fails);
    }
    (works, beyond)
}

async fn second(args: &ProbeArgs, first: &mut Direct<'_>, question: Question<'_>) -> Result<Second, CliError> {
    first_answer(first, question).await?;
    let mut second = Direct::new(args);
    second.after_connect = first.after_connect;
    let pause = first.pause;
    sleep(pause).await;
    let began = Instant::now();
    let is_served = is_answered(&mut second, question).await;
    sleep(pause).await;
    let idle = began.elapsed() + pause;
    if !is_served {
        return Ok(Second::Refused);
    }
    if is_answered(first, question).await {
        return Ok(Second::Served);
    }
    drop(second);
    // It is a fence only if a connection that is left alone for as long stays open.
    Ok(if hang_up(first, question, idle).await?.is_none() { Second::EndsFirst } else { Second::Served })
}

async fn hang_up(device: &mut Direct<'_>, question: Question<'_>, time: Duration) -> Result<Option<Duration>, CliError> {
    // The connection may have ended during the trial before.
    if !is_answered(device, question).await {
        first_answer(device, question).await?;
    }
    note(format!("waiting {time:.1?} for the device to hang up"));
    let began = Instant::now();
    while began.elapsed() < time {
        sleep(PAUSE_USUAL).await;
        if device.has_hung_up() {
            return Ok(Some(began.elapsed()));
        }
    }
    Ok(None)
}

impl Limits {
    fn declaration(&self, args: &ProbeArgs, question: Question<'_>) -> Vec<String> {
        let address = &args.address.host_port;
        let mut lines =
            vec!["[devices.NAME]".into(), format!("driver = {:?}", args.address.driver.as_str()), format!("address = {address:?}")];
        lines.extend(args.unit.map(|unit| format!("unit_id = {unit}")));
        lines.push(match self.second_connection {
            None => format!("fence = {{ gate = {address:?} }}"),
            Some(Second::EndsFirst) => "fence = \"single_connection\"  # a second connection ends the first".into(),
            Some(Second::Refused) => {
                "fence = \"single_connection\"  # a second one is not served: a frozen owner keeps the next one out".into()
            }
            Some(Second::Served) => "# no fence: a second connection is served beside the first; a gate would be one".into(),
        });
        lines.extend(self.second_connection.map(|_| match self.hangs_up_after_ms {
            Some(ms) => format!("# hangs up after some {ms} ms of silence, which needs no key: the owner connects anew"),
            None => format!("# does not hang up within {:?}", args.watch.unwrap_or(IDLE_FOR)),
        }));
        let Question::Cells(Span { first, .. }) = question else {
            lines.push(format!("\n[devices.NAME.line]\nends = {{ send = {:?}, receive = {:?} }}", args.ends.0, args.ends.1));
            return lines;
        };
        lines.push("\n[devices.NAME.modbus]".into());
        let key = if first.table.is_bits() { "bits_max" } else { "registers_max" };
        lines.extend(self.cells_max.map(|count| match &self.beyond {
            Some(words) => format!("# {words}\n{key} = {count}  # leave it out if the device's map just ends there"),
            None => format!("# {count} cells from {first} come in one request"),
        }));
        for (key, ms) in [("pause", self.pause_ms), ("after_connect", self.after_connect_ms)] {
            lines.extend(ms.map(|ms| if ms == 0 { format!("# needs no {key}") } else { format!("{key} = \"{ms}ms\"") }));
        }
        lines
    }
}
