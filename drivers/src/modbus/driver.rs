//! Implements the driver interface for Modbus: reads and writes tags by their registers.

use super::codec::{EncodedWrite, TagCodec};
use super::write::{FunctionChoice, Writer};
use super::{Framing, LinkOptions, ModbusClient, Span, UnitTarget, fence, plan};
use crate::bus::{BusSpec, UnchangedDevices};
use crate::driver::{
    Delivery, Driver, DriverError, NotSentReason, ReadRequest, Reading, WriteError, WriteRequest,
};
use crate::link::Link;
use crate::send_permit::SendPermit;
use labkeeper_model::site::{DeviceSpec, Fencing, ModbusOptions, Register, WriteFunctions};
use labkeeper_model::{BadReason, Epoch, Name};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The error for a tag without a register. Site validation rejects such tags.
const NO_REGISTER: &str = "the tag has no register";

/// The Modbus TCP or RTU driver for one address.
pub struct ModbusDriver {
    client: ModbusClient,
    devices: Vec<Device>,
    /// The longest timeout of any device.
    timeout: Duration,
    extra_timeout: Duration,
    /// How long a serial line may still carry a response to its previous owner. It is cleared once
    /// the wait has been scheduled.
    initial_wait: Option<Duration>,
}

struct Device {
    name: Name,
    target: UnitTarget,
    options: ModbusOptions,
    functions: FunctionChoice,
    /// The fence register, if the device compares epochs.
    fence: Option<Register>,
    tags: Vec<Option<TagCodec>>,
    /// Whether a late response could give one tag the value of another.
    can_shift: bool,
    /// Whether the unit has no outstanding response.
    is_in_step: bool,
}

impl Device {
    fn new((name, spec): (&Name, &DeviceSpec)) -> Self {
        Self {
            name: name.clone(),
            target: UnitTarget {
                unit_id: spec.unit_id,
                timeout: spec.timeout,
            },
            options: spec.modbus,
            functions: FunctionChoice::new(spec.modbus.write),
            fence: if let Fencing::DeviceToken { register } = spec.fencing {
                Some(register)
            } else {
                None
            },
            tags: spec.tags.values().map(TagCodec::of).collect(),
            can_shift: false,
            is_in_step: false,
        }
    }

    fn spans(&self, tags: &[usize]) -> Vec<(Span, usize)> {
        tags.iter()
            .filter_map(|tag| Some((self.tags[*tag].as_ref()?.span(), *tag)))
            .collect()
    }
}

/// Returns the maximum number of frames in one write to a device: one for each register, or a read
/// and two write functions.
fn frames_max(device: &DeviceSpec) -> u32 {
    let one_by_one = device
        .tags
        .values()
        .filter(|tag| device.modbus.write == WriteFunctions::Single && tag.access.is_writable());
    one_by_one
        .map(|tag| tag.value_type.cells().into())
        .fold(3, u32::max)
}

impl ModbusDriver {
    /// Creates a disconnected driver for the devices of a bus.
    pub fn new(spec: &BusSpec, link: Link) -> Self {
        let devices = spec.devices.values();
        let options = LinkOptions::of(Framing::of(spec.driver), devices.clone());
        let timeout = devices
            .clone()
            .map(|device| device.timeout)
            .max()
            .unwrap_or_default();
        let initial_wait = (options.framing == Framing::Rtu).then_some(timeout);

        // A claim takes at most two frames, and the bus already allows three timeouts. On a serial
        // line, a read that detects an echo may come first.
        let frames =
            devices.map(frames_max).max().unwrap_or(1) + u32::from(options.framing == Framing::Rtu);
        let silence = options
            .after_connect
            .max(options.after_timeout)
            .max(initial_wait.unwrap_or_default());

        // Without transaction numbers, the first read after a timeout is followed by up to two
        // pauses and two repetitions.
        let lacks_numbers = options.framing == Framing::Rtu || options.loose_transaction;
        let recovery = if lacks_numbers {
            4 * timeout + 2 * options.pause
        } else {
            Duration::ZERO
        };

        let tag_count = |unit| {
            spec.devices
                .values()
                .filter(|device| device.unit_id == unit)
                .map(|device| device.tags.len())
                .sum::<usize>()
        };
        let with_shift = |device: Device| Device {
            can_shift: lacks_numbers && tag_count(device.target.unit_id) > 1,
            ..device
        };

        let extra_timeout =
            silence + recovery + options.pause * (frames + 2) + timeout * (frames - 1);
        Self {
            client: ModbusClient::new(link, options),
            devices: spec
                .devices
                .iter()
                .map(Device::new)
                .map(with_shift)
                .collect(),
            timeout,
            extra_timeout,
            initial_wait,
        }
    }

    fn writer<'w>(&'w mut self, device: usize, permit: &'w Arc<SendPermit>) -> Writer<'w> {
        let Device {
            target, functions, ..
        } = &mut self.devices[device];
        Writer {
            client: &mut self.client,
            target: *target,
            functions,
            permit,
        }
    }
}

impl Driver for ModbusDriver {
    type Query = Span;

    fn plan(&self, device: usize, tags: &[usize]) -> Vec<ReadRequest<Span>> {
        plan::plan(
            self.devices[device].spans(tags),
            &self.devices[device].options,
        )
    }

