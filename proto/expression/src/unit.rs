//! Units of measurement for tags and numbers: a fixed table of common lab units, grouped by
//! dimension.
//!
//! **Temperatures.** Converting an absolute temperature needs an offset, but converting a
//! temperature difference does not. `t > 298 K` converts with the offset if `t` is in degC. Sums
//! and differences of temperatures must use one unit. The result of a subtraction may be either an
//! absolute temperature or a difference. It can therefore be compared with any value in the same
//! unit, but in another unit only with a difference.
//!
//! The table is frozen, because the state machine validates older feature levels with it. `si.rs`
//! adds prefixes and compound units. The result of `rate` converts to any unit that is written as a
//! unit per time, such as `K/min`.

use crate::si::{SiUnit, split_prefix};
use labkeeper_model::{Message, msg, text_arguments};
use std::fmt;

/// The unit of a number.
#[derive(Clone, Debug, PartialEq)]
pub struct Unit(UnitKind);

#[derive(Clone, Debug, PartialEq)]
enum UnitKind {
    /// No unit. Compatible with every unit.
    Any,
    /// A unit from the table.
    Known {
        row: &'static Row,
        is_difference: bool,
    },
    /// A unit that is not in the table. Compatible only with itself.
    Custom(String),
    /// The change of a unit per second. Only `rate` has this unit.
    Rate(Box<Unit>),
}

/// A physical dimension. Units of the same dimension can be converted into each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dimension {
    Angle,
    Current,
    Energy,
    Field,
    Flow,
    Force,
    Frequency,
    Fraction,
    Length,
    Mass,
    Power,
    Pressure,
    Resistance,
    Rotation,
    StandardFlow,
    Temperature,
    Time,
    Velocity,
    Voltage,
    Volume,
}

/// A table entry: `base = value * scale + offset`, where `base` is in the dimension's base unit.
#[derive(Debug, PartialEq)]
struct Row {
    /// The accepted spellings. The first is used for display.
    names: &'static [&'static str],
    dimension: Dimension,
    scale: f64,
    offset: f64,
}

const fn row(names: &'static [&'static str], dimension: Dimension, scale: f64) -> Row {
    Row {
        names,
        dimension,
        scale,
        offset: 0.0,
    }
}

