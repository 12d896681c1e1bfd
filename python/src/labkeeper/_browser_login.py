"""`python -m labkeeper login --browser`: prints a code, and waits until the user has approved it in the web UI."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from typing import Any

from ._wire import Message
from .errors import Rejected

# The login is complete when the user has returned to the terminal.
POLL_S = 1.0
# How long the user has for the approval. It allows for finding a second factor.
WAIT_S = 600.0


def sign_in(call: Callable[[str, dict[str, Any]], Message]) -> Message:
    """Returns the `LoginResponse` of a new session. `call` makes one unauthenticated call to a node whose CA has been checked."""
    login = call("OidcService/StartBrowserLogin", {})
    print(f"open {login.url} in a browser, log in, and type the code {login.code}", file=sys.stderr)
    print(f"waiting for up to {WAIT_S / 60:g} minutes", file=sys.stderr, flush=True)
    until = time.monotonic() + WAIT_S
    while time.monotonic() < until:
        time.sleep(POLL_S)
        session = call("OidcService/PollBrowserLogin", {"secret": login.secret})
        if session.token:
            return session
    raise Rejected(f"the code {login.code} was not approved within {WAIT_S / 60:g} minutes", "LAB8026", "Run the command again.")
