"""The command line of `labkeeper dev`. The exit status is 0 after an orderly stop, 2 for invalid
input, and otherwise 1.
"""

from __future__ import annotations

import argparse
import dataclasses
import os
import signal
import sys
from pathlib import Path

from .._access._dev_port import running_port
from .._access._settings import PORT_DEFAULT
from .._formats._command_line import Parser, is_text
from .._formats._output import echo
from ..driver._declarations._keys import parse_setting, suggestion
from ..driver._deployment._deploy import DeployFailed
from ..driver._deployment._script import create_state_dir, open_code
from ..driver._execution._port import ConfigError
from ..driver._links._address import LINK_HELP, normalize
from ..driver._site_file import SEGMENT_DEFAULT
from .folder import Device, Folder
from .loader import Loader
from .node import HTTP_OFFSET, choose_port, cli_at, web_ui
from .report import say
from .session import Session, change_devices

_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
_FLAGS = ("-h", "--help", "--leave-outputs")
_EXAMPLES = """\
examples:
  labkeeper dev oven.py --link tcp://10.1.0.40:4001
  labkeeper dev oven.py --link tcp://10.1.0.40:4001 gauge.py --link /dev/ttyUSB0 anneal.py
  labkeeper dev                    start the devices of the last time
  labkeeper dev --remove gauge

The devices and their data are kept in the directory .labkeeper. While it runs, a second `labkeeper dev` adds or removes devices."""  # noqa: E501


def _port(text: str) -> int:
    if not text.isdecimal() or not 0 < int(text) < 2**16 - 2 * HTTP_OFFSET:
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a port from 1 to {2**16 - 2 * HTTP_OFFSET - 1}"
        )
    return int(text)


def _parser() -> argparse.ArgumentParser:
    parser = Parser(
        prog="labkeeper dev",
        usage="%(prog)s [FILE [options of the file]]... [options]",
        description=(
            "Run Python drivers on this host with the web UI and the history, and reload them when "
            "they are saved"
        ),
        epilog=_EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    add = parser.add_argument
    add(
        "path",
        nargs="?",
        metavar="FILE",
        help="a file with a driver or a program, or a driver's directory",
    )
    add(
        "--remove",
        action="append",
        default=[],
        metavar="NAME",
        help="remove a device; its history stays",
    )
    add(
        "--port",
        type=_port,
        help=(
            f"the first port to try (default: the last one, or {PORT_DEFAULT}); the web UI is "
            f"{HTTP_OFFSET} above it"
        ),
    )
    add(
        "--leave-outputs",
        action="store_true",
        help="at the exit, do not stop runs and moves, and write no safe values",
    )
    add("--program", help=argparse.SUPPRESS)

    add = parser.add_argument_group("options of a file, which are remembered").add_argument
    add("--link", metavar="ADDRESS", help=f"{LINK_HELP}; or own if the class connects by itself")
    add("--device", metavar="NAME", help="default: the name of the file")
    add(
        "--class",
        dest="class_name",
        metavar="NAME",
        help="the driver class; required if there are several",
    )
    add(
        "--set",
        type=parse_setting,
        action="append",
        default=[],
        metavar="NAME=VALUE",
        help="an argument of __init__",
    )
    add(
        "--segment",
        metavar="NAME",
        help=f"the first part of the tags' names (default: {SEGMENT_DEFAULT})",
    )
    add("--timeout", metavar="DURATION", help="timeout of one method call (default: 1s)")
    return parser


def split_by_file(words: list[str]) -> list[list[str]]:
    """Returns each file with the options that follow it. Options before the first file belong to
    that file.
    """
    groups: list[list[str]] = [[]]
    has_file = is_value = False
    for word in words:
        if not is_value and is_text(word):
            if has_file:
                groups.append([])
            has_file = True
        groups[-1].append(word)
        is_value = not is_value and not is_text(word) and "=" not in word and word not in _FLAGS
    return groups


def named_devices(groups: list[argparse.Namespace], listed: dict[str, Device]) -> dict[str, Device]:
    """Returns the devices of the command line. Options that it leaves out are those of the last
    time, except that `--set` replaces all.
    """
    named: dict[str, Device] = {}
    for group in groups:
        given = {
            key: value
            for key in ("class_name", "segment", "timeout")
            if (value := getattr(group, key))
        }
        given |= {"link": normalize(group.link)} if group.link else {}
        given |= {"settings": dict(group.set)} if group.set else {}
        if not group.path:
            if given or group.device:
                raise ConfigError(
                    "name the driver's file, like `labkeeper dev oven.py --link tcp://HOST:PORT`"
                )
            continue

        path = os.path.normpath(group.path)
        with_this_file = [
            name
            for name, device in listed.items()
            if os.path.abspath(device.path) == os.path.abspath(path)
        ]
        name = group.device or (
            with_this_file[0] if with_this_file else open_code(Path(path)).module
        )
        if len(with_this_file) > 1 and not group.device and given:
            raise ConfigError(
                f"{' and '.join(with_this_file)} use {path}; choose one with --device"
            )
        if name in named:
            raise ConfigError(
                f"two devices would be called {name}; give one of them another name with --device"
            )

        named[name] = dataclasses.replace(
            listed[name] if name in with_this_file else Device(path), **given
        )
    return named


def _ignore_stop_signals() -> None:
    """A second Ctrl-C, or a terminal that sends its signal twice, must not skip the safe values."""
    for number in _STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)


