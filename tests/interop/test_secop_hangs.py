"""The SECoP driver with a node that hangs in part, and still answers pings."""

import contextlib
import json
import socketserver
import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import peers
import pytest
from harness import PROGRAM, Site, until
from support import HEAD, reading, running_site

pytestmark = pytest.mark.quick


def site_toml(port: int, tags: dict[str, str], keys: str = "") -> str:
    lines = (
        f'tags.{name} = {{ parameter = "{parameter}", type = "f64"{keys} }}\n'
        for name, parameter in tags.items()
    )
    return (
        f'{HEAD}[devices.dev]\nsegment = "hall"\ndriver = "secop"\n'
        f'address = "127.0.0.1:{port}"\nequipment_id = "cryo.lab"\n'
    ) + "".join(lines)


def test_value_is_stale_while_its_poller_hangs(tmp_path: Path) -> None:
    peer, hang, gauge = peers.Frappy(tmp_path / "peer"), tmp_path / "hang", "hall/dev/gauge"
    with (tmp_path / "peer/cfg.py").open("a") as config:
        config.write(
            f"Mod('gauge', 'frappy_modules.Gauge', 'A gauge', pollinterval=0.1, path='{hang}')\n"
        )
    text = site_toml(peer.port, {"gauge": "gauge:value", "constant": "magnet:value"})
    text += (
        'tags.own = { parameter = "gauge:value", type = "f64", max_age = "1h" }\ntimeout = "10s"\n'
    )
    with peer, running_site(tmp_path, text) as site:
        first = reading(site.lab, gauge).value
        until(lambda: site.lab.get(gauge).value > first + 20, "the updates are regular")
        hang.touch()
        until(lambda: "stopped updating" in (site.lab.get(gauge).why or ""), "the hang is detected")
        reading(site.lab, gauge, "uncertain:stale")
        reading(site.lab, "hall/dev/constant")
        reading(site.lab, "hall/dev/own")
        hang.unlink()
        reading(site.lab, gauge)


def test_value_is_stale_if_its_poller_hung_before_the_connection(tmp_path: Path) -> None:
    peer, hang = peers.Frappy(tmp_path / "peer"), tmp_path / "hang"
    with (tmp_path / "peer/cfg.py").open("a") as config:
        config.write(
            f"Mod('gauge', 'frappy_modules.Gauge', 'A gauge', pollinterval=0.1, path='{hang}')\n"
        )
        config.write(
            "Mod('steady', 'frappy_modules.Gauge', 'A steady gauge', pollinterval=0.1, "
            "path='/nonexistent', step=0)\n"
        )
    text = (
        site_toml(peer.port, {"gauge": "gauge:value", "steady": "steady:value"})
        + 'timeout = "10s"\n'
    )
    with peer:
        hang.touch()
        with running_site(tmp_path, text) as site:
            assert "stopped updating" in reading(site.lab, "hall/dev/gauge", "uncertain:stale").why
            assert site.lab.get("hall/dev/steady").quality == "good"
            assert (
                "stale after 10.5s"
                in subprocess.run(
                    [PROGRAM, "device", "probe", *peer.probe_arguments()],
                    stdout=subprocess.PIPE,
                    stderr=subprocess.STDOUT,
                    text=True,
                ).stdout
            )
            hang.unlink()
            reading(site.lab, "hall/dev/gauge")


@contextlib.contextmanager
def tripped_site(
    directory: Path, modules: list[str], commands: list[str], answer: Callable[[str, str], str]
) -> Iterator[Site]:
    """Runs a site whose interlock forces the modules' targets. The node stores each change at once,
    and `answer` gives its replies.
    """
    values = {f"{module}:target": 5.0 for module in [*modules, "door"]}
    accessibles = {"target": {"datainfo": {"type": "double"}, "readonly": False}}
    accessibles |= {command: {"datainfo": {"type": "command"}} for command in commands}
    described = {module: {"accessibles": accessibles} for module in [*modules, "door"]}

    def reply(action: str, specifier: str = "", value: str = "") -> str:
        if action == "change":
            values[specifier] = float(value)
        return {
            "*IDN?": "ISSE,SECoP,,v2.0",
            "describe": "describing . "
            + json.dumps({"equipment_id": "cryo.lab", "timeout": 30, "modules": described}),
            "activate": "".join(f"update {name} [{number}]\n" for name, number in values.items())
            + "active",
            "ping": "pong 1 [null]",
        }.get(action) or answer(action, specifier)

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError):
                for line in self.rfile:
                    if text := reply(*line.decode().split()):
                        self.wfile.write(f"{text}\n".encode())

    with (
        socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server,
        contextlib.ExitStack() as cleanup,
    ):
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cleanup.callback(server.shutdown)
        text = site_toml(
            server.server_address[1],
            {module: f"{module}:target" for module in described},
            ', access = "rw", safe = 0',
        )
        forced = json.dumps([f"hall/dev/{module}" for module in modules])
        text += (
            '[interlocks.door]\nstage = "interlock"\nrequire = "hall/dev/door < 1"\n'
            f"tags = {forced}\n"
        )
        with running_site(directory, text) as site:
            yield site


def test_unanswered_safe_value_gives_way_to_the_next(tmp_path: Path) -> None:
    changed = set()
    with tripped_site(
        tmp_path, ["a", "b"], [], lambda _, specifier: changed.add(specifier) or ""
    ) as site:
        until(lambda: changed == {"a:target", "b:target"}, "both safe values have arrived")
        until(
            lambda: (
                "before a safe value or a stop was due"
                in site.cli("alarms", "--json") + site.cli("audit")
            ),
            "one has given way",
        )


def test_unanswered_target_gives_way_and_still_gets_its_go(tmp_path: Path) -> None:
    requests = []

    def answer(action: str, specifier: str) -> str:
        requests.append(specifier)
        return (
            ""
            if len(requests) == 1
            else f"{'done' if action == 'do' else 'changed'} {specifier} [0]"
        )

    with tripped_site(tmp_path, ["a", "b"], ["go"], answer) as site:
        until(lambda: {"a:go", "b:go"} <= set(requests), "both moves have started")
        assert requests == ["a:target", "b:target", "b:go", "a:go"]
        reading(site.lab, "hall/dev/a", value=0)
