"""`python -m labkeeper login` and `logout`. They use the same credentials.toml as the `labkeeper`
program.
"""

from __future__ import annotations

import getpass
import json
import os
import sys
from pathlib import Path
from typing import Any

from .._formats._output import echo
from ..errors import Rejected
from ._browser_login import sign_in
from ._first_contact import Contact, find_node, fingerprint
from ._private_file import make_private_folder, replace_file
from ._settings import credentials_path, stored_sites, validate_token

# The token is unknown, or has expired or been revoked.
_TOKEN_IS_DEAD = {"LAB8002", "LAB8003"}


def log_in(
    endpoints: list[str],
    name: str | None,
    expected_fingerprint: str | None,
    *,
    with_token: bool,
    with_browser: bool,
) -> str:
    """Logs in, and stores the site's CA and the token. Returns a report."""
    _save(stored_sites())  # A session would be lost if the file could not be written.
    node = find_node(endpoints)
    known = _confirm_ca(node, expected_fingerprint)
    if with_token:
        token = validate_token(_read_secret("token"))
        you = node.call("AccessService/WhoAmI", {}, token)
    elif with_browser:
        session = sign_in(node, list(dict.fromkeys(endpoints)))
        token = session.token
        you = session.you
    else:
        name = name or known.get("user") or getpass.getuser()
        session = node.call(
            "AccessService/Login", {"name": name, "password": _read_secret(f"password of {name}")}
        )
        token = session.token
        you = session.you

    sites = stored_sites()
    earlier = [
        endpoint
        for site in sites
        if site.get("id") == you.site_id
        for endpoint in site["endpoints"]
    ]
    entry = {
        "id": you.site_id,
        "endpoints": list(dict.fromkeys(endpoints + earlier)),
        "ca": node.ca,
        "user": you.name,
        "token": token,
    }
    others = [site for site in sites if site.get("id") != you.site_id]

    # An address belongs to the site that was contacted there last.
    for site in others:
        site["endpoints"] = [
            endpoint for endpoint in site["endpoints"] if endpoint not in endpoints
        ]

    _save([*others, entry])
    if os.environ.get("LABKEEPER_TOKEN") or os.environ.get("LABKEEPER_TOKEN_FILE"):
        echo(
            "LABKEEPER_TOKEN or LABKEEPER_TOKEN_FILE is set, and takes precedence over this login",
            file=sys.stderr,
        )
    return (
        f"logged in as {you.name} ({' '.join(you.grants)}); credentials saved in "
        f"{credentials_path()}"
    )


def log_out(endpoints: list[str]) -> str:
    """Revokes the stored token, and removes it from the file. It is kept for another attempt if no
    node responds.
    """
    node = find_node(endpoints)
    sites = stored_sites()
    site = _site_with_ca(sites, node)
    if not site and any(
        other.get("token") and node.endpoint in other["endpoints"] for other in sites
    ):
        remedy = (
            "Log in with --fingerprint, and revoke the old session or token on the Users page of "
            "the web UI."
        )
        raise Rejected(
            f"the CA of {node.endpoint} has changed since your login, so you are not logged out",
            "LAB8023",
            remedy,
        )

    if not site.get("token"):
        return "you were not logged in to that site"

    try:
        node.call("AccessService/Logout", {}, site.pop("token"))
    except Rejected as error:
        if error.code not in _TOKEN_IS_DEAD:
            raise
    _save(sites)
    return "logged out"


def _site_with_ca(sites: list[dict[str, Any]], node: Contact) -> dict[str, Any]:
    return next(
        (site for site in reversed(sites) if fingerprint(site.get("ca", "")) == node.fingerprint),
        {},
    )


def _confirm_ca(node: Contact, expected: str | None) -> dict[str, Any]:
    """Checks the CA as ssh checks a key, and returns its stored entry. It prompts for a new CA, but
    never for a changed one.
    """
    sites = stored_sites()
    shown = node.fingerprint.hex(":").upper()
    ca_file = os.environ.get("LABKEEPER_CA_FILE")
    known = _site_with_ca(sites, node)
    if expected is not None:
        is_trusted = expected.replace(":", "").replace(" ", "").lower() == node.fingerprint.hex()
        problem = "is not the expected one"
    elif ca_file:
        is_trusted = fingerprint(Path(ca_file).read_text("utf-8-sig")) == node.fingerprint
        problem = "is not that of LABKEEPER_CA_FILE"
    elif known or any(node.endpoint in site["endpoints"] for site in sites):
        is_trusted = bool(known)
        problem = "has changed since your last login"
    else:
        question = (
            f"{node.endpoint} is not known yet. Its CA has the fingerprint\n  {shown}\n"
            "Is this your site's CA? [y/N] "
        )
        is_trusted = sys.stdin.isatty() and input(question).strip().lower() in ("y", "yes")
        problem = "is not known yet"

    if not is_trusted:
        remedy = (
            "Nothing was sent. Compare it with `labkeeper whoami` on a node, and pass it with "
            "--fingerprint."
        )
        raise Rejected(
            f"the CA of {node.endpoint} {problem}: its fingerprint is {shown}", "LAB8023", remedy
        )
    return known


def _read_secret(what: str) -> str:
    secret = getpass.getpass(f"{what}: ") if sys.stdin.isatty() else _read_piped_line()
    if not secret:
        raise ValueError(
            f"no {what} was given; type it at the prompt, or pass it on standard input"
        )
    return secret


def _read_piped_line() -> str:
    """A pipe on Windows has UTF-8, with or without a byte order mark, or else the code page."""
    line = sys.stdin.buffer.readline().rstrip(b"\r\n")
    try:
        return line.decode("utf-8-sig")
    except UnicodeDecodeError:
        return line.decode(sys.stdin.encoding, "replace")


def _save(sites: list[dict[str, Any]]) -> None:
    # The values are strings and lists of strings, which JSON and TOML write in the same way.
    tables = [
        "".join(f"{key} = {json.dumps(value, ensure_ascii=False)}\n" for key, value in site.items())
        for site in sites
    ]
    file = Path(credentials_path())
    make_private_folder(file.parent)
    replace_file(file, "\n".join(f"[[site]]\n{table}" for table in tables))
