"""`labkeeper driver`, or `python -m labkeeper.driver`. The exit status is 0 on success, 2 for
invalid input, and otherwise 1.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import logging
import re
import shlex
import shutil
import sys
import tempfile
import threading
import tomllib
from collections.abc import Callable, Iterator
from functools import cache, partial
from pathlib import Path

from .._access._settings import parse_endpoints
from .._dev import handover, protections
from .._dev.folder import Device
from .._formats._command_line import Parser
from .._formats._output import echo, escape_unencodable_output
from .._formats._time import seconds
from ..errors import LabError
from . import _site_file, _wrap
from ._authoring import _check, _new
from ._code import Code, check_settings, is_program
from ._declarations._class import Driver
from ._declarations._keys import parse_setting
from ._deployment import _deploy, _install, _link_packages, _lock, _remote, _start
from ._deployment._script import Script, open_code
from ._deployment._site_api import SiteApi
from ._execution._port import ConfigError
from ._hosting import _boot, _host, _host_pairing, _paired_hosts
from ._hosting._host_state import LEVEL_WITH_ID, Claim, HostFiles
from ._links import _address
from ._twin import TwinServer
from .bench import Bench, Crashed

# Returns the tags that a class of the installed code with a digest declares, or None if that code
# is not available.
InstalledTags = Callable[[str, str], dict[str, _site_file.Keys] | None]


def new(args: argparse.Namespace) -> None:
    """Create a directory with a driver class, its twin (simulator) and tests"""
    echo(
        *_new.new(args.dir, args.class_name),
        f"next: labkeeper driver run {args.dir} --sim",
        sep="\n",
    )


def wrap(args: argparse.Namespace) -> None:
    """Create a directory with a driver for an instrument class of PyMeasure or QCoDeS"""
    link = shlex.quote(args.link or "tcp://HOST:PORT") + " --gate" * args.gate
    report = _wrap.wrap(
        args.source,
        args.dir,
        args.class_name,
        args.tags,
        args.read,
        dict(args.arg),
        args.link,
        is_gate=args.gate,
    )
    echo(*report, f"next: labkeeper driver run {args.dir} --link {link}", sep="\n")


def _warn_about_left_out_files(code: Code) -> None:
    if names := code.left_out():
        echo(
            f"warning: not installed with the driver: {', '.join(names)}; {_data_remedy(names)}",
            file=sys.stderr,
        )


def _data_remedy(names: list[str]) -> str:
    return (
        "if the driver reads it, add to pyproject.toml: [tool.labkeeper] data = "
        f"{json.dumps(names, ensure_ascii=False)}"
    )


def _bench(args: argparse.Namespace) -> Bench:
    bench = Bench(
        args.dir,
        args.class_name,
        link=args.link,
        settings=dict(args.set),
        timeout=args.timeout,
        gate=args.gate,
    )
    if is_program(bench.cls):
        raise ConfigError(
            f"{bench.cls.__name__} is a program; test it with run_program, or in `labkeeper demo`"
        )
    return bench


def run(args: argparse.Namespace) -> None:
    """Show the tags live, without a node"""
    with _bench(args) as bench:
        _check.watch(bench, args.count)


def check(args: argparse.Namespace) -> None:
    """Test the driver: read every tag, verify setters, and recover from a killed process, a hung
    instrument and a cut link
    """
    _warn_about_left_out_files(Code(args.dir))
    with _bench(args) as bench:
        sys.exit(not _check.check(bench, may_write=args.write, is_own=bench._link.kind != "tcp"))


def _with_device(
    args: argparse.Namespace, code: Code, raw: bytes, installed_tags: InstalledTags
) -> tuple[bytes, list[str]]:
    """Returns the content of a site file with the device and its tags, and a report."""
    name = args.site or "the site"
    try:
        text, encoding = _deploy.decode_site_file(raw)
        site = tomllib.loads(text)
        old = dict(site.get("devices", {}).get(args.device, {}))
    except (ValueError, AttributeError, TypeError) as error:
        raise ConfigError(f"{name}: {error}; see `labkeeper site check`") from None
    if old.get("driver", "python") != "python":
        raise ConfigError(f"{args.device} has the driver {old['driver']}; choose another --device")

    # A device that is new to the site keeps its options from `labkeeper dev`. Its link may have led
    # to a simulator, so that is not kept.
    from_dev = (not old and handover.remembered(args.original, args.device)) or Device(code.module)
    cls = code.load(args.class_name or old.get("class") or from_dev.class_name)
    segments = site.get("segments", {})
    default_segment = from_dev.segment or _site_file.SEGMENT_DEFAULT
    device: _site_file.Keys = {
        "segment": args.segment
        or old.get("segment")
        or (default_segment if not segments or default_segment in segments else None),
        "driver": "python",
        "code": code.title,
        "digest": code.digest(),
        "class": cls.__name__,
        "link": "none"
        if is_program(cls)
        else _address.normalize(args.link)
        if args.link
        else old.get("link"),
        "open_timeout": cls.open_timeout or old.get("open_timeout"),
        "settings": old.get("settings", {}) | dict(args.set or from_dev.settings) or None,
        "timeout": _site_file.device_timeout(
            old.get("timeout") or from_dev.timeout, cls.device_timeout
        ),
    }
    if missing := [f"--{key}" for key in ("segment", "link") if not device[key]]:
        raise ConfigError(f"{name} has no device {args.device} yet; give {' and '.join(missing)}")

    if not segments:
        text = _site_file.add_segment(text, str(device["segment"]))
    elif device["segment"] not in segments:
        raise ConfigError(
            f"{name} has no segment {device['segment']}; add it, or choose one of: "
            f"{', '.join(segments)}"
        )

    tables = _site_file.tags(cls)
    value_actions = _site_file.value_actions(cls)
    previous = None
    if (old.get("digest"), old.get("class")) == (device["digest"], cls.__name__):
        previous = tables
    elif old:
        previous = installed_tags(str(old.get("digest")), str(old.get("class")))

    text, notes = _site_file.update_site(
        text,
        args.device,
        device,
        tables,
        overwrite=args.overwrite,
        value_actions=value_actions,
        previous=previous,
    )

    text, carried = _with_protections(args, text, cls)
    notes += carried
    if needed := _link_packages.missing(
        _link_packages.needed(code, device["link"]),
        [*code.dependencies, *_lock.requirements(_lock.read(code.folder))],
    ):
        notes.append(
            f"warning: the link needs {' and '.join(needed)}; add that to the driver's "
            "dependencies, as `driver deploy` does"
        )

    if from_dev.settings and not args.set:
        notes.append(
            "the settings are those of `labkeeper dev`: "
            f"{json.dumps(from_dev.settings, ensure_ascii=False)}"
        )

    project = code.title.rpartition(" ")[0]
    for other, keys in site.get("devices", {}).items():
        has_project = isinstance(keys, dict) and str(keys.get("code")).rpartition(" ")[0] == project
        if has_project and other != args.device and keys.get("digest") != device["digest"]:
            notes.append(
                f"{other} keeps other code of {project}; to update it, repeat this with --device "
                f"{other}"
            )

    summary = (
        f"{name}: {args.device} is {cls.__name__} of {code.title} ({device['digest']}), with "
        f"{len(tables)} tags"
    )
    return text.encode(encoding), [*notes, summary]


def _with_protections(
    args: argparse.Namespace, text: str, cls: type[Driver]
) -> tuple[str, list[str]]:
    """Adds what was configured for the device under `labkeeper dev`. Returns the new text, and
    notes for the user.
    """
    site = tomllib.loads(text)
    link = site["devices"][args.device]["link"]
    report = handover.carry(
        handover.origins(args.original, args.device, cls.__name__, link),
        protections.Placed(site, args.device, _site_file.tags(cls), cls.device_timeout),
    )

    # `driver tags` changes only a file, which the user can complete before applying it.
    if report.losses and args.command is deploy and not args.accept_loss:
        heading = (
            f"the site was not changed, because {args.device} would lose what it has under "
            "`labkeeper dev`:"
        )
        remedy = "correct that in the site or under `labkeeper dev`, or pass --accept-loss"
        losses = [f"  {loss}" for loss in report.losses]
        raise _deploy.DeployFailed("\n".join([heading, *losses, remedy]))

    warnings = [f"warning: not carried over from `labkeeper dev`: {loss}" for loss in report.losses]
    return _site_file.rewritten(text, site), [*report.notes, *warnings]


@contextlib.contextmanager
def _new_version(file: Path, content: bytes) -> Iterator[Path]:
    """Yields a temporary file with the content. It is beside `file`, so that it has the same
    relative paths and can replace it.
    """
    temporary = file.with_name(f".{file.name}.new")
    try:
        shutil.copy(file, temporary)
        temporary.write_bytes(content)
        yield temporary
    finally:
        temporary.unlink(missing_ok=True)


def _update_file(
    args: argparse.Namespace, code: Code, file: Path, installed_tags: InstalledTags
) -> None:
    content, report = _with_device(args, code, file.read_bytes(), installed_tags)
    with _new_version(file, content) as temporary:
        temporary.replace(file)
    echo(*report, sep="\n", flush=True)


def tags(args: argparse.Namespace) -> None:
    """Write the device, its digest and its tags into a site file"""
    _update_file(
        args,
        Code(args.dir),
        args.site.resolve(),
        partial(_remote.installed_tags, [None], _remote.Options()),
    )


def _link_of(args: argparse.Namespace, site: _deploy.Site) -> str:
    """Returns the link that the device will have, or an empty text if it is not known."""
    if args.link:
        return _address.normalize(args.link)
    # `_with_device` reports a site file that cannot be read.
    with contextlib.suppress(ValueError, LookupError, TypeError):
        text = _deploy.decode_site_file(args.site.read_bytes())[0] if args.site else site.show()
        return str(tomllib.loads(text)["devices"][args.device]["link"])
    return ""


def _site_api(args: argparse.Namespace) -> SiteApi:
    return SiteApi(args.endpoint, args.timeout, args.actor)


def _site(args: argparse.Namespace) -> _deploy.Site:
    if not (program := args.program or shutil.which("labkeeper")):
        return _site_api(args)
    client = {"--endpoint": args.endpoint, "--timeout": args.timeout, "--as": args.actor}
    return _deploy.Cli(
        [program, *(f"{option}={value}" for option, value in client.items() if value)]
    )


def _paired_host(
    args: argparse.Namespace, site: _deploy.Site, link: str
) -> _paired_hosts.PairedHost | None:
    """Returns the device's driver host, if it has one that is paired."""
    address = link.removeprefix("host://")
    if address == link or any(
        0 < (node.get("level") or 0) < LEVEL_WITH_ID for node in site.nodes().values()
    ):
        return None

    if isinstance(site, _deploy.Cli) and (args.endpoint or "").endswith(".sock"):
        if re.search(r"(?m)^host\.", site.query("secret", "ls")):
            raise ConfigError(
                "a paired driver host cannot be reached through admin.sock; log in, and pass "
                "--endpoint HOST:PORT"
            )
        return None

    api = _site_api(args)
    return (
        _paired_hosts.PairedHost(api, address)
        if _paired_hosts.pairing_secret(api, address)
        else None
    )


