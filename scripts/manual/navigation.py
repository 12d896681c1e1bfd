"""A MkDocs hook that takes the navigation from docs/README.md. MkDocs then fails the build for any
page of docs/ that it omits.

A heading is a group. A table row or list item that starts with a link to a page is an entry. If a
page has several entries, the last one counts, so the index can start with shortcuts. The README.md
of a subfolder is a group with the pages of that folder that it links to.
"""

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig

ROOT = Path(__file__).resolve().parents[2]
INDEX = "docs/README.md"
HEADING = re.compile(r"(#{2,}) (.+)")
ENTRY = re.compile(r"[-|] \[([^]]+)\]\(([^)#:]+\.md)\)")

Navigation = list["str | dict[str, str | Navigation]"]


def on_config(config: MkDocsConfig) -> None:
    lines = (ROOT / INDEX).read_text("utf-8").splitlines()
    last_line_of = {
        entry[2]: number for number, line in enumerate(lines) if (entry := ENTRY.match(line))
    }
    navigation: Navigation = [{"Contents": INDEX}]
    headings: list[str] = []
    for number, line in enumerate(lines):
        if heading := HEADING.match(line):
            headings[len(heading[1]) - 2 :] = [heading[2]]
        elif (entry := ENTRY.match(line)) and last_line_of[entry[2]] == number:
            path = posixpath.normpath(f"docs/{entry[2]}")
            last_group(navigation, headings).append(
                {entry[1]: folder(path) if re.fullmatch(r"docs/.+/README\.md", path) else path}
            )
    config.nav = navigation


def last_group(navigation: Navigation, headings: list[str]) -> Navigation:
    """Returns the group of these nested headings. It is created with its first entry, so no group
    is empty.
    """
    for heading in headings:
        last = navigation[-1] if navigation else None
        group = last.get(heading) if isinstance(last, dict) else None
        if not isinstance(group, list):
            group = []
            navigation.append({heading: group})
        navigation = group
    return navigation


def folder(index: str) -> Navigation:
    names = re.findall(r"\]\(([^)#/]+\.md)\)", (ROOT / index).read_text("utf-8"))
    return [
        index,
        *(posixpath.join(posixpath.dirname(index), name) for name in dict.fromkeys(names)),
    ]
