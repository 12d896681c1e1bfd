"""A driver host and its site, from a computer without the `labkeeper` program.
`make python-windows` repeats these tests under wine.
"""

import base64
import os
import random
import re
import signal
import socket
import ssl
import subprocess
import time
import zlib
from types import SimpleNamespace

import pytest
from computer import HEATER, Computer
from conftest import LONG_LEASE
from harness import PROGRAM, Site, old_package, released_program, until
from hosted_heater import PID, POWER, assert_controls, deploy
from rigging import HEAD, good, seen, tool
from site_admin import PASSWORD, admin_token, client, restore
from wheel_building import write_wheel

import labkeeper
from labkeeper._access._first_contact import find_node
from labkeeper._access._settings import NODE_NAME, address, tls_context
from labkeeper._rpc._web import GrpcWebCodec
from labkeeper.driver._code import Code
from labkeeper.driver._deployment import _lock
from labkeeper.driver._execution._port import ConfigError
from labkeeper.driver._execution._process import Process
from labkeeper.driver._hosting import _boot
from labkeeper.driver._hosting._host_pairing import parse_code
from labkeeper.driver._hosting._host_state import Claim, HostFiles, parse_request, refusal
from labkeeper.testing._cluster import Node


@pytest.fixture
def pc(tmp_path):
    return Computer(tmp_path / "pc")


def site_text(pc):
    """Returns a site.toml for the driver of this computer."""
    (file := pc.dir / "site.toml").write_text(HEAD)
    pc.run(
        "driver",
        "tags",
        pc.write_driver(),
        "--device",
        "heater",
        "--segment",
        "hall",
        "--link",
        f"host://{pc.address}",
    )
    return file.read_text()


def assert_is_told(lab, reason):
    seen(lab, POWER, lambda reading: reading.is_bad and reason in reading.why)


def test_engineer_logs_in_pairs_a_host_and_deploys_to_it(pc, tmp_path):
    with (
        Site(tmp_path, HEAD, nodes=1, node_toml=LONG_LEASE, closed=True) as site,
        client(site) as lab,
    ):
        subprocess.run(
            [PROGRAM, "user", "add", "bob", "engineer"],
            env=site.env,
            input=PASSWORD.encode(),
            check=True,
        )
        pc.env["LABKEEPER_ENDPOINTS"], fingerprint = (
            site.endpoints,
            site.json("whoami")["fingerprint"],
        )
        assert f"is not known yet: its fingerprint is {fingerprint}" in pc.run(
            "login", "bob", typed=PASSWORD, status=1
        )
        assert "LAB8005" in pc.run(
            "login", "bob", "--fingerprint", fingerprint, typed="wrong", status=1
        )
        assert "logged in as bob (engineer)" in pc.run(
            "login", "bob", "--fingerprint", fingerprint, typed=f"\ufeff{PASSWORD}\r\n"
        )

        join = pc.invite()
        pc.run(*join, "--state", pc.state)
        assert "has been used already" in pc.run(*join, "--state", pc.dir / "other.state", status=1)
        pc.write_driver()
        assert "no node reaches the driver host" in deploy(pc, status=1)
        with pc.hosting():
            assert re.search(r"(?s)the driver host has it\n.*applied as version 2", deploy(pc))
            assert_controls(lab, pc, 40)
            # It takes several frames, and many TLS records.
            assert len(lab.measure("hall/heater/trace").value) == 150_000
            until(
                lambda: "driver: setting 40.0 at 10 kΩ" in pc.log(),
                "the driver's output is in the log",
            )
            assert {"DeployToHost", "pair the driver host"} <= set(
                re.findall("DeployToHost|pair the driver host", site.cli("audit"))
            )

            # Code that the host cannot run changes neither the site nor the running driver.
            pid = good(lab, PID)
            pc.write_driver(HEATER.replace("instrument: str", "instrument: str, port: str"))
            assert re.search("the site was not changed: .*'port'.*--set", deploy(pc, status=1))
            assert (site.json("site", "show")["version"], lab.measure(PID).value) == (2, pid)

            # The host gets the packages from the wheels. The unit follows the class, because the
            # host knows its previous version.
            write_wheel(
                pc.dir / "wheels",
                "vendor",
                "1",
                {"sdk/vendor.py": "OFFSET = 1", "vendor.pth": "sdk"},
            )
            source = HEATER.replace('"W"', '"Ω"').replace(
                "return os.getpid()", 'return -__import__("vendor").OFFSET'
            )
            _lock.lock(Code(pc.write_driver(source, ["vendor"])), pc.dir / "wheels", upgrade=False)
            deploy(pc, "--wheels", "wheels")
            good(lab, PID, lambda value: value == -1)
            assert lab.read(POWER).unit == "Ω"

            # The device follows a move to another segment, and back.
            text = site.cli("site", "show")
            site.apply(text.replace("segments.hall", "segments.yard").replace('"hall"', '"yard"'))
            good(lab, "yard/heater/power")
            site.apply(text)
            assert_controls(lab, pc, 42)

            # No command disconnects the device by mistake.
            assert "hall/heater uses this host" in pc.run("driver", "unpair", pc.address, status=2)
            for verb in ("set", "rm"):
                command = [PROGRAM, "secret", verb, f"host.127.0.0.1_{pc.port}"]
                refused = subprocess.run(
                    command, env=site.env, input="value", capture_output=True, text=True
                )
                assert refused.returncode and "the driver host of hall/heater" in refused.stderr
            pc.run("driver", "unpair", pc.address, "--force")
            assert_is_told(lab, "it is paired, but not with this site")
            pc.pair()
            assert_controls(lab, pc, 41)
            pc.run("driver", "reset", "--state", pc.state)
            assert_is_told(lab, "did not prove its pairing with this site")
            until(lambda: "its site expects a paired host" in pc.log(), "the host logs the refusal")
        assert "logged out" in pc.run("logout")
        assert "token" not in (pc.dir / "credentials.toml").read_text() and "bob" not in site.cli(
            "token", "ls"
        )


