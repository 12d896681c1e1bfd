"""Checks that notifications arrive, with the recipes of the guides and models of the services."""

import contextlib
import json
import os
import re
import subprocess
import time
from collections.abc import Iterator
from datetime import datetime
from http import HTTPStatus
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
from harness import PROGRAM, ROOT, Process, free_port
from profiles.bench import single_node
from profiles.protocols import RtuModel
from rig import services
from rig.configuration import to_toml
from rig.services import Request, Response, serving
from rig.site import SLOW_TIMING, Client, NodeApi
from rig.waiting import TIMEOUT_S, expect

RECIPES = {
    "Slack": services.Slack,
    "Teams": services.Teams,
    "ntfy": services.Ntfy,
    "Telegram": services.Telegram,
    "PagerDuty": services.PagerDuty,
    "A service that takes a form": services.Sms,
}
# Each service would interpret a part of this text, if it got it in the wrong place.
GUIDANCE = '<!channel> *a* [b](c) &To=1+1 100% "}, {text} \\ µ'
ALARM = "lab/plc/t0/hot"
HEAD = '[site]\nname = "Lab"\ntimezone = "Asia/Tokyo"\n[segments.lab]\n'


class Sensors(RtuModel):
    def __init__(self, count: int) -> None:
        super().__init__()
        self.values = [0] * count

    def registers(self) -> dict[int, int]:
        return dict(enumerate(self.values))


def recipe(page: str, heading: str) -> str:
    guide = (ROOT / "docs/guides" / page).read_text()
    section = guide.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    [text] = re.findall(r"```toml\n(.*?)```", section, re.DOTALL)
    return str(text)


def service_recipe(heading: str, url: str) -> str:
    """Returns a recipe with the address of a model, and with a key of the right length."""
    text = recipe("notification-services.md", heading)
    text = re.sub(r'webhook = "https://[^/]*', f'webhook = "{url}', text)
    text = re.sub(r"webhook = \{.*", f'webhook = "{url}/hook"', text)
    return text.replace("YOUR-INTEGRATION-KEY", "k" * 32)


def apply(site: Client, text: str) -> None:
    (site.dir / "site.toml").write_text(text)
    site.must("site", "apply", site.dir / "site.toml", "--yes")


@contextlib.contextmanager
def running(
    directory: Path, routes: str, priorities: list[str]
) -> Iterator[tuple[Client, Sensors]]:
    """Starts a site with one sensor and its alarm for each of the priorities."""
    sensors = Sensors(len(priorities))
    device = f'[devices.plc]\nsegment = "lab"\ndriver = "modbus-rtu"\ntimeout = "{TIMEOUT_S}s"\n'
    device += f'address = "127.0.0.1:{sensors.port}"\n'
    for index, priority in enumerate(priorities):
        alarm = f'name = "hot", type = "hi", limit = 50, priority = "{priority}"'
        alarms = f"[{{ {alarm}, guidance = {json.dumps(GUIDANCE)} }}]"
        source = f'register = "holding:{index}", type = "u16"'
        device += f"tags.t{index} = {{ {source}, alarms = {alarms} }}\n"

    sensors.start(directory)
    with contextlib.closing(sensors), single_node(directory) as site:
        apply(site, HEAD + device + routes)
        yield site, sensors


def check(directory: Path, text: str) -> subprocess.CompletedProcess[str]:
    (directory / "site.toml").write_text(text)
    command = [PROGRAM, "site", "check", "site.toml"]
    return subprocess.run(
        command, cwd=directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )


@pytest.mark.parametrize("heading", RECIPES)
def test_service_shows_the_text_of_an_alarm_unchanged(heading: str, tmp_path: Path) -> None:
    as_written = check(tmp_path, HEAD + recipe("notification-services.md", heading))
    assert as_written.returncode == 0 and "warning" not in as_written.stdout, as_written.stdout

    service = RECIPES[heading]()
    with serving(service) as url:
        route = service_recipe(heading, url)
        with running(tmp_path, route, ["critical"]) as (site, sensors):
            [name] = re.findall(r"\[notify\.(.*)\]", route)
            site.must("notify", "test", name, "--reason", "commissioning")

            sensors.values[0] = 80
            expect("the text", lambda: service.shown, lambda all: any(GUIDANCE in x for x in all))

    if isinstance(service, services.Ntfy):
        assert service.priority == 5