def _with_link_packages(code: Code, link: str) -> Code:
    """Adds the packages that the device's link needs to the project."""
    added = _link_packages.add_to_project(code.folder, _link_packages.needed(code, link))
    if not added:
        return code
    echo(f"the link needs {' and '.join(added)}, so the driver now depends on that", flush=True)
    return Code(code.folder)


def deploy(args: argparse.Namespace) -> None:
    """Lock the dependencies, install the driver on every node over SSH or on its paired host, and
    apply its device to the site
    """
    code = Code(args.dir)
    args.device = args.device or code.module
    if needed := [name for name in code.left_out() if code.mentions(name)]:
        raise ConfigError(
            f"the code mentions {', '.join(needed)}, which would not be installed; move it away, "
            f"or {_data_remedy(needed)}"
        )

    _warn_about_left_out_files(code)
    handover.check_is_other_site(args.original, args.endpoint)
    site = _site(args)
    link = _link_of(args, site)
    paired = _paired_host(args, site, link)
    targets = {} if paired else _deploy.destinations(site.nodes(), dict(args.ssh), args.skip)
    options = _remote.Options(args.python, args.into, args.sudo, args.again, args.ssh_config)
    installed_tags = cache(
        paired.installed_tags
        if paired
        else partial(_remote.installed_tags, [*dict.fromkeys(targets.values())], options)
    )
    code = _with_link_packages(code, link)
    platforms = _lock.HOST_PLATFORMS if paired else _lock.NODE_PLATFORMS
    _lock.lock(code, args.wheels, upgrade=args.upgrade, platforms=platforms)
    digest = code.digest()

    with tempfile.TemporaryDirectory() as scratch:
        file = args.site.resolve() if args.site else Path(scratch, "site.toml")
        if not args.site:
            site.save_site(file)

        # Find mistakes in the device before the installation, which can take minutes.
        with _new_version(
            file, _with_device(args, code, file.read_bytes(), installed_tags)[0]
        ) as planned:
            site.check(planned)
            device = tomllib.loads(_deploy.decode_site_file(planned.read_bytes())[0])["devices"][
                args.device
            ]

        cls = code.load(device["class"])
        link = device["link"]
        if not link.startswith("host://"):
            check_settings(cls, device.get("settings", {}))
        handover.check_is_released(args.original, link)
        if not args.fail_run:
            _deploy.check_no_run_fails(site, args.device, cls, digest)
        if paired:
            paired.install(code, cls.__name__, args.wheels, again=args.again)
        else:
            node_dirs = _deploy.driver_dirs(site.nodes(), digest)
            _deploy.install_everywhere(code, targets, options, args.wheels, node_dirs)

        if code.digest() != digest:
            raise ConfigError(f"{code.folder} changed during the installation; run this again")

        _deploy.await_reports(site, list(targets), digest)
        echo(
            "the driver host has it" if paired else ", ".join(f"{name} has it" for name in targets),
            flush=True,
        )
        if not args.fail_run:  # A run may have started during the installation.
            _deploy.check_no_run_fails(site, args.device, cls, digest)

        # The user's file may have other changes, so they are confirmed. The active configuration
        # may have changed, so it is fetched again.
        version = None if args.site else site.save_site(file)
        _update_file(args, code, file, installed_tags)

        # A change of the active configuration may undo an edit in the browser. Version 0.3 has
        # neither such edits nor the flag.
        overwrite = not args.site and site.undoes_browser_edits(file)
        site.apply(
            file,
            args.reason or f"deploy {code.title}",
            version,
            yes=args.yes or not args.site,
            overwrite=overwrite,
        )

    active = tomllib.loads(site.show()).get("devices", {})
    if active.get(args.device, {}).get("digest") != digest:  # The user has not confirmed it.
        return

    if link.startswith("host://") and not paired:
        echo(
            "warning: the driver host is not paired, so it did not get the code; copy the code "
            "there, and restart it",
            file=sys.stderr,
        )
        echo(
            "while the host has other code, the device is not controlled, and its outputs keep "
            "their values",
            file=sys.stderr,
        )
    else:
        _start.await_start(site, args.device, active)

    origins = handover.origins(args.original, args.device, cls.__name__, link)
    for note in handover.forget(args.original, link, origins):
        echo(note)
    if not args.site:
        echo(
            "if you keep a site.toml, update it with `labkeeper driver tags`, or pass it with "
            "--site next time"
        )


