"""The client for a Labkeeper site.

    lab = labkeeper.connect("lab-a:7600,lab-b:7600")
    lab.get("cryo/chiller-1/outlet_temperature")

`labkeeper.aio` has the same API for asyncio. `labkeeper.qt` has widgets, `labkeeper.ophyd` has
signals for Bluesky, and `labkeeper.driver` is for writing instrument drivers.
"""

from . import _released_names
from ._client._devices import Device, Tag
from ._client._sync import Control, Lab, Subscription, connect
from ._plans._follow import Batch, Sample
from ._plans._logbook import Note, NoteVersion
from ._plans._presets import (
    ComparedRow,
    Preset,
    PresetRow,
    PresetSummary,
    Restore,
    RestoredRow,
    RestoreStopped,
)
from ._plans._screens import SavedScreen, Screen, ScreenRevision
from ._records._program_runs import ProgramRun, ProgramStep
from ._records._run_documents import RunSetting
from ._records._run_recording import Recording
from ._records._run_table import RunData
from ._records._runs import QueuePausedWarning, RunChange, RunNotDone, RunQueue, RunRecord
from .errors import (
    BadQuality,
    Cancelled,
    ClockWarning,
    ControlLost,
    Deadlock,
    DeviceFailed,
    Expired,
    InDoubt,
    LabError,
    NoMatchWarning,
    NotStopped,
    OutcomeUnknown,
    PartlyWritten,
    PresetWarning,
    Rejected,
    SetpointWarning,
    StillGoing,
    Superseded,
    Unreachable,
    VerifyFailed,
)
from .tables import Gap, History, Readings, Update
from .types import Alarm, Holder, Outcome, Ramp, RampStatus, Reading, Setpoint, SetpointLoss, Value

__version__ = "0.6.0"

_released_names.register_released_names()

__all__ = [
    "Alarm",
    "BadQuality",
    "Batch",
    "Cancelled",
    "ClockWarning",
    "ComparedRow",
    "Control",
    "ControlLost",
    "Deadlock",
    "Device",
    "DeviceFailed",
    "Expired",
    "Gap",
    "History",
    "Holder",
    "InDoubt",
    "Lab",
    "LabError",
    "NoMatchWarning",
    "NotStopped",
    "Note",
    "NoteVersion",
    "Outcome",
    "OutcomeUnknown",
    "PartlyWritten",
    "Preset",
    "PresetRow",
    "PresetSummary",
    "PresetWarning",
    "ProgramRun",
    "ProgramStep",
    "QueuePausedWarning",
    "Ramp",
    "RampStatus",
    "Reading",
    "Readings",
    "Recording",
    "Rejected",
    "Restore",
    "RestoreStopped",
    "RestoredRow",
    "RunChange",
    "RunData",
    "RunNotDone",
    "RunQueue",
    "RunRecord",
    "RunSetting",
    "Sample",
    "SavedScreen",
    "Screen",
    "ScreenRevision",
    "Setpoint",
    "SetpointLoss",
    "SetpointWarning",
    "StillGoing",
    "Subscription",
    "Superseded",
    "Tag",
    "Unreachable",
    "Update",
    "Value",
    "VerifyFailed",
    "connect",
]