def test_incident_follows_its_alarm(tmp_path: Path) -> None:
    pagerduty = services.PagerDuty()

    def expect_incident(status: str) -> None:
        expect(
            f"the last event is {status}",
            lambda: pagerduty.incidents.get(f"Lab/{ALARM}"),
            lambda incident: incident == (status, "error"),
        )

    with serving(pagerduty) as url:
        route = service_recipe("PagerDuty", url)
        with running(tmp_path, route, ["high"]) as (site, sensors):
            sensors.values[0] = 80
            expect_incident("trigger")
            site.must("alarms", "ack", ALARM)
            expect_incident("acknowledge")
            sensors.values[0] = 0
            expect_incident("resolve")

            # The alarm ends while it is shelved.
            sensors.values[0] = 80
            expect_incident("trigger")
            site.must("alarms", "shelve", ALARM, "--for", "1h", "--reason", "known")
            sensors.values[0] = 0
            expect_incident("resolve")

            # The alarm is removed while it is active.
            site.must("alarms", "unshelve", ALARM)
            sensors.values[0] = 80
            expect_incident("trigger")
            apply(site, HEAD + route)
            expect_incident("resolve")


def test_pagerduty_calls_again_when_an_acknowledged_alarm_gets_worse(tmp_path: Path) -> None:
    pagerduty = services.PagerDuty()

    def expect_calls(count: int) -> None:
        expect(f"it has called {count} times", lambda: len(pagerduty.shown) == count)

    with serving(pagerduty) as url:
        route = service_recipe("PagerDuty", url)
        with running(tmp_path, route, ["high"]) as (site, sensors):
            text = (site.dir / "site.toml").read_text()
            apply(
                site,
                re.sub(r'type = "hi", limit = (\d+)', r'type = "levels", hi = \1, hihi = 90', text),
            )

            sensors.values[0] = 80
            expect_calls(1)
            site.must("alarms", "ack", ALARM)
            sensors.values[0] = 95
            expect_calls(2)


@pytest.mark.parametrize(
    "refusal",
    [
        Response("", HTTPStatus.TOO_MANY_REQUESTS, retry_after_s=3),
        Response("", HTTPStatus.TOO_MANY_REQUESTS),
        Response("", HTTPStatus.SERVICE_UNAVAILABLE),
    ],
    ids=["retry-after", "rate-limit", "outage"],
)
def test_critical_alarm_leads_the_backlog(refusal: Response, tmp_path: Path) -> None:
    accepted: list[str] = []
    is_refusing = True

    def respond(request: Request) -> Response:
        if is_refusing:
            return refusal
        accepted.append(request.json()["alarm"])
        return Response("")

    def failed_count() -> int:
        waiting = site.view("notices").get("waiting", ())
        return sum(row["alarm"].startswith("lab/") and "error" in row for row in waiting)

    with serving(respond) as url:
        route = f'[notify.chat]\nwebhook = "{url}"\nsegments = ["lab"]\n'
        with running(tmp_path, route, ["critical"] + ["high"] * 12) as (site, sensors):
            sensors.values[1:] = [80] * 12
            expect("the flood has failed", failed_count, lambda count: count == 12)
            sensors.values[0] = 80
            expect("the critical alarm has failed", failed_count, lambda count: count == 13)

            is_refusing = False
            expect("all alarms arrive", lambda: set(accepted), lambda alarms: len(alarms) == 13)

    assert accepted[0] == ALARM


def test_refusal_shows_its_reason_without_the_key(tmp_path: Path) -> None:
    def refuse(request: Request) -> Response:
        return Response(f"no such\nchat: {request.path} {'x' * 5000}", HTTPStatus.BAD_REQUEST)

    with serving(refuse) as url:
        route = f'[notify.chat]\nwebhook = "{url}/s3cret"\n'
        with running(tmp_path, route, ["high"]) as (site, _):
            test = site.cli("notify", "test", "chat", "--reason", "commissioning")
            alarm = site.expect_alarm("system/notify-failed/chat")
            log = (tmp_path / "node/log").read_text()

            for shown in (test.stdout + test.stderr, site.cli("notify").stdout, str(alarm), log):
                assert "answered 400: no such chat" in shown
                assert "s3cret" not in shown and "x" * 201 not in shown


def test_hours_are_local_only_on_request(tmp_path: Path) -> None:
    hour = datetime.now(ZoneInfo("Asia/Tokyo")).hour
    hours = f"{hour}:00-{(hour + 1) % 24 + 1}:00"
    told: list[str] = []

    def respond(request: Request) -> Response:
        if request.json()["alarm"] == ALARM:
            told.append(request.path)
        return Response("")

    with serving(respond) as url:
        routes = f'[notify.utc]\nwebhook = "{url}/utc"\nhours = "{hours}"\n'
        assert "are in UTC, and not in" in check(tmp_path, HEAD + routes).stdout

        routes += 'hours_zone = "UTC"\n'
        later = f"{(hour + 3) % 24}:00-{hour}:00"
        for name, local in (("now", hours), ("later", later)):
            routes += f'[notify.{name}]\nwebhook = "{url}/{name}"\nhours = "{local}"\n'
            routes += 'hours_zone = "site"\n'
        assert "warning" not in check(tmp_path, HEAD + routes).stdout

        with running(tmp_path, routes, ["high"]) as (site, sensors):
            log = tmp_path / "node/log"
            expect("the zone is recorded", lambda: "recorded the offsets" in log.read_text())

            sensors.values[0] = 80
            expect("the alarm is sent", lambda: told)
            expect("all are sent", lambda: site.view("notices"), lambda it: "waiting" not in it)

    assert told == ["/now"]


