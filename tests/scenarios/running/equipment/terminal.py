"""Shows a plant as the variables that all servers of the conformance suite offer."""

import asyncio
import logging
from pathlib import Path

from equipment import Furnace
from harness import free_port
from plan import PUMP
from record import Cause
from rig.instrument import Fault, Instrument, Refused
from rig.servers import epics, modbus, mqtt, secop, text

from labkeeper.testing._cluster import release_ports

from .plant import Plant

_SERVERS = {
    "modbus-tcp": modbus.serve_tcp,
    "line": text.serve_line,
    "python": text.serve_line,
    "mqtt": mqtt.serve,
    "secop": secop.serve,
}


async def serve(instrument: Instrument, driver: str, directory: Path) -> int:
    """Starts a server on loopback, and returns its port."""
    port = free_port()
    directory.mkdir()

    if driver == "epics":
        # An IOC gets its searches at the UDP port that reserves the number.
        release_ports([port])
        # Otherwise caproto prints a traceback for each write that a model refuses.
        logging.getLogger("caproto").setLevel(logging.CRITICAL)
        await epics.serve(instrument, port, directory, has_field_address=False)
    else:
        await _SERVERS[driver](instrument, port, directory)
    return port


class Terminal(Instrument):
    """With a pump, `position` is its speed, `pulse` starts it, and `halt` switches it off."""

    def __init__(self, plant: Plant, output: str) -> None:
        super().__init__()
        self.lock = plant.lock
        self._plant = plant
        self._output = output
        self._is_offline = False
        # A poll counts when it reads the level. That of a furnace is its setpoint.
        is_furnace = isinstance(plant.models[output], Furnace)
        self._level_variable = "target" if is_furnace else "position"
        # The tasks that serve the open connections, and those whose connections must end.
        self._connections: set[object] = set()
        self._ended: set[object] = set()
        self.refresh()

    def refresh(self) -> None:
        """Passes the changes of the models to the servers that push them."""
        model = self._plant.models[self._output]
        measured = self._plant.models.get(PUMP, model)
        shown = {"position": round(measured.effect, 4), "target": model.stored}

        # A move shows before its target, and rest only after the last position.
        shown = shown | {"done": 1} if model.is_at_rest else {"done": 0} | shown
        self.set(**{name: value for name, value in shown.items() if value != self.values[name]})

    def drop_connections(self) -> None:
        self._ended |= self._connections

    def disconnect(self) -> None:
        self._is_offline = True

    def reconnect(self) -> None:
        self._is_offline = False

    def read(self, name: str) -> float | None:
        with self.lock:
            self._admit()
            if name == self._level_variable:
                self._plant.note_poll()

            self.refresh()
            return self.values[name]

    def write(self, name: str, value: float) -> None:
        with self.lock:
            self._admit()
            if (self._output if name == "target" else name) in self._plant.refused:
                raise Refused(Fault.REFUSES)

            if name == "target":
                with self._plant.change(self._output, Cause.WRITE) as model:
                    model.write(value)
            elif PUMP in self._plant.models:
                with self._plant.change(PUMP, Cause.WRITE) as pump:
                    pump.write(float(name == "pulse"))
            else:
                with self._plant.change(self._output, Cause.HALT) as model:
                    model.halt()

            self.refresh()

    def _admit(self) -> None:
        # A server that keeps its own copy of the values is never disconnected.
        if self._listeners:
            return

        connection = asyncio.current_task()
        if self._is_offline or connection in self._ended:
            raise ConnectionResetError
        self._connections.add(connection)
