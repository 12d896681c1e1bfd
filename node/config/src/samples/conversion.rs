//! Compares the unit of a file with the unit of a tag, and converts values between them.
//!
//! The units of expressions are replicated, so they cannot grow. This module adds the units and
//! spellings that only imports know.

use labkeeper_expression::Unit;
use std::fmt;

/// Units as site files spell them, each with the spellings that loggers use. Those match in any
/// letter case, and with or without spaces.
const UNIT_ALIASES: &[(&str, &[&str])] = &[
    (
        "degC",
        &[
            "c",
            "degc",
            "degreec",
            "degreesc",
            "celsius",
            "degreescelsius",
            "*c",
            "\u{2da}c",
            "\u{b0}c",
            "\u{2103}",
            "\u{ff9f}c",
        ],
    ),
    (
        "degF",
        &[
            "f",
            "degf",
            "degreef",
            "degreesf",
            "fahrenheit",
            "degreesfahrenheit",
            "*f",
            "\u{2da}f",
            "\u{b0}f",
            "\u{2109}",
        ],
    ),
    ("K", &["kelvin", "degk", "\u{b0}k"]),
    ("V", &["volt", "volts", "vdc", "vac", "vrms"]),
    ("mV", &["mvolts", "millivolts", "mvdc", "mvac"]),
    ("A", &["amps", "ampere", "amperes", "adc", "aac"]),
    ("mA", &["milliamps", "madc", "maac"]),
    ("W", &["watt", "watts"]),
    ("Ohm", &["ohm", "ohms"]),
    ("Hz", &["hertz", "hz"]),
    ("kHz", &["khz"]),
    ("rpm", &["rpm"]),
    ("kOhm", &["kohm", "kohms"]),
    ("T", &["tesla"]),
    ("G", &["gauss"]),
    ("Oe", &["oe", "oersted"]),
    ("N", &["newton", "newtons"]),
    ("Pa", &["pascal", "pascals"]),
    ("mbar", &["mbar", "millibar", "millibars", "mbara"]),
    ("bar", &["bar", "bara"]),
    ("hPa", &["hpa"]),
    ("kPa", &["kpa"]),
    ("Torr", &["torr"]),
    ("mTorr", &["mtorr"]),
    ("mmHg", &["mmhg"]),
    ("inHg", &["inhg"]),
    ("psig", &["psig"]),
    ("barg", &["barg"]),
    ("sccm", &["sccm"]),
    ("slpm", &["slpm", "slm"]),
    ("l/min", &["lpm"]),
    ("ppm", &["ppm"]),
    ("g", &["gram", "grams"]),
    ("inch", &["inch", "inches"]),
    ("lx", &["lux"]),
    ("psi", &["psi", "psia"]),
    ("m", &["meters", "metres"]),
    ("m/s", &["meters/second"]),
    ("s", &["sec", "second", "seconds"]),
    ("deg", &["degrees"]),
    ("%", &["percent"]),
    ("%RH", &["%rh", "rh%", "%hr", "%rf"]),
];

/// Stands for a pascal above the air pressure. It converts to no absolute pressure.
const GAUGE_PASCAL: &str = "Pag";

/// Units that expressions lack, as multiples of one that they have. The factors are from NIST
/// SP 811, B.8.
const EXTRA_UNITS: &[(&str, f64, &str)] = &[
    // Magnets are set in Oe or T, and the two are related by the permeability of vacuum.
    ("Oe", 1e-4, "T"),
    ("Oe", 250.0 / std::f64::consts::PI, "A/m"),
    ("kOe", 0.1, "T"),
    ("kOe", 250.0 / std::f64::consts::PI, "kA/m"),
    ("emu", 1e-3, "A*m2"),
    ("Am2", 1.0, "A*m2"),
    ("atm", 101_325.0, "Pa"),
    ("mmHg", 133.322_4, "Pa"),
    ("inHg", 3_386.389, "Pa"),
    ("mmH2O", 9.806_65, "Pa"),
    ("cmH2O", 98.066_5, "Pa"),
    ("inH2O", 249.088_9, "Pa"),
    ("psig", 6_894.757_293_168, GAUGE_PASCAL),
    ("barg", 1e5, GAUGE_PASCAL),
    ("mbarg", 1e2, GAUGE_PASCAL),
    ("kPag", 1e3, GAUGE_PASCAL),
    ("inch", 0.025_4, "m"),
    ("ft", 0.304_8, "m"),
    ("\u{c5}", 1e-10, "m"),
    ("lb", 0.453_592_37, "kg"),
    ("lbf", 4.448_221_615_260_5, "N"),
    ("cfm", 28.316_846_592, "l/min"),
];

/// Anything that converts to one of these is a unit. Time units are omitted, because "(min)"
/// usually means a minimum.
const KNOWN_QUANTITIES: &[&str] = &[
    "K",
    "Pa",
    GAUGE_PASCAL,
    "V",
    "A",
    "W",
    "J",
    "Ohm",
    "T",
    "A*m2",
    "S/m",
    "m",
    "m/s",
    "kg",
    "N",
    "l",
    "l/min",
    "sccm",
    "rpm",
    "Hz",
    "%",
    "%RH",
    "deg",
];

