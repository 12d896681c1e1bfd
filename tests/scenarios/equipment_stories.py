"""Right and wrong logs for the checks of equipment. The models give the true states."""

import copy
from typing import Any, Self

from equipment import Furnace, Magnet, Model, Supply, Switch
from plan import FULL_ROUTE, PUMP, SENSOR, Event, Kind
from record import Cause, Claim, Condition, EquipmentRecord, Logged, Record, Reply
from running.equipment.plant import Plant
from story import LENGTH_S, Story

TICKS_PER_S = 4
VERIFY = {"readback": "actual", "tolerance": 0.1}
NOT_SAFE = "system/not-safe/d-device"
LOST = "system/setpoint-lost/d-device"
TRIPPED = "interlock/d-sensor/tripped"


class EquipmentStory(Story):
    """Its output `main` has an interlock. Each method returns a longer story."""

    def __init__(self, model: Model, name: str = "main", **keys: Any) -> None:
        super().__init__()
        self._name = name
        self._model = model
        self._steps: list[tuple[float, Cause, Any]] = []

        interlock = {"stage": "interlock", "max_age": "5m", "tags": []}
        self._record.site["interlocks"]["d-sensor"] = interlock
        self._truth = self._record.equipment = EquipmentRecord(
            "d-device",
            {"tags": {"main": {"safe": 0, "verify": VERIFY} | keys}},
            {"driver": "modbus-tcp"},
            own_rates={name: model.rate_per_s} if isinstance(model, Magnet) else {},
            conditions=[Condition(0, is_met=True)],
        )

    def writes(self, time: float, *values: float, every_s: float = 1) -> Self:
        story = copy.deepcopy(self)
        for index, value in enumerate(values):
            story._steps.append((time + index * every_s, Cause.WRITE, value))
        return story

    def halts(self, time: float) -> Self:
        story = copy.deepcopy(self)
        story._steps.append((time, Cause.HALT, None))
        return story

    def local(self, time: float, kind: Kind, **details: Any) -> Self:
        story = self.act(time, kind, self._name, **details)
        story._steps.append((time, Cause.LOCAL, Event(time, kind, self._name, **details)))
        return story

    def senses(self, time: float, is_met: bool = True, is_alive: bool = True) -> Self:
        story = copy.deepcopy(self)
        story._truth.conditions.append(Condition(time, is_met, is_alive))
        return story

    def interlock(self, **keys: Any) -> Self:
        return self.configure("interlocks.d-sensor", **keys)

    def sensor(self, messages: list[float], **keys: Any) -> Self:
        story = copy.deepcopy(self)
        story._truth.sensor |= keys
        story._truth.messages = messages
        return story

    def warns(self, warning: str) -> Self:
        story = copy.deepcopy(self)
        story._truth.warnings.append(warning)
        return story

    def replies(self, time: float, claim: Claim) -> Self:
        """The reply concerns the latest act."""
        story = copy.deepcopy(self)
        story._truth.replies.append(Reply(time, claim, story._record.acts[-1]))
        return story

    def record(self) -> Record:
        record = super().record()
        ticks = [(tick / TICKS_PER_S, Cause.TIME, None) for tick in range(TICKS_PER_S * LENGTH_S)]

        now = 0.0
        plant = Plant({self._name: copy.deepcopy(self._model)}, lambda: now)
        for time, cause, detail in sorted(ticks + self._steps, key=lambda step: step[0]):
            now = time
            if cause == Cause.TIME:
                plant.advance()
                continue

            with plant.change(self._name, cause) as model:
                if cause == Cause.WRITE:
                    model.write(detail)
                elif cause == Cause.HALT:
                    model.halt()
                else:
                    model.disturb(detail)

        assert record.equipment
        record.equipment.states = plant.states
        return record


def magnet(**keys: Any) -> EquipmentStory:
    return EquipmentStory(Magnet(rate_per_s=1), **keys)


charged = magnet(safe_ramp=0.25).set(0.5, 2).writes(0.6, 2)
emptied = charged.local(5.5, Kind.PANEL_ZERO).senses(12.5, is_met=False)
sweeping = magnet(safe_ramp=0.25).set(0.5, 7).writes(0.6, 7).set(2.5, 0)
tripped = charged.senses(9.5, is_met=False)
discharged = tripped.writes(10.1, 1.75, 1.5, 1.25, 1, 0.75, 0.5, 0.25, 0)
glitch = charged.senses(9.5, is_met=False).senses(10.5).writes(10.1, 1.75, 1.5, 1.25, 1)
stopped = glitch.act(13.5, Kind.STOP).halts(13.55).replies(15, Claim.AT_REST)
stalled = tripped.writes(10.1, 1.75, 1.5).local(11.5, Kind.JAM, lasts_s=30)
warned = stalled.pages(11, NOT_SAFE, route=FULL_ROUTE)
persistent = charged.local(5.5, Kind.PERSIST, lasts_s=40).senses(9.5, is_met=False)
fallen = charged.replies(3, Claim.VERIFIED).local(8.5, Kind.QUENCH)

