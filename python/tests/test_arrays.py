"""Array tags under real nodes."""

import asyncio
import contextlib
import json
import socket
import zlib

import numpy as np
import pytest
from conftest import LONG_LEASE
from doc_pages import run_page
from harness import ROOT, Site, http, on_free_ports, until
from rigging import tool

import labkeeper
import labkeeper.aio
from labkeeper._rpc._web import GrpcWebCodec
from labkeeper._rpc._wire import encode
from labkeeper.driver import Driver, Twin
from labkeeper.driver._twin import TwinServer

OPTICS = ROOT / "python/tests/optics"
HEAD = '[site]\nname = "Optics"\nfailback = "off"\n[segments.optics]\n'
# The Modbus device makes the harness start the simulator, which also serves the scope.
SCOPE = """
[devices.rack]
segment = "optics"
driver = "modbus-tcp"
address = "127.0.0.1:2"
simulate = "bank"
tags.spare = { register = "holding:0", type = "u16" }
[devices.scope]
segment = "optics"
driver = "scpi"
address = "127.0.0.1:1"
timeout = "5s"
[devices.scope.tags]
level = { ask = "VOLT?", write = "VOLT {value}", type = "f64", access = "rw", poll = "50ms" }
trace = { ask = "CURV?", type = "array(i16)", block = "big", poll = false, x = "times", example = "10,2570,-1" }
times = { ask = "TIME?", type = "array(f32)", unit = "s", example = "0,0.5,9.91E37" }
"""  # noqa: E501
SPECTRUM, TRACE = "optics/spec/spectrum", "optics/scope/trace"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory = tmp_path_factory.mktemp("arrays")
    env, file = {"LABKEEPER_DRIVERS": str(directory / "drivers")}, directory / "optics.toml"
    file.write_text(HEAD + on_free_ports(SCOPE) + '[devices.spec]\ntimeout = "20s"\n')
    tool("install", OPTICS, **env)
    tool("tags", OPTICS, "--site", file, "--device", "spec", "--segment", "optics", "--link", "own")
    with Site(directory, file.read_text(), nodes=1, node_toml=LONG_LEASE, env=env) as site:
        yield site


@pytest.fixture
def lab(site):
    with labkeeper.connect(site.endpoints, timeout=60) as lab:
        polled = ["optics/spec/wavelengths", "optics/scope/times"]
        until(
            lambda: all(reading.is_good for reading in lab.get(polled).values()),
            "the polled arrays are good",
        )
        yield lab


def test_python_array_is_read_only_on_request_and_its_sample_is_a_summary(lab):
    unread = lab.array(SPECTRUM)
    assert (unread.value, unread.quality, lab.measure("optics/spec/spectra_read").value) == (
        None,
        "bad:not_yet_read",
        0,
    )
    for count in (1, 2):
        measured = lab.measure(SPECTRUM)
        assert (measured.value.tolist(), measured.value.dtype, measured.quality) == (
            [count, 20, 30],
            np.int64,
            "good",
        )
        latest, summary = lab.array(SPECTRUM), lab.get(SPECTRUM)
        assert (latest.value.tolist(), latest.time) == ([count, 20, 30], measured.time)
        assert summary.value == f"i64[3] crc {zlib.crc32(measured.value.tobytes()):08x}"
    assert (summary.is_array, summary.x, lab.get("optics/spec/spectra_read").is_array) == (
        True,
        "optics/spec/wavelengths",
        False,
    )
    readings = lab.measure(["optics/spec/image", "optics/spec/dark", "optics/spec/spectra_read"])
    assert np.array_equal(
        readings["optics/spec/image"].value, np.arange(150_000.0).reshape(300, 500)
    )
    assert (readings["optics/spec/dark"].value, readings["optics/spec/dark"].quality) == (
        None,
        "bad:no_value",
    )
    assert readings["optics/spec/spectra_read"].value == 2


def test_scpi_block_and_list_reach_every_kind_of_client(site, lab):
    async def measure():
        async with labkeeper.aio.Lab(site.endpoints, timeout=60) as client:
            trace = await client.measure(TRACE)
            return trace.value, (await client.array(trace.x)).value

    trace, times = asyncio.run(measure())
    assert (trace.tolist(), trace.dtype, times.dtype) == ([10, 2570, -1], np.int16, np.float32)
    assert np.array_equal(times, [0, 0.5, np.nan], equal_nan=True)
    line, data = http(site.nodes["lab-a"].http_port, "GET", f"/api/v1/array?tag={TRACE}")[1].split(
        b"\n", 1
    )
    assert (json.loads(line)["element"], json.loads(line)["shape"], data) == (
        "i16",
        [3],
        trace.astype("<i2").tobytes(),
    )
    assert "i16[3] crc " in site.cli("get", "--fresh", TRACE)
    for tag, expected in [
        ("optics/scope/level", "is not an array tag"),
        ("optics/scope/none", "is not a tag"),
    ]:
        with pytest.raises(labkeeper.Rejected, match=expected):
            lab.array(tag)


