"""A good value is live, a faulty variable spoils only its own tag, and no change is lost
silently.
"""

import peers
import pytest
from harness import until
from support import reading, running_site
from test_opcua import method, variable

LEVEL, COUNT = "hall/dev/level", "hall/dev/count"


@pytest.fixture
def plc(tmp_path):
    with peers.Asyncua(tmp_path / "peer", faults=True) as peer:
        yield peer


def plc_site(plc, more="", poll="50ms", level=""):
    text = plc.site_toml(f'poll = "{poll}"\ntimeout = "10s"', with_tags=False) + method(
        "fault", "string(40)"
    )
    return text + variable("level", f'type = "f64", access = "rw", safe = 0{level}') + more


def interlock(name, require, output=LEVEL):
    return (
        f'[interlocks.{name}]\nstage = "protect"\nmax_age = "1h"\nrequire = "{require}"\n'
        f'tags = ["{output}"]\n'
    )


def inject(site, fault):
    site.lab.run("hall/dev/fault", fault)


def active_alarms(site, part):
    return [alarm for alarm in site.lab.alarms() if part in alarm.name and alarm.active]


@pytest.mark.quick
def test_odd_value_spoils_at_most_its_own_tag_and_a_faulty_server_all(plc, tmp_path):
    tags = variable("note", 'type = "string(20)", monitor = true') + variable(
        "trace", 'type = "f64", index = 0'
    )
    with running_site(tmp_path, plc_site(plc, tags), secrets=plc.secrets) as site:
        inject(site, "latin-1")
        reading(site.lab, "hall/dev/note", value="90 °C")
        inject(site, "malformed")
        reading(site.lab, "hall/dev/trace", "bad:protocol")
        assert site.lab.measure([LEVEL, "hall/dev/trace"])[LEVEL].is_good
        inject(site, "CommunicationFault")
        assert "CommunicationFault" in reading(site.lab, LEVEL, "uncertain:source").why
        inject(site, "Running")
        reading(site.lab, LEVEL)


@pytest.mark.quick
def test_pulses_that_a_poll_has_overtaken_trip_their_interlocks(plc, tmp_path):
    text = plc_site(plc, variable("count", 'type = "i32", monitor = true'))
    text += "".join(interlock(f"code{code}", f"{COUNT} != {code}") for code in range(101, 111))
    with running_site(tmp_path, text, secrets=plc.secrets) as site:
        until(lambda: site.cli("interlocks").count("healthy") == 10, "all interlocks are healthy")
        inject(site, "pulses")
        until(lambda: len(active_alarms(site, "tripped")) == 10, "all interlocks have latched")
        reading(site.lab, COUNT, value=0)
        assert not active_alarms(site, "not-subscribed")


@pytest.mark.quick
def test_secop_pulse_during_a_command_trips_its_interlock(tmp_path):
    with peers.Frappy(tmp_path / "peer") as peer:
        text = (
            peer.site_toml('timeout = "10s"', with_tags=False)
            + f'tags.count = {{ {peer.source("count")}, type = "i32" }}\n'
        )
        text += (
            f'tags.level = {{ {peer.source("level")}, type = "f64", access = "rw", safe = 0 }}\n'
        )
        text += (
            'tags.glitch = { command = "t:_glitch", type = "bool", access = "w", action = true }\n'
        )
        with running_site(tmp_path, text + interlock("code", f"{COUNT} != 101")) as site:
            until(lambda: "healthy" in site.cli("interlocks"), "the interlock is healthy")
            site.lab.run("hall/dev/glitch")
            reading(site.lab, LEVEL, value=0)


def test_refused_or_silent_monitor_raises_an_alarm_and_is_requested_again(plc, tmp_path):
    with running_site(tmp_path, plc_site(plc), secrets=plc.secrets) as site:
        inject(site, "refuse monitors")
        site.apply(plc_site(plc, method("silence"), level=", monitor = true"))
        until(lambda: active_alarms(site, "not-subscribed/dev"), "the refusal raises the alarm")
        reading(site.lab, LEVEL)
        inject(site, "accept monitors")
        until(lambda: not active_alarms(site, "not-subscribed"), "the alarm is cleared")
        site.lab.run("hall/dev/silence")
        until(lambda: active_alarms(site, "not-subscribed/dev"), "the silence raises the alarm")


