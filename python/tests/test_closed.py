"""A site with authentication: TLS and tokens, with the same credentials as the CLI."""

import asyncio

import pytest
from conftest import LAB, settled
from harness import Site, on_free_ports, until

import labkeeper
import labkeeper.aio

LEVEL = "furnace/rack/level"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("closed"), on_free_ports(LAB), closed=True) as site:
        site.ca = site.nodes["lab-a"].data / "keys/ca.crt"
        yield site


def test_missing_or_wrong_token_is_rejected(site):
    for more, code in (
        ({}, "LAB8001"),
        ({"ca": site.ca}, "LAB8001"),
        ({"ca": site.ca, "token": "lk_wrong"}, "LAB8002"),
    ):
        with pytest.raises(labkeeper.Rejected, match=code):
            labkeeper.connect(site.endpoints, **more)


def test_token_is_not_sent_to_a_node_of_another_site(site, tmp_path, monkeypatch):
    monkeypatch.setenv("LABKEEPER_CREDENTIALS", site.env["LABKEEPER_CREDENTIALS"])
    with (
        Site(tmp_path, "", nodes=1, closed=True) as other,
        pytest.raises(labkeeper.Unreachable, match="certificate verify failed"),
    ):
        labkeeper.connect(other.endpoints, timeout=2)


def test_viewer_token_reads_until_it_is_revoked(site, monkeypatch):
    token = site.json("token", "create", "--site", "screen", "viewer")
    monkeypatch.setenv("LABKEEPER_TOKEN", token["token"])
    monkeypatch.setenv("LABKEEPER_CA_FILE", str(site.ca))
    lab = settled(site)
    updates = lab.watch(LEVEL, idle=True)
    assert LEVEL in next(updates) and lab.set(LEVEL, 1, check=False).error.code == "LAB8004"
    site.cli("token", "revoke", token["id"])
    with pytest.raises(labkeeper.Rejected, match="LAB8003"):
        until(lambda: next(updates) is None, "the watch ends")


def test_cli_login_works_at_every_node_and_across_a_failover(site, monkeypatch):
    monkeypatch.setenv("LABKEEPER_CREDENTIALS", site.env["LABKEEPER_CREDENTIALS"])
    node = site.nodes["lab-c"]
    lab = labkeeper.connect(f"localhost:{node.port}", actor="somebody else", timeout=60)

    async def main():
        async with labkeeper.aio.connect(site.endpoints, timeout=60) as lab:
            return LEVEL in await anext(lab.watch(LEVEL)) and (await lab.history(LEVEL)).tags

    with lab.control("furnace/rack"):
        node.kill()
        assert lab.set(LEVEL, 2, unit="V", wait="verified").actor == "ann"
    assert not lab.holders() and asyncio.run(main())
