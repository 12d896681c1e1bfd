"""The credentials of programs on a site with authentication: what they allow, and that no token's
end stops a program.
"""

import sys
from contextlib import contextmanager

import pytest
from conftest import LONG_LEASE
from harness import PROGRAM, Site, old_package, on_free_ports, released_program
from rigging import good, tool

import labkeeper
from labkeeper.testing._cluster import until

SITE = """
[site]
name = "Rig"
[segments]
hall = {}
annex = {}

[devices.near]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:15020"
simulate = "bank"
tags.power = { register = "holding:0", type = "u16", access = "rw" }

[devices.far]
segment = "annex"
driver = "modbus-tcp"
address = "127.0.0.1:15021"
simulate = "bank"
tags.power = { register = "holding:0", type = "u16", access = "rw" }
"""
BAKE = """
from labkeeper.program import Kept, Procedure

class Bake(Procedure):
    output = Kept("hall/near/power")
    seconds = Kept(0.0)

    def run(self) -> None:
        self.set(self.output, 5)
        self.sleep(self.seconds)
"""
NEAR, FAR = "hall/near/power", "annex/far/power"


@contextmanager
def bake_site(tmp_path, *, token_file=None, program=PROGRAM, package=None):
    """Yields a closed site, its client, and its configuration with the program hall/bake."""
    env = {"LABKEEPER_PYTHON": sys.executable, "LABKEEPER_DRIVERS": str(tmp_path / "drivers")}
    code, file = tmp_path / "bake.py", tmp_path / "with-bake.toml"
    code.write_text(BAKE)
    file.write_text(base := on_free_ports(SITE))
    tool("install", code, **env, **package or {})
    tool("tags", code, "--device", "bake", "--segment", "hall", "--site", file, **package or {})

    node_toml = LONG_LEASE + (f'\n[drivers]\ntoken_file = "{token_file}"' if token_file else "")
    with Site(
        tmp_path, base, nodes=1, node_toml=node_toml, env=env, closed=True, program=program
    ) as site:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("LABKEEPER_CREDENTIALS", site.env["LABKEEPER_CREDENTIALS"])
            lab = labkeeper.Lab(site.endpoints, timeout=60)
        with lab:
            yield site, lab, file.read_text()


def bake(lab, output):
    """Returns the record of a run that sets one output, when it has ended."""
    good(lab, "hall/bake/state")
    started = lab.start_run("hall/bake", {"output": output})

    def ended():
        run = lab.get_run(started.id)
        return run if run.state in ("done", "failed") else None

    return until(ended, "the run has ended")


def operating(text, entries):
    return text.replace('class = "Bake"', f'class = "Bake"\noperates = {entries!r}')


def write_token(site, file, label, *grants):
    file.touch(0o600)
    file.write_text(site.cli("token", "create", label, *grants, "--site"))


def upgrade(site):
    """Restarts the node with this build. The feature level stays."""
    node = site.leader()
    node.kill()
    site.program = node.program = PROGRAM
    node.start()


def test_program_needs_no_token_and_operates_what_the_site_declares(tmp_path):
    with bake_site(tmp_path) as (site, lab, text):
        site.apply(text)
        run = bake(lab, NEAR)
        assert run.state == "done"
        assert lab.read(NEAR).setpoint.actor == "program hall/bake"
        assert f"program, in run {run.id} of ann" in site.cli("audit", "--json")

        refused = bake(lab, FAR)
        assert refused.state == "failed"
        assert "devices.bake.operates" in refused.message

        site.apply(operating(text, ["device/far"]))
        assert [bake(lab, output).state for output in (FAR, NEAR)] == ["done", "failed"]


def test_access_close_names_an_output_that_a_program_would_lose(tmp_path):
    with bake_site(tmp_path) as (site, lab, text):
        site.cli("access", "open", "--reason", "test")
        site.apply(text)
        good(lab, "hall/bake/state")
        lab.start_run("hall/bake", {"output": FAR, "seconds": 3600})
        good(lab, FAR, lambda power: power == 5)
        with pytest.raises(AssertionError, match=r"LAB4019.*may not operate far.*bake\.operates"):
            site.cli("access", "close")

        site.apply(operating(text, ["segment/annex"]))
        assert site.json("access", "close")["closed"]


def test_changed_token_file_takes_effect_without_a_restart(tmp_path):
    token = tmp_path / "token"
    with bake_site(tmp_path, token_file=token) as (site, lab, text):
        write_token(site, token, "first", "viewer")
        site.apply(text)
        assert bake(lab, FAR).state == "failed"
        restarts = site.json("tree")

        write_token(site, token, "second", "operator")
        until(lambda: bake(lab, FAR).state == "done", "the program has the new grants")

        site.cli("token", "revoke", "second")
        assert [bake(lab, output).state for output in (NEAR, FAR)] == ["done", "failed"]
        assert count_restarts(site.json("tree")) == count_restarts(restarts)


def test_program_starts_although_the_token_file_is_missing(tmp_path):
    with bake_site(tmp_path, token_file=tmp_path / "deleted") as (site, lab, text):
        site.apply(text)
        assert bake(lab, NEAR).state == "done"


def count_restarts(tree):
    if isinstance(tree, dict):
        return tree.get("restarts", 0) + count_restarts(list(tree.values()))
    return sum(map(count_restarts, tree)) if isinstance(tree, list) else 0


def test_released_program_outlives_its_token_below_and_after_the_raise(tmp_path):
    token, released = tmp_path / "token", released_program("0.5.0")
    package = old_package("0.5.0", tmp_path)
    with bake_site(tmp_path, token_file=token, program=released, package=package) as rig:
        site, lab, text = rig
        write_token(site, token, "first", "operator")
        site.apply(text)
        upgrade(site)
        assert bake(lab, FAR).state == "done"

        write_token(site, token, "second", "operator")
        site.cli("token", "revoke", "first")
        until(lambda: bake(lab, FAR).state == "done", "the program has the new token")
        assert lab.read(FAR).setpoint.actor == "token:second"

        site.cli("cluster", "level", "raise")
        until(lambda: "keeps the grants" in site.cli("audit"), "the program has inherited")
        site.cli("token", "revoke", "second")
        until(lambda: bake(lab, FAR).state == "done", "the program has its own credential")
        assert lab.read(FAR).setpoint.actor == "program hall/bake"


def test_access_close_below_level_6_refuses_until_the_process_has_a_token(tmp_path):
    token, released = tmp_path / "token", released_program("0.5.0")
    package = old_package("0.5.0", tmp_path)
    with bake_site(tmp_path, token_file=token, program=released, package=package) as rig:
        site, lab, text = rig
        site.cli("access", "open", "--reason", "test")
        token.touch(0o600)
        token.write_text("lk_wrong")
        site.apply(text)
        upgrade(site)
        with pytest.raises(AssertionError, match=r"LAB4019.*hall/bake.*no valid token"):
            site.cli("access", "close")

        site.cli("access", "close", "--accept-loss")
        site.cli("access", "open", "--reason", "test")

        write_token(site, token, "screen", "viewer")
        upgrade(site)
        good(lab, "hall/bake/state")
        with pytest.raises(AssertionError, match="may not operate bake"):
            site.cli("access", "close")

        # A running process keeps its token while the site accepts it.
        write_token(site, token, "programs", "operator")
        with pytest.raises(AssertionError, match="tree restart"):
            site.cli("access", "close")

        upgrade(site)
        assert site.json("access", "close")["closed"]
