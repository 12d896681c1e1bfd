"""What can go wrong, sorted by what is sure afterwards, and so by what the caller can do next."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .types import Outcome, Value


class LabError(Exception):
    """Has a stable `code` such as "LAB3005", a `message`, a `remedy`, and the `command` that it is about, if there is one."""

    def __init__(self, message: str, code: str = "", remedy: str = "") -> None:
        super().__init__(message, code, remedy)
        self.message, self.code, self.remedy = message, code, remedy
        self.command: Outcome | None = None

    def __str__(self) -> str:
        return f"{self.code} {self.message}. {self.remedy}".strip()


class Rejected(LabError):
    """Refused. Nothing was driven."""


class ControlLost(Rejected):
    """Control was taken or broken `by` somebody, or ran out (`by` is empty). Nothing was driven."""

    by: str = ""


class Expired(LabError):
    """Its deadline passed before it was begun. Nothing was driven."""


class Cancelled(LabError):
    """It goes no further. If it was withdrawn, nothing was driven; a ramp that was stopped stays where it had got to."""


class Unreachable(LabError):
    """No node answers. Nothing was driven."""


class Superseded(LabError):
    """A newer setpoint counts."""


class DeviceFailed(LabError):
    """The device refused it; or, by its own counter, has not done an action whose owner was lost."""


class VerifyFailed(LabError):
    """The device took `want`, and reads `got`: a value, or the quality of a reading that has none."""

    want: Value | None = None
    got: Value | None = None


class OutcomeUnknown(LabError):
    """It may have happened, and nobody can tell. It is never repeated."""


class StillGoing(LabError):
    """It is committed, and the wait is over: `error.command.wait(60)` waits on."""


class InDoubt(LabError):
    """It was sent, and nobody answered in time: `lab.command(error.command.id)` tells later."""


class BadQuality(LabError, ValueError):
    """A reading was used as a number or a truth, and has none that can be trusted."""


class ClockWarning(UserWarning):
    """This computer's clock differs from the site's."""
