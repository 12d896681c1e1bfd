"""Runs `mypy --strict` once, on every Python example of the documentation and on a program that
states the client's types.
"""

import re
import subprocess
import sys
import textwrap
from pathlib import Path

from harness import ROOT

# Libraries in the examples that have no type annotations, or that `make setup` does not install.
# All other imports must resolve.
UNTYPED = ["dask", "pandas", "pyarrow", "pydm", "pymeasure", "serial"]

# Strict mode reports an unused `type: ignore`, so each of these comments asserts that mypy finds
# the mistake on its line.
TYPES = """
from typing import assert_type

import labkeeper
import labkeeper.aio
import labkeeper.driver
import labkeeper.program

lab = labkeeper.connect()
one: labkeeper.Reading = lab.get("a/b/c")
many: labkeeper.Readings = lab.get("a/**")
assert_type(lab.get(["a/b/c"]), labkeeper.Readings)
assert_type(lab.get("a/b/c").unit, str)
lab.get("a/b/c").valeu  # type: ignore[attr-defined]
lab.get(7)  # type: ignore[call-overload]
print(lab.get("a/b/c") == 4)
print(lab.set("a/b/c", 1).state == "verifeid")  # type: ignore[comparison-overlap]
try:
    lab.set("a/b/c", 1, wiat="verified")  # type: ignore[call-arg]
except labkeeper.StillGoing as error:
    error.command.wait(60)
psu = lab["a/b"]
assert_type(psu.level.set(1, wait="verified"), labkeeper.Outcome)
assert_type(psu.level.until(near=1, within=0.1), labkeeper.Reading)
assert_type(lab.get(psu), labkeeper.Readings)
psu.level.set(1, wait="verifeid")  # type: ignore[arg-type]
psu.acquire(0.5, averages=10)
labkeeper.driver.tag(unit="V", limits=(0, 1), tolerance=0.1)
labkeeper.driver.tag(tolerence=0.1)  # type: ignore[call-overload]


class Anneal(labkeeper.program.Program):
    def run(self, lab: labkeeper.Lab) -> None:
        assert_type(self.once("on", lab.set, "a/b/c", 1, wait="verified"), labkeeper.Outcome)
        self.once("on", lab.set, "a/b/c", 1, wiat="verified")  # type: ignore[call-arg]
        assert_type(self.step("read", lambda: 1.5), float)
        assert_type(self.step(), str)


async def main(lab: labkeeper.aio.Lab) -> None:
    assert_type((await lab.get("a/b/c")).unit, str)
    assert_type(await lab.get(["a/b/c"]), labkeeper.Readings)
    assert_type(await (await lab["a/b"]).level.set(1), labkeeper.Outcome)
"""


def examples_of(page: Path) -> str:
    """Returns the examples of a page as one module, in which each line has the same number as in
    the page.
    """
    text, module = page.read_text(), ""
    for block in re.finditer(r"^( *)```(?:python|py)\n(.*?)^\1```", text, re.MULTILINE | re.DOTALL):
        module += "\n" * (
            text.count("\n", 0, block.start(2)) - module.count("\n")
        ) + textwrap.dedent(block[2])
    return module


def test_examples_of_the_docs_pass_strict_type_checking(tmp_path: Path) -> None:
    modules = {"client_types": TYPES}
    for page in (*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), ROOT / "python/README.md"):
        if examples := examples_of(page):
            modules[re.sub(r"\W", "_", str(page.relative_to(ROOT)))] = examples
    assert {"docs_guides_python_md", "docs_start_python_md", "python_README_md"} <= modules.keys()
    for name, source in modules.items():
        (tmp_path / f"{name}.py").write_text(source)
    # The examples get the same options as the package, so that both checks can share mypy's cache
    # of the libraries.
    config = (ROOT / "python/pyproject.toml").read_text()
    config += (
        f"\n[[tool.mypy.overrides]]\nmodule = {[f'{name}.*' for name in UNTYPED]}\n"
        "ignore_missing_imports = true\n"
    )
    (tmp_path / "pyproject.toml").write_text(config)
    command = [
        sys.executable,
        "-m",
        "mypy",
        "--strict",
        "--config-file",
        tmp_path / "pyproject.toml",
        "src",
        *tmp_path.glob("*.py"),
    ]
    result = subprocess.run(command, cwd=ROOT / "python", capture_output=True, text=True)
    assert result.returncode == 0, (result.stdout + result.stderr).replace(f"{tmp_path}/", "")
