"""Inspects the call stack of a program's run: the place of a call in the code, and whether the call is part of a cleanup."""

from __future__ import annotations

import ast
import hashlib
import inspect
import linecache
from collections.abc import Iterator
from functools import cache
from types import CodeType, FrameType


def _program_frames(outermost: CodeType) -> Iterator[FrameType]:
    """Yields the frames of the program's own code, from the innermost one up to the function `outermost`."""
    frame = inspect.currentframe()
    while frame and frame.f_code is not outermost:
        if frame.f_globals.get("__package__") != __package__:
            yield frame
        frame = frame.f_back


@cache
def _finally_lines(file: str) -> frozenset[int]:
    """The numbers of the lines of a source file that are inside `finally` blocks."""
    try:
        nodes = ast.walk(ast.parse("".join(linecache.getlines(file))))
    except SyntaxError:
        return frozenset()
    blocks = [node.finalbody for node in nodes if isinstance(node, ast.Try | ast.TryStar) and node.finalbody]
    return frozenset(line for block in blocks for line in range(block[0].lineno, (block[-1].end_lineno or 0) + 1))


def is_in_cleanup(outermost: CodeType) -> bool:
    """Whether the call comes from a `finally` block or an `__exit__` method."""
    frames = _program_frames(outermost)
    return any(frame.f_code.co_name == "__exit__" or frame.f_lineno in _finally_lines(frame.f_code.co_filename) for frame in frames)


@cache
def _describe_line(file: str, function: str, first_line: int, line: int) -> str:
    """Identifies a line by its text instead of its number, so that an edit of another line does not change the result."""
    *before, text = [linecache.getline(file, number).strip() for number in range(min(first_line, line), line + 1)]
    return f"{function} {before.count(text)} {text}"


def place(outermost: CodeType, detail: str) -> str:
    """Returns a short identifier for the chain of calls that leads here. Nodes may have different versions of Python."""
    # Comprehensions have frames of their own only before Python 3.12, and frames of the standard library differ between versions.
    lines = [
        _describe_line(code.co_filename, code.co_qualname, code.co_firstlineno, frame.f_lineno or 0)
        for frame in _program_frames(outermost)
        if not (code := frame.f_code).co_name.endswith("comp>") and frame.f_globals.get("__name__") != "contextlib"
    ]
    return hashlib.sha256("\n".join([detail, *lines]).encode(errors="replace")).hexdigest()[:16]
