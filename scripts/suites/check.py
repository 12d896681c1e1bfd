"""Fails if a test is in no suite, or if a listed name matches no test.

Its arguments are the stages of `make test-all`. A test outside them needs a make target of its own.
pytest checks the names inside a listed Python file when it runs them.
"""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
NEXTEST_CONFIG = ".config/nextest.toml"
# The files that select Rust tests by name.
FILTER_FILES = [NEXTEST_CONFIG, "scripts/check.sh"]
# The files that list Python tests, and the folder to which their lines are relative.
PYTEST_LISTS = {".config/pytest-main-job.txt": "python", ".config/pytest-optimized-only.txt": "."}
# The folder in which each stage runs the files test_*.py. The cases of tests/interop without the
# mark `quick` have their own target, `make interop`.
PYTEST_STAGES = {
    "python": "python/tests",
    "conformance": "tests/conformance",
    "interop-quick": "tests/interop",
    "scenario-checks": "tests/scenarios",
}
# python/src has tests only as text, in the templates for a new driver.
SKIPPED_FOLDERS = ["target", "python/src"]


def read(path: str | Path) -> str:
    return (ROOT / path).read_text()


def source_files(suffix: str) -> Iterator[Path]:
    """Yields the repository's own files, relative to its root."""
    for folder, subfolders, names in os.walk(ROOT):
        relative = Path(folder).relative_to(ROOT)
        is_installed = relative.name.startswith(".") or relative.name == "node_modules"
        if is_installed or str(relative) in SKIPPED_FOLDERS:
            subfolders.clear()
            continue

        yield from (relative / name for name in names if name.endswith(suffix))


def rust_tests(profile: str) -> set[tuple[str, str]]:
    """Returns the program and the name of each test that a nextest profile runs."""
    command = ["cargo", "nextest", "list", "--workspace", "--cargo-quiet", "--profile", profile]
    listing = json.loads(subprocess.check_output([*command, "--message-format=json"], cwd=ROOT))
    return {
        (program, name)
        for program, suite in listing["rust-suites"].items()
        for name, test in suite["testcases"].items()
        if test["filter-match"]["status"] == "matches"
    }


def matches(pattern: str, name: str) -> bool:
    """Evaluates nextest's filter `test(PATTERN)`."""
    if pattern.startswith("="):
        return name == pattern[1:]
    if pattern.startswith("/"):
        return re.search(pattern[1:-1], name) is not None
    return pattern in name


def check_rust_suites(stages: list[str]) -> Iterator[str]:
    tests = rust_tests("default")

    forgotten = set(tests)
    for stage in stages:
        if f"[profile.{stage}]" in read(NEXTEST_CONFIG):
            forgotten -= rust_tests(stage)
    for program, name in sorted(forgotten):
        yield f"{program} {name} is not in `make test-all`: add it to a suite in {NEXTEST_CONFIG}"

    for file in FILTER_FILES:
        for pattern in re.findall(r"\btest\((/.*?/|[^)]*)\)", read(file)):
            has_shell_variable = re.search(r"\$[{\w]", pattern)
            if not has_shell_variable and not any(matches(pattern, name) for _, name in tests):
                yield f"{file}: test({pattern}) matches no test: correct the name"


def check_ignored_rust_tests(makefiles: str) -> Iterator[str]:
    for file in source_files(".rs"):
        for attribute in re.findall(r"^ *#\[ignore\b.*", read(file), re.MULTILINE):
            target = re.search(r"`make ([a-z-]+)`", attribute)
            if not target or f"\n{target[1]}:" not in makefiles:
                yield f"{file}: a test is ignored: name its `make TARGET` in the reason"


def check_python_suites(stages: list[str], makefiles: str) -> Iterator[str]:
    folders = [folder for stage, folder in PYTEST_STAGES.items() if stage in stages]

    for file in source_files(".py"):
        has_tests = re.search(r"^(async )?def test_", read(file), re.MULTILINE)
        is_collected = file.name.startswith("test_") and any(map(file.is_relative_to, folders))
        has_own_target = f"{file.parent.name}/{file.name}" in makefiles
        if has_tests and not is_collected and not has_own_target:
            yield f"{file} is in no suite: make it a test_*.py in one of {', '.join(folders)}"

    for list_file, folder in PYTEST_LISTS.items():
        for line in read(list_file).splitlines():
            path = ROOT / folder / line.partition("::")[0]
            if not line.startswith("#") and not path.is_file():
                yield f"{list_file}: {line!r} names no file: correct the line"


def main(stages: list[str]) -> None:
    makefiles = "\n".join(map(read, [Path("Makefile"), *source_files(".mk")]))
    problems = [
        *check_rust_suites(stages),
        *check_ignored_rust_tests(makefiles),
        *check_python_suites(stages, makefiles),
    ]
    if problems:
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main(sys.argv[1:])