def _interrupt_once(*_: object) -> None:
    _ignore_stop_signals()
    raise KeyboardInterrupt


def _isolate_from_other_sites() -> None:
    """Keeps the credentials of the user's real site away from this node."""
    for name in ("ENDPOINTS", "TOKEN", "TOKEN_FILE", "CA_FILE"):
        os.environ.pop(f"LABKEEPER_{name}", None)
    os.environ["LABKEEPER_CREDENTIALS"] = os.path.abspath(".labkeeper/credentials.toml")


def run(groups: list[argparse.Namespace]) -> bool:
    folder = Folder(Path.cwd())
    program = groups[0].program or "labkeeper"
    listed = folder.devices()
    named = named_devices(groups, listed)
    removed = [name for group in groups for name in group.remove]
    if not named and not folder.device_list.exists():
        raise ConfigError(
            "this directory has no devices yet; start with `labkeeper dev FILE --link ADDRESS`"
        )

    for name in removed:
        if name not in listed:
            raise ConfigError(f"there is no device {name}; {suggestion(name, listed)}")

    other_site = os.environ.get("LABKEEPER_ENDPOINTS")
    _isolate_from_other_sites()
    create_state_dir(folder.root)
    session = None

    try:
        with folder.editing():
            if port := running_port(folder.root):
                change_devices(folder, Loader(folder, cli_at(program, port)), port, named, removed)
                say(
                    "another `labkeeper dev` runs in this directory, and reloads the files; its "
                    f"web UI is {web_ui(port)}"
                )
                return True

            if removed and not named:
                folder.save(
                    {name: device for name, device in listed.items() if name not in removed}
                )
                say(f"{', '.join(removed)} will not be started again; the history stays")
                return True

            # Open browser tabs and scripts with an explicit address expect the last port.
            given_port = next((group.port for group in groups if group.port), None)
            first_port = given_port or folder.last_port() or PORT_DEFAULT
            port = choose_port(first_port)
            say(
                f"starting a node with its data in {folder.path}"
                + (f"; port {first_port} or its web port is in use" * (port != first_port))
            )
            session = Session(program, folder, port)
            session.start(named, removed)

        _say_ready(port, other_site)
        # Python drops the exception of a signal that arrives during a finalizer.
        while signal.getsignal(signal.SIGINT) != signal.SIG_IGN:
            session.poll()
        raise KeyboardInterrupt
    except KeyboardInterrupt:
        if not session:
            raise
        say("stopping")
    finally:
        _ignore_stop_signals()
        is_at_rest = session is None or session.stop(
            leave_outputs=any(group.leave_outputs for group in groups)
        )
    return is_at_rest


def _say_ready(port: int, other_site: str | None) -> None:
    if other_site and other_site != f"127.0.0.1:{port}":
        say(
            "warning: LABKEEPER_ENDPOINTS sends your commands and labkeeper.connect() to "
            f"{other_site}; unset it to use this node"
        )
    if port != PORT_DEFAULT:
        say(
            "clients in this directory find the node; elsewhere, set "
            f"LABKEEPER_ENDPOINTS=127.0.0.1:{port}"
        )
    say(f"the web UI is at {web_ui(port)}; save a file to reload it, and press Ctrl-C to stop")


def main() -> None:
    parser = _parser()
    groups = [parser.parse_args(words) for words in split_by_file(sys.argv[1:])]
    for number in _STOP_SIGNALS:
        # `nohup` stays in effect.
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, _interrupt_once)

    try:
        sys.exit(0 if run(groups) else 1)
    except KeyboardInterrupt:
        sys.exit(130)
    except (ConfigError, OSError, DeployFailed) as error:
        echo(f"labkeeper dev: {error}", file=sys.stderr)
        sys.exit(1 if isinstance(error, DeployFailed) else 2)


if __name__ == "__main__":
    main()
