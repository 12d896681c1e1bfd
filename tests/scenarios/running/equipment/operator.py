"""Sends an operator's requests for equipment, and collects what the site says about them."""

import json
import time
import uuid
from collections.abc import Callable

from harness import http
from plan import Event, Keys, Kind
from record import Act, Claim, Outcome, Reply

from .. import requests

# Enough for the two seconds of rest that confirm a stop, with the slowest poll.
STOP_WAIT_MS_MAX = 5000


class Operator:
    def __init__(self, site: Keys, clock: Callable[[], float]) -> None:
        self._site = site
        self._clock = clock
        self._stops: list[Reply] = []
        self._commands: dict[str, Act] = {}

    def perform(self, port: int, event: Event) -> Act:
        sent = self._clock()
        if event.kind not in (Kind.SET, Kind.RUN, Kind.STOP):
            outcome, answer = requests.send(port, self._site, event)
            return Act(sent, self._clock(), event, outcome, answer)

        route, request = self._request(event)
        outcome, answer, body = requests.exchange(port, route, request)
        if body.get("unconfirmed"):
            outcome, answer = Outcome.UNKNOWN, body["unconfirmed"]
        act = Act(sent, self._clock(), event, outcome, answer)

        if outcome == Outcome.ACCEPTED and event.kind != Kind.STOP:
            self._commands[request["id"]] = act
        elif outcome == Outcome.ACCEPTED and body.get("atRest"):
            self._stops.append(Reply(act.answered, Claim.AT_REST, act))
        return act

    def replies(self, port: int) -> list[Reply]:
        """Call it after the scenario, because a failure that a user has seen raises no alarm."""
        replies = list(self._stops)
        # The nodes run on this host, so the site's time is its wall clock.
        origin_unix_s = time.time() - self._clock()

        for command_id, act in self._commands.items():
            response, text = http(port, "GET", f"/api/v1/commands/{command_id}")
            assert response.status == 200, text

            for claim, unix_s in _claims(json.loads(text)["command"], act.event.kind).items():
                replies.append(Reply(unix_s - origin_unix_s, claim, act))

        return replies

    def _request(self, event: Event) -> tuple[str, Keys]:
        segment = self._site["devices"][event.device]["segment"]
        request: Keys = {
            "id": str(uuid.uuid4()),
            "actor": requests.ACTOR,
            "tag": f"{segment}/{event.device}/{event.subject}",
        }

        if event.kind == Kind.STOP:
            stop = {"how": requests.STEERING[Kind.STOP], "waitMsMax": STOP_WAIT_MS_MAX}
            return "commands/steer", request | stop

        request["wait"] = "WAIT_LEVEL_COMMITTED"
        if event.kind == Kind.RUN:
            return "commands/run", request
        return "commands", request | {"value": {"number": event.value}}


def _claims(command: Keys, kind: Kind) -> dict[Claim, float]:
    """Returns when each claim was made, in seconds since 1970."""
    steps = {step["state"]: int(step["timeUnixNs"]) / 1e9 for step in command["steps"]}
    ramp = command.get("ramp") or {}

    claims = {}
    if "COMMAND_STATE_VERIFIED" in steps:
        claims[Claim.VERIFIED] = steps["COMMAND_STATE_VERIFIED"]
    if kind == Kind.RUN and "COMMAND_STATE_WRITTEN" in steps:
        claims[Claim.DONE] = steps["COMMAND_STATE_WRITTEN"]
    if ramp.get("state") == "RAMP_STATE_DONE":
        claims[Claim.DONE] = int(ramp["sinceUnixMs"]) / 1e3
    return claims
