"""Translates the exceptions of instrument libraries into those of a link, so that they do not count
as bugs of the driver.
"""

import contextlib
import dis
import traceback
from collections.abc import Iterator

from ._link import DeviceError, Link, state_of


class IgnoredSetting(UserWarning):
    """An instrument class passes a setting that PyVISA does not know."""


def is_visa_error(error: BaseException) -> bool:
    """Returns whether this is an I/O error of PyVISA. It does not import PyVISA, which a driver
    need not have.
    """
    classes = {f"{base.__module__}.{base.__name__}" for base in type(error).__mro__}
    if classes & {"pyvisa.errors.VisaIOError", "pyvisa_py.protocols.rpc.RPCError"}:
        return True
    # pyvisa-py reports a failed connection with a plain `Exception`.
    modules = [
        frame.f_globals.get("__name__", "") for frame, _ in traceback.walk_tb(error.__traceback__)
    ]
    return type(error) is Exception and bool(modules) and modules[-1].startswith("pyvisa_py.")


def is_visa_timeout(error: BaseException) -> bool:
    return is_visa_error(error) and getattr(error, "abbreviation", "") == "VI_ERROR_TMO"


@contextlib.contextmanager
def link_failure_as_cause(link: Link) -> Iterator[None]:
    """Reports an exception that follows an error of the link as that error.

    QCoDeS ignores a timeout of `*IDN?`, and its constructors then fail with an unrelated exception.
    That is not a bug of the driver.
    """
    state_of(link).failure = None
    try:
        yield
    except Exception as error:
        raise_link_failure(link, error)
        raise


def raise_link_failure(link: Link, error: Exception) -> None:
    """Raises the link's last error if `error` may be its consequence."""
    is_own_cause = isinstance(error, OSError | DeviceError) or is_visa_timeout(error)
    failure = state_of(link).failure
    if failure is not None and not is_own_cause:
        raise failure from error


@contextlib.contextmanager
def refused_values(link: Link, *, is_action: bool = False) -> Iterator[None]:
    """Handles the `ValueError` of a setter or an action, with which PyMeasure and QCoDeS refuse a
    value.

    If the link has sent nothing, the command fails with the error's text. After a send, it remains
    a bug.

    If the driver uses no link, its sends are invisible. In a setter, which is safe to repeat, a
    `raise` statement then counts as a refusal. An error from a built-in function, such as `float`
    with a garbled response, may have followed a send, so it is reported like a broken connection.
    So is every `ValueError` of an action, because a caller who is told that an action failed may
    run it again.
    """
    sends = state_of(link).sends
    try:
        yield
    except ValueError as error:
        if state_of(link).sends != sends:
            raise

        # QCoDeS appends its context to the exception's arguments.
        text = (
            "; ".join(error.args)
            if all(isinstance(part, str) for part in error.args)
            else str(error)
        )
        is_refusal = type(link) is not Link or (not is_action and _is_from_raise_statement(error))
        raise (DeviceError if is_refusal else OSError)(text or type(error).__name__) from error


def _is_from_raise_statement(error: BaseException) -> bool:
    entry = error.__traceback__
    while entry and entry.tb_next:
        entry = entry.tb_next
    return (
        entry is not None
        and dis.opname[entry.tb_frame.f_code.co_code[entry.tb_lasti]] == "RAISE_VARARGS"
    )
