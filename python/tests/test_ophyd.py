"""Bluesky's plans and ophyd-async's signals against real nodes."""

import asyncio
import math
import threading

import bluesky.plan_stubs as bps
import bluesky.plans as bp
import pytest
from bluesky import RunEngine
from bluesky.utils import FailedStatus, RunEngineInterrupted
from harness import until
from ophyd_async.core import NotConnectedError, init_devices, wait_for_value

import labkeeper.aio
from labkeeper.ophyd import Detector, action, signal_r, signal_rw, signal_w

LEVEL = "furnace/rack/level"
MAGNET = "cryo/magnet-1/current_setpoint"


def test_scan_emits_correct_events_when_its_node_is_killed(three):
    engine, lab, keys, events = RunEngine(), labkeeper.aio.connect(three.endpoints, timeout=60), {}, []
    with init_devices(timeout=60):
        bias = signal_rw(lab, float, "furnace/psu-1/voltage_setpoint")
        meter = Detector(lab, voltage="furnace/psu-1/voltage")

    def on_document(name, document):
        keys.update(document.get("data_keys", {}))
        if name == "event":
            events.append(document["data"])
            if len(events) == 1:
                three.at(lab.endpoints[0]).kill()

    engine(bp.scan([meter], bias, 1, 3, 3), on_document)
    assert events == [{"bias": volts, "meter-voltage": volts} for volts in (1, 2, 3)]
    assert (keys["bias"]["units"], keys["bias"]["limits"]) == ("V", {"control": {"low": 0, "high": 60}})
    assert keys["meter-voltage"]["source"] == "labkeeper://furnace/psu-1/voltage"


@pytest.mark.usefixtures("lab")
def test_signals_reject_mismatched_tags_and_report_bad_quality(site):
    async def main():
        lab = labkeeper.aio.connect(site.endpoints, timeout=60)
        for signal, pattern in (
            (signal_r(lab, float, "furnace/rack/none"), "LAB3001"),
            (signal_r(lab, int, LEVEL), "values of float"),
            (signal_rw(lab, float, "furnace/psu-1/voltage"), "read-only"),
        ):
            with pytest.raises((NotConnectedError, TypeError), match=pattern):
                await signal.connect()
        async with init_devices():
            level, blind, step = signal_rw(lab, float, LEVEL), signal_w(lab, int, "furnace/rack/blind"), action(lab, "vacuum/wheel-1/step")
            volts = signal_rw(lab, float, "furnace/psu-1/voltage", write="furnace/psu-1/voltage_setpoint")
        await asyncio.gather(blind.set(2.0), step.trigger(), level.stage(), volts.stage())
        assert site.steps("wheel-1") == 1
        with pytest.raises(ValueError, match="not a valid int"):
            await blind.set(2.5)
        with pytest.raises(labkeeper.Rejected, match="LAB3005"):
            await level.set(5000)
        for value in (4, 5):
            await volts.set(value)
            assert await volts.get_value(cached=True) == value
        assert await volts.locate() == {"setpoint": 5, "readback": 5}
        site.fault("rack", "exception:4")
        await wait_for_value(level, math.isnan, 60)
        assert (await level.read())["level"]["alarm_severity"] == -1
        with pytest.raises(labkeeper.BadQuality):
            await level.get_value(cached=False)

    asyncio.run(main())


def interrupt_ramp(lab, engine, plan):
    """Runs a plan, and pauses it as soon as the magnet has moved."""
    start = lab.read(MAGNET).value

    def pause_when_moving():
        until(lambda: lab.read(MAGNET).value > start + 0.1, "the magnet moves")
        engine.request_pause()

    pauser = threading.Thread(target=pause_when_moving)
    pauser.start()
    with pytest.raises(RunEngineInterrupted):
        engine(plan)
    pauser.join()


@pytest.mark.parametrize("ending", ["abort", "stop", "resume"])
def test_pausing_a_plan_stops_its_ramp_and_only_resuming_continues_it(site, lab, ending):
    engine, start = RunEngine(), lab.read(MAGNET).value
    target = start + (3 if ending == "resume" else 50)
    with init_devices(timeout=60):
        magnet = signal_rw(labkeeper.aio.connect(site.endpoints, timeout=60), float, MAGNET)
    interrupt_ramp(lab, engine, bps.mv(magnet, target))
    paused = lab.read(MAGNET)
    assert paused.ramp.state == "stopped" and start < paused.setpoint.value < target
    getattr(engine, ending)()
    assert lab.read(MAGNET).setpoint.value == (target if ending == "resume" else paused.setpoint.value)


def test_failed_plan_stops_its_own_ramp_but_not_that_of_another_client(site, lab):
    engine = RunEngine()
    with init_devices(timeout=60):
        magnet = signal_w(labkeeper.aio.connect(site.endpoints, timeout=60), float, MAGNET, timeout=0.001)
    with pytest.raises(FailedStatus):
        engine(bps.mv(magnet, -100))
    assert lab.read(MAGNET).ramp.state == "stopped"

    async def main():
        async with init_devices(timeout=60):
            signal = signal_w(labkeeper.aio.connect(site.endpoints, timeout=60), float, MAGNET)
        with pytest.raises(TimeoutError):
            await signal.set(-99, timeout=0.001)
        await asyncio.to_thread(until, lambda: lab.read(MAGNET).setpoint.value == -99, "the setpoint is committed")
        other = lab.set(MAGNET, 100)
        await signal.stop()
        assert lab.command(other.id).state in ("committed", "dispatched")
        lab.ramp(MAGNET).stop()

    asyncio.run(main())


def test_signals_accept_tag_objects(site, lab):
    level = lab["furnace/rack"].level

    async def main():
        signal = signal_rw(labkeeper.aio.connect(site.endpoints, timeout=60), float, level, write=level, name="level")
        await signal.connect(timeout=60)
        await signal.set(4)
        assert await signal.get_value() == 4 and signal.source == f"labkeeper://{LEVEL}"

    asyncio.run(main())
