"""`driver host --at-boot`: registers a host with the Task Scheduler of Windows, or with systemd. It
runs as the present user.
"""

from __future__ import annotations

import getpass
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from xml.sax.saxutils import escape

from .._execution._port import ConfigError

# The commands take a second. This allows for a busy computer.
_COMMAND_S = 60
# Both triggers repeat every minute, which restarts a host that has exited. S4U runs the task
# without a login and stores no password. The defaults would end the task after three days or on
# battery, and give it a low priority.
_TASK = """<?xml version="1.0" encoding="UTF-16"?>
<Task version="1.2" xmlns="http://schemas.microsoft.com/windows/2004/02/mit/task">
  <Triggers>
    <BootTrigger><Repetition><Interval>PT1M</Interval></Repetition></BootTrigger>
    <RegistrationTrigger><Repetition><Interval>PT1M</Interval></Repetition></RegistrationTrigger>
  </Triggers>
  <Principals>
    <Principal id="Author"><UserId>{user}</UserId><LogonType>S4U</LogonType><RunLevel>LeastPrivilege</RunLevel></Principal>
  </Principals>
  <Settings>
    <MultipleInstancesPolicy>IgnoreNew</MultipleInstancesPolicy>
    <DisallowStartIfOnBatteries>false</DisallowStartIfOnBatteries>
    <StopIfGoingOnBatteries>false</StopIfGoingOnBatteries>
    <ExecutionTimeLimit>PT0S</ExecutionTimeLimit>
    <Priority>4</Priority>
  </Settings>
  <Actions Context="Author">
    <Exec><Command>{program}</Command><Arguments>{arguments}</Arguments><WorkingDirectory>{folder}</WorkingDirectory></Exec>
  </Actions>
</Task>
"""  # noqa: E501
# The address to listen on may not exist yet at boot, so the host is restarted without a limit.
_UNIT = """[Unit]
Description=Labkeeper driver host
StartLimitIntervalSec=0

[Service]
ExecStart={command}
WorkingDirectory={folder}
Restart=always
RestartSec=5

[Install]
WantedBy=default.target
"""


def task_xml(user: str, command: list[str], folder: Path) -> str:
    values = {
        "user": user,
        "program": f'"{command[0]}"',
        "arguments": subprocess.list2cmdline(command[1:]),
        "folder": str(folder),
    }
    return _TASK.format_map({key: escape(value) for key, value in values.items()})


def unit_text(command: list[str], folder: Path) -> str:
    escapes = str.maketrans({"\\": "\\\\", '"': '\\"', "%": "%%", "$": "$$", "\n": "\\n"})
    return _UNIT.format(
        command=" ".join(f'"{word.translate(escapes)}"' for word in command),
        folder=str(folder).replace("%", "%%"),
    )


def register(name: str, command: list[str], files: Path) -> str:
    """Starts the command now and at each boot, in the present directory. It uses the folder
    `files`. Returns how to undo this.
    """
    if sys.platform == "win32":
        user = "\\".join(filter(None, (os.environ.get("USERDOMAIN"), getpass.getuser())))
        # A folder that was created in an administrator's terminal belongs to that group, and the
        # task runs without its rights.
        _run(
            ["icacls", str(files), "/grant", f"{user}:(OI)(CI)F"],
            "run this as the user who has created that folder",
        )

        with tempfile.TemporaryDirectory() as scratch:
            (file := Path(scratch, "task.xml")).write_text(
                task_xml(user, command, Path.cwd()), "utf-16"
            )
            _run(
                ["schtasks", "/Create", "/TN", name, "/XML", str(file), "/F"],
                "run this in a terminal that was opened as administrator",
            )
        return f"schtasks /End /TN {name}\n  schtasks /Delete /TN {name}"

    if sys.platform != "linux":
        raise ConfigError(
            "--at-boot supports Windows and Linux; on a Mac, start the same command without it "
            "from launchd"
        )

    units = Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config", "systemd/user")
    units.mkdir(parents=True, exist_ok=True)
    (units / f"{name}.service").write_text(unit_text(command, Path.cwd()), "utf-8")
    _run(
        ["loginctl", "enable-linger"],
        f"run `sudo loginctl enable-linger {getpass.getuser()}`, and repeat this",
    )
    for arguments in (["daemon-reload"], ["enable", "--now", name]):
        _run(
            ["systemctl", "--user", *arguments],
            "run this in a login session of the user who runs the host",
        )
    return f"systemctl --user disable --now {name}"


def _run(command: list[str], remedy: str) -> None:
    # A pipe would stay open in a process that the command leaves running. On Windows, `run` waits
    # for that even after its timeout.
    with tempfile.TemporaryFile() as output:
        try:
            result = subprocess.run(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                timeout=_COMMAND_S,
                check=False,
            )
        except subprocess.TimeoutExpired:
            raise ConfigError(
                f"{command[0]} did not finish within {_COMMAND_S} s; {remedy}"
            ) from None

        if result.returncode:
            output.seek(0)
            message = output.read().decode("oem" if sys.platform == "win32" else "utf-8", "replace")
            raise ConfigError(f"{command[0]} has failed ({' '.join(message.split())}); {remedy}")
