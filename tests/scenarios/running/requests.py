"""Sends an operator's events to a node's HTTP API."""

import json
import time
import uuid
from http.client import HTTPException

from harness import http
from plan import Event, Keys, Kind, in_unit
from record import Outcome

from .edits import current_name

ACTOR = "operator"
STEERING = {
    Kind.STOP: "RAMP_STEER_HALT",
    Kind.PAUSE: "RAMP_STEER_HOLD",
    Kind.RESUME: "RAMP_STEER_RESUME",
}
# A stop waits for rest, which takes two seconds to see. A longer wait would delay the next event.
STEER_WAIT_MS_MAX = 3000
# These errors can follow a request that has taken effect: superseded, timed out, not at rest, and
# the whole range of the cluster's errors.
INCONCLUSIVE_CODES = ("LAB3010", "LAB3018", "LAB3032", "LAB4")


def send(port: int, site: Keys, event: Event) -> tuple[Outcome, str]:
    """`site` is the configuration with all edits so far."""
    request: Keys = {"id": str(uuid.uuid4()), "actor": ACTOR}

    if event.kind == Kind.PRESET:
        rows = [_setting(site, event.device, name, value) for name, value in event.rows.items()]
        preset = {"name": event.device, "actor": ACTOR, "preset": {"rows": rows}}
        _post(port, "presets/save", preset | {"id": str(uuid.uuid4())})
        return _post(port, "restores/start", request | {"name": event.device, "rows": rows})

    if event.kind == Kind.ACKNOWLEDGE:
        return _acknowledge_all(port, event.device)
    if event.kind == Kind.SHELVE:
        return _shelve(port, site, event, request)
    if event.kind in (Kind.DEFEAT, Kind.END_DEFEAT, Kind.UNLATCH):
        return _operate_interlock(port, site, event, request)

    setting = _setting(site, event.device, event.subject, event.value)
    request["tag"] = setting["tag"]
    if event.kind == Kind.RUN:
        return _post(port, "commands/run", request | {"wait": "WAIT_LEVEL_COMMITTED"})
    if event.kind == Kind.CONFIRM:
        return _post(port, "holds/confirm", request | {"reason": "scenario"})
    if event.kind in STEERING:
        request |= {"how": STEERING[event.kind], "waitMsMax": STEER_WAIT_MS_MAX}
        return _post(port, "commands/steer", request)

    tags = site["devices"][event.device]["tags"]
    tag = tags[current_name(tags, event.subject)]
    if tag.get("select") and setting["value"]["number"] != tag.get("safe"):
        _post(port, "commands/select", request | setting)
    return _post(port, "commands", request | setting | {"wait": "WAIT_LEVEL_COMMITTED"})


def paused_work(port: int) -> list[str]:
    try:
        response, text = http(port, "GET", "/api/v1/outage")
    except (OSError, HTTPException):
        return []

    assert not 400 <= response.status < 500, text
    return [work["name"] for work in json.loads(text).get("work", []) if work["state"] == "paused"]


def resume(port: int, work: str) -> Outcome:
    request = {"id": str(uuid.uuid4()), "actor": ACTOR, "name": work, "reason": "scenario"}
    outcome, _ = _post(port, "outage/resume", request)
    return outcome


def confirm_hold(port: int, tag: str) -> tuple[Outcome, str]:
    """A tag without a hold accepts this too."""
    return _post(port, "holds/confirm", {"tag": tag, "actor": ACTOR})


def _acknowledge_all(port: int, device: str) -> tuple[Outcome, str]:
    """Returns the device's alarms that are acknowledged for certain."""
    try:
        response, text = http(port, "GET", "/api/v1/alarms")
    except (OSError, HTTPException):
        return Outcome.REFUSED, ""

    # A node without a quorum may fail, but a wrong request must not pass for an empty list.
    assert not 400 <= response.status < 500, text

    acknowledged = []
    for status in json.loads(text).get("alarms", []):
        if device not in status["alarm"] or status.get("acknowledged"):
            continue

        request = {"alarm": status["alarm"], "occurrence": status.get("occurrence"), "actor": ACTOR}
        outcome, _ = _post(port, "alarms/acknowledge", request)
        if outcome == Outcome.UNKNOWN:
            return outcome, " ".join(acknowledged)
        if outcome == Outcome.ACCEPTED:
            acknowledged.append(status["alarm"])

    return Outcome.ACCEPTED, " ".join(acknowledged)


def _shelve(port: int, site: Keys, event: Event, request: Keys) -> tuple[Outcome, str]:
    segment = site["devices"][event.device]["segment"]
    shelving = {
        "alarm": f"{segment}/{event.device}/sensor/{event.subject}",
        "untilUnixNs": str(time.time_ns() + round(event.lasts_s * 1e9)),
        "reason": "scenario",
    }
    return _post(port, "alarms/shelve", request | shelving)


def _operate_interlock(port: int, site: Keys, event: Event, request: Keys) -> tuple[Outcome, str]:
    name = current_name(site["interlocks"], f"{event.device}-{event.subject}")
    request = request | {"interlock": name, "reason": "scenario"}

    if event.kind == Kind.UNLATCH:
        return _post(port, "interlocks/reset", request)
    if event.kind == Kind.END_DEFEAT:
        return _post(port, "interlocks/restore", request)

    until_ms = round((time.time() + event.lasts_s) * 1000)
    return _post(port, "interlocks/defeat", request | {"untilUnixMs": until_ms})


def _setting(site: Keys, device: str, output: str, stored: float) -> Keys:
    keys = site["devices"][device]
    name = current_name(keys["tags"], output)
    value = in_unit(keys["tags"][name], stored)
    return {"tag": f"{keys['segment']}/{device}/{name}", "value": {"number": value}}


def _post(port: int, route: str, request: Keys) -> tuple[Outcome, str]:
    outcome, answer, _ = exchange(port, route, request)
    return outcome, answer


def exchange(port: int, route: str, request: Keys) -> tuple[Outcome, str, Keys]:
    """Returns the outcome of a request, its error, and the body of its response."""
    try:
        response, text = http(port, "POST", f"/api/v1/{route}", json.dumps(request))
    except (OSError, HTTPException) as failure:
        return Outcome.UNKNOWN, repr(failure), {}

    body = json.loads(text)
    return *_outcome(response.status, body), body


def _outcome(status: int, body: Keys) -> tuple[Outcome, str]:
    command = body.get("command", {})
    if status < 300 and command.get("state") != "COMMAND_STATE_REJECTED":
        # A command can fail so soon that its caller sees that.
        return Outcome.ACCEPTED, (command.get("error") or {}).get("message", "")

    error = command.get("error") or body.get("error", body)
    answer = f"{error.get('code')} {error.get('message')}"
    if status >= 500 or answer.startswith(INCONCLUSIVE_CODES):
        return Outcome.UNKNOWN, answer
    return Outcome.REFUSED, answer
