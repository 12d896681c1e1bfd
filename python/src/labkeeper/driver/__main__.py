"""`labkeeper driver`, or `python -m labkeeper.driver`. Ends with 0, with 1 if the driver has failed, with 2 for what cannot be used."""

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
from . import _check, _declare, _install, _new
from ._class import Value
from ._code import Code, is_program
from ._host import Host
from ._port import Misdeclared
from ._twin import TwinServer
from .bench import Bench, Crashed


def new(args: argparse.Namespace) -> None:
    """Make a directory with a class, its twin and tests"""
    print(*_new.new(args.dir, args.class_name), f"next: labkeeper driver run {args.dir} --sim", sep="\n")


def _bench(args: argparse.Namespace) -> Bench:
    return Bench(args.dir, args.class_name, link=args.link, settings=dict(args.set), timeout=args.timeout)


def run(args: argparse.Namespace) -> None:
    """Show the tags live, without a node"""
    with _bench(args) as bench:
        _check.watch(bench, args.count)


def check(args: argparse.Namespace) -> None:
    """Read every tag in time, read setters back; kill the process, hang the instrument, cut the link"""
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
        raise Misdeclared(f"{args.site}: {error}; see `labkeeper site check`") from None
    if old.get("driver", "python") != "python":
        raise Misdeclared(f"{args.device} has the driver {old['driver']}; choose another --device")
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
        raise Misdeclared(f"{args.site} has no device {args.device} yet; give {' and '.join(missing)}")
    if device["segment"] not in (segments := site.get("segments", {})):
        raise Misdeclared(f"{args.site} has no segment {device['segment']}; declare it, or choose one of: {', '.join(segments)}")
    text, notes = _declare.declare(text, args.device, device, declared := _declare.tags(cls))
    file = args.site.resolve()
    beside = file.with_name(f".{file.name}.new")
    shutil.copy(file, beside)
    beside.write_bytes(text.encode(encoding))
    beside.replace(file)
    print(*notes, f"{args.site}: {args.device} is {cls.__name__} of {code.title} ({device['digest']}), with {len(declared)} tags", sep="\n")


def install(args: argparse.Namespace) -> None:
    """Make the code's environment on this machine, where its node finds it"""
    code = Code(args.dir)
    print(f"{code.title} is in {_install.install(code, args.into, args.wheels, again=args.again)}")


def host(args: argparse.Namespace) -> None:
    """Run the driver on this computer for whichever node owns its device"""
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    code = Code(args.dir)
    with Host(code, code.load(args.class_name).__name__, dict(args.set), args.listen, args.state) as server:
        print(f"{code.title} ({code.digest()}) is at host://{server.address}", flush=True)
        server.serve_forever()


def twin(args: argparse.Namespace) -> None:
    """Serve the twin, in place of the instrument"""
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
        raise argparse.ArgumentTypeError(f"{text!r} is no count")
    return int(text)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="labkeeper driver", description="Make, try, declare and install drivers in Python")
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    of: dict[Callable[..., None], argparse.ArgumentParser] = {}
    for do in (new, run, check, tags, install, host, twin):
        of[do] = commands.add_parser(do.__name__, help=do.__doc__, description=do.__doc__)
        of[do].set_defaults(do=do)
        of[do].add_argument("dir", metavar="DIR", type=Path, nargs=None if do is new else "?", default=".", help="the driver's directory")
        if do is not install:
            of[do].add_argument("--class", dest="class_name", metavar="NAME", help="the class; needed where the code has several")
    for do in (run, check, tags, host):
        of[do].add_argument("--set", type=_setting, action="append", default=[], metavar="NAME=VALUE", help="an argument of __init__")
    for do in (run, check):
        link = of[do].add_mutually_exclusive_group(required=True)
        link.add_argument("--sim", dest="link", action="store_const", const="tcp://{twin}", help="against the twin")
        link.add_argument("--link", help="tcp://HOST:PORT, or own; {twin} in a setting stands for the twin's HOST:PORT")
        of[do].add_argument("--timeout", type=seconds, default="1s", help="for one method (default: 1s)")
    for do in (host, twin):
        of[do].add_argument("--listen", required=True, metavar="HOST:PORT")
    of[run].add_argument("--count", type=_count, help="end after so many tables")
    of[check].add_argument("--write", action="store_true", help="set each tag of a real instrument to what it reads")
    of[tags].add_argument("--site", type=Path, default="site.toml", metavar="FILE", help="default: site.toml")
    of[tags].add_argument("--device", required=True, metavar="NAME")
    of[tags].add_argument("--segment", metavar="NAME", help="needed for a new device")
    of[tags].add_argument("--link", help="tcp://HOST:PORT, host://HOST:PORT or own; needed for a new device")
    of[install].add_argument("--into", type=Path, default=_install.usual_place(), metavar="DIR", help="default: %(default)s")
    of[install].add_argument("--wheels", type=Path, metavar="DIR", help="take packages from here, and from no index")
    of[install].add_argument("--again", action="store_true", help="replace what is there, as after an upgrade of Python or labkeeper")
    of[host].add_argument("--state", type=Path, required=True, metavar="FILE", help="where the newest epoch is kept")
    return parser


def main() -> None:
    args = _parser().parse_args()
    try:
        args.do(args)
    except KeyboardInterrupt:
        sys.exit(130)
    except (Misdeclared, OSError, Crashed) as error:
        print(f"labkeeper driver {args.do.__name__}: {error}", file=sys.stderr)
        sys.exit(1 if isinstance(error, Crashed) else 2)


if __name__ == "__main__":
    main()
