"""The rules that hold for every driver. Each is a module of checks, and its docstring is its title
in the manual.
"""

from . import (
    edits,
    evaluation,
    failover,
    lost_setpoints,
    quality,
    ramps,
    recording,
    safe,
    stop,
    verified,
    write_path,
)
from .check import Check

RULES = {
    module: [member for member in vars(module).values() if isinstance(member, Check)]
    for module in (
        safe,
        write_path,
        verified,
        stop,
        quality,
        evaluation,
        failover,
        edits,
        lost_setpoints,
        recording,
        ramps,
    )
}
