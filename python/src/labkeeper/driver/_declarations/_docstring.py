"""Reads the parts of a docstring that a form shows. It does no I/O."""

from __future__ import annotations

import inspect
import re

# The longest text that site.toml accepts for a description.
_TEXT_BYTES_MAX = 2_000
_SECTION = re.compile(r"^(?:(Args|Returns|Yields|Raises|Examples?):$|(?=>>>))", re.MULTILINE)
_ARGUMENT = re.compile(r"^ {4}(\w+)(?: \(.*?\))?:(.*(?:\n {5,}.*)*)", re.MULTILINE)


def shortened(text: str) -> str:
    return text.encode(errors="replace")[:_TEXT_BYTES_MAX].decode(errors="ignore")


def paragraphs(doc: str | None) -> list[str]:
    """Returns the paragraphs before the first section, each as one line."""
    prose = _SECTION.split(inspect.cleandoc(doc or ""))[0]
    return [shortened(" ".join(part.split())) for part in prose.split("\n\n") if part.strip()]


def argument_descriptions(doc: str | None) -> dict[str, str]:
    """Returns the entries of the section `Args:`."""
    _, *parts = _SECTION.split(inspect.cleandoc(doc or ""))
    sections = dict(zip(parts[::2], parts[1::2], strict=True))

    entries = _ARGUMENT.findall(sections.get("Args", ""))
    return {name: shortened(" ".join(text.split())) for name, text in entries}
