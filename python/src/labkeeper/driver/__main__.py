"""`labkeeper driver`, or `python -m labkeeper.driver`. The exit status is 0 on success, 1 if the driver failed, and 2 for invalid input."""

from __future__ import annotations

import argparse
import codecs
import contextlib
import logging
import shutil
import sys
import threading
import tomllib
from collections.abc import Callable
from pathlib import Path

from .._time import seconds
from . import _check, _install, _new, _site_file
from ._class import Value
from ._code import Code, is_program
from ._host import Host
from ._port import ConfigError
from ._twin import TwinServer
from .bench import Bench, Crashed


def new(args: argparse.Namespace) -> None:
    """Create a directory with a driver class, its twin (simulator) and tests"""
    print(*_new.new(args.dir, args.class_name), f"next: labkeeper driver run {args.dir} --sim", sep="\n")


def _bench(args: argparse.Namespace) -> Bench:
    bench = Bench(args.dir, args.class_name, link=args.link, settings=dict(args.set), timeout=args.timeout)
    if is_program(bench.cls):
        raise ConfigError(f"{bench.cls.__name__} is a program; test it with run_program, or in `labkeeper demo`")
    return bench


def run(args: argparse.Namespace) -> None:
    """Show the tags live, without a node"""
    with _bench(args) as bench:
        _check.watch(bench, args.count)


def check(args: argparse.Namespace) -> None:
    """Test the driver: read every tag, verify setters, and recover from a killed process, a hung instrument and a cut link"""
    with _bench(args) as bench:
        sys.exit(not _check.check(bench, may_write=args.write, is_own=args.link == "own"))


def tags(args: argparse.Namespace) -> None:
    """Write the device, its digest and its tags into a site file"""
    code, raw = Code(args.dir), args.site.read_bytes()
    encoding = "utf-8-sig" if raw.startswith(codecs.BOM_UTF8) else "utf-16" if raw[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8"
    try:
        text = raw.decode(encoding)
        site = tomllib.loads(text)
        old = dict(site.get("devices", {}).get(args.device, {}))
    except (ValueError, AttributeError, TypeError) as error:
        raise ConfigError(f"{args.site}: {error}; see `labkeeper site check`") from None
    if old.get("driver", "python") != "python":
        raise ConfigError(f"{args.device} has the driver {old['driver']}; choose another --device")
    cls = code.load(args.class_name or old.get("class"))
    device = {
        "segment": args.segment or old.get("segment"),
        "driver": "python",
        "code": code.title,
        "digest": code.digest(),
        "class": cls.__name__,
        "link": "none" if is_program(cls) else args.link or old.get("link"),
        "settings": old.get("settings", {}) | dict(args.set) or None,
    }
    if missing := [f"--{key}" for key in ("segment", "link") if not device[key]]:
        raise ConfigError(f"{args.site} has no device {args.device} yet; give {' and '.join(missing)}")
    if device["segment"] not in (segments := site.get("segments", {})):
        raise ConfigError(f"{args.site} has no segment {device['segment']}; add it, or choose one of: {', '.join(segments)}")
    text, notes = _site_file.update_site(text, args.device, device, tables := _site_file.tags(cls))
    file = args.site.resolve()
    temporary = file.with_name(f".{file.name}.new")
    shutil.copy(file, temporary)
    temporary.write_bytes(text.encode(encoding))
    temporary.replace(file)
    print(*notes, f"{args.site}: {args.device} is {cls.__name__} of {code.title} ({device['digest']}), with {len(tables)} tags", sep="\n")


def install(args: argparse.Namespace) -> None:
    """Install the driver's environment on this host, where the node finds it"""
    code = Code(args.dir)
    print(f"{code.title} is in {_install.install(code, args.into, args.wheels, again=args.again)}")


def host(args: argparse.Namespace) -> None:
    """Run the driver on this computer for the node that owns its device"""
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    code = Code(args.dir)
    with Host(code, code.load(args.class_name).__name__, dict(args.set), args.listen, args.state) as server:
        print(f"{code.title} ({code.digest()}) is at host://{server.address}", flush=True)
        server.serve_forever()


def twin(args: argparse.Namespace) -> None:
    """Serve the twin in place of the instrument"""
    print(f"the twin is at tcp://{TwinServer(Code(args.dir).load(args.class_name), args.listen).address}", flush=True)
    threading.Event().wait()


def _setting(text: str) -> tuple[str, Value]:
    key, equals, value = text.partition("=")
    if not equals or not key.isidentifier():
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=VALUE")
    with contextlib.suppress(ValueError):
        if isinstance(typed := tomllib.loads(f"value = {value}")["value"], Value):
            return key, typed
    return key, value


def _count(text: str) -> int:
    if not text.isdecimal():
        raise argparse.ArgumentTypeError(f"{text!r} is not a count")
    return int(text)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="labkeeper driver", description="Create, test, configure and install Python drivers")
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    parsers: dict[Callable[..., None], argparse.ArgumentParser] = {}
    for command in (new, run, check, tags, install, host, twin):
        parsers[command] = commands.add_parser(command.__name__, help=command.__doc__, description=command.__doc__)
        parsers[command].set_defaults(command=command)
        parsers[command].add_argument(
            "dir", metavar="DIR", type=Path, nargs=None if command is new else "?", default=".", help="the driver's directory"
        )
        if command is not install:
            parsers[command].add_argument(
                "--class", dest="class_name", metavar="NAME", help="the driver class; required if there are several"
            )
    for command in (run, check, tags, host):
        parsers[command].add_argument(
            "--set", type=_setting, action="append", default=[], metavar="NAME=VALUE", help="an argument of __init__"
        )
    for command in (run, check):
        link = parsers[command].add_mutually_exclusive_group(required=True)
        link.add_argument("--sim", dest="link", action="store_const", const="tcp://{twin}", help="run against the twin")
        link.add_argument("--link", help="tcp://HOST:PORT, or own; {twin} in a setting stands for the twin's HOST:PORT")
        parsers[command].add_argument("--timeout", type=seconds, default="1s", help="timeout of one method call (default: 1s)")
    for command in (host, twin):
        parsers[command].add_argument("--listen", required=True, metavar="HOST:PORT")
    parsers[run].add_argument("--count", type=_count, help="exit after this many refreshes")
    parsers[check].add_argument("--write", action="store_true", help="test a real instrument's setters by writing back each current value")
    parsers[tags].add_argument("--site", type=Path, default="site.toml", metavar="FILE", help="default: site.toml")
    parsers[tags].add_argument("--device", required=True, metavar="NAME")
    parsers[tags].add_argument("--segment", metavar="NAME", help="required for a new device")
    parsers[tags].add_argument("--link", help="tcp://HOST:PORT, host://HOST:PORT or own; required for a new device")
    parsers[install].add_argument("--into", type=Path, default=_install.default_dir(), metavar="DIR", help="default: %(default)s")
    parsers[install].add_argument("--wheels", type=Path, metavar="DIR", help="install packages from this directory instead of an index")
    parsers[install].add_argument("--again", action="store_true", help="reinstall, for example after an upgrade of Python or labkeeper")
    parsers[host].add_argument("--state", type=Path, required=True, metavar="FILE", help="the file that stores the newest epoch")
    return parser


def main() -> None:
    args = _parser().parse_args()
    try:
        args.command(args)
    except KeyboardInterrupt:
        sys.exit(130)
    except (ConfigError, OSError, Crashed) as error:
        print(f"labkeeper driver {args.command.__name__}: {error}", file=sys.stderr)
        sys.exit(1 if isinstance(error, Crashed) else 2)


if __name__ == "__main__":
    main()
