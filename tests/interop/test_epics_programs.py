"""PyDM and Bluesky as clients of the EPICS servers. Each runs in its own process, because it brings
its own copy of libca.
"""

import subprocess
import sys

import pytest
from served import site_toml, tag
from support import LONG_LEASE, reading, running_site

SCREEN = """
import sys
from pydm import PyDMApplication
from pydm.widgets import PyDMLabel
from qtpy.QtCore import QTimer

application = PyDMApplication(use_main_window=False)
level, leak = (PyDMLabel(init_channel=f"{sys.argv[1]}://LK:hall:rack:{name}") for name in ("level", "leak_high"))
level.showUnits = True

def check():
    print(level.text(), leak.alarmSeverity, flush=True)
    if level.text() == "12.50 V" and leak.alarmSeverity == 2:
        __import__("os")._exit(0)

timer = QTimer(interval=200, timeout=check)
timer.start()
QTimer.singleShot(30_000, lambda: application.exit(1))
sys.exit(application.exec_())
"""  # noqa: E501
SCAN = """
import sys
from bluesky import RunEngine, plans
from ophyd_async.core import init_devices
from ophyd_async.epics.core import epics_signal_rw

engine, readings = RunEngine(), []
if sys.argv[1] == "ophyd":
    from ophyd import EpicsSignal
    level = EpicsSignal("LK:hall:rack:level", write_pv="LK:hall:rack:level:SP", put_complete=True, name="level")
    level.wait_for_connection(20)
else:
    with init_devices():
        level = epics_signal_rw(float, f"{sys.argv[1]}://LK:hall:rack:level", f"{sys.argv[1]}://LK:hall:rack:level:SP")
engine(plans.scan([], level, 1, 5, 5), lambda name, document: name == "event" and readings.append(document["data"]["level"]))
assert readings == [1, 2, 3, 4, 5], readings
if sys.argv[1] == "pva":
    try:
        engine(plans.scan([], level, 2000, 3000, 2))
    except Exception as error:
        assert "out_of_limits" in repr(error) + repr(error.__cause__), error
    else:
        raise AssertionError("a refused put must end the scan")
"""  # noqa: E501


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with running_site(
        tmp_path_factory.mktemp("site"), site_toml(), nodes=3, epics=True, more_toml=LONG_LEASE
    ) as site:
        reading(site.lab, tag("level"))
        yield site


def run(program, argument):
    result = subprocess.run(
        [sys.executable, "-c", program, argument], capture_output=True, text=True, timeout=120
    )
    assert result.returncode == 0, result.stdout[-1000:] + result.stderr[-3000:]


@pytest.mark.parametrize("protocol", ["ca", "pva"])
def test_pydm_shows_units_and_severity(site, protocol):
    site.lab.set(tag("level"), 12.5)
    site.lab.set(tag("leak_high"), True)
    run(SCREEN, protocol)


@pytest.mark.parametrize("signal", ["ophyd", "ca", "pva"])
def test_bluesky_scan_reads_each_point_after_it_is_set(site, signal):
    run(SCAN, signal)
