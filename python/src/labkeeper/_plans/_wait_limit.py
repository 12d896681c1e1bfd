"""How long a wait for a command lasts by default: as long as the site allows the command to take.

The times are in the site's configuration, which can be large. It is fetched only for slow commands.
"""

from __future__ import annotations

from dataclasses import dataclass

from .._rpc._core import Plan
from .._rpc._session import Session
from .._rpc._wire import Message, enum_name

# How long a call waits beyond its command's deadline. A write that starts at the last moment is
# tried three times, 2 s apart by default.
GRACE_S = 7.0
# The node's default verify timeouts, without and with `done`.
_VERIFY_S = 2.0
_MOVE_S = 3600.0
# The node's default for an action's `within`.
_WITHIN_S = 10.0
# An owner sends a setpoint this often if the device does not confirm it.
_WRITES_MAX = 3
# A readback that may take longer belongs to a device that moves. A shorter timeout only covers a
# slow link.
_PROMPT_VERIFY_MAX_S = 5.0
# How long a tag's times are reused. A sweep then rarely fetches them, and an edit soon applies.
_REUSE_S = 10.0


@dataclass(frozen=True)
class WriteTimes:
    """The longest times for a command to one tag."""

    write_s: float
    """From "dispatched" to "written"."""
    verify_s: float
    """From "written" to "verified"."""
    has_readback: bool
    is_move: bool
    """Whether the device approaches a setpoint by itself."""
    fetched_at: float


def known_write_times(session: Session, tag: str) -> WriteTimes | None:
    """Returns a tag's times if they were fetched recently."""
    times = session.write_times.get(tag)
    if times and session.nodes.clock.monotonic() - times.fetched_at < _REUSE_S:
        return times
    return None


def fetch_write_times(session: Session, tag: str) -> Plan[WriteTimes]:
    response = yield from session.call("SiteService/GetSite")
    _, device_name, name = tag.split("/")
    device = response.site.devices[device_name]

    times = _write_times(device, device.tags[name], session.nodes.clock.monotonic())
    session.write_times[tag] = times
    return times


def _write_times(device: Message, tag: Message, now: float) -> WriteTimes:
    is_action = tag.HasField("action")
    has_done = tag.HasField("done")
    is_readable = not is_action and enum_name("Access", tag.access) != "write"
    response_s = device.timeout_ms / 1e3

    verify_s = _MOVE_S if has_done else _VERIFY_S
    if tag.HasField("verify"):
        verify_s = tag.verify.timeout_ms / 1e3

    write_s = _WRITES_MAX * (response_s + verify_s)
    if is_action:
        # After a lost response, the owner watches the action's counter.
        probe_s = (tag.action.within_ms / 1e3 or _WITHIN_S) if tag.action.probe else 0.0
        write_s = (tag.action.timeout_ms / 1e3 or response_s) + probe_s

    return WriteTimes(
        write_s=write_s,
        verify_s=verify_s + response_s,
        has_readback=is_readable or tag.HasField("verify"),
        is_move=has_done or verify_s > _PROMPT_VERIFY_MAX_S,
        fetched_at=now,
    )


class WaitLimit:
    """The end of one wait, on the monotonic clock. A timeout that the user has given is fixed.

    The wait always ends. Each state extends it once. The estimate for a ramp counts down to zero
    even if the device stalls, and is absent while the ramp is paused. The extension of a deadline
    stops growing when the action before the command ends, or the segment loses its owner.
    """

    def __init__(self, session: Session, until: float, *, is_fixed: bool) -> None:
        self._session = session
        self.until = until
        self._is_fixed = is_fixed
        self._state = ""
        self._state_since = 0.0
        self._is_extended = False

    def time_left(self) -> float:
        return self.until - self._session.nodes.clock.monotonic()

    def extend(self, status: Message) -> Plan[None]:
        """Makes the wait last as long as the command's present state may."""
        if self._is_fixed:
            return

        clock = self._session.nodes.clock
        state = enum_name("CommandState", status.state)
        if state != self._state:
            self._state = state
            self._state_since = clock.monotonic()
            self._is_extended = False

        if status.HasField("ramp") and state == "dispatched":
            if status.ramp.time_to_target_s > 0:
                self._cover(clock.monotonic() + status.ramp.time_to_target_s)
            return

        if status.deadline_extension_ms:
            # A command for the safe value waits behind an action, so its deadline keeps moving.
            deadline_s = (status.deadline_unix_ms + status.deadline_extension_ms) / 1e3
            self._cover(clock.monotonic() + deadline_s - clock.now())
            return

        # This may need the configuration, so it waits until the time is nearly over. Most commands
        # end earlier.
        if self._is_extended or self.time_left() > GRACE_S:
            return
        self._is_extended = True

        if state == "committed":
            self._cover(clock.monotonic() + status.deadline_unix_ms / 1e3 - clock.now())
        elif state in ("dispatched", "written"):
            times = yield from fetch_write_times(self._session, status.tag)
            duration = times.write_s if state == "dispatched" else times.verify_s
            self._cover(self._state_since + duration)

    def _cover(self, end: float) -> None:
        self.until = max(self.until, end + GRACE_S)