/// The significant digits of a factor in a message. They hide the error of floating-point
/// arithmetic.
const SHOWN_DIGITS: usize = 10;

/// A linear conversion of values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Conversion {
    pub(super) factor: f64,
    offset: f64,
}

impl Conversion {
    pub(super) const IDENTITY: Self = Self {
        factor: 1.0,
        offset: 0.0,
    };

    /// Returns `None` if the units measure different quantities, or if one is unknown. A missing
    /// unit equals every unit.
    pub(super) fn between(from: &str, to: &str) -> Option<Self> {
        let from = normalize(from);
        let to = normalize(to);
        let has_both = !Unit::new(&from).is_any() && !Unit::new(&to).is_any();
        // Loggers and sites write `%` for a unit such as `%RH`.
        let is_percentage = (from == "%" && to.starts_with('%')) || (to == "%" && from == "%RH");
        if from == to || is_percentage || !has_both {
            return Some(Self::IDENTITY);
        }

        Self::between_normalized(&from, &to)
    }

    fn between_normalized(from: &str, to: &str) -> Option<Self> {
        for (from_size, from_unit) in definitions(from) {
            for (to_size, to_unit) in definitions(to) {
                if let Some(factor) = from_unit.convert_amount(from_size, &to_unit)
                    && let Some(offset) = from_unit.convert_value(0.0, &to_unit)
                {
                    return Some(Self {
                        factor: factor / to_size,
                        offset: offset / to_size,
                    });
                }
            }
        }
        None
    }

    /// Checks whether the values stay as they are, as between `hPa` and `mbar`.
    pub(super) fn is_identity(self) -> bool {
        rounded(self.factor, SHOWN_DIGITS) == 1.0 && self.offset == 0.0
    }

    pub(super) fn apply(self, number: f64) -> f64 {
        // The rounding makes 0.7 T of 7,000 Oe, instead of 0.7000000000000001 T.
        rounded(number * self.factor + self.offset, f64::DIGITS as usize)
    }
}

impl fmt::Display for Conversion {
    /// Writes an instruction, such as `multiply its values by 1000`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let factor = rounded(self.factor, SHOWN_DIGITS);
        let shift = rounded(self.offset.abs(), SHOWN_DIGITS);
        let (verb, preposition) = if self.offset < 0.0 {
            ("subtract", "from")
        } else {
            ("add", "to")
        };

        if shift == 0.0 {
            write!(f, "multiply its values by {factor}")
        } else if factor == 1.0 {
            write!(f, "{verb} {shift} {preposition} its values")
        } else {
            write!(f, "multiply its values by {factor} and {verb} {shift}")
        }
    }
}

/// Returns the ways to write a normalized unit as a multiple of a unit of expressions.
fn definitions(unit: &str) -> Vec<(f64, Unit)> {
    let mut found: Vec<(f64, Unit)> = EXTRA_UNITS
        .iter()
        .filter(|(name, ..)| *name == unit)
        .map(|(_, size, base)| (*size, Unit::new(base)))
        .collect();
    if found.is_empty() {
        found.push((1.0, Unit::new(unit)));
    }
    found
}

/// Converts a unit to the spelling of site files. Resolves aliases and look-alike Unicode
/// characters.
fn normalize(unit: &str) -> String {
    let unit = unit
        .trim()
        .replace('\u{3bc}', "\u{b5}")
        .replace('\u{2126}', "\u{3a9}")
        .replace('\u{ba}', "\u{b0}")
        .replace("\u{b0} ", "\u{b0}");
    let unit = unit
        .replace('^', "")
        .replace('\u{b2}', "2")
        .replace('\u{b3}', "3");

    // These two are case-sensitive, because "of" is a word.
    let unit = if ["oC", "oF"].contains(&unit.as_str()) {
        unit.replace('o', "deg")
    } else {
        unit
    };
    if let Some(base) = base_of_mega_or_milli(&unit) {
        return format!("M{base}");
    }

    resolve_alias(&unit).map_or(unit, str::to_owned)
}

fn resolve_alias(unit: &str) -> Option<&'static str> {
    let folded = unit.to_lowercase().replace([' ', '_', '.'], "");
    UNIT_ALIASES
        .iter()
        .find(|(_, aliases)| aliases.contains(&folded.as_str()))
        .map(|(name, _)| *name)
}

/// Returns the unit after the prefix, if a capital M may stand for mega or for milli, as in `Mbar`.
/// A logger that writes only capitals, as in `MBAR`, means milli.
pub(super) fn base_of_mega_or_milli(unit: &str) -> Option<&'static str> {
    let base = resolve_alias(unit.trim().strip_prefix('M')?)?;
    let base_of_milli = resolve_alias(unit.trim())?.strip_prefix('m')?;

    (base == base_of_milli && unit.contains(char::is_lowercase)).then_some(base)
}

