"""The OPC UA driver: trust, sessions, subscriptions and types, against asyncua and node-opcua."""

import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import peers
import pytest
from asyncua import ua
from asyncua.sync import Client
from harness import until
from support import reading, running_site, set_secret

import labkeeper

LEVEL = "hall/dev/level"


@pytest.fixture(params=[peers.Asyncua, peers.NodeOpcua])
def kind(request):
    return request.param


def variable(name, keys):
    return f'tags.{name} = {{ node = "nsu=urn:plc;s={name}", {keys} }}\n'


def method(name, kind="bool"):
    return (
        f'tags.{name} = {{ node = "nsu=urn:plc;s=T", method = "nsu=urn:plc;s={name}", type = '
        f'"{kind}", access = "w", action = true }}\n'
    )


def wait_for_reason(site, text):
    until(lambda: text in (reading(site.lab, LEVEL, "bad:").why or ""), f"the reason has {text}")


@pytest.mark.parametrize(
    "kind", [pytest.param(peers.Asyncua, marks=pytest.mark.quick), peers.NodeOpcua]
)
def test_only_the_certificate_with_the_fingerprint_is_trusted(kind, tmp_path):
    with (
        kind(tmp_path / "peer") as peer,
        running_site(tmp_path, peer.site_toml(), secrets=peer.secrets) as site,
    ):
        reading(site.lab, LEVEL)
        peer.kill()
        peer.renew_certificate()
        peer.start()
        wait_for_reason(site, f"{peer.fingerprint}, which is not trusted")
        site.apply(peer.site_toml())
        reading(site.lab, LEVEL)


def test_encryption_is_never_dropped_silently(kind, tmp_path):
    with kind(tmp_path / "peer", encrypts=False) as peer:
        pinned = peer.site_toml().replace(peer.device_keys(), f'fingerprint = "{peer.fingerprint}"')
        with running_site(tmp_path, pinned, secrets=peer.secrets) as site:
            wait_for_reason(site, "no endpoint that signs and encrypts")
            site.apply(peer.site_toml())
            assert site.lab.set(LEVEL, 3, wait="verified").state == "verified"


def test_untrusted_client_is_told_the_remedy(kind, tmp_path):
    with kind(tmp_path / "peer") as peer:
        result = subprocess.run(
            [peers.PROGRAM, "device", "probe", peer.probe_arguments()[0]],
            capture_output=True,
            text=True,
        )
        assert result.returncode != 0
        assert peer.fingerprint in result.stderr and "the client certificate" in result.stderr


def test_user_and_password(kind, tmp_path):
    def secrets(site):
        peer.secrets(site)
        set_secret(site, "plc", "wrong")

    with kind(tmp_path / "peer", login=["operator", "sesame"]) as peer:
        with running_site(
            tmp_path,
            peer.site_toml('user = "operator"\npassword = { secret = "plc" }'),
            secrets=secrets,
        ) as site:
            wait_for_reason(site, "check the user and the password")
            set_secret(site, "plc", "sesame")
            reading(site.lab, LEVEL)
        assert "sesame" not in (site.nodes["lab-a"].dir / "log").read_text()


def test_address_is_used_although_the_endpoint_names_an_unknown_host(kind, tmp_path):
    with (
        kind(tmp_path / "peer", encrypts=False) as peer,
        running_site(tmp_path, peer.site_toml()) as site,
    ):
        client = Client(f"opc.tcp://{peer.endpoint}/plc")
        try:
            assert all(
                "//plc.invalid:" in endpoint.EndpointUrl
                for endpoint in client.connect_and_get_server_endpoints()
            )
        finally:
            client.tloop.stop()
        reading(site.lab, LEVEL, value=20)


def test_nodes_are_found_after_the_namespace_indices_have_moved(kind, tmp_path):
    with (
        kind(tmp_path / "peer") as peer,
        running_site(tmp_path, peer.site_toml(), secrets=peer.secrets) as site,
    ):
        site.lab.set(LEVEL, 3, wait="verified")
        peer.kill()
        peer.options["namespaces"] = ["urn:other", "urn:plc"]
        peer.start()
        reading(site.lab, "hall/dev/third", value=3.5)
        assert site.lab.set(LEVEL, 4, wait="verified").state == "verified"


def test_write_is_the_bare_value_in_the_type_of_its_node(kind, tmp_path):
    more = (
        variable("single", 'type = "f64", access = "rw"')
        + variable("wide", 'type = "u64", access = "rw"')
        + method("fill", "i32")
    )
    with (
        kind(tmp_path / "peer") as peer,
        running_site(tmp_path, peer.site_toml() + more, secrets=peer.secrets) as site,
    ):
        for name, value in [("single", 0.1), ("wide", 2**64 - 1)]:
            site.lab.set(f"hall/dev/{name}", value, wait="verified")
            assert site.lab.measure(f"hall/dev/{name}").value == value
        site.lab.run("hall/dev/fill", 55)
        assert site.lab.measure(LEVEL).value == 55