def test_array_keys_survive_site_show_and_invalid_ones_are_explained(site, lab, tmp_path):
    (tmp_path / "shown.toml").write_text(site.cli("site", "show"))
    assert site.json("site", "plan", tmp_path / "shown.toml")["changes"] == []
    for old, new, expected in [
        ("array(i16)", "array(i17)", "unknown type"),
        ("array(i16)", "array", "the element type is missing"),
        ('x = "times"', 'x = "level"', "is not an array tag"),
        ('block = "big"', "field = 1", "does not apply to an array"),
        ('poll = "50ms"', "poll = false", "only a read-only tag"),
        ("10,2570,-1", "10,40000", "item 2"),
    ]:
        (tmp_path / "bad.toml").write_text(HEAD + SCOPE.replace(old, new))
        with pytest.raises(AssertionError, match=expected):
            site.cli("site", "check", tmp_path / "bad.toml")


def test_docs_page_runs(site, lab, monkeypatch, tmp_path, capsys):
    run_page("docs/guides/arrays.md", site, monkeypatch, tmp_path)
    assert capsys.readouterr().out == "peak at 600.0 nm\n[0.0, 1.0, 2.0] (3, 3)\n"


class Camera(Driver):
    class twin(Twin):
        """Returns 24 MiB, which is more than the buffers between the owner and a client can
        hold.
        """

        pixels = np.random.default_rng(1).integers(0, 1 << 16, 12 << 20, "u2")

        def answer(self, sent):
            if sent == b"IMAGE?\n":
                return b"#8%d%b\n" % (self.pixels.nbytes, self.pixels.astype("<u2").tobytes())
            return b"ACME,camera\n" if sent == b"*IDN?\n" else b"0,No error\n"


@contextlib.contextmanager
def stalled_reader(node, tag):
    """Requests an array, and stops reading once the response has begun."""
    with socket.socket() as reader:
        reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        reader.settimeout(60)
        reader.connect(("127.0.0.1", node.port))
        reader.sendall(
            GrpcWebCodec(node.endpoint, "").request(
                "ArrayService/GetArray", encode("ArrayService/GetArray", {"tag": tag})
            )
        )
        response = b""
        while len(response) < 4096:
            response += (received := reader.recv(4096))
            assert received and b"grpc-status" not in response, response
        yield


def test_stalled_readers_of_a_large_array_delay_nothing_and_a_new_owner_measures_it(tmp_path):
    image, level = "optics/camera/image", "optics/scope/level"
    with contextlib.closing(TwinServer(Camera)) as camera, contextlib.ExitStack() as stack:
        device = f"""
[devices.camera]
segment = "optics"
driver = "scpi"
address = "{camera.address}"
timeout = "30s"
line = {{ identify = {{ ask = "*IDN?", expect = "^ACME," }} }}
tags.image = {{ ask = "IMAGE?", type = "array(u16)", block = "little", poll = false }}
"""
        site = stack.enter_context(
            Site(tmp_path, HEAD + on_free_ports(SCOPE), node_toml=LONG_LEASE)
        )
        site.apply(site.text + device)
        owner = site.owner("optics")
        other = next(node for node in site.nodes.values() if node is not owner)
        lab = stack.enter_context(labkeeper.connect(other.endpoint, timeout=60))
        until(lambda: image in lab.get("optics/**"), "the camera is configured")
        assert np.array_equal(lab.measure(image).value, camera.twin.pixels)

        def relayed_time():
            response = json.loads(
                http(other.http_port, "GET", "/api/v1/tags?selector=optics/scope/times")[1]
            )
            return int(response["tags"][0]["sample"]["timeUnixNs"])

        segments = site.json("cluster", "status")["segments"]
        with contextlib.ExitStack() as readers:
            # Together, their HTTP/2 stream windows are twice the window of one connection between
            # nodes.
            for node in [other] * 4 + [owner]:
                readers.enter_context(stalled_reader(node, image))
            assert np.array_equal(lab.array(image).value, camera.twin.pixels)
            for volts in (1, 2):
                site.cli("set", level, volts, "--wait", "verified", "--endpoint", other.endpoint)
                polled = relayed_time()
                until(
                    lambda polled=polled: relayed_time() > polled,
                    "a later poll is relayed",
                    deadline=20,
                )
            assert [
                (each["owner"], each["epoch"])
                for each in site.json("cluster", "status")["segments"]
            ] == [(owner.name, segments[0]["epoch"])]
        stored = sum(file.stat().st_blocks * 512 for file in owner.data.rglob("*"))
        assert stored < camera.twin.pixels.nbytes, "the array was stored"
        site.cli("cluster", "drain", owner.name)
        until(lambda: lab.array(image).quality == "bad:not_yet_read", "the new owner has no array")
        measured = lab.measure(image)
        assert measured.owner != owner.name and np.array_equal(measured.value, camera.twin.pixels)
