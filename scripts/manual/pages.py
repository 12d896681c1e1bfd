"""A MkDocs hook that makes the repository's Markdown work unchanged in the site.

Every file is known by its path in the repository, so MkDocs resolves and checks each link as a
repository browser would. A file or folder outside docs/ becomes a page under repository/ if another
page links to it. The release notes are pages too, but outside the navigation and the search.
"""

import posixpath
import re
from pathlib import Path
from typing import Any

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
RELEASE_NOTES = "docs/releases/"
PICTURES = (".png", ".jpg", ".svg", ".gif", ".webp")
LINK = re.compile(r"\]\(([^)#\s:]+)[)#]")
TABLE_ROW = re.compile(r"^ *\|.*", re.MULTILINE)
LIST_MARKER = re.compile(r"([-*]|\d+\.) +")


class SourcePage(File):
    """A page that shows a file of another format, or lists a folder."""

    def is_documentation_page(self) -> bool:
        return True


def on_files(files: Files, config: MkDocsConfig) -> Files:
    manual = [file for file in files if file.src_dir == config.docs_dir]
    paths = [f"docs/{file.src_uri}" for file in manual]
    result = Files(file for file in files if file not in manual)
    # The loop also visits the paths that it appends.
    for path in paths:
        file = site_file(path, config)
        result.append(file)
        if path.endswith(".md") or (ROOT / path).is_dir():
            targets = (
                posixpath.normpath(posixpath.join(posixpath.dirname(path), link))
                for link in LINK.findall(file.content_string)
            )
            paths += [
                target
                for target in dict.fromkeys(targets)
                if target not in paths and is_in_repository(target)
            ]
    return result


def is_in_repository(path: str) -> bool:
    return not path.startswith(("/", "..")) and (ROOT / path).exists()


def site_file(path: str, config: MkDocsConfig) -> File:
    is_in_manual = path.startswith("docs/")
    destination = path.removeprefix("docs/") if is_in_manual else f"repository/{path}"
    is_in_navigation = is_in_manual and not path.startswith(RELEASE_NOTES)
    inclusion = InclusionLevel.INCLUDED if is_in_navigation else InclusionLevel.NOT_IN_NAV
    if path.endswith((".md", *PICTURES)):
        destination = re.sub(r"\.md$", ".html", re.sub(r"\bREADME\.md$", "index.md", destination))
        return File(
            path, str(ROOT), config.site_dir, False, dest_uri=destination, inclusion=inclusion
        )
    page = SourcePage(
        path,
        None,
        config.site_dir,
        False,
        dest_uri=f"{destination}.html",
        inclusion=InclusionLevel.NOT_IN_NAV,
    )
    page.content_string = f"# `{path}`\n\n{listing(ROOT / path)}\n"
    return page


def listing(path: Path) -> str:
    if path.is_dir():
        names = sorted(
            child.name
            for child in path.iterdir()
            if not child.name.startswith((".", "__pycache__"))
        )
        return "\n".join(f"- [`{name}`]({path.name}/{name})" for name in names)
    language = path.suffix.removeprefix(".").replace("yml", "yaml")
    return f"`````{language}\n{path.read_text('utf-8')}\n`````"


def on_page_markdown(markdown: str, page: Page, **_: Any) -> str:
    if isinstance(page.file, SourcePage):
        page.meta["search"] = {"exclude": True}
        return markdown
    if page.file.src_uri.startswith(RELEASE_NOTES):
        # They describe older behaviour, which a search for the present one must not find.
        page.meta["search"] = {"exclude": True}
    elif page.url.startswith(("internals/", "repository/")):
        # Most readers are users, so the pages for developers come last in the search results.
        page.meta["search"] = {"boost": 0.2}
    return indent_lists(TABLE_ROW.sub(unescape_pipes, markdown))


def unescape_pipes(row: re.Match[str]) -> str:
    """GitHub needs a backslash before a pipe in a table's code. Python-Markdown would show it."""
    return re.sub("`[^`]*`", lambda code: code[0].replace("\\|", "|"), row[0])


def indent_lists(markdown: str) -> str:
    """Converts CommonMark's lists to those of Python-Markdown, which need four spaces per level and
    an empty line before them.
    """
    lines: list[str] = []
    # The column at which the text of each open list item starts.
    columns: list[int] = []
    is_code = has_blocks = False
    for line in markdown.splitlines():
        text = line.lstrip(" ")
        indent, depth = len(line) - len(text), len(columns)
        if not text:
            lines.append("")
            continue
        while not is_code and columns and indent < columns[-1]:
            columns.pop()
        marker = None if is_code else LIST_MARKER.match(text)
        if marker and depth == 0 and lines and lines[-1] and marker[1] not in ("-", "*", "1."):
            # This is a paragraph with a line break before a number.
            marker = None
        if marker and (depth == 0 or has_blocks):
            lines.append("")
        has_blocks = not marker and (has_blocks or lines[-1:] == [""])
        lines.append(" " * (4 * len(columns) + indent - (columns[-1] if columns else 0)) + text)
        if marker:
            columns.append(indent + marker.end())
        is_code ^= text.startswith("```")
    return "\n".join(lines)