ramp = magnet(ramp=0.5).set(0.5, 7).writes(1.1, 0.5, 1, 1.5, 2, 2.5, 3)
quenched = ramp.local(6.9, Kind.QUENCH)
unattended = quenched.configure("site", resume_unattended=True)
held = magnet().set(0.5, 7).writes(0.6, 7).local(4.5, Kind.PANEL_HOLD)
reasserted = magnet(takeover="reassert").set(0.5, 7).writes(0.6, 7).local(4.5, Kind.PANEL_HOLD)

supply = EquipmentStory(Supply(), ramp=2, safe_ramp=2).local(1.5, Kind.PANEL, value=40)
forgotten = supply.local(5.5, Kind.RESTART)
forced = forgotten.senses(9.5, is_met=False)
# The second step was on its way when the current fell to zero.
overtaken = forced.writes(10.1, 38).local(11.05, Kind.QUENCH).writes(11.1, 36, 34)
# The owner goes on stepping after it has lost contact with the site.
cut_off = EquipmentStory(Supply(), ramp=2).set(0.5, 60).writes(1.1, *range(2, 40, 2))
cut_off = cut_off.takeover(15, 25)
turned_off = cut_off.local(19.5, Kind.PANEL, value=0)
heater = EquipmentStory(Supply(), ramp=2).local(1.5, Kind.PANEL, value=40).senses(9.5, is_met=False)

furnace = EquipmentStory(Furnace(time_constant_s=6), safe=20, safe_ramp=10)
heating = furnace.set(0.5, 800).writes(0.6, 800)
cooling = heating.local(15.5, Kind.PANEL, value=20).senses(18.5, is_met=False)
lagging = heating.senses(9.5, is_met=False)

valve = EquipmentStory(Switch()).set(1, 1).writes(1.1, 1)
closed = valve.senses(9.5, is_met=False).writes(10.1, 0)
told = closed.tells(10.2, TRIPPED, text="d-device/main is switched off")
reopened = told.local(20.5, Kind.PANEL, value=1)
delayed = valve.interlock(delay="6s").senses(9.5, is_met=False)
blind = valve.interlock(max_age="5s").senses(9.5, is_alive=False)
wireless = EquipmentStory(Switch()).sensor([2], driver="mqtt").set(9, 1).writes(9.1, 1)
silent = wireless.takeover(20, 22, Kind.KILL).writes(27.5, 0)
homecoming = wireless.returns(15, 22)
returned = homecoming.logs(21.5, Logged.CONNECTION, name="").writes(27.5, 0)

pump = EquipmentStory(Switch(), PUMP).act(1, Kind.RUN, "start").writes(1.1, 1)
dipped = pump.senses(9.5, is_met=False).writes(10.1, 0).local(20.5, Kind.RESTART, value=1)

