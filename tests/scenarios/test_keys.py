"""Every key of site.toml is drawn, or is excluded with a reason."""

import pytest
from drawing import draw
from drawing.keys import (
    excluded_keys,
    program_features,
    program_schema,
    schema_keys,
    unaccounted,
    used_keys,
)
from plan import EDITS, Keys
from running.edits import edit


@pytest.fixture
def schema() -> Keys:
    return program_schema()


@pytest.fixture(scope="module")
def drawn() -> set[str]:
    keys: set[str] = set()
    features = program_features()
    # The rarest key of a site is in a fifth of them, and that of a tag in a twentieth.
    for seed in range(40):
        plan = draw(seed, device_count=3, features=features, equipment_count=3)
        for event in plan.events:
            if event.kind in EDITS:
                edit(plan.site, event)
        keys.update(used_keys(plan.site))
    return keys


def test_every_key_is_drawn_or_excluded(schema: Keys, drawn: set[str]) -> None:
    assert not unaccounted(schema, drawn), (
        "Faults hide where two keys meet. Draw these keys in tests/scenarios/drawing, "
        "or give a reason in its keys.py."
    )


def test_no_exclusion_is_out_of_date(schema: Keys, drawn: set[str]) -> None:
    assert not excluded_keys() - schema_keys(schema), "these keys do not exist"
    assert not excluded_keys() & drawn, "these keys are drawn"


def test_a_new_key_is_noticed(schema: Keys, drawn: set[str]) -> None:
    tag = schema["definitions"]["device-secop"]["properties"]["tags"]["additionalProperties"]
    tag["properties"]["overshoot"] = {"type": "number"}

    assert "devices.tags.overshoot" in unaccounted(schema, drawn)
