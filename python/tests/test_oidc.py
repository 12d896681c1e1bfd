"""OpenID Connect across a restart, a key rotation and a restore. The browser tests have the logins
at a real provider.
"""

import contextlib
import subprocess
import sys
import threading
from http.server import HTTPServer

import pytest
from conftest import LONG_LEASE
from harness import DEADLINE_S, PROGRAM, Site, until
from login_provider import Discovery
from rigging import HEAD, running
from site_admin import PASSWORD, restore

from labkeeper._access._first_contact import find_node

PYTHON = [sys.executable, "-m", "labkeeper"]


@pytest.fixture
def issuer():
    with HTTPServer(("127.0.0.1", 0), Discovery) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def run(command, env, typed=""):
    return subprocess.run(
        command, env=env, input=typed, capture_output=True, text=True, timeout=DEADLINE_S
    )


def test_login_outlasts_its_node_and_a_restore_names_the_lost_secret(issuer, tmp_path):
    with (
        Site(tmp_path, HEAD, nodes=1, node_toml=LONG_LEASE, closed=True) as site,
        contextlib.ExitStack() as stack,
    ):
        node, set_provider = (
            site.nodes["lab-a"],
            [PROGRAM, "oidc", "set", issuer, "--client-id", "lab"],
        )
        run(set_provider, site.env, "a secret").check_returncode()
        run([PROGRAM, "user", "add", "bob", "viewer"], site.env, PASSWORD).check_returncode()
        options, logins = (
            ["login", "--browser", "--fingerprint", site.json("whoami")["fingerprint"]],
            {},
        )
        for name, program in [("cli", [PROGRAM]), ("python", PYTHON)]:
            env, log = (
                site.env | {"LABKEEPER_CREDENTIALS": str(tmp_path / f"{name}.toml")},
                tmp_path / f"{name}.log",
            )
            with log.open("w") as output:
                logins[log] = stack.enter_context(
                    running(*program, *options, env=env, stdout=output, stderr=output)
                )

        def await_output(text):
            until(
                lambda: all(
                    text in log.read_text() or login.poll() for log, login in logins.items()
                ),
                f"both have printed {text!r}",
            )
            assert all(text in log.read_text() for log in logins), [
                log.read_text() for log in logins
            ]

        await_output("waiting for up to")
        node.kill()
        await_output("still waiting")
        node.start()
        site.wait_for_sessions()
        contact = find_node([node.endpoint])
        session = contact.call("AccessService/Login", {"name": "bob", "password": PASSWORD}).token
        for log, login in logins.items():
            contact.call(
                "OidcService/ApproveBrowserLogin",
                {"code": log.read_text().splitlines()[0].split()[-1]},
                session,
            )
            assert login.wait(DEADLINE_S) == 0 and "logged in as bob" in log.read_text()

        site.cli("cluster", "rekey")
        logout = run([*PYTHON, "logout"], env)
        assert logout.returncode == 1 and "you are not logged out" in logout.stderr
        run([*set_provider, "--keep-secret"], site.env).check_returncode()

        site.cli("backup", tmp_path / "site.lkb")
        warnings = restore(site, tmp_path / "site.lkb", "--accept-loss", lose_keys=True)
        assert "set its client secret again" in warnings
        # The first restore has replaced the keys in the data directory.
        warnings = restore(site, tmp_path / "site.lkb", "--keys", "--accept-loss")
        assert "are not those of the backup" in warnings
        set_provider += ["--endpoint", node.data / "admin.sock"]
        until(
            lambda: run([PROGRAM, "oidc", *set_provider[-2:]], site.env).returncode == 0,
            "admin.sock is open",
        )
        assert (
            "cannot decrypt the stored one"
            in run([*set_provider, "--keep-secret"], site.env).stderr
        )
        run(set_provider, site.env, "a secret").check_returncode()
