"""The command line as a person uses it: on a terminal, with short forms and with typing errors."""

import os
import pty
import re
import subprocess

from harness import until

LEVEL, LEAK, PICKY = (f"furnace/rack/{tag}" for tag in ("level", "leak", "picky"))


def on_terminal(site, *arguments, timeout="30s"):
    """Returns the exit status and the output of a command whose three streams are a terminal."""
    ours, theirs = pty.openpty()
    command = [site.program, "--timeout", timeout, *arguments]
    with subprocess.Popen(
        command, env=site.env, stdin=theirs, stdout=theirs, stderr=theirs
    ) as process:
        os.close(theirs)
        output = b""
        try:
            while chunk := os.read(ours, 4096):
                output += chunk
        except OSError:  # Linux reports the end of a terminal's output as EIO.
            pass
    os.close(ours)
    return process.returncode, output.decode()


def test_set_waits_for_the_device_only_on_a_terminal(site, lab):
    status, output = on_terminal(site, "set", LEVEL, "2.5")
    assert (status, output.strip()) == (0, f"{LEVEL} = 2.5: verified")
    site.fault("rack", "clamp:5")
    status, output = on_terminal(site, "set", PICKY, "7")
    assert (status, "LAB3012" in output) == (1, True), output
    assert on_terminal(site, "set", PICKY, "8", "--wait", "committed")[0] == 0
    assert f"{PICKY} = 9" in site.cli("set", PICKY, "9")


def test_set_on_a_terminal_leaves_a_long_ramp_running(site, lab):
    status, output = on_terminal(site, "set", LEVEL, "900", "--ramp", "30/min", timeout="3s")
    assert (status, "has not reached the value yet" in output) == (0, True), output
    assert re.search(r"ramping at 30\b.*/min", output), output
    site.cli("ramp", "stop", LEVEL)


def test_on_off_one_and_zero_are_booleans_only_for_a_boolean_tag(site, lab):
    for text, value in (("on", True), ("off", False), ("1", True), ("0", False)):
        assert site.json("set", LEAK, text, "--wait", "verified")["value"] is value
    assert site.json("set", "furnace/rack/count", "1", "--wait", "verified")["value"] is not True


def test_short_forms(site, lab):
    assert LEVEL in site.cli("get")
    assert site.json("status")["leader"] == site.json("cluster", "status")["leader"]
    assert site.json("audit")[0] == site.json("audit", "ls")[0]
    site.cli("history", LEVEL, "--from", "10m")


def test_only_samples_have_fractions_of_a_second_on_a_terminal(site, lab):
    fraction = r" \d\d:\d\d:\d\d(\.\d+)?\+00:00"
    assert set(re.findall(fraction, on_terminal(site, "audit")[1])) == {""}

    # With more samples than points, the rows would be means.
    history = ("history", LEVEL, "--from", "10m", "--points", "10000")
    until(lambda: "good" in site.cli(*history), "a sample is recorded")
    rows = on_terminal(site, *history)[1].splitlines()
    samples = "".join(row for row in rows if "good" in row)
    assert {len(each) for each in re.findall(fraction, samples)} == {len(".123")}


def test_errors_name_the_nearest_tag_and_the_wrong_port(site, lab):
    for arguments in (
        ("get", "furnace/rack/levl"),
        ("set", "rack/level", "1"),
        ("why", "furnace/rock/level"),
    ):
        status, output = on_terminal(site, *arguments)
        assert (status, f"did you mean {LEVEL}?" in output) == (1, True), output
    node = next(iter(site.nodes.values()))
    status, output = on_terminal(site, "status", "--endpoint", f"127.0.0.1:{node.http_port}")
    assert (status, "port of the web UI" in output) == (1, True), output
