"""Generates random formulas with units, and calculates their results with Pint."""

import random
from typing import NamedTuple

import pint

PREFIXED = [
    "V",
    "A",
    "W",
    "ohm",
    "Pa",
    "bar",
    "J",
    "eV",
    "Wh",
    "g",
    "m",
    "s",
    "l",
    "Hz",
    "N",
    "T",
    "F",
    "C",
    "S",
    "Wb",
    "mol",
    "K",
]
FAMILIES = [
    [prefix + name for prefix in ["p", "n", "u", "m", "", "k", "M", "G"]] for name in PREFIXED
] + [
    ["torr", "psi", "hPa", "N/cm^2"],
    ["min", "h", "d", "s"],
    ["l/min", "m^3/h", "ml/s"],
    ["W", "mV*A", "mbar*l/s", "kJ/h"],
    ["J/(kg*K)", "mJ/g/K"],
    ["deg", "rad", "mrad"],
    ["kohm", "V/mA", "1/mS"],
    ["uF", "A*s/V"],
    ["mT", "V*s/m^2", "mH*A/cm^2"],
]
TEMPERATURES = ["degC", "degF", "K", "mK", "uK"]


class Case(NamedTuple):
    expression: str
    unit: str
    value: float | None
    """None if Pint refuses the conversion."""


def generate(registry: pint.UnitRegistry, rng: random.Random) -> Case:
    """Returns a calculation with temperatures, or a sum that is multiplied or divided."""
    if rng.random() < 0.3:
        return _temperatures(registry, rng)
    family, other = rng.choice(FAMILIES), rng.choice(FAMILIES[: len(PREFIXED)])
    operands = [(rng.uniform(1, 99), rng.choice(units)) for units in (family, family, other)]
    a, b, c = (registry.Quantity(*operand) for operand in operands)
    x, y, z = (f"{number} [{unit}]" for number, unit in operands)
    if rng.random() < 0.5:
        text, result, unit = (
            f"({x} + {y}) * {z}",
            (a + b) * c,
            f"{rng.choice(other)}*{rng.choice(family)}",
        )
    else:
        text, result, unit = (
            f"({x} - {y}) / {z}",
            (a - b) / c,
            f"{rng.choice(family)}/{rng.choice(other)}",
        )
    if result.dimensionless:
        # Labkeeper takes a plain number to be in the tag's unit already.
        return Case(text, "", result.m_as(""))
    if rng.random() < 0.1:
        unit += "/mol"
    return Case(text, unit, result.m_as(unit) if result.is_compatible_with(unit) else None)


def _temperatures(registry: pint.UnitRegistry, rng: random.Random) -> Case:
    operands = [(rng.uniform(1, 99), unit) for unit in rng.sample(TEMPERATURES[:4], 3)]
    a, b, c = (registry.Quantity(*operand).to("K") for operand in operands)
    # The result of a table is a temperature, as a tag's value is. A constant could also be a
    # difference.
    x, y, z = (f"table(0, 0, {number} {unit}, 1, 0)" for number, unit in operands)
    unit = rng.choice(TEMPERATURES)
    if rng.random() < 0.3:
        return Case(f"{x} - {y}", unit, (a - b).m_as(unit.replace("deg", "delta_deg")))
    forms = [
        (x, a),
        (f"({x} + {y}) / 2", (a + b) / 2),
        (f"{x} + 2 * ({y} - {z})", a + 2 * (b - c)),
        (f"max({x}, {y})", max(a, b)),
    ]
    text, result = rng.choice(forms)
    return Case(text, unit, result.m_as(unit))