/// Sources: The International System of Units, 9th edition (BIPM). Torr (101325/760 Pa) and psi
/// follow NIST SP 811, B.8. Standard flow (sccm) is an amount of gas per time, not a volume per
/// time. Rotational speed is a separate dimension from frequency.
static TABLE: &[Row] = &[
    Row {
        names: &["degC", "°C"],
        dimension: Dimension::Temperature,
        scale: 1.0,
        offset: 273.15,
    },
    Row {
        names: &["degF", "°F"],
        dimension: Dimension::Temperature,
        scale: 5.0 / 9.0,
        offset: 459.67 * 5.0 / 9.0,
    },
    row(&["K"], Dimension::Temperature, 1.0),
    row(&["mK"], Dimension::Temperature, 1e-3),
    row(&["Pa"], Dimension::Pressure, 1.0),
    row(&["hPa"], Dimension::Pressure, 1e2),
    row(&["kPa"], Dimension::Pressure, 1e3),
    row(&["MPa"], Dimension::Pressure, 1e6),
    row(&["mbar"], Dimension::Pressure, 1e2),
    row(&["bar"], Dimension::Pressure, 1e5),
    row(&["Torr", "torr"], Dimension::Pressure, 101_325.0 / 760.0),
    row(&["mTorr"], Dimension::Pressure, 101.325 / 760.0),
    row(&["psi"], Dimension::Pressure, 6_894.757_293_168),
    row(&["s"], Dimension::Time, 1.0),
    row(&["ms"], Dimension::Time, 1e-3),
    row(&["us", "µs"], Dimension::Time, 1e-6),
    row(&["min"], Dimension::Time, 60.0),
    row(&["h"], Dimension::Time, 3_600.0),
    row(&["d"], Dimension::Time, 86_400.0),
    row(&["V"], Dimension::Voltage, 1.0),
    row(&["uV", "µV"], Dimension::Voltage, 1e-6),
    row(&["mV"], Dimension::Voltage, 1e-3),
    row(&["kV"], Dimension::Voltage, 1e3),
    row(&["A"], Dimension::Current, 1.0),
    row(&["nA"], Dimension::Current, 1e-9),
    row(&["uA", "µA"], Dimension::Current, 1e-6),
    row(&["mA"], Dimension::Current, 1e-3),
    row(&["W"], Dimension::Power, 1.0),
    row(&["uW", "µW"], Dimension::Power, 1e-6),
    row(&["mW"], Dimension::Power, 1e-3),
    row(&["kW"], Dimension::Power, 1e3),
    row(&["J"], Dimension::Energy, 1.0),
    row(&["mJ"], Dimension::Energy, 1e-3),
    row(&["kJ"], Dimension::Energy, 1e3),
    row(&["Wh"], Dimension::Energy, 3.6e3),
    row(&["kWh"], Dimension::Energy, 3.6e6),
    row(&["Ohm", "Ω"], Dimension::Resistance, 1.0),
    row(&["mOhm", "mΩ"], Dimension::Resistance, 1e-3),
    row(&["kOhm", "kΩ"], Dimension::Resistance, 1e3),
    row(&["MOhm", "MΩ"], Dimension::Resistance, 1e6),
    row(&["T"], Dimension::Field, 1.0),
    row(&["mT"], Dimension::Field, 1e-3),
    row(&["G"], Dimension::Field, 1e-4),
    row(&["m"], Dimension::Length, 1.0),
    row(&["nm"], Dimension::Length, 1e-9),
    row(&["um", "µm"], Dimension::Length, 1e-6),
    row(&["mm"], Dimension::Length, 1e-3),
    row(&["cm"], Dimension::Length, 1e-2),
    row(&["km"], Dimension::Length, 1e3),
    row(&["m/s"], Dimension::Velocity, 1.0),
    row(&["mm/s"], Dimension::Velocity, 1e-3),
    row(&["kg"], Dimension::Mass, 1.0),
    row(&["g"], Dimension::Mass, 1e-3),
    row(&["mg"], Dimension::Mass, 1e-6),
    row(&["N"], Dimension::Force, 1.0),
    row(&["kN"], Dimension::Force, 1e3),
    row(&["l", "L"], Dimension::Volume, 1.0),
    row(&["ml", "mL"], Dimension::Volume, 1e-3),
    row(&["m3"], Dimension::Volume, 1e3),
    row(&["l/min", "L/min"], Dimension::Flow, 1.0),
    row(&["ml/min", "mL/min"], Dimension::Flow, 1e-3),
    row(&["l/h", "L/h"], Dimension::Flow, 1.0 / 60.0),
    row(&["l/s", "L/s"], Dimension::Flow, 60.0),
    row(&["m3/h"], Dimension::Flow, 1_000.0 / 60.0),
    row(&["sccm"], Dimension::StandardFlow, 1.0),
    row(&["slm", "slpm"], Dimension::StandardFlow, 1e3),
    row(&["rpm", "1/min"], Dimension::Rotation, 1.0),
    row(&["Hz"], Dimension::Frequency, 1.0),
    row(&["mHz"], Dimension::Frequency, 1e-3),
    row(&["kHz"], Dimension::Frequency, 1e3),
    row(&["MHz"], Dimension::Frequency, 1e6),
    row(&["GHz"], Dimension::Frequency, 1e9),
    row(&["%"], Dimension::Fraction, 1e-2),
    row(&["ppm"], Dimension::Fraction, 1e-6),
    row(&["ppb"], Dimension::Fraction, 1e-9),
    row(&["deg", "°"], Dimension::Angle, 1.0),
    row(&["rad"], Dimension::Angle, 180.0 / std::f64::consts::PI),
];

/// A conversion between two units, each given as `(scale, offset)`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Conversion {
    from: (f64, f64),
    to: (f64, f64),
}

