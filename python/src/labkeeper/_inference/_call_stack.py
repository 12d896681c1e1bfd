"""Inspects the call stack of a program or a setter: the place of a call in the code, its task, and
whether it polls or cleans up.
"""

from __future__ import annotations

import ast
import dis
import gc
import hashlib
import inspect
import linecache
import sys
import threading
from collections.abc import Iterator
from functools import cache
from types import CodeType, FrameType

# Frames of the standard library differ between versions of Python.
_THREAD_MODULES = (
    "threading",
    "concurrent.futures.thread",
    "concurrent.futures._base",
    "multiprocessing.pool",
)
_inspecting = threading.RLock()


def _thread_stack(thread: int, outermost: CodeType | None = None) -> list[FrameType]:
    """Returns the frames of any thread, and collects no garbage meanwhile.

    Early releases of Python 3.11, such as Debian's, deadlock in a collection during
    `sys._current_frames`. A collection during `f_back` can let the other thread return from that
    frame, which crashes the process.
    """
    with _inspecting:
        is_collecting = gc.isenabled()
        try:
            gc.disable()
            return list(_stack(sys._current_frames().get(thread), outermost))
        finally:
            if is_collecting:
                gc.enable()


def _stack(frame: FrameType | None, outermost: CodeType | None = None) -> Iterator[FrameType]:
    while frame and frame.f_code is not outermost:
        yield frame
        frame = frame.f_back


def _is_thread_library(frame: FrameType) -> bool:
    return frame.f_globals.get("__name__") in _THREAD_MODULES


def _is_own(frame: FrameType) -> bool:
    """Whether the code is in `labkeeper` or one of its private subpackages. The places in stored
    journals include the frames of other subpackages, such as `labkeeper.driver`.
    """
    package = str(frame.f_globals.get("__package__"))
    return package == "labkeeper" or package.startswith("labkeeper._")


def _is_program(frame: FrameType) -> bool:
    return not _is_own(frame) and not _is_thread_library(frame)


def _program_frames(outermost: CodeType | None) -> Iterator[FrameType]:
    """Yields the frames of the program's own code, from the innermost one up to the function
    `outermost`.
    """
    return filter(_is_program, _stack(inspect.currentframe(), outermost))


def task_frame() -> FrameType:
    """Returns the frame of the function that this thread or its pool has called."""
    return [frame for frame in _stack(inspect.currentframe()) if not _is_thread_library(frame)][-1]


def plain_arguments(frame: FrameType | None) -> str:
    """Describes those arguments of a call that are texts or whole numbers. Others, such as times,
    may differ in another process.
    """
    if frame is None:
        return ""
    arguments = inspect.getargvalues(frame)
    return repr(
        [
            str(value)
            for name in arguments.args
            if isinstance(value := arguments.locals.get(name), str | int)
        ]
    )


def is_executing(thread: int, frame: FrameType | None) -> bool:
    return frame is not None and frame in _thread_stack(thread)


def has_returned(frame: FrameType) -> bool:
    """Whether a call that has ended did so without an exception."""
    return "RETURN" in dis.opname[frame.f_code.co_code[frame.f_lasti]]


def _nodes(file: str) -> list[ast.AST]:
    try:
        return list(ast.walk(ast.parse("".join(linecache.getlines(file)))))
    except SyntaxError:
        return []


def _lines(blocks: list[list[ast.stmt]]) -> frozenset[int]:
    return frozenset(
        line for block in blocks for line in range(block[0].lineno, (block[-1].end_lineno or 0) + 1)
    )


def _calls(block: list[ast.stmt], *methods: str) -> bool:
    calls = (
        node.func
        for statement in block
        for node in ast.walk(statement)
        if isinstance(node, ast.Call)
    )
    return any(
        isinstance(function, ast.Attribute) and function.attr in methods for function in calls
    )