def install(args: argparse.Namespace) -> None:
    """Install the driver's environment on this host, where the node finds it"""
    for node_dir in args.node_dir:
        _install.check_is_node_dir(args.into, node_dir)

    code = Code(args.dir)
    _warn_about_left_out_files(code)
    echo(f"{code.title} is in {_install.install(code, args.into, args.wheels, again=args.again)}")


def host(args: argparse.Namespace) -> None:
    """Run the driver on this computer for the node that owns its device"""
    files = HostFiles(args.state)
    files.prepare()
    _host.log_to(_host.log_file(files.log))

    try:
        # A paired host gets its code from `deploy`.
        needs_no_code = (
            files.read_pairing() and args.dir == Path(".") and not Path("pyproject.toml").exists()
        )
        code = None if needs_no_code else Code(args.dir)
        local = (code, code.load(args.class_name).__name__) if code else None
        server = _host.Host(local, dict(args.set), args.listen, files)
    except Exception as error:
        # Nobody sees the terminal of a host that has started at boot.
        _host.log.error("cannot start: %s", error, exc_info=not isinstance(error, ConfigError))
        raise

    _host.log_to(logging.StreamHandler())
    with server:
        if not args.at_boot:
            _host.log.info(
                "listening at %s, %s",
                server.address,
                "paired" if files.read_pairing() else "not paired",
            )
            echo(
                f"{f'{code.title} ({code.digest()})' if code else 'the paired host'} is at "
                f"host://{server.address}",
                flush=True,
            )
            server.serve_forever()

    command = [
        sys.executable,
        "-P",
        "-m",
        "labkeeper.driver",
        *(word for word in args.words if word != "--at-boot"),
    ]
    undo = _boot.register(f"labkeeper-host-{server.server_address[1]}", command, files.folder)
    echo(
        f"the host starts now and at each boot, and logs to {files.log}; to undo this, run:\n"
        f"  {undo}"
    )