impl Conversion {
    pub(crate) const IDENTITY: Self = Self {
        from: (1.0, 0.0),
        to: (1.0, 0.0),
    };

    const fn scale(from: &Row, to: &Row) -> Self {
        Self {
            from: (from.scale, 0.0),
            to: (to.scale, 0.0),
        }
    }

    /// Returns the conversion between two units with these scales.
    pub(crate) const fn ratio(from: f64, to: f64) -> Self {
        Self {
            from: (from, 0.0),
            to: (to, 0.0),
        }
    }

    pub(crate) fn factor(self) -> f64 {
        self.from.0 / self.to.0
    }

    /// Converts a number. If both units are the same, returns it without rounding.
    pub(crate) fn apply(self, number: f64) -> f64 {
        if self.from == self.to {
            number
        } else {
            (number * self.from.0 + self.from.1 - self.to.1) / self.to.0
        }
    }
}

/// The message and the remedy for two incompatible units.
pub(crate) type Mismatch = (Message, Message);

impl Unit {
    /// No unit.
    pub(crate) const ANY: Self = Self(UnitKind::Any);

    /// Looks up the unit that follows a number or is configured for a tag. An empty text means no
    /// unit.
    pub fn new(text: &str) -> Self {
        match text {
            "" | "1" => Self::ANY,
            _ => Self(
                TABLE
                    .iter()
                    .find(|row| row.names.contains(&text))
                    .map_or_else(
                        || UnitKind::Custom(text.to_owned()),
                        |row| UnitKind::Known {
                            row,
                            is_difference: false,
                        },
                    ),
            ),
        }
    }

    pub(crate) fn seconds() -> Self {
        Self::new("s")
    }

    /// Returns whether this is the absence of a unit.
    pub fn is_any(&self) -> bool {
        self.0 == UnitKind::Any
    }

    pub(crate) fn is_temperature(&self) -> bool {
        matches!(self.0, UnitKind::Known { row, .. } if row.dimension == Dimension::Temperature)
    }

    /// Returns the size and the zero of a temperature unit in kelvins. Kelvin may have any prefix.
    pub(crate) fn kelvins(&self) -> Option<(f64, f64)> {
        match &self.0 {
            UnitKind::Known { row, .. } if self.is_temperature() => Some((row.scale, row.offset)),
            UnitKind::Custom(name) => split_prefix(name)
                .filter(|(_, rest)| *rest == "K")
                .map(|(scale, _)| (scale, 0.0)),
            _ => None,
        }
    }

    /// Returns whether this is a temperature unit that does not start at absolute zero.
    pub(crate) fn has_offset(&self) -> bool {
        self.kelvins().is_some_and(|(_, zero)| zero != 0.0)
    }

    /// Returns a unit of the table as a multiple of a unit that `si.rs` defines.
    pub(crate) fn definition(&self) -> Option<(f64, &'static str)> {
        let UnitKind::Known { row, .. } = self.0 else {
            return None;
        };

        let base = match row.dimension {
            Dimension::Angle => return Some((row.scale.to_radians(), "rad")),
            Dimension::Current => "A",
            Dimension::Energy => "J",
            Dimension::Field => "T",
            Dimension::Flow => "l/min",
            Dimension::Force => "N",
            Dimension::Frequency => "Hz",
            Dimension::Fraction => "1",
            Dimension::Length => "m",
            Dimension::Mass => "kg",
            Dimension::Power => "W",
            Dimension::Pressure => "Pa",
            Dimension::Resistance => "Ohm",
            Dimension::Rotation => "rev/min",
            Dimension::StandardFlow => "scc/min",
            Dimension::Temperature => "K",
            Dimension::Time => "s",
            Dimension::Velocity => "m/s",
            Dimension::Voltage => "V",
            Dimension::Volume => "l",
        };

        Some((row.scale, base))
    }