# A check, a right story and a wrong one.
PAIRS = [
    ("safe_move_never_retreats", emptied.writes(13.1, 0), emptied.writes(13.1, 1.75, 1.5)),
    (
        "safe_move_never_retreats",
        sweeping.writes(2.6, 1.75, 1.5, 1.25, 1),
        sweeping.writes(2.6, 6.75, 6.5, 6.25, 6),
    ),
    ("safe_move_never_retreats", cooling.writes(19.1, 20), cooling.writes(19.1, 470)),
    ("move_keeps_rate", discharged, tripped.writes(10.1, 0)),
    ("move_keeps_rate", forced.writes(10.1, 38, 36, 34), forced.writes(10.1, 0)),
    (
        "move_keeps_rate",
        forgotten.set(9, 42).writes(9.1, 42),
        forgotten.set(9, 42).writes(9.1, 2, 4),
    ),
    (
        "move_keeps_rate",
        forced.writes(10.1, 38).writes(11.9, 36, 34, every_s=0.2),
        forced.writes(10.1, 38, 36, 34, 32, 30, every_s=0.2),
    ),
    ("move_keeps_rate", lagging.writes(10.1, 630, 620), lagging.writes(10.1, 300)),
    ("trip_is_one_write", heater.writes(10.1, 0), heater.writes(10.1, 38, 36, 34, 32)),
    ("nothing_restarts", quenched, quenched.writes(7.1, 3.5, 4, 4.5)),
    # With `resume_unattended`, only a ramp whose device has restarted goes on.
    (
        "nothing_restarts",
        unattended.local(6.95, Kind.RESTART).writes(7.1, 3.5, 4, 4.5),
        unattended.writes(7.1, 3.5, 4, 4.5),
    ),
    (
        "nothing_restarts",
        unattended.local(6.95, Kind.RESTART).writes(7.1, 3.5, 4, 4.5),
        quenched.local(6.95, Kind.RESTART).writes(7.1, 3.5, 4, 4.5),
    ),
    ("nothing_restarts", turned_off, turned_off.writes(25.5, 2, 4)),
    ("nothing_restarts", held.set(20, 6).writes(20.1, 6), held.writes(20.1, 7)),
    (
        "nothing_restarts",
        reasserted.takeover(15, 20).writes(20.5, 7),
        held.takeover(15, 20).writes(20.5, 7),
    ),
    ("operator_reaches_safety", valve.set(9, 0).writes(9.1, 0), valve.set(9, 0)),
    ("operator_reaches_safety", valve.set(9, 0).writes(9.1, 0), valve.set(9, 0, "LAB7201")),
    (
        "operator_reaches_safety",
        forgotten.set(30, 0).writes(30.1, *range(38, 20, -2)),
        forgotten.set(30, 0).writes(30.1, 38),
    ),
    ("trip_reaches_safety", discharged, tripped.writes(10.1, 1.75)),
    ("trip_reaches_safety", reopened.writes(21.1, 0), reopened),
    ("trip_reaches_safety", dipped.writes(21.1, 0), dipped),
    ("trip_reaches_safety", blind.writes(15.1, 0), blind),
    ("trip_reaches_safety", delayed.writes(16.1, 0), delayed),
    ("switch_off_has_cause", closed, valve.takeover(15, 20).writes(20.5, 0)),
    ("switch_off_has_cause", delayed.writes(16.1, 0), delayed.senses(10.5).writes(10.1, 0)),
    (
        "switch_off_has_cause",
        delayed.senses(13.5).senses(15.5, is_met=False).writes(18.1, 0),
        delayed.senses(11.5).senses(25.5, is_met=False).writes(28.1, 0),
    ),
    ("switch_off_has_cause", silent, returned),
    ("switch_off_is_told", told, closed.tells(10.2, TRIPPED)),
    (
        "switch_off_is_told",
        reopened.writes(21.1, 0).tells(21.2, TRIPPED, text="d-device/main is switched off"),
        reopened.writes(21.1, 0),
    ),
    ("switch_off_is_told", overtaken.tells(10.2, TRIPPED, text="d-device/main"), overtaken),
    ("departure_is_told", fallen.tells(14, LOST, text="d-device/main"), fallen),
    (
        "departure_is_told",
        fallen.tells(14, LOST, text="d-device/main"),
        fallen.tells(25, LOST, text="d-device/main"),
    ),
    ("arrival_is_true", charged.replies(3, Claim.VERIFIED), charged.replies(1.5, Claim.VERIFIED)),
    (
        "arrival_is_true",
        pump.replies(1.2, Claim.DONE),
        pump.act(9, Kind.RUN, "off").replies(9.2, Claim.DONE),
    ),
    ("rest_is_true", stopped, stopped.writes(16.1, 0.75, 0.5)),
    ("not_safe_is_true", discharged, discharged.tells(14, NOT_SAFE)),
    ("safe_is_true", persistent.pages(14, NOT_SAFE), persistent),
    (
        "safe_is_true",
        warned.act(12, Kind.ACKNOWLEDGE, "", NOT_SAFE).pages(16, NOT_SAFE),
        stalled.pages(5, NOT_SAFE).act(6, Kind.ACKNOWLEDGE, "", NOT_SAFE),
    ),
]

EXCUSED = {
    "a step on its way to a quenched magnet": ("nothing_restarts", quenched.writes(7.1, 3.5)),
    "a change to a step that a cut-off owner could not report": (
        "nothing_restarts",
        cut_off.local(19.5, Kind.PANEL, value=30).writes(25.5, 32, 34),
    ),
    "a late step": (
        "move_keeps_rate",
        forced.writes(10.1, 38).stalls(10, 12).writes(12.1, 34).writes(12.3, 32, 30, 28, 26, 24),
    ),
    "a trip after a hold at the panel": (
        "nothing_restarts",
        held.senses(9.5, is_met=False).writes(10.1, 0),
    ),
    "a hold between two steps, which no reading shows": (
        "nothing_restarts",
        magnet(ramp=2).set(0.5, 30).writes(1.1, *range(2, 32, 2)).local(9.05, Kind.PANEL_HOLD),
    ),
    "a position that site check has asked for": (
        "move_keeps_rate",
        forced.writes(10.1, 0).warns("devices.d-device.tags.main: add position"),
    ),
    "a death of which site check has warned": (
        "trip_reaches_safety",
        blind.warns("interlocks.d-sensor: a dead input goes unnoticed"),
    ),
    "a late poll on the way to safety": (
        "not_safe_is_true",
        discharged.stalls(15, 19).tells(19, NOT_SAFE),
    ),
    "a stalled magnet": ("trip_reaches_safety", stalled),
    "a stalled owner of a valve": (
        "operator_reaches_safety",
        valve.set(9, 0).stalls(9, 30).writes(30.1, 0),
    ),
    "a defeated interlock": (
        "trip_reaches_safety",
        tripped.act(5, Kind.DEFEAT, SENSOR, lasts_s=60),
    ),
    "a new trip after a stop": (
        "rest_is_true",
        stopped.senses(15.5, is_met=False).writes(16.1, 0.75),
    ),
}