def invite(args: argparse.Namespace) -> None:
    """Create a code with which one driver host can pair with the site"""
    echo(_paired_hosts.invite(_site_api(args), _host_address(args.address), args.lifetime))


def join(args: argparse.Namespace) -> None:
    """Pair the driver host on this computer with the site that created the code"""
    try:
        endpoints = parse_endpoints(args.to)
    except ValueError as error:
        raise ConfigError(str(error)) from None
    address = _host_pairing.join(HostFiles(args.state), args.code, endpoints)
    echo(f"paired; the site expects `driver host --state {args.state}` at {address}")


def unpair(args: argparse.Namespace) -> None:
    """End the site's pairing with a driver host"""
    _paired_hosts.unpair(_site_api(args), _host_address(args.address), force=args.force)
    echo(
        "unpaired; the host refuses this site until it is paired again, or until `driver reset` is "
        "run on its computer"
    )


def reset(args: argparse.Namespace) -> None:
    """Make the driver host on this computer forget its site, its pairing and its epoch"""
    files = HostFiles(args.state)
    files.read_claim()  # Another file must not be overwritten.
    if not files.state.exists() and not files.read_pairing():
        raise ConfigError(f"{args.state} does not exist; pass the --state of the driver host")
    files.pairing.unlink(missing_ok=True)
    files.write_claim(Claim())
    echo("reset; the host will stay with the next site that uses it")


