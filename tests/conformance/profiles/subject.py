"""Describes a profile to the common rules, and collects the checks of its own states."""

import tomllib
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from harness import ROOT
from rig.servers import Keys

if TYPE_CHECKING:
    from .bench import Device

PROFILES = ROOT / "deploy/profiles"

Body = Callable[["Device", Any], None]


class Setpoint(NamedTuple):
    """A value for a tag, and the attribute of the model that must then have it."""

    tag: str
    value: float
    attribute: str


@dataclass(frozen=True)
class Case:
    """A check with a device and an instrument of its own.

    `keys` are added to the device. `protects` replaces the tags of its interlock.
    """

    subject: "Subject"
    body: Body
    model: Callable[[], Any]
    keys: Keys = field(default_factory=dict)
    protects: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        return f"{self.subject.profile}-{self.body.__name__}"


@dataclass(frozen=True)
class Subject:
    """`readings` has every readable tag, after the `setpoints` were set in their order. `safe` has
    the model's attributes after a trip. `after_power_cut` has the setpoints that change then.
    `ramped` names a setpoint that Labkeeper can ramp, on a device with the keys `for_ramp`.
    """

    profile: str
    model: Callable[[], Any]
    readings: dict[str, object]
    setpoints: tuple[Setpoint, ...] = ()
    safe: dict[str, object] = field(default_factory=dict)
    after_power_cut: dict[str, float] = field(default_factory=dict)
    ramped: str = ""
    for_ramp: Keys = field(default_factory=dict)
    checks: list[Case] = field(default_factory=list, repr=False)

    @property
    def text(self) -> str:
        return (PROFILES / f"{self.profile}.toml").read_text()

    @property
    def keys(self) -> Keys:
        return tomllib.loads(self.text)["profiles"][self.profile]

    def check(
        self,
        model: Callable[[], Any] | None = None,
        keys: Keys | None = None,
        protects: tuple[str, ...] = (),
    ) -> Callable[[Body], Body]:
        """Declares a check of this profile alone."""

        def declare(body: Body) -> Body:
            self.checks.append(Case(self, body, model or self.model, keys or {}, protects))
            return body

        return declare
