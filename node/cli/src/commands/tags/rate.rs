//! Parses and formats the rate of a ramp, such as `1/min` or `0.5 K/s`.

use crate::error::CliError;
use crate::output::value;
use labkeeper_model::ErrorCode;
use std::str::FromStr;

/// The units in which a difference of one is the same temperature.
const KELVIN_STEPS: [&str; 4] = ["K", "degC", "°C", "C"];

/// A rate as the user typed it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Rate {
    pub(crate) per_s: f64,
    /// The unit before the last slash. It is empty if the user gave none.
    pub(crate) unit: String,
}

impl Rate {
    /// Checks that the rate was given in the tag's unit. Nothing is converted, so a rate in
    /// another unit would be wrong by a factor.
    pub(crate) fn check_unit(&self, tag: &str, tag_unit: &str) -> Result<(), CliError> {
        let are_kelvin_steps =
            KELVIN_STEPS.contains(&self.unit.as_str()) && KELVIN_STEPS.contains(&tag_unit);
        if self.unit.is_empty() || self.unit == tag_unit || are_kelvin_steps {
            return Ok(());
        }

        let actual = if tag_unit.is_empty() {
            "has no unit".to_owned()
        } else {
            format!("is in {tag_unit}")
        };
        Err(CliError::usage(
            ErrorCode::BadRequest,
            format!("the ramp changes by {}, but {tag} {actual}", self.unit),
            &format!("give the rate in the tag's unit, such as --ramp 1{tag_unit}/min"),
        ))
    }
}

impl FromStr for Rate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(per_s) = text.parse() {
            let unit = String::new();
            return Ok(Self { per_s, unit });
        }
        parse_with_time(text)
            .ok_or_else(|| "expected a rate such as 0.5/s, 1/min, 10/h or 2K/min".to_owned())
    }
}

fn parse_with_time(text: &str) -> Option<Rate> {
    let (amount, time) = text.trim().rsplit_once('/')?;
    let seconds = match time.trim() {
        "s" | "sec" | "second" => 1.0,
        "min" | "minute" => 60.0,
        "h" | "hr" | "hour" => 3_600.0,
        _ => return None,
    };

    // The longest number at the start, so that `1e-3` keeps its exponent and `1eV` its unit.
    let (number, unit) = (1..=amount.len()).rev().find_map(|end| {
        let (number, unit) = amount.split_at_checked(end)?;
        Some((number.parse::<f64>().ok()?, unit.trim()))
    })?;
    // The rest of a malformed number, as in `0,5`, is not a unit.
    if unit.starts_with(|c: char| c.is_ascii_digit() || c == ',' || c == '.') {
        return None;
    }

    Some(Rate {
        per_s: number / seconds,
        unit: unit.to_owned(),
    })
}

/// Formats a rate with the tag's unit, and with the unit of time in which it is a round number.
pub(crate) fn describe(per_s: f64, unit: &str) -> String {
    let is_round = |amount: f64| {
        let hundredths = amount * 100.0;
        (0.1..60.0).contains(&amount) && (hundredths - hundredths.round()).abs() < 1e-6
    };
    let per_minute = (per_s * 60.0, "min");
    let per_second = (per_s, "s");
    let fallback = if per_s >= 1.0 { per_second } else { per_minute };
    let (amount, time) = [per_minute, per_second, (per_s * 3_600.0, "h")]
        .into_iter()
        .find(|(amount, _)| is_round(*amount))
        .unwrap_or(fallback);

    let amount = value::number_to_text(amount, 0.0);
    if unit.is_empty() {
        format!("{amount}/{time}")
    } else {
        format!("{amount} {unit}/{time}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rate(text: &str) -> Rate {
        text.parse().expect(text)
    }

    #[test]
    fn rate_is_per_second_unless_it_names_a_time() {
        for (text, per_s, unit) in [
            ("0.5", 0.5, ""),
            ("0.5/s", 0.5, ""),
            ("30/min", 0.5, ""),
            ("1800/h", 0.5, ""),
            ("30 K/min", 0.5, "K"),
            ("30°C / min", 0.5, "°C"),
            ("5e-1eV/s", 0.5, "eV"),
            ("30 L/min/min", 0.5, "L/min"),
        ] {
            let unit = unit.to_owned();
            assert_eq!(rate(text), Rate { per_s, unit }, "{text}");
        }
        for bad in ["", "/min", "1/m", "1K", "0,5/min", "1 500/h", "1.2.3/s"] {
            assert!(bad.parse::<Rate>().is_err(), "{bad}");
        }
    }

    #[test]
    fn rate_in_another_unit_is_refused() {
        let fits = |text: &str, unit: &str| rate(text).check_unit("a/b/c", unit).is_ok();

        assert!(fits("1/min", "V") && fits("1V/min", "V") && fits("1K/min", "degC"));
        assert!(!fits("1mV/min", "V") && !fits("1K/min", "mK") && !fits("1V/min", ""));
        assert!(!fits("2 L/min", "L/min"), "this is a flow, not its rate");
    }

    #[test]
    fn rate_is_shown_as_a_round_number() {
        for text in ["1 K/min", "0.5 K/min", "2 K/s", "10 K/h", "1 K/h"] {
            assert_eq!(describe(rate(text).per_s, "K"), text);
        }
        assert_eq!(describe(0.5, ""), "30/min");
    }
}
