//! The demo's simulated history: the hour before its start, in which the vacuum stand is pumped
//! down and the furnace is heated.
//!
//! The simulator runs its models through that hour before it serves them, and writes the samples to
//! a file. A new demo imports the file.

use labkeeper_drivers::sim::{WarmUp, WarmUpSeries};
use labkeeper_proto::v1;

/// An hour, with about one sample for each pixel of a plot. The furnace is still heating at its
/// end, so that the live values move.
pub(super) const WARM_UP: WarmUp = WarmUp {
    samples: 720,
    interval_s: 5,
    script: &[
        (0, "psu-1", "voltage_setpoint", 12.0),
        (0, "psu-1", "output_enabled", 1.0),
        (300, "stand-1", "roughing_pump", 1.0),
        (300, "stand-1", "bypass_valve", 1.0),
        (600, "stand-1", "bypass_valve", 0.0),
        (600, "stand-1", "backing_valve", 1.0),
        (660, "stand-1", "turbo_pump", 1.0),
        (780, "stand-1", "gate_valve", 1.0),
        (420, "gas-1", "argon_setpoint", 200.0),
        (480, "furnace-1", "ramp", 0.4),
        (480, "furnace-1", "zone1_setpoint", 400.0),
        (480, "furnace-1", "zone2_setpoint", 480.0),
        (480, "furnace-1", "zone3_setpoint", 320.0),
        (2_520, "furnace-1", "ramp", 0.2),
        (2_520, "furnace-1", "zone1_setpoint", 750.0),
        (2_520, "furnace-1", "zone2_setpoint", 850.0),
        (2_520, "furnace-1", "zone3_setpoint", 650.0),
    ],
};

/// The computed tag of the site file, its two inputs, and the pressure in mbar above which it uses
/// the first input.
const PRESSURE: &str = "vacuum/chamber/pressure";
const GAUGES: [&str; 2] = ["vacuum/stand-1/gauge_low", "vacuum/stand-1/gauge_high"];
const CROSSOVER_MBAR: f64 = 1e-3;

/// Builds the request that imports `recorded`. [`set_times`] completes it.
pub(super) fn import_request(recorded: &[WarmUpSeries]) -> v1::IngestHistoryRequest {
    let history = |series: &WarmUpSeries| v1::TagHistory {
        tag: series.tag.clone(),
        value: series
            .values
            .iter()
            .flat_map(|value| value.to_le_bytes())
            .collect(),
        ..Default::default()
    };

    let pressure = chamber_pressure(recorded);
    v1::IngestHistoryRequest {
        tags: recorded
            .iter()
            .chain(pressure.as_ref())
            .map(history)
            .collect(),
        actor: "demo".to_owned(),
        source: "a simulation".to_owned(),
        ..Default::default()
    }
}

/// Gives the samples their times, with the last one at `end_ms`.
pub(super) fn set_times(request: &mut v1::IngestHistoryRequest, end_ms: i64) {
    let interval_ms = i64::from(WARM_UP.interval_s) * 1_000;
    let time_ms: Vec<u8> = (0..i64::from(WARM_UP.samples))
        .rev()
        .flat_map(|age| (end_ms - age * interval_ms).to_le_bytes())
        .collect();
    for history in &mut request.tags {
        history.time_ms.clone_from(&time_ms);
    }
}

/// Derives the history of the computed tag, which the simulator does not evaluate.
fn chamber_pressure(recorded: &[WarmUpSeries]) -> Option<WarmUpSeries> {
    let [pirani, ion] = GAUGES.map(|tag| recorded.iter().find(|series| series.tag == tag));
    let values = pirani?
        .values
        .iter()
        .zip(&ion?.values)
        .map(|(&pirani, &ion)| if pirani > CROSSOVER_MBAR { pirani } else { ion });
    Some(WarmUpSeries {
        tag: PRESSURE.to_owned(),
        values: values.collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::demo::plan::Plan;
    use labkeeper_config::SiteFile;
    use labkeeper_drivers::sim::{Bind, Plant, PlantOptions};

    #[tokio::test]
    async fn warm_up_pumps_the_chamber_down_and_applies_every_write() {
        let text = Plan::new(3, 7600)
            .expect("a plan")
            .site_toml()
            .expect("a text");
        let site = SiteFile::parse(&text, "site.toml")
            .expect("a valid file")
            .site;
        let options = PlantOptions {
            bind: Bind::Loopback,
            warm_up: Some(WARM_UP),
            ..PlantOptions::default()
        };
        let plant = Plant::start(&site.devices, options).await.expect("a plant");
        let recorded = plant.warm_up_series();

        for (at_s, device, tag, value) in WARM_UP.script {
            let series = recorded
                .iter()
                .find(|series| series.tag.ends_with(&format!("/{device}/{tag}")))
                .expect(tag);
            let sample = series.values[(at_s / WARM_UP.interval_s) as usize];
            assert!(
                (sample - value).abs() < 1e-6,
                "{device} refused {tag} = {value}"
            );
        }
        let pressure = chamber_pressure(recorded).expect("both gauges").values;
        assert!(
            pressure[0] > 1_000.0 && pressure[pressure.len() - 1] < 1e-6,
            "{pressure:?}"
        );
        let mut request = import_request(recorded);
        set_times(&mut request, 7_200_000);
        for history in request.tags {
            assert!(
                site.tags().any(|(path, ..)| path.as_str() == history.tag),
                "{} is not configured",
                history.tag
            );
            assert_eq!(history.time_ms.len(), history.value.len());
            assert!(history.time_ms.ends_with(&7_200_000_i64.to_le_bytes()));
        }
    }
}
