"""Imports a copy of a driver, and writes its class and tags to a file as JSON. It runs in a process
of its own, which any import may break.

Arguments: the copy's directory, the file for the result, and the request as JSON. After an error,
it prints the reason and writes no file.
"""

from __future__ import annotations

import json
import sys
import traceback
from pathlib import Path
from typing import Any

from ..driver import _site_file
from ..driver._code import Code, check_settings, is_program
from ..driver._execution._port import ConfigError
from ..driver._links._address import check_installed
from ..driver._runtime import kill_process_group


def describe(
    code: Code,
    class_name: str | None,
    active_class: str | None,
    link: str,
    settings: dict[str, Any],
) -> dict[str, Any]:
    # The running class stays the choice when the user adds a second one.
    cls = code.load(class_name or (active_class if active_class in code.classes() else None))
    check_settings(cls, settings)
    check_installed(link)
    return {
        "class": cls.__name__,
        "is_program": is_program(cls),
        "resumes": getattr(cls, "resume_after_code_change", True),
        "open_timeout": cls.open_timeout,
        "device_timeout": cls.device_timeout,
        "tags": _site_file.tags(cls),
    }


def explain(error: BaseException, folder: Path) -> str:
    """Returns the traceback from the driver's first frame to its last, or only the message if the
    driver has no frame.
    """
    report = traceback.TracebackException.from_exception(error)
    own = [
        index for index, frame in enumerate(report.stack) if frame.filename.startswith(str(folder))
    ]
    if isinstance(error, ConfigError) and not own:
        return str(error)

    report.stack[:] = report.stack[own[0] : own[-1] + 1] if own else []
    text = "".join(report.format()).rstrip()
    if isinstance(error, ModuleNotFoundError):
        text += (
            f"\ninstall the package that has this module with: {sys.executable} -m pip install "
            "PACKAGE"
        )
    if isinstance(error, SystemExit):
        text += (
            '\nthe file exits when it is imported; put that code under `if __name__ == "__main__":`'
        )
    return text


if __name__ == "__main__":
    copy = Path(sys.argv[1])
    result = Path(sys.argv[2])
    request = json.loads(sys.argv[3])
    try:
        result.write_text(json.dumps(describe(Code(copy), **request)), "utf-8")
    except BaseException as failure:
        print(explain(failure, copy), flush=True)
    # A thread that the driver has started must not keep this process alive.
    kill_process_group()