def test_pairing_outlasts_a_new_node_a_takeover_a_rekey_and_a_restore(pc, tmp_path):
    with (
        Site(tmp_path, site_text(pc), nodes=1, node_toml=LONG_LEASE, closed=True) as site,
        pc.hosting("heater"),
    ):
        pc.use_token(site, admin_token(site))
        with client(site) as lab:
            assert_controls(lab, pc, 1)
        pc.pair()
        until(lambda: "over TLS" in pc.log(), "the node has connected again")
        unused = re.search(r"driver join .* --to \S+", tool("invite", pc.address, **site.env))[
            0
        ].split()

        node = site.nodes["lab-b"] = Node(PROGRAM, tmp_path / "lab-b", site.env, LONG_LEASE, None)
        node.start()
        site.cli(
            "cluster",
            "join",
            "--to",
            site.endpoints,
            "--endpoint",
            node.endpoint,
            "--code",
            site.json("cluster", "invite")["code"],
        )
        site.wait_for_sessions()
        site.cli("cluster", "rekey")
        assert "did not issue this code" in pc.run(*unused, "--state", pc.state, status=2)
        site.cli("cluster", "drain", "lab-a")
        until(
            lambda: re.search("serving lab-b .* over TLS", pc.log()), "the new node has taken over"
        )
        with client(site) as lab:
            assert_controls(lab, pc, 2)

        site.cli("backup", tmp_path / "site.lkb")
        assert "again" not in restore(site, tmp_path / "site.lkb", "--keys")
        with client(site) as lab:
            good(lab, POWER)
            site.cli("cluster", "confirm", "hall/**", "--adopt", "--yes")
            assert_controls(lab, pc, 3)
        warnings = restore(site, tmp_path / "site.lkb", "--accept-loss", lose_keys=True)
        assert "labkeeper driver invite" in warnings and "secret set" not in warnings
        # The node opens admin.sock after its port, so the first calls may fail.
        get = [
            PROGRAM,
            "get",
            POWER,
            "--json",
            "--endpoint",
            site.nodes["lab-a"].data / "admin.sock",
        ]
        until(
            lambda: (
                b"lacks the site key"
                in subprocess.run(get, env=site.env, capture_output=True).stdout
            ),
            "the reason is shown",
        )