def _host_address(text: str) -> str:
    return _address.normalize(f"host://{text.removeprefix('host://')}").removeprefix("host://")


def twin(args: argparse.Namespace) -> None:
    """Serve the twin in place of the instrument"""
    echo(
        "the twin is at "
        f"tcp://{TwinServer(Code(args.dir).load(args.class_name), args.listen).address}",
        flush=True,
    )
    threading.Event().wait()


def _names(text: str) -> list[str]:
    return [name.strip() for name in text.split(",") if name.strip()]


def _node_destination(text: str) -> tuple[str, str]:
    node, _, destination = text.partition("=")
    if not node or not destination:
        raise argparse.ArgumentTypeError(f"{text!r} is not NODE=USER@HOST")
    return node, destination


def _count(text: str) -> int:
    if not text.isdecimal():
        raise argparse.ArgumentTypeError(f"{text!r} is not a count")
    return int(text)


def _add_wrap_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "--tags",
        type=_names,
        action="extend",
        default=[],
        metavar="A,B",
        help="the tags, writable if the class can set them",
    )
    add(
        "--read",
        type=_names,
        action="extend",
        default=[],
        metavar="A,B",
        help="read-only tags (default without --tags: all)",
    )
    add(
        "--arg",
        type=parse_setting,
        action="append",
        default=[],
        metavar="NAME=VALUE",
        help="a further argument of the class's constructor",
    )
    add(
        "--link",
        default="",
        help=(
            f"{_address.LINK_HELP}; run the class's constructor against the real instrument "
            "instead of a stand-in"
        ),
    )


