"""Pauses and resumes Bluesky plans whose moves go to a stand-in. test_ophyd.py has the tests with a
real node.
"""

import asyncio

import bluesky.plan_stubs as bps
import pytest
from bluesky import RunEngine
from bluesky.utils import FailedStatus, RunEngineInterrupted

import labkeeper
from labkeeper.ophyd import _backends, _move, signal_w


@pytest.fixture
def sent(monkeypatch):
    """The setpoints. The first one moves until it is stopped. Later ones arrive at once, or are
    refused if they are negative.
    """
    values = []

    class Move:
        has_ended = False

        def __init__(self, lab, tag, value, previous):
            values.append(value)
            self.is_first, self.value, self.stopped = len(values) == 1, value, asyncio.Event()

        async def wait(self):
            if self.is_first:
                await self.stopped.wait()
                return None
            if self.value < 0:
                raise labkeeper.Rejected("an interlock is tripped")
            return True

        async def stop(self, is_planned):
            self.stopped.set()

    monkeypatch.setattr(_move, "Move", Move)
    monkeypatch.setattr(_backends, "monitor_of", lambda _: None)
    return values


@pytest.mark.parametrize("target", [40, -40])
def test_paused_move_is_resumed_or_fails_the_plan(sent, target):
    engine, magnet = RunEngine(), signal_w(None, float, "hall/magnet/field")

    def plan():
        yield from bps.abs_set(magnet, target, group="field")
        while not sent:
            yield from bps.sleep(0)
        yield from bps.checkpoint()
        yield from bps.pause()
        yield from bps.wait("field")

    with pytest.raises(RunEngineInterrupted):
        engine(plan())
    if target < 0:
        with pytest.raises(FailedStatus):
            engine.resume()
    else:
        engine.resume()
    assert sent == [target, target]


@pytest.mark.parametrize("is_same_plan", [True, False])
def test_late_pause_resumes_only_a_move_of_its_own_plan(sent, monkeypatch, is_same_plan):
    async def main():
        magnet = signal_w(None, float, "hall/magnet/field")
        status = magnet.set(40)
        while not sent:
            await asyncio.sleep(0)
        await magnet.stop(success=True)
        await status
        await (magnet.pause() if is_same_plan else asyncio.create_task(magnet.pause()))
        await magnet.resume()

    monkeypatch.setattr(_move, "_PAUSE_WITHIN_S", 0)
    asyncio.run(main())
    assert sent == [40] * (1 + is_same_plan)