@cache
def _finally_lines(file: str, with_joins: bool) -> frozenset[int]:
    """The lines of a source file that are inside `finally` blocks. `with_joins` includes blocks
    that wait for earlier threads.
    """
    blocks = [
        node.finalbody
        for node in _nodes(file)
        if isinstance(node, ast.Try | ast.TryStar) and node.finalbody
    ]
    return _lines(
        [
            each
            for each in blocks
            if with_joins
            or _calls(each, "start", "submit", "map")
            or not _calls(each, "join", "shutdown")
        ]
    )


def _is_cleanup(frame: FrameType, *, with_joins: bool) -> bool:
    return frame.f_code.co_name == "__exit__" or frame.f_lineno in _finally_lines(
        frame.f_code.co_filename, with_joins
    )


def is_in_cleanup(outermost: CodeType) -> bool:
    """Whether the call comes from a `finally` block or an `__exit__` method."""
    return any(_is_cleanup(frame, with_joins=True) for frame in _program_frames(outermost))


def _has_exception_argument(frame: FrameType) -> bool:
    names, varargs, _, values = inspect.getargvalues(frame)
    return any(
        isinstance(value, BaseException)
        for value in [*map(values.get, names), *values.get(varargs or "", ())]
    )


def is_in_setter_cleanup(outermost: CodeType) -> bool:
    """Like `is_in_cleanup`, but an `__exit__` method counts only after an exception. Without one,
    it may commit the setter's value.
    """
    frames = (frame for frame in _program_frames(outermost) if _is_cleanup(frame, with_joins=True))
    return any(
        frame.f_code.co_name != "__exit__" or _has_exception_argument(frame) for frame in frames
    )


def starts_cleanup_threads(thread: int, outermost: CodeType) -> bool:
    """Whether a task that begins now belongs to a cleanup in the given thread."""
    frames = filter(_is_program, _thread_stack(thread, outermost))
    return any(_is_cleanup(frame, with_joins=False) for frame in frames)


def _is_polling_loop(loop: ast.While | ast.For) -> bool:
    inner = [node for statement in loop.body for node in ast.walk(statement)]
    has_condition = isinstance(loop, ast.While) or any(
        isinstance(node, ast.Break | ast.Return) for node in inner
    )
    has_inner_wait = any(
        isinstance(node, ast.While | ast.For) and _calls(node.body, "sleep") for node in inner
    )
    return has_condition and not has_inner_wait and not _calls([loop], "once", "step", "until")


@cache
def _polling_lines(file: str) -> frozenset[int]:
    return _lines(
        [
            node.body
            for node in _nodes(file)
            if isinstance(node, ast.While | ast.For) and _is_polling_loop(node)
        ]
    )


def is_polling(outermost: CodeType) -> bool:
    """Whether the call is directly inside a loop that ends on a condition, and whose only steps are
    sleeps.
    """
    frame = next(_program_frames(outermost), None)
    return frame is not None and frame.f_lineno in _polling_lines(frame.f_code.co_filename)


@cache
def _describe_line(file: str, function: str, first_line: int, line: int) -> str:
    """Identifies a line by its text instead of its number, so that an edit of another line does not
    change the result.
    """
    *before, text = [
        linecache.getline(file, number).strip() for number in range(min(first_line, line), line + 1)
    ]
    return f"{function} {before.count(text)} {text}"


def place(outermost: CodeType, detail: str) -> str:
    """Returns a short identifier for the chain of calls that leads here. Nodes may have different
    versions of Python.
    """
    # Comprehensions have frames of their own only before Python 3.12, and frames of the standard
    # library differ between versions.
    lines = [
        _describe_line(code.co_filename, code.co_qualname, code.co_firstlineno, frame.f_lineno or 0)
        for frame in _program_frames(outermost)
        if not (code := frame.f_code).co_name.endswith("comp>")
        and frame.f_globals.get("__name__") != "contextlib"
    ]
    return digest(detail, *lines)


def digest(*texts: str) -> str:
    return hashlib.sha256("\n".join(texts).encode(errors="replace")).hexdigest()[:16]
