"""Confines the exception of a getter to its tag, and notices when the instrument's responses may be
shifted.

A getter that starts to fail may have left its response unread. One that recovers may have received
an old response. The node resynchronizes the link after both.
"""

from __future__ import annotations

import contextlib
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from types import FrameType
from typing import TypeVar

from ...errors import Unreachable
from .._declarations._class import Driver
from .._links._errors import is_visa_error, is_visa_timeout, raise_link_failure
from .._links._link import DeviceError, Link, state_of
from ._port import ConfigError

T = TypeVar("T")

# These describe a response, not the connection, even if the class lists them in `expected`.
PARSE_ERRORS = (ValueError, LookupError, IndexError, KeyError, TypeError, ArithmeticError)
# Any other exception may be a library's report of a lost connection. While it lasts, the link is
# resynchronized this often, which opens the library again. It is three times the longest `open()`.
RECOVER_EVERY_S = 30.0
# The functions with which sockets, pyserial and PyVISA receive.
_READS = {"recv", "recv_into", "recvfrom", "read", "readline", "read_raw", "read_bytes"}


@contextlib.contextmanager
def noting_reads(seen: set[str]) -> Iterator[None]:
    """Collects the read functions that are called. Without a link, only they tell a response from a
    stored value.
    """

    def note(frame: FrameType, event: str, function: object) -> None:
        name = getattr(function, "__name__", "") if event == "c_call" else frame.f_code.co_name
        if name in _READS:
            seen.add(name)

    previous = sys.getprofile()
    sys.setprofile(note)
    try:
        yield
    finally:
        sys.setprofile(previous)


class Getters:
    def __init__(self, driver: Driver, on_doubt: Callable[[], None]) -> None:
        self._driver = driver
        self._on_doubt = on_doubt
        self._troubled_since: dict[str, float] = {}

    def call(self, name: str, getter: Callable[[str], T], may_reopen: Callable[[], bool]) -> T:
        """Calls `getter` with the tag's name. Raises `DeviceError` in place of an exception that
        does not concern the connection.
        """
        link = self._driver.link if isinstance(self._driver.link, Link) else Link()
        link_state = state_of(link)
        timeouts = link_state.timeouts
        link_state.failure = None
        try:
            try:
                value = getter(name)
            except Exception as error:
                raise_link_failure(link, error)
                raise
        except DeviceError as error:
            cause = error.__context__ or error
            self._record(
                name,
                is_troubled=link_state.timeouts != timeouts
                or isinstance(cause, TimeoutError)
                or is_visa_timeout(cause),
            )
            raise
        except Exception as error:
            if self._concerns_connection(error):
                raise

            now = time.monotonic()
            if (
                may_reopen()
                and not isinstance(error, PARSE_ERRORS)
                and now > self._troubled_since.get(name, now) + RECOVER_EVERY_S
            ):
                del self._troubled_since[name]
            if name not in self._troubled_since:
                print(
                    f"the getter {name} has failed:\n{traceback.format_exc()}".encode(
                        "ascii", "backslashreplace"
                    ).decode()
                )

            self._record(name, is_troubled=True)
            raise DeviceError(f"{name} raised {type(error).__name__}: {error}") from error

        self._record(name, is_troubled=link_state.timeouts != timeouts)
        return value

    def _concerns_connection(self, error: Exception) -> bool:
        expected = [kind for kind in self._driver.expected if kind not in PARSE_ERRORS]
        return isinstance(error, (OSError, ConfigError, Unreachable, *expected)) or is_visa_error(
            error
        )

    def _record(self, name: str, *, is_troubled: bool) -> None:
        if is_troubled == (name in self._troubled_since):
            return
        if is_troubled:
            self._troubled_since[name] = time.monotonic()
        else:
            del self._troubled_since[name]
        self._on_doubt()