def test_edit_closes_the_session(plc, tmp_path):
    # asyncua keeps an abandoned session only if it has a subscription.
    with running_site(
        tmp_path, plc_site(plc, level=", monitor = true"), secrets=plc.secrets
    ) as site:
        reading(site.lab, LEVEL)
        site.apply(plc_site(plc, variable("count", 'type = "i32"'), poll="60ms"))
        reading(site.lab, COUNT, value=7)
        inject(site, "count sessions")
        assert site.lab.measure(COUNT).value == 1


@pytest.mark.quick
def test_unanswered_pv_in_its_own_request_spoils_only_itself_unless_it_is_the_only_one(tmp_path):
    with peers.CaprotoIoc(tmp_path / "peer") as peer:
        text = peer.site_toml(
            'tags.hung = { pv = "T:hung", type = "f64", poll = "200ms" }', with_tags=False
        )
        flag = 'tags.flag = { pv = "T:flag", type = "bool", access = "rw" }'
        # The device works at first, because a takeover that reaches no device suppresses
        # `comm-fault` for a minute.
        with running_site(tmp_path, peer.site_toml(flag, with_tags=False)) as site:
            site.lab.set("hall/dev/flag", False, wait="verified")
            site.apply(text)
            until(
                lambda: active_alarms(site, "comm-fault"), "a device without any answer has failed"
            )
            site.apply(text + flag)
            until(
                lambda: "not for this PV" in (site.lab.get("hall/dev/hung").why or ""),
                "only the PV has failed",
            )
            until(lambda: not active_alarms(site, "comm-fault"), "the device works")
            site.lab.set("hall/dev/flag", True, wait="verified")
            reading(site.lab, "hall/dev/hung", value=1)


RECORDS = """
record(bo, "stop") { field(VAL, 0) field(PINI, YES) }
record(calc, "cycle") { field(INPA, "stop") field(CALC, "A?VAL:VAL+1") field(SCAN, ".5 second") }
record(ao, "heater") { field(VAL, 50) field(PINI, YES) }
record(ai, "level") { field(VAL, 80) field(PINI, YES) }
record(ai, "fake") { field(SIOL, "level") field(SIMM, YES) field(SIMS, MINOR) field(PINI, YES) }
"""
STOPPABLE = """poll = "100ms"
timeout = "10s"
alive = { tag = "cycle", changes_within = "4s" }
tags.cycle = { pv = "cycle", type = "f64" }
tags.level = { pv = "level", type = "f64" }
tags.fake = { pv = "fake", type = "f64" }
tags.stop = { pv = "stop", type = "bool", access = "w", action = true }
tags.heater = { pv = "heater", type = "f64", access = "rw", safe = 0, takeover = "safe" }
"""


@pytest.fixture
def ioc(tmp_path):
    (tmp_path / "ioc.db").write_text(RECORDS)
    with peers.BaseIoc(tmp_path / "ioc", tmp_path / "ioc.db") as peer:
        yield peer


def test_stopped_counter_raises_an_alarm_and_the_safe_value_is_written(ioc, tmp_path):
    dry = interlock("dry", f"{LEVEL} > 10", "hall/dev/heater")
    with running_site(tmp_path, ioc.site_toml(STOPPABLE, with_tags=False) + dry) as site:
        until(lambda: "healthy" in site.cli("interlocks"), "the interlock is healthy")
        assert "SIMM" in reading(site.lab, "hall/dev/fake", "uncertain:source").why
        site.lab.run("hall/dev/stop")
        assert "cycle has not changed" in reading(site.lab, LEVEL, "uncertain:source").why
        reading(site.lab, "hall/dev/heater", "uncertain:source", value=0)
        until(
            lambda: active_alarms(site, "comm-fault") and active_alarms(site, "not-safe"),
            "both alarms are raised",
        )


@pytest.mark.parametrize("quality", ["good", "uncertain:source"])
def test_takeover_policy_waits_for_the_counter_and_also_applies_to_a_stopped_device(
    ioc, tmp_path, quality
):
    with running_site(tmp_path, ioc.site_toml(STOPPABLE, with_tags=False)) as site:
        site.lab.set("hall/dev/heater", 30, wait="verified")
        if quality != "good":
            site.lab.run("hall/dev/stop")
        site.nodes["lab-a"].kill()
        site.nodes["lab-a"].start()
        reading(site.lab, "hall/dev/heater", quality, value=0)