    /// Converts an amount, such as a total, to `target`. Returns `None` if the units measure
    /// different quantities.
    pub fn convert_amount(&self, amount: f64, target: &Self) -> Option<f64> {
        self.si_conversion_to(target, Some(0.0))
            .ok()
            .map(|conversion| conversion.apply(amount))
    }

    /// Like [`Self::convert_amount`], but a temperature is an absolute one.
    pub fn convert_value(&self, value: f64, target: &Self) -> Option<f64> {
        self.si_conversion_to(target, Some(1.0))
            .ok()
            .map(|conversion| conversion.apply(value))
    }

    /// Like [`Self::conversion_to`], with all prefixes and compound units.
    pub(crate) fn si_conversion_to(
        &self,
        target: &Self,
        weight: Option<f64>,
    ) -> Result<Conversion, Mismatch> {
        let through_si = || {
            if self.has_offset() || target.has_offset() {
                let from = self.kelvins()?;
                let to = target.kelvins()?;
                let weight = weight?;
                return Some(Conversion {
                    from: (from.0, from.1 * weight),
                    to: (to.0, to.1 * weight),
                });
            }

            let from = SiUnit::of(self)?;
            let to = SiUnit::of(target)?;
            (from.exponents == to.exponents).then_some(Conversion::ratio(from.scale, to.scale))
        };

        self.conversion_to(target, weight)
            .or_else(|mismatch| through_si().ok_or(mismatch))
    }

    /// Returns the same unit, marked as the unit of a difference or of an absolute value.
    pub(crate) fn with_difference(&self, is_difference: bool) -> Self {
        match self.0 {
            UnitKind::Known { row, .. } => Self(UnitKind::Known { row, is_difference }),
            _ => self.clone(),
        }
    }

    pub(crate) fn per_second(self) -> Self {
        Self(UnitKind::Rate(Box::new(self)))
    }

    /// Returns the length of a unit of time, or `None` for any other unit.
    pub(crate) fn seconds_per_unit(&self) -> Option<f64> {
        match self.0 {
            UnitKind::Known { row, .. } if row.dimension == Dimension::Time => Some(row.scale),
            _ => None,
        }
    }

    /// Splits a unit such as `K/min` into its numerator and the seconds of its denominator.
    fn as_rate(&self) -> Option<(Self, f64)> {
        let split = |name: &str| {
            let (numerator, time) = name.rsplit_once('/')?;
            Some((Self::new(numerator), Self::new(time).seconds_per_unit()?))
        };

        match &self.0 {
            UnitKind::Any => None,
            UnitKind::Known { row, .. } if row.dimension == Dimension::Frequency => {
                Some((Self::ANY, row.scale.recip()))
            }
            UnitKind::Known { row, .. } => row.names.iter().copied().find_map(split),
            UnitKind::Custom(name) => split(name),
            UnitKind::Rate(numerator) => Some(((**numerator).clone(), 1.0)),
        }
    }

    /// Returns the conversion from `right` to this unit, if both are rates of the same quantity.
    fn rate_conversion_from(&self, right: &Self) -> Option<Conversion> {
        let (to, to_seconds) = self.as_rate()?;
        let (from, from_seconds) = right.as_rate()?;
        if to.is_any() != from.is_any() {
            return None;
        }

        // The change of a temperature is a difference, so the zeros of the units do not count.
        let numerator = to
            .with_difference(true)
            .conversion_from(&from.with_difference(true))
            .ok()?;

        Some(Conversion {
            from: (numerator.from.0 * to_seconds, 0.0),
            to: (numerator.to.0 * from_seconds, 0.0),
        })
    }

