"""`python -m labkeeper`: the commands that need no `labkeeper` program. The exit status is 2 for
invalid input, and 1 for other errors.
"""

from __future__ import annotations

import argparse
import sys

from ._access import _login
from ._access._settings import parse_endpoints
from ._formats._command_line import Parser
from ._formats._output import echo, escape_unencodable_output
from .errors import LabError


def _parser() -> argparse.ArgumentParser:
    parser = Parser(
        prog="python -m labkeeper", description="Log in to a site, and work with Python drivers"
    )
    commands = parser.add_subparsers(dest="command", required=True, metavar="COMMAND")

    login = commands.add_parser(
        "login", help="Log in to a site, and save the credentials for later commands and scripts"
    )
    method = login.add_mutually_exclusive_group()
    method.add_argument(
        "name",
        nargs="?",
        help="default: the name of your last login, or of your account on this computer",
    )
    method.add_argument(
        "--token", action="store_true", help="prompt for a token instead of a password"
    )
    method.add_argument(
        "--browser", action="store_true", help="log in with your institute's account"
    )
    login.add_argument(
        "--fingerprint",
        metavar="SHA256",
        help="trust the site without a prompt if its CA has this fingerprint",
    )

    logout = commands.add_parser("logout", help="Revoke the saved session or token")
    for command in (login, logout):
        command.add_argument(
            "--endpoint",
            metavar="HOST:PORT",
            help="one or more nodes (default: LABKEEPER_ENDPOINTS)",
        )

    commands.add_parser("driver", help="Create, test, deploy and host Python drivers")
    return parser


def main() -> None:
    escape_unencodable_output()
    if sys.argv[1:2] == ["driver"]:
        from .driver.__main__ import main as driver_main

        return driver_main(sys.argv[2:])
    args = _parser().parse_args()

    try:
        endpoints = parse_endpoints(args.endpoint)
        if args.command == "login":
            echo(
                _login.log_in(
                    endpoints,
                    args.name,
                    args.fingerprint,
                    with_token=args.token,
                    with_browser=args.browser,
                )
            )
        else:
            echo(_login.log_out(endpoints))
    except (KeyboardInterrupt, EOFError):
        sys.exit(130)
    except (LabError, ValueError, OSError) as error:
        echo(f"labkeeper {args.command}: {error}", file=sys.stderr)
        sys.exit(1 if isinstance(error, LabError) else 2)


if __name__ == "__main__":
    main()
