"""Runs every example of the client's docs verbatim against the demo lab. The Qt examples are in
test_qt.py.
"""

import re
import runpy

import pytest
from doc_pages import run_page
from harness import ROOT, until

import labkeeper

WATER = "cryo/chiller-1/outlet_temperature"


@pytest.mark.parametrize(
    ("page", "printed"),
    [
        ("python/README.md", rf"{WATER} = [\d.]+ degC"),
        (
            "docs/start/python.md",
            "".join(f"furnace/psu-1/voltage = {volts} V\n" for volts in range(1, 6))
            + rf"{WATER} = [\d.]+ degC",
        ),
        (
            "docs/guides/python.md",
            (
                r"^1.00 V at .*\n2.00 V at .*\n3.00 V at .*degC good.*\nverified\n"
                r".*cooldown 42.*bad:gap.*Update of 1 tags"
            ),
        ),
        ("docs/guides/bluesky.md", r"3\.000 \| +3\.000"),
        ("docs/guides/screens.md", r"revision \d+ by "),
        ("docs/guides/logbook.md", r"^refilled LN2\n.*refilled LN2, 80 litres"),
        ("docs/guides/presets.md", r"temperature_setpoint 12.5 18.0 \(\)\ndone \['verified'\]"),
        ("docs/guides/python-processing.md", WATER),
    ],
)
def test_docs_page_runs_from_top_to_bottom(page, printed, site, lab, monkeypatch, tmp_path, capsys):
    until(lambda: lab.history(WATER).to_pandas().value.count(), "something is recorded")
    run_page(page, site, monkeypatch, tmp_path)
    assert re.search(printed, capsys.readouterr().out, re.DOTALL)


def test_a_celery_task_that_is_retried_turns_the_wheel_once(site, lab, monkeypatch):
    from celery.contrib.testing.worker import start_worker

    monkeypatch.setenv("LABKEEPER_ENDPOINTS", site.endpoints)
    monkeypatch.setenv("CELERY_BROKER_URL", "memory://")
    monkeypatch.setenv("CELERY_RESULT_BACKEND", "cache+memory://")
    tasks = runpy.run_path(str(ROOT / "python/examples/celery_tasks.py"), run_name="celery_tasks")
    tasks["app"].conf.update(
        broker_transport_options={"polling_interval": 0.05}, worker_hijack_root_logger=False
    )
    until(lambda: lab.history(WATER).to_pandas().value.count(), "something is recorded")
    before, run, outcomes = site.steps("wheel-1"), tasks["lab"].run, []

    def run_and_lose_the_first_response(*arguments, **more):
        outcomes.append(run(*arguments, **more))
        if len(outcomes) == 1:
            raise labkeeper.InDoubt("the answer was lost")
        return outcomes[-1]

    tasks["lab"].run = run_and_lose_the_first_response
    # The worker leaves its log level on the root logger. Its default would hide warnings from later
    # tests.
    with start_worker(
        tasks["app"], loglevel="WARNING", perform_ping_check=False, shutdown_timeout=60
    ):
        assert tasks["next_sample"].delay(7).get(60, interval=0.05) == outcomes[0].id
        assert 5 < tasks["highest"].delay(WATER).get(60, interval=0.05) < 40
    assert (len(outcomes), site.steps("wheel-1")) == (2, before + 1)