    /// Returns the conversion from this unit to `target`. `weight` is the weight of a temperature,
    /// which `convert.rs` explains.
    pub(crate) fn conversion_to(
        &self,
        target: &Self,
        weight: Option<f64>,
    ) -> Result<Conversion, Mismatch> {
        match (&self.0, &target.0) {
            (UnitKind::Known { row: from, .. }, UnitKind::Known { row: to, .. })
                if self.is_temperature() && target.is_temperature() =>
            {
                match weight {
                    // With the same zero, a temperature and a difference convert alike.
                    _ if from.offset == to.offset => Ok(Conversion::scale(from, to)),
                    Some(weight) => Ok(Conversion {
                        from: (from.scale, from.offset * weight),
                        to: (to.scale, to.offset * weight),
                    }),
                    None => Err((
                        msg!(ambiguous_temperature_value, self, target),
                        msg!(use_one_unit_throughout),
                    )),
                }
            }
            _ => target
                .conversion_from(self)
                .or_else(|mismatch| target.rate_conversion_from(self).ok_or(mismatch)),
        }
    }

    /// Returns the conversion from `right` to this unit, for comparing two numbers.
    pub(crate) fn conversion_from(&self, right: &Self) -> Result<Conversion, Mismatch> {
        let has_rate = [self, right]
            .iter()
            .any(|unit| matches!(unit.0, UnitKind::Rate(_)));
        if has_rate && let Some(conversion) = self.rate_conversion_from(right) {
            return Ok(conversion);
        }

        match (&self.0, &right.0) {
            (UnitKind::Any, _) | (_, UnitKind::Any) => Ok(Conversion::IDENTITY),
            (UnitKind::Custom(left), UnitKind::Custom(right)) if left == right => {
                Ok(Conversion::IDENTITY)
            }
            (
                UnitKind::Known {
                    row: left,
                    is_difference: left_is_delta,
                },
                UnitKind::Known {
                    row: right,
                    is_difference: right_is_delta,
                },
            ) if left.dimension == right.dimension => {
                if left == right {
                    Ok(Conversion::IDENTITY)
                } else if left.dimension != Dimension::Temperature
                    || (*left_is_delta && *right_is_delta)
                {
                    Ok(Conversion::scale(right, left))
                } else if *left_is_delta || *right_is_delta {
                    Err(ambiguous_temperature(left, right))
                } else {
                    Ok(Conversion {
                        from: (right.scale, right.offset),
                        to: (left.scale, left.offset),
                    })
                }
            }
            _ => Err((
                msg!(incompatible_units, self, right),
                msg!(use_same_dimension),
            )),
        }
    }

    /// Returns the unit of a sum or difference, and the conversion of the right operand to that
    /// unit.
    pub(crate) fn sum_unit(
        &self,
        right: &Self,
        is_subtraction: bool,
    ) -> Result<(Self, Conversion), Mismatch> {
        let conversion = self.conversion_from(right)?;

        let unit = match (&self.0, &right.0) {
            (UnitKind::Any, _) => right.clone(),
            (
                UnitKind::Known {
                    row,
                    is_difference: left_is_delta,
                },
                UnitKind::Known {
                    row: other,
                    is_difference: right_is_delta,
                },
            ) if row.dimension == Dimension::Temperature => {
                if row != other && !(*left_is_delta && *right_is_delta) {
                    return Err(ambiguous_temperature(row, other));
                }

                Self(UnitKind::Known {
                    row,
                    is_difference: is_subtraction || (*left_is_delta && *right_is_delta),
                })
            }
            _ => self.clone(),
        };

        Ok((unit, conversion))
    }

    /// Returns the unit of a product.
    pub(crate) fn product_unit(&self, right: &Self) -> Result<Self, Mismatch> {
        match (&self.0, &right.0) {
            (_, UnitKind::Any) => Ok(self.clone()),
            (UnitKind::Any, _) => Ok(right.clone()),
            _ => Err((
                msg!(unsupported_product, self, right),
                msg!(multiply_by_unitless_number),
            )),
        }
    }

