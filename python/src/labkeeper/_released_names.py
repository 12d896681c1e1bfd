"""The module names of versions 0.1 to 0.4 that stored data contains. A pickle names the module of
each object's class, and a run journal names that of each exception's class.
"""

import sys
from collections.abc import Iterable

# The present name of each module, and its released name.
RELEASED_NAMES = {
    "labkeeper._client._devices": "labkeeper._devices",
    "labkeeper._plans._follow": "labkeeper._follow",
    "labkeeper._plans._logbook": "labkeeper._logbook",
    "labkeeper._plans._presets": "labkeeper._presets",
    "labkeeper._plans._screens": "labkeeper._screens",
    "labkeeper._records._program_runs": "labkeeper._program_runs",
    "labkeeper._records._run_documents": "labkeeper._run_documents",
    "labkeeper._records._run_table": "labkeeper._run_table",
    "labkeeper._records._runs": "labkeeper._runs",
    "labkeeper._rpc._web": "labkeeper._web",
    "labkeeper.driver._execution._port": "labkeeper.driver._port",
    "labkeeper.driver._links._link": "labkeeper.driver._link",
}


def register_released_names() -> None:
    """Lets `pickle` find the modules that are imported so far under their released names."""
    for name, released_name in RELEASED_NAMES.items():
        if name in sys.modules:
            sys.modules[released_name] = sys.modules[name]


def without_older_names(names: Iterable[str], *older: str) -> list[str]:
    """Returns the result of `__dir__`, so that completion offers one name for each thing."""
    return [name for name in names if name not in older]
