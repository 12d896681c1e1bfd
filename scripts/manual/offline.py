"""A MkDocs hook that makes the site self-contained, so that it works from a folder and can be
packaged.

A browser lets a page from file:// load scripts, but neither fetch a file nor start a worker from
one. The search index and the search worker's code are therefore wrapped in scripts. The theme's own
`offline` plugin would load a replacement for workers from the internet.
"""

import json
import re
import shutil
from importlib.metadata import distribution
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.exceptions import PluginError

WORKER_SCRIPT = "assets/javascripts/search-worker.js"
REMOTE_RESOURCE = re.compile(
    r'<(?:script|link|img|iframe|source)\b[^>]*\b(?:src|href)="(?:https?:)?//[^"]*'
)


def on_config(config: MkDocsConfig) -> None:
    # The theme loads these before its own script.
    config.extra["polyfills"] = [WORKER_SCRIPT]
    # The sitemap and the error page are only for a web server.
    config.theme.static_templates.clear()


def on_post_build(config: MkDocsConfig) -> None:
    site = Path(config.site_dir)
    [worker] = site.glob("assets/javascripts/workers/search.*.min.js")
    adapter = Path(__file__).with_name("search.js").read_text("utf-8")
    (site / WORKER_SCRIPT).write_text(
        f"const WORKER_CODE = {json.dumps(worker.read_text('utf-8'))};\n{adapter}", "utf-8"
    )
    index = site / "search/search_index.json"
    index.with_suffix(".js").write_text(f"var __index = {index.read_text('utf-8')}", "utf-8")
    shutil.copyfile(Path(__file__).with_name("manual.css"), site / "assets/manual.css")
    theme = distribution("mkdocs-material")
    icons = Path(str(theme.locate_file("material/templates/.icons/material/LICENSE"))).read_text(
        "utf-8"
    )
    (site / "assets/LICENSE.txt").write_text(
        f"{theme.read_text('licenses/LICENSE')}\n{icons}", "utf-8"
    )

    # The stemmers of other languages and the source maps are never loaded.
    shutil.rmtree(site / "assets/javascripts/lunr")
    for source_map in site.glob("assets/**/*.map"):
        source_map.unlink()

    for page in site.rglob("*.html"):
        if remote := REMOTE_RESOURCE.search(page.read_text("utf-8")):
            raise PluginError(
                f"{page} loads {remote[0]}, but the manual must work without a network: add the "
                "file to docs/"
            )
