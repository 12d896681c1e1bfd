"""The request that Grafana's Infinity plugin makes for deploy/grafana/history.json. Grafana itself
is not run.
"""

import csv
import json
import ssl
import string
import time
import urllib.error
import urllib.parse
import urllib.request
from datetime import UTC, datetime

import pytest
from conftest import LAB, LONG_LEASE
from harness import ROOT, Site, on_free_ports

DASHBOARD = json.loads((ROOT / "deploy/grafana/history.json").read_text())
[QUERY] = DASHBOARD["panels"][0]["targets"]
TAG = "cryo/chiller-1/outlet_temperature"
START = (int(time.time()) // 3600 - 6) * 3600
# An hour of samples with one spike, and a few more after three hours without any.
SECONDS = [*range(0, 3600, 2), *range(4 * 3600, 4 * 3600 + 60, 2)]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory = tmp_path_factory.mktemp("grafana")
    with Site(directory, on_free_ports(LAB), nodes=1, node_toml=LONG_LEASE, closed=True) as site:
        rows = [
            f"{datetime.fromtimestamp(START + second, UTC):%FT%TZ},{35 if second == 1000 else 20}\n"
            for second in SECONDS
        ]
        (directory / "old.csv").write_text(f"time,{TAG}\n" + "".join(rows))
        site.cli("history", "import", str(directory / "old.csv"))
        site.token = site.json("token", "create", "grafana", "viewer", "--site")["token"]
        yield site


def fetch(site, token, from_s, to_s):
    """Sends the plugin's request, and returns the rows of the response."""
    variables = {
        variable["name"]: variable["query"] for variable in DASHBOARD["templating"]["list"]
    }
    variables |= {"__timeFrom": from_s * 1000, "__timeTo": to_s * 1000}
    parameters = sorted(
        (it["key"], string.Template(it["value"]).substitute(variables))
        for it in QUERY["url_options"]["params"]
    )
    node = site.nodes["lab-a"]
    url = f"https://127.0.0.1:{node.http_port}{QUERY['url']}?{urllib.parse.urlencode(parameters)}"
    request = urllib.request.Request(
        url, headers={"Accept": "text/csv; charset=utf-8", "Authorization": f"Bearer {token}"}
    )
    tls = urllib.request.HTTPSHandler(
        context=ssl.create_default_context(cafile=node.data / "keys/ca.crt")
    )
    with urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(
        request, timeout=60
    ) as response:
        return [
            row
            for row in csv.DictReader(response.read().decode().splitlines())
            if row["tag"] == TAG
        ]


def test_response_has_the_columns_the_spike_and_the_gap(site):
    rows = fetch(site, site.token, START, START + 5 * 3600)
    assert set(rows[0]) == {column["selector"] for column in QUERY["columns"]}
    times = [datetime.fromisoformat(row["time"]).timestamp() - START for row in rows]
    assert times == sorted(times) and len(rows) < len(SECONDS)
    assert (
        max(float(row["max"]) for row in rows if row["max"])
        == 35
        > max(float(row["value"]) for row in rows if row["value"])
    )
    [gap] = [at for at, row in zip(times, rows, strict=True) if not row["value"] and at < 4 * 3600]
    assert 3500 < gap < 2 * 3600


def test_short_period_has_the_samples(site):
    rows = fetch(site, site.token, START + 998, START + 1003)
    assert [(row["value"], row["unit"], row["quality"]) for row in rows][-3:] == [
        (value, "degC", "good") for value in ("20", "35", "20")
    ]


def test_wrong_token_is_an_error_and_not_an_empty_plot(site):
    with pytest.raises(urllib.error.HTTPError, match="401"):
        fetch(site, "lk_wrong", START, START + 60)