def _add_deploy_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--device", metavar="NAME", help="default: the name of the driver's module")
    add(
        "--site",
        type=Path,
        metavar="FILE",
        help="update and apply this file instead of the active configuration",
    )
    add("--yes", action="store_true", help="apply the file of --site without confirmation")
    add("--reason", help="for the audit log")
    add(
        "--fail-run",
        action="store_true",
        help="deploy a program even if the new code fails its run in progress",
    )
    add(
        "--accept-loss",
        action="store_true",
        help="deploy even if an interlock, an alarm or a key of `labkeeper dev` is left behind",
    )
    add("--upgrade", action="store_true", help="lock the newest versions of the dependencies")
    add(
        "--ssh",
        type=_node_destination,
        action="append",
        default=[],
        metavar="NODE=USER@HOST",
        help="default: the host of the node's address",
    )
    add("--ssh-config", type=Path, metavar="FILE", help="default: ~/.ssh/config")
    add("--sudo", action="store_true", help="install as root, with `sudo -n`")
    add(
        "--python",
        metavar="PATH",
        help=(
            "the Python on the nodes' hosts (default: python3; on this host, the Python of this "
            "command)"
        ),
    )
    add(
        "--into",
        metavar="DIR",
        help=(
            "the nodes' [drivers] dir (default: LABKEEPER_DRIVERS there, or /opt/labkeeper/drivers)"
        ),
    )
    add(
        "--skip",
        action="append",
        default=[],
        metavar="NODE",
        help="leave out a node, which then cannot own the segment",
    )
    add("--program", help=argparse.SUPPRESS)


def _add_host_options(parsers: dict[Callable[..., None], argparse.ArgumentParser]) -> None:
    for command in (host, join, reset):
        state_help = (
            "the file that stores the host's site and epoch; FILE.d holds its pairing, its "
            "deployed code and its log"
        )
        parsers[command].add_argument(
            "--state", type=Path, required=True, metavar="FILE", help=state_help
        )

    parsers[host].add_argument(
        "--at-boot",
        action="store_true",
        help="run this host in the background, now and after each boot",
    )
    for command in (invite, unpair):
        parsers[command].add_argument(
            "address", metavar="HOST:PORT", help="the host's address, as in the device's link"
        )

    parsers[invite].add_argument(
        "--for",
        dest="lifetime",
        type=seconds,
        default="1h",
        metavar="DURATION",
        help="default and maximum: 1h",
    )
    parsers[unpair].add_argument(
        "--force",
        action="store_true",
        help="also if a device uses the host; its outputs keep their values",
    )
    parsers[join].add_argument("code", metavar="CODE", help="from `driver invite`")
    parsers[join].add_argument(
        "--to", required=True, metavar="HOST:PORT", help="any node of the site"
    )

    for command in (deploy, invite, unpair):
        parsers[command].add_argument(
            "--endpoint", metavar="HOST:PORT", help="as for other commands"
        )
        parsers[command].add_argument("--timeout", metavar="DURATION", help="as for other commands")
        parsers[command].add_argument(
            "--as", dest="actor", metavar="NAME", help="as for other commands"
        )


