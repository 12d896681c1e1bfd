"""The types that a class declares for forms: signatures, durations, docstrings and progress."""

import enum
import json
import tomllib
from datetime import timedelta
from typing import Annotated, Literal

import pytest

from labkeeper._procedures._progress import Progress
from labkeeper.driver import Driver, _site_file, action
from labkeeper.driver.bench import run_program
from labkeeper.program import Kept, Procedure


class Gas(enum.Enum):
    argon = "Ar"
    oxygen = "O2"


class Stage(Driver):
    @action
    def scan(
        self,
        positions: list[Annotated[float, "mm"]],
        gas: Gas = Gas.argon,
        passes: Literal[1, 2] = 1,
        settle: timedelta = timedelta(minutes=90),
        note: str | None = None,
        extra: tuple[int, str] = (1, "a"),
    ) -> float:
        """Visits each
        position.

        The door must be closed.

        Args:
            positions: Where it
                measures.
        """
        return settle.total_seconds()

    @action
    def home(self, speed: float | None = 2.5) -> None: ...


class Anneal(Procedure):
    """Heats the sample,
    and lets it dwell.
    """

    dwell = Kept("8h")
    cable = Kept("10m", duration=False)

    def run(self) -> None:
        self.set("a/psu/voltage", 40)
        self.sleep(self.dwell)


def test_action_publishes_its_signature_and_its_docstring() -> None:
    scan = _site_file.tags(Stage)["scan"]

    assert scan["description"] == "Visits each position."
    assert scan["action"]["help"] == "The door must be closed."
    assert scan["action"]["signature"] == [
        {
            "name": "positions",
            "type": "list(f64)",
            "unit": "mm",
            "description": "Where it measures.",
        },
        {"name": "gas", "type": "string", "choices": ["argon", "oxygen"], "default": "argon"},
        {"name": "passes", "type": "i64", "choices": [1, 2], "default": 1},
        {"name": "settle", "type": "duration", "default": "90min"},
        {"name": "note", "type": "string", "optional": True},
        {"name": "extra", "type": "json", "default": '[1, "a"]'},
    ]


def test_default_of_the_only_parameter_has_the_type_of_the_tag() -> None:
    assert _site_file.tags(Stage)["home"]["action"] == {
        "parameters": ["speed"],
        "needs_value": True,
        "signature": [{"name": "speed", "type": "f64", "default": 2.5}],
    }


def test_switch_that_defaults_to_none_is_not_called_with_true() -> None:
    class Magnet(Driver):
        @action
        def sweep(self, heater: bool | None = None) -> None: ...

    assert _site_file.tags(Magnet)["sweep"]["action"]["needs_value"]


def test_duration_argument_becomes_a_timedelta() -> None:
    parameters = vars(Stage)["scan"].parameters

    bound = parameters.bind({"positions": [], "settle": "1.5h"})
    assert bound.arguments["settle"] == timedelta(minutes=90)
    with pytest.raises(ValueError, match="not a duration"):
        parameters.bind({"positions": [], "settle": "1,5h"})


def test_site_file_has_durations_and_the_docstring_unless_a_user_has_described_it() -> None:
    def written(text: str) -> str:
        return _site_file.update_site(text, "anneal", {"segment": "a"}, _site_file.tags(Anneal))[0]

    device = tomllib.loads(written(""))["devices"]["anneal"]
    assert device["description"] == "Heats the sample, and lets it dwell."
    assert [name for name, keys in device["tags"].items() if "duration" in keys] == ["dwell"]
    assert 'description = "Mine"' in written('[devices.anneal]\ndescription = "Mine"\n')
    assert "duration" not in _site_file.without_level_5_keys(written(""))


def test_run_with_a_bad_duration_fails_before_its_first_step() -> None:
    run = run_program(Anneal, kept={"dwell": "1,5h"})

    assert (run.state, run.writes) == ("failed", [])
    assert "dwell is '1,5h'" in run.message


def test_nested_loops_share_one_bar_and_a_replay_does_not_shorten_the_estimate() -> None:
    now, replayed_items, seen = 0.0, 2, []
    progress = Progress(lambda: now, lambda: len(seen) < replayed_items)

    for _ in progress.follow("ab", 2):
        for _ in progress.follow("xyzw", 4):
            seen.append(json.loads(progress.describe()))
            now += 10 if len(seen) > replayed_items else 0

    assert [each["fraction"] for each in seen] == [item / 8 for item in range(8)]
    assert [each.get("seconds_left") for each in seen] == [None, None, None, 50, 40, 30, 20, 10]
    assert progress.describe() == ""


def test_procedure_reports_its_progress_in_a_tag() -> None:
    seen = []

    class Soak(Procedure):
        def run(self) -> None:
            for _ in self.with_progress(range(3)):
                seen.append(json.loads(self.run_progress()))
                self.sleep("1h")

    assert run_program(Soak).state == "done"
    assert seen[-1]["done"] == 2
    assert seen[-1]["seconds_left"] == pytest.approx(3_600, abs=5)
