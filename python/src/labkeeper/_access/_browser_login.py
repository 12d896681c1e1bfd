"""`python -m labkeeper login --browser`: prints a code, and waits until the user has approved it in
the web UI.
"""

from __future__ import annotations

import sys
import time

from .._formats._output import echo
from .._rpc._wire import Message
from ..errors import Rejected, Unreachable
from ._first_contact import Contact

# The login is complete when the user has returned to the terminal.
POLL_S = 1.0
# How long the user has for the approval. It allows for finding a second factor.
WAIT_S = 600.0
_CREDENTIAL_NEEDED = "LAB8001"
# The node has no leader, has not started yet, cannot commit or reach the leader, or is overloaded.
_TRANSIENT = {"LAB4001", "LAB4002", "LAB4008", "LAB4009", "LAB5002"}


def sign_in(node: Contact, endpoints: list[str]) -> Message:
    """Returns the `LoginResponse` of a new session. The node's CA must have been checked. The other
    endpoints must have the same CA.
    """
    try:
        login = node.call("OidcService/StartBrowserLogin", {})
    except Rejected as error:
        # An older node asks for a credential before it looks for the call.
        if error.code == _CREDENTIAL_NEEDED:
            raise Rejected(
                "the node is older than version 0.4",
                "LAB8024",
                "Log in with a password or a token.",
            ) from None
        raise

    echo(f"open {login.url} in a browser, log in, and type the code {login.code}", file=sys.stderr)
    echo(f"waiting for up to {WAIT_S / 60:g} minutes", file=sys.stderr, flush=True)
    until = time.monotonic() + WAIT_S
    is_interrupted = False
    while time.monotonic() < until:
        time.sleep(POLL_S)
        try:
            session = node.call("OidcService/PollBrowserLogin", {"secret": login.secret})
        except (Unreachable, Rejected) as error:
            if error.code not in _TRANSIENT:
                raise

            # No node keeps anything about the login, so the code outlasts a restart.
            if not is_interrupted:
                echo(
                    f"{error.message}; still waiting, and the web UI of any node accepts the code",
                    file=sys.stderr,
                    flush=True,
                )
            node = node._replace(endpoint=endpoints[endpoints.index(node.endpoint) - 1])
            is_interrupted = True
            continue
        if session.token:
            return session
        is_interrupted = False

    raise Rejected(
        f"the code {login.code} was not approved within {WAIT_S / 60:g} minutes",
        "LAB8026",
        "Run the command again.",
    )