def test_only_an_engineer_of_the_site_pairs_and_a_host_gets_no_rights(pc, tmp_path):
    with Site(tmp_path, HEAD, nodes=1, node_toml=LONG_LEASE, closed=True) as site:
        node, token = find_node([site.endpoints]), admin_token(site)

        def invite(**fields):
            return node.call(
                "DriverHostService/InviteHost", {"address": pc.address, **fields}, token
            ).code

        late = invite(lasts_ms=1)
        time.sleep(0.01)
        for secret, reason in [
            (parse_code(late)[0], "has expired"),
            (bytes(16), "does not know it"),
        ]:
            with pytest.raises(labkeeper.Rejected, match=f"LAB8115 .*{reason}"):
                node.call("DriverHostService/PairHost", {"secret": secret})
        for fields in (
            {"lasts_ms": 3_600_001},
            {"address": "pc"},
            {"address": "a b:1"},
            {"address": "a" * 60 + ":1"},
        ):
            with pytest.raises(labkeeper.Rejected, match="LAB5001"):
                invite(**fields)
        pc.run("driver", "join", invite(), "--to", site.endpoints, "--state", pc.state)

        pc.use_token(
            site, site.json("token", "create", "--site", "area", "engineer@segment/hall")["token"]
        )
        pc.write_driver()
        for arguments in (["invite", pc.address], ["unpair", pc.address]):
            assert "LAB8004" in pc.run("driver", *arguments, status=1)
        assert "LAB8004" in deploy(pc, status=1)

        tls = tls_context(node.ca, "the node")
        tls.load_cert_chain(HostFiles(pc.state).pairing)
        for method, reason in [
            ("TagService/GetTags", b"LAB8001"),
            ("PeerService/WatchOwned", b"LAB8101"),
        ]:
            codec = GrpcWebCodec(site.endpoints, "")
            with tls.wrap_socket(
                socket.create_connection(address(site.endpoints), 60), server_hostname=NODE_NAME
            ) as connection:
                connection.sendall(codec.request(method, b""))
                while not codec.is_complete:
                    codec.receive(connection.recv(65536))
            # Calls between nodes have the error code in the message, and the others in the details.
            details = base64.b64decode(codec._status.get(b"grpc-status-details-bin", b"") + b"==")
            assert not codec.messages and reason in codec._status[b"grpc-message"] + details

        # The host accepts neither a client without a certificate, nor one with its own.
        with pc.hosting():
            for has_certificate in (False, True):
                tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
                if has_certificate:
                    tls.load_cert_chain(HostFiles(pc.state).pairing)
                with (
                    pytest.raises(OSError),
                    tls.wrap_socket(
                        socket.create_connection(address(pc.address), 60)
                    ) as connection,
                ):
                    connection.sendall(b"LABKEEPER-GATE/1 segment=hall epoch=1 node=a\n")
                    connection.recv(1)
            assert HostFiles(pc.state).read_claim() == Claim()

            # A rehearsal has the pairing, but must not use it.
            site.cli("backup", tmp_path / "site.lkb")
            restore(site, tmp_path / "site.lkb", "--keys", "--rehearsal")
            pc.use_token(site, token)
            assert "a rehearsal contacts no device" in deploy(pc, status=1)


def test_unpaired_host_stays_with_its_site_and_a_restored_site_reclaims_it(pc, tmp_path):
    text = site_text(pc)
    with pc.hosting("heater"), Site(tmp_path / "real", text, nodes=1, node_toml=LONG_LEASE) as real:
        with client(real) as lab:
            assert_controls(lab, pc, 1)
        pc.env["LABKEEPER_ENDPOINTS"] = real.endpoints
        assert "labkeeper cluster secure" in pc.run("driver", "invite", pc.address, status=1)
        assert "has no TLS" in pc.run("login", status=1)
        real.cli("backup", tmp_path / "site.lkb")
        real.nodes["lab-a"].kill()
        with (
            Site(tmp_path / "trial", text, nodes=1, node_toml=LONG_LEASE) as trial,
            client(trial) as lab,
        ):
            assert_is_told(lab, "it belongs to another site")
            assert lab.set(POWER, 99, expires=1, wait="written", check=False).state == "expired"
        assert "refused lab-a at 127.0.0.1" in pc.log()
        restore(real, tmp_path / "site.lkb")
        with client(real) as lab:
            good(lab, POWER)
            real.cli("cluster", "confirm", "hall/**", "--adopt", "--yes")
            assert_controls(lab, pc, 2)
    assert pc.writes() == [1, 2]


