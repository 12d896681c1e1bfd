"""What a deployment says if its driver has no values yet."""

from types import SimpleNamespace

from labkeeper.driver._deployment import _start


def test_warning_names_a_segment_without_an_owner(monkeypatch, capsys):
    monkeypatch.setattr(_start, "START_S", 0)
    site = SimpleNamespace(qualities=lambda path: {"level": ("bad:not_owned", "")})
    device = {"segment": "optics", "link": "/dev/ttyUSB1", "tags": {"level": {"type": "f64"}}}

    _start.await_start(site, "oven", {"oven": device})

    warning = capsys.readouterr().err
    assert "no node controls its segment; see `labkeeper cluster status --why`" in warning
    assert "instrument" not in warning
