"""Nodes that answer plans from a script, without sockets and with a simulated clock."""

import struct

from labkeeper._plans import _commands
from labkeeper._rpc._core import Clock, Emit, Nodes, OpenStream, ReadStream, Sleep
from labkeeper._rpc._session import Session
from labkeeper._rpc._web import Refusal, TransportError
from labkeeper._rpc._wire import pb

TAG, NOW = "cryo/chiller/target", 1_800_000_000
FROZEN, DOWN = TransportError(TimeoutError()), TransportError("refused", sent=False)
NO_LEADER, REVOKED = (
    Refusal(14, "there is no leader", "LAB4001"),
    Refusal(16, "the token is revoked", "LAB8003"),
)
COMMAND_NOT_FOUND = Refusal(5, "no such command", "LAB3014")


def command_status(state, code="", message=""):
    error = {"code": code, "message": message, "remedy": "Fix it."} if code else None
    return pb.GetCommandResponse(
        command={
            "id": "x",
            "tag": TAG,
            "value": {"number": 20},
            "state": f"COMMAND_STATE_{state}",
            "error": error,
        }
    )


class FakeSite:
    """Nodes a, b and c. Every request except a status query gets the script's next response. The
    last response repeats forever.
    """

    def __init__(self, *script, slow_by=0):
        self.script, self.slow_by, self.time, self.sent, self.statuses = (
            list(script),
            slow_by,
            0.0,
            [],
            {},
        )
        self.session = Session(
            Nodes(["a"], Clock(lambda: NOW + self.time - self.slow_by, lambda: self.time)),
            "ann",
            10,
        )

    def respond(self, step):
        self.time += 0.001
        if isinstance(step, Sleep):
            self.time += step.seconds
            return None
        if not isinstance(step, ReadStream) and step.method.endswith("GetClusterStatus"):
            status = {
                "initialised": True,
                "site_id": "ours",
                "leader": "a",
                "nodes": [{"grpc": name} for name in "abc"],
            }
            response = pb.GetClusterStatusResponse(**status | self.statuses.get(step.endpoint, {}))
        else:
            self.sent.append(step)
            if isinstance(step, OpenStream):
                return None
            response = self.script.pop(0) if len(self.script) > 1 else self.script[0]
            response = response(step) if callable(response) else response
            self.time += step.timeout if response is FROZEN else 0.1
        if isinstance(response, BaseException):
            return response
        if isinstance(step, ReadStream):
            return [message.SerializeToString() for message in response]
        return [response.SerializeToString()], int(NOW + self.time)

    def run(self, plan):
        """Runs a plan until it emits an item or returns, and returns that value."""
        response = None
        try:
            while not isinstance(
                step := plan.throw(response)
                if isinstance(response, BaseException)
                else plan.send(response),
                Emit,
            ):
                response = self.respond(step)
        except StopIteration as end:
            return end.value
        return step.item

    def set(self, **more):
        return self.run(_commands.set(self.session, TAG, 20.0, **more))

    def time_left(self):
        """Returns the time until the latest command's deadline, in site time."""
        return (
            pb.SetSetpointRequest.FromString(self.sent[-1].request).deadline_unix_ms / 1e3
            - NOW
            - self.time
        )


def history_response(times, values, qualities, **more):
    time_ms, value = struct.pack(f"<{len(times)}q", *times), struct.pack(f"<{len(times)}d", *values)
    return pb.QueryHistoryResponse(
        tags=[{"tag": TAG, "time_ms": time_ms, "value": value, "quality": bytes(qualities), **more}]
    )
