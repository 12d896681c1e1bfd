"""Bluesky's plans and ophyd-async's signals against real nodes."""

import asyncio
import math
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing

import bluesky.plan_stubs as bps
import bluesky.plans as bp
import numpy as np
import pytest
from bluesky import RunEngine
from bluesky.utils import FailedStatus, RunEngineInterrupted
from harness import until
from ophyd_async.core import Array1D, NotConnectedError, init_devices, observe_value, wait_for_value

import labkeeper.aio
from labkeeper.ophyd import Detector, action, signal_r, signal_rw, signal_w

LEVEL = "furnace/rack/level"
SPEC, SPECTRUM = "hall/spec", "hall/spec/spectrum"
MAGNET = "cryo/magnet-1/current_setpoint"


def test_scan_emits_correct_events_when_its_node_is_killed(three):
    engine, lab, keys, events = (
        RunEngine(),
        labkeeper.aio.connect(three.endpoints, timeout=60),
        {},
        [],
    )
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
    assert (keys["bias"]["units"], keys["bias"]["limits"]) == (
        "V",
        {"control": {"low": 0, "high": 60}},
    )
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
            level, blind, step = (
                signal_rw(lab, float, LEVEL),
                signal_w(lab, int, "furnace/rack/blind"),
                action(lab, "vacuum/wheel-1/step"),
            )
            volts = signal_rw(
                lab, float, "furnace/psu-1/voltage", write="furnace/psu-1/voltage_setpoint"
            )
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


@pytest.mark.parametrize(
    "interruptions", [["abort"], ["stop"], ["request_pause", "request_pause", "abort"]]
)
def test_interrupting_a_plan_stops_its_ramp_and_resuming_continues_it(site, lab, interruptions):
    engine = RunEngine()
    with init_devices(timeout=60):
        magnet = signal_rw(labkeeper.aio.connect(site.endpoints, timeout=60), float, MAGNET)

    def interrupt_when_ramping(interruption):
        # The engine resumes its devices before it leaves the paused state, in which it refuses
        # another pause.
        until(lambda: engine.state == "running", "the plan runs")
        until(
            lambda: (
                (ramp := lab.read(MAGNET).ramp) and (ramp.state, ramp.target) == ("ramping", 120)
            ),
            "the magnet ramps",
        )
        getattr(engine, interruption)()

    for number, interruption in enumerate(interruptions):
        with ThreadPoolExecutor() as pool:
            interrupted = pool.submit(interrupt_when_ramping, interruption)
            with pytest.raises(RunEngineInterrupted):
                engine.resume() if number else engine(bps.mv(magnet, 120))
            interrupted.result()
        stopped = lab.read(MAGNET)
        assert stopped.ramp.state == "stopped" and stopped.setpoint.value < 120


@pytest.mark.parametrize("is_repeated", [False, True])
def test_resumed_plan_reaches_the_target_of_its_paused_move(site, lab, is_repeated):
    engine = RunEngine()
    with init_devices(timeout=60):
        magnet = signal_rw(labkeeper.aio.connect(site.endpoints, timeout=60), float, MAGNET)
    target = round(float(lab.read(MAGNET))) + 2

    def plan():
        yield from bps.abs_set(magnet, target, group="ramp")
        if not is_repeated:
            yield from bps.checkpoint()
        yield from bps.pause()
        yield from bps.wait("ramp")

    with pytest.raises(RunEngineInterrupted):
        engine(plan())
    engine.resume()
    setpoint = lab.read(MAGNET).setpoint
    assert (setpoint.value, setpoint.state) == (target, "verified")