@pytest.mark.parametrize(("poll", "is_silenced"), [("1h", False), ("500ms", True)])
def test_monitor_adds_changes_and_polls_replace_a_silent_subscription(
    kind, tmp_path, poll, is_silenced
):
    with kind(tmp_path / "peer") as peer:
        text = peer.site_toml(f'poll = "{poll}"', with_tags=False) + variable(
            "level", 'type = "f64", monitor = true'
        )
        with running_site(
            tmp_path, text + method("fill", "f64") + method("silence"), secrets=peer.secrets
        ) as site:
            reading(site.lab, LEVEL, value=20)
            if is_silenced:
                site.lab.run("hall/dev/silence")
            site.lab.run("hall/dev/fill", 55)
            reading(site.lab, LEVEL, value=55)


def test_sessions_of_dead_owners_do_not_lock_their_successors_out(kind, tmp_path):
    with (
        kind(tmp_path / "peer", sessions=4) as peer,
        running_site(tmp_path, peer.site_toml(), nodes=3, secrets=peer.secrets) as site,
    ):
        for number in range(10):
            reading(site.lab, LEVEL)
            owner, killed_at = site.owner("hall"), time.monotonic()
            owner.kill()
            with labkeeper.connect(
                ",".join(node.endpoint for node in site.nodes.values() if node is not owner),
                timeout=30,
            ) as lab:
                until(
                    lambda lab=lab, owner=owner: (
                        (now := lab.get(LEVEL)).is_good and now.owner != owner.name
                    ),
                    "the successor reads",
                )
            # The bound is the server's session timeout of 10 s, and not the speed of this host.
            assert time.monotonic() - killed_at < 15, f"takeover {number}"
            owner.start()


@pytest.mark.quick
def test_long_method_takes_a_state_and_returns_its_result_while_polls_continue(
    tmp_path: Path,
) -> None:
    speed, weigh, file = "hall/dev/speed", "hall/dev/weigh", tmp_path / "imported.toml"
    with (
        peers.Asyncua(tmp_path / "peer", encrypts=False, balance=True) as peer,
        running_site(tmp_path, "") as site,
    ):
        file.write_text(peer.site_toml(with_tags=False))
        site.cli("site", "import", file, "--opcua", "nsu=urn:plc;s=balance", "--writable")
        site.apply(
            file.read_text().replace("needs_value = true", 'needs_value = true, timeout = "1m"')
        )
        reading(site.lab, speed)
        with pytest.raises(labkeeper.DeviceFailed, match="defines no state 7"):
            site.lab.set(speed, 7, wait="verified")
        with ThreadPoolExecutor() as pool:
            call = pool.submit(site.lab.run, weigh, "fast", key="once")
            reading(site.lab, speed, value=2)
            with pytest.raises(labkeeper.Rejected, match="is dispatched"):
                site.lab.run(weigh, "fast", key="once", wait="committed").cancel()
            with Client(f"opc.tcp://{peer.endpoint}/plc") as other:
                other.get_node(
                    f"ns={other.get_namespace_index('urn:plc')};s=is_stable"
                ).write_attribute(ua.AttributeIds.Value, ua.DataValue(ua.Variant(True)))
            assert call.result().result == 12.5
        site.apply(
            file.read_text().replace("needs_value = true", 'needs_value = true, timeout = "200ms"')
        )
        with pytest.raises(labkeeper.LabError, match="within 200ms"):
            site.lab.run(weigh, "slow")


def test_safe_value_is_written_while_a_long_method_runs(tmp_path: Path) -> None:
    speed, weigh = "hall/dev/speed", "hall/dev/weigh"
    tags = (
        variable("speed", 'type = "i32", access = "rw", safe = 0')
        + 'tags.weigh = { node = "nsu=urn:plc;s=balance", method = "nsu=urn:plc;s=weigh", '
        'type = "i32", access = "w", action = { needs_value = true, timeout = "1m" } }\n'
    )
    with (
        peers.Asyncua(tmp_path / "peer", encrypts=False, balance=True) as peer,
        running_site(tmp_path, peer.site_toml(with_tags=False) + tags) as site,
    ):
        reading(site.lab, speed)
        call = site.lab.call(weigh, 2, wait="committed")
        reading(site.lab, speed, value=2)

        site.lab.set(speed, 0, wait="verified", expires=10)
        assert site.lab.command(call.id).state == "dispatched"

        with Client(f"opc.tcp://{peer.endpoint}/plc") as other:
            is_stable = other.get_node(f"ns={other.get_namespace_index('urn:plc')};s=is_stable")
            is_stable.write_attribute(ua.AttributeIds.Value, ua.DataValue(ua.Variant(True)))
        assert call.wait(until="written").result == 12.5


def test_slow_renewal_of_the_channel_loses_no_reading(tmp_path: Path) -> None:
    with (
        peers.Asyncua(tmp_path / "peer", encrypts=False, slow_renewals=True) as peer,
        running_site(tmp_path, peer.site_toml()) as site,
    ):
        reading(site.lab, "hall/dev/count", value=100)

        def recorded() -> str:
            return site.cli("history", "hall/dev/count", "--csv")

        until(lambda: ",100," in recorded(), "the renewal is recorded")
        assert "bad:" not in recorded().split("good", 1)[1]