def test_node_of_0_3_0_uses_the_host_and_keeps_it_after_an_upgrade(pc, tmp_path):
    # Version 0.3.0 does not know a relative tolerance.
    text = re.sub(r", relative = [\d.e-]+", "", site_text(pc))
    site = Site(tmp_path, text, nodes=1, node_toml=LONG_LEASE, program=released_program("0.3.0"))
    with pc.hosting("heater"), site, client(site) as lab:
        assert_controls(lab, pc, 1)
        assert "the node is too old" in pc.run(
            "driver", "invite", pc.address, "--endpoint", site.endpoints, status=1
        )
        node = site.nodes["lab-a"]
        node.process.terminate()
        node.process.wait(60)
        node.program = PROGRAM
        node.start()
        until(lambda: HostFiles(pc.state).read_claim().site, "the host has stored the site")
        assert_controls(lab, pc, 2)


@pytest.mark.parametrize("version", ["0.4.0", "0.5.0"])
def test_paired_host_keeps_its_driver_while_both_sides_are_upgraded(version, pc, tmp_path):
    released = released_program(version)
    package = old_package(version, tmp_path)
    site = Site(tmp_path, HEAD, nodes=1, node_toml=LONG_LEASE, closed=True, program=released)

    with site, client(site) as lab:
        pc.use_token(site, admin_token(site))
        current_env = pc.env
        pc.env = current_env | package
        pc.pair()
        pc.write_driver()

        with pc.hosting():
            deploy(pc)
            assert_controls(lab, pc, 1)

            node = site.nodes["lab-a"]
            node.process.terminate()
            node.process.wait(60)
            node.program = site.program = PROGRAM
            node.start()
            assert_controls(lab, pc, 2)

            site.cli("cluster", "level", "raise")
            assert_controls(lab, pc, 3)
            old_pid = good(lab, PID)

        pc.env = current_env
        with pc.hosting():
            good(lab, PID, lambda pid: pid != old_pid)
            assert_controls(lab, pc, 4)


def test_output_never_raises(pc):
    source = HEATER.replace('"W"', '"Ω"').replace(
        "return os.getpid()", 'print("10 kΩ", "\\udcff")\n        return 1'
    )
    output = pc.run(
        "driver",
        "run",
        pc.write_driver(source),
        "--link",
        "own",
        "--set",
        "instrument=x",
        "--count",
        "1",
    )
    assert "10 k\\u03a9" in output and "0 \\u03a9" in output


def test_host_logs_why_it_cannot_start(pc):
    with socket.create_server(("127.0.0.1", pc.port)):
        pc.run(
            "driver",
            "host",
            pc.write_driver(),
            "--listen",
            pc.address,
            "--state",
            pc.state,
            status=2,
        )
    assert f"cannot start: {pc.address}" in pc.log()


