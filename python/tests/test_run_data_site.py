"""The rows of runs on real nodes: recording, following, downloads, retention, backups, and the loss
of nodes.
"""

import asyncio
import json
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import numpy as np
import pandas as pd
import pyarrow.parquet as pq
import pytest
from conftest import LONG_LEASE
from harness import PROGRAM, ROOT, Site, http, on_free_ports, until
from rigging import HEAD, good, tool

import labkeeper
import labkeeper.aio
from labkeeper._records import _run_data
from labkeeper._records._row_buffer import RowBatch
from labkeeper._rpc._wire import pb
from labkeeper.driver._code import Code
from labkeeper.driver._site_file import tags, update_site
from labkeeper.driver.bench import run_program

RACK = """
[devices.rack]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "50ms"
timeout = "2s"
simulate = "bank"
[devices.rack.tags]
level = { register = "holding:0", type = "f64", access = "rw", unit = "V" }
may_continue = { register = "coil:0", type = "bool", access = "rw" }
"""


def files(node, run, folder="data/history"):
    return sorted((node.dir / folder / "runs").glob(f"{run.id:07}-*-rows-*.parquet"))


def stored_rows(node, run):
    """Returns the numbers of the rows in a node's own files."""
    return {row for file in files(node, run) for row in range(*map(int, file.name.split("-")[4:6]))}


def sweep(lab, rows):
    with lab.record_run("sweep") as run:
        for row in range(rows):
            run.record(x=row)
            run.flush()
    return run


def test_three_queued_runs_have_exactly_their_rows_when_the_owner_and_its_disk_are_lost_in_the_second(  # noqa: E501
    tmp_path,
):
    code, env = Code(ROOT / "python/tests/sweeps"), {"LABKEEPER_DRIVERS": str(tmp_path / "drivers")}
    tool("install", code.folder, **env)
    keys = {
        "segment": "hall",
        "driver": "python",
        "code": code.title,
        "digest": code.digest(),
        "class": "Sweep",
        "link": "none",
    }
    text, _ = update_site(
        on_free_ports(HEAD + RACK),
        "sweep",
        keys | {"poll": "100ms", "timeout": "20s"},
        tags(code.load("Sweep")),
    )
    with (
        Site(tmp_path, text, env=env) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
        ThreadPoolExecutor() as pool,
    ):
        site.wait_for_sessions()
        good(lab, "hall/sweep/state")
        runs = [
            lab.start_run(
                "hall/sweep",
                {"sample": n, "waits_in_the_middle": n == 2},
                label=f"sample {n}",
                queue=True,
            )
            for n in (1, 2, 3)
        ]
        followed = pool.submit(
            lambda: [level for rows in lab.follow_run(runs[1]) for level in rows["level"]]
        )
        before = until(
            lambda: len(data := lab.load_run(runs[1])) == 7 and data,
            "the second run is between the two rows of a point",
        )
        owner = site.owner("hall")
        survivors = [node for node in site.nodes.values() if node is not owner]
        until(
            lambda: any(6 in stored_rows(node, runs[1]) for node in survivors),
            "the last row is acknowledged",
        )
        owner.kill()
        shutil.rmtree(owner.data)
        until(lambda: site.owner("hall") is not owner, "another node has taken over")
        good(lab, "hall/rack/level")
        lab.set("hall/rack/may_continue", True, wait="verified")

        for sample, run in enumerate(runs, 1):
            assert lab.wait_run(run, 60).rows == 12
            data, points = lab.load_run(run), np.arange(6).repeat(2)
            assert (data["point"].tolist(), data["shot"].tolist()) == (points.tolist(), [0, 1] * 6)
            assert data["level"].tolist() == (100 * sample + points).tolist()
            assert np.array_equal(data["trace"], data["level"][:, None] + np.arange(2_000) / 4)
            assert data.units == {"level": "V", "trace": "V"}
        after = lab.load_run(runs[1])
        assert after["time"][:7].tolist() == before["time"].tolist(), (
            "the replay has not replaced a row"
        )
        assert followed.result(60) == after["level"].tolist()

        owner.start()
        site.cli(
            "cluster",
            "replace",
            owner.name,
            "--to",
            survivors[0].endpoint,
            "--endpoint",
            owner.endpoint,
        )
        until(
            lambda: all(
                stored_rows(node, run) == set(range(12))
                for node in site.nodes.values()
                for run in runs
            ),
            "all nodes have all rows",
        )