def test_failed_plan_stops_its_own_ramp_but_not_that_of_another_client(site, lab):
    engine = RunEngine()
    with init_devices(timeout=60):
        magnet = signal_w(
            labkeeper.aio.connect(site.endpoints, timeout=60), float, MAGNET, timeout=0.001
        )
    with pytest.raises(FailedStatus):
        engine(bps.mv(magnet, -100))
    assert lab.read(MAGNET).ramp.state == "stopped"

    async def main():
        async with init_devices(timeout=60):
            signal = signal_w(labkeeper.aio.connect(site.endpoints, timeout=60), float, MAGNET)
        overtaken = signal.set(-97)
        await signal.stop()
        with pytest.raises(labkeeper.Cancelled, match="before its setpoint was sent"):
            await overtaken
        ramping = signal.set(-98)
        await asyncio.to_thread(
            until, lambda: lab.read(MAGNET).setpoint.value == -98, "the setpoint is committed"
        )
        with pytest.raises(labkeeper.Rejected, match="LAB3005"):
            await signal.set(5000)
        await signal.stop()
        with pytest.raises(labkeeper.Cancelled):
            await ramping
        with pytest.raises(TimeoutError) as timed_out:
            await signal.set(-99, timeout=0.001)
        assert "increase the signal's `timeout`" in "".join(
            traceback.format_exception(timed_out.value)
        )
        await asyncio.to_thread(
            until, lambda: lab.read(MAGNET).setpoint.value == -99, "the setpoint is committed"
        )
        other = lab.set(MAGNET, 100)
        await signal.stop()
        assert lab.command(other.id).state in ("committed", "dispatched")
        lab.ramp(MAGNET).stop()

    asyncio.run(main())


def test_signals_accept_tag_objects(site, lab):
    level = lab["furnace/rack"].level

    async def main():
        signal = signal_rw(
            labkeeper.aio.connect(site.endpoints, timeout=60),
            float,
            level,
            write=level,
            name="level",
        )
        await signal.connect(timeout=60)
        await signal.set(4)
        assert await signal.get_value() == 4 and signal.source == f"labkeeper://{LEVEL}"

    asyncio.run(main())


def test_detector_measures_a_new_array_for_each_point_and_a_signal_reads_the_latest(optics):
    engine, lab, keys, events = (
        RunEngine(),
        labkeeper.aio.connect(optics.endpoints, timeout=60),
        {},
        [],
    )
    with init_devices(timeout=60):
        spec = Detector(lab, counts=SPECTRUM, reads=f"{SPEC}/spectra_read")
        image, axis = (
            signal_r(lab, np.ndarray, f"{SPEC}/image"),
            signal_r(lab, Array1D[np.float64], f"{SPEC}/wavelengths"),
        )

    def on_document(name, document):
        keys.update(document.get("data_keys", {}))
        if name == "event":
            events.append(document["data"])

    engine(bp.count([spec, image, axis], 3), on_document)
    first = events[0]["spec-counts"][0]
    assert [list(event["spec-counts"]) for event in events] == [
        [first + n, 20, 30] for n in range(3)
    ]
    assert list(events[2]["axis"]) == [400, 500, 600] and events[2]["image"][299, 499] == 149_999
    described = {
        name: (key["dtype"], key["dtype_numpy"], key["shape"], key.get("units"))
        for name, key in keys.items()
    }
    assert described == {
        "spec-counts": ("array", "<i8", [3], "counts"),
        "spec-reads": ("number", "<f8", [], None),
        "image": ("array", "<f8", [300, 500], None),
        "axis": ("array", "<f8", [3], "nm"),
    }


def test_array_signal_checks_its_type_and_notifies_subscribers(optics):
    async def main():
        lab = labkeeper.aio.connect(optics.endpoints, timeout=60)
        for datatype, tag, pattern in (
            (str, SPECTRUM, "values of ndarray"),
            (np.ndarray, f"{SPEC}/spectra_read", "not an array"),
        ):
            with pytest.raises(TypeError, match=pattern):
                await signal_r(lab, datatype, tag).connect()
        async with init_devices(timeout=60):
            counts, narrow = (
                signal_r(lab, np.ndarray, SPECTRUM),
                signal_r(lab, Array1D[np.uint8], SPECTRUM),
            )
            dark = Detector(lab, timeout=1, counts=f"{SPEC}/dark")
        with pytest.raises(TypeError, match="int64, not of uint8"):
            await narrow.read()
        async with aclosing(observe_value(counts, timeout=60)) as values:
            first = (await anext(values))[0]
            await lab.measure(SPECTRUM)
            while (value := (await anext(values))[0]) == first:
                pass
            assert value == first + 1
        with pytest.raises(TimeoutError, match="no new good sample"):
            await dark.trigger()

    asyncio.run(main())
