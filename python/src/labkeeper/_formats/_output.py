"""Prints the output of commands.

Texts come from users and devices, so they may have commands for the terminal. The command line has
the same rules, and `tests/foreign_text.json` has the examples for both.
"""

import io
import re
import sys
from typing import TextIO

# Control characters, and those of Unicode that break a line or reverse its order.
_CHANGES_THE_DISPLAY = re.compile("[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")
_SHORT_ESCAPES = {"\t": r"\t", "\n": r"\n", "\r": r"\r"}


def printable(text: str) -> str:
    """Returns a text as one line. Each control character is written as an escape."""
    return _escape_except(text, "")


def printable_lines(text: str) -> str:
    """Like `printable`, but keeps the line breaks and tabs of a text that has several lines."""
    return _escape_except(text.replace("\r\n", "\n"), "\n\t")


def _escape_except(text: str, kept: str) -> str:
    def escape(found: re.Match[str]) -> str:
        character = found[0]
        if character in kept:
            return character

        return _SHORT_ESCAPES.get(character, f"\\u{{{ord(character):x}}}")

    return _CHANGES_THE_DISPLAY.sub(escape, text)


def echo(*parts: object, sep: str = " ", file: TextIO | None = None, flush: bool = False) -> None:
    """Like `print`, but the text cannot control the terminal."""
    print(printable_lines(sep.join(map(str, parts))), file=file, flush=flush)


def escape_unencodable_output() -> None:
    """Makes standard output write an escape sequence for a character that its encoding lacks, as
    standard error does. On Windows, a pipe or a file has a legacy code page, which lacks characters
    such as Ω.
    """
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")
