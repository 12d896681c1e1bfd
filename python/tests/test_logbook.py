"""Tests the logbook from Python and from the CLI, and the permissions of users with scoped
grants.
"""

import csv
import io
import json
import subprocess
from datetime import timedelta

import pytest
from conftest import LAB, LONG_LEASE
from harness import Site, on_free_ports

import labkeeper

CHILLER = "cryo/chiller-1"
FLOW = f"{CHILLER}/outlet_temperature"
LEVEL = "furnace/rack/level"


def refusal(call, *arguments, **options):
    with pytest.raises(labkeeper.Rejected) as raised:
        call(*arguments, **options)
    return raised.value.code


def test_edit_keeps_the_old_text_and_refuses_a_stale_version(lab):
    first = lab.note(
        "refilled LN2", "chiller-1", at="-20min", until="-10min", trend="http://lab/trends?of=a/b/c"
    )
    assert (first.author, first.about, first.trend) == ("ann", (CHILLER,), "of=a/b/c")
    assert first.end - first.time == timedelta(minutes=10)
    second = lab.edit_note(first.number, "refilled LN2, 80 litres")
    assert [version.text for version in second.earlier] == ["refilled LN2"]
    assert (second.time, second.end, second.about, second.trend) == (
        first.time,
        first.end,
        first.about,
        first.trend,
    )
    assert refusal(lab.edit_note, first, "refilled LHe") == "LAB3131"
    assert lab.notes(FLOW, search="80 LITRES", start="-15min") == [second]
    assert (
        lab.notes(FLOW, search="80 litres", start="-5min")
        == lab.notes(LEVEL, search="80 litres")
        == []
    )


def test_key_adds_one_note_and_bad_input_adds_none(lab):
    assert lab.note("sample 7 mounted", key="mount-7") == lab.note(
        "sample 7 mounted", key="mount-7"
    )
    assert refusal(lab.note, "sample 7 " + "ü" * 2_048) == "LAB5001"
    assert refusal(lab.note, "sample 7", "cryo/chiller-9") == "LAB3001"
    assert refusal(lab.edit_note, 99_999, pin=True) == "LAB3130"
    assert len(lab.notes(search="sample 7")) == 1


def test_cli_lists_reasons_with_notes_and_repeats_a_pinned_note_in_its_review(site, lab):
    number = site.json(
        "note", "leak test until five", "--about", "furnace/rack", "--pin", "--as", "bob"
    )["number"]
    lab.set(LEVEL, 2, reason="leak test pressure")
    assert [
        (entry["kind"], entry["author"]) for entry in site.json("logbook", "search", "leak")
    ] == [("note", "bob"), ("command", "ann")]

    def review():
        command = [
            site.program,
            "--timeout",
            "30s",
            "set",
            "furnace/rack/guarded",
            "1",
            "--select",
            "--yes",
        ]
        return subprocess.run(
            command, env=site.env, capture_output=True, text=True, check=True
        ).stderr

    site.apply(
        (site.dir / "site.toml").read_text()
        + 'guarded = { register = "holding:30", type = "u16", access = "rw", select = true }\n'
    )
    assert "leak test until five" in review()
    site.cli("logbook", "unpin", number)
    assert "leak test" not in review()
    site.cli("logbook", "edit", number, "=leak test passed")
    assert "revision 1, written by bob" in site.cli("logbook", "show", number)
    rows = csv.DictReader(
        io.StringIO(
            site.cli("logbook", "export", "--format", "csv", "--kind", "note", "--about", "rack")
        )
    )
    assert [row["text"] for row in rows] == ["leak test until five", "'=leak test passed"]


def test_cli_refuses_note_list_warns_of_unknown_names_and_exports_uniform_times(site, lab):
    def run(*arguments):
        return subprocess.run(
            [site.program, "--timeout", "30s", *arguments],
            env=site.env,
            capture_output=True,
            text=True,
        )

    refused = run("note", "list")
    assert (refused.returncode, "labkeeper logbook" in refused.stderr) == (2, True)
    for command in ("ls", "export"):
        warnings = run(
            "logbook", command, "--about", f"cryo,chiller-1,{CHILLER},{FLOW},chiler-1"
        ).stderr
        assert (warnings.count("warning"), "--about chiler-1" in warnings) == (1, True)
    lab.note("whole second", at="2010-01-01T00:00:00Z")
    assert "2010-01-01T00:00:00.000Z," in site.cli("logbook", "export", "--format", "csv")


def test_prune_deletes_only_what_it_has_written_to_a_new_file(site, lab, tmp_path):
    lab.note("ancient", at="2001-01-01")
    lab.note("ancient and pinned", CHILLER, at="2001-01-02", pin=True)
    lab.note("ancient and long", at="2001-01-03", until="2003-01-01")
    file = tmp_path / "old.jsonl"
    prune = ["logbook", "prune", "--before", "2002-01-01", "--out", file]
    with pytest.raises(AssertionError, match="not confirmed"):
        site.cli(*prune)
    file.write_text("an earlier export")
    with pytest.raises(AssertionError, match="no note was deleted"):
        site.cli(*prune, "--yes")
    assert (file.read_text(), len(lab.notes(search="ancient"))) == ("an earlier export", 3)
    file.unlink()
    assert site.json(*prune, "--yes")["exported"] == 1
    assert json.loads(file.read_text())["text"] == "ancient"
    assert [note.text for note in lab.notes(search="ancient")] == [
        "ancient and pinned",
        "ancient and long",
    ]


def test_scoped_user_reads_every_note_but_writes_and_sees_reasons_only_in_scope(tmp_path):
    with Site(tmp_path, on_free_ports(LAB), nodes=1, node_toml=LONG_LEASE, closed=True) as site:

        def client(name, grant):
            token = site.json("token", "create", name, grant, "--site")["token"]
            return labkeeper.connect(
                site.endpoints, token=token, ca=site.nodes["lab-a"].data / "keys/ca.crt", timeout=60
            )

        cryo, furnace, viewer = (
            client("c", "operator@segment/cryo"),
            client("f", "operator@segment/furnace"),
            client("v", "viewer"),
        )
        # The notes are backdated, because a command is listed before a note of the same
        # millisecond.
        note, general = (
            furnace.note("bake-out", LEVEL, at="-2min", pin=True),
            furnace.note("power cut", at="-1min"),
        )
        furnace.set(LEVEL, 1, reason="for the bake-out", wait="committed")
        assert [entry.kind for entry in furnace.notes(all=True)] == ["note", "note", "command"]
        assert cryo.notes(all=True) == viewer.notes(all=True) == [note, general]
        refused = [
            refusal(viewer.note, "hello"),
            refusal(cryo.note, "hello", [CHILLER, LEVEL]),
            refusal(cryo.edit_note, note, pin=False),
            refusal(cryo.edit_note, note, about=CHILLER),
            refusal(cryo.edit_note, general, "no power cut"),
        ]
        assert set(refused) == {"LAB8004"}
        assert furnace.edit_note(general, "power cut, 2 s").text == "power cut, 2 s"