def _parser() -> argparse.ArgumentParser:
    parser = Parser(
        prog="labkeeper driver", description="Create, test, configure and install Python drivers"
    )
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    parsers: dict[Callable[..., None], argparse.ArgumentParser] = {}
    for command in (
        new,
        wrap,
        run,
        check,
        deploy,
        tags,
        install,
        host,
        invite,
        join,
        unpair,
        reset,
        twin,
    ):
        # `--at-boot` is removed from the registered command, so it must not be abbreviated.
        about = command.__doc__
        parsers[command] = commands.add_parser(
            command.__name__, help=about, description=about, allow_abbrev=command is not host
        )
        parsers[command].set_defaults(command=command)
        if command in (invite, join, unpair, reset):
            continue

        if command is wrap:
            parsers[command].add_argument(
                "source",
                metavar="LIBRARY:MODULE.CLASS",
                help="such as pymeasure:keithley.Keithley2400",
            )

        parsers[command].add_argument(
            "dir",
            metavar="DIR",
            type=Path,
            nargs=None if command in (new, wrap) else "?",
            default=".",
            help="the driver's directory or file",
        )

        if command is not install:
            parsers[command].add_argument(
                "--class",
                dest="class_name",
                metavar="NAME",
                help="the driver class; required if there are several",
            )

    for command in (run, check, deploy, tags, host):
        parsers[command].add_argument(
            "--set",
            type=parse_setting,
            action="append",
            default=[],
            metavar="NAME=VALUE",
            help="an argument of __init__",
        )

    for command in (run, check):
        link = parsers[command].add_mutually_exclusive_group(required=True)
        link.add_argument(
            "--sim",
            dest="link",
            action="store_const",
            const="tcp://{twin}",
            help="run against the twin",
        )
        link.add_argument(
            "--link",
            help=(
                f"{_address.LINK_HELP}, or own; {{twin}} in a setting stands for the twin's "
                "HOST:PORT"
            ),
        )
        parsers[command].add_argument(
            "--timeout", type=seconds, default="1s", help="timeout of one method call (default: 1s)"
        )

    for command in (run, check, wrap):
        parsers[command].add_argument(
            "--gate",
            action="store_true",
            help="the link is a `labkeeper gate`; this disconnects a node from it",
        )

    for command in (host, twin):
        parsers[command].add_argument("--listen", required=True, metavar="HOST:PORT")

    parsers[run].add_argument("--count", type=_count, help="exit after this many refreshes")
    parsers[check].add_argument(
        "--write",
        action="store_true",
        help="test a real instrument's setters by writing back each current value",
    )
    parsers[tags].add_argument(
        "--site", type=Path, default="site.toml", metavar="FILE", help="default: site.toml"
    )
    parsers[tags].add_argument("--device", required=True, metavar="NAME")

    for command in (deploy, tags):
        parsers[command].add_argument(
            "--segment",
            metavar="NAME",
            help="required for a new device, unless the site has no segment, or has `bench`",
        )
        parsers[command].add_argument(
            "--link",
            help=f"{_address.LINK_HELP}, host://HOST:PORT or own; required for a new device",
        )
        parsers[command].add_argument(
            "--overwrite",
            action="store_true",
            help="replace the site's limits and other keys with the class's",
        )

    # `deploy` passes this.
    parsers[install].add_argument(
        "--node-dir", type=Path, action="append", default=[], help=argparse.SUPPRESS
    )
    parsers[install].add_argument(
        "--into",
        type=Path,
        default=_install.default_dir(),
        metavar="DIR",
        help="default: %(default)s",
    )

    for command in (deploy, install):
        parsers[command].add_argument(
            "--wheels",
            type=Path,
            metavar="DIR",
            help="install packages from this directory instead of an index",
        )
        parsers[command].add_argument(
            "--again",
            action="store_true",
            help="reinstall, for example after an upgrade of Python or labkeeper",
        )

    _add_wrap_options(parsers[wrap])
    _add_deploy_options(parsers[deploy])
    _add_host_options(parsers)
    return parser


def _project_of(file: Path) -> Path:
    if not isinstance(code := open_code(file), Script):
        return code.folder
    if warning := code.unlisted_data():
        echo(warning, file=sys.stderr)
    return code.write_project()


def main(words: list[str] | None = None) -> None:
    escape_unencodable_output()
    words = sys.argv[1:] if words is None else words
    args = _parser().parse_args(words)

    try:
        args.words = words
        args.original = getattr(args, "dir", None)
        if (
            args.original
            and args.command not in (new, wrap)
            and (args.dir.is_file() or args.dir.suffix == ".py")
        ):
            args.dir = _project_of(args.dir)
        args.command(args)
    except KeyboardInterrupt:
        sys.exit(130)
    except (ConfigError, OSError, Crashed, _deploy.DeployFailed, LabError) as error:
        echo(f"labkeeper driver {args.command.__name__}: {error}", file=sys.stderr)
        sys.exit(1 if isinstance(error, Crashed | _deploy.DeployFailed | LabError) else 2)
    except ModuleNotFoundError as error:
        echo(
            f"labkeeper driver {args.command.__name__}: {error}; install the driver's dependencies "
            f"for {sys.executable}",
            file=sys.stderr,
        )
        sys.exit(2)


if __name__ == "__main__":
    main()
