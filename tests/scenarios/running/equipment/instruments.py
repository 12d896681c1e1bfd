"""Shows a plant as an instrument that has a bundled profile.

The conformance suite's models of those instruments provide the protocols. Before each request, they
get their values from the plant, and their writes go to it.
"""

from typing import Any

from equipment import Magnet
from plan import FURNACE, MAGNET, SUPPLY
from profiles import eurotherm, mercury, scpi_supply
from profiles.model import Model as Server
from profiles.protocols import ScpiError
from record import Cause

from .plant import Plant


class Instrument(Server):
    # Each poll has one request with these bytes.
    poll_marker: bytes

    def __init__(self, plant: Plant, output: str) -> None:
        super().__init__()
        self.lock = plant.lock
        self._plant = plant
        self._output = output
        self._model = plant.models[output]

    def refresh(self) -> None:
        """Copies the model's values into the attributes that the protocol shows."""
        raise NotImplementedError

    def drop_connections(self) -> None:
        if not self._is_offline:
            self.cycle_power()

    def advance(self, seconds: float) -> None:
        self._plant.advance()

    def respond(self, request: bytes) -> bytes:
        if self.poll_marker in request:
            self._plant.note_poll()

        self.refresh()
        return super().respond(request)

    def _write(self, value: float) -> None:
        with self._plant.change(self._output, Cause.WRITE) as model:
            model.write(value)


class Mercury(Instrument, mercury.Mercury):
    poll_marker = b":SIG:FLD"
    _model: Magnet

    def refresh(self) -> None:
        magnet = self._model
        self.field, self.persistent_field = magnet.leads, magnet.level
        self.target_field, self.field_rate = magnet.stored, 60 * magnet.rate_per_s
        self.switch_heater = "OFF" if magnet.is_persistent else "ON"

        if magnet.is_at_rest:
            self.activity = mercury.HOLD
        else:
            self.activity = mercury.RTOS if magnet.follows_target else mercury.RTOZ

    def _set(self, name: str, value: str) -> bool:
        is_refused = ("halt" if value == "HOLD" else self._output) in self._plant.refused
        return not is_refused and super()._set(name, value)

    def store(self, **values: Any) -> None:
        match values:
            case {"target_field": target} if self._model.follows_target:
                self._write(target)
            case {"target_field": target}:
                self._model.stored = target
            case {"activity": mercury.RTOS} if not self._model.follows_target:
                self._write(self._model.stored)
            case {"activity": mercury.RTOZ}:
                with self._plant.change(self._output, Cause.WRITE):
                    self._model.sweep_to_zero()
            case {"activity": mercury.HOLD}:
                with self._plant.change(self._output, Cause.HALT):
                    self._model.halt()


class Supply(Instrument, scpi_supply.Supply):
    """Its load is so small that it always limits the current."""

    poll_marker = b"MEAS:CURR?"

    @property
    def current(self) -> float:
        return self._model.level

    def refresh(self) -> None:
        self.current_limit = self._model.stored
        self.output = 1

    def store(self, **values: Any) -> None:
        if self._output in self._plant.refused:
            raise ScpiError('-221,"Settings conflict"')
        if "current_limit" in values:
            self._write(values["current_limit"])


class Eurotherm(Instrument, eurotherm.Eurotherm):
    """Its own ramp is off."""

    # The function and the address that read the temperature.
    poll_marker = b"\x03" + eurotherm.float_address(1).to_bytes(2)

    def refresh(self) -> None:
        self.setpoint = self.working_setpoint = self._model.level
        self.temperature = self._model.effect

    def store(self, **values: Any) -> None:
        if self._output in self._plant.refused:
            # The protocol answers this with an exception response.
            raise KeyError(self._output)
        if "setpoint" in values:
            self._write(values["setpoint"])


INSTRUMENTS: dict[str, type[Instrument]] = {MAGNET: Mercury, SUPPLY: Supply, FURNACE: Eurotherm}