@pytest.mark.parametrize(
    ("stored", "claim", "serves_old_node", "response"),
    [
        (Claim(), Claim("hall", 1, "a", 4), False, None),
        (
            Claim("hall", 5, "a", 4),
            Claim("hall", 9, "b", 4),
            False,
            "DOWN it belongs to another site",
        ),
        (
            Claim("hall", 5, "a", 4),
            Claim("hall", 9),
            False,
            "DOWN it belongs to a site whose nodes",
        ),
        (Claim("hall", 5, "a", 4), Claim("hall", 4, "a", 4), False, "STALE epoch=5"),
        (Claim("hall", 5, "a", 4), Claim("yard", 6, "a", 4), False, None),
        (
            Claim("hall", 5, "a", 4),
            Claim("yard", 5, "a", 4),
            False,
            "DOWN this host serves the segment hall",
        ),
        (Claim("hall", 5), Claim("yard", 9), False, "DOWN this host serves the segment hall"),
        # During a rolling upgrade, old and new nodes take turns.
        (Claim("hall", 5, "a", 3), Claim("hall", 6), False, None),
        (Claim("hall", 5), Claim("hall", 6, "a", 3), True, None),
        (Claim("hall", 5), Claim("hall", 6, "a", 4), False, None),
        (Claim("hall", 5), Claim("hall", 6, "b", 4), True, "DOWN it is serving another site"),
    ],
)
def test_host_decides_by_site_then_segment_then_epoch(stored, claim, serves_old_node, response):
    actual = refusal(stored, claim, serves_old_node=serves_old_node)
    assert actual is None if response is None else actual.startswith(response)


def test_codes_and_requests_are_parsed_or_refused(tmp_path):
    files = HostFiles(tmp_path / "state")
    for seed in range(300):
        rng = random.Random(seed)
        raw = rng.randbytes(32)
        code = f"lkh_{raw.hex()}{zlib.crc32(raw):08x}"
        at = rng.randrange(len(code))
        assert parse_code(f" {code[:at]}\r\n{code[at:].upper()}") == (raw[:16], raw[16:]), seed
        for typo in (
            code[:at],
            code[:at]
            + rng.choice([other for other in "0af_ö" if other != code[at]])
            + code[at + 1 :],
        ):
            with pytest.raises(ConfigError):
                parse_code(typo)
        line = bytearray(b"LABKEEPER-HOST/1 site=0a-1b level=4 segment=hall epoch=7 node=lab-a\n")
        assert parse_request(bytes(line)) == (Claim("hall", 7, "0a-1b", 4), "lab-a")
        line[rng.randrange(len(line))] = rng.randrange(256)
        if request := parse_request(bytes(line)):
            files.write_claim(request[0])
            assert files.read_claim() == request[0], seed


def test_stored_state_keeps_its_format(tmp_path):
    files, text, claim = (
        HostFiles(tmp_path / "state"),
        b"segment=hall epoch=7 site=0a-1b level=4\n",
        Claim("hall", 7, "0a-1b", 4),
    )
    files.write_claim(claim)
    assert (files.state.read_bytes(), files.read_claim()) == (text, claim)


def test_at_boot_does_not_wait_for_a_process_that_a_command_leaves_running(tmp_path):
    try:
        with pytest.raises(ConfigError, match=r"sh has failed \(denied\); ask"):
            _boot._run(
                [
                    "sh",
                    "-c",
                    'sleep 600 & echo $! > "$0"; echo denied >&2; exit 1',
                    str(tmp_path / "pid"),
                ],
                "ask",
            )
    finally:
        os.kill(int((tmp_path / "pid").read_text()), signal.SIGKILL)


def test_at_boot_registers_the_same_command_with_systemd(tmp_path, monkeypatch):
    for program in ("systemctl", "loginctl"):
        (tmp_path / program).write_text(f'#!/bin/sh\necho {program} "$@" >> "{tmp_path}/calls"\n')
        (tmp_path / program).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    _boot.register(
        "labkeeper-host-7520", ["/opt/my lab/python", "--set", 'text="50%" $HOME\\'], tmp_path
    )
    unit = (tmp_path / "systemd/user/labkeeper-host-7520.service").read_text()
    assert 'ExecStart="/opt/my lab/python" "--set" "text=\\"50%%\\" $$HOME\\\\"\n' in unit
    calls = [
        "loginctl enable-linger",
        "systemctl --user daemon-reload",
        "systemctl --user enable --now labkeeper-host-7520",
    ]
    assert (tmp_path / "calls").read_text().splitlines() == calls


@pytest.mark.parametrize(
    ("end", "text"), [(Process.stop, "the host stopped it"), (Process.kill, "signal 9")]
)
def test_only_an_unplanned_exit_is_described_by_its_signal(tmp_path, end, text):
    process = Process(SimpleNamespace(folder=tmp_path))
    end(process)

    assert text in list(process.messages())[-1].ended
