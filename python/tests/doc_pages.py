"""Runs the Python examples of a page of the docs."""

import re

from harness import ROOT


def run_page(page, site, monkeypatch, directory):
    monkeypatch.setenv("LABKEEPER_ENDPOINTS", site.endpoints)
    monkeypatch.chdir(directory)
    text, namespace = (ROOT / page).read_text(), {}
    for block in re.finditer(r"^```python\n(.*?)^```", text, re.MULTILINE | re.DOTALL):
        exec(
            compile(
                "\n" * text.count("\n", 0, block.start(1)) + block[1], str(ROOT / page), "exec"
            ),
            namespace,
        )
    return namespace