/// Checks whether both texts are units, and measure the same quantity.
pub(super) fn is_convertible(from: &str, to: &str) -> bool {
    let is_missing = |unit: &str| Unit::new(unit.trim()).is_any();
    !is_missing(from) && !is_missing(to) && Conversion::between(from, to).is_some()
}

/// Checks whether two units need no conversion.
pub(super) fn is_same(from: &str, to: &str) -> bool {
    Conversion::between(from, to).is_some_and(Conversion::is_identity)
}

pub(super) fn is_known(unit: &str) -> bool {
    let unit = normalize(unit);
    let converts_to = |base: &&str| Conversion::between_normalized(&unit, base).is_some();

    !Unit::new(&unit).is_any() && KNOWN_QUANTITIES.iter().any(converts_to)
}

/// Checks whether a unit counts from the air pressure, as `psig` does.
pub(super) fn is_gauge_pressure(unit: &str) -> bool {
    is_convertible(unit, GAUGE_PASCAL)
}

fn rounded(number: f64, digits: usize) -> f64 {
    format!("{number:.*e}", digits - 1)
        .parse()
        .unwrap_or(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_spellings_need_no_conversion() {
        for (from, to) in [
            ("\u{b0}C", "degC"),
            ("C", "\u{b0}C"),
            ("\u{3bc}A", "uA"),
            ("widgets", "widgets"),
            ("K", ""),
            ("", "K"),
            ("Deg C", "degC"),
            ("Volts", "V"),
            ("PSI", "psi"),
            ("W/m^2", "W/m\u{b2}"),
            ("mBar", "mbar"),
            ("MBAR", "mbar"),
            ("Millibar", "mbar"),
            ("MmHg", "mmHg"),
            ("%", "%RH"),
            ("%rH", "%"),
            ("oC", "degC"),
            ("oF", "degF"),
            ("VDC", "V"),
            ("OHM", "Ohm"),
            ("hPa", "mbar"),
            ("psia", "psi"),
        ] {
            assert!(is_same(from, to), "{from} {to}");
        }
        for (from, to) in [("oF", "degC"), ("mV", "MV"), ("Deg F", "degC")] {
            assert!(!is_same(from, to), "{from} {to}");
        }
    }

    #[test]
    fn mega_is_not_taken_for_milli() {
        for (mega, milli) in [("Mbar", "mbar"), ("MTorr", "mTorr"), ("MVdc", "mV")] {
            let factor = Conversion::between(mega, milli).expect(mega).factor;
            assert!((factor / 1e9 - 1.0).abs() < 1e-9, "{mega}: {factor}");
        }
    }

    #[test]
    fn usual_lab_units_convert() {
        for (number, from, to, expected) in [
            (7_000.0, "Oe", "T", 0.7),
            (7.0, "kOe", "Oe", 7_000.0),
            (1.0, "Oe", "A/m", 79.577_471_545_947_7),
            (7_000.0, "Gauss", "mT", 700.0),
            (2.0, "emu", "A m^2", 0.002),
            (1.0, "psia", "Pa", 6_894.757_293_168),
            (1.0, "barg", "kPag", 100.0),
            (1.0, "mmHg", "mbar", 1.333_224),
            (1.0, "atm", "TORR", 760.0),
            (7.0, "SLPM", "sccm", 7_000.0),
            (0.5, "VDC", "mV", 500.0),
            (7_000.0, "uS/cm", "mS/cm", 7.0),
            (212.0, "\u{b0}F", "degC", 100.0),
            (120.0, "RPM", "Hz", 2.0),
            (4.2, "K", "degC", -268.95),
        ] {
            let converted = Conversion::between(from, to).expect(from).apply(number);
            assert!(
                (converted / expected - 1.0).abs() < 1e-13,
                "{number} {from} is not {converted} {to}"
            );
        }
        assert_eq!(
            Conversion::between("Oe", "T").map(|to_tesla| to_tesla.apply(7_000.0)),
            Some(0.7)
        );
    }

    #[test]
    fn different_quantities_do_not_convert() {
        for (from, to) in [
            ("psig", "bar"),
            ("mbar", "degC"),
            ("widgets", "K"),
            ("slpm", "l/min"),
        ] {
            assert_eq!(Conversion::between(from, to), None, "{from} {to}");
        }
    }

    #[test]
    fn conversion_is_described_in_words() {
        for (from, to, expected) in [
            ("K", "degC", "subtract 273.15 from its values"),
            ("\u{b0}C", "K", "add 273.15 to its values"),
            ("bar", "mbar", "multiply its values by 1000"),
            ("mK", "K", "multiply its values by 0.001"),
            (
                "degF",
                "degC",
                "multiply its values by 0.5555555556 and subtract 17.77777778",
            ),
        ] {
            assert_eq!(
                Conversion::between(from, to).expect(from).to_string(),
                expected
            );
        }
    }
}
