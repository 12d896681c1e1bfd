"""Blocks of samples, and the examples of the guide to fast signals."""

import random
import re
import time
from collections import Counter

import numpy as np
import pytest
from bench_blocks import DIGITIZER, acquire, missing_samples, site_with_driver
from conftest import LONG_LEASE
from harness import ROOT
from rigging import good

import labkeeper
from labkeeper.driver import Driver, Pushed
from labkeeper.driver._execution._pushes import BATCH_MAX, CREDIT, Pushes


class Meter(Driver):
    volts, code = Pushed(float), Pushed(int)


@pytest.mark.parametrize("extra_credit", [0, 2_000])
def test_each_sample_is_sent_in_order_or_counted(extra_credit):
    for seed in range(10):
        rng, pushes, credit = random.Random(seed), Pushes(), CREDIT + extra_credit
        pushes.start(extra_credit)
        added, sent, dropped = 0, {"a": [], "b": []}, Counter()
        for _ in range(50):
            values = list(range(added, added := added + rng.choice([0, 1, 30, 900])))
            pushes.add_block(values, {"a": values, "b": values})
            pushes.grant(more := rng.choice([2, 501]))
            credit += more
            while pushes.is_ready():
                batch = pushes.take()
                assert batch.size <= BATCH_MAX and (extra_credit or not batch.blocks), seed
                dropped.update(batch.dropped)
                for name, received in sent.items():
                    received += [value for tag, value in batch.samples if tag == name]
                    received += [value for _, columns in batch.blocks for value in columns[name]]
            assert sum(map(len, sent.values())) <= credit, seed
        for name, received in sent.items():
            assert (received, received[-1], len(received) + dropped[name]) == (
                sorted(set(received)),
                added - 1,
                added,
            ), seed


def test_block_is_checked_and_converted():
    meter, blocks, now = Meter(), [], time.time()
    meter._push_timed_columns = lambda *block: blocks.append(block)
    for times, values, message in [
        ([0, 0.001], {"volts": [1, 2]}, "from now"),
        ([now + 3600], {"volts": [1]}, "from now"),
        ([np.nan], {"volts": [1]}, "from now"),
        ([now, now - 1], {"volts": [1, 2]}, "must not decrease"),
        ([now], {"volts": [1, 2]}, "2 values for 1 times"),
        ([now], {"code": [0.5]}, "declared as int"),
        ([now], {"amps": [1]}, "has no amps"),
    ]:
        with pytest.raises((TypeError, ValueError), match=message):
            meter.push_block(times, values)
    meter.push_block(np.array([now - 0.5, now]), {"volts": np.array([1, 2]), "code": [None, 3]})
    [((first, last), columns)] = blocks
    assert (last - first, repr(columns)) == (
        pytest.approx(0.5),
        "{'volts': [1.0, 2.0], 'code': [None, 3]}",
    )


def test_blocks_of_fifty_tags_are_recorded_completely(tmp_path):
    with (
        site_with_driver(tmp_path, DIGITIZER, 1, LONG_LEASE) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        acquire(lab, 1_500)
        assert missing_samples(lab, 1_500) == 0
        assert not [gap for gap in lab.history("hall/daq/*").gaps if gap.reason == "overload"]


def test_guide_records_every_sample_of_a_faster_signal(tmp_path, monkeypatch, capsys):
    page = (ROOT / "docs/guides/fast-signals.md").read_text()
    driver, script = re.findall(r"^```python\n(.*?)^```", page, re.MULTILINE | re.DOTALL)
    (code := tmp_path / "daq").mkdir()
    (code / "pyproject.toml").write_text('[project]\nname = "daq"\nversion = "1.0.0"\n')
    (code / "daq.py").write_text(driver)
    with (
        site_with_driver(tmp_path, code, 1, LONG_LEASE) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        good(lab, "hall/daq/highest")
        monkeypatch.setenv("LABKEEPER_ENDPOINTS", site.endpoints)
        monkeypatch.chdir(tmp_path)
        exec(script, {})
    assert re.search(r"^\d+000 samples, 0 interruptions$", capsys.readouterr().out, re.MULTILINE)
