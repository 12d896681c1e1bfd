"""The client's exceptions. They are classified by what is known about the outcome, which determines
what the caller can safely do next.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .types import Outcome, Value


class LabError(Exception):
    """The base error. It has a stable `code` such as "LAB3005", a `message`, a `remedy`, and the
    affected `command` if there is one.
    """

    # The name that the site does not have, until a similar one has been searched for.
    _unknown_tag: str = ""
    # The cycle of calls, if a deadlock has caused the error.
    _deadlock: str = ""

    def __init__(self, message: str, code: str = "", remedy: str = "") -> None:
        super().__init__(message, code, remedy)
        self.message = message
        self.code = code
        self.remedy = remedy
        self.command: Outcome | None = None

    def __str__(self) -> str:
        return f"{self.code} {self.message}. {self.remedy}".strip()


class Rejected(LabError):
    """The request was rejected. Nothing was written."""


class ControlLost(Rejected):
    """The user `by` took or broke the control lock, or the lock expired (`by` is empty). Nothing
    was written.
    """

    by: str = ""


class Deadlock(Rejected):
    """An actor has called itself, or an actor that is waiting for it. The message shows the cycle.
    Nothing was written.
    """


class Expired(LabError):
    """The command's deadline passed before it started. Nothing was written."""

    command: Outcome


class Cancelled(LabError):
    """The command was cancelled before anything was written, or a ramp or a long action was stopped
    after it had started.
    """

    command: Outcome


class Unreachable(LabError):
    """No node responds. Nothing was written."""


class Superseded(LabError):
    """A newer setpoint replaced this one."""

    command: Outcome


class DeviceFailed(LabError):
    """The device refused the command, or its counter shows that it did not execute an action whose
    owner failed.
    """

    command: Outcome


class VerifyFailed(LabError):
    """The device accepted `want`, but reads `got`. If the reading has no value, `got` is its
    quality.
    """

    command: Outcome
    want: Value | None = None
    got: Value | None = None


class OutcomeUnknown(LabError):
    """The command may have been executed, and that cannot be determined. It is never repeated."""

    command: Outcome


class PartlyWritten(LabError):
    """A part of `set_and_measure` was not executed, but its other setpoints can take effect.
    `__cause__` is the error of that part.
    """


class StillGoing(LabError):
    """The command is committed, but the wait timed out. Call `error.command.wait(60)` to keep
    waiting.
    """

    command: Outcome


class NotStopped(LabError):
    """The device could not be stopped, or has not shown that it is at rest. Assume that it is still
    moving.
    """


class InDoubt(LabError):
    """The request was sent, but no node responded in time. Call `lab.command(error.command.id)`
    later for the outcome.
    """


class BadQuality(LabError, ValueError):
    """A reading without a reliable value was used as a number or a boolean."""


class NoMatchWarning(UserWarning):
    """A glob or a row of a preset matches no tag, or a search of runs names an unknown
    parameter.
    """


class PresetWarning(UserWarning):
    """A saved value differs from its setpoint, a save has replaced another user's preset, or the
    review of a restore has found a risk.
    """


class SetpointWarning(UserWarning):
    """A measurement follows a setpoint of the same client that has failed unseen."""


class ClockWarning(UserWarning):
    """The local clock differs from the site time."""