    /// Returns the unit of a quotient, and the conversion of the divisor to the dividend's unit.
    pub(crate) fn quotient_unit(&self, right: &Self) -> Result<(Self, Conversion), Mismatch> {
        match (&self.0, &right.0) {
            (_, UnitKind::Any) => Ok((self.clone(), Conversion::IDENTITY)),
            // A ratio of two temperatures depends on the zero of their scale.
            (
                UnitKind::Known {
                    row,
                    is_difference: left_is_delta,
                },
                UnitKind::Known {
                    is_difference: right_is_delta,
                    ..
                },
            ) if row.dimension == Dimension::Temperature
                && !(*left_is_delta && *right_is_delta) =>
            {
                Err((
                    msg!(temperature_ratio),
                    msg!(divide_differences_of_temperatures),
                ))
            }
            (UnitKind::Any, _) => Err((
                msg!(unsupported_quotient, right),
                msg!(divide_by_unitless_number),
            )),
            _ => Ok((Self::ANY, self.conversion_from(right)?)),
        }
    }
}

fn ambiguous_temperature(left: &Row, right: &Row) -> Mismatch {
    let [left, right] = [left, right].map(|row| row.names.first().copied().unwrap_or_default());
    (
        msg!(temperature_zeros_differ, left, right),
        msg!(write_in_one_unit),
    )
}

text_arguments!(Unit);

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            UnitKind::Any => f.write_str("a number without a unit"),
            UnitKind::Known { row, .. } => {
                f.write_str(row.names.first().copied().unwrap_or_default())
            }
            UnitKind::Custom(text) => f.write_str(text),
            UnitKind::Rate(numerator) if numerator.is_any() => f.write_str("1/s"),
            UnitKind::Rate(numerator) => write!(f, "{numerator}/s"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Converts `number` between two units, or returns `None` if they are incompatible.
    fn convert(number: f64, from: &str, to: &str) -> Option<f64> {
        Unit::new(to)
            .conversion_from(&Unit::new(from))
            .ok()
            .map(|conversion| conversion.apply(number))
    }

    #[test]
    fn units_convert_only_within_a_dimension() {
        assert_eq!(convert(1.0, "bar", "mbar"), Some(1_000.0));
        assert_eq!(
            convert(760.0, "Torr", "kPa").map(|kpa| (kpa * 1e9).round() / 1e9),
            Some(101.325)
        );
        assert_eq!(convert(2.0, "min", "s"), Some(120.0));
        assert_eq!(convert(1.0, "bar", "degC"), None);
        assert_eq!(
            convert(1.0, "sccm", "l/min"),
            None,
            "an amount of gas is not a volume"
        );
        assert_eq!(convert(5.0, "widgets", "widgets"), Some(5.0));
        assert_eq!(convert(5.0, "widgets", "gadgets"), None);
        assert_eq!(
            convert(5.0, "", "gadgets"),
            Some(5.0),
            "a number without a unit is compatible with every unit"
        );
    }

    #[test]
    fn temperatures_are_compared_with_their_offset() {
        assert_eq!(
            convert(300.0, "K", "degC").map(|c| (c * 1e6).round() / 1e6),
            Some(26.85)
        );
        assert_eq!(
            convert(212.0, "degF", "°C").map(|c| (c * 1e6).round() / 1e6),
            Some(100.0)
        );
    }

    #[test]
    fn temperature_differences_convert_without_offset() {
        let [degc, kelvin] = ["degC", "K"].map(Unit::new);
        let (difference, _) = degc.sum_unit(&degc, true).expect("one unit");
        assert!(difference.conversion_from(&degc).is_ok());
        assert!(
            difference.conversion_from(&kelvin).is_err(),
            "5 K may be a temperature or a difference"
        );
        let (in_kelvin, _) = kelvin.sum_unit(&kelvin, true).expect("one unit");
        assert_eq!(
            difference
                .conversion_from(&in_kelvin)
                .map(|conversion| conversion.apply(5.0)),
            Ok(5.0)
        );
        assert!(degc.sum_unit(&kelvin, false).is_err());
        assert!(degc.quotient_unit(&degc).is_err());
        assert_eq!(
            difference.quotient_unit(&in_kelvin).map(|(unit, _)| unit),
            Ok(Unit::ANY)
        );
    }

    #[test]
    fn unit_names_are_unique() {
        let mut names: Vec<_> = TABLE.iter().flat_map(|row| row.names).collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }
}
