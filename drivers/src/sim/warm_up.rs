//! Runs a device through a scripted period before the plant starts, and records its tags. The demo
//! imports these samples as history. The live values then continue from the last sample, because
//! the same model produces both. Does no I/O.

use super::device::Device;
use crate::modbus::RawData;
use crate::modbus::register::Layout;
use crate::scale::Scale;
use labkeeper_model::site::{DeviceSpec, Register, TagSpec};
use labkeeper_model::{Name, Timestamp, Value};

/// A write of the script: the seconds since the start, the device, the tag, and the value. A bool
/// is 0 or 1.
pub type ScriptedWrite = (u32, &'static str, &'static str, f64);

/// The period that the devices run through before the plant starts.
#[derive(Clone, Copy, Debug)]
pub struct WarmUp {
    /// The number of samples of each tag.
    pub samples: u32,
    /// The seconds between two samples, at most 60.
    pub interval_s: u32,
    /// The writes. One that names no configured tag, or that the device refuses, has no effect.
    pub script: &'static [ScriptedWrite],
}

/// The samples of one tag during the warm-up.
#[derive(Clone, Debug, PartialEq)]
pub struct WarmUpSeries {
    /// The tag's path.
    pub tag: String,
    /// One value for the end of each interval. The last one is the value at which the plant starts.
    pub values: Vec<f64>,
}

impl WarmUp {
    /// Advances `device` through the whole period. Returns the samples of its tags that hold
    /// numbers or bools.
    pub(super) fn run(
        self,
        name: &Name,
        spec: &DeviceSpec,
        device: &mut Device,
    ) -> Vec<WarmUpSeries> {
        let series = |tag: &Name| WarmUpSeries {
            tag: format!(
                "{}/{}/{}",
                spec.segment.as_str(),
                name.as_str(),
                tag.as_str()
            ),
            values: vec![],
        };
        let mut recorded: Vec<WarmUpSeries> = spec.tags.keys().map(series).collect();
        for index in 0..self.samples {
            for (at_s, device_name, tag, value) in self.script {
                if at_s.checked_div(self.interval_s) == Some(index)
                    && *device_name == name.as_str()
                    && let Some(tag) = spec.tags.get(*tag)
                {
                    let _ = write(device, tag, *value);
                }
            }
            device.step(f64::from(self.interval_s));
            for (series, tag) in recorded.iter_mut().zip(spec.tags.values()) {
                series.values.extend(read(device, tag));
            }
        }
        recorded.retain(|series| series.values.len() == self.samples as usize);
        recorded
    }
}

fn location(tag: &TagSpec) -> Option<(Register, Layout)> {
    let source = tag.source.register()?;
    Some((
        source.first,
        Layout {
            value_type: source.stored_type(tag.value_type),
            word_order: source.word_order,
            scale: Scale::of(tag),
        },
    ))
}

fn write(device: &mut Device, tag: &TagSpec, value: f64) -> Option<()> {
    let (first, layout) = location(tag)?;
    let data = if first.table.is_bits() {
        RawData::Bits(vec![value > 0.0])
    } else {
        RawData::Words(layout.encode(&Value::F64(value)).ok()?)
    };
    device.write(first, &data).ok()
}

fn read(device: &Device, tag: &TagSpec) -> Option<f64> {
    let (first, layout) = location(tag)?;
    match layout
        .decode(
            &device.peek(Timestamp(0), first, layout.value_type.cells())?,
            0,
        )
        .ok()?
    {
        Value::Bool(is_on) => Some(f64::from(u8::from(is_on))),
        other => other.as_f64(),
    }
}
