"""Lets a value on the command line start with a minus, as in `--reason -80C`.

The command line has the same rules, and `tests/foreign_text.json` has the examples for both.
"""

import argparse
import re
import sys
from collections.abc import Iterable
from typing import Any

_NAME = "[A-Za-z][A-Za-z0-9_-]*"


def is_text(word: str) -> bool:
    """Returns whether a word can be neither an option nor a mistyped one."""
    name = word.partition("=")[0]
    return word != "--" and not re.fullmatch(f"--?{_NAME}", name)


def _join_doubtful_values(words: Iterable[str]) -> list[str]:
    """Joins a word such as `-x` to the option before it. Anywhere else, it stays an error."""
    joined: list[str] = []

    for word in words:
        is_doubtful = not is_text(word) and not word.startswith("--") and word != "-h"
        follows_option = bool(joined) and re.fullmatch(f"--{_NAME}", joined[-1])
        if is_doubtful and follows_option and "--" not in joined:
            joined[-1] += f"={word}"
        else:
            joined.append(word)

    return joined


class Parser(argparse.ArgumentParser):
    """The parser of every command. Its subcommands get the same class."""

    def parse_known_args(self, args: Iterable[str] | None = None, namespace: Any = None) -> Any:
        words = sys.argv[1:] if args is None else args
        return super().parse_known_args(_join_doubtful_values(words), namespace)

    # argparse has no public way to say that a word is not an option.
    def _parse_optional(self, arg_string: str) -> Any:
        if is_text(arg_string):
            return None

        return super()._parse_optional(arg_string)