    fn narrow(&self, device: usize, refused: &ReadRequest<Span>) -> Option<Vec<ReadRequest<Span>>> {
        plan::halve(
            self.devices[device].spans(&refused.tags),
            &self.devices[device].options,
        )
    }

    fn extra_timeout(&self) -> Duration {
        self.extra_timeout
    }

    fn quiet_until(&self) -> Option<Instant> {
        Some(self.client.quiet_until())
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        self.client.connect().await?;
        self.client
            .pause_for(self.initial_wait.take().unwrap_or_default());
        Ok(())
    }

    fn is_connected(&self) -> bool {
        self.client.is_connected()
    }

    fn is_closed_by_peer(&self) -> bool {
        self.client.is_closed_by_peer()
    }

    fn needs_claim(&self, device: usize) -> bool {
        self.devices[device].fence.is_some()
    }

    async fn claim(
        &mut self,
        device: usize,
        epoch: Epoch,
        permit: &Arc<SendPermit>,
    ) -> Result<(), WriteError> {
        let not_sent = |error: DriverError| WriteError::NotSent(error.into());
        let register = self.devices[device]
            .fence
            .ok_or_else(|| not_sent(DriverError::permanent("the device has no fence register")))?;
        let data = fence::claim(epoch).map_err(not_sent)?;

        let outcome = self
            .writer(device, permit)
            .write_data(register, &data)
            .await;
        match outcome {
            // A device can refuse for other reasons. Only the stored epoch proves a newer owner.
            Err(WriteError::Refused(refusal)) => {
                let Device { name, target, .. } = &self.devices[device];
                let fence_data = self.client.read(*target, fence::span(register)).await.ok();
                let stored = fence_data.as_ref().and_then(fence::decode_epoch);
                Err(WriteError::Refused(fence::classify_refusal(
                    name.as_str(),
                    epoch,
                    refusal,
                    stored,
                )))
            }
            outcome => outcome,
        }
    }

    async fn read(
        &mut self,
        device: usize,
        request: &ReadRequest<Span>,
    ) -> Result<Vec<Reading>, DriverError> {
        let device = &mut self.devices[device];
        let data = if device.can_shift && !device.is_in_step {
            self.client.read_in_step(device.target, request.query).await
        } else {
            self.client.read(device.target, request.query).await
        };

        // An exception keeps the unit in step, but does not bring it into step.
        device.is_in_step = match &data {
            Ok(_) => true,
            Err(error) => device.is_in_step && error.device_responded(),
        };
        let data = data?;

        let reading = |tag: &usize| {
            let Some(codec) = &device.tags[*tag] else {
                return Reading::Bad(BadReason::Configuration, NO_REGISTER.into());
            };
            match codec.decode(&data, request.query.first.address) {
                Ok(value) => Reading::Value(value),
                Err(error) => Reading::Bad(error.reason(), format!("{}: {error}", codec.source)),
            }
        };
        Ok(request.tags.iter().map(reading).collect())
    }

    fn may_have_ignored_read(&self, _: usize) -> bool {
        true
    }

    async fn write(
        &mut self,
        request: &WriteRequest,
        permit: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        let unencodable = |reason: String| WriteError::NotSent(NotSentReason::Unencodable(reason));
        let codec = self.devices[request.device].tags[request.tag]
            .as_ref()
            .ok_or_else(|| unencodable(NO_REGISTER.into()))?;
        let source = codec.source;
        let change = codec
            .encode(&request.value)
            .map_err(|reason| unencodable(format!("{source}: {reason}")))?;

        let mut writer = self.writer(request.device, permit);
        match change {
            EncodedWrite::Whole(data) => writer.write_data(source.first, &data).await?,
            EncodedWrite::Bits { mask, bits } if source.read_modify_write => {
                writer.read_modify_write(source.first, mask, bits).await?
            }
            EncodedWrite::Bits { mask, bits } => {
                writer.write_masked(source.first, mask, bits).await?
            }
        }

        Ok(Delivery::Confirmed)
    }

    /// The query is a start address and a count, such as `holding:0+20`. The response is the raw
    /// data as JSON.
    async fn probe(&mut self, unit_id: u8, query: &str) -> Result<String, DriverError> {
        let span = query.split_once('+').and_then(|(first, count)| {
            Some(Span {
                first: Register::parse(first)?,
                count: count.parse().ok()?,
            })
        });
        let span =
            span.filter(|span| (1..=plan::read_count_max(span.first.table)).contains(&span.count));
        let span = span.ok_or_else(|| {
            DriverError::permanent(format!(
                "{query:?} is not a range for one request, such as holding:0+20"
            ))
        })?;

        let target = UnitTarget {
            unit_id,
            timeout: self.timeout,
        };
        let data = self.client.read(target, span).await?;
        Ok(serde_json::to_string(&data).expect("a list of numbers or booleans always serializes"))
    }

    async fn inherit(
        &mut self,
        old: &mut Self,
        unchanged: &UnchangedDevices,
    ) -> Result<(), DriverError> {
        self.client.inherit(&mut old.client);
        self.initial_wait = old.initial_wait;

        for (&from, &to) in unchanged {
            old.devices[from].can_shift = self.devices[to].can_shift;
            std::mem::swap(&mut self.devices[to], &mut old.devices[from]);
        }
        Ok(())
    }

    async fn shut_down(&mut self, _: &Arc<SendPermit>) {
        self.client.shut_down().await;
    }

    fn close(&mut self) {
        self.client.close();
    }
}