@pytest.mark.parametrize(
    ("keys", "error"),
    [
        ("form = true", "is for a template"),
        ("form = true\ntemplate = '{\"a\": []}'", "contains no array or object"),
        ("template = '[{priority}]'", "is where a key in quotes should be"),
        ("template = '1'\npriorities = { critical = 'a' }", "has no text for high"),
        ("template = '1'\nstates = { over = 'a' }", "active, acknowledged, cleared"),
        ("template = '1'\nstates = { active = 'a', cleared = 'b' }", "add resolved = true"),
        ("template = '1'\ntogether = true\nstates = { active = 'a' }", "remove together"),
        ("hours = 'Sat'\nhours_zone = 'site'", "the site has no time zone"),
        ("[watchdog]\nurl = 'ftp://s3cret'", "is not an HTTP or HTTPS URL"),
    ],
)
def test_mistake_is_explained(keys: str, error: str, tmp_path: Path) -> None:
    result = check(tmp_path, f"site.name = 'Lab'\n[notify.a]\nwebhook = 'http://a.invalid'\n{keys}")
    assert result.returncode != 0 and error in result.stdout, result.stdout


@contextlib.contextmanager
def three_nodes(directory: Path) -> Iterator[dict[str, tuple[Process, Client]]]:
    """No node reaches any segment but `lab`."""
    nodes: dict[str, tuple[Process, Client]] = {}
    with contextlib.ExitStack() as stack:
        for name in "abc":
            process = Process(PROGRAM, directory / name, {"PATH": os.environ["PATH"]})
            api = NodeApi(name, process.endpoint, f"127.0.0.1:{free_port()}")
            keys = {
                "node": {"name": name, "data_dir": "data", "reach": ["lab"]},
                "listen": {"grpc": api.grpc, "http": api.http},
                "timing": SLOW_TIMING,
            }
            (process.dir / "node.toml").write_text(to_toml(keys))
            process.arguments = ["node", "--config", process.dir / "node.toml"]
            process.start()
            stack.callback(process.kill)

            client = Client(api, directory)
            join = ["join", "--to", nodes["a"][0].endpoint] if nodes else ["init"]
            client.must("cluster", *join)
            nodes[name] = process, client
        yield nodes


def test_watchdog_is_called_only_while_the_site_works(tmp_path: Path) -> None:
    calls: list[float] = []
    answer = "OK (not found)"

    def respond(request: Request) -> Response:
        services.require((request.method, request.path) == ("GET", "/ping/k3y"), "not a ping")
        calls.append(time.monotonic())
        return Response(answer)

    def expect_calls() -> None:
        count = len(calls)
        expect("the watchdog is called", lambda: len(calls) >= count + 2, extra_s=30)

    def expect_silence() -> None:
        expect("the calls stop", lambda: time.monotonic() - calls[-1] > 5, extra_s=30)

    def leader(client: Client) -> str:
        return str(expect("there is a leader", lambda: client.view("cluster").get("leader")))

    with serving(respond) as url, three_nodes(tmp_path) as nodes:
        _, site = nodes["a"]
        table = recipe("notifications.md", "Notice the loss of the whole lab")
        assert check(tmp_path, HEAD + table).returncode == 0
        table = re.sub("url = .*", f'url = "{url}/ping/k3y"', table).replace('"1m"', '"1s"')

        apply(site, HEAD + table)
        assert "OK (not found)" in str(site.expect_alarm("system/watchdog-failed/site"))
        answer = "OK"
        site.expect_alarm("system/watchdog-failed/site", active=False)

        apply(site, HEAD + "[segments.unreached]\n" + table)
        expect_silence()
        apply(site, HEAD + table)
        expect_calls()

        nodes.pop(leader(site))[0].kill()
        expect_calls()

        # The new leader runs on, and loses its only peer.
        _, site = next(iter(nodes.values()))
        del nodes[leader(site)]
        [(follower, _)] = nodes.values()
        follower.freeze()
        expect_silence()
        follower.thaw()
        expect_calls()
