"""The demo's procedure runs, also after the demo is resumed with another directory of drivers. The
demo needs no Python.
"""

import sys

from demo_lab import demo

SETPOINT = "cryo/chiller-1/temperature_setpoint"


def test_procedure_records_rows_after_a_resume_with_other_drivers(tmp_path, port):
    with demo(tmp_path, port, LABKEEPER_PYTHON=sys.executable) as lab:
        lab.until("cryo/step-response/state", lambda state: state == "idle", timeout=60)
    with demo(
        tmp_path, port, LABKEEPER_PYTHON=sys.executable, LABKEEPER_DRIVERS=str(tmp_path / "drivers")
    ) as lab:
        before = lab.until(SETPOINT, lambda value: value > 0, timeout=60).value
        run = lab.wait_run(lab.start_run("cryo/step-response", {"points": 2}))
        data = lab.load_run(run)
        assert (len(data["temperature"]), data.units["temperature"]) == (2, "degC")
        assert lab.measure(SETPOINT).value == before


def test_demo_starts_without_python_and_says_so(tmp_path, port):
    with demo(tmp_path, port, LABKEEPER_PYTHON=str(tmp_path / "missing")) as lab:
        lab.until(SETPOINT, lambda value: value > 0, timeout=60)
        assert not [tag for tag in lab.read_all("cryo/**") if "step-response" in tag]
    log = (tmp_path / "log").read_text()
    assert "hint: the demo starts without its Python program" in log
    assert "LAB5001" not in log