def test_rows_need_two_nodes_and_unacknowledged_ones_are_kept_by_the_client(tmp_path):
    with (
        Site(tmp_path, HEAD, node_toml=LONG_LEASE) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        until(
            lambda: sum(node["role"] != "learner" for node in site.status()["nodes"]) == 3,
            "all nodes vote",
        )
        run = lab.record_run("sweep")
        run.record(x=0)
        run.flush()
        assert sum(stored_rows(node, run) == {0} for node in site.nodes.values()) >= 2
        _, *others = site.nodes.values()
        for node in others:
            node.kill()
        lab._session.timeout = 1
        run.record(x=1)
        with pytest.raises(labkeeper.InDoubt, match="no other node"):
            run.close()
        assert (run.acknowledged, run.unacknowledged["x"].tolist()) == (1, [1])
        lab._session.timeout = 60
        others[0].start()
        run.close()
        assert (lab.load_run(run)["x"].tolist(), stored_rows(others[0], run) >= {1}) == (
            [0, 1],
            True,
        )

        others[1].start()
        for node in site.nodes.values():
            until(
                lambda node=node: len(files(node, run)) == 1 and stored_rows(node, run) == {0, 1},
                "the rows are merged",
            )
        files(others[0], run)[0].write_bytes(b"damaged")
        page = json.loads(http(others[0].http_port, "GET", f"/api/v1/runs/rows?run={run.id}")[1])
        assert page["pageRows"] == 2, "another node supplies a damaged file"
        until(lambda: files(others[0], run), "the damaged file is fetched again")


def test_notebook_sweep_keeps_every_kind_of_value_and_other_programs_read_its_files(
    site, lab, tmp_path
):
    lab.set("furnace/rack/level", 1.5, wait="verified")
    moment, image = datetime(2026, 1, 2, tzinfo=UTC), np.arange(6, dtype="u2").reshape(2, 3)
    with lab.record_run("A7", {"top": 300}) as run:
        run.record(
            x=0,
            level=lab.measure("furnace/rack/level"),
            image=image,
            note="=1+1",
            ok=True,
            at=moment,
            trace=([1, 2], "mV"),
        )
        run.flush()
        run.record({"a/b": 2**60}, x=0.5, image=image + 1, trace=[3.0])
    data = lab.load_run(run)
    assert (data.run.state, data.run.rows, data.units) == ("done", 2, {"level": "V", "trace": "mV"})
    frame = data.to_pandas()
    assert (frame.x.tolist(), frame.level[0], frame.note[0], frame.ok.tolist(), frame["at"][0]) == (
        [0, 0.5],
        1.5,
        "=1+1",
        [True, None],
        moment,
    )
    assert (
        frame.attrs["parameters"] == {"top": 300}
        and frame.image[1].tolist() == (image + 1).tolist()
    )
    dataset = data.to_xarray(index="x")
    assert (dataset.image.dims, dataset.image.dtype, dataset.trace.units) == (
        ("x", "image_0", "image_1"),
        "uint16",
        "mV",
    )
    assert np.array_equal(dataset.trace, [[1, 2], [3, np.nan]], equal_nan=True)
    assert "trace" not in lab.load_run(run, arrays=False)

    table = pq.read_table(lab.download_run(run, tmp_path / "a.parquet"))
    assert table.select(["x", "a/b", "trace"]).to_pydict() == {
        "x": [0, 0.5],
        "a/b": [None, 2**60],
        "trace": [[1, 2], [3]],
    }
    assert pq.read_metadata(tmp_path / "a.parquet").metadata[b"unit:trace"] == b"mV"
    site.cli("runs", "download", run.id, "--out", tmp_path / "a.csv")
    assert pd.read_csv(tmp_path / "a.csv")[["level [V]", "note", "image"]].iloc[0].tolist() == [
        1.5,
        "'=1+1",
        "[[0,1,2],[3,4,5]]",
    ]
    response, body = http(
        site.nodes["lab-a"].http_port, "GET", f"/api/v1/runs/download?run={run.id}&format=csv"
    )
    assert (body, response.getheader("content-type")) == (
        (tmp_path / "a.csv").read_bytes(),
        "text/csv; charset=utf-8",
    )
    lines = [
        json.loads(line)
        for line in site.cli(
            "runs", "follow", run.id, "--json", "--arrays", "--from", 1
        ).splitlines()
    ]
    assert [(line["row"], line["values"]["trace"]) for line in lines] == [(1, [3])]
    assert site.cli("runs", "follow", run.id).splitlines()[0] == "time,x,level [V],note,ok,at,a/b"
    refused = subprocess.run(
        [PROGRAM, "runs", "download", str(run.id), "--out", tmp_path / "a.csv"],
        env=site.env,
        capture_output=True,
    )
    assert b"already exists" in refused.stderr


def test_examples_of_the_guide_work(site, lab, tmp_path, monkeypatch):
    monkeypatch.setenv("LABKEEPER_ENDPOINTS", site.endpoints)
    monkeypatch.chdir(tmp_path)
    names = {}
    for block in re.findall(
        r"(?s)```python\n(.*?)```", (ROOT / "docs/guides/run-data.md").read_text()
    ):
        exec(block, names)
    assert (
        names["frame"].bias.tolist()
        == names["dataset"].bias.values.tolist()
        == pq.read_table("a7.parquet")["bias"].to_pylist()
        == [*range(5)]
    )
    assert [row["bias"] for row in run_program(names["Curve"], kill_at="each step").rows] == [
        *range(5)
    ]


def test_run_of_several_pages_is_loaded_and_downloaded_whole(lab, tmp_path):
    with lab.record_run("long texts") as run:
        for row in range(3):
            run.record(row=row, **{f"c{row}": str(row) * 3_000_000})
    assert [len(rows) for rows in lab.follow_run(run)] == [2, 1]
    data, table = lab.load_run(run), pq.read_table(lab.download_run(run, tmp_path / "a.parquet"))
    assert data["row"].tolist() == table["row"].to_pylist() == [0, 1, 2]
    assert (data["c2"][0], data["c2"][2].count("2"), table["c2"].null_count) == (None, 3_000_000, 2)


def test_repeated_append_changes_nothing_and_a_new_writer_excludes_the_old_one(lab):
    def append(attempt, first, *values, unit=""):
        column = pb.RunColumn(
            name="x", unit=unit, element="u8", lengths=[1] * len(values), data=bytes(values)
        )
        lab._execute(
            _run_data.append_rows(
                lab._session, run.id, attempt, RowBatch(first, 0, [column], "", 0)
            )
        )
        return lab.load_run(run)["x"].tolist()

    with lab.record_run("raw") as run:
        assert [append(1, 0, 1, 2), append(1, 0, 8, 9), append(1, 1, 9, 3), append(2, 2, 4)] == [
            [1, 2],
            [1, 2],
            [1, 2, 3],
            [1, 2, 4],
        ]
        with pytest.raises(labkeeper.Rejected, match="taken over"):
            append(1, 3, 5)
        with pytest.raises(labkeeper.Rejected, match='in "V"'):
            append(2, 3, 5, unit="V")
    with pytest.raises(labkeeper.Rejected, match="has ended"):
        append(2, 3, 5)


def test_exception_or_stop_ends_a_sweep_and_keeps_its_rows(site, lab):
    with pytest.raises(ZeroDivisionError), lab.record_run("bug") as run:
        run.record(x=1)
        run.record(x=1 / 0)
    assert (lab.get_run(run).state, len(lab.load_run(run))) == ("failed", 1)

    async def stopped():
        async with (
            labkeeper.aio.connect(site.endpoints, timeout=60) as lab,
            lab.record_run("stopped") as run,
        ):
            await run.record(x=0)
            await run.flush()
            assert [len(rows) async for rows in lab.follow_run((await lab.stop_run(run)).id)] == [1]
            await run.record(x=1)
            await run.flush()

    with pytest.raises(labkeeper.Cancelled, match="stopped"):
        asyncio.run(stopped())


def test_record_counts_the_rows_of_a_killed_script(site, lab):
    start = (
        f"import labkeeper, os; run = labkeeper.connect({site.endpoints!r}, "
        "timeout=60).record_run('killed')"
    )
    subprocess.run(
        [
            sys.executable,
            "-c",
            f"{start}; run.record(x=1); run.record(x=2); run.flush(); os._exit(0)",
        ],
        check=True,
        timeout=120,
    )
    [run] = lab.runs(label="killed")
    lab.stop_run(run)
    until(lambda: lab.get_run(run).rows == 2, "the record has both rows")


def test_command_line_shows_the_rows_of_a_run_in_progress(site, lab):
    with lab.record_run("so far") as run:
        for x in range(3):
            run.record(x=x)
        run.flush()
        shown = site.cli("runs", "show", str(lab.get_run(run).id))

    assert re.search(r"^rows:? +3$", shown, re.MULTILINE), shown


def test_parameters_of_a_sweep_keep_their_units(lab):
    lab.set("furnace/rack/level", 2, wait="verified")
    with lab.record_run(
        "units", {"level": lab.measure("furnace/rack/level"), "field": (0.5, "T"), "points": 3}
    ) as run:
        record = lab.get_run(run)
    assert (record.parameters, record.units) == (
        {"level": 2, "field": 0.5, "points": 3},
        {"level": "V", "field": "T", "points": ""},
    )


def test_script_that_ends_without_closing_its_run_keeps_its_last_rows(site, lab):
    script = (
        f"import labkeeper; run = labkeeper.connect({site.endpoints!r}, "
        "timeout=60).record_run('left open'); run.record(x=1); 1 / 0"
    )
    subprocess.run([sys.executable, "-c", script], capture_output=True)
    [run] = lab.runs(label="left open")
    assert (run.state, len(lab.load_run(run))) == ("failed", 1) and "without closing" in run.message


def test_deleted_run_leaves_the_node_but_not_the_backup_which_restores_lost_rows(tmp_path):
    backup = f'[backup]\nevery = "2s"\nhistory_dir = "{tmp_path / "copies"}"'
    with (
        Site(tmp_path, HEAD, nodes=1, node_toml=f"{LONG_LEASE}\n{backup}") as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        node, kept, deleted = site.nodes["lab-a"], sweep(lab, 3), sweep(lab, 1)
        copies = until(
            lambda: next(
                tmp_path.glob(f"copies/*/lab-a/runs/{deleted.id:07}-*-rows-*.parquet"), None
            ),
            "both runs are copied",
        )
        lab.delete_runs([deleted.id])
        until(lambda: not files(node, deleted), "the deleted run has no files")
        assert copies.exists()
        node.kill()
        shutil.rmtree(node.data / "history")
        node.start()
        until(
            lambda: (
                b"has row 0" in http(node.http_port, "GET", f"/api/v1/runs/rows?run={kept.id}")[1]
            ),
            "lost rows are an error",
        )
        node.kill()
        shutil.copytree(copies.parents[1], node.data / "history", dirs_exist_ok=True)
        node.start()
        assert lab.load_run(kept)["x"].tolist() == [0, 1, 2]
