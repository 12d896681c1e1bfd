"""The client for a Labkeeper site.

    lab = labkeeper.connect("lab-a:7600,lab-b:7600")
    lab.get("cryo/chiller-1/outlet_temperature")

`labkeeper.aio` has the same API for asyncio. `labkeeper.qt` has widgets, `labkeeper.ophyd` has signals for Bluesky, and
`labkeeper.driver` is for writing instrument drivers.
"""

from ._follow import Batch, Sample
from ._sync import Control, Lab, connect
from .errors import (
    BadQuality,
    Cancelled,
    ClockWarning,
    ControlLost,
    DeviceFailed,
    Expired,
    InDoubt,
    LabError,
    OutcomeUnknown,
    Rejected,
    StillGoing,
    Superseded,
    Unreachable,
    VerifyFailed,
)
from .tables import Gap, History, Readings, Update
from .types import Alarm, Holder, Outcome, Ramp, RampStatus, Reading, Setpoint, Value

__version__ = "0.3.0"

__all__ = [
    "Alarm",
    "BadQuality",
    "Batch",
    "Cancelled",
    "ClockWarning",
    "Control",
    "ControlLost",
    "DeviceFailed",
    "Expired",
    "Gap",
    "History",
    "Holder",
    "InDoubt",
    "Lab",
    "LabError",
    "Outcome",
    "OutcomeUnknown",
    "Ramp",
    "RampStatus",
    "Reading",
    "Readings",
    "Rejected",
    "Sample",
    "Setpoint",
    "StillGoing",
    "Superseded",
    "Unreachable",
    "Update",
    "Value",
    "VerifyFailed",
    "connect",
]
