"""Runs the shell and JavaScript examples of docs/guides/http-client.md against the demo lab. Only
the addresses are replaced.
"""

import json
import re
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.request import ProxyHandler, Request, build_opener

import pytest
from conftest import LAB, LONG_LEASE
from harness import ROOT, Site, on_free_ports, until

PAGE = (ROOT / "docs/guides/http-client.md").read_text()
READ, SET, RETRY, READ_WITH_TOKEN = re.findall(r"(?s)```sh\n(.*?)```", PAGE)
(CLIENT,) = re.findall(r"(?s)```js\n(.*?)```", PAGE)
WATER = "cryo/chiller-1/outlet_temperature"


def address(site):
    return f"127.0.0.1:{site.nodes['lab-a'].http_port}"


def run(command, site, directory, env=None):
    return subprocess.run(
        command,
        cwd=directory,
        env=site.env | {"no_proxy": "127.0.0.1"} | (env or {}),
        capture_output=True,
        text=True,
        stdin=subprocess.DEVNULL,
        timeout=240,
    )


def shell(script, site, directory):
    """Returns the JSON responses that the script prints."""
    script = re.sub(r"(127\.0\.0\.1|lab-a):7680", address(site), script)
    result = run(["bash", "-euc", script], site, directory)
    assert result.returncode == 0, result.stderr
    responses, rest = [], result.stdout
    while rest := rest.lstrip():
        response, end = json.JSONDecoder().raw_decode(rest)
        responses.append(response)
        rest = rest[end:]
    return responses


def javascript(site, directory, env=None):
    (directory / "client.mjs").write_text(CLIENT.replace("127.0.0.1:7680", address(site)))
    return run(["node", "client.mjs"], site, directory, env)


def assert_set_and_read(result):
    assert result.returncode == 0, result.stderr
    state, value = result.stdout.split()
    assert (state, float(value)) == ("COMMAND_STATE_VERIFIED", pytest.approx(14))


@pytest.mark.usefixtures("lab")
def test_curl_reads_and_its_retry_returns_the_first_command(site, tmp_path):
    read, first, retry = shell(READ + SET + RETRY, site, tmp_path)

    (reading,) = read["tags"]
    assert (reading["tag"], reading["sample"]["quality"]) == (WATER, "QUALITY_GOOD")
    assert 5 < reading["sample"]["value"]["number"] < 40
    assert first["command"]["state"] == "COMMAND_STATE_VERIFIED"
    assert first["command"]["value"] == {"number": 12.5}
    for field in ("id", "state", "revision", "logIndex"):
        assert retry["command"][field] == first["command"][field]


@pytest.mark.usefixtures("lab")
def test_javascript_client_sets_and_reads(site, tmp_path):
    assert_set_and_read(javascript(site, tmp_path))


def test_javascript_client_keeps_its_id_after_a_lost_response(site, lab, tmp_path):
    commands = []

    class LoseResponse(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["content-length"]))
            headers = {"content-type": "application/json"}
            request = Request(f"http://{address(site)}{self.path}", body, headers)
            with build_opener(ProxyHandler({})).open(request, timeout=60) as response:
                commands.append(json.load(response)["command"])

        def do_GET(self):
            pass

    with HTTPServer(("127.0.0.1", 0), LoseResponse) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        urls = f"http://127.0.0.1:{proxy.server_port},http://{address(site)}"
        try:
            assert_set_and_read(javascript(site, tmp_path, {"LAB_URLS": urls}))
        finally:
            proxy.shutdown()

    # A second command would have raised the setpoint's revision.
    assert lab.get(commands[0]["tag"]).setpoint.revision == int(commands[0]["revision"])


def test_examples_send_a_token_over_tls(tmp_path):
    with Site(
        tmp_path, on_free_ports(LAB), nodes=1, node_toml=LONG_LEASE, closed=True
    ) as closed_site:
        token = closed_site.cli("token", "create", "scan")
        (tmp_path / "scan.token").write_text(token)
        ca = tmp_path / "ca.crt"
        ca.write_bytes((closed_site.nodes["lab-a"].data / "keys/ca.crt").read_bytes())

        def water_is_good():
            (response,) = shell(READ_WITH_TOKEN, closed_site, tmp_path)
            samples = [reading.get("sample", {}) for reading in response.get("tags", [])]
            return [sample.get("quality") for sample in samples] == ["QUALITY_GOOD"]

        until(water_is_good, "curl reads a good value with the token")

        env = {"LAB_URLS": f"https://{address(closed_site)}", "NODE_EXTRA_CA_CERTS": str(ca)}
        refused = javascript(closed_site, tmp_path, env)
        assert refused.returncode == 1 and "LAB8001" in refused.stderr
        env["LABKEEPER_TOKEN"] = token.strip()
        assert_set_and_read(javascript(closed_site, tmp_path, env))
