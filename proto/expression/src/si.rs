//! Expresses a unit in SI base units, so that prefixes and products convert: `pA`, `mbar*l/s`,
//! `J/(kg K)`, `W/m^2`.
//!
//! An unknown name, such as `counts`, is a base unit of its own. So are `rad` and `rev`, which
//! keeps a factor of 2 pi from getting lost.

use crate::unit::Unit;
use std::collections::BTreeMap;

/// The prefixes from atto to tera. The others would give a meaning to names such as `RH`.
const PREFIXES: [(char, f64); 15] = [
    ('a', 1e-18),
    ('f', 1e-15),
    ('p', 1e-12),
    ('n', 1e-9),
    ('u', 1e-6),
    ('\u{b5}', 1e-6),
    ('\u{3bc}', 1e-6),
    ('m', 1e-3),
    ('c', 1e-2),
    ('d', 1e-1),
    ('h', 1e2),
    ('k', 1e3),
    ('M', 1e6),
    ('G', 1e9),
    ('T', 1e12),
];
const BASE_UNITS: [&str; 7] = ["kg", "m", "s", "A", "K", "mol", "rad"];
/// The derived units with their definitions, from The International System of Units, 9th edition
/// (BIPM). Products get these names.
const DERIVED_UNITS: [(&str, &str); 13] = [
    ("Hz", "1/s"),
    ("N", "kg*m/s2"),
    ("Pa", "kg/m/s2"),
    ("J", "kg*m2/s2"),
    ("W", "kg*m2/s3"),
    ("C", "A*s"),
    ("V", "W/A"),
    ("Ohm", "V/A"),
    ("S", "A/V"),
    ("F", "C/V"),
    ("Wb", "V*s"),
    ("T", "Wb/m2"),
    ("H", "Wb/A"),
];
/// Further units that take a prefix.
const OTHER_UNITS: [(&str, f64, &str); 14] = [
    ("g", 1e-3, "kg"),
    ("l", 1e-3, "m3"),
    ("L", 1e-3, "m3"),
    ("bar", 1e5, "Pa"),
    ("Torr", 101_325.0 / 760.0, "Pa"),
    ("torr", 1.0, "Torr"),
    ("ohm", 1.0, "Ohm"),
    ("\u{3a9}", 1.0, "Ohm"),
    ("\u{2126}", 1.0, "Ohm"),
    ("G", 1e-4, "T"),
    ("eV", 1.602_176_634e-19, "J"),
    ("Wh", 3_600.0, "J"),
    ("Ah", 3_600.0, "C"),
    ("VA", 1.0, "W"),
];

/// A multiple of a product of base units.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SiUnit {
    pub(crate) scale: f64,
    /// The exponent of each base unit. None is 0.
    pub(crate) exponents: BTreeMap<String, i32>,
}

/// Splits a name into the factor of its prefix and the rest.
pub(crate) fn split_prefix(name: &str) -> Option<(f64, &str)> {
    PREFIXES
        .iter()
        .find_map(|(prefix, factor)| Some((*factor, name.strip_prefix(*prefix)?)))
}

impl SiUnit {
    const ONE: Self = Self {
        scale: 1.0,
        exponents: BTreeMap::new(),
    };

    /// Returns `None` if the unit's text is not a product of names. A temperature unit stands for a
    /// difference.
    pub(crate) fn of(unit: &Unit) -> Option<Self> {
        if unit.is_any() {
            Some(Self::ONE)
        } else {
            Self::parse(&unit.to_string().replace('²', "2").replace('³', "3"))
        }
    }

    /// Multiplies by a power of `other`.
    pub(crate) fn times(mut self, other: &Self, power: i32) -> Self {
        self.scale *= other.scale.powi(power);
        for (base, exponent) in &other.exponents {
            let sum = self.exponents.entry(base.clone()).or_default();
            *sum = sum.saturating_add(exponent.saturating_mul(power));
        }

        // Units are compared by their exponents, so a base unit that cancels must leave no entry.
        self.exponents.retain(|_, exponent| *exponent != 0);
        self
    }

    /// Returns the unit that has these exponents and the scale 1.
    pub(crate) fn coherent_unit(&self) -> Unit {
        let is_same = |definition: &str| {
            Self::parse(definition).is_some_and(|unit| unit.exponents == self.exponents)
        };

        if let Some((name, _)) = DERIVED_UNITS
            .iter()
            .find(|(_, definition)| is_same(definition))
        {
            return Unit::new(name);
        }

        let power = |(base, exponent): (&String, &i32)| {
            if *exponent == 1 {
                base.clone()
            } else {
                format!("{base}^{exponent}")
            }
        };

        Unit::new(
            &self
                .exponents
                .iter()
                .map(power)
                .collect::<Vec<_>>()
                .join("*"),
        )
    }

    /// Parses a product with any number of divisors. A divisor of several factors needs
    /// parentheses, because `J/kg K` has two readings.
    fn parse(text: &str) -> Option<Self> {
        let mut unit = Self::ONE;
        for (index, part) in text.split('/').map(str::trim).enumerate() {
            let enclosed = part
                .strip_prefix('(')
                .and_then(|rest| rest.strip_suffix(')'));
            let factors: Vec<&str> = enclosed
                .unwrap_or(part)
                .split(['*', '·', ' '])
                .filter(|factor| !factor.is_empty())
                .collect();

            if factors.is_empty() || (index > 0 && factors.len() > 1 && enclosed.is_none()) {
                return None;
            }

            for factor in factors.into_iter().filter(|factor| *factor != "1") {
                let name =
                    factor.trim_end_matches(|c: char| c.is_ascii_digit() || c == '-' || c == '^');
                let exponent = factor.strip_prefix(name)?.trim_start_matches('^');
                let power = if exponent.is_empty() {
                    1
                } else {
                    i32::from(exponent.parse::<i8>().ok()?)
                };

                if name.is_empty() || name.contains(['(', ')', '^']) {
                    return None;
                }
                unit = unit.times(&Self::named(name), if index == 0 { power } else { -power });
            }
        }

        Some(unit)
    }

    fn named(name: &str) -> Self {
        let from_table = || {
            Unit::new(name)
                .definition()
                .and_then(|(scale, definition)| Some(Self::parse(definition)?.scaled(scale)))
        };

        // In a lab, pH is acidity and not picohenry.
        let prefixed = || {
            split_prefix(name)
                .filter(|_| name != "pH")
                .and_then(|(factor, rest)| Some(Self::unprefixed(rest)?.scaled(factor)))
        };

        Self::unprefixed(name)
            .or_else(from_table)
            .or_else(prefixed)
            .unwrap_or_else(|| Self::base(name))
    }

    fn unprefixed(name: &str) -> Option<Self> {
        if BASE_UNITS.contains(&name) {
            return Some(Self::base(name));
        }

        let derived = DERIVED_UNITS
            .into_iter()
            .map(|(symbol, definition)| (symbol, 1.0, definition));
        let (_, scale, definition) = derived
            .chain(OTHER_UNITS)
            .find(|(symbol, ..)| *symbol == name)?;
        Some(Self::parse(definition)?.scaled(scale))
    }

    fn base(name: &str) -> Self {
        Self {
            scale: 1.0,
            exponents: BTreeMap::from([(name.to_owned(), 1)]),
        }
    }

    fn scaled(self, factor: f64) -> Self {
        Self {
            scale: self.scale * factor,
            ..self
        }
    }
}
