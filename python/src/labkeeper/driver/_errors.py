"""Translates the exceptions of instrument libraries into those of a link, so that they do not count as bugs of the driver."""

import contextlib
import traceback
from collections.abc import Iterator

from ._link import DeviceError, Link


def is_visa_error(error: BaseException) -> bool:
    """Returns whether this is an I/O error of PyVISA. It does not import PyVISA, which a driver need not have."""
    classes = {f"{base.__module__}.{base.__name__}" for base in type(error).__mro__}
    if classes & {"pyvisa.errors.VisaIOError", "pyvisa_py.protocols.rpc.RPCError"}:
        return True
    # pyvisa-py reports a failed connection with a plain `Exception`.
    modules = [frame.f_globals.get("__name__", "") for frame, _ in traceback.walk_tb(error.__traceback__)]
    return type(error) is Exception and bool(modules) and modules[-1].startswith("pyvisa_py.")


def is_visa_timeout(error: BaseException) -> bool:
    return is_visa_error(error) and getattr(error, "abbreviation", "") == "VI_ERROR_TMO"


@contextlib.contextmanager
def refused_values(link: Link) -> Iterator[None]:
    """Handles a setter's `ValueError`, with which PyMeasure and QCoDeS refuse a value.

    If the link has sent nothing, the command fails with the error's text. If the driver uses no link, the setter may have sent something,
    so the error is reported like a broken connection. After a send, it remains a bug.
    """
    sends = link._sends
    try:
        yield
    except ValueError as error:
        if link._sends != sends:
            raise
        raise (OSError if type(link) is Link else DeviceError)(str(error) or type(error).__name__) from error
