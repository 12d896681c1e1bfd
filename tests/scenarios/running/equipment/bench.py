"""One scenario with equipment: its plant, its sensor, their servers and their events."""

import asyncio
from collections.abc import Callable
from pathlib import Path

from equipment import Furnace, Magnet, Model, Supply, Switch
from plan import (
    FURNACE,
    INTERVENTIONS,
    MAGNET,
    PUMP,
    SENSOR,
    SUPPLY,
    Event,
    Keys,
    Kind,
    device_name,
    role_of,
    scenario_of,
)
from record import Act, Cause, EquipmentRecord
from rig.servers import spawn

from .instruments import INSTRUMENTS, Instrument
from .operator import Operator
from .plant import Plant
from .profile_files import with_profile
from .sensor import Sensor
from .terminal import Terminal, serve

# Much shorter than every poll, so that a server that pushes its values is never a poll behind.
TICK_S = 0.2
LOCAL_EVENTS = (*INTERVENTIONS, Kind.JAM, Kind.REFUSE, Kind.OFFLINE, Kind.INPUT, Kind.DIE)


class Bench:
    def __init__(
        self, name: str, site: Keys, events: list[Event], clock: Callable[[], float]
    ) -> None:
        self.acts: list[Act] = []
        self.operator = Operator(site, clock)
        self._name = name
        self._site = site
        self._clock = clock
        self._events = [event for event in events if scenario_of(event.device) == name]

        installs = {event.subject: event for event in self._events if event.kind == Kind.INSTALL}
        self._sensor_interval_s = installs.pop(SENSOR).value
        ((output, install),) = installs.items()

        self._device = install.device
        self._keys = site["devices"][self._device]
        self._sensor_keys = site["devices"][device_name(name, SENSOR)]

        self._plant = Plant(_models(install), clock)
        self._sensor = Sensor(self._sensor_keys["driver"], clock)
        server = INSTRUMENTS[role_of(self._device)] if "profile" in self._keys else Terminal
        self._server: Instrument | Terminal = server(self._plant, output)

    async def listen(self, directory: Path) -> None:
        """Starts the servers, and puts their addresses into the site."""
        if isinstance(self._server, Instrument):
            self._server.start(directory)
            port = self._server.port
        else:
            port = await serve(self._server, self._keys["driver"], directory / self._device)

        if "link" in self._keys:
            self._keys["link"] = f"tcp://127.0.0.1:{port}"
        else:
            self._keys["address"] = f"127.0.0.1:{port}"

        folder = directory / device_name(self._name, SENSOR)
        port = await serve(self._sensor, self._sensor_keys["driver"], folder)
        self._sensor_keys["address"] = f"127.0.0.1:{port}"

        spawn(self._tick())
        if self._sensor_interval_s:
            spawn(self._report())

    async def play(self, start: float, port: int) -> None:
        """A slow response delays the operator's later requests, but nothing at the equipment."""
        local = [event for event in self._events if event.kind in LOCAL_EVENTS]
        requests = [e for e in self._events if e.kind not in (*LOCAL_EVENTS, Kind.INSTALL)]

        await asyncio.sleep(start - self._clock())
        self._sensor.report()
        await asyncio.gather(
            self._play_local(start, local), self._play_requests(start, requests, port)
        )

    def record(self, site_check: str) -> EquipmentRecord:
        with self._plant.lock:
            return EquipmentRecord(
                self._device,
                with_profile(self._site, self._keys),
                self._sensor_keys,
                states={name: list(states) for name, states in self._plant.states.items()},
                own_rates={
                    name: model.rate_per_s
                    for name, model in self._plant.models.items()
                    if isinstance(model, Magnet)
                },
                conditions=list(self._sensor.conditions),
                polls=list(self._plant.polls),
                sensor_polls=list(self._sensor.polls),
                messages=list(self._sensor.messages),
                warnings=[line for line in site_check.splitlines() if f"{self._name}-" in line],
            )

    async def _tick(self) -> None:
        while True:
            await asyncio.sleep(TICK_S)
            with self._plant.lock:
                self._plant.advance()
                self._server.refresh()

    async def _report(self) -> None:
        while True:
            await asyncio.sleep(self._sensor_interval_s)
            self._sensor.report()

    async def _play_requests(self, start: float, events: list[Event], port: int) -> None:
        for event in events:
            await asyncio.sleep(start + event.at_s - self._clock())
            self.acts.append(await asyncio.to_thread(self.operator.perform, port, event))

    async def _play_local(self, start: float, events: list[Event]) -> None:
        for event in events:
            await asyncio.sleep(start + event.at_s - self._clock())

            began = self._clock()
            with self._plant.lock:
                self._begin(event)
                self._server.refresh()
            self.acts.append(Act(began, self._clock(), event))

            if event.lasts_s:
                asyncio.get_running_loop().call_later(event.lasts_s, self._end, event)

    def _begin(self, event: Event) -> None:
        match event.kind:
            case Kind.INPUT:
                self._sensor.show(event.value)
            case Kind.DIE:
                self._sensor.set_alive(False)
            case Kind.REFUSE:
                self._plant.refused.add(event.subject)
            case Kind.OFFLINE:
                self._server.disconnect()
            case _:
                with self._plant.change(event.subject, Cause.LOCAL) as model:
                    model.disturb(event)

        if event.kind == Kind.RESTART:
            self._server.drop_connections()

    def _end(self, event: Event) -> None:
        match event.kind:
            case Kind.DIE:
                self._sensor.set_alive(True)
            case Kind.REFUSE:
                self._plant.refused.discard(event.subject)
            case Kind.OFFLINE:
                self._server.reconnect()
            case _:
                with self._plant.change(event.subject, Cause.LOCAL) as model:
                    model.recover(event)


def _models(install: Event) -> dict[str, Model]:
    kind = role_of(install.device)
    if kind == MAGNET:
        return {install.subject: Magnet(rate_per_s=install.value)}
    if kind == FURNACE:
        return {install.subject: Furnace(time_constant_s=install.value)}
    if kind == SUPPLY:
        return {install.subject: Supply()}
    return {install.subject: Switch(), PUMP: Switch()}
